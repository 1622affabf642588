// The screens: functions from the cluster at a time to elements.
import {use} from './api.js';
import {applications} from './applications.js';
import {link as connection} from './cluster.js';
import {clock, count, h, plural, round, sentence, span} from './dom.js';
import {diagnosis, findingList, findings, findingsOf} from './findings.js';
import {describe, happened, latest, pathOf, timeline} from './history.js';
import {useLists} from './kinds.js';
import {read, selects} from './model.js';
import {
  action,
  address,
  alive,
  capacity,
  charts,
  columns,
  exact,
  feed,
  filterBox,
  head,
  mark,
  nodeLink,
  objectPage,
  page,
  pips,
  projectPage,
  quantity,
  ready,
  rows,
  section,
  stateOf,
  table,
  workloadRows,
} from './parts.js';
import {projectList} from './projects.js';
import {object} from './resources.js';
import {user} from './sign-in.js';
import {trends} from './trends.js';
import {metricsOf} from './usage.js';
import {why} from './why.js';

const WORDS = ['No', 'One', 'Two', 'Three', 'Four', 'Five', 'Six', 'Seven', 'Eight', 'Nine'];

/** Links to an object's project, its YAML, and its place in the graph. */
const views = (kind, {ns, name, apiVersion, workload, project = workload?.project}) => [
  project && ['Project', projectPage(ns, project)],
  ['YAML', objectPage({kind, apiVersion, namespace: ns, name})],
  ns && ['Graph', address('graph', ns, kind, name)],
];

const labelled = labels =>
  Object.keys(labels).length > 0 &&
  section(
    'Labels',
    h(
      'ul.labels',
      Object.entries(labels).map(([key, value]) => h('li', h('span', key), value && `=${value}`)),
    ),
  );

function title(world, found) {
  if (!world.nodes.length && !connection.ready && !world.revision) return 'Reading the cluster…';
  if (!world.nodes.length && !world.hidesNodes) return 'No node has joined yet.';
  const {data, error} = diagnosis(world);
  if (!found.length && !data) return error ? `Diagnosis failed: ${error.message}` : 'Looking for problems…';
  if (!found.length) return world.pods.length ? 'No problems found.' : 'No pods yet.';
  const heals = found.filter(finding => finding.heals).length;
  const needs = found.length - heals;
  const say = (n, one, more) => n > 0 && h('span', `${WORDS[n] ?? n} ${n > 1 ? more : one}. `);
  return [say(needs, 'problem needs attention', 'problems need attention'), say(heals, 'is recovering', 'are recovering')];
}

function problems(world, kind, ns, name) {
  const found = findingsOf(world, kind, ns, name);
  return found.length > 0 && findingList(found, world.time, true);
}

export function overview(world) {
  const {nodes, pods, time, later = []} = world;
  const found = findings(world);
  const up = nodes.filter(node => !node.lost);
  const own = alive(pods);
  const podsReady = `${count(ready(own))} of ${plural(own.length, 'pod')} are ready`;
  return h(
    'div.page.overview',
    h(
      'div.main',
      head(
        title(world, found),
        world.hidesNodes
          ? `${podsReady} in ${user?.namespaces?.join(', ') || 'all namespaces'}.`
          : own.length
            ? `${podsReady}, on ${up.length} of ${plural(nodes.length, 'node')}.`
            : `${plural(up.length, 'node')} ${up.length === 1 ? 'is' : 'are'} ready.`,
        !pods.length && nodes.length ? [['Create a workload', '#/create']] : [],
      ),
      findingList(found.slice(0, 20), time),
      found.length > 20 &&
        h('p.empty', `${plural(found.length - 20, 'more finding')}. Open a workload to see its findings.`),
      projectList(world),
      applications(world),
      world.workloads.length > 0 && section('Workloads', workloadRows(world.workloads, time)),
    ),
    h(
      'div',
      nodes.length > 0 && [
        section('Nodes', h('steer-map', {small: ''})),
        section('Capacity', capacity(up, time)),
        charts(
          own.filter(({node}) => node),
          time,
          metricsOf.cluster(own),
        ),
      ],
    ),
    h('div', later.length > 0 && feed('Later events', later.slice(0, 12)), feed('Events and changes', latest(happened(world)))),
  );
}

