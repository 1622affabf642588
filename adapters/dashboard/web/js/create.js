// <steer-create>: a form, its YAML, and the result of a server-side dry run.
import {forget, get, reasons, send} from './api.js';
import {link} from './cluster.js';
import {h, plural} from './dom.js';
import {unplaced} from './findings.js';
import {mark, pageOf} from './parts.js';
import {user} from './sign-in.js';

const FIELDS = {
  name: 'Name',
  image: 'Image',
  command: 'Command',
  replicas: 'Replicas',
  cpu: 'CPU request',
  memory: 'Memory request',
};
/** The example needs no registry, because it runs on the host. Entering an image removes this line. */
const ON_HOST = '      runtimeClassName: process # runs on the host, without isolation\n';
const EXAMPLE = `apiVersion: apps/v1
kind: Deployment
metadata:
  name: hello
spec:
  replicas: 2
  selector:
    matchLabels: {app: hello}
  template:
    metadata:
      labels: {app: hello}
    spec:
${ON_HOST}      containers:
        - name: main
          command: [steer, example, http, --port, "8080"]
          resources:
            requests: {cpu: 50m, memory: 32Mi}
`;
const PAUSE = 250; // debounce of the dry run, in ms

/** A YAML scalar, quoted or not, up to its delimiter. */
const SCALAR = '("(?:[^"\\\\\\n]|\\\\.)*"|[^,}\\n#]*?)(?=\\s*(?:[,}\\n#]|$))';
const quoted = text => (/^[\w./:@-]*$/.test(text) ? text : JSON.stringify(text));

