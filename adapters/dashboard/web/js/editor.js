// <steer-yaml path="API PATH" secret fixed>: an object as YAML, and its editor. The server writes and parses the YAML.
import {forget, get, reasons, send} from './api.js';
import {diff} from './diff.js';
import {h, patch} from './dom.js';
import {exact, mark, section} from './parts.js';
import {user} from './sign-in.js';

const AGE = 3000; // ms until the object is read again
const VERSION = /^ {2}resourceVersion: .*$/m;

/** Unsaved edits by user and path: {base, text}. They survive a change of page and the end of a session. */
const drafts = new Map();
addEventListener('beforeunload', event => {
  if ([...drafts.values()].some(({base, text}) => base !== text)) event.preventDefault();
});

function decoded(base64) {
  const bytes = Uint8Array.from(atob(base64), sign => sign.charCodeAt());
  try {
    return new TextDecoder('utf-8', {fatal: true}).decode(bytes);
  } catch {
    return `(${bytes.length} bytes of binary data)`;
  }
}

const warningsOf = response =>
  [...(response.headers.get('Warning') ?? '').matchAll(/299 - "((?:[^"\\]|\\.)*)"/g)].map(
    ([, text]) => `Warning: ${text.replace(/\\(.)/g, '$1')}`,
  );

const pre = (label, ...children) => h('pre.yaml', {tabindex: 0, role: 'region', 'aria-label': label}, children);

