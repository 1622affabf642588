// User changes, and the start of the retained history. The server records each change with its author.
import {get, use} from './api.js';
import {now} from './cluster.js';
import {clock, count, h} from './dom.js';
import {readEvent, useEvents} from './events.js';
import {more, pagesOf} from './paging.js';
import {exact, feed, note, section} from './parts.js';

const VERSIONS = {'': '/api/v1', apps: '/apis/apps/v1', batch: '/apis/batch/v1', autoscaling: '/apis/autoscaling/v2'};
const MOST_OBJECTS = 60; // whose changes the overview fetches at a time, latest first
const PAGE_CHANGES = 20;
const INTERVAL = 3000; // ms between two checks for changes
const PLURALS = {
  Pod: 'pods',
  Node: 'nodes',
  Service: 'services',
  ConfigMap: 'configmaps',
  Deployment: 'deployments.apps',
  StatefulSet: 'statefulsets.apps',
  DaemonSet: 'daemonsets.apps',
  ReplicaSet: 'replicasets.apps',
  Job: 'jobs.batch',
  CronJob: 'cronjobs.batch',
  HorizontalPodAutoscaler: 'horizontalpodautoscalers.autoscaling',
};

/** Returns the path of an object in the API; without a name, that of its kind. */
export function pathOf(kind, ns, name) {
  const [plural, group = ''] = PLURALS[kind].split('.');
  return [VERSIONS[group], ns && `namespaces/${encodeURIComponent(ns)}`, plural, name && encodeURIComponent(name)]
    .filter(Boolean)
    .join('/');
}

/** The users' changes, oldest first. `isCut` says that too many objects changed to fetch them all. */
export const history = {oldest: 0, changes: [], isCut: false};
const changesByObject = new Map();
let seenRevision = 0;
let nextRefresh = 0;

const historyPath = (path, limit) => `/history?${new URLSearchParams({path, limit})}`;
const keyOf = ({kind, namespace = '', name}) => [kind, namespace, name].join('/');

async function fetchChanges({kind, namespace, name}) {
  const {items} = await get(historyPath(pathOf(kind, namespace, name), 50));
  const object = {kind, namespace, name};
  const edits = items.filter(({userSummary}) => userSummary);
  changesByObject.set(
    keyOf(object),
    edits.map(({time, by, userSummary}) => ({time: Date.parse(time), by, object, message: userSummary, people: true})),
  );
}

/** Returns the workloads that only Events remember. They were created and deleted between two checks. */
function shortLived() {
  const existing = new Set([...now().owners.values()].map(({kind, ns, name}) => keyOf({kind, namespace: ns, name})));
  const isUnknown = object => !existing.has(keyOf(object)) && !changesByObject.has(keyOf(object));
  const objects = useEvents(now()).items.map(({object}) => object);
  return objects.filter(object => /^(Deployment|StatefulSet|DaemonSet|Job|CronJob)$/.test(object.kind) && isUnknown(object));
}

/** Fetches the changes since the last call, unless that was a moment ago. */
export async function refreshHistory() {
  if (performance.now() < nextRefresh) return;
  nextRefresh = Infinity;
  try {
    const {oldest, newest} = await get('/apis/steersman.io/v1/revisions');
    history.oldest = Date.parse(oldest.time);
    const from = Math.max(seenRevision, oldest.resourceVersion);
    const {items} = from < newest.resourceVersion ? await get(`/changes?from=${from}`) : {items: []};
    const changed = [...items.sort((a, b) => b.revision - a.revision).map(({object}) => object), ...shortLived()];
    const objects = [...new Map(changed.map(object => [keyOf(object), object])).values()];
    history.isCut ||= objects.length > MOST_OBJECTS;
    const open = objects.slice(0, MOST_OBJECTS);
    while (open.length) await Promise.all(open.splice(0, 2).map(fetchChanges));
    seenRevision = +newest.resourceVersion;
    history.changes = [...changesByObject.values()].flat().sort((a, b) => a.time - b.time);
    if (objects.length) dispatchEvent(new CustomEvent('news'));
  } catch {
    /* the next call retries */
  }
  nextRefresh = performance.now() + INTERVAL;
}

/** Returns the events and user changes up to the time of a snapshot. */
export function happened(world) {
  const all = [...useEvents(world).items, ...history.changes].filter(({time}) => time <= world.time);
  // Several components report the same event.
  return all
    .sort((a, b) => a.time - b.time)
    .filter(({object, message}, i, all) => {
      const last = all[i - 1];
      return last?.message !== message || last.object.name !== object.name;
    });
}

/** Returns the changes of the object at an API path, as `use` does. `data` is {items, omitted, deletion}. */
export const useHistory = path => use(historyPath(path, Math.max(100, PAGE_CHANGES * pagesOf('history'))), INTERVAL);

/** Shows what `steer history` shows for the object at an API path, newest first. */
export function historyOf(world, path) {
  const {data, error} = useHistory(path);
  if (!data) return section('History', note(error?.message ?? 'Loading…'));
  const all = data.items.filter(({time}) => Date.parse(time) <= world.time).reverse();
  const shown = all.slice(0, PAGE_CHANGES * pagesOf('history'));
  const total = all.length + (data.omitted ?? 0);
  const line = ({time, by, summary}) =>
    h('li', h('time', {datetime: time}, clock(time)), h('p', summary, h('small', by)));
  return section(
    'History',
    total ? h('ol.feed.history', shown.map(line)) : note('It has not changed in the retained history.'),
    shown.length < total && more('history', `Showing ${count(shown.length)} of ${count(total)}.`),
  );
}

/** Shows an object's Events and its history. `path` is needed for the kinds that `pathOf` does not know. */
export function timeline(world, kind, {ns, name, uid}, path = PLURALS[kind] && pathOf(kind, ns, name)) {
  const selector = encodeURIComponent(`involvedObject.uid=${uid}`);
  const place = ns ? `/api/v1/namespaces/${ns}/events` : '/api/v1/events';
  const {data, error} = use(`${place}?fieldSelector=${selector}${exact(world)}`, INTERVAL);
  const events = (data?.items ?? []).map(readEvent).sort((a, b) => a.time - b.time);
  return [data ? feed('Events', events) : section('Events', note(error?.message ?? 'Loading…')), path && historyOf(world, path)];
}

/** Keeps only the last of repeated events. */
export function latest(all) {
  const seen = new Set();
  const isNew = ({object, reason}) => !reason || (!seen.has(object.uid + reason) && seen.add(object.uid + reason));
  return all.toReversed().filter(isNew).reverse();
}
