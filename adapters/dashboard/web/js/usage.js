// Pod usage, as measured by the nodes. The server retains an hour; the page polls every ten seconds.
import {get, use} from './api.js';
import {link} from './cluster.js';
import {collections} from './kinds.js';
import {cores, gib} from './model.js';

const INTERVAL = 10e3;
const METRICS = '/apis/metrics.k8s.io/v1beta1';
const MOST = 300e3; // maximum number of values: an hour for a few hundred pods, minutes for 10,000

/** Samples, oldest first: a time and the usage of each pod. */
const samples = [];
let kept = 0;

const nameOf = ({ns, name}) => `${ns}/${name}`;

async function measure() {
  if (document.hidden || link.lost || link.out || !link.ready) return;
  try {
    const paths = collections({root: METRICS, resource: 'pods', namespaced: true});
    const items = (await Promise.all(paths.map(path => get(path)))).flatMap(({items}) => items);
    const used = new Map();
    for (const {metadata, containers} of items) {
      const total = read => containers.reduce((total, {usage}) => total + read(usage), 0);
      used.set(`${metadata.namespace}/${metadata.name}`, {cpu: total(cores), memory: total(gib)});
    }
    samples.push({time: Date.now(), used});
    kept += used.size;
    while (kept > MOST || samples[0].time < Date.now() - 36e5) kept -= samples.shift().used.size;
    dispatchEvent(new CustomEvent('news'));
  } catch {
    /* retried in ten seconds */
  }
}

export function start() {
  measure();
  setInterval(measure, INTERVAL);
}

/** Returns the latest sample that is not after a time. Nothing is known of times before the page was opened. */
const at = time => samples.findLast(sample => sample.time <= time + INTERVAL / 2 && time - sample.time < 6e4);

/** Returns how much cpu (cores) or memory (GiB) pods use; undefined: not measured. */
export function usage(pods, key, time) {
  const sample = at(time);
  if (!sample) return undefined;
  let total = 0;
  let known = false;
  for (const pod of pods) {
    const used = sample.used.get(nameOf(pod));
    if (used) {
      total += used[key];
      known = true;
    }
  }
  return known ? total : undefined;
}

const MOST_PODS = 200; // for more pods, an hour of samples is too large to fetch every minute

/**
 * The paths of the metrics of some pods. Charts compare them with the requests of those pods, so they never use the
 * metrics of nodes, which include the other programs of a host.
 */
export const metricsOf = {
  cluster: pods => (pods.length < MOST_PODS ? `${METRICS}/pods?` : null),
  node: name => `${METRICS}/pods?fieldSelector=spec.nodeName%3D${name}&`,
  pod: ({ns, name}) => `${METRICS}/namespaces/${ns}/pods?fieldSelector=metadata.name%3D${name}&`,
  workload: ({ns, selector, pods}) =>
    selector && pods.length < MOST_PODS ? `${METRICS}/namespaces/${ns}/pods?labelSelector=${encodeURIComponent(selector)}&` : null,
};

/** Returns the usage per minute from the server's one-hour history, up to a time. */
function hour(path, key, time) {
  const {data} = use(`${path}samples=true`, 60e3);
  const minutes = new Map();
  const read = {cpu: cores, memory: gib}[key];
  for (const {samples = []} of data?.items ?? []) {
    for (const {timestamp, usage} of samples) {
      const minute = Date.parse(timestamp);
      if (minute <= time) minutes.set(minute, (minutes.get(minute) ?? 0) + read(usage));
    }
  }
  return [...minutes].sort(([a], [b]) => a - b);
}

/** Returns pod usage up to a time, as [time, amount] pairs. A new server has less history than the page. */
export function series(pods, key, time, path) {
  const remembered = path ? hour(path, key, time) : [];
  if (remembered.length > 2) return remembered;
  const names = pods.map(nameOf);
  const until = samples.filter(sample => sample.time <= time + INTERVAL / 2);
  const steps = Math.max(1, Math.floor(until.length / 60));
  const points = [];
  for (let i = (until.length - 1) % steps; i < until.length; i += steps) {
    const {time, used} = until[i];
    points.push([time, names.reduce((total, name) => total + (used.get(name)?.[key] ?? 0), 0)]);
  }
  return points;
}
