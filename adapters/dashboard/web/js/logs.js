// <steer-logs selection="JSON">: the merged logs of some pods, including earlier runs and deleted pods. The server searches
// and masks them. The JSON is {ns, owners, pods, since, until}: see `logs`.
import {lines, send} from './api.js';
import {capital, clock, count, h, patch, withoutColours} from './dom.js';

const FOLLOWED_LINES = 500; // the lines that stay while new ones arrive
const MOST_LINES = 10000; // after loading earlier lines
const FLUSH_INTERVAL = 100; // ms in which new lines are collected
const SEARCH_DELAY = 250; // ms
const RELOAD_INTERVAL = 1000; // ms between two reloads while pods change. It doubles while the log keeps breaking off
const MAX_RELOAD_INTERVAL = 30e3;

const idOf = ({kind, name}) => `${kind}/${name}`;

/** Returns an object's controller, the controller's controller, and so on. */
const ancestors = (world, {owner}) => (owner ? [owner, ...ancestors(world, world.owners.get(owner.uid) ?? {})] : []);

/** Returns the IDs under which nodes record the pods of some workloads. A Deployment's ID covers its ReplicaSets. */
export function ownerIds(world, workloads) {
  const uids = new Set(workloads.map(({uid}) => uid));
  const isBelow = item => item.owner?.kind !== 'Deployment' && ancestors(world, item).some(({uid}) => uids.has(uid));
  return [...workloads, ...[...world.owners.values()].filter(isBelow)].map(idOf);
}

/** Shows the logs of the named `pods`, and of all pods of the `owners` (KIND/NAME), optionally within a period. */
export const logs = (world, {ns, owners = [], pods = [], since, until = Infinity}) => {
  const end = Math.min(until, world.revision ? world.time : Infinity);
  const selection = {ns, owners: [...new Set(owners)].sort(), pods, since, until: Number.isFinite(end) ? end : undefined};
  return h('steer-logs', {selection: JSON.stringify(selection)});
};

const runId = ({uid, container, attempt}) => JSON.stringify({uid, container, attempt});
const iso = time => time && new Date(time).toISOString();

