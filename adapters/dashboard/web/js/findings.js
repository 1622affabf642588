// Problems with their start time and remedy. Those that need an operator come first.
import {own, plural, round, span} from './dom.js';

const SLOW = 60e3; // ms after which an unready pod is reported
const ORDER = {fails: 0, waits: 1, starts: 2, lost: 3};

/** Rewords a scheduler reason to follow "8 nodes" or a node name. */
export const reasonOf = text =>
  text
    .replace(/^\w+: /, '')
    .replace(/^node\(s\) /, '')
    .replace(/^Insufficient (\S+)$/, 'without enough $1');

/** Describes the node that comes closest to a pod's CPU request. */
function closest({nodes}, pod) {
  const fits = nodes.filter(({lost, closed, off, runtimes}) => !lost && !closed && !off && runtimes.includes(pod.runtime));
  const lacks = ({cpu, pods}) => pod.cpu - cpu + pods.reduce((all, {state, cpu}) => all + (state === 'done' ? 0 : cpu), 0);
  const [best] = fits.map(node => ({name: node.name, lacks: lacks(node)})).sort((a, b) => a.lacks - b.lacks);
  return best?.lacks > 0 ? ` ${best.name} is closest: it lacks ${round(best.lacks)} CPU.` : '';
}

/** Explains in plain language why a pod is unschedulable. */
export function unplaced(message, world, pod) {
  const [, all, rest] = /^0\/(\d+) nodes are available: (.*)$/s.exec(message) ?? [];
  if (!rest) return message || 'The scheduler has not looked at it yet.';
  const reasons = rest
    .replace(/\. .*$/s, '')
    .replace(/\.$/, '')
    .replaceAll('node(s) ', '')
    .replace(/Insufficient (\w+)/g, 'without enough $1');
  return `None of ${plural(+all, 'node')} takes it: ${reasons}.${world && /Insufficient cpu/.test(rest) ? closest(world, pod) : ''}`;
}

const first = pods => pods.reduce((first, pod) => (pod.since < first.since ? pod : first));

function ofPods(world, workload) {
  const {time} = world;
  const {kind, ns, name, pods, href, revision} = workload;
  const found = [];
  const add = (state, ill, what, explained) => {
    if (!ill.length) return;
    const pod = first(ill);
    const title = `${name}: ${pods.length === 1 ? 'its pod' : `${ill.length} of ${plural(pods.length, 'pod')}`} ${ill.length === 1 ? 'is' : 'are'} ${what}`;
    found.push({state, title, since: pod.since, href, ...explained(pod)});
  };
  const logs = ({ns, name}) => ['Logs', `#/pod/${ns}/${name}`];
  const of = state => pods.filter(pod => pod.state === state);
  const crashes = of('fails');
  add('fails', crashes, /BackOff/.test(crashes[0]?.wrong?.reason ?? '') ? 'in a crash loop' : 'failing', pod => {
    const isNew =
      kind === 'Deployment' && revision > 1 && pods.some(other => other.owner?.uid !== pod.owner?.uid && other.state === 'ready');
    return {
      text: `${pod.wrong?.message ?? (pod.message || 'It ended with an error')}.${isNew ? ' Only pods of the new template do this.' : ''}`,
      help: [kind === 'Deployment' && revision > 1 && ['Roll back', ['undo', kind, ns, name]], logs(pod)].filter(Boolean),
    };
  });
  add(
    'waits',
    of('waits').filter(pod => pod.unplaced || time - pod.created > 5e3),
    'pending',
    pod => ({
      text: unplaced(pod.unplaced, world, pod),
      help: [
        /Deployment|StatefulSet/.test(kind) &&
          of('ready').length > 0 && [
            `Scale to ${pods.length - of('waits').length}`,
            ['scale', kind, ns, name, pods.length - of('waits').length],
          ],
        ['Why', `#/pod/${pod.ns}/${pod.name}`],
      ].filter(Boolean),
    }),
  );
  add(
    'starts',
    of('starts').filter(pod => time - Math.max(pod.since, pod.created) > SLOW),
    'not ready',
    pod => ({text: `${pod.message || 'It runs, and its probes do not succeed'}.`, help: [logs(pod)]}),
  );
  if (workload.failed) {
    found.push({
      state: 'fails',
      title: `${name} ${kind === 'Job' ? 'failed' : 'cannot create its pods'}`,
      text: workload.failed,
      since: workload.failedSince,
      href,
      help: [],
    });
  }
  return found;
}

function ofNode(node, time) {
  const {name, pods, since, off, life, told} = node;
  const href = `#/node/${name}`;
  const stay = pods.filter(pod => pod.state !== 'done');
  if (off && life !== 'PermanentlyFailed') {
    return {
      state: 'lost',
      heals: stay.length > 0,
      since,
      href,
      title: `${name} is out of service`,
      text: stay.length
        ? `${own(stay.length, 'is', 'are')} replaced on other nodes.`
        : 'It gets no pods until it returns to service.',
      help: [['Return to service', ['recover', name]]],
    };
  }
  const wait = Math.min(...stay.map(pod => pod.leaves ?? Infinity)) * 1e3 - (time - since);
  const text =
    life === 'PermanentlyFailed'
      ? told || 'It was started again too often.'
      : !stay.length
        ? 'No pods are on it. Check its power and network.'
        : wait === Infinity
          ? `${own(stay.length, 'waits', 'wait')} for it to return. Check its power and network.`
          : wait > 0
            ? `${own(stay.length, 'moves', 'move')} to other nodes in ${span(wait)}, unless it returns.`
            : `Its pods move to other nodes: ${stay.length} to go.`;
  return {
    state: 'lost',
    heals: stay.length > 0 && wait !== Infinity,
    since,
    href,
    title: `${name} stopped responding`,
    text,
    help: life === 'PermanentlyFailed' ? [['Recreate', ['recover', name]]] : stay.length ? [['Its pods', href]] : [],
  };
}

/** Returns the problems of a cluster: {state, title, text, since, href, heals, help}. */
export function findings(world) {
  const {time, workloads, nodes, autoscalers} = world;
  const found = workloads.flatMap(workload => ofPods(world, workload));
  found.push(...nodes.filter(({lost, off}) => lost || off).map(node => ofNode(node, time)));
  for (const {name, ns, idle, since, target} of autoscalers) {
    if (idle && time - since > SLOW) {
      found.push({
        state: 'starts',
        title: `The autoscaler ${name} scales nothing`,
        text: idle,
        since,
        href: `#/workload/${target.kind}/${ns}/${target.name}`,
        help: [],
      });
    }
  }
  return found.sort((a, b) => !!a.heals - !!b.heals || ORDER[a.state] - ORDER[b.state] || b.since - a.since);
}
