// The diagnosis of `steer why`, with the actions that fit each finding.
import {use} from './api.js';
import {h, plural, sentence, span, withoutColours} from './dom.js';
import {paged} from './paging.js';
import {action, address, mark, note, pageOf, section} from './parts.js';
import {phaseOf, releasePage} from './releases.js';
import {user} from './sign-in.js';

/** Rewords a scheduler reason to follow "8 nodes" or a node name. */
export const reasonOf = text =>
  text
    .replace(/^\w+: /, '')
    .replace(/^node\(s\) /, '')
    .replace(/^Insufficient (\S+)$/, 'without enough $1');

/** Explains in plain language why a pod is unschedulable. */
export function unplaced(message) {
  const [, all, rest] = /^0\/(\d+) nodes are available: (.*)$/s.exec(message) ?? [];
  if (!rest) return message || 'The scheduler has not tried to schedule it yet.';
  const reasons = rest
    .replace(/\. .*$/s, '')
    .replace(/\.$/, '')
    .replaceAll('node(s) ', '')
    .replace(/Insufficient (\w+)/g, 'without enough $1');
  return `None of ${plural(+all, 'node')} can run it: ${reasons}.`;
}

const CRASHES = /^(Crashed|Killed|Completed|OOMKilled|CommandFailed|ExecFormat|NotReady|InitRunning|\w+Probe)$/;
const is = (object, kind, ns, name) => object.kind === kind && object.namespace === (ns ?? '') && object.name === name;

function ofFinding(world, finding) {
  const {severity, reason, object, cause, headline, detail, log, change, fields = [], remedy, affected, evidence, since} = finding;
  const {kind, namespace, name} = object;
  const objects = [object, ...affected];
  const pod = objects.find(({kind}) => kind === 'Pod');
  const workload = world.workloads.find(it => is(object, it.kind, it.ns, it.name));
  const node = kind === 'Node' && world.nodes.find(node => node.name === name);
  const hasFailed = node?.life === 'PermanentlyFailed';
  const placed = workload?.pods.filter(({state}) => state !== 'waits').length;
  const isPending = /^a (pod|container) fits on no node/.test(cause);
  // If no field is singled out, the change names only the object, and its likeliest field comes first.
  const isOfTemplate = /^(spec\.template|(\S+: )?the image of)/.test(change.includes(' of ') ? change : (fields[0] ?? ''));
  return {
    state: severity === 'Warning' ? 'starts' : isPending ? 'waits' : 'fails',
    title: `${finding.place ?? `${kind} ${name}`}: ${headline ?? cause}`,
    reason,
    ns: namespace,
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
      hasFailed && !user?.hasMachines && ['Recreate', ['recover', name]],
      node?.off && !hasFailed && ['Return to service', ['recover', name]],
      pod && [CRASHES.test(reason) ? 'Logs' : 'Pod', address('pod', pod.namespace, pod.name)],
    ].filter(Boolean),
  };
}

/** Returns a finding that a release has stored as text. Its first line is the headline. */
export function storedFinding({message}) {
  const [title, ...lines] = message.trimEnd().split('\n');
  const state = title.startsWith('Warning ') ? 'starts' : 'fails';
  return {state, title: title.replace(/^(Error|Warning) /, ''), fields: lines.map(line => line.replace(/^ {2}/, ''))};
}

/** Returns a finding for each project whose latest release failed. `releases` has the newest first. */
export function failedReleases(releases) {
  const projects = Map.groupBy(releases, ({metadata, spec}) => `${metadata.namespace} ${spec.project}`);
  const latest = [...projects.values()].map(([release]) => release);
  return latest
    .filter(release => ['Undone', 'Failed'].includes(phaseOf(release)))
    .map(release => {
      const {metadata, spec, status} = release;
      const end = phaseOf(release) === 'Undone' ? 'failed and was undone' : 'failed';
      return {
        state: 'waits',
        title: `${spec.rollbackTo ? 'Rollback' : 'Release'} ${spec.number} of ${spec.project} ${end}`,
        ns: metadata.namespace,
        notes: [sentence(status.message ?? '')],
        // The release's page has the rest of the finding.
        fields: status.findings?.[0]?.message.trimEnd().split('\n').slice(0, 2),
        since: Date.parse(status.finishedAt) || undefined,
        href: releasePage(release),
        help: [['Details', releasePage(release)]],
      };
    });
}

/** Returns the server's diagnosis. Its cost grows with the pods, and so does the pause between two. */
export function diagnosis({revision, nodes, pods, workloads, services}) {
  // A user who sees no nodes is confined to some namespaces.
  const namespaces = new Set(nodes.length ? [] : [...workloads, ...services].map(({ns}) => ns));
  const query = new URLSearchParams([...namespaces].sort().slice(0, 100).map(ns => ['namespace', ns]));
  if (revision) query.set('at', revision);
  return use(`/apis/steersman.io/v1/diagnosis?${query}`, revision ? Infinity : Math.max(2000, pods.length * 3));
}

/** Returns the problems of a cluster: {state, title, ns, text, notes, fields, evidence, objects, since, href, help}. */
export const findings = world => (diagnosis(world).data?.findings ?? []).map(finding => ofFinding(world, finding));

/** Shows what the diagnosis could not check, and the findings that an annotation has accepted. */
export function caveats(world) {
  const {unseen = [], accepted = []} = diagnosis(world).data ?? {};
  const lines = [...unseen.map(line => `Not checked: ${line}`), ...accepted.map(line => `Accepted: ${line}`)];
  return lines.length > 0 && section('Left out of the diagnosis', paged('caveats', lines, 5, shown => shown.map(line => note(line))));
}

/** Returns the problems that an object has or causes. */
export const findingsOf = (world, kind, ns, name) =>
  findings(world).filter(({objects}) => objects.some(object => is(object, kind, ns, name)));

function card({state, href, title, ns, text, notes = [], fields = [], evidence = [], since, help = []}, time, hasEvidence) {
  const block = lines => lines.length > 0 && h('pre', withoutColours(lines.join('\n')));
  return h(
    'li',
    mark(state),
    h(
      'div',
      h('h2', href ? h('a', {href}, title) : title),
      ns && ns !== 'default' && h('small', `In namespace ${ns}`),
      notes.map(note => h('p', withoutColours(note))),
      block(fields),
      text && h('p', text),
      hasEvidence && block(evidence),
    ),
    h('div.actions', help.map(action)),
    since !== undefined && h('time', span(time - since)),
  );
}

/** Shows problems. This is the only component that does so. */
export const findingList = (found, time, hasEvidence) =>
  found.length > 0 && paged('findings', found, 20, shown => h('ol.findings', shown.map(finding => card(finding, time, hasEvidence))));
