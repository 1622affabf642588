// Requests to the server. They are authenticated by the session cookie, which scripts cannot read, together with the page
// key, which services on other ports of this host never receive.

/** The path at which a host program has mounted the dashboard. It is empty otherwise. */
const PREFIX = new URL('..', import.meta.url).pathname.slice(0, -1);
const PAGE_KEY = 'steersman-page-key';
/** The page key in a browser that blocks storage. It lasts until the page is closed. */
let unstoredKey = null;

/** Returns the page key. All tabs share the cookie, so they share the key too. */
function pageKey() {
  try {
    return unstoredKey ?? localStorage.getItem(PAGE_KEY) ?? '';
  } catch {
    return '';
  }
}

/** Keeps the page key of a new session. */
export function setPageKey(key) {
  try {
    localStorage.setItem(PAGE_KEY, key);
    unstoredKey = null;
  } catch {
    unstoredKey = key;
  }
}

/** Like `fetch`, as the signed-in user. */
export const request = (path, options = {}) =>
  fetch(PREFIX + path, {...options, headers: {...options.headers, [PAGE_KEY]: pageKey()}});

/** Opens a WebSocket as the signed-in user. */
export const openSocket = (path, protocol) =>
  new WebSocket(location.origin.replace('http', 'ws') + PREFIX + path, [protocol, `${PAGE_KEY}.${pageKey()}`]);

/** An error response, with the server's message. */
export class Refused extends Error {
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

/** Splits an error message into one line per cause. */
export const reasons = message =>
  message
    .replace(/^.*? is invalid: /, '')
    .replace(/^\[(.*)\]$/s, '$1')
    .split(/, (?=[\w.[\]]+: )/);

async function checked(response) {
  if (response.ok) return response;
  const text = await response.text();
  let message = text;
  try {
    message = JSON.parse(text).message ?? text;
  } catch {
    /* the body is not a Status object */
  }
  if (response.status === 401 && !response.url.endsWith('/session')) dispatchEvent(new CustomEvent('signed-out'));
  throw new Refused(response.status, message || response.statusText);
}

/** Sends a request; `body` is an object, or a text with its `type`. */
export async function send(path, {method = 'GET', body, type = 'application/json', accept = 'application/json', signal} = {}) {
  const text = body === undefined || typeof body === 'string' ? body : JSON.stringify(body);
  const headers = body === undefined ? {Accept: accept} : {Accept: accept, 'Content-Type': type};
  return checked(await request(path, {method, headers, body: text, signal, cache: 'no-store'}));
}

/** Returns the JSON of a response. */
export const get = async (path, options) => (await send(path, options)).json();

/**
 * Yields the lines of a response in batches. Each chunk is scanned once, and the page can paint in between.
 */
export async function* lines(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = [];
  let began = performance.now();
  try {
    for (;;) {
      const {done, value} = await reader.read();
      if (done) return;
      const end = value.lastIndexOf('\n');
      if (end < 0) {
        rest.push(value);
        continue;
      }
      const whole = rest.join('') + value.slice(0, end);
      rest = [value.slice(end + 1)];
      yield whole.split('\n');
      if (performance.now() - began > 24) {
        await new Promise(resolve => {
          setTimeout(resolve);
        });
        began = performance.now();
      }
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}

/**
 * Runs an action on the server, and passes each line of its output to `print`. Returns its result once it has really
 * finished, and throws if it failed.
 */
export async function runAction(body, {dry, print, signal}) {
  const response = await send('/action', {method: 'POST', body: {...body, dryRun: dry}, signal});
  for await (const piece of lines(response)) {
    for (const frame of piece.map(line => JSON.parse(line))) {
      if ('line' in frame) print(frame.line);
      else if ('done' in frame) return frame.done;
      else throw new Refused(frame.code, frame.failed || `The ${body.action} failed. See the output above for the cause.`);
    }
  }
  throw Error('The connection was lost before the result arrived. The change may still be in progress.');
}

const MOST_CACHED = 1000; // more than one page requests
const cache = new Map();

/**
 * Returns the cached response for a path, and redraws when a new one arrives. Screens call this at
 * every redraw; it refetches after `age` milliseconds. `read` converts a response before it is cached.
 */
export function use(path, age = 5000, {accept, read} = {}) {
  const key = `${path} ${accept}`;
  let entry = cache.get(key);
  if (!entry) {
    if (cache.size > MOST_CACHED) cache.delete(cache.keys().next().value);
    entry = {time: 0};
  }
  // The least recently used entry comes first.
  cache.delete(key);
  cache.set(key, entry);
  // An outage is retried even if the response would never change.
  const isOutage = entry.error && !(entry.error.code < 500);
  if (!entry.loads && (!entry.time || performance.now() - entry.time > (isOutage ? Math.min(age, 5000) : age))) {
    entry.loads = true;
    get(path, {accept})
      .then(read)
      .then(
        data => Object.assign(entry, {data, error: undefined}),
        error => Object.assign(entry, {error}),
      )
      .finally(() => {
        Object.assign(entry, {loads: false, time: performance.now()});
        dispatchEvent(new CustomEvent('news'));
      });
  }
  return entry;
}

// The next user who signs in may have fewer permissions.
addEventListener('signed-out', () => cache.clear());

/** Invalidates the cache after a write. */
export const forget = () =>
  cache.forEach(entry => {
    entry.time = 0;
  });
