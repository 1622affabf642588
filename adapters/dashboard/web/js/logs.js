// <steer-logs of="UID …">: the log of a pod, or of all pods of some workloads. It follows until the reader scrolls up.
// <steer-logs retained="JSON">: the logs that the nodes retain for a period, including those of deleted pods. The JSON
// is {ns, owners, pod, since, until}, and selects the pods of the `owners` (KIND/NAME) as well as the named `pod`.
import {get, lines, send} from './api.js';
import {bytesOf, clock, h, plural} from './dom.js';

const COLOURS = /\u001b\[[\d;?]*[A-Za-z]/g; // terminal escape sequences
const MOST = 500; // maximum number of lines; five times as many while scrolled up
const LOGS = 20; // the server's limit of concurrent logs
const RETAINED_INTERVAL = 5000; // ms between two reads of a period that has not ended
const MOST_PAGES = 8; // pages of 256 KiB that are read from one run

/** Returns the last lines of a container run in a period. */
async function linesOfRun(path, {pod, node, uid, container, attempt}, options, signal) {
  const query = new URLSearchParams({node, uid, container, attempt, timestamps: true, hideSecrets: true, ...options});
  const decoder = new TextDecoder();
  let text = '';
  for (let pages = 0; pages < MOST_PAGES; pages++) {
    const page = await get(`${path}/${encodeURIComponent(pod)}?${query}`, {signal});
    text += decoder.decode(bytesOf(page.text), {stream: true});
    if (!page.continue) break;
    query.set('continue', page.continue);
  }
  return text.split('\n').filter(Boolean);
}

customElements.define(
  'steer-logs',
  class extends HTMLElement {
    connectedCallback() {
      this.filter = h('input', {type: 'search', placeholder: 'Filter', 'aria-label': 'Filter the log'});
      this.lines = h('div.lines', {tabindex: 0, role: 'log', 'aria-live': 'off', 'aria-label': 'Log'});
      this.more = h('button.button.strong.more', {hidden: '', type: 'button'});
      this.none = h('p.empty', 'No log output yet.');
      this.gaps = h('p.empty', {hidden: ''});
      this.append(this.filter, this.lines, this.more, this.none, this.gaps);
      this.filter.addEventListener('input', () => this.sift(this.lines.children));
      this.more.addEventListener('click', () => this.follow());
      this.lines.addEventListener('scroll', () => this.ended && this.follow());
      // A browser has few connections for all its tabs.
      this.leave = () => document.hidden && this.pause();
      document.addEventListener('visibilitychange', this.leave);
    }

    disconnectedCallback() {
      document.removeEventListener('visibilitychange', this.leave);
      this.pause();
    }

    /** Stops reading until the next refresh. */
    pause() {
      this.stream?.abort();
      this.sign = undefined;
    }

    get ended() {
      return this.lines.scrollHeight - this.lines.scrollTop - this.lines.clientHeight < 24;
    }

    follow() {
      this.lines.scrollTop = this.lines.scrollHeight;
      this.unread = 0;
      this.more.hidden = true;
    }

    sift(lines) {
      for (const line of lines) line.hidden = !line.textContent.toLowerCase().includes(this.filter.value.toLowerCase());
    }

    /** Empties the log if it shows another subject. */
    show(subject, placeholder) {
      if (subject === this.shown) return;
      this.shown = subject;
      this.lines.replaceChildren();
      [this.last, this.fresh] = [{}, []];
      this.none.textContent = placeholder;
      this.none.hidden = false;
    }

    /** Explains why lines are missing. */
    sayGaps(...sentences) {
      this.gaps.textContent = sentences.filter(Boolean).join(' ');
      this.gaps.hidden = !this.gaps.textContent;
    }

    /** Reloads the logs when the pods or the time change. */
    refresh({pods, time, revision}) {
      if (this.hasAttribute('retained')) return this.refreshRetained(this.getAttribute('retained'));
      const of = this.getAttribute('of');
      const uids = new Set(of.split(' '));
      const own = pods.filter(pod => pod.node && (uids.has(pod.uid) || uids.has(pod.workload.uid)));
      const until = revision && time;
      const sign = [...own.flatMap(({uid, restarts}) => [uid, restarts]), until].join();
      if (sign === this.sign) return;
      this.show([of, until].join(), 'No log output yet.');
      this.sign = sign;
      const several = own.length > 1;
      const logs = own.flatMap(({uid, ns, name, containers}) =>
        containers.map(container => ({
          id: uid + container,
          path: `${ns}/${name}/${container}`,
          label: uids.size > 1 ? name : several ? name.slice(-5) : container,
        })),
      );
      this.sayGaps(logs.length > LOGS && `Showing ${LOGS} of ${logs.length} containers.`);
      this.read(logs.slice(0, LOGS), until);
    }

    refreshRetained(selection) {
      if (selection === this.sign) return;
      this.sign = selection;
      this.show(selection, 'Loading…');
      this.readRetained(JSON.parse(selection), new Map());
    }

    /** Reads the runs whose size differs from that in `sizes`, and repeats this until the period has ended. */
    async readRetained(selection, sizes) {
      this.stream?.abort();
      const {signal} = (this.stream = new AbortController());
      const {ns, owners, pod, since, until} = selection;
      const path = `/apis/steersman.io/v1/namespaces/${encodeURIComponent(ns)}/logs`;
      const period = {sinceTime: new Date(since).toISOString(), ...(until && {untilTime: new Date(until).toISOString()})};
      const isSelected = run => run.pod === pod || run.owners.some(owner => owners.includes(owner));
      let isComplete = false;
      try {
        const list = await get(`${path}?sinceTime=${period.sinceTime}`, {signal});
        const all = list.runs.filter(run => isSelected(run) && run.bytes > 0 && !(until && Date.parse(run.first) > until));
        const runs = all.slice(-LOGS);
        const tailLines = Math.floor(MOST / (runs.length || 1));
        const fresh = [];
        const unread = [];
        for (const run of runs) {
          const log = {id: [run.uid, run.container, run.attempt].join(), path: `${run.pod}/${run.container}`, label: run.pod};
          if (sizes.get(log.id) === run.bytes) continue;
          try {
            const texts = await linesOfRun(path, run, {...period, tailLines}, signal);
            fresh.push(...texts.map(text => [log, text]));
            sizes.set(log.id, run.bytes);
          } catch (error) {
            if (signal.aborted) throw error;
            unread.push(run.pod);
          }
        }
        if (signal.aborted) return;
        const added = fresh.map(([log, text]) => this.line(log, text, true)).filter(Boolean);
        if (added.length) this.add(added);
        else this.none.textContent = 'The nodes have no log lines from this period.';
        const nodes = [...list.silentNodes, ...list.outdatedNodes];
        this.sayGaps(
          all.length > LOGS && `Showing the newest ${LOGS} of ${all.length} container runs.`,
          list.omitted > 0 && 'The oldest container runs are omitted.',
          nodes.length > 0 && `Logs from these nodes are missing: ${nodes.join(', ')}.`,
          unread.length > 0 && `Logs from these pods could not be read: ${unread.join(', ')}.`,
        );
        isComplete = until && Date.parse(list.now) > until && !unread.length && !list.silentNodes.length;
      } catch (error) {
        if (signal.aborted) return;
        this.none.textContent = `The logs could not be read: ${error.message}`;
        isComplete = error.code === 403 || error.code === 404;
      }
      if (!isComplete) setTimeout(() => signal.aborted || this.readRetained(selection, sizes), RETAINED_INTERVAL);
    }

    async read(logs, until) {
      this.stream?.abort();
      const stream = (this.stream = new AbortController());
      const words = until
        ? {sinceTime: new Date(until - 6e5).toISOString()}
        : {follow: 'true', tailLines: Math.max(20, Math.round(MOST / (logs.length || 1)))};
      const query = new URLSearchParams(words);
      for (const {path} of logs) query.append('pod', path);
      if (!logs.length) return;
      try {
        const response = await send(`/logs?${query}`, {signal: stream.signal});
        for await (const piece of lines(response)) {
          const fresh = piece
            .filter(Boolean)
            .map(line => JSON.parse(line))
            .filter(([, text]) => text !== null)
            .map(([number, text]) => this.line(logs[number], text, logs.length > 1, until))
            .filter(Boolean);
          if (fresh.length) this.add(fresh);
        }
      } catch (error) {
        if (!stream.signal.aborted && error.code) this.none.textContent = error.message;
      }
      // An interrupted log resumes when the server is reachable again.
      if (!stream.signal.aborted && !until) setTimeout(() => stream === this.stream && this.isConnected && this.read(logs), 2000);
    }

    line({id, path, label}, text, named, until) {
      const space = text.indexOf(' ');
      const stamp = text.slice(0, space);
      const time = Date.parse(stamp);
      // After a reconnect, the log repeats lines that are already shown.
      if (stamp <= (this.last[id] ?? '') || (until && time > until)) return null;
      this.last[id] = stamp;
      const said = text.slice(space + 1).replace(COLOURS, '');
      const line = h(
        'p',
        {'data-bad': /\b(error|fatal|panic)/i.test(said) && ''},
        h('time', clock(time, 8)),
        named && h('span', {title: path}, label),
        said,
      );
      return Object.assign(line, {stamp});
    }

    /** Sorts each batch by time, since the logs of several pods arrive one after the other at first. */
    add(fresh) {
      this.fresh = [...(this.fresh ?? []), ...fresh];
      this.flush ??= setTimeout(() => {
        const lines = this.fresh.sort((a, b) => (a.stamp < b.stamp ? -1 : a.stamp > b.stamp ? 1 : 0));
        [this.fresh, this.flush] = [];
        this.put(lines);
      }, 60);
    }

    put(fresh) {
      this.none.hidden = true;
      const follows = this.ended;
      this.sift(fresh);
      this.lines.append(...fresh);
      while (this.lines.children.length > (follows ? MOST : MOST * 5)) this.lines.firstChild.remove();
      if (follows) return this.follow();
      this.unread = (this.unread ?? 0) + fresh.length;
      this.more.hidden = !this.unread;
      this.more.textContent = `${plural(this.unread, 'new line')} ↓`;
    }
  },
);
