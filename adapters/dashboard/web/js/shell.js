// A shell in a container: `exec` over a WebSocket, with the session and the permissions of the user.
import {get, openSocket} from './api.js';
import {h, patch} from './dom.js';
import {pathOf} from './history.js';
import {address, head, page} from './parts.js';
import {Screen} from './screen.js';

const PROTOCOL = 'v4.channel.k8s.io';
const STDIN = 0;
const RESULT = 3;
const RESIZE = 4;
const COMMAND = ['sh', '-c', 'export TERM=dumb PAGER=cat; command -v bash >/dev/null && exec bash; exec sh'];
const ROWS = 24;
const KEYS = {
  Enter: '\r',
  Backspace: '\x7f',
  Tab: '\t',
  Escape: '\x1b',
  ArrowUp: '\x1b[A',
  ArrowDown: '\x1b[B',
  ArrowRight: '\x1b[C',
  ArrowLeft: '\x1b[D',
  Home: '\x01',
  End: '\x05',
  Delete: '\x1b[3~',
};
const HELP =
  'This basic terminal does not support colours or full-screen programs such as vi or top. ' +
  'For those, use kubectl exec -it. ' +
  'Shift+Tab leaves the terminal. Leaving the page ends the shell.';

export const shell = (_, [ns = '', name = '']) =>
  page(head(name, `Shell in a pod in ${ns}.`, [['Details', address('pod', ns, name)]]), h('steer-shell', {ns, pod: name}));

/** Returns what a key sends to a terminal, unless it is text or belongs to the browser. */
function sequence({key, ctrlKey, shiftKey, altKey, metaKey, isComposing}) {
  if (altKey || metaKey || isComposing || (shiftKey && (ctrlKey || key === 'Tab'))) return undefined;
  if (!ctrlKey) return KEYS[key];
  return /^[a-uw-z]$/.test(key) ? String.fromCharCode(key.charCodeAt() - 96) : undefined;
}

/** Describes the end of a command from its Status. */
function ending({status, reason, message, details}) {
  if (status === 'Success') return 'The shell exited.';
  if (reason === 'NonZeroExitCode') return `The shell exited with code ${details?.causes?.[0]?.message}.`;
  return `${message}. The container must be running and have sh. Otherwise use kubectl debug.`;
}

/** Explains a refused handshake, whose response browsers do not reveal. */
async function refusal(namespace, name) {
  const spec = {resourceAttributes: {verb: 'create', resource: 'pods', subresource: 'exec', namespace, name}};
  const review = await get('/apis/authorization.k8s.io/v1/selfsubjectaccessreviews', {method: 'POST', body: {spec}});
  return review.status.allowed
    ? 'The server refused the connection. The pod may not be running, or an admission policy may have denied it. ' +
        'Run kubectl exec to see why.'
    : `To open a shell, you need permission to create pods/exec in ${namespace}.`;
}

