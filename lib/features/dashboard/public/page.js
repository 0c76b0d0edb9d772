/**
 * `npm run typecheck` checks this script against the types of the server. So give a type to each parameter that takes a
 * part of the view model.
 *
 * @import { Outcome } from '../../diagnostics/reports/operation-report.js'
 * @import {
 *   CallerView, Figure, JobRow, KeyRow, OperationRow, Perishable, ProcessRow, QueueView, RunView, Severity, ViewModel,
 * } from '../../diagnostics/survey/survey.interface.js'
 */

/** The delay before the next poll after a request has failed. */
const RETRY_DELAY_MS = 2_000;
const TIMEOUT_MS = 10_000;
const INVISIBLE_CHARACTERS = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;
const MAX_LINKS = 5;
const PLOT_WIDTH = 300;
const PLOT_HEIGHT = 40;

/** @type {[Outcome, string][]} The outcomes of a call, with their titles. Each has a tile, and a column in a table. */
const OUTCOMES = [
  ['ran', 'Ran'],
  ['busy', 'Busy'],
  ['timedOut', 'Timed out'],
  ['lost', 'Lost'],
  ['failed', 'Lock failed'],
];

const CIRCLE = 'M12 2.5a9.5 9.5 0 1 0 0 19a9.5 9.5 0 0 0 0-19z';
/**
 * The SVG path of each state and severity. Their shapes differ, because not everyone can tell their colors apart.
 *
 * @type {Record<ViewModel['state'] | Severity, string>}
 */
const ICONS = {
  critical: 'M8 2.5h8L21.5 8v8L16 21.5H8L2.5 16V8zM12 7.5v5.5M12 16.5v.1',
  warning: 'M12 3l10 17.5H2zM12 10v4M12 17.2v.1',
  notice: `${CIRCLE}M12 11.5v5M12 7.8v.1`,
  incomplete: `${CIRCLE}M9.3 9.6a2.7 2.7 0 1 1 4 2.4c-.8.5-1.3.9-1.3 1.7M12 16.9v.1`,
  ok: `${CIRCLE}M7.8 12.3l2.9 2.9l5.5-5.9`,
};

/** @type {ViewModel} The latest view model from the server. */
let state;
/** When the page has received `state`, by the clock of the browser. */
let receivedAt = 0;
/** The message about the result of the last force-release. */
let notice = '';
let pollTimer;
let isAccessDenied = false;
/** The service, key and claim that the confirmation dialog is about to force-release, and `hasOtherHolders`. */
let releaseTarget;

// Requests to the server.

/** The server has answered with status 429, for example because the application limits requests. */
class TooManyRequestsError extends Error {}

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
  if (response.status === 429) throw new TooManyRequestsError('The application gets too many requests. Try again.');
  const result = await response.json();
  if (!response.ok) throw new Error(result.message ?? `The server answered with status ${response.status}.`);
  return result;
}

/**
 * Fetches and renders the current state, and schedules the next poll. Polling stops while the page is hidden. Returns
 * whether it has rendered a new state.
 */
async function poll() {
  let pollDelayMs = RETRY_DELAY_MS;
  let isRendered = false;
  clearTimeout(pollTimer);
  if (isAccessDenied) return false;
  if (document.hidden) {
    markOutdated('this page was not visible');
    return false;
  }
  const requestedView = location.hash + prefixInput.value;
  try {
    const result = await post('state', { prefix: prefixInput.value, ...getSelectedKey() });
    // Discard the response if the user has changed the filter or the selected key meanwhile.
    if (result === undefined || requestedView !== location.hash + prefixInput.value) return false;
    ({ pollDelayMs, state } = result);
    receivedAt = Date.now();
    renderState();
    isRendered = true;
  } catch (error) {
    const isLimited = error instanceof TooManyRequestsError;
    markOutdated(isLimited ? 'the application gets too many requests' : 'the application does not answer');
  }
  clearTimeout(pollTimer);
  pollTimer = setTimeout(() => void poll(), pollDelayMs);
  return isRendered;
}