export const map = world =>
  page(
    head('Map', 'Each box is a pod, sized by its CPU request. Empty space on a node is free capacity.', [
      user?.hasMachines && ['Add a node', ['addNode']],
    ]),
    h('steer-map'),
    section(
      'Nodes',
      h(
        'ul.nodes',
        world.nodes
          .slice(0, 200)
          .map(node =>
            h(
              'li',
              h('b', nodeLink(node.name)),
              node.lost ? ' is not ready' : node.closed && ' is cordoned',
              pips(node.pods),
              capacity([node], world.time, ['cpu']),
            ),
          ),
      ),
    ),
  );

export function workloads(world, _, filter) {
  const {workloads, pods, time} = world;
  const matches = pod => `${pod.ns}/${pod.name} ${pod.node?.name ?? ''} ${stateOf(pod)}`.toLowerCase().includes(filter);
  return page(
    head('Workloads', `${plural(workloads.length, 'workload')} with ${plural(pods.length, 'pod')}.`),
    filterBox(filter, 'Filter by name, namespace, node or status'),
    workloadRows(
      workloads.filter(({ns, name, kind}) => `${ns}/${name} ${kind}`.toLowerCase().includes(filter)),
      time,
    ),
    section('Pods', table(pods.filter(matches), time)),
  );
}

export function workload(world, [kind, ns, name]) {
  const workload = world.workloads.find(item => item.kind === kind && item.ns === ns && item.name === name);
  if (!workload) {
    const isOwned = [...world.owners.values()].some(item => item.kind === kind && item.ns === ns && item.name === name);
    return isOwned ? object(world, [kind, ns, name]) : missing(world, kind, ns, name);
  }
  const isBuiltIn = world.owners.has(workload.uid);
  const {pods, replicas, image, revision, schedule} = workload;
  const scales = /Deployment|StatefulSet|ReplicaSet/.test(kind);
  const scaler = world.autoscalers.find(({target, ns: of}) => of === ns && target.kind === kind && target.name === name);
  const actions = [
    ...views(kind, workload),
    isBuiltIn && scales && ['Scale', ['scale', kind, ns, name]],
    isBuiltIn && /Deployment|StatefulSet|DaemonSet/.test(kind) && ['Restart', ['restart', kind, ns, name]],
    kind === 'Deployment' && revision > 1 && ['Roll back', ['undo', kind, ns, name]],
    isBuiltIn && ['Delete', ['delete', kind, ns, name]],
  ];
  const state = schedule
    ? `Schedule: ${schedule}.`
    : workload.done
      ? 'Complete.'
      : `${ready(pods)} of ${plural(replicas || pods.length, 'pod')} are ready.`;
  return page(
    head(
      name,
      `${kind} in ${ns}${image && ` with the image ${image}`}. ${state}${scaler ? ` An autoscaler keeps it between ${scaler.least} and ${scaler.most} replicas.` : ''}`,
      actions,
    ),
    problems(world, kind, ns, name),
    columns(
      [
        pods.length > 0 && section('Logs of all pods', h('steer-logs', {of: workload.uid})),
        section('Pods', pods.length ? table(pods, world.time) : h('p.empty', 'It has no pods.')),
      ],
      [charts(alive(pods), world.time, metricsOf.workload(workload)), trends(world, kind, workload), timeline(world, kind, workload)],
    ),
  );
}