customElements.define(
  'steer-yaml',
  class extends HTMLElement {
    connectedCallback() {
      this.bar = h('div.actions');
      this.status = h('div.answer', {role: 'status'});
      this.view = h('div');
      this.input = h('textarea', {'aria-label': 'YAML', spellcheck: 'false', wrap: 'off', rows: 28, hidden: ''});
      this.replaceChildren(this.bar, this.status, this.view, this.input);
      this.input.value = this.draft?.text ?? '';
      this.input.addEventListener('input', () => {
        this.draft.text = this.input.value;
        this.answer = undefined;
        this.draw();
      });
      // The second half of a double click on "Review changes" must not press "Save".
      this.bar.addEventListener(
        'click',
        ({target, detail}) => detail < 2 && target.dataset.step && this.run(target.dataset.step),
      );
    }

    get path() {
      return this.getAttribute('path');
    }

    get key() {
      return `${user?.user} ${this.path}`;
    }

    get draft() {
      return drafts.get(this.key);
    }

    /** Reads the object again if it is old, or if another time is shown. */
    refresh(world) {
      const query = `showValues=${!!this.showsValues}${exact(world)}`;
      this.world = world;
      if (query !== this.query) this.shown = undefined;
      if (!this.draft && (query !== this.query || performance.now() - this.readAt > AGE)) this.load(query);
      this.draw();
    }

    async load(query) {
      const request = {};
      Object.assign(this, {query, request, readAt: Infinity});
      let shown;
      try {
        const text = await (await send(`/yaml${this.path}?${query}`)).text();
        shown = {text, values: this.showsValues && (await get(`${this.path}?${query}`)).data};
      } catch (error) {
        shown = {error};
      }
      if (request !== this.request) return;
      Object.assign(this, {shown, readAt: performance.now()});
      this.draw();
    }

    async current() {
      return (await send(`/yaml${this.path}?showValues=true`)).text();
    }

    put(body, dry) {
      const query = `showValues=true&fieldManager=dashboard&fieldValidation=Strict${dry ? '&dryRun=All' : ''}`;
      return send(`/yaml${this.path}?${query}`, {method: 'PUT', body, type: 'application/yaml'});
    }

    /** Runs the method of a button, and shows its answer: {state, title, lines, changes, reviewed, next}. */
    async run(step) {
      if (this.busy) return;
      this.busy = this.input.readOnly = true;
      this.draw();
      try {
        this.answer = await this[step]();
      } catch ({code, message}) {
        const title = code ? 'The server refused this' : 'The server is not responding';
        this.answer = {state: 'fails', title, lines: reasons(message)};
        if (code === 409 && this.draft) {
          const lines = [message, 'Your edit is kept. Merge it with the current version, then review the result.'];
          this.answer = {state: 'waits', title: 'Conflict: the object has changed on the server', lines, next: 'rebase'};
        }
      }
      this.busy = this.input.readOnly = false;
      this.refresh(this.world);
      if (step === 'edit') this.input.focus();
    }

    toggle() {
      this.showsValues = !this.showsValues;
    }

    async edit() {
      this.input.value = await this.current();
      this.input.setSelectionRange(0, 0);
      drafts.set(this.key, {base: this.input.value, text: this.input.value});
    }

    /** Compares the stored object with the result of a dry run, which includes defaults and admission. */
    async review() {
      const before = await this.current();
      const response = await this.put(this.draft.text, true);
      // Saving sends this result with the version that it is compared to, so any change after the review is a conflict.
      const reviewed = (await response.text()).replace(VERSION, line => VERSION.exec(before)?.[0] ?? line);
      const changes = diff(before, reviewed);
      const lines = warningsOf(response);
      if (!changes.length) return {state: 'done', title: 'No changes to save', lines};
      const title = 'The dry run succeeded. Saving makes these changes';
      return {state: 'ready', title, lines, changes, reviewed, next: 'save'};
    }

    async rebase() {
      const current = await this.current();
      const body = {base: this.draft.base, edited: this.draft.text, current};
      const {text, conflicts} = await get('/merge', {method: 'POST', body});
      this.input.value = text;
      drafts.set(this.key, {base: current, text});
      const answer = await this.review();
      if (conflicts.length) answer.lines.push(`Changed on both sides, and your version was kept: ${conflicts.join(', ')}.`);
      return answer;
    }

    async save() {
      const lines = warningsOf(await this.put(this.answer.reviewed, false));
      this.discard();
      forget();
      return {state: 'ready', title: 'Saved', lines};
    }

    discard() {
      drafts.delete(this.key);
      this.input.value = '';
      this.query = undefined;
    }

    buttons() {
      const isLive = document.documentElement.dataset.when === 'now';
      const isSecret = this.hasAttribute('secret');
      // A disabled button would lose the keyboard focus.
      const button = (spec, step, text, disabled) =>
        h(spec, {'data-step': step, disabled: disabled && '', 'aria-disabled': !!this.busy && 'true'}, text);
      if (this.draft) {
        const step = this.answer?.next ?? 'review';
        const text = {review: 'Review changes', rebase: 'Merge with the current version', save: 'Save'}[step];
        return [button('button.button.strong', step, text, !isLive), button('button.button', 'discard', 'Discard', false)];
      }
      const mayEdit = user?.canWrite && !this.hasAttribute('fixed') && !this.shown?.error;
      return [
        mayEdit && button('button.button', 'edit', isSecret ? 'Show values and edit' : 'Edit', !isLive),
        isSecret && button('button.button', 'toggle', this.showsValues ? 'Hide values' : 'Show values', false),
      ];
    }

    content() {
      if (this.draft) {
        return [
          this.answer?.changes && pre('Changes', this.answer.changes),
          this.hasAttribute('secret') && h('p.empty', 'Values under data are base64. Add stringData to set them as plain text.'),
        ];
      }
      const {text, values, error} = this.shown ?? {};
      if (!text) return h('p.empty', error?.message ?? 'Loading…');
      const value = ([key, base64]) => [h('dt', key), h('dd', decoded(base64 ?? ''))];
      return [pre('YAML', text), values && section('Decoded values', h('dl.values', Object.entries(values).map(value)))];
    }

    draw() {
      const {answer, shown, draft} = this;
      patch(this.bar, h('div.actions', this.buttons()));
      this.input.hidden = !draft;
      // The elements of a diff can be placed only once.
      if (this.drawn && this.drawn.answer === answer && this.drawn.shown === shown && this.drawn.draft === draft) return;
      const isNew = this.drawn?.answer !== answer;
      this.drawn = {answer, shown, draft};
      if (isNew) {
        const said = answer ? [h('b', mark(answer.state), answer.title), ...answer.lines.map(line => h('p', line))] : [];
        this.status.replaceChildren(...said);
      }
      if (draft) this.view.replaceChildren(h('div', this.content()));
      else patch(this.view, h('div', this.content()));
    }
  },
);
