// Differences between two texts by line.
import {h} from './dom.js';

const MOST_CELLS = 4e6; // size of the comparison table; larger changes count as one replacement
const CONTEXT = 3; // unchanged lines around a change

const split = text => text.replace(/\n$/, '').split('\n');

/** Returns the changes from `a` to `b`: the lines of `a` from `start` up to `end` become `lines`. */
function changes(a, b) {
  let first = 0;
  while (first < a.length && a[first] === b[first]) first++;
  let n = a.length - first;
  let m = b.length - first;
  while (n && m && a[first + n - 1] === b[first + m - 1]) {
    n--;
    m--;
  }
  if (n * m > MOST_CELLS) return [{start: first, end: first + n, lines: b.slice(first, first + m)}];
  // common[i][j] is the length of the longest common subsequence of the lines from i and from j.
  const common = Array.from({length: n + 1}, () => new Uint16Array(m + 1));
  const same = (i, j) => i < n && j < m && a[first + i] === b[first + j];
  for (let i = n - 1; i >= 0; i--) {
    for (let j = m - 1; j >= 0; j--) {
      common[i][j] = same(i, j) ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }
  const found = [];
  for (let i = 0, j = 0; i < n || j < m;) {
    if (same(i, j)) {
      i++;
      j++;
      continue;
    }
    if (found.at(-1)?.end !== first + i) found.push({start: first + i, end: first + i, lines: []});
    if (j === m || (i < n && common[i + 1][j] >= common[i][j + 1])) found.at(-1).end = first + ++i;
    else found.at(-1).lines.push(b[first + j++]);
  }
  return found;
}

/** Returns a unified diff as elements, one per line. It is empty for equal texts. */
export function diff(before, after) {
  const a = split(before);
  const shown = [];
  const keep = (from, to) => shown.push(a.slice(from, to).map(line => h('span', `  ${line}`)));
  const found = changes(a, split(after));
  let next = 0;
  found.forEach(({start, end, lines}, i) => {
    if (start - CONTEXT > next) shown.push(h('span.gap', `Line ${start - CONTEXT + 1}`));
    keep(Math.max(next, start - CONTEXT), start);
    shown.push(a.slice(start, end).map(line => h('del', `- ${line}`)));
    shown.push(lines.map(line => h('ins', `+ ${line}`)));
    next = Math.min(end + CONTEXT, found[i + 1]?.start ?? Infinity);
    keep(end, next);
  });
  return shown.flat();
}
