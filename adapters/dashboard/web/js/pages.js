// The screens: functions from the cluster at a time to elements.
import {applications} from './applications.js';
import {link as connection} from './cluster.js';
import {clock, h, plural, podsReady, round, sentence, span} from './dom.js';
import {useEvents} from './events.js';
import {caveats, diagnosis, failedReleases, findingList, findings, findingsOf} from './findings.js';
import {happened, history, historyOf, latest, pathOf, timeline, useHistory} from './history.js';
import {isWatched} from './kinds.js';
import {logs, ownerIds} from './logs.js';
import {selects} from './model.js';
import {paged} from './paging.js';
import {
  address,
  alive,
  capacity,
  charts,
  columns,
  feed,
  filterBox,
  head,
  mark,
  nodeLink,
  note,
  objectPage,
  page,
  pagedRows,
  pips,
  podSection,
  podTable,
  projectPage,
  quantity,
  ready,
  section,
  stateOf,
  workloadRows,
} from './parts.js';
import {projectList} from './projects.js';
import {useAllReleases} from './releases.js';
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

function title(world, found, failed) {
  if (!world.nodes.length && !connection.ready && !world.revision) return 'Reading the cluster…';
  if (!world.nodes.length && !world.hidesNodes) return 'No node has joined yet.';
  const {data, error} = diagnosis(world);
  if (!found.length && (error || !data)) return error ? `Diagnosis failed: ${error.message}` : 'Looking for problems…';
  if (!found.length && !failed.length) return world.pods.length ? 'No problems found.' : 'No pods yet.';
  const say = (n, one, more) => n > 0 && h('span', `${WORDS[n] ?? n} ${n > 1 ? more : one}. `);
  return [say(found.length, 'problem needs attention', 'problems need attention'), say(failed.length, 'release failed', 'releases failed')];
}

// The wrapper keeps the elements after it in place, so that they keep their state when a problem appears.
const problems = (world, kind, ns, name) => h('div', findingList(findingsOf(world, kind, ns, name), world.time, true));

