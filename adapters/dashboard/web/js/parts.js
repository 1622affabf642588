// Components that several screens share.
import {clock, count, h, plural, round, span, sum} from './dom.js';
import {groupOf, idOf} from './kinds.js';
import {paged} from './paging.js';
import {series, usage} from './usage.js';

export const STATES = {
  fails: 'Failing',
  waits: 'Pending',
  lost: 'Unreachable',
  starts: 'Not ready',
  ends: 'Terminating',
  ready: 'Ready',
  done: 'Completed',
};
const RESOURCES = {cpu: 'CPU', memory: 'Memory'};
const WORDS = {
  cpu: n => plural(round(n), 'core'),
  memory: gib => (gib < 1 ? `${Math.round(gib * 1024)} MiB` : `${round(gib)} GiB`),
};
export const quantity = (key, n) => WORDS[key](n);
// As in `kubectl describe node`, percentages are rounded down.
const percent = part => `${Math.floor((Number.isFinite(part) ? part : 0) * 100 + 1e-9)}%`;

export const stateOf = pod => (pod.state === 'fails' && pod.wrong ? pod.wrong.reason : STATES[pod.state]);
export const ready = pods => pods.filter(({state}) => state === 'ready').length;
export const alive = pods => pods.filter(({state}) => state !== 'done');
/** Returns the pods whose requests count against their node. */
export const reserving = pods => pods.filter(({isReserved}) => isReserved);
export const mark = state => h('i.mark', {'data-state': state});
export const page = (...children) => h('div.page', children);
export const columns = (left, right) => h('div.columns', h('div', left), h('div', right));
/** Query parameters that read the API at the time that is shown. */
export const exact = ({revision}) => (revision ? `&resourceVersion=${revision}&resourceVersionMatch=Exact` : '');
export const filterBox = (value, label) => h('input.filter', {type: 'search', value, 'aria-label': label, placeholder: label});
export const note = (...text) => h('p.empty', text);
/** A list of [term, description] pairs. Pairs without a description are left out. */
export const facts = pairs => h('dl.facts', pairs.filter(([, text]) => text).map(([term, text]) => [h('dt', term), h('dd', text)]));
export const section = (title, ...children) => h('section', h('h2', title), children);
export const head = (title, text, actions = []) =>
  h('div.head', h('h1', title), h('p', text), h('div.actions', actions.filter(Boolean).map(action)));
/** A link, or a button for an action with its name and target. */
export const action = ([text, what]) =>
  typeof what === 'string' ? h('a.button', {href: what}, text) : h('button.button', {'data-do': JSON.stringify(what)}, text);

export const address = (...parts) => `#/${parts.map(encodeURIComponent).join('/')}`;
export const podLink = ({ns, name}) => h('a', {href: address('pod', ns, name)}, name);
/** Returns the URL of a project's page, or with release numbers the URL of a release's page. */
export const projectPage = (ns, name, ...numbers) => address('project', ns, name, ...numbers);
export const nodeLink = name => h('a', {href: address('node', name)}, name);

/** Returns the URL of an object's YAML. The reference may have a `group` or an `apiVersion`. */
export const objectPage = reference => address('object', idOf(reference), reference.namespace ?? '', reference.name);

/** Returns the URL of the best page for an object. */
export function pageOf(reference) {
  const {kind, namespace, name} = reference;
  if (!['', 'apps', 'batch', undefined].includes(groupOf(reference))) return objectPage(reference);
  if (kind === 'Pod') return address('pod', namespace, name);
  if (kind === 'Node') return address('node', name);
  if (kind === 'Service') return address('service', namespace, name);
  return /^(Deployment|StatefulSet|DaemonSet|Job|CronJob|ReplicaSet)$/.test(kind)
    ? address('workload', kind, namespace, name)
    : objectPage(reference);
}

/** One small shape for each pod: a state differs in form as well as in colour. */
export const pips = pods => {
  const shown = pods.slice(0, 120).sort((a, b) => a.created - b.created);
  const label = [...Map.groupBy(pods, stateOf)].map(([state, list]) => `${list.length} ${state}`).join(', ');
  return h(
    'span.pips',
    {role: 'img', 'aria-label': label || 'No pods'},
    shown.map(({state}) => mark(state)),
    pods.length > 120 && h('small', `+${count(pods.length - 120)}`),
  );
};

/** One bar per resource with usage, requests and capacity. */
export const capacity = (nodes, time, keys = ['cpu', 'memory']) =>
  keys.map(key => {
    const label = RESOURCES[key];
    const pods = reserving(nodes.flatMap(node => node.pods));
    const all = sum(nodes, key);
    const requested = sum(pods, key);
    const used = usage(pods, key, time);
    return h(
      'div.meter',
      h('span', label),
      h('b', percent(requested / all)),
      h('span.bar', {'--used': percent(used / all), '--requested': percent(requested / all)}),
      h(
        'small',
        used !== undefined && `${quantity(key, used)} used · `,
        `${quantity(key, requested)} requested · ${quantity(key, all)}`,
      ),
    );
  });