export function pod(world, [ns, name]) {
  const pod = world.pods.find(pod => pod.ns === ns && pod.name === name);
  if (!pod) return missing(world, 'Pod', ns, name);
  const {node, workload, cpu, memory} = pod;
  const asks = [cpu && `${round(cpu)} CPU`, memory && quantity('memory', memory)].filter(Boolean);
  const text = [
    mark(pod.state),
    stateOf(pod),
    node && [' on ', nodeLink(node.name)],
    workload.kind !== 'Pod' && ['. Part of ', h('a', {href: workload.href}, workload.name)],
    asks.length > 0 && `, requests ${asks.join(' and ')}`,
    '.',
  ];
  const reasons = why(pod, world);
  const events = timeline(world, 'Pod', pod);
  return page(
    head(name, text, [
      ...views('Pod', pod),
      user?.canWrite && pod.phase === 'Running' && ['Shell', address('shell', ns, name)],
      ['Delete', ['delete', 'Pod', ns, name]],
    ]),
    problems(world, 'Pod', ns, name),
    node
      ? columns(
          [section('Logs', h('steer-logs', {of: pod.uid})), events],
          [reasons, charts([pod], world.time, metricsOf.pod(pod)), labelled(pod.labels)],
        )
      : columns(reasons, [events, labelled(pod.labels)]),
  );
}

export function node(world, [name]) {
  const node = world.nodes.find(node => node.name === name);
  if (world.hidesNodes) return page(head(name, 'Your role does not allow you to view nodes.', [['Overview', '#/']]));
  if (!node) return missing(world, 'Node', undefined, name);
  const {pods, lost, closed, off, since, message, runtimes, told} = node;
  const failed = node.life === 'PermanentlyFailed';
  const state = lost ? 'lost' : 'ready';
  const text = [
    mark(state),
    lost ? `Not ready for ${span(world.time - since)}` : 'Ready',
    closed && ', cordoned',
    off && ', out of service',
    '. ',
    lost && sentence(failed ? `It has failed permanently: ${told}` : message),
    runtimes.length > 0 && ` Runtimes: ${runtimes.join(', ')}.`,
  ];
  const actions = [
    ...views('Node', node),
    closed ? ['Uncordon', ['uncordon', name]] : ['Cordon', ['cordon', name]],
    alive(pods).length > 0 && ['Drain', ['drain', name]],
    failed && !user?.hasMachines && ['Recreate', ['recover', name]],
    !failed && (off ? ['Return to service', ['recover', name]] : ['Simulate a failure', ['fail', name]]),
    user?.hasMachines && ['Delete', ['deleteNode', name]],
  ];
  return page(
    head(name, text, actions),
    columns(
      [section('Pods', pods.length ? table(pods, world.time) : h('p.empty', 'No pods are on this node.'))],
      [
        section('Capacity', capacity([node], world.time)),
        charts(alive(pods), world.time, metricsOf.node(name)),
        timeline(world, 'Node', node),
        labelled(node.labels),
      ],
    ),
  );
}

export function services(world) {
  const lines = world.services.map(service => {
    const pods = world.pods.filter(pod => selects(service, pod));
    return [
      h('a', {href: address('service', service.ns, service.name)}, service.name),
      service.selector ? [mark(ready(pods) ? 'ready' : 'fails'), `${ready(pods)}/${pods.length}`] : 'no selector',
      service.address || '–',
      service.ports.join(', '),
      service.ns,
    ];
  });
  return page(
    head('Services', `${plural(lines.length, 'service')}. Each sends its traffic to the pods that are ready.`),
    lines.length > 0 && rows(['Service', 'Pods ready', 'Address', 'Ports', 'Namespace'], lines),
  );
}

export function service(world, [ns, name]) {
  const service = world.services.find(service => service.ns === ns && service.name === name);
  if (!service) return missing(world, 'Service', ns, name);
  const pods = world.pods.filter(pod => selects(service, pod));
  const {type, address, ports} = service;
  const text = service.selector
    ? `${ready(pods)} of ${plural(pods.length, 'pod')} are ready to receive its traffic.`
    : 'It has no selector.';
  return page(
    head(name, `${type} in ${ns} at ${address || 'no address'}, ${ports.join(', ') || 'no ports'}. ${text}`, [
      ...views('Service', service),
      ['Delete', ['delete', 'Service', ns, name]],
    ]),
    problems(world, 'Service', ns, name),
    columns(
      [section('Pods', pods.length ? table(pods, world.time) : h('p.empty', 'No pod matches its selector.'))],
      [labelled(service.selector ?? {}), timeline(world, 'Service', service)],
    ),
  );
}