/** Matches the first value of a YAML field. Captures the prefix and the value. */
const place = name => (name === 'command' ? /(\bcommand: *\[)([^\]\n]*)/ : new RegExp(`(^|[\\s{,-])(${name}: *)${SCALAR}`, 'm'));
const value = (name, text) => (place(name).exec(text)?.at(-1) ?? '').replace(/^["']|["']$/g, '');
const words = text =>
  text
    .trim()
    .split(/[\s,]+/)
    .filter(Boolean)
    .map(word => (/^-?[\d.]+$|^(true|false|null|yes|no)$/i.test(word) ? JSON.stringify(word) : quoted(word)))
    .join(', ');

/** Splits a text into its objects: documents of YAML, or JSON. */
const documents = text =>
  text
    .replace(/^\ufeff/, '')
    .replaceAll('\r\n', '\n')
    .split(/^---.*$/m)
    .filter(part => /^[^#\s]/m.test(part));

/** Returns a field at the top of a document, or one level below. */
function field(text, path) {
  if (text.trimStart().startsWith('{')) return path.reduce((value, key) => value?.[key], JSON.parse(text));
  const [first, second] = path;
  const line = new RegExp(`^${first}: *(.*)$`, 'm').exec(text);
  if (!line) return undefined;
  const scalar = text =>
    text
      ?.replace(/\s+#.*$/, '')
      .trim()
      .replace(/^["']|["']$/g, '') || undefined;
  if (!second) return scalar(line[1]);
  if (line[1].trim().startsWith('{')) return scalar(new RegExp(`[{,]\\s*${second}: *([^,}]*)`).exec(line[1])?.[1]);
  const block = /^(?:[ \t]+.*\n?|\n)*/.exec(text.slice(line.index + line[0].length + 1))[0];
  const indent = /^\s*/.exec(block)[0];
  return scalar(new RegExp(`^${indent}${second}: *(.*)$`, 'm').exec(block)?.[1]);
}

/** Returns the path at which an object is created. */
async function collection(text) {
  const [version, kind] = [field(text, ['apiVersion']), field(text, ['kind'])];
  if (!version || !kind) throw Error(`${version ? 'kind' : 'apiVersion'}: Required value`);
  const root = version.includes('/') ? `/apis/${version}` : `/api/${version}`;
  const found = (await get(root)).resources.find(resource => resource.kind === kind && !resource.name.includes('/'));
  if (!found) throw Error(`kind: ${version} has no "${kind}"`);
  const ns = field(text, ['metadata', 'namespace']) ?? 'default';
  return `${root}/${found.namespaced ? `namespaces/${encodeURIComponent(ns)}/` : ''}${found.name}`;
}

/** Creates the objects in a text, and returns the server's responses. */
async function create(text, dry) {
  const made = [];
  const parts = documents(text);
  if (!parts.length) throw Error('There is nothing to create yet.');
  for (const part of parts) {
    const type = part.trimStart().startsWith('{') ? 'application/json' : 'application/yaml';
    const path = `${await collection(part)}?fieldManager=dashboard&fieldValidation=Strict${dry ? '&dryRun=All&placement=true' : ''}`;
    made.push(await (await send(path, {method: 'POST', body: part, type})).json());
  }
  return made;
}

/** Describes the dry-run result of an object, and where its pods would run. */
function foreseen({kind, metadata: {name, namespace, annotations}}) {
  const pods = JSON.parse(annotations?.['steersman.io/placement'] ?? '[]');
  const places = Map.groupBy(pods, ({node, why}) => (node ? `run on ${node}` : `stay pending: ${unplaced(why)}`));
  return [
    `${kind} ${name} in ${namespace ?? 'the cluster'}`,
    ...[...places].map(([place, list]) => `${plural(list.length, 'pod')} would ${place}`),
  ];
}

customElements.define(
  'steer-create',
  class extends HTMLElement {
    connectedCallback() {
      const input = ([name, label]) => h('label', label, h('input', {name, autocomplete: 'off', spellcheck: 'false'}));
      this.answer = h('div.answer', {role: 'status'});
      this.button = h('button.button.strong', {disabled: ''}, 'Create');
      this.form = h('form', Object.entries(FIELDS).map(input), this.answer, this.button);
      this.text = h('textarea', {'aria-label': 'YAML', spellcheck: 'false', rows: 24});
      this.text.value = EXAMPLE;
      this.text.addEventListener('input', () => this.fill());
      this.form.addEventListener('input', ({target: {name, value}}) => this.write(name, value));
      this.form.addEventListener('submit', event => {
        event.preventDefault();
        this.make();
      });
      this.append(this.form, this.text);
      this.fill();
    }

    /** Updates the form from the YAML. */
    fill() {
      for (const name of Object.keys(FIELDS)) {
        const {
          elements: {[name]: input},
        } = this.form;
        input.value =
          name === 'command'
            ? value(name, this.text.value).replaceAll(/,\s*/g, ' ').replaceAll('"', '')
            : value(name, this.text.value);
        input.disabled = !place(name).test(this.text.value) && name !== 'image';
      }
      this.look();
    }

    /** Updates the YAML from the form. */
    write(name, value) {
      let text = this.text.value;
      const put = (_, ...groups) =>
        groups.slice(0, name === 'command' ? 1 : 2).join('') + (name === 'command' ? words(value) : quoted(value));
      if (name === 'image') text = text.replace(ON_HOST, '');
      if (name === 'image' && !place(name).test(text))
        text = text.replace(/^( *)- name: .*$/m, (line, indent) => `${line}\n${indent}  image: ${quoted(value)}`);
      else text = text.replace(place(name), put);
      if (name === 'name') text = text.replace(new RegExp(`(\\bapp: *)${SCALAR}`, 'g'), (_, key) => key + quoted(value));
      this.text.value = text;
      this.look();
    }

    /** Runs a server-side dry run. */
    look() {
      clearTimeout(this.timer);
      this.button.disabled = true;
      this.timer = setTimeout(async () => {
        const text = this.text.value;
        try {
          if (!user?.canWrite) throw Error('Your session is read-only.');
          const made = await create(text, true);
          if (text === this.text.value) this.say('ready', 'The server would accept this', made.flatMap(foreseen));
          this.button.disabled = document.documentElement.dataset.when !== 'now';
        } catch ({message}) {
          if (text === this.text.value)
            this.say(
              'fails',
              link.lost ? 'The server is not responding' : 'The server would refuse this',
              reasons(message),
            );
        }
      }, PAUSE);
    }

    say(state, title, lines) {
      this.answer.replaceChildren(h('b', mark(state), title), ...lines.map(line => h('p', line)));
    }

    async make() {
      if (this.button.disabled) return;
      this.button.disabled = true;
      try {
        const [{apiVersion, kind, metadata}] = await create(this.text.value, false);
        forget();
        location.hash = pageOf({apiVersion, kind, namespace: metadata.namespace, name: metadata.name});
      } catch ({message}) {
        this.say('fails', 'The server refused this', reasons(message));
      }
    }
  },
);
