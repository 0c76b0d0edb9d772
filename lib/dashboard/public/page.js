/** How soon the page asks again if the application does not answer. */
const RETRY_MS = 2_000;
const TIMEOUT_MS = 10_000;
const INVISIBLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** The latest state that the server has sent; see page-state.ts. */
let state;
let receivedAt;
/** The result of the latest button that was pressed. */
let notice = '';
let timer;
let hasLeft = false;
/** The holder that the open dialog is about. */
let target;

// The server.

/** Sends a POST, because browsers always say from which site it comes. Returns undefined if the user may not see the page. */
async function post(path, body) {
  const response = await fetch(new URL(`../${path}`, import.meta.url), {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
    // Many applications send people who have logged out to another page.
    redirect: 'manual',
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (response.type === 'opaqueredirect' || response.status === 401 || response.status === 403) {
    const { message = '' } = await response.json().catch(() => ({}));
    return leave(message);
  }
  const answer = await response.json();
  if (!response.ok) throw new Error(answer.message ?? `The server answered with status ${response.status}.`);
  return answer;
}

/** Shows the locks as they are now, and again after a while. A hidden page asks for nothing. */
async function poll() {
  let againMs = RETRY_MS;
  clearTimeout(timer);
  if (hasLeft) return;
  if (document.hidden) return markOutdated('This page was not visible.');
  const asked = location.hash + prefix.value;
  try {
    const answer = await post('state', { prefix: prefix.value, ...selectedKey() });
    if (answer === undefined) return;
    // The user may have chosen something else meanwhile.
    if (asked !== location.hash + prefix.value) return;
    ({ againMs, state } = answer);
    receivedAt = Date.now();
    document.body.classList.remove('outdated');
    show('connection', 'Live');
    showState();
  } catch {
    markOutdated('The application does not answer.');
  }
  clearTimeout(timer);
  timer = setTimeout(poll, againMs);
}

function markOutdated(reason) {
  document.body.classList.add('outdated');
  const since = receivedAt === undefined ? '' : ` The page shows the locks as they were at ${timeOfDay(receivedAt)}.`;
  show('connection', `${reason}${since}`);
}

/** The user has logged out, so the page must not show keys any longer. */
function leave(reason) {
  hasLeft = true;
  state = undefined;
  document.title = 'Locks';
  const text = `You may not see the locks, or no longer. Log in, and reload this page. ${reason}`;
  document.body.replaceChildren(make('p', {}, text));
}

// The address names the selected key, as in `/locks#order:4711`. So links, reloads and the back button work.

function selectedKey() {
  const [key, ...rest] = location.hash.slice(1).split('&');
  if (key === '') return {};
  return { key: decoded(key), service: new URLSearchParams(rest.join('&')).get('service') ?? undefined };
}

function linkTo({ service, key }) {
  const name = service === state.services[0] ? '' : `&service=${encodeURIComponent(service)}`;
  return `#${encodeURI(key).replace(/[#&]/g, encodeURIComponent)}${name}`;
}

/** People type links by hand, so a key may have a `%` that encodes nothing. */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

// The sections of the page.

function showState() {
  const { length } = state.findings;
  document.title = length === 0 ? 'Locks' : `(${length}) Locks`;
  show('diagnosis', ...diagnosis(state));
  show('keys', ...keys(state.keys));
  byId('jobs').hidden = state.runs.length === 0;
  show('jobs', make('h2', {}, 'Jobs'), runs(state.runs));
  show('processes', processes(state.processes));
  byId('queue').hidden = location.hash.length < 2;
  show('queue', ...queue(state.queue));
}

function diagnosis({ findings, keys: { total, checked } }) {
  const list = findings.map(({ keys, remedy, sentence, service }) => {
    const links = keys
      .slice(0, 5)
      .map((key) => make('a', { href: linkTo({ service, key }), class: 'key' }, visible(key)));
    return make(
      'li',
      { class: 'finding' },
      make('strong', {}, `${visible(sentence)}${serviceText(service)}`),
      make('p', {}, visible(remedy)),
      ...links.flatMap((link) => [link, ' ']),
    );
  });
  if (list.length === 0) list.push(make('li', {}, `Nothing is wrong. ${count(total, 'key')} locked.`));
  const progress = `Checked ${checked.toLocaleString('en')} of ${count(total, 'key')}.`;
  return [make('ol', {}, ...list), ...(checked < total ? [make('p', { class: 'soft' }, progress)] : [])];
}

function keys({ isTruncated, matching, rows }) {
  if (rows.length === 0) return [make('p', { class: 'soft' }, 'No such key is locked.')];
  const number = `${rows.length} of ${isTruncated ? 'more than ' : ''}${count(matching, 'key')}`;
  const table = rows.map(({ holder, isHanging, key, service, waiters }) => [
    make('a', { href: linkTo({ service, key }), class: 'key', title: visible(key) }, visible(key)),
    waiters === 0 ? '' : waiters.toLocaleString('en'),
    holder === undefined ? '' : `${callerText(holder)}${holder.isLeader ? ' (leader)' : ''}`,
    holder === undefined ? '' : duration(holder.forMs),
    `${isHanging ? 'hangs' : ''}${serviceText(service)}`,
  ]);
  return [make('p', { class: 'soft' }, number), tableOf(['Key', 'Waiting', 'Held by', 'Held for', ''], table)];
}

function runs(all) {
  const rows = all.map(({ job, number, outcome, process = '', ranMs, service, tick }, index) => [
    job === all[index - 1]?.job ? '' : make('span', { class: 'key' }, `${visible(job)}${serviceText(service)}`),
    `${tick}${number > 1 ? `, run ${number}` : ''}`,
    make(
      'span',
      /^(running|done|skipped)$/.test(outcome) ? {} : { class: 'problem' },
      outcome.replace('crashed', 'crashed with its replica'),
    ),
    visible(process),
    ranMs === undefined ? '' : duration(ranMs),
  ]);
  return tableOf(['Job', 'Tick', 'Outcome', 'Replica', 'Ran for'], rows);
}

function processes(all) {
  if (all.length === 0) return make('p', { class: 'soft' }, 'No process has reported in the last 30 seconds.');
  const rows = all.map((process) => {
    const { ageMs, application, latencyMs, lossCount, losses, name, pauses, place, renewedMs, service, version } =
      process;
    const [last] = losses;
    return [
      `${visible(name)}${serviceText(service)}`,
      visible(`${application ?? ''}${place === undefined ? '' : ` (${place})`}`),
      version,
      `${duration(ageMs)} ago`,
      renewedMs === undefined ? '' : `${duration(renewedMs + ageMs)} ago`,
      pauses.count === 0 ? 'runs' : `stopped for ${duration(pauses.longestMs)}`,
      latencyMs === undefined ? '' : duration(latencyMs),
      last === undefined ? '' : `${lossCount}, last: ${visible(last.key).slice(0, 40)} (${last.reason})`,
    ];
  });
  return tableOf(
    ['Process', 'Application', 'Version', 'Report', 'Last renewal', 'Event loop', 'Backend answers in', 'Lost locks'],
    rows,
  );
}

function queue(selected) {
  const { key } = selectedKey();
  if (key === undefined) return [];
  const title = make('h2', {}, make('span', { class: 'key' }, visible(key)));
  const close = make('a', { href: '#' }, 'Close');
  if (selected === undefined) return [title, make('p', {}, 'It is not known who holds the key.'), close];
  const { claims, isHanging, waiters } = selected;
  const rows = claims.map(({ claim, forMs, isHolder, leaseLeftMs, token, ...caller }) => [
    isHolder ? 'holds' : 'waits',
    callerText(caller),
    forMs === undefined ? '' : duration(forMs),
    isHolder && leaseLeftMs !== null ? `free in ${duration(leaseLeftMs)} if its process is dead` : '',
    isHolder && token !== undefined ? `fencing token ${token}` : '',
    isHolder && isHanging ? make('button', { 'data-claim': claim, class: 'danger' }, 'Free the key…') : '',
  ]);
  const text = claims.length === 0 ? 'The key is free.' : `${count(waiters, 'caller')} waiting.`;
  return [title, make('p', { role: 'status' }, notice), make('p', {}, text), tableOf([], rows), close];
}

function callerText(caller) {
  const { process, operation } = caller;
  return visible([operation ?? 'a caller', process].filter(Boolean).join(' on '));
}

function serviceText(service) {
  return state.services.length > 1 ? ` (${visible(service)})` : '';
}

// Freeing a key.

document.addEventListener('click', ({ target: clicked }) => {
  const claim = clicked instanceof HTMLElement ? clicked.dataset.claim : undefined;
  if (claim === undefined) return;
  const { claims, key, service, waiters } = state.queue;
  const holder = claims.find((each) => each.claim === claim);
  target = { service, key, claim };
  show(
    'free-text',
    make('p', {}, make('span', { class: 'key' }, visible(key)), ` is held by ${callerText(holder)}.`),
    make(
      'p',
      {},
      `${count(waiters, 'caller')} waiting. The next one gets the key at once, and the holder is told that it lost its lock.`,
    ),
    make(
      'p',
      {},
      'The code of the holder is not stopped. It may still write, so free the key only if that does no harm.',
    ),
    make('p', { class: 'soft' }, 'The log of the application says who did it.'),
  );
  show('free-problem', '');
  byId('free').showModal();
});

byId('free-now').addEventListener('click', async () => {
  try {
    const answer = await post('release', target);
    if (answer === undefined) return;
    const result = answer.released
      ? 'The key was freed.'
      : 'The holder had released the key before. Nothing was changed.';
    notice = `${timeOfDay(Date.now())}: ${result}`;
    byId('free').close();
    // The button that opened the dialog disappears with the holder, and the focus would be lost with it.
    byId('queue').focus();
    await poll();
  } catch (error) {
    show('free-problem', /** @type {Error} */ (error).message);
  }
});

// Elements. Keys and owners may contain HTML, so they are added as text, never as markup.

function byId(id) {
  return /** @type {any} */ (document.getElementById(id));
}

function make(name, attributes, ...children) {
  const element = document.createElement(name);
  for (const [attribute, value] of Object.entries(attributes)) element.setAttribute(attribute, value);
  element.append(...children);
  return element;
}

function tableOf(titles, rows) {
  const head = make('thead', {}, make('tr', {}, ...titles.map((title) => make('th', { scope: 'col' }, title))));
  const body = rows.map((cells) => make('tr', {}, ...cells.map((cell) => make('td', {}, cell))));
  return make('table', {}, ...(titles.length > 0 ? [head] : []), make('tbody', {}, ...body));
}

/** Replaces what an element contains. Nodes that are alike stay, and with them the focus and what the user has marked. */
function show(id, ...children) {
  const element = byId(id);
  const fresh = element.cloneNode(false);
  fresh.append(...children);
  update(element, fresh);
}

function update(element, fresh) {
  for (const name of element.getAttributeNames()) if (!fresh.hasAttribute(name)) element.removeAttribute(name);
  for (const name of fresh.getAttributeNames()) {
    if (element.getAttribute(name) !== fresh.getAttribute(name)) element.setAttribute(name, fresh.getAttribute(name));
  }
  const children = [...fresh.childNodes];
  while (element.childNodes.length > children.length) element.lastChild.remove();
  children.forEach((child, index) => {
    const present = element.childNodes[index];
    if (present === undefined) element.append(child);
    else if (present.nodeName !== child.nodeName) present.replaceWith(child);
    else if (child instanceof Element) update(present, child);
    else if (present.nodeValue !== child.nodeValue) present.nodeValue = child.nodeValue;
  });
}

// Text.

/** Escapes invisible characters and those that change the direction of the text, because they could disguise a key. */
function visible(text) {
  return text.replace(INVISIBLE, (character) => `\\u{${character.codePointAt(0).toString(16).padStart(4, '0')}}`);
}

function count(number, one) {
  return `${number.toLocaleString('en')} ${one}${number === 1 ? '' : 's'}`;
}

function duration(ms) {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  if (ms < 120_000) return `${Math.round(ms / 1_000)} s`;
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`;
}

function timeOfDay(at) {
  return new Date(at).toLocaleTimeString([], { hourCycle: 'h23' });
}

const prefix = byId('prefix');
prefix.addEventListener('input', () => {
  clearTimeout(timer);
  timer = setTimeout(poll, 200);
});
addEventListener('hashchange', async () => {
  notice = '';
  await poll();
  byId('queue')?.focus();
});
document.addEventListener('visibilitychange', poll);
void poll();
