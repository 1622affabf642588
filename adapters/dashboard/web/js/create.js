// <steer-create>: a form, its YAML, and the result of a dry run. The server writes the YAML, and applies it as `steer apply` does.
import {forget, runAction, send} from './api.js';
import {link} from './cluster.js';
import {h} from './dom.js';
import {mark, pageOf} from './parts.js';
import {user} from './sign-in.js';

const FIELDS = {
  name: 'Name',
  namespace: 'Namespace',
  image: 'Image',
  command: 'Command',
  replicas: 'Replicas',
  cpu: 'CPU request',
  memory: 'Memory request',
};
const PLACEHOLDERS = {image: 'None: run a process on the host', command: "The image's command, or an example server"};
const DELAY = 250; // ms between typing and the dry run

const defaultNamespace = () => user?.namespaces?.find(Boolean) ?? 'default';

/** The form's values, and the YAML if the user has edited it. Both survive a change of page. */
let draft;
const newDraft = () => ({fields: {name: 'hello', namespace: defaultNamespace(), replicas: '2', cpu: '50m', memory: '32Mi'}});

customElements.define(
  'steer-create',
  class extends HTMLElement {
    connectedCallback() {
      draft ??= newDraft();
      const plainText = {autocomplete: 'off', spellcheck: 'false'};
      const input = ([name, label]) =>
        h('label', label, h('input', {name, value: draft.fields[name], placeholder: PLACEHOLDERS[name], ...plainText}));
      this.fields = h('fieldset', Object.entries(FIELDS).map(input));
      this.reset = h('button.button', {type: 'button'}, 'Discard the YAML and use the form');
      this.answer = h('div.answer', {role: 'status'});
      this.button = h('button.button.strong', {disabled: ''}, 'Create');
      this.text = h('textarea', {'aria-label': 'YAML', spellcheck: 'false', rows: 24});
      this.text.value = draft.yaml ?? '';
      const form = h('form', this.fields, this.reset, this.answer, this.button);
      this.fields.addEventListener('input', ({target: {name, value}}) => this.change(() => (draft.fields[name] = value)));
      this.text.addEventListener('input', () => this.change(() => (draft.yaml = this.text.value)));
      this.reset.addEventListener('click', () => this.change(() => delete draft.yaml));
      form.addEventListener('submit', event => {
        event.preventDefault();
        if (!this.button.disabled) this.apply();
      });
      this.append(form, this.text);
      this.change(() => {});
    }

    /** Edits the draft, and schedules a dry run. */
    change(edit) {
      edit();
      this.fields.disabled = draft.yaml !== undefined;
      this.reset.hidden = !this.fields.disabled;
      this.button.disabled = true;
      this.request?.abort();
      const {signal} = (this.request = new AbortController());
      setTimeout(() => signal.aborted || this.check(signal), DELAY);
    }

    send(dry, output, signal) {
      const body = {action: 'apply', namespace: defaultNamespace(), manifests: this.text.value};
      return runAction(body, {dry, signal, print: line => output.push(line)});
    }

    async check(signal) {
      const output = [];
      try {
        if (draft.yaml === undefined) {
          this.text.value = await (await send('/manifest', {method: 'POST', body: draft.fields, signal})).text();
        }
        if (!user?.canWrite) throw Error('Your session is read-only.');
        const objects = await this.send(true, output, signal);
        if (signal.aborted) return;
        const overwrites = objects.some(({existed}) => existed);
        if (overwrites) this.say('waits', 'This changes objects that already exist', output);
        else this.say('ready', 'The server would accept this', output);
        this.button.textContent = overwrites ? 'Apply' : 'Create';
        this.button.disabled = document.documentElement.dataset.when !== 'now';
      } catch ({message}) {
        const title = link.lost ? 'The server is not responding' : 'The server would refuse this';
        if (!signal.aborted) this.say('fails', title, [...output, message]);
      }
    }

    say(state, title, lines) {
      this.answer.replaceChildren(h('b', mark(state), title), ...lines.map(line => h('p.quote', line)));
    }

    async apply() {
      const output = [];
      this.button.disabled = true;
      try {
        const objects = await this.send(false, output);
        draft = newDraft();
        location.hash = pageOf(objects.find(({namespace}) => namespace) ?? objects[0]);
      } catch ({message}) {
        this.say('fails', 'Not everything was applied', [...output, message]);
        this.button.disabled = false;
      }
      forget();
    }
  },
);
