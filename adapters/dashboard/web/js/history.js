// User changes, and the start of the retained history. The server records each change with its author.
import {get, use} from './api.js';
import {now} from './cluster.js';
import {plain} from './dom.js';
import {read} from './model.js';
import {exact, feed} from './parts.js';

const RESOURCES = [
  'deployments.apps',
  'statefulsets.apps',
  'daemonsets.apps',
  'jobs.batch',
  'cronjobs.batch',
  'services',
  'nodes',
  'horizontalpodautoscalers.autoscaling',
  'configmaps',
];
const VERSIONS = {'': '/api/v1', apps: '/apis/apps/v1', batch: '/apis/batch/v1', autoscaling: '/apis/autoscaling/v2'};
const MOST = 60; // maximum number of objects whose changes are fetched, latest first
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

// Fields and annotations in which the cluster and its tools keep their own records.
const INTERNAL = new RegExp(
  '^status|^metadata.(generation|annotations$)|last-applied|deployment.kubernetes.io/|' +
    'steersman.io/(recovery|instance|departures|usage|applied|look-now|accounts-checked-since)',
);

const short = value => (value === null ? 'none' : typeof value === 'object' ? '…' : String(value));

const MOST_FIELDS = 4; // of one change; the others are counted

function describeField({path, from, to}) {
  if (path.includes('restartedAt')) return 'Restarted';
  const values = `${short(from)} → ${short(to)}`;
  if (path.endsWith('.image')) return `Image ${values}`;
  if (path.endsWith('spec.replicas')) return `Replicas ${values}`;
  return `${path}: ${values}`;
}

/** Orders the fields of a change: images, the rest of the specification or data, and then labels and annotations. */
const rankOf = ({path}) => (path.endsWith('.image') ? 0 : path.startsWith('metadata') ? 2 : 1);

/** Describes a change. */
export function describe({type, differences = []}) {
  if (type !== 'MODIFIED') return type === 'ADDED' ? 'Created' : 'Deleted';
  const told = differences.filter(({path}) => !INTERNAL.test(path)).sort((a, b) => rankOf(a) - rankOf(b));
  const shown = told.slice(0, MOST_FIELDS).map(describeField);
  if (told.length > MOST_FIELDS) shown.push(`and ${told.length - MOST_FIELDS} more`);
  return shown.join('; ');
}

/** User changes by object. */
const changes = new Map();
export const history = {oldest: 0, changes: []};

async function changesOf({kind, namespace, name}) {
  const {items} = await get(`${pathOf(kind, namespace, name)}/history?limit=50`);
  return items
    .filter(({by}) => by && !PARTS.test(by))
    .map(item => ({
      time: Date.parse(item.time),
      by: item.by,
      object: {kind, namespace, name},
      message: plain(describe(item)),
      people: true,
    }))
    .filter(({message}) => message);
}

const PARTS = /^(controllers|scheduler|node-agent|api)$|^system:/; // cluster components, as opposed to users
const GONE = /^(Deployment|StatefulSet|DaemonSet|Job|CronJob)$/;
const keyOf = ({kind, namespace = '', name}) => [kind, namespace, name].join('/');

let asks = false;
let again = false;

/** Fetches the changes since the last refresh. */
export async function refresh() {
  if (asks) {
    again = true;
    return;
  }
  asks = true;
  try {
    const {oldest} = await get('/apis/steersman.io/v1/revisions');
    history.oldest = Date.parse(oldest.time);
    const query = RESOURCES.map(resource => `resource=${resource}`).join('&');
    const {items} = await get(`/apis/steersman.io/v1/changes?from=${oldest.resourceVersion}&${query}`);
    // Nodes are written to all the time.
    const rank = ({resource, resourceVersion}) => resourceVersion - (resource === 'nodes' ? 1e15 : 0);
    const latest = items.sort((a, b) => rank(b) - rank(a)).slice(0, MOST);
    const open = latest.filter(({object, resourceVersion}) => changes.get(keyOf(object))?.revision !== resourceVersion);
    // Objects created and deleted within this period are not in the diff, but belong to the history.
    const there = new Set(items.map(({object}) => keyOf(object)));
    const told = now().events.map(({object}) => object);
    for (const object of [...[...changes.values()].map(({object}) => object), ...told.filter(({kind}) => GONE.test(kind))]) {
      if (there.has(keyOf(object)) || changes.get(keyOf(object))?.revision === 'gone') continue;
      there.add(keyOf(object));
      open.push({object, resourceVersion: 'gone'});
    }
    while (open.length) {
      await Promise.all(
        open.splice(0, 2).map(async ({object, resourceVersion}) => {
          changes.set(keyOf(object), {object, revision: resourceVersion, list: await changesOf(object)});
        }),
      );
    }
    history.changes = [...changes.values()].flatMap(({list}) => list).sort((a, b) => a.time - b.time);
    dispatchEvent(new CustomEvent('news'));
  } catch {
    /* retried at the next change */
  }
  asks = false;
  if (again) {
    again = false;
    setTimeout(refresh, 2000);
  }
}

/** Returns the events and user changes up to the time of a snapshot. */
export function happened({time, events}) {
  const all = [...events.filter(event => event.time <= time), ...history.changes.filter(change => change.time <= time)];
  // Several components report the same event.
  return all
    .sort((a, b) => a.time - b.time)
    .filter(({object, message}, i, all) => {
      const last = all[i - 1];
      return last?.message !== message || last.object.name !== object.name;
    });
}

/** The history of an object: its events and user changes. */
export function timeline(world, kind, {ns, name, uid}) {
  const selector = encodeURIComponent(`involvedObject.uid=${uid}`);
  const place = ns ? `/api/v1/namespaces/${ns}/events` : '/api/v1/events';
  const events = (use(`${place}?fieldSelector=${selector}${exact(world)}`, 3000).data?.items ?? []).map(item =>
    read('warnings', item),
  );
  const changes = happened(world).filter(
    ({people, object}) => people && object.kind === kind && object.name === name && (object.namespace || undefined) === ns,
  );
  return feed(
    RESOURCES.includes(PLURALS[kind]) ? 'Events and changes' : 'Events',
    [...events, ...changes].sort((a, b) => a.time - b.time),
    20,
  );
}

/** Keeps only the last of repeated events. */
export function latest(all) {
  const seen = new Set();
  const isNew = ({object, reason}) => !reason || (!seen.has(object.uid + reason) && seen.add(object.uid + reason));
  return all.toReversed().filter(isNew).reverse();
}

let generations = '';
/** Checks for possible user changes. */
export function look() {
  const {workloads, services, autoscalers, nodes} = now();
  const seen = [
    ...workloads.map(({uid, generation}) => uid + generation),
    services.length,
    autoscalers.length,
    ...nodes.map(({closed, off}) => +closed + off),
  ].join();
  if (seen !== generations) {
    generations = seen;
    refresh();
  }
}
