// The screens: functions from the cluster at a time to elements.
import {use} from './api.js';
import {link as connection} from './cluster.js';
import {clock, count, h, plural, round, span} from './dom.js';
import {findings} from './findings.js';
import {describe, happened, latest, pathOf} from './history.js';
import {read, selects} from './model.js';
import {
  action,
  address,
  alive,
  capacity,
  charts,
  feed,
  head,
  mark,
  nodeLink,
  pips,
  quantity,
  ready,
  rows,
  section,
  stateOf,
  table,
  workloadRows,
} from './parts.js';
import {user} from './sign-in.js';
import {metricsOf} from './usage.js';
import {why} from './why.js';

const WORDS = ['No', 'One', 'Two', 'Three', 'Four', 'Five', 'Six', 'Seven', 'Eight', 'Nine'];
const page = (...children) => h('div.page', children);
const columns = (left, right) => h('div.columns', h('div', left), h('div', right));
const exact = ({revision}) => (revision ? `&resourceVersion=${revision}&resourceVersionMatch=Exact` : '');

/** The history of an object: its events and user changes. */
function news(world, kind, {ns, name, uid}) {
  const selector = encodeURIComponent(`involvedObject.uid=${uid}`);
  const place = ns ? `/api/v1/namespaces/${ns}/events` : '/api/v1/events';
  const events = (use(`${place}?fieldSelector=${selector}${exact(world)}`, 3000).data?.items ?? []).map(item =>
    read('warnings', item),
  );
  const changes = happened(world).filter(
    ({people, object}) => people && object.kind === kind && object.name === name && (object.namespace || undefined) === ns,
  );
  return feed(
    'What happened',
    [...events, ...changes].sort((a, b) => a.time - b.time),
    20,
  );
}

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
  if (!world.nodes.length) return connection.ready || world.revision ? 'No node has joined yet.' : 'Reading the cluster…';
  if (!found.length) return world.pods.length ? 'All is well.' : 'Nothing runs yet.';
  const heals = found.filter(finding => finding.heals).length;
  const needs = found.length - heals;
  const say = (n, one, more) => n > 0 && h('span', `${WORDS[n] ?? n} ${n > 1 ? more : one}. `);
  return [say(needs, 'thing needs you', 'things need you'), say(heals, 'heals itself', 'heal themselves')];
}

export function overview(world) {
  const {nodes, pods, time, later = []} = world;
  const found = findings(world);
  const up = nodes.filter(node => !node.lost);
  const own = alive(pods);
  return h(
    'div.page.overview',
    h(
      'div.main',
      head(
        title(world, found),
        own.length
          ? `${count(ready(own))} of ${plural(own.length, 'pod')} are ready, on ${up.length} of ${plural(nodes.length, 'node')}.`
          : `${plural(up.length, 'node')} ${up.length === 1 ? 'waits' : 'wait'} for pods.`,
        !pods.length && nodes.length ? [['Create something', '#/create']] : [],
      ),
      h(
        'ol.findings',
        found
          .slice(0, 20)
          .map(({state, href, title, text, since, help}) =>
            h(
              'li',
              mark(state),
              h('div', h('h2', h('a', {href}, title)), h('p', text)),
              h('div.actions', help.map(action)),
              h('time', span(time - since)),
            ),
          ),
      ),
      found.length > 20 && h('p.empty', `${plural(found.length - 20, 'more finding')}: those of each workload are on its page.`),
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
          metricsOf.cluster(),
        ),
      ],
    ),
    h(
      'div',
      later.length > 0 && feed('What came next', later.slice(0, 12)),
      feed('Decisions and changes', latest(happened(world))),
    ),
  );
}

export const map = world =>
  page(
    head('Map', 'Each box is a pod, as large as its CPU request. The empty part of a node is free.', [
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
              node.lost ? ' does not respond' : node.closed && ' takes no new pods',
              pips(node.pods),
              capacity([node], world.time, ['cpu']),
            ),
          ),
      ),
    ),
  );