/** Usage charts of pods from the metrics at a path. The dotted line shows their requests. */
export function charts(pods, time, path) {
  const drawn = Object.entries(RESOURCES)
    .map(([key, label]) => {
      const points = series(pods, key, time, path);
      const requested = sum(pods, key);
      if (points.length < 2) return null;
      const [[begin]] = points;
      const [end, last] = points.at(-1);
      const top = Math.max(requested, ...points.map(([, value]) => value)) * 1.05 || 1;
      const x = time => (((time - begin) / (end - begin)) * 60).toFixed(2);
      const y = value => (48 - (value / top) * 46).toFixed(1);
      const line = points.map(([time, value]) => `${x(time)} ${y(value)}`).join('L');
      return [
        end - begin,
        h(
          'figure',
          h(
            'figcaption',
            label,
            h('b', quantity(key, last)),
            h('small', requested > 0 ? `of ${quantity(key, requested)} requested` : 'nothing requested'),
          ),
          h(
            'svg',
            {viewBox: '0 0 60 48', preserveAspectRatio: 'none', 'aria-hidden': 'true'},
            h('path.area', {d: `M${line}V48H0Z`}),
            h('path', {d: `M${line}`}),
            requested > 0 && h('path.limit', {d: `M0 ${y(requested)}H60`}),
          ),
        ),
      ];
    })
    .filter(Boolean);
  return (
    drawn.length > 0 &&
    section(
      `Usage in the last ${span(drawn[0][0])}`,
      h(
        'div.charts',
        drawn.map(([, figure]) => figure),
      ),
    )
  );
}

const feedItem = ({time, by, object, message, type, people, count: times = 1}) =>
  h(
    'li',
    h('time', {'data-type': type, datetime: new Date(time).toISOString()}, clock(time)),
    h(
      'p',
      h('a', {href: pageOf(object)}, object.name),
      ` ${message}`,
      h('small', people && `${object.kind} · `, by, times > 1 && ` · ${times} times`),
    ),
  );

/** A feed of decisions, events and user changes, newest first. */
export const feed = (title, happened, size = 12) =>
  section(
    title,
    happened.length > 0
      ? paged(title, happened.toReversed(), size, shown => h('ol.feed', shown.map(feedItem)))
      : note('No events in the retained history.'),
  );

/** A table with column titles. */
export const rows = (titles, lines) =>
  h(
    'div.scroll',
    {tabindex: 0, role: 'region', 'aria-label': titles[0]},
    h(
      'table',
      h(
        'thead',
        h(
          'tr',
          titles.map(name => h('th', {scope: 'col'}, name)),
        ),
      ),
      h(
        'tbody',
        lines.map(cells =>
          h(
            'tr',
            cells.map(cell => h('td', cell)),
          ),
        ),
      ),
    ),
  );

const ORDER = Object.keys(STATES);
/** Orders pods: unhealthy ones first, then new ones. */
export const byHealth = (a, b) => ORDER.indexOf(a.state) - ORDER.indexOf(b.state) || b.created - a.created;

/** A table that grows page by page. `line` returns the cells of an item. */
export const pagedRows = (titles, items, line, size = 100, id = titles[0]) =>
  paged(id, items, size, shown => rows(titles, shown.map(line)));

/** A table of the pods that match a filter, unhealthy ones first. */
export function podTable(pods, time, filter) {
  const matches = pod => `${pod.ns}/${pod.name} ${pod.node?.name ?? ''} ${stateOf(pod)}`.toLowerCase().includes(filter);
  const found = (filter ? pods.filter(matches) : pods).toSorted(byHealth);
  const milli = pod => {
    const used = usage([pod], 'cpu', time);
    return used === undefined ? '–' : `${Math.round(used * 1e3)}m`;
  };
  if (!found.length) return note('No pods match.');
  return pagedRows(['Pod', 'Status', 'Node', 'CPU', 'Restarts', 'Since'], found, pod => [
    podLink(pod),
    [mark(pod.state), stateOf(pod)],
    pod.node ? nodeLink(pod.node.name) : '–',
    milli(pod),
    pod.restarts,
    span(time - pod.since),
  ]);
}

/** The section with the pods of a workload, node or Service. */
export const podSection = (pods, time, filter, empty) =>
  section(
    'Pods',
    (pods.length > 10 || filter) && filterBox(filter, 'Filter by name, node or status'),
    pods.length ? podTable(pods, time, filter) : note(empty),
  );

function workloadRow(workload, time) {
  const {ns, name, kind, image, runtime, replicas, hue, href} = workload;
  const pods = alive(workload.pods);
  const used = usage(pods, 'cpu', time);
  const requested = sum(pods, 'cpu');
  return h(
    'li',
    {'--hue': hue},
    h(
      'a',
      {href},
      h('b', name),
      h('small', [ns !== 'default' && ns, kind !== 'Deployment' && kind, image, runtime].filter(Boolean).join(' · ')),
      pips(pods),
      h(
        'small.use',
        used === undefined
          ? requested > 0 && `${round(requested)} cores requested`
          : `${round(used)}${requested > 0 ? ` of ${round(requested)}` : ''} cores`,
      ),
      h('strong', workload.done ? 'Complete' : (workload.schedule ?? `${count(ready(pods))}/${count(replicas || pods.length)}`)),
    ),
  );
}

export const workloadRows = (workloads, time, size = 50) =>
  workloads.length > 0 &&
  paged('workloads', workloads, size, shown => h('ul.workloads', shown.map(workload => workloadRow(workload, time))));