export function overview(world) {
  const {nodes, pods, time, later = []} = world;
  const found = findings(world);
  const up = nodes.filter(node => !node.lost);
  const own = alive(pods);
  const readiness = podsReady(ready(own), own.length);
  const failed = failedReleases(useAllReleases(world).items);
  return h(
    'div.page.overview',
    h(
      'div.main',
      head(
        title(world, found, failed),
        world.hidesNodes
          ? `${readiness} in ${user?.namespaces?.join(', ') || 'all namespaces'}.`
          : own.length
            ? `${readiness}, on ${up.length} of ${plural(nodes.length, 'node')}.`
            : `${plural(up.length, 'node')} ${up.length === 1 ? 'is' : 'are'} ready.`,
        !pods.length && nodes.length ? [['Create a workload', '#/create']] : [],
      ),
      h('div.problems', findingList([...found, ...failed], time)),
      projectList(world),
      applications(world),
      world.workloads.length > 0 && section('Workloads', workloadRows(world.workloads, time, 20)),
      caveats(world),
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

const nodeCard = (node, time) =>
  h(
    'li',
    h('b', nodeLink(node.name)),
    node.lost ? ' is not ready' : node.off ? ' is out of service' : node.closed && ' is cordoned',
    pips(node.pods),
    capacity([node], time, ['cpu']),
  );

export function map(world, _, filter) {
  const isDown = ({lost, off}) => lost || off;
  const nodes = world.nodes.filter(({name}) => name.includes(filter)).sort((a, b) => isDown(b) - isDown(a));
  const text = 'Each box is a pod, sized by its CPU request, and empty space is free capacity. Pods without one are below the node.';
  return page(
    head('Map', text, [user?.hasMachines && ['Add a node', ['addNode']]]),
    h('steer-map'),
    section(
      'Nodes',
      world.nodes.length > 10 && filterBox(filter, 'Filter nodes'),
      paged('nodes', nodes, 24, shown => h('ul.nodes', shown.map(node => nodeCard(node, world.time)))),
    ),
  );
}

export function workloads(world, _, filter) {
  const {workloads, pods, time} = world;
  return page(
    head('Workloads', `${plural(workloads.length, 'workload')} with ${plural(pods.length, 'pod')}.`),
    filterBox(filter, 'Filter by name, namespace, node or status'),
    h('div', workloadRows(workloads.filter(({ns, name, kind}) => `${ns}/${name} ${kind}`.toLowerCase().includes(filter)), time)),
    section('Pods', podTable(pods, time, filter)),
  );
}

export function workload(world, [kind, ns, name], filter) {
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
    (/StatefulSet|DaemonSet/.test(kind) ? workload.generation : revision) > 1 && ['Roll back', ['undo', kind, ns, name]],
    isBuiltIn && ['Delete', ['delete', kind, ns, name]],
  ];
  const scaling = scaler ? ` An autoscaler keeps it between ${scaler.least} and ${scaler.most} replicas.` : '';
  const state = schedule
    ? `Schedule: ${schedule}.`
    : workload.done
      ? 'Complete.'
      : `${podsReady(ready(pods), replicas || pods.length)}.`;
  return page(
    head(
      name,
      `${kind} in ${ns}${image && ` with the image ${image}`}. ${state}${scaling}`,
      actions,
    ),
    problems(world, kind, ns, name),
    columns(
      [
        section('Logs of all pods', logs(world, {ns, owners: ownerIds(world, [workload])})),
        podSection(pods, world.time, filter, 'It has no pods.'),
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
          [section('Logs', logs(world, {ns, pods: [name]})), events],
          [reasons, charts([pod], world.time, metricsOf.pod(pod)), labelled(pod.labels)],
        )
      : columns(reasons, [events, labelled(pod.labels)]),
  );
}

export function node(world, [name], filter) {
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
    problems(world, 'Node', '', name),
    columns(
      podSection(pods, world.time, filter, 'No pods are on this node.'),
      [
        section('Capacity', capacity([node], world.time)),
        charts(alive(pods), world.time, metricsOf.node(name)),
        timeline(world, 'Node', node),
        labelled(node.labels),
      ],
    ),
  );
}

export function services(world, _, filter) {
  const line = service => {
    const pods = world.pods.filter(pod => selects(service, pod));
    return [
      h('a', {href: address('service', service.ns, service.name)}, service.name),
      service.selector ? [mark(ready(pods) ? 'ready' : 'fails'), `${ready(pods)}/${pods.length}`] : 'no selector',
      service.address || '–',
      service.ports.join(', '),
      service.ns,
    ];
  };
  const found = world.services.filter(({ns, name, address}) => `${ns}/${name} ${address}`.includes(filter));
  return page(
    head('Services', `${plural(world.services.length, 'service')}. Each sends its traffic to the pods that are ready.`),
    filterBox(filter, 'Filter by name, namespace or address'),
    h('div', pagedRows(['Service', 'Pods ready', 'Address', 'Ports', 'Namespace'], found, line)),
  );
}

export function service(world, [ns, name], filter) {
  const service = world.services.find(service => service.ns === ns && service.name === name);
  if (!service) return missing(world, 'Service', ns, name);
  const pods = world.pods.filter(pod => selects(service, pod));
  const {type, address, ports} = service;
  const text = service.selector
    ? `${podsReady(ready(pods), pods.length)} to receive its traffic.`
    : 'It has no selector.';
  return page(
    head(name, `${type} in ${ns} at ${address || 'no address'}, ${ports.join(', ') || 'no ports'}. ${text}`, [
      ...views('Service', service),
      ['Delete', ['delete', 'Service', ns, name]],
    ]),
    problems(world, 'Service', ns, name),
    columns(
      podSection(pods, world.time, filter, 'No pod matches its selector.'),
      [labelled(service.selector ?? {}), timeline(world, 'Service', service)],
    ),
  );
}

const TABS = {'': 'Warnings and changes', healing: 'Healing and scaling', all: 'All events'};

export function events(world, [tab = ''], filter) {
  const heals = ({labels, reason, people}) => !people && (labels['steersman.io/healing-event'] || reason === 'SuccessfulRescale');
  const {items, omitted, error} = useEvents(world, tab === 'all');
  const list = tab === 'all' ? items : happened(world).filter(item => tab !== 'healing' || heals(item));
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
        pagedRows(
          ['Autoscaler', 'Target', 'Replicas', 'Range', 'Metrics', 'Last scaled'],
          world.autoscalers,
          ({name, ns, target, replicas, wanted, least, most, metrics, scaled}) => [
            name,
            h('a', {href: address('workload', target.kind, ns, target.name)}, target.name),
            wanted === replicas ? replicas : `${replicas} → ${wanted}`,
            `${least} to ${most}`,
            metrics.join('; '),
            scaled ? `${span(world.time - scaled)} ago` : 'never',
          ],
        ),
      ),
    filterBox(filter, 'Filter events'),
    feed(error?.message ?? TABS[tab] ?? 'Events', list.filter(matches), 100),
    omitted > 0 && note(`${plural(omitted, 'older event')} left out. Open an object to see all of its events.`),
    !tab && history.isCut && note('Many objects changed at once, so some changes are left out. Open an object to see its history.'),
  );
}

export const create = () =>
  page(
    head('Create', 'Fill in the form, or paste any manifests. A dry run checks each change, and nothing is applied until you confirm.'),
    h('steer-create'),
  );

/** The page of a missing object, with its history and a pod's retained logs. */
export function missing(world, kind, ns, name) {
  const overview = [['Overview', '#/']];
  const title = `No ${kind.toLowerCase()} ${name}`;
  if (ns && !isWatched(ns)) return page(head(name, `Your role does not allow you to view the namespace ${ns}.`, overview));
  if (!connection.ready) return page(head(name, 'Reading the cluster…'));
  if (!/^(Pod|Node|Service|Deployment|StatefulSet|DaemonSet|ReplicaSet|Job|CronJob)$/.test(kind)) return page(head(title, '', overview));
  const path = pathOf(kind, ns, name);
  const {data, error} = useHistory(path);
  if (error?.code === 404) return page(head(title, `It did not exist at ${clock(world.time)}.`, overview));
  if (!data) return page(head(name, error ? sentence(error.message) : 'Loading…', overview));
  const {deletion} = data;
  const text =
    deletion && Date.parse(deletion.time) <= world.time
      ? `Deleted at ${clock(deletion.time)} by ${deletion.by}. Move the time slider back to see it.`
      : `It did not exist at ${clock(world.time)}.`;
  const selection = kind === 'Pod' ? {ns, pods: [name]} : {ns, owners: [`${kind}/${name}`]};
  const retained = !/Node|Service|CronJob/.test(kind) && section('Retained logs', logs(world, selection));
  return page(head(title, text, overview), retained ? columns(retained, historyOf(world, path)) : historyOf(world, path));
}

/** The page for a time that cannot be shown. */
export const forgotten = (message, oldest) =>
  page(
    head('This time is outside the retained history.', message, [
      oldest && ['Earliest retained time', ['time', oldest + 1000]],
      ['Back to now', ['time']],
    ]),
  );
