// <steer-logs of="UID">: the log of a pod, or of all pods of a workload. It follows until the reader scrolls up.
import {lines, send} from './api.js';
import {clock, h, plural} from './dom.js';

const COLOURS = /\u001b\[[\d;?]*[A-Za-z]/g; // terminal escape sequences
const MOST = 500; // maximum number of lines; five times as many while scrolled up
const LOGS = 20; // the server's limit of concurrent logs

customElements.define(
  'steer-logs',
  class extends HTMLElement {
    connectedCallback() {
      this.filter = h('input', {type: 'search', placeholder: 'Filter', 'aria-label': 'Filter the log'});
      this.lines = h('div.lines', {tabindex: 0, role: 'log', 'aria-live': 'off', 'aria-label': 'Log'});
      this.more = h('button.button.strong.more', {hidden: '', type: 'button'});
      this.none = h('p.empty', 'No log output yet.');
      this.append(this.filter, this.lines, this.more, this.none);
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

    /** Reloads the logs when the pods or the time change. */
    refresh({pods, time, revision}) {
      const of = this.getAttribute('of');
      const own = pods.filter(pod => pod.node && (pod.uid === of || pod.workload.uid === of));
      const until = revision && time;
      const sign = [...own.flatMap(({uid, restarts}) => [uid, restarts]), until].join();
      if (sign === this.sign) return;
      const shown = [of, until].join();
      if (shown !== this.shown) {
        this.shown = shown;
        this.lines.replaceChildren();
        [this.last, this.fresh] = [{}, []];
        this.none.hidden = false;
      }
      this.sign = sign;
      const several = own.length > 1;
      const logs = own.flatMap(({uid, ns, name, containers}) =>
        containers.map(container => ({
          id: uid + container,
          path: `${ns}/${name}/${container}`,
          label: several ? name.slice(-5) : container,
        })),
      );
      this.read(logs.slice(0, LOGS), until);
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