/** Replaces the headline, because an old "Nothing is wrong" may no longer be true. */
function markOutdated(reason) {
  if (isAccessDenied) return;
  document.body.classList.add('outdated');
  render('connection', 'Not live');
  const age = formatAge(Date.now() - receivedAt);
  const details =
    state === undefined ? [] : [`The page shows the locks as they were at ${formatTime(state.now)}, ${age} ago.`];
  renderVerdict('incomplete', `Not known: ${reason}.`, details, 0);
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

/** @param {Pick<KeyRow, 'service' | 'key'>} row */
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
  const { figures, findings, gaps, headline, jobs, keys, now, operations, processes, queue } = state;
  const problems = findings.filter(({ severity }) => severity !== 'notice');
  document.body.classList.remove('outdated', 'empty');
  const connection = figures.ran.staleMs === undefined ? span('live', 'Live') : 'Not live';
  render('connection', connection, ' ', createTime(now, formatTime(now)));
  const details = gaps.map(({ sentence }) => sentence);
  // Without this line, the gaps could be taken for the problems that the headline counts.
  if (details.length > 0 && problems.length > 0) details.unshift('Some things could not be checked:');
  renderVerdict(state.state, headline, details, problems.length);
  render('figures', ...OUTCOMES.map(([name, title]) => buildFigure(name, title, figures[name])));
  render('operations', buildOperationsTable(operations));
  render('diagnosis', createElement('ol', {}, ...findings.map(buildFinding)));
  getElement('diagnosis').hidden = findings.length === 0;
  render('queue', ...buildQueueSection(queue));
  getElement('queue').hidden = getSelectedKey().key === undefined;
  render('keys-count', formatShare(keys.rows.length, keys.matching, 'key', keys.isTruncated));
  render('keys', ...buildKeysSection(keys));
  render('jobs-count', formatShare(jobs.rows.length, jobs.total, 'job', false));
  render('jobs', buildJobsTable(jobs.rows));
  render('processes', buildProcessesTable(processes));
  getElement('redis-note').hidden = !state.backends.includes('redis');
}

/** Renders the band at the top of the page, and the title of the tab. */
function renderVerdict(level, headline, details, problemCount) {
  document.title = level === 'ok' ? 'Locks' : `(${problemCount === 0 ? '?' : problemCount}) Locks`;
  getElement('state').dataset.state = level;
  render('state-icon', createIcon(level));
  render('headline', ...buildSentence(headline));
  render('gaps', ...details.map((sentence) => createElement('li', {}, ...buildSentence(sentence))));
}

/**
 * @param {Outcome} name
 * @param {string} title
 * @param {Figure} figure
 */
function buildFigure(name, title, { points, staleMs, value }) {
  const peak = Math.max(...points);
  const label = `${title}: ${formatCount(value, 'call')} in five minutes, at most ${formatNumber(peak)} in 10 s`;
  const peakText = peak === 0 ? '' : `max ${formatNumber(peak)} in 10 s`;
  const heights = points.map((point) => (point / Math.max(1, peak)) * PLOT_HEIGHT);
  const plot = createSvgElement(
    'svg',
    {
      class: 'plot',
      role: 'img',
      'aria-label': label,
      viewBox: `0 0 ${PLOT_WIDTH} ${PLOT_HEIGHT}`,
      preserveAspectRatio: 'none',
    },
    ...buildBars(heights),
  );
  return createElement(
    'div',
    { class: `card figure${staleMs === undefined ? '' : ' stale'}`, 'data-figure': name },
    createElement('div', { class: 'spread' }, createElement('h2', {}, title), span('muted', 'last 5 min')),
    span('', span('value', formatNumber(value)), value === 1 ? ' call' : ' calls'),
    staleMs === undefined ? span('muted', peakText) : span('', createAgeBadge(staleMs, true)),
    plot,
    createElement('div', { class: 'spread axis', 'aria-hidden': 'true' }, span('', '5 min ago'), span('', 'now')),
  );
}

