// The graph of a namespace: boxes in columns, with lines from left to right.
import {h} from './dom.js';
import {useKinds} from './kinds.js';
import {address, filterBox, head, mark, page} from './parts.js';
import {COLUMNS, relations} from './relations.js';

const MOST = 300; // boxes
const WIDTH = 0.84; // share of its column that a box takes, as in the style sheet
const LONG = 16; // characters that fit into a box; the names of pods differ at their end
const SHORT = {PersistentVolumeClaim: 'Claim'};

/** Returns the boxes for which `isWanted` is true, with all that lead to them and all that they lead to. */
function around(boxes, isWanted) {
  const below = new Set(boxes.filter(isWanted));
  const above = new Set(below);
  for (const box of below) box.edges.forEach((_, target) => below.add(target));
  for (const box of boxes.toSorted((a, b) => b.column - a.column)) {
    if ([...box.edges.keys()].some(target => above.has(target))) above.add(box);
  }
  return boxes.filter(box => below.has(box) || above.has(box));
}

/**
 * Places boxes like trees: each in the row of its first child. A line keeps the cells free that it crosses.
 * Returns the rows of the first `MOST` boxes.
 */
function place(boxes) {
  const wanted = new Set(boxes);
  const rows = new Map();
  const free = COLUMNS.map(() => 0); // the first free row of each column
  const visit = (box, from, least) => {
    if (rows.has(box) || rows.size >= MOST) return;
    const targets = [...box.edges.keys()].filter(target => wanted.has(target));
    const joins = targets.length > 0 && targets.every(target => rows.has(target));
    const row = Math.max(least, ...free.slice(from, joins ? box.column + 1 : undefined));
    rows.set(box, row);
    free.fill(row + 1, from, box.column + 1);
    for (const target of targets) {
      visit(target, box.column + 1, row);
      for (let column = box.column + 1; column < target.column; column++) free[column] = Math.max(free[column], row + 1);
    }
  };
  for (const box of boxes.toSorted((a, b) => a.column - b.column || a.name.localeCompare(b.name))) visit(box, box.column, 0);
  return rows;
}

function drawing(rows) {
  const boxes = [...rows.keys()];
  const used = COLUMNS.map((_, column) => column).filter(column => boxes.some(box => box.column === column));
  const height = Math.max(...rows.values()) + 1;
  const edges = box => [...box.edges].filter(([target]) => rows.has(target));
  const line = (box, target) => {
    const left = used.indexOf(box.column) + WIDTH;
    const right = used.indexOf(target.column);
    const bend = left + (1 - WIDTH) / 2;
    const from = rows.get(box) + 0.5;
    const to = rows.get(target) + 0.5;
    return h('path', {d: `M${left} ${from}C${bend} ${from} ${bend} ${to} ${left + 1 - WIDTH} ${to}H${right}`});
  };
  const item = box =>
    h(
      'li',
      {'--row': rows.get(box)},
      h(
        'a',
        {href: box.href, title: `${box.kind} ${box.name}${box.note ? `: ${box.note}` : ''}`},
        h('b', box.kind === 'Pod' && box.name.length > LONG ? `…${box.name.slice(2 - LONG)}` : box.name),
        h('small', box.state && mark(box.state), SHORT[box.kind] ?? box.kind, box.note && ` · ${box.note}`),
      ),
      edges(box).map(([target, verb]) => h('span.unseen', ` ${verb} ${target.kind} ${target.name}.`)),
    );
  return h(
    'div.scroll',
    {tabindex: 0, role: 'region', 'aria-label': 'Graph'},
    h(
      'div.graph',
      {'--columns': used.length, '--rows': height},
      h(
        'svg',
        {viewBox: `0 0 ${used.length} ${height}`, preserveAspectRatio: 'none', 'aria-hidden': 'true'},
        boxes.map(box => edges(box).map(([target]) => line(box, target))),
      ),
      used.map(column => h('div', h('h2', COLUMNS[column]), h('ul', boxes.filter(box => box.column === column).map(item)))),
    ),
  );
}

/** Shows a namespace, or what is related to one of its objects. */
export function graph(world, [wanted, kind, name], filter) {
  const namespaces = [...new Set([...world.workloads, ...world.services].map(({ns}) => ns))].sort();
  const ns = wanted || (world.workloads.find(({ns}) => ns === 'default') ?? world.workloads[0])?.ns || 'default';
  const isWanted = box =>
    name ? box.kind === kind && box.name === name : `${box.kind} ${box.name}`.toLowerCase().includes(filter);
  const {boxes, unread} = relations(world, useKinds().data ?? [], ns, isWanted);
  const shown = around(boxes, isWanted);
  const rows = place(shown);
  const tab = one => h('a', {href: address('graph', one), 'aria-current': one === ns && 'page'}, one);
  return page(
    head(
      'Graph',
      name ? `Objects related to ${kind} ${name} in ${ns}.` : `Routes, owners and pod dependencies in ${ns}.`,
      [name && ['Whole namespace', address('graph', ns)]],
    ),
    !name && [h('nav.tabs', {'aria-label': 'Namespace'}, namespaces.map(tab)), filterBox(filter, 'Filter by name or kind')],
    rows.size ? drawing(rows) : h('p.empty', 'No routes, Services or workloads match.'),
    rows.size < shown.length && h('p.empty', `Showing ${rows.size} of ${shown.length} objects: filter to see the others.`),
    unread.length > 0 && h('p.empty', `Could not be read: ${unread.join(', ')}.`),
  );
}
