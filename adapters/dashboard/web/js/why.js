// Renders `steer why`: feasible nodes by score, then the reasons against the others.
import {use} from './api.js';
import {capital, h, plural} from './dom.js';
import {reasonOf, unplaced} from './findings.js';
import {pathOf} from './history.js';
import {nodeLink, section} from './parts.js';

const WORDS = {
  LeastAllocated: 'free capacity',
  BalancedAllocation: 'balance of CPU and memory',
  PodTopologySpread: 'spread',
  TaintToleration: 'no taints',
  InterPodAffinity: 'pods nearby',
  NodeAffinity: 'preferred nodes',
  ImageLocality: 'images there',
  VolumeLocality: 'volumes there',
  MostAllocated: 'packing',
};
const MOST = 12; // maximum number of nodes shown, best first

const hue = i => ({'--hue': 195 + ((i * 40) % 160)});

function scores(explained, node) {
  const feasible = explained.nodes.filter(({feasible}) => feasible).sort((a, b) => b.total - a.total);
  const [best] = feasible;
  if (!best) return null;
  const parts = Object.keys(best.scores).filter(part => feasible.some(({scores}) => scores[part] > 0));
  return [
    h(
      'ol.scores',
      feasible.slice(0, MOST).map(({node: name, scores, total}) => {
        const all = parts.reduce((all, part) => all + scores[part], 0) || 1;
        return h(
          'li',
          {'aria-current': name === node ? 'true' : 'false'},
          nodeLink(name),
          h(
            'span',
            {'aria-hidden': 'true'},
            parts.map((part, i) => h('i', {...hue(i), '--part': `${(((scores[part] / all) * total) / best.total) * 100}%`})),
          ),
          h('b', total),
        );
      }),
    ),
    feasible.length > MOST && h('p.empty', `${plural(feasible.length - MOST, 'more node')} with lower scores.`),
    h(
      'p.legend',
      parts.map((part, i) => h('span', {title: explained.scores?.[part]}, h('i', hue(i)), WORDS[part] ?? part)),
    ),
  ];
}

/** Explains a pod's placement, or why it is pending, at the selected time. */
export function why(pod, world) {
  const {revision} = world;
  const title = pod.node ? `Why it is on ${pod.node.name}` : 'Why it is pending';
  const {data, error} = use(
    `${pathOf('Pod', pod.ns, pod.name)}/explain${revision ? `?at=${revision}` : ''}`,
    pod.node || revision ? 60e3 : 3000,
  );
  if (!data) return section(title, h('p.empty', error?.message ?? 'Asking the scheduler…'));
  const ruled = Map.groupBy(
    data.nodes.filter(({feasible}) => !feasible),
    ({reason}) => reasonOf(reason),
  );
  const decided = data.history?.at(-1);
  return section(
    title,
    h('p.answer', pod.node ? capital(data.summary) : unplaced(pod.unplaced || data.summary)),
    data.waitingFor?.length > 0 &&
      h(
        'ul.ruled',
        data.waitingFor.map(what => h('li', 'Waits for ', typeof what === 'string' ? what : JSON.stringify(what))),
      ),
    scores(data, pod.node?.name),
    h(
      'ul.ruled',
      [...ruled].map(([reason, list]) =>
        h(
          'li',
          h('b', list.length > 1 ? `${list.length} nodes` : nodeLink(list[0].node)),
          ` ${reason}`,
          list.length > 1 &&
            h(
              'p.names',
              list.slice(0, MOST).map(({node}) => nodeLink(node)),
              list.length > MOST && `and ${list.length - MOST} more`,
            ),
        ),
      ),
    ),
    decided && decided.why !== data.summary && h('p.empty', `Last decided: ${decided.what}, ${decided.why}`),
  );
}