function buildBars(heights) {
  const step = PLOT_WIDTH / heights.length;
  const draw = (index, height) => `M${index * step + 1} ${PLOT_HEIGHT}v${-height}h${step - 2}v${height}z`;
  // A single event stays visible beside a high peak.
  const bars = heights.map((height, index) => (height === 0 ? '' : draw(index, Math.max(3, height))));
  return [
    createPath('baseline', heights.map((_, index) => draw(index, 2)).join('')),
    createPath('bars', bars.join('')),
  ];
}

/**
 * Builds one line with the title of a finding, which opens to show its details and its remedy.
 *
 * @param {ViewModel['findings'][number]} finding
 */
function buildFinding({ id, isHanging, keys, remedy, sentence, service, severity, since, title }) {
  const links = keys.slice(0, MAX_LINKS).map((key) => createKeyLink(service, key));
  const more = keys.length > MAX_LINKS ? span('muted', `and ${formatNumber(keys.length - MAX_LINKS)} more`) : '';
  const summary = createElement(
    'summary',
    {},
    span('badge', createIcon(severity), severity),
    span('title', ...buildSentence(title), formatServiceSuffix(service)),
    span('since', 'since ', createTime(since, formatMinute(since)), ` (${formatAge(state.now - since)})`),
  );
  const explanation = createElement(
    'div',
    { class: 'explanation' },
    createElement('p', { class: 'sentence' }, ...buildSentence(sentence), formatServiceSuffix(service)),
    createElement('p', { class: 'remedy' }, ...buildSentence(remedy)),
    span('links', ...links, more),
    isHanging && keys.length === 1 ? createReleaseButton({ service, key: keys[0] }) : '',
  );
  return createElement(
    'li',
    { class: 'finding', 'data-severity': severity, 'data-id': JSON.stringify([service, id]) },
    createElement('details', {}, summary, explanation),
  );
}

/**
 * Sets the parts between backticks as code. The server escapes the backticks in keys, so they cannot end a part. Code
 * has a tooltip, because the style sheet shortens it in a title.
 */
function buildSentence(sentence) {
  const parts = escapeInvisible(sentence).split('`');
  return parts.map((part, index) => (index % 2 === 0 ? part : createElement('code', { title: part }, part)));
}

/** @param {readonly OperationRow[]} rows */
function buildOperationsTable(rows) {
  if (rows.length === 0) return createEmptyText('No call was reported.');
  /** @param {OperationRow} row */
  const buildName = ({ description, operation, service, severity }) =>
    createName(
      severity,
      span(
        'lines',
        createElement('span', { class: 'key', title: escapeInvisible(operation) }, escapeInvisible(operation)),
        description === undefined ? '' : span('detail', description),
      ),
      formatServiceSuffix(service),
    );
  return createTable(rows, ({ operation, service }) => JSON.stringify([service, operation]), [
    ['Operation', 'plain wide', buildName],
    ...OUTCOMES.map(buildOutcomeColumn),
  ]);
}

/**
 * @param {[Outcome, string]} outcome
 * @returns {Column<OperationRow>}
 */
function buildOutcomeColumn([name, title]) {
  return [title, 'number', ({ totals }) => (totals[name] === 0 ? '' : formatNumber(totals[name]))];
}

