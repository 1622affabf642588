// Helpers that all screens share. User input becomes text nodes, never markup.

// Invisible characters: control characters and bidirectional overrides.
const HIDDEN = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff]/g;

/** Shows hidden characters: a name must not look like another. */
export const plain = text =>
  String(text).replace(HIDDEN, sign => {
    const code = sign.charCodeAt();
    return code < 0x20 ? String.fromCharCode(0x2400 + code) : `\\u${code.toString(16).padStart(4, '0')}`;
  });

/** Removes the terminal escape sequences from a program's output. */
export const withoutColours = text => text.replace(/\u001b\[[\d;?]*[A-Za-z]/g, '');

/** Returns an element: h('a.name', {href: '#/'}, 'text', child…). An attribute `--name` sets a CSS variable. */
export function h(spec, ...children) {
  const [tag, ...classes] = spec.split('.');
  const space = ['svg', 'path'].includes(tag) ? '2000/svg' : '1999/xhtml';
  const element = document.createElementNS(`http://www.w3.org/${space}`, tag);
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  if (classes.length) attributes.class = classes.join(' ');
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('--')) element.style.setProperty(name, value);
    else if (value !== false && value !== undefined) element.setAttribute(name, value);
  }
  for (const child of children.flat(9)) {
    if (child instanceof Node) element.append(child);
    else if (child || child === 0) element.append(plain(child));
  }
  return element;
}

/** Makes `old` equal to `fresh` and keeps equal nodes, so that focus, scrolling and selections survive. */
export function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeType !== 1 || old.nodeName !== fresh.nodeName) return old.replaceWith(fresh);
  for (const {name} of [...old.attributes]) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const {name, value} of fresh.attributes) {
    if (name === 'style')
      old.style.cssText = value; // the CSP forbids `setAttribute` here
    else if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  if (old.localName.includes('-')) return; // custom elements manage their own children
  const before = [...old.childNodes];
  const after = [...fresh.childNodes];
  after.forEach((node, i) => (before[i] ? patch(before[i], node) : old.append(node)));
  before.slice(after.length).forEach(node => node.remove());
}

export const bytesOf = base64 => Uint8Array.from(atob(base64), sign => sign.charCodeAt());
export const sum = (list, key) => list.reduce((total, item) => total + item[key], 0);
export const round = n => +n.toFixed(n < 10 ? (n < 1 ? 2 : 1) : 0);
const english = new Intl.NumberFormat('en');
export const count = n => english.format(n);
export const plural = (n, word) => `${count(n)} ${word}${n === 1 ? '' : 's'}`;
/** Formats "Its pod …" in singular or plural: `own(1, 'ends', 'end')`. */
export const own = (n, one, more) => (n === 1 ? `Its pod ${one}` : `Its ${plural(n, 'pod')} ${more}`);
/** Capitalises a message, unless it starts with a name such as `statefulset/web` or `spec.replicas`. */
export const capital = text => text.replace(/^[a-z](?=[a-z']*(?:[ ,:]|$))/, letter => letter.toUpperCase());
/** Gives a message a capital letter and exactly one full stop. */
export const sentence = text => text && `${capital(text.replace(/[.\s]+$/, ''))}.`;
/** Formats "2 of 3 pods are ready", without a full stop. */
export const podsReady = (ready, all) => `${count(ready)} of ${plural(all, 'pod')} ${all === 1 ? 'is' : 'are'} ready`;
export const clock = (time, length = 5) => new Date(time).toTimeString().slice(0, length);
export const span = ms =>
  ms < 6e4
    ? `${Math.max(0, Math.round(ms / 1e3))} s`
    : ms < 36e5
      ? `${Math.floor(ms / 6e4)} min`
      : ms < 1728e5
        ? `${Math.floor(ms / 36e5)} h`
        : `${Math.floor(ms / 864e5)} days`;
