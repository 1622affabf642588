// <steer-map>: nodes and pods on one canvas. 10,000 pods are 10,000 rectangles, not elements.
import {h, plain, plural, round, sum} from './dom.js';
import {address, reserving, stateOf} from './parts.js';

const STRIP = 8; // height in px of the row below a node, for its pods without a CPU request
const MOVE = 700; // duration of a pod's move animation, in ms

/** Returns boxes with the given areas, in their order, in as many rows as make them near squares. */
export function tile(areas, {x, y, w, h}) {
  const add = (a, b) => a + b;
  const total = areas.reduce(add, 0);
  const rows = Array.from(
    {length: Math.max(1, Math.round(Math.sqrt((areas.length * Math.max(h, 1)) / Math.max(w, 1))))},
    () => [],
  );
  let before = 0;
  let top = y;
  for (const area of areas) {
    rows[Math.floor(((before + area / 2) / total) * rows.length)].push(area);
    before += area;
  }
  return rows.flatMap(row => {
    const part = row.reduce(add, 0);
    const height = (part / total) * h;
    let left = x;
    top += height;
    return row.map(area => {
      const width = (area / part) * w;
      left += width;
      return {x: left - width, y: top - height, w: width, h: height};
    });
  });
}

/** Shortens a name from its start, because the names of nodes usually differ at the end. */
function fit(pen, text, width) {
  let shown = plain(text);
  while (shown.length > 1 && pen.measureText(shown).width > width) shown = `…${shown.slice(2)}`;
  return shown;
}

const problemOf = ({lost, off, closed}) => (lost ? 'not ready' : off ? 'out of service' : closed ? 'cordoned' : '');