export function workloads(world, _, filter) {
  const {workloads, pods, time} = world;
  const placeholder = 'Filter by name, namespace, node or state';
  const matches = pod => `${pod.ns}/${pod.name} ${pod.node?.name ?? ''} ${stateOf(pod)}`.toLowerCase().includes(filter);
  return page(
    head('Workloads', `${plural(workloads.length, 'workload')} with ${plural(pods.length, 'pod')}.`),
    h('input.filter', {type: 'search', value: filter, 'aria-label': placeholder, placeholder}),
    workloadRows(
      workloads.filter(({ns, name, kind}) => `${ns}/${name} ${kind}`.toLowerCase().includes(filter)),
      time,
    ),
    section('Pods', table(pods.filter(matches), time)),
  );
}

export function workload(world, [kind, ns, name]) {
  const workload = world.workloads.find(item => item.kind === kind && item.ns === ns && item.name === name);
  if (!workload) return missing(world, kind, ns, name);
  const {pods, replicas, image, revision, schedule} = workload;
  const scales = /Deployment|StatefulSet|ReplicaSet/.test(kind);
  const scaler = world.autoscalers.find(({target, ns: of}) => of === ns && target.kind === kind && target.name === name);
  const actions = [
    scales && ['Scale', ['scale', kind, ns, name]],
    /Deployment|StatefulSet|DaemonSet/.test(kind) && ['Restart', ['restart', kind, ns, name]],
    kind === 'Deployment' && revision > 1 && ['Roll back', ['undo', kind, ns, name]],
    ['Delete', ['delete', kind, ns, name]],
  ];
  const state = schedule
    ? `At ${schedule}.`
    : workload.done
      ? 'Done.'
      : `${ready(pods)} of ${plural(replicas || pods.length, 'pod')} are ready.`;
  return page(
    head(
      name,
      `${kind} in ${ns}${image && ` of ${image}`}. ${state}${scaler ? ` An autoscaler keeps ${scaler.least} to ${scaler.most}.` : ''}`,
      actions,
    ),
    findings(world)
      .filter(({href}) => href === workload.href)
      .map(({state, title, text}) => h('p.finding', mark(state), h('b', title), `. ${text}`)),
    columns(
      [
        pods.length > 0 && section('Logs of all pods', h('steer-logs', {of: workload.uid})),
        section('Pods', pods.length ? table(pods, world.time) : h('p.empty', 'It has no pods.')),
      ],
      [charts(alive(pods), world.time, metricsOf.workload(workload)), news(world, kind, workload)],
    ),
  );
}

