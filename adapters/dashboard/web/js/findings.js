// The diagnosis of `steer why`, with the actions that fit each finding. Those that need an operator come first.
import {use} from './api.js';
import {h, own, plural, round, sentence, span} from './dom.js';
import {action, address, mark, pageOf} from './parts.js';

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
  if (!rest) return message || 'The scheduler has not tried to schedule it yet.';
  const reasons = rest
    .replace(/\. .*$/s, '')
    .replace(/\.$/, '')
    .replaceAll('node(s) ', '')
    .replace(/Insufficient (\w+)/g, 'without enough $1');
  return `None of ${plural(+all, 'node')} can run it: ${reasons}.${world && /Insufficient cpu/.test(rest) ? closest(world, pod) : ''}`;
}

const CRASHES = /^(Crashed|Killed|Completed|OOMKilled|CommandFailed|ExecFormat|NotReady|InitRunning|\w+Probe)$/;
const is = (object, kind, ns, name) => object.kind === kind && object.namespace === (ns ?? '') && object.name === name;

function ofFinding(world, finding) {
  const {severity, reason, object, cause, headline, detail, log, change, fields = [], remedy, affected, evidence, since, place} = finding;
  const {kind, namespace, name} = object;
  const objects = [object, ...affected];
  const pod = objects.find(({kind}) => kind === 'Pod');
  const workload = world.workloads.find(it => is(object, it.kind, it.ns, it.name));
  const placed = workload?.pods.filter(({state}) => state !== 'waits').length;
  const isPending = /^a (pod|container) fits on no node/.test(cause);
  // If no field is singled out, the change names only the object, and its likeliest field comes first.
  const isOfTemplate = /^(spec\.template|(\S+: )?the image of)/.test(change.includes(' of ') ? change : (fields[0] ?? ''));
  return {
    state: severity === 'Warning' ? 'starts' : isPending ? 'waits' : 'fails',
    title: `${place ?? `${kind} ${name}`}: ${headline ?? cause}`,
    text: remedy,
    notes: [
      detail && `Detail: ${detail}`,
      log && `Log: ${log}`,
      sentence(evidence.find(line => line.startsWith('the rollout'))),
      change && `Change: ${change}.`,
    ].filter(Boolean),
    fields,
    evidence,
    objects,
    since: since ? Date.parse(since) : undefined,
    href: pageOf(object),
    help: [
      kind === 'Deployment' && workload?.revision > 1 && isOfTemplate && ['Roll back', ['undo', kind, namespace, name]],
      isPending && /Deployment|StatefulSet/.test(kind) && placed > 0 && [`Scale to ${placed}`, ['scale', kind, namespace, name, placed]],
      reason === 'Cordoned' && ['Uncordon', ['uncordon', name]],
      pod && [CRASHES.test(reason) ? 'Logs' : 'Pod', address('pod', pod.namespace, pod.name)],
    ].filter(Boolean),
  };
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
        : 'No pods will be scheduled on it until it returns to service.',
      help: [['Return to service', ['recover', name]]],
    };
  }
  const wait = Math.min(...stay.map(pod => pod.leaves ?? Infinity)) * 1e3 - (time - since);
  const text =
    life === 'PermanentlyFailed'
      ? told || 'It was restarted too many times.'
      : !stay.length
        ? 'It has no pods. Check its power and network.'
        : wait === Infinity
          ? `${own(stay.length, 'waits', 'wait')} for it to return. Check its power and network.`
          : wait > 0
            ? `${own(stay.length, 'moves', 'move')} to other nodes in ${span(wait)}, unless it returns.`
            : `Its pods are moving to other nodes: ${stay.length} to go.`;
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

/** Returns the server's diagnosis. Its cost grows with the pods, and so does the pause between two. */
export function diagnosis({revision, nodes, pods, workloads, services}) {
  // A user who sees no nodes is confined to some namespaces.
  const namespaces = new Set(nodes.length ? [] : [...workloads, ...services].map(({ns}) => ns));
  const query = new URLSearchParams([...namespaces].sort().slice(0, 100).map(ns => ['namespace', ns]));
  if (revision) query.set('at', revision);
  return use(`/apis/steersman.io/v1/diagnosis?${query}`, revision ? Infinity : Math.max(2000, pods.length * 3));
}

/** Returns the problems of a cluster: {state, title, text, notes, fields, evidence, objects, since, href, heals, help}. */
export function findings(world) {
  const found = (diagnosis(world).data?.findings ?? []).map(finding => ofFinding(world, finding));
  // The page knows more about a lost node: when its pods will move, and how it can return.
  for (const node of world.nodes.filter(({lost, off}) => lost || off)) {
    const at = found.findIndex(({objects: [object]}) => is(object, 'Node', '', node.name));
    const [same] = at < 0 ? [] : found.splice(at, 1);
    found.unshift({notes: same ? [sentence(same.title)] : [], evidence: [], objects: same?.objects ?? [], ...ofNode(node, world.time)});
  }
  return found.sort((a, b) => !!a.heals - !!b.heals);
}

/** Returns the problems that an object has or causes. */
export const findingsOf = (world, kind, ns, name) =>
  findings(world).filter(({objects}) => objects.some(object => is(object, kind, ns, name)));

/** Shows problems, on an object's page with their evidence. */
export const findingList = (found, time, hasEvidence) =>
  h(
    'ol.findings',
    found.map(({state, href, title, text, notes, fields = [], evidence, since, help}) =>
      h(
        'li',
        mark(state),
        h(
          'div',
          h('h2', h('a', {href}, title)),
          notes.map(note => h('p', note)),
          fields.length > 0 && h('pre', fields.join('\n')),
          text && h('p', text),
          hasEvidence && evidence.length > 0 && h('pre', evidence.join('\n')),
        ),
        h('div.actions', help.map(action)),
        since !== undefined && h('time', span(time - since)),
      ),
    ),
  );