/** @param {QueueView | undefined} queue */
function buildQueueSection(queue) {
  const { key } = getSelectedKey();
  if (key === undefined) return [];
  const head = createElement(
    'div',
    { class: 'head' },
    createElement('h2', {}, createCode(key)),
    span('muted', queue?.summary ?? 'It is not known who holds the key.'),
    createElement('a', { href: '#', class: 'end' }, 'Close'),
  );
  const status = createElement('p', { role: 'status', class: 'notice' }, notice);
  if (queue === undefined || queue.claims.length === 0) return [head, status];
  const claims = queue.claims.map((caller) => ({ ...caller, staleMs: queue.staleMs }));
  const table = createTable(claims, ({ claim }) => claim, [
    ['State', 'plain', ({ isHolder }) => span('badge', isHolder ? 'holds' : 'waits')],
    ['Caller', 'plain wide', (caller) => span('', ...buildCaller(caller))],
    ['For', 'number', ({ durationMs }) => formatDuration(durationMs)],
    ['Lease', '', formatLease],
    ['Fencing token', 'number', ({ isHolder, token }) => (isHolder ? (token ?? '') : '')],
    ['Action', 'action', (caller) => (canFree(queue, caller) ? createReleaseButton(queue, caller.claim) : '')],
  ]);
  return [head, status, table];
}

/**
 * A reservation never hangs, so it can be freed at any time, except while a run in front of it holds the key.
 *
 * @param {QueueView} queue
 * @param {CallerView} caller
 */
function canFree({ claims, staleMs }, caller) {
  if (staleMs !== undefined) return false;
  return caller.reservation === undefined ? caller.canRelease : caller.isHolder && caller.claim === claims[0].claim;
}

/** @param {CallerView} caller */
function formatLease({ isHolder, leaseLeftMs, reservation }) {
  const hasLease = isHolder && reservation === undefined && leaseLeftMs !== null;
  return hasLease ? `free within ${formatDuration(leaseLeftMs)} if its process is dead` : '';
}

/** @param {ViewModel['keys']} keys */
function buildKeysSection({ isTruncated, rows }) {
  const text = 'Not all keys are listed. To see any other key, add # and its name to the address.';
  return [buildKeysTable(rows), isTruncated ? createElement('p', { class: 'footnote' }, text) : ''];
}

/** @param {readonly KeyRow[]} rows */
function buildKeysTable(rows) {
  if (rows.length === 0) return createEmptyText('No locked key was found.');
  /** @param {KeyRow} row */
  const buildName = ({ holderCount, isHanging, isShared, key, service, severity }) =>
    createName(
      severity,
      createKeyLink(service, key),
      holderCount > 1 || isShared ? span('badge', `${formatNumber(holderCount)}${isShared ? '+' : ''} holders`) : '',
      isHanging ? span('badge', 'may hang') : '',
      formatServiceSuffix(service),
    );
  return createTable(rows, ({ key, service }) => JSON.stringify([service, key]), [
    ['Key', 'plain wide', buildName],
    ['Held by', 'plain wide', ({ holder }) => (holder === undefined ? '' : span('', ...buildCaller(holder)))],
    ['For', 'number', ({ holder }) => formatDuration(holder?.durationMs)],
    ['Waiting', 'number', ({ waiters }) => (waiters === 0 ? '' : formatCount(waiters, 'caller'))],
    [
      'Busy',
      'number',
      ({ refused, timedOut }) => (refused === timedOut ? '' : formatCount(refused - timedOut, 'call')),
    ],
    ['Timed out', 'number', ({ timedOut }) => (timedOut === 0 ? '' : formatCount(timedOut, 'call'))],
    ['Action', 'action', (row) => (row.holder?.canRelease ? createReleaseButton(row, row.holder.claim) : '')],
  ]);
}

/** @param {CallerView} caller */
function buildCaller({ isLeader, operation, process, reservation }) {
  if (reservation !== undefined) {
    const { expiresAt, owner } = reservation;
    return ['reserved by ', createCode(owner), ' until ', createTime(expiresAt, formatDateTime(expiresAt))];
  }
  const location = `${process === undefined ? '' : ` on ${escapeInvisible(process)}`}${isLeader ? ' (leader)' : ''}`;
  return [operation === undefined ? 'a caller' : createCode(operation), span('muted', location)];
}

