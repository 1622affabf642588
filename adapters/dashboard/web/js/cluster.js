// Cluster state: one stream lists all objects, then watches them. A past time needs only the list.
import {get, lines, Refused, send} from './api.js';
import {build, read, WORKLOADS} from './model.js';
import {user} from './sign-in.js';

const SOURCES = [...Object.keys(WORKLOADS), 'nodes', 'pods', 'services', 'autoscalers'];
const SILENCE = 10e3; // heartbeat timeout in ms; the server sends one every four seconds
const PAUSE = 5e3; // ms in a hidden tab until the stream ends: a browser has few connections for all its tabs

/** Objects by source, with the latest revision of each source. */
class Objects {
  constructor() {
    this.revisions = {};
    this.whole = new Set();
    for (const source of SOURCES) this[source] = new Map();
  }

  /** Applies a watch event. */
  take(source, frame) {
    const {type, object} = frame;
    const {uid, resourceVersion, annotations} = object.metadata;
    if (resourceVersion) this.revisions[source] = resourceVersion;
    if (type === 'BOOKMARK') {
      if (annotations?.['k8s.io/initial-events-end']) this.whole.add(source);
    } else if (type === 'DELETED') this[source].delete(uid);
    else this[source].set(uid, read(source, frame));
  }
}

let objects = new Objects();
let version = 0;
let built;
let stream;

/** `heard`: time of the last heartbeat; `lost`: time of the disconnect; `ready`: all objects are listed. */
export const link = {heard: 0, lost: 0, ready: false, out: false};

const news = () => dispatchEvent(new CustomEvent('news'));

/** Returns the current snapshot. Between two changes, only its time differs. */
export function now() {
  const time = link.lost || Date.now();
  if (built?.version !== version) built = {version, world: build(objects, time, !!user?.namespaces)};
  return Object.assign(built.world, {time});
}

async function follow(signal) {
  const known = Object.entries(objects.revisions);
  const resumes = link.ready && known.length === SOURCES.length;
  const query = resumes ? known.map(pair => pair.join('=')).join('&') : '';
  const response = await send(`/cluster?${query}`, {signal});
  // The old objects stay until the relist is complete. The first list is shown incrementally.
  const next = resumes || !link.ready ? objects : new Objects();
  if (!resumes && next === objects) objects = next;
  Object.assign(link, {lost: 0, out: false});
  let source;
  for await (const piece of lines(response)) {
    link.heard = Date.now();
    let changed = false;
    for (const line of piece) {
      if (!line) continue;
      const frame = JSON.parse(line);
      if (frame.from) source = frame.from;
      else if (frame.type === 'ERROR') throw new Refused(frame.object.code, frame.object.message);
      else {
        next.take(source, frame);
        changed = true;
      }
    }
    if (!link.ready || next !== objects) {
      if (next.whole.size === SOURCES.length) {
        objects = next;
        link.ready = true;
      }
    }
    if (changed && next === objects) {
      version++;
      news();
    }
  }
}

/** Watches the cluster indefinitely, and resumes from the last revision after a disconnect. */
export async function connect() {
  for (let failures = 0; ; failures++) {
    stream = new AbortController();
    const began = Date.now();
    try {
      await follow(stream.signal);
      failures = 0;
    } catch (error) {
      // The revision to resume from is no longer available.
      if (error instanceof Refused && (error.code === 410 || error.code === 400)) objects.revisions = {};
      else if (error instanceof Refused && error.code === 401) link.out = true;
      else if (!document.hidden) link.lost ||= link.heard || began;
    }
    if (Date.now() - began > SILENCE) failures = 0;
    news();
    while (document.hidden || link.out)
      await new Promise(resolve => {
        addEventListener('wake', resolve, {once: true});
      });
    await new Promise(resolve => {
      setTimeout(resolve, Math.min(failures * 500, 3000));
    });
  }
}

/** Ends the wait before the next reconnect. */
export const wake = () => {
  link.out = false;
  dispatchEvent(new CustomEvent('wake'));
};

setInterval(() => {
  if (link.heard && !link.lost && !document.hidden && Date.now() - link.heard > SILENCE) stream?.abort();
}, 1000);

let pause;
document.addEventListener('visibilitychange', () => {
  clearTimeout(pause);
  if (document.hidden) pause = setTimeout(() => stream?.abort(), PAUSE);
  else {
    link.heard = Date.now();
    if (!link.out) wake();
  }
});

const snapshots = new Map();

/** Returns the cluster as it was at a time. */
export async function past(time, signal) {
  const text = new Date(time).toISOString().replace(/\.\d+/, '');
  const {at} = await get(`/apis/steersman.io/v1/revisions?at=${text}`, {signal});
  const revision = at.resourceVersion;
  if (revision === '0') throw new Refused(410, 'Nothing existed yet at that time.');
  let then = snapshots.get(revision);
  if (!then) {
    then = new Objects();
    let source;
    for await (const piece of lines(await send(`/cluster?at=${revision}`, {signal}))) {
      for (const line of piece) {
        const frame = line ? JSON.parse(line) : {};
        if (frame.from) source = frame.from;
        else if (frame.type) then.take(source, frame);
      }
    }
    if (snapshots.size > 8) snapshots.delete(snapshots.keys().next().value);
    snapshots.set(revision, then);
  }
  return Object.assign(build(then, time, !!user?.namespaces), {revision});
}
