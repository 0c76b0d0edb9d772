/** The delay before the next poll after a request has failed. */
const RETRY_DELAY_MS = 2_000;
const TIMEOUT_MS = 10_000;
const INVISIBLE_CHARACTERS = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** The latest view model from the server. See view-model.ts for its fields. */
let state;
let receivedAt;
/** The message about the result of the last force-release. */
let notice = '';
let pollTimer;
let isAccessDenied = false;
/** The service, key and claim that the confirmation dialog is about to force-release. */
let releaseTarget;

// Requests to the server.

/**
 * Sends a request and returns the parsed response, or undefined if access is denied. All requests use POST, because
 * browsers always send the origin with a POST, and the server checks the origin.
 */
async function post(path, body) {
  const response = await fetch(new URL(`../${path}`, import.meta.url), {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
    // Treat a redirect as denied access, because many applications redirect logged-out users to a login page.
    redirect: 'manual',
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (response.type === 'opaqueredirect' || response.status === 401 || response.status === 403) {
    const { message = '' } = await response.json().catch(() => ({}));
    return showAccessDenied(message);
  }
  const result = await response.json();
  if (!response.ok) throw new Error(result.message ?? `The server answered with status ${response.status}.`);
  return result;
}

/** Fetches and renders the current state, and schedules the next poll. Polling stops while the page is hidden. */
async function poll() {
  let pollDelayMs = RETRY_DELAY_MS;
  clearTimeout(pollTimer);
  if (isAccessDenied) return;
  if (document.hidden) return markOutdated('This page was not visible.');
  const requestedView = location.hash + prefixInput.value;
  try {
    const result = await post('state', { prefix: prefixInput.value, ...getSelectedKey() });
    if (result === undefined) return;
    // Discard the response if the user has changed the filter or the selected key meanwhile.
    if (requestedView !== location.hash + prefixInput.value) return;
    ({ pollDelayMs, state } = result);
    receivedAt = Date.now();
    document.body.classList.remove('outdated');
    render('connection', 'Live');
    renderState();
  } catch {
    markOutdated('The application does not answer.');
  }
  clearTimeout(pollTimer);
  pollTimer = setTimeout(poll, pollDelayMs);
}

function markOutdated(reason) {
  document.body.classList.add('outdated');
  const since = receivedAt === undefined ? '' : ` The page shows the locks as they were at ${formatTime(receivedAt)}.`;
  render('connection', `${reason}${since}`);
}

/** Removes all data from the page and stops polling, because the user is not, or no longer, authorized. */
function showAccessDenied(reason) {
  isAccessDenied = true;
  state = undefined;
  document.title = 'Locks';
  const text = `You may not see the locks, or no longer. Log in, and reload this page. ${reason}`;
  document.body.replaceChildren(createElement('p', {}, text));
}

// Links. The URL fragment holds the selected key, as in `/locks#order:4711`, so that links, reloads and the back button
// work.

function getSelectedKey() {
  const [key, ...rest] = location.hash.slice(1).split('&');
  if (key === '') return {};
  return { key: decodeLeniently(key), service: new URLSearchParams(rest.join('&')).get('service') ?? undefined };
}

function buildKeyLink({ service, key }) {
  const name = service === state.services[0] ? '' : `&service=${encodeURIComponent(service)}`;
  return `#${encodeURI(key).replace(/[#&]/g, encodeURIComponent)}${name}`;
}

/** Decodes a URL component, or returns it unchanged if it is malformed. A hand-typed link may contain a literal `%`. */
function decodeLeniently(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

// The sections of the page.

function renderState() {
  const { length } = state.findings;
  document.title = length === 0 ? 'Locks' : `(${length}) Locks`;
  render('diagnosis', ...buildDiagnosisSection(state));
  render('keys', ...buildKeysSection(state.keys));
  getElement('jobs').hidden = state.runs.length === 0;
  render('jobs', createElement('h2', {}, 'Jobs'), buildRunsSection(state.runs));
  render('processes', buildProcessesSection(state.processes));
  getElement('queue').hidden = location.hash.length < 2;
  render('queue', ...buildQueueSection(state.queue));
}

function buildDiagnosisSection({ findings, keys: { total, checked } }) {
  const list = findings.map(({ keys, remedy, sentence, service }) => {
    const links = keys
      .slice(0, 5)
      .map((key) => createElement('a', { href: buildKeyLink({ service, key }), class: 'key' }, escapeInvisible(key)));
    return createElement(
      'li',
      { class: 'finding' },
      createElement('strong', {}, `${escapeInvisible(sentence)}${formatServiceSuffix(service)}`),
      createElement('p', {}, escapeInvisible(remedy)),
      ...links.flatMap((link) => [link, ' ']),
    );
  });
  if (list.length === 0) list.push(createElement('li', {}, `Nothing is wrong. ${formatCount(total, 'key')} locked.`));
  const progress = `Checked ${checked.toLocaleString('en')} of ${formatCount(total, 'key')}.`;
  return [
    createElement('ol', {}, ...list),
    ...(checked < total ? [createElement('p', { class: 'muted' }, progress)] : []),
  ];
}

function buildKeysSection({ isTruncated, matching, rows }) {
  if (rows.length === 0) return [createElement('p', { class: 'muted' }, 'No such key is locked.')];
  const summary = `${rows.length} of ${isTruncated ? 'more than ' : ''}${formatCount(matching, 'key')}`;
  const table = rows.map(({ holder, isHanging, key, service, waiters }) => [
    createElement(
      'a',
      { href: buildKeyLink({ service, key }), class: 'key', title: escapeInvisible(key) },
      escapeInvisible(key),
    ),
    waiters === 0 ? '' : waiters.toLocaleString('en'),
    holder === undefined ? '' : `${formatCaller(holder)}${holder.isLeader ? ' (leader)' : ''}`,
    holder?.durationMs === undefined ? '' : formatDuration(holder.durationMs),
    `${isHanging ? 'hangs' : ''}${formatServiceSuffix(service)}`,
  ]);
  return [
    createElement('p', { class: 'muted' }, summary),
    createTable(['Key', 'Waiting', 'Held by', 'Held for', ''], table),
  ];
}

function buildRunsSection(runs) {
  const rows = runs.map(({ job, attemptNumber, outcome, process = '', ranMs, service, tick }, index) => [
    job === runs[index - 1]?.job
      ? ''
      : createElement('span', { class: 'key' }, `${escapeInvisible(job)}${formatServiceSuffix(service)}`),
    `${tick}${attemptNumber > 1 ? `, run ${attemptNumber}` : ''}`,
    createElement(
      'span',
      /^(running|completed|skipped)$/.test(outcome) ? {} : { class: 'problem' },
      outcome.replace('crashed', 'crashed with its replica'),
    ),
    escapeInvisible(process),
    ranMs === undefined ? '' : formatDuration(ranMs),
  ]);
  return createTable(['Job', 'Tick', 'Outcome', 'Replica', 'Ran for'], rows);
}

function buildProcessesSection(processes) {
  if (processes.length === 0)
    return createElement('p', { class: 'muted' }, 'No process has reported in the last 30 seconds.');
  const rows = processes.map((process) => {
    const {
      ageMs,
      application,
      latencyMs,
      lossCount,
      losses,
      name,
      pauses,
      namespace,
      lastRenewalAgoMs,
      service,
      version,
    } = process;
    const [lastLoss] = losses;
    return [
      `${escapeInvisible(name)}${formatServiceSuffix(service)}`,
      escapeInvisible(`${application ?? ''}${namespace === undefined ? '' : ` (${namespace})`}`),
      version,
      `${formatDuration(ageMs)} ago`,
      lastRenewalAgoMs === undefined ? '' : `${formatDuration(lastRenewalAgoMs + ageMs)} ago`,
      pauses.count === 0 ? 'runs' : `stopped for ${formatDuration(pauses.longestMs)}`,
      latencyMs === undefined ? '' : formatDuration(latencyMs),
      lastLoss === undefined
        ? ''
        : `${lossCount}, last: ${escapeInvisible(lastLoss.key).slice(0, 40)} (${lastLoss.reason})`,
    ];
  });
  return createTable(
    ['Process', 'Application', 'Version', 'Report', 'Last renewal', 'Event loop', 'Backend answers in', 'Lost locks'],
    rows,
  );
}

function buildQueueSection(selected) {
  const { key } = getSelectedKey();
  if (key === undefined) return [];
  const title = createElement('h2', {}, createElement('span', { class: 'key' }, escapeInvisible(key)));
  const close = createElement('a', { href: '#' }, 'Close');
  if (selected === undefined) return [title, createElement('p', {}, 'It is not known who holds the key.'), close];
  const { claims, isHanging, waiters } = selected;
  const rows = claims.map(({ claim, durationMs, isHolder, leaseLeftMs, token, ...caller }, index) => {
    const isLock = isHolder && caller.reservation === undefined;
    // A reservation never hangs, so it can be freed at any time, except while a run in front of it holds the key.
    const canFree = isLock ? isHanging : isHolder && index === 0;
    return [
      isHolder ? 'holds' : 'waits',
      formatCaller(caller),
      durationMs === undefined ? '' : formatDuration(durationMs),
      isLock && leaseLeftMs !== null ? `free in ${formatDuration(leaseLeftMs)} if its process is dead` : '',
      isHolder && token !== undefined ? `fencing token ${token}` : '',
      canFree ? createElement('button', { 'data-claim': claim, class: 'danger' }, 'Free the key…') : '',
    ];
  });
  const text = claims.length === 0 ? 'The key is free.' : `${formatCount(waiters, 'caller')} waiting.`;
  return [
    title,
    createElement('p', { role: 'status' }, notice),
    createElement('p', {}, text),
    createTable([], rows),
    close,
  ];
}

function formatCaller(caller) {
  const { process, operation, reservation } = caller;
  if (reservation !== undefined)
    return `reserved by ${escapeInvisible(reservation.owner)} until ${formatDateTime(reservation.expiresAt)}`;
  return escapeInvisible([operation ?? 'a caller', process].filter(Boolean).join(' on '));
}

function formatServiceSuffix(service) {
  return state.services.length > 1 ? ` (${escapeInvisible(service)})` : '';
}

// Force-releasing a key.

document.addEventListener('click', ({ target: clicked }) => {
  const claim = clicked instanceof HTMLElement ? clicked.dataset.claim : undefined;
  if (claim === undefined) return;
  const { claims, key, service, waiters } = state.queue;
  const holder = claims.find((entry) => entry.claim === claim);
  const isReservation = holder.reservation !== undefined;
  const staysReserved = claims.some((entry) => entry !== holder && entry.reservation !== undefined);
  const nextText = staysReserved ? 'The key stays reserved' : 'The next one gets the key at once';
  releaseTarget = { service, key, claim };
  render(
    'free-text',
    createElement(
      'p',
      {},
      createElement('span', { class: 'key' }, escapeInvisible(key)),
      ` is ${isReservation ? '' : 'held by '}${formatCaller(holder)}.`,
    ),
    createElement(
      'p',
      {},
      `${formatCount(waiters, 'caller')} waiting. ${nextText}, and ` +
        (isReservation ? 'the owner of the reservation is not told.' : 'the holder is told that it lost its lock.'),
    ),
    createElement(
      'p',
      {},
      isReservation
        ? 'The owner may still rely on the reservation, so free the key only if that does no harm.'
        : 'The code of the holder is not stopped. It may still write, so free the key only if that does no harm.',
    ),
    createElement('p', { class: 'muted' }, 'The log of the application says who did it.'),
  );
  render('free-problem', '');
  getElement('free').showModal();
});

getElement('free-now').addEventListener('click', async () => {
  try {
    const result = await post('release', releaseTarget);
    if (result === undefined) return;
    const resultText = result.released
      ? 'The key was freed.'
      : 'The holder had released the key before. Nothing was changed.';
    notice = `${formatTime(Date.now())}: ${resultText}`;
    getElement('free').close();
    // Move the focus to the section, because the button that opened the dialog disappears together with the holder.
    getElement('queue').focus();
    await poll();
  } catch (error) {
    render('free-problem', /** @type {Error} */ (error).message);
  }
});

// DOM helpers. Keys and owners may contain HTML, so they are always inserted as text, never as markup.

function getElement(id) {
  return /** @type {any} */ (document.getElementById(id));
}

function createElement(name, attributes, ...children) {
  const element = document.createElement(name);
  for (const [attribute, value] of Object.entries(attributes)) element.setAttribute(attribute, value);
  element.append(...children);
  return element;
}

function createTable(titles, rows) {
  const head = createElement(
    'thead',
    {},
    createElement('tr', {}, ...titles.map((title) => createElement('th', { scope: 'col' }, title))),
  );
  const body = rows.map((cells) => createElement('tr', {}, ...cells.map((cell) => createElement('td', {}, cell))));
  return createElement('table', {}, ...(titles.length > 0 ? [head] : []), createElement('tbody', {}, ...body));
}

/** Replaces the children of an element. Existing nodes are reused, which preserves the focus and the text selection. */
function render(id, ...children) {
  const element = getElement(id);
  const desired = element.cloneNode(false);
  desired.append(...children);
  patchElement(element, desired);
}

/** Recursively changes the attributes and children of `element` to match those of `desired`. */
function patchElement(element, desired) {
  for (const name of element.getAttributeNames()) if (!desired.hasAttribute(name)) element.removeAttribute(name);
  for (const name of desired.getAttributeNames()) {
    if (element.getAttribute(name) !== desired.getAttribute(name))
      element.setAttribute(name, desired.getAttribute(name));
  }
  const children = [...desired.childNodes];
  while (element.childNodes.length > children.length) element.lastChild.remove();
  children.forEach((child, index) => {
    const existing = element.childNodes[index];
    if (existing === undefined) element.append(child);
    else if (existing.nodeName !== child.nodeName) existing.replaceWith(child);
    else if (child instanceof Element) patchElement(existing, child);
    else if (existing.nodeValue !== child.nodeValue) existing.nodeValue = child.nodeValue;
  });
}

// Text formatting.

/** Escapes invisible characters and bidirectional control characters, because they could disguise a key. */
function escapeInvisible(text) {
  return text.replace(
    INVISIBLE_CHARACTERS,
    (character) => `\\u{${character.codePointAt(0).toString(16).padStart(4, '0')}}`,
  );
}

function formatCount(value, noun) {
  return `${value.toLocaleString('en')} ${noun}${value === 1 ? '' : 's'}`;
}

function formatDuration(ms) {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  if (ms < 120_000) return `${Math.round(ms / 1_000)} s`;
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`;
}

function formatTime(at) {
  return new Date(at).toLocaleTimeString([], { hourCycle: 'h23' });
}

function formatDateTime(at) {
  return new Date(at).toLocaleString([], { hourCycle: 'h23' });
}

const prefixInput = getElement('prefix');
prefixInput.addEventListener('input', () => {
  clearTimeout(pollTimer);
  pollTimer = setTimeout(poll, 200);
});
addEventListener('hashchange', async () => {
  notice = '';
  await poll();
  getElement('queue')?.focus();
});
document.addEventListener('visibilitychange', poll);
void poll();