/** @param {readonly JobRow[]} rows */
function buildJobsTable(rows) {
  if (rows.length === 0) return createEmptyText('No job was found.');
  /** @param {JobRow} row */
  const buildName = ({ blockedKey, job, schedule, service, severity }) =>
    createName(
      severity,
      span(
        'lines',
        blockedKey === undefined
          ? createElement('span', { class: 'key', title: escapeInvisible(job) }, escapeInvisible(job))
          : createKeyLink(service, blockedKey),
        span('detail', `${formatSchedule(schedule ?? '')}${formatServiceSuffix(service)}`),
      ),
    );
  return createTable(rows, ({ job, service }) => JSON.stringify([service, job]), [
    ['Job', 'plain wide', buildName],
    ['Next run', '', buildNextRun],
    ['Last runs', 'plain', ({ runs }) => (runs.length === 0 ? '' : buildStrip(runs))],
    ['Latest run', 'plain wide', buildLatestRun],
  ]);
}

function formatSchedule(schedule) {
  return escapeInvisible(schedule).replace(/^every \d+$/, '$& ms');
}

/** @param {JobRow} job */
function buildNextRun({ isOverdue, nextRunAt }) {
  if (nextRunAt === undefined) return '';
  const leftMs = nextRunAt - state.now;
  if (isOverdue) return createTime(nextRunAt, `overdue by ${formatAge(-leftMs)}`);
  return createTime(nextRunAt, leftMs < 1_000 ? 'now' : `in ${formatAge(leftMs)}`);
}

/**
 * Builds one cell for each run, oldest first.
 *
 * @param {readonly RunView[]} runs
 */
function buildStrip(runs) {
  const counts = new Map();
  for (const { count = 1, outcome } of runs) counts.set(outcome, (counts.get(outcome) ?? 0) + count);
  const parts = [...counts].map(([outcome, count]) => `${formatNumber(count)} ${outcome}`);
  const label = `${parts.join(', ')}, latest ${runs.at(-1).outcome}`;
  const cells = runs.map(({ count = 1, outcome, tick }) => {
    const time = tick === undefined ? '' : `${formatDateTime(tick)}: `;
    const title = `${time}${outcome}${count > 1 ? ` (${count} ticks)` : ''}`;
    return createElement('span', { 'data-outcome': outcome, title });
  });
  return createElement('span', { class: 'strip', role: 'img', 'aria-label': label }, ...cells);
}

/** @param {JobRow} job */
function buildLatestRun({ error, runs }) {
  if (runs.length === 0) return '';
  const { count = 1, outcome, process, ranMs, tick } = runs.at(-1);
  const details = [
    tick === undefined ? '' : formatMinute(tick),
    count > 1 ? formatCount(count, 'tick') : '',
    formatDuration(ranMs),
    escapeInvisible(process ?? ''),
  ];
  const outcomeText = outcome === 'crashed' ? 'crashed with its replica' : outcome;
  // The error may belong to an earlier run.
  const errorTime = error === undefined || error.tick === tick ? '' : `${formatMinute(error.tick)}: `;
  return span(
    'lines',
    span(
      '',
      createElement('span', { class: 'outcome', 'data-outcome': outcome }, outcomeText),
      span('muted', ['', ...details.filter(Boolean)].join(' · ')),
    ),
    error === undefined ? '' : span('error', `${errorTime}${escapeInvisible(error.text)}`),
  );
}

/** @param {readonly ProcessRow[]} rows */
function buildProcessesTable(rows) {
  if (rows.length === 0) return createEmptyText('No process has reported recently.');
  /** @param {ProcessRow} row */
  const buildName = ({ application = '', id, name, namespace, service, state: processState, version }) => {
    const details = [application, namespace, `nestjs-locked ${version}`].filter(Boolean).join(' · ');
    const title = span(
      'process',
      escapeInvisible(name),
      formatServiceSuffix(service),
      processState === 'working' ? '' : span('badge', processState),
    );
    return createName(
      state.findings.find((finding) => finding.id === `silent-process:${id}`)?.severity,
      span('lines', title, span('detail', escapeInvisible(details))),
    );
  };
  /** @param {ProcessRow} row */
  const formatEventLoop = ({ pauses, state: processState }) => {
    if (processState !== 'working') return '';
    return pauses.count === 0 ? 'runs' : `stopped for ${formatDuration(pauses.longestMs)}`;
  };
  return createTable(rows, ({ id }) => id, [
    ['Process', 'plain wide', buildName],
    ['Report', '', ({ ageMs }) => `${formatDuration(ageMs)} ago`],
    ['Backend answers in', '', ({ latencyMs }) => formatDuration(latencyMs)],
    ['Event loop', '', formatEventLoop],
  ]);
}