customElements.define(
  'steer-shell',
  class extends HTMLElement {
    connectedCallback() {
      this.container = h('select');
      this.button = h('button.button.strong', {disabled: ''}, 'Connect');
      this.status = h('span', {role: 'status'});
      this.text = h('span');
      this.output = h('pre', {tabindex: 0, role: 'log', 'aria-label': 'Terminal output'}, this.text);
      this.input = h('textarea', {
        'aria-label': 'Terminal input',
        'aria-describedby': 'shell-help',
        autocapitalize: 'off',
        autocomplete: 'off',
        spellcheck: 'false',
        disabled: '',
      });
      this.replaceChildren(
        h('div.actions', h('label.check', 'Container', this.container), this.button, this.status),
        h('div.terminal', this.output, this.input),
        h('p.empty', {id: 'shell-help'}, HELP),
      );
      this.button.addEventListener('click', () => (this.socket ? this.end('Disconnected.') : this.connect()));
      this.output.addEventListener('click', () => getSelection().isCollapsed && this.input.focus());
      this.input.addEventListener('keydown', event => {
        const keys = sequence(event);
        if (!keys) return;
        event.preventDefault();
        event.stopPropagation();
        this.send(STDIN, keys);
      });
      const type = ({isComposing}) => {
        if (isComposing) return;
        this.send(STDIN, this.input.value.replaceAll('\n', '\r'));
        this.input.value = '';
      };
      this.input.addEventListener('input', type);
      this.input.addEventListener('compositionend', type);
    }

    disconnectedCallback() {
      this.end('');
    }

    /** Offers the containers of the pod. The first time, it connects if there is no choice. */
    refresh({pods}) {
      const pod = pods.find(({ns, name}) => ns === this.getAttribute('ns') && name === this.getAttribute('pod'));
      const names = pod?.containers.filter(({isRunning}) => isRunning).map(({name}) => name) ?? [];
      if (!this.socket && names.join() !== [...this.container.options].map(({value}) => value).join()) {
        this.container.replaceChildren(...names.map(name => h('option', name)));
      }
      this.button.disabled = !this.socket && (!names.length || document.documentElement.dataset.when !== 'now');
      if (this.button.disabled || this.hasBegun) return;
      this.hasBegun = true;
      // Keys are shortcuts unless a field has the focus. A new page first gives the focus to `main`, so this waits.
      queueMicrotask(() => (names.length === 1 ? this.connect() : this.container.focus()));
    }

    connect() {
      const ns = this.getAttribute('ns');
      const pod = this.getAttribute('pod');
      const query = new URLSearchParams({container: this.container.value, stdin: true, stdout: true, tty: true});
      for (const word of COMMAND) query.append('command', word);
      const socket = openSocket(`${pathOf('Pod', ns, pod)}/exec?${query}`, PROTOCOL);
      const decoder = new TextDecoder();
      let opened = false;
      Object.assign(this, {socket, screen: new Screen(), typedAhead: ''});
      this.say('Connecting…');
      this.input.focus();
      socket.binaryType = 'arraybuffer';
      socket.onopen = () => {
        opened = true;
        this.sendSize();
        this.say('Connected.');
        this.send(STDIN, this.typedAhead);
      };
      socket.onmessage = ({data}) => {
        const bytes = new Uint8Array(data);
        if (bytes[0] === RESULT) return this.end(ending(JSON.parse(new TextDecoder().decode(bytes.subarray(1)))));
        this.screen.write(decoder.decode(bytes.subarray(1), {stream: true}));
        this.frame ||= requestAnimationFrame(() => this.draw());
      };
      socket.onclose = async () => {
        const reason = opened ? 'The connection was lost.' : await refusal(ns, pod).catch(({message}) => message);
        if (socket === this.socket) this.end(reason);
      };
    }

    end(reason) {
      this.socket?.close();
      this.socket = undefined;
      if (document.activeElement === this.input) this.button.focus();
      this.say(reason);
    }

    say(text) {
      this.status.textContent = text;
      this.button.textContent = this.socket ? 'Disconnect' : 'Connect';
      this.container.disabled = !!this.socket;
      this.input.disabled = !this.socket;
    }

    send(channel, text) {
      if (this.socket?.readyState === WebSocket.CONNECTING) this.typedAhead += text;
      else if (text && this.socket?.readyState === WebSocket.OPEN) {
        this.socket.send(new TextEncoder().encode(String.fromCharCode(channel) + text));
      }
    }

    /** Sets the width once. Later the page wraps long lines itself, since line editors redraw them badly here. */
    sendSize() {
      // The input is ten characters wide, and the padding takes five.
      const width = Math.max(20, Math.floor((this.output.clientWidth / this.input.offsetWidth) * 10) - 5);
      this.send(RESIZE, JSON.stringify({Width: width, Height: ROWS}));
    }

    draw() {
      const {output} = this;
      const follows = output.scrollHeight - output.scrollTop - output.clientHeight < 24;
      const [before, under, after] = this.screen.parts();
      this.frame = 0;
      patch(this.text, h('span', h('span', before), h('span.cursor', under), h('span', after)));
      if (follows) output.scrollTop = output.scrollHeight;
    }
  },
);
