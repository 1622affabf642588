// The last hour, day or week of a workload, with a line at each of its rollouts and releases.
import {use} from './api.js';
import {count, h, span} from './dom.js';
import {quantity, section} from './parts.js';

const HOUR = 3600;
const SPANS = {Hour: HOUR, Day: 24 * HOUR, Week: 7 * 24 * HOUR};
const WIDTH = 168; // of a chart, and its most steps
const MOST_MARKS = 5; // that are listed below the charts
const GIB = 2 ** 30;

const total = values => values.reduce((sum, value) => sum + value, 0);
const counted = values => count(total(values));
const FIGURES = [
  {key: 'requests', label: 'Requests', summary: counted},
  {key: 'errors', label: 'Errors (5xx)', summary: counted, isBad: true},
  {key: 'cpuNanoCores', label: 'Mean CPU', summary: values => quantity('cpu', total(values) / values.length / 1e9)},
  {key: 'memoryBytes', label: 'Peak memory', summary: values => quantity('memory', Math.max(...values) / GIB)},
  {key: 'restarts', label: 'Restarts', summary: counted, isBad: true},
];

let chosen = 'Day';

addEventListener('click', ({target}) => {
  const name = target.closest?.('[data-span]')?.dataset.span;
  if (!name) return;
  chosen = name;
  dispatchEvent(new CustomEvent('news'));
});

const describe = ({release, revision}) =>
  release ? `Release ${release}${revision ? `, revision ${revision}` : ''}` : `Revision ${revision}`;

/** Draws one figure with a bar for each step. Steps without figures stay empty. */
function chart({key, label, summary, isBad}, {points, marks}, {from, to, stepSeconds}) {
  const begin = Date.parse(from);
  const steps = Math.floor((Date.parse(to) - begin) / stepSeconds / 1e3) + 1;
  const x = time => (((Date.parse(time) - begin) / stepSeconds / 1e3 / steps) * WIDTH).toFixed(2);
  const values = points.map(point => point[key]);
  const top = Math.max(...values) || 1;
  const bar = point => `M${x(point.time)} 48v${(-Math.max(1, (point[key] / top) * 46)).toFixed(1)}h${WIDTH / steps}V48Z`;
  const bars = points.filter(point => point[key] > 0).map(bar);
  return h(
    'figure',
    h('figcaption', label, h('b', summary(values))),
    h(
      'svg',
      {viewBox: `0 0 ${WIDTH} 48`, preserveAspectRatio: 'none', 'aria-hidden': 'true'},
      h(isBad ? 'path.bars.bad' : 'path.bars', {d: bars.join('')}),
      marks.length > 0 && h('path.rollouts', {d: marks.map(({time}) => `M${x(time)} 0V48`).join('')}),
    ),
  );
}

/** Returns the section of a workload's past; nothing for an earlier time, or for a server that records none. */
export function trends(world, kind, {ns, name}) {
  if (world.revision) return null;
  const pathOf = seconds => `/apis/steersman.io/v1/trends?${new URLSearchParams({namespace: ns, name, seconds, steps: WIDTH})}`;
  const {data, error} = use(pathOf(SPANS[chosen]), 10e3);
  if (error) return null;
  const trend = data?.workloads.find(item => item.kind === kind);
  const button = name => h('button.button', {'data-span': name, 'aria-pressed': String(name === chosen)}, name);
  const line = mark => h('li', `${describe(mark)}, ${span(world.time - Date.parse(mark.time))} ago`);
  return section(
    `The last ${chosen.toLowerCase()}`,
    h(
      'div.trends',
      h('div.spans', Object.keys(SPANS).map(button)),
      trend
        ? [
            h(
              'div.charts',
              FIGURES.map(figure => chart(figure, trend, data)),
            ),
            h('ul', {'aria-label': 'Rollouts and releases'}, trend.marks.slice(-MOST_MARKS).reverse().map(line)),
          ]
        : h('p.empty', data ? 'Nothing was recorded in this period.' : 'Loading…'),
    ),
  );
}