export function pod(world, [ns, name]) {
  const pod = world.pods.find(pod => pod.ns === ns && pod.name === name);
  if (!pod) return missing(world, 'Pod', ns, name);
  const {node, workload, cpu, memory, wrong} = pod;
  const asks = [cpu && `${round(cpu)} CPU`, memory && quantity('memory', memory)].filter(Boolean);
  const text = [
    mark(pod.state),
    stateOf(pod),
    node && [' on ', nodeLink(node.name)],
    workload.kind !== 'Pod' && ['. Part of ', h('a', {href: workload.href}, workload.name)],
    asks.length > 0 && `, requests ${asks.join(' and ')}`,
    '.',
    wrong && h('span.wrong', ` ${wrong.message}.`),
  ];
  const reasons = why(pod, world);
  const events = news(world, 'Pod', pod);
  return page(
    head(name, text, [['Delete', ['delete', 'Pod', ns, name]]]),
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
  if (!node) return missing(world, 'Node', undefined, name);
  const {pods, lost, closed, off, since, message, runtimes} = node;
  const state = lost ? 'lost' : 'ready';
  const text = [
    mark(state),
    lost ? `Does not respond since ${span(world.time - since)}: ${message}` : 'Ready',
    closed && ', takes no new pods',
    `. Runs ${runtimes.join(', ') || 'nothing yet'}.`,
  ];
  const actions = [
    closed ? ['Uncordon', ['uncordon', name]] : ['Cordon', ['cordon', name]],
    alive(pods).length > 0 && ['Drain', ['drain', name]],
    off ? ['Bring back', ['recover', name]] : ['Simulate a failure', ['fail', name]],
    user?.hasMachines && ['Delete', ['deleteNode', name]],
  ];
  return page(
    head(name, text, actions),
    columns(
      [section('Pods', pods.length ? table(pods, world.time) : h('p.empty', 'No pod is here.'))],
      [
        section('Capacity', capacity([node], world.time)),
        charts(alive(pods), world.time, metricsOf.node(name)),
        news(world, 'Node', node),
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
      service.selector
        ? [mark(pods.length && !ready(pods) ? 'fails' : 'ready'), `${ready(pods)}/${pods.length}`]
        : 'set by others',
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
    ? `${ready(pods)} of ${plural(pods.length, 'pod')} get its traffic.`
    : 'Its endpoints are set by others.';
  return page(
    head(name, `${type} in ${ns} at ${address || 'no address'}, ${ports.join(', ') || 'no ports'}. ${text}`, [
      ['Delete', ['delete', 'Service', ns, name]],
    ]),
    columns(
      [section('Pods', pods.length ? table(pods, world.time) : h('p.empty', 'No pod has the labels that it looks for.'))],
      [labelled(service.selector ?? {}), news(world, 'Service', service)],
    ),
  );
}

const TABS = {'': 'Warnings and changes', healing: 'Healing and scaling', all: 'All events'};
const MANY = 3000; // number of pods above which a page cannot load all events

export function events(world, [tab = ''], filter) {
  const heals = ({labels, reason, people}) => !people && (labels['steersman.io/healing-event'] || reason === 'SuccessfulRescale');
  const all = tab === 'all' && world.pods.length < MANY ? use(`/api/v1/events?${exact(world)}`, 10e3) : {};
  const list =
    {
      '': () => happened(world),
      healing: () => happened(world).filter(heals),
      all: () => (all.data?.items ?? []).map(item => read('warnings', item)).sort((a, b) => a.time - b.time),
    }[tab]?.() ?? [];
  const matches = ({object, message, by}) => `${object.kind} ${object.name} ${message} ${by}`.toLowerCase().includes(filter);
  return page(
    head('Events', 'What the cluster decided, what went wrong, and what people changed.'),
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
          ['Autoscaler', 'Scales', 'Pods', 'Between', 'Measures', 'Last scaled'],
          world.autoscalers.map(({name, ns, target, replicas, wanted, least, most, metrics, scaled}) => [
            name,
            h('a', {href: address('workload', target.kind, ns, target.name)}, target.name),
            wanted === replicas ? replicas : `${replicas} → ${wanted}`,
            `${least} and ${most}`,
            metrics.join('; '),
            scaled ? `${span(world.time - scaled)} ago` : 'never',
          ]),
        ),
      ),
    h('input.filter', {type: 'search', value: filter, 'aria-label': 'Filter events', placeholder: 'Filter'}),
    tab === 'all' && world.pods.length >= MANY
      ? h('p.empty', 'There are too many to show at once: open a pod, a node or a workload to see its own.')
      : feed(all.error?.message ?? TABS[tab] ?? 'Events', list.filter(matches), 200),
  );
}

export const create = () =>
  page(
    head('Create', 'Edit the form or the YAML. A dry run checks each change; nothing is created until you say so.'),
    h('steer-create'),
  );

/** The page of a missing object. Shows its last change, if it ever existed. */
export function missing(world, kind, ns, name) {
  const known = /^(Pod|Node|Service|Deployment|StatefulSet|DaemonSet|ReplicaSet|Job|CronJob)$/.test(kind);
  const last = known && connection.ready && use(`${pathOf(kind, ns, name)}/history?limit=1`, 10e3).data?.items?.at(-1);
  const text =
    last?.type === 'DELETED'
      ? `${describe(last)} at ${clock(Date.parse(last.time))} by ${last.by}. Slide the time back to see it.`
      : connection.ready
        ? `There was none at ${clock(world.time)}.`
        : 'Reading the cluster…';
  return page(head(`No ${kind.toLowerCase()} ${name}`, text, [['To the overview', '#/']]));
}

/** The page for a time that cannot be shown. */
export const forgotten = (message, oldest) =>
  page(
    head('This is no longer known.', message, [
      oldest && ['The oldest that is kept', ['time', oldest + 1000]],
      ['Back to now', ['time']],
    ]),
  );