customElements.define(
  'steer-map',
  class extends HTMLElement {
    connectedCallback() {
      const help = 'Pods on their nodes. Use the arrow keys to move between pods, and Enter to open one.';
      this.canvas = h('canvas', {tabindex: 0, role: 'application', 'aria-label': help});
      this.tip = h('output', {hidden: ''});
      this.append(this.canvas, this.tip);
      const open = () => {
        if (this.chosen) location.hash = address('pod', this.chosen.pod.ns, this.chosen.pod.name);
      };
      const under =
        (x, y) =>
        ({box}) =>
          x > box.x && x < box.x + box.w && y > box.y && y < box.y + box.h;
      this.sizes = new ResizeObserver(() => this.world && this.refresh(this.world));
      this.sizes.observe(this);
      this.canvas.addEventListener('pointermove', event => this.choose(this.places.find(under(event.offsetX, event.offsetY))));
      this.canvas.addEventListener('pointerleave', () => this.choose());
      this.canvas.addEventListener('click', open);
      this.canvas.addEventListener('keydown', event => {
        if (event.key === 'Enter') open();
        const step = {ArrowRight: 1, ArrowLeft: -1}[event.key];
        const turn = {ArrowDown: 1, ArrowUp: -1}[event.key];
        if (!(step || turn) || !this.places.length) return;
        event.preventDefault();
        const at = this.places.indexOf(this.chosen);
        if (step) return this.choose(this.places.at((at + step) % this.places.length));
        // Up and down lead to the first pod of another node.
        const firsts = this.places.filter(({pod}, i) => pod.node !== this.places[i - 1]?.pod.node);
        const current = firsts.findLastIndex(place => this.places.indexOf(place) <= at);
        this.choose(firsts.at((current + turn) % firsts.length));
      });
      this.canvas.addEventListener('blur', () => this.choose());
    }

    disconnectedCallback() {
      this.sizes?.disconnect();
    }

    choose(place) {
      if (place === this.chosen) return;
      this.chosen = place;
      this.tip.hidden = !place;
      if (place) {
        const {pod, box} = place;
        const left = Math.max(0, Math.min(box.x, this.clientWidth - 220));
        this.tip.replaceChildren(
          h('b', pod.name),
          plain(`${stateOf(pod)}${pod.node ? ` on ${pod.node.name}` : ''} · ${round(pod.cpu)} CPU`),
        );
        this.tip.style.translate = `${left}px ${box.y + box.h + 6}px`;
      }
      this.draw();
    }

    /** Lays the map out again if anything that it shows has changed. */
    refresh(world) {
      if (!this.clientWidth) return;
      const {color} = getComputedStyle(this);
      const pods = world.pods.filter(({isReserved, state}) => isReserved || state === 'waits');
      let hash = 0;
      for (const {uid, state, nodeName, cpu} of pods)
        hash =
          (hash * 31 +
            uid.charCodeAt(2) * 7 +
            uid.charCodeAt(5) +
            cpu * 1000 +
            state.length * 131 +
            state.charCodeAt(0) +
            (nodeName?.length ?? 0)) %
          1e9;
      const nodes = world.nodes.map(node => node.name + problemOf(node) + node.cpu);
      const sign = [pods.length, hash, nodes, this.clientWidth, innerHeight, color].join();
      if (sign === this.sign) return;
      const still = matchMedia('(prefers-reduced-motion: reduce)').matches;
      Object.assign(this, {sign, world, begin: still ? -MOVE : performance.now()});
      this.lay(
        world.nodes,
        pods.filter(({node}) => !node),
      );
      this.canvas.setAttribute(
        'aria-label',
        `${plural(pods.length, 'pod')} on ${plural(world.nodes.length, 'node')}. ` +
          'Use the arrow keys to move between pods, and Enter to open one.',
      );
      this.draw();
    }

    /** Positions nodes and pods. A new pod moves in from where a pod of its workload was removed. */
    lay(nodes, pending) {
      const small = (this.small = this.hasAttribute('small'));
      const named = !small && nodes.length <= Math.max(12, this.clientWidth / 12);
      const head = named ? 20 : 0;
      const gap = named ? 8 : small ? 5 : 2;
      const top = pending.length && !small ? 40 : 0;
      const width = this.clientWidth;
      const height = small ? 190 : Math.max(420, innerHeight - 300, 3e5 / width, named ? (nodes.length * 12e3) / width : 0);
      const most = Math.max(1, ...nodes.map(({cpu}) => cpu)); // keeps small nodes visible
      const boxes = tile(
        nodes.map(({cpu}) => Math.max(cpu, most / 6)),
        {x: 0, y: top, w: width + gap, h: height - top},
      );
      this.frames = boxes.map(({x, y, w, h}, i) => ({node: nodes[i], named, x, y: y + head, w: w - gap, h: h - head - gap}));
      const wide = Math.min(80, (width - 64) / pending.length);
      this.places = top ? pending.map((pod, i) => ({pod, box: {x: 64 + i * wide, y: 0, w: wide * 0.95, h: 26}})) : [];
      for (const frame of this.frames) {
        const pods = reserving(frame.node.pods).sort((a, b) => b.cpu - a.cpu || (a.name < b.name ? -1 : 1));
        const [sized, unsized] = [pods.filter(({cpu}) => cpu > 0), pods.filter(({cpu}) => !cpu)];
        const strip = unsized.length ? Math.min(STRIP, frame.h / 5) : 0;
        frame.h -= strip;
        const {node, x, y, w, h} = frame;
        const filled = h * Math.min(1, sum(sized, 'cpu') / (node.cpu || 1));
        const boxes = tile(sized.map(({cpu}) => cpu), {x, y: y + h - filled, w, h: filled});
        boxes.forEach((box, i) => this.places.push({pod: sized[i], box}));
        const side = Math.min(STRIP * 2, w / unsized.length);
        unsized.forEach((pod, i) => this.places.push({pod, box: {x: x + i * side, y: y + h + 1, w: side, h: strip}}));
      }
      const old = this.known ?? new Map();
      this.known = new Map(this.places.map(place => [place.pod.uid, place]));
      const gone = [...old.values()].filter(({pod}) => !this.known.has(pod.uid));
      const left = new Map(gone.map(({pod, box}) => [pod.workload.uid, box]));
      for (const place of this.places) {
        place.from = old.get(place.pod.uid)?.box ?? left.get(place.pod.workload.uid) ?? place.box;
      }
      Object.assign(this.canvas, {width: width * devicePixelRatio, height: height * devicePixelRatio});
      this.canvas.style.height = `${height}px`;
      this.pen = this.canvas.getContext('2d');
      this.pen.scale(devicePixelRatio, devicePixelRatio);
    }

    draw() {
      const {pen, canvas, chosen, places} = this;
      const began = performance.now();
      const colors = {};
      const part = Math.min(1, (began - this.begin) / MOVE);
      const eased = 1 - (1 - part) ** 3;
      const resolve = color => {
        canvas.style.color = color;
        return getComputedStyle(canvas).color;
      };
      const fill = color => {
        pen.fillStyle = colors[color] ??= resolve(color);
      };
      const box = (x, y, w, h) => {
        if (w < 8) return pen.fillRect(x, y, w, h);
        pen.beginPath();
        pen.roundRect(x, y, w, h, 3);
        pen.fill();
      };
      pen.clearRect(0, 0, canvas.width, canvas.height);
      pen.font = `600 12px ${getComputedStyle(this).fontFamily}`;
      fill('var(--wait)');
      if (places[0] && !places[0].pod.node) pen.fillText('Pending', 0, 17);
      for (const {node, named, x, y, w, h} of this.frames) {
        const isDown = node.lost || node.off;
        const problem = problemOf(node);
        const full = problem ? `${node.name} is ${problem}` : node.name;
        fill(isDown ? 'var(--fail)' : node.closed ? 'var(--wait)' : 'var(--ink)');
        if (named) pen.fillText(fit(pen, pen.measureText(full).width > w ? node.name : full, w), x, y - 6);
        if (problem) box(x - 2, y - 2, w + 4, h + 4);
        fill(`color-mix(in srgb, ${isDown ? 'var(--fail) 25%' : 'var(--line) 70%'}, var(--paper))`);
        box(x, y, w, h);
        fill('var(--ink)');
        if (named && problem && pen.measureText(full).width > w) pen.fillText(problem, x + 4, y + 14, w - 8);
      }
      for (const place of places) {
        const {
          pod: {state, workload},
          from,
        } = place;
        const hollow = {waits: 'var(--wait)', lost: 'var(--lost)', starts: 'var(--sea)'}[state];
        const [x, y, w, h] = ['x', 'y', 'w', 'h'].map(key => from[key] + (place.box[key] - from[key]) * eased);
        const gap = Math.min(w, h) > 8 ? 1 : Math.min(w, h) / 20;
        const color = state === 'fails' ? 'var(--fail)' : `oklch(from var(--sea) l c ${workload.hue})`;
        pen.globalAlpha = chosen && chosen.pod.workload.uid !== workload.uid ? 0.35 : state === 'ends' ? 0.5 : 1;
        fill(place === chosen ? 'var(--ink)' : (hollow ?? color));
        box(x + gap, y + gap, w - 2 * gap, h - 2 * gap);
        if (w < 8 || h < 7) continue;
        fill('var(--sheet)');
        if (hollow) box(x + 3, y + 3, w - 6, h - 6);
        if (this.small || w < 40 || h < 18) continue;
        const name = plain(workload.name);
        if (pen.measureText(name).width + 14 > w) continue;
        fill(hollow ? 'var(--ink)' : 'var(--sheet)');
        pen.fillText(name, x + 8, y + Math.min(18, h / 2 + 4));
      }
      pen.globalAlpha = 1;
      if (part < 1) requestAnimationFrame(() => this.draw());
    }
  },
);