function formatServiceSuffix(service) {
  return state.services.length > 1 ? ` (${escapeInvisible(service)})` : '';
}

// Force-releasing a key.

/**
 * @param {Pick<KeyRow, 'service' | 'key'>} row
 * @param {string} [claim] The claim to release. A finding names none, so its button is for the holder that can be released.
 */
function createReleaseButton({ key, service }, claim) {
  const attributes = {
    title: escapeInvisible(key),
    'data-service': service,
    'data-key': key,
  };
  return createElement(
    'button',
    claim === undefined ? attributes : { ...attributes, 'data-claim': claim },
    'Free the key…',
  );
}

/** Selects the key and reads its queue again, so that the dialog describes the current holder. */
async function askToRelease({ claim, key, service }) {
  const link = buildKeyLink({ service, key });
  if (location.hash !== link) history.pushState(null, '', link);
  notice = '';
  if (!(await poll())) return;
  const { queue } = state;
  if (queue?.staleMs !== undefined) return showNotice('The backend does not answer. Nothing was freed.');
  const holder = queue?.claims.find((caller) =>
    claim === undefined ? caller.canRelease : caller.isHolder && caller.claim === claim,
  );
  if (holder === undefined) return showNotice('The holder has changed. Nothing was freed.');
  const isReservation = holder.reservation !== undefined;
  releaseTarget = { service, key, claim: holder.claim, hasOtherHolders: queue.holderCount > 1 };
  render(
    'free-text',
    createElement('p', {}, createCode(key), ` is ${isReservation ? '' : 'held by '}`, ...buildCaller(holder), '.'),
    createElement(
      'p',
      {},
      `${formatCount(queue.waiters, 'caller')} waiting. ${describeRelease(queue, holder)}, and ` +
        (isReservation ? 'the owner of the reservation is not told.' : 'this holder is told that it lost its lock.'),
    ),
    createElement(
      'p',
      { class: 'caution' },
      isReservation
        ? 'The owner may still rely on the reservation, so free the key only if that does no harm.'
        : 'The code of the holder is not stopped. It may still write, so free the key only if that does no harm.',
    ),
    createElement('p', { class: 'muted' }, 'The log of the application says who did it.'),
  );
  render('free-problem', '');
  getElement('free').showModal();
}

/**
 * Says what becomes of the key if this holder is removed.
 *
 * @param {QueueView} queue
 * @param {CallerView} holder
 */
function describeRelease({ claims, holderCount, isShared, waiters }, holder) {
  if (claims.some((caller) => caller !== holder && caller.reservation !== undefined)) return 'The key stays reserved';
  if (holderCount > 1) return isShared ? 'The other holders keep the key' : 'Its slot goes to the next caller';
  return waiters > 0 ? 'The next one gets the key at once' : 'The key becomes free';
}

/** Shows a message at the selected key, and moves the focus there, because the button disappears with the holder. */
function showNotice(text) {
  notice = `${formatTime(Date.now())}: ${text}`;
  render('queue', ...buildQueueSection(state.queue));
  getElement('queue').focus();
}

document.addEventListener('click', ({ target }) => {
  if (!(target instanceof HTMLButtonElement) || target.dataset.key === undefined) return;
  const { claim, key, service } = target.dataset;
  void askToRelease({ claim, key, service });
});