customElements.define(
  'steer-logs',
  class extends HTMLElement {
    connectedCallback() {
      const button = (text, onClick) => Object.assign(h('button.button', {type: 'button'}, text), {onclick: onClick});
      this.container = h('select', {'aria-label': 'Container'}, h('option', {value: ''}, 'All containers'));
      this.run = h('select', {'aria-label': 'Run'}, h('option', {value: ''}, 'All runs'));
      this.search = h('input', {type: 'search', placeholder: 'Search the whole log', 'aria-label': 'Search the whole log'});
      this.toggle = button('Pause', () => (this.isPaused ? this.load() : this.pause()));
      this.earlier = button('Load earlier lines', () => this.loadEarlier());
      this.lines = h('div.lines', {tabindex: 0, role: 'log', 'aria-live': 'off', 'aria-label': 'Log'});
      this.status = h('p.empty', {role: 'status'}, 'Loading…');
      this.earlier.hidden = true;
      const download = button('Download', () => this.download());
      const controls = h('div.actions', this.container, this.run, this.search, this.toggle, download, this.earlier);
      this.append(controls, this.lines, this.status);
      Object.assign(this, {pending: [], gaps: [], reloadInterval: RELOAD_INTERVAL});
      this.container.addEventListener('change', () => {
        this.run.value = '';
        this.load();
      });
      this.run.addEventListener('change', () => this.load());
      this.search.addEventListener('input', () => this.loadAfter(SEARCH_DELAY));
      this.lines.addEventListener('scroll', () => this.isScrolledUp && this.pause());
      // A browser has few connections for all its tabs.
      this.onHidden = () => {
        if (!document.hidden || this.isPaused) return;
        this.stop();
        this.state = undefined;
      };
      document.addEventListener('visibilitychange', this.onHidden);
    }

    disconnectedCallback() {
      document.removeEventListener('visibilitychange', this.onHidden);
      this.stop();
    }

    /** Reloads the log when its period changes, or when containers start or stop while it is being followed. */
    refresh(world) {
      const selection = JSON.parse(this.getAttribute('selection'));
      const {ns, owners, pods, since, until} = selection;
      const isSelected = pod => pods.includes(pod.name) || ancestors(world, pod).some(owner => owners.includes(idOf(owner)));
      const live = world.pods.filter(pod => pod.ns === ns && isSelected(pod));
      const state = JSON.stringify([owners, pods, !until && live.map(({uid, restarts, containers}) => [uid, restarts, containers])]);
      const isOtherPeriod = !this.selection || since !== this.selection.since || until !== this.selection.until;
      Object.assign(this, {selection, live});
      if (isOtherPeriod) this.loadAfter(this.state ? SEARCH_DELAY : 0);
      else if (state !== this.state && !this.isPaused && (!this.timer || this.isWaitingToReconnect)) this.loadAfter(RELOAD_INTERVAL);
      this.state = state;
    }

    sources(isWanted) {
      return this.live.flatMap(pod => pod.containers.filter(isWanted).map(({name}) => ({pod: pod.name, container: name})));
    }

    get query() {
      const {ns, owners, pods, since, until} = this.selection;
      const choice = {container: this.container.value, run: JSON.parse(this.run.value || null), search: this.search.value};
      return {namespace: ns, owners, pods, since: iso(since), until: iso(until), live: this.sources(() => true), ...choice};
    }

    /** Returns the running containers that can add lines to the log. */
    get followed() {
      const {run} = this.query;
      const running = this.selection.until ? [] : this.sources(({isRunning}) => isRunning);
      if (!run) return running;
      const latest = this.runs.findLast(({uid, container}) => uid === run.uid && container === run.container);
      const pod = this.live.find(({uid}) => uid === run.uid);
      return running.filter(source => latest?.attempt === run.attempt && source.pod === pod?.name && source.container === run.container);
    }

    get isScrolledUp() {
      const {scrollHeight, scrollTop, clientHeight} = this.lines;
      return scrollTop < this.followedTop - 8 && scrollHeight - scrollTop - clientHeight > 24;
    }

    stop() {
      this.request?.abort();
      clearTimeout(this.timer);
      clearTimeout(this.flushTimer);
      Object.assign(this, {timer: 0, flushTimer: 0, pending: [], isWaitingToReconnect: false});
    }

    /** Stops adding and removing lines, so that the text stays still. */
    pause() {
      if (this.isPaused) return;
      this.stop();
      this.isPaused = true;
      this.toggle.textContent = 'Follow';
    }

    loadAfter(delay) {
      clearTimeout(this.timer);
      this.isWaitingToReconnect = false;
      this.timer = setTimeout(() => this.load(), delay);
    }

    /** Cancels the current request, and returns the signal for the next one. */
    restart() {
      this.stop();
      this.request = new AbortController();
      return this.request.signal;
    }

    /** Yields the frames of the server's response. */
    async *read(body, signal) {
      try {
        for await (const piece of lines(await send('/logs', {method: 'POST', body, signal}))) {
          for (const line of piece) if (!signal.aborted) yield JSON.parse(line);
        }
      } catch (error) {
        if (!signal.aborted) this.status.textContent = `The log could not be read: ${error.message}`;
      }
    }

    /** Shows the end of the log, and follows it. */
    async load() {
      const follow = this.followed;
      const began = performance.now();
      this.isPaused = false;
      this.toggle.textContent = 'Pause';
      this.toggle.hidden = !!this.selection.until;
      const signal = this.restart();
      let isRead = false;
      for await (const frame of this.read({query: this.query, follow}, signal)) {
        if (isRead) this.collect(frame.lines);
        else this.showHead(frame);
        isRead = true;
      }
      if (signal.aborted || this.timer || (isRead && !follow.length)) return;
      this.reloadInterval = performance.now() - began > MAX_RELOAD_INTERVAL ? RELOAD_INTERVAL : this.reloadInterval;
      this.loadAfter(this.reloadInterval);
      this.isWaitingToReconnect = true;
      this.reloadInterval = Math.min(MAX_RELOAD_INTERVAL, this.reloadInterval * 2);
    }

    showHead({runs, omittedRuns, gaps, hasEarlier, lines}) {
      const sources = [...runs, ...this.query.live];
      const containers = [...new Set(sources.map(({container}) => container))].sort();
      Object.assign(this, {runs, gaps, hasEarlier});
      if (omittedRuns) this.gaps.push(`the list of runs leaves out the oldest ${count(omittedRuns)}`);
      this.showsPods = new Set(sources.map(({pod}) => pod)).size > 1;
      this.showsContainers = containers.length > 1;
      const offered = runs.filter(({container}) => [container, ''].includes(this.container.value)).reverse();
      const nameOf = run => `${this.labelOf(run)} run ${run.attempt + 1}, ${new Date(run.first).toLocaleString('en-GB')}`.trim();
      this.setOptions(this.container, containers.map(name => [name, name]));
      this.setOptions(this.run, offered.map(run => [runId(run), capital(nameOf(run))]));
      this.lines.replaceChildren(...lines.map(line => this.element(line)));
      this.scrollToEnd();
    }

    /** Replaces all options but the first, and keeps the chosen one even if it is no longer offered. */
    setOptions(select, options) {
      const {value, selectedOptions: [chosen], options: [all]} = select;
      if (value && !options.some(([other]) => other === value)) options.push([value, chosen.textContent]);
      const fresh = select.cloneNode();
      fresh.append(all.cloneNode(true), ...options.map(([value, text]) => h('option', {value}, text)));
      patch(select, fresh);
      select.value = value;
    }

    labelOf({pod, container}) {
      return [this.showsPods && pod, this.showsContainers && container].filter(Boolean).join('/');
    }

    element(line) {
      const text = withoutColours(line.text);
      const label = this.labelOf(line);
      return h(
        'p',
        {'data-bad': /\b(error|fatal|panic)/i.test(text) && ''},
        h('time', {datetime: line.time, title: line.time}, clock(line.time, 8)),
        label && h('span', label),
        text,
        line.omittedBytes > 0 && h('small', ` … ${count(line.omittedBytes)} more bytes: download the log to see them`),
      );
    }

    /** Adds new lines in batches. A busy log can replace all lines between two of them. */
    collect(lines) {
      this.pending = this.pending.concat(lines);
      this.flushTimer ||= setTimeout(() => {
        if (this.isScrolledUp) return this.pause();
        const fresh = this.pending.sort((a, b) => (a.time < b.time ? -1 : +(a.time > b.time)));
        Object.assign(this, {pending: [], flushTimer: 0});
        this.hasEarlier ||= this.lines.children.length + fresh.length > FOLLOWED_LINES;
        this.lines.append(...fresh.slice(-FOLLOWED_LINES).map(line => this.element(line)));
        while (this.lines.children.length > FOLLOWED_LINES) this.lines.firstChild.remove();
        this.scrollToEnd();
      }, FLUSH_INTERVAL);
    }

    scrollToEnd() {
      this.showStatus();
      this.lines.scrollTop = this.lines.scrollHeight;
      this.followedTop = this.lines.scrollTop;
    }

    showStatus() {
      const shown = this.lines.children.length;
      const isFull = this.hasEarlier && shown >= MOST_LINES;
      this.earlier.hidden = !this.hasEarlier || isFull;
      const sentences = [
        !shown && (this.search.value ? 'no line matches' : 'no log output'),
        isFull && `only ${count(MOST_LINES)} lines fit here: search or download the log to see earlier ones`,
        ...this.gaps,
      ];
      const text = sentences.filter(Boolean).map(sentence => `${capital(sentence)}.`).join(' ');
      if (this.status.textContent !== text) this.status.textContent = text;
    }

    async loadEarlier() {
      this.pause();
      // Several lines can have the same time.
      const times = [...this.lines.children].map(line => line.firstChild.dateTime);
      const [until] = times;
      const skip = times.filter(time => time <= until).length;
      for await (const {lines, hasEarlier, gaps} of this.read({query: {...this.query, until}, skip}, this.restart())) {
        const {scrollHeight, scrollTop} = this.lines;
        this.lines.prepend(...lines.map(line => this.element(line)));
        this.lines.scrollTop = scrollTop + this.lines.scrollHeight - scrollHeight;
        Object.assign(this, {hasEarlier, gaps});
        this.showStatus();
      }
    }

    async download() {
      const {ns, owners, pods} = this.selection;
      const names = [...owners, ...pods];
      try {
        this.status.textContent = 'Downloading…';
        const href = URL.createObjectURL(await (await send('/logs/download', {method: 'POST', body: this.query})).blob());
        h('a', {href, download: `${names.length === 1 ? names[0].split('/').at(-1) : ns}.log`}).click();
        setTimeout(() => URL.revokeObjectURL(href), 60e3);
        this.showStatus();
      } catch ({message}) {
        this.status.textContent = `The log could not be downloaded: ${message}`;
      }
    }
  },
);
