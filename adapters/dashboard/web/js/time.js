// The time slider: the retained history, with markers for user changes and problems.
import {clock, h, span} from './dom.js';

const HOUR = 36e5;
const MIN_AGE = 2000; // ms; a time within the last second would count as now
const MARK_WIDTH = 90; // px that a time label needs
const day = new Intl.DateTimeFormat('en', {weekday: 'short'});
const STEPS = [60e3, 300e3, 900e3, 3600e3, 6 * HOUR, 24 * HOUR];

/** Builds the slider in `root` and returns its redraw function. `go` gets the chosen time, or null for now. */
export function slider(root, go) {
  const label = h('b');
  const bars = h('div.bars', {'aria-hidden': 'true'});
  const back = h('button.button', {type: 'button'}, 'Back to now');
  const range = h('input', {type: 'range', min: -1000, max: 0, step: 1, value: 0,
    'aria-label': 'Show the cluster at an earlier time'});
  root.append(label, h('div.strip', bars, range), back);
  let length = HOUR;
  range.addEventListener('input', () => go(+range.value ? Date.now() - Math.max(MIN_AGE, (-range.value / 1000) * length) : null));
  back.addEventListener('click', () => go(null));

  return (now, past, oldest, happened) => {
    // A short history also fills the whole slider.
    length = Math.max(600e3, now - Math.max(oldest, now - 30 * 24 * HOUR));
    const recent = happened.filter(({time}) => time > now - length && time <= now);
    const counts = Array(60).fill(0);
    for (const {time, count = 1} of recent)
      counts[59 - Math.min(59, Math.floor(((now - time) / length) * 60))] += Math.min(count, 4);
    const place = time => ({'--at': `${(100 - ((now - time) / length) * 100).toFixed(2)}%`});
    const mostMarks = Math.max(1, Math.min(6, bars.clientWidth / MARK_WIDTH));
    const step = STEPS.find(step => length / step <= mostMarks) ?? length / mostMarks;
    const marks = [];
    for (let time = Math.floor((now - length * 0.05) / step) * step; time > now - length * 0.97; time -= step) marks.push(time);
    const spaced = [];
    for (const change of recent.filter(({people}) => people)) {
      if (!spaced.length || change.time - spaced.at(-1).time > length / 10) spaced.push(change);
    }
    bars.replaceChildren(
      ...counts.map(count => h('i', {'--count': Math.min(count, 8)})),
      ...marks.map(time => h('small', place(time), length > 24 * HOUR ? `${day.format(time)} ${clock(time)}` : clock(time))),
      ...recent
        .filter(({type}) => type)
        .slice(-100)
        .map(({time}) => h('em', place(time))),
      ...spaced.map(({time, object}) => h('span', place(time), object.name)),
    );
    if (document.activeElement !== range || !past) range.value = past ? Math.round(((past - now) / length) * 1000) : 0;
    range.setAttribute('aria-valuetext', past ? `${clock(past)}, ${span(now - past)} ago` : 'now');
    label.textContent = clock(past ?? now, 8);
    // The button keeps its space, because the track must not resize under the pointer.
    back.style.visibility = past ? '' : 'hidden';
  };
}