getElement('free-now').addEventListener('click', async () => {
  try {
    const { hasOtherHolders, ...target } = releaseTarget;
    const result = await post('release', target);
    if (result === undefined) return;
    getElement('free').close();
    const releasedText = hasOtherHolders ? 'The holder was removed. Others remain.' : 'The key was freed.';
    showNotice(result.released ? releasedText : 'The holder had released the key before. Nothing was changed.');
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
  return fillElement(document.createElement(name), attributes, children);
}

function createSvgElement(name, attributes, ...children) {
  return fillElement(document.createElementNS('http://www.w3.org/2000/svg', name), attributes, children);
}

/** Leaves out empty strings, so that an element without content matches `:empty` in the style sheet. */
function fillElement(element, attributes, children) {
  for (const [attribute, value] of Object.entries(attributes)) element.setAttribute(attribute, value);
  element.append(...children.filter((child) => child !== ''));
  return element;
}

function span(className, ...children) {
  return createElement('span', { class: className }, ...children);
}

function createPath(className, path) {
  return createSvgElement('path', { class: className, d: path });
}

function createIcon(level) {
  return createSvgElement(
    'svg',
    { class: 'icon', viewBox: '0 0 24 24', 'aria-hidden': 'true' },
    createPath('', ICONS[level]),
  );
}

/** Builds the content of the first cell of a row: the icon of its severity, or else a dot, and then its name. */
function createName(severity, ...children) {
  if (severity === undefined) return span('name', span('mark'), ...children);
  const mark = createElement(
    'span',
    { class: 'mark', role: 'img', 'aria-label': severity, title: severity },
    createIcon(severity),
  );
  return createElement('span', { class: 'name', 'data-severity': severity }, mark, ...children);
}

function createCode(text) {
  return createElement('code', {}, escapeInvisible(text));
}

function createKeyLink(service, key) {
  const text = escapeInvisible(key);
  return createElement('a', { href: buildKeyLink({ service, key }), class: 'key', title: text }, text);
}

function createTime(at, text) {
  return createElement('time', { datetime: new Date(at).toISOString(), title: formatDateTime(at) }, text);
}

/** @param isCount Counts are only partly old, because the replica that serves the page knows its own calls. */
function createAgeBadge(staleMs, isCount) {
  return span('badge age', `${isCount ? 'up to ' : ''}${formatAge(staleMs)} old`);
}

function createEmptyText(text) {
  return createElement('p', { class: 'empty-text' }, text);
}

/**
 * A column of a table: its title, the classes of its cells, and a function that builds the content of a cell.
 *
 * @template Item
 * @typedef {[string, string, (item: Item) => Node | string]} Column
 */

/**
 * Builds a table with one row for each item. An item with `staleMs` is dimmed, and shows its age. The roles are
 * explicit, because browsers drop them when a narrow screen shows rows as cards.
 *
 * @template {Perishable} Item
 * @param {readonly Item[]} items
 * @param {(item: Item) => string} getId
 * @param {Column<Item>[]} columns
 */
function createTable(items, getId, columns) {
  const titles = columns.map(([title, className]) =>
    createElement('th', { role: 'columnheader', scope: 'col', class: className }, span('', title)),
  );
  const rows = items.map((item) => {
    const cells = columns.map(([title, className, build]) =>
      createElement('td', { role: 'cell', class: className, 'data-label': title }, build(item)),
    );
    const row = createElement('tr', { role: 'row', 'data-id': getId(item) }, ...cells);
    if (item.staleMs === undefined) return row;
    row.className = 'stale';
    cells[0].append(createAgeBadge(item.staleMs, 'totals' in item));
    return row;
  });
  return createElement(
    'table',
    { role: 'table' },
    createElement('thead', { role: 'rowgroup' }, createElement('tr', { role: 'row' }, ...titles)),
    createElement('tbody', { role: 'rowgroup' }, ...rows),
  );
}

/** Replaces the children of an element. Existing nodes are reused, which preserves the focus and the text selection. */
function render(id, ...children) {
  const focused = document.activeElement;
  const element = getElement(id);
  patchElement(element, fillElement(element.cloneNode(false), {}, children));
  // An element loses the focus when its row is moved.
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus({ preventScroll: true });
}

/**
 * Recursively changes the attributes and children of `element` to match those of `desired`. Children are matched by
 * their `data-id`, or else by position, so that a focused button never becomes the button of another key. The
 * attribute `open` is kept, because the user sets it by opening a finding.
 */
function patchElement(element, desired) {
  for (const name of element.getAttributeNames()) {
    if (name !== 'open' && !desired.hasAttribute(name)) element.removeAttribute(name);
  }
  for (const name of desired.getAttributeNames()) {
    if (element.getAttribute(name) !== desired.getAttribute(name))
      element.setAttribute(name, desired.getAttribute(name));
  }
  const childrenById = new Map([...element.children].map((child) => [child.dataset.id, child]));
  const children = [...desired.childNodes];
  children.forEach((child, index) => {
    const id = child.dataset?.id;
    const current = element.childNodes[index] ?? null;
    const existing = id === undefined ? current : childrenById.get(id);
    childrenById.delete(id);
    if (existing?.nodeName !== child.nodeName) return void element.insertBefore(child, current);
    if (existing !== current) element.insertBefore(existing, current);
    if (child instanceof Element) patchElement(existing, child);
    else if (existing.nodeValue !== child.nodeValue) existing.nodeValue = child.nodeValue;
  });
  while (element.childNodes.length > children.length) element.lastChild.remove();
}

// Text formatting.

/** Escapes invisible characters and bidirectional control characters, because they could disguise a key. */
function escapeInvisible(text) {
  return text.replace(
    INVISIBLE_CHARACTERS,
    (character) => `\\u{${character.codePointAt(0).toString(16).padStart(4, '0')}}`,
  );
}

function formatNumber(value) {
  return value.toLocaleString('en');
}

function formatCount(value, noun) {
  return `${formatNumber(value)} ${noun}${value === 1 ? '' : 's'}`;
}

/** Says how many rows a table shows, such as "50 of 120 keys". */
function formatShare(shown, total, noun, isTruncated) {
  return shown === 0 ? '' : `${shown} of ${isTruncated ? 'more than ' : ''}${formatCount(total, noun)}`;
}

/** Returns an empty string if the duration is not known. */
function formatDuration(ms) {
  if (ms === undefined) return '';
  return ms < 1_000 ? `${Math.round(ms)} ms` : formatAge(ms);
}

/** Formats a duration that is not known to the millisecond. */
function formatAge(ms) {
  if (ms < 120_000) return `${Math.max(0, Math.round(ms / 1_000))} s`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} min`;
  return ms < 172_800_000 ? `${Math.round(ms / 3_600_000)} h` : `${Math.round(ms / 86_400_000)} days`;
}

function formatTime(at) {
  return new Date(at).toLocaleTimeString([], { hourCycle: 'h23' });
}

/** Formats a time without its seconds. Includes the date unless it is today. */
function formatMinute(at) {
  const date = new Date(at);
  const time = date.toLocaleTimeString([], { hourCycle: 'h23', timeStyle: 'short' });
  if (date.toDateString() === new Date(state.now).toDateString()) return time;
  return `${date.toLocaleDateString([], { month: 'short', day: 'numeric' })}, ${time}`;
}

function formatDateTime(at) {
  return new Date(at).toLocaleString([], { hourCycle: 'h23' });
}

const prefixInput = getElement('prefix');
prefixInput.addEventListener('input', () => {
  clearTimeout(pollTimer);
  pollTimer = setTimeout(() => void poll(), 200);
});
addEventListener('hashchange', () => {
  notice = '';
  void poll().then(() => getElement('queue')?.focus());
});
document.addEventListener('visibilitychange', () => void poll());
void poll();