const TABS = {'': 'Warnings and changes', healing: 'Healing and scaling', all: 'All events'};
const EVENTS = {root: '/api/v1', resource: 'events', namespaced: true};
const MANY = 3000; // number of pods above which a page cannot load all events

export function events(world, [tab = ''], filter) {
  const heals = ({labels, reason, people}) => !people && (labels['steersman.io/healing-event'] || reason === 'SuccessfulRescale');
  const all = tab === 'all' && world.pods.length < MANY ? useLists(EVENTS, exact(world), undefined, 10e3) : {lists: []};
  const list =
    {
      '': () => happened(world),
      healing: () => happened(world).filter(heals),
      all: () => all.lists.flatMap(({items}) => items ?? []).map(item => read('warnings', item)).sort((a, b) => a.time - b.time),
    }[tab]?.() ?? [];
  const matches = ({object, message, by}) => `${object.kind} ${object.name} ${message} ${by}`.toLowerCase().includes(filter);
  return page(
    head('Events', 'What the cluster decided, what went wrong, and what users changed.'),
    h(
      'nav.tabs',
      {'aria-label': 'Which events'},
      Object.entries(TABS).map(([name, text]) =>
        h('a', {href: name ? `#/events/${name}` : '#/events', 'aria-current': name === tab ? 'page' : false}, text),
      ),
    ),
    tab === 'healing' &&
      world.autoscalers.length > 0 &&
      section(
        'Autoscalers',
        rows(
          ['Autoscaler', 'Target', 'Replicas', 'Range', 'Metrics', 'Last scaled'],
          world.autoscalers.map(({name, ns, target, replicas, wanted, least, most, metrics, scaled}) => [
            name,
            h('a', {href: address('workload', target.kind, ns, target.name)}, target.name),
            wanted === replicas ? replicas : `${replicas} → ${wanted}`,
            `${least} to ${most}`,
            metrics.join('; '),
            scaled ? `${span(world.time - scaled)} ago` : 'never',
          ]),
        ),
      ),
    filterBox(filter, 'Filter events'),
    tab === 'all' && world.pods.length >= MANY
      ? h('p.empty', 'There are too many to show at once. Open a pod, node or workload to narrow the list.')
      : feed(all.error?.message ?? TABS[tab] ?? 'Events', list.filter(matches), 200),
  );
}

export const create = () =>
  page(
    head('Create', 'Edit the form or the YAML. A dry run checks each change; nothing is created until you press Create.'),
    h('steer-create'),
  );

/** The page of a missing object. Shows its last change, if it ever existed. */
export function missing(world, kind, ns, name) {
  const known = /^(Pod|Node|Service|Deployment|StatefulSet|DaemonSet|ReplicaSet|Job|CronJob)$/.test(kind);
  const last = known && connection.ready && use(`${pathOf(kind, ns, name)}/history?limit=1`, 10e3).data?.items?.at(-1);
  const text =
    last?.type === 'DELETED'
      ? `${describe(last)} at ${clock(Date.parse(last.time))} by ${last.by}. Move the time slider back to see it.`
      : connection.ready
        ? `It did not exist at ${clock(world.time)}.`
        : 'Reading the cluster…';
  return page(head(`No ${kind.toLowerCase()} ${name}`, text, [['Overview', '#/']]));
}

/** The page for a time that cannot be shown. */
export const forgotten = (message, oldest) =>
  page(
    head('This time is outside the retained history.', message, [
      oldest && ['Earliest retained time', ['time', oldest + 1000]],
      ['Back to now', ['time']],
    ]),
  );
