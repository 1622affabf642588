// The application shell: routing, clock, shortcuts, actions and connection.
import {ACTIONS} from './actions.js';
import {backups} from './backups.js';
import {connect, link, now, past as readPast, wake} from './cluster.js';
import {confirm} from './dialog.js';
import {h, patch, plain, span} from './dom.js';
import {graph} from './graph.js';
import {helm, release} from './helm.js';
import {happened, history as kept, refreshHistory} from './history.js';
import * as watched from './pages.js';
import {pageOf} from './parts.js';
import {palette} from './palette.js';
import {project} from './project.js';
import {previewOf, projects} from './projects.js';
import {queue, queues} from './queues.js';
import {releases} from './releases.js';
import * as resources from './resources.js';
import {shell} from './shell.js';
import {byLink, form, signOut, user} from './sign-in.js';
import {slider} from './time.js';
import {start as measure} from './usage.js';
import './create.js';
import './map.js';

const $ = id => document.getElementById(id);
const root = document.documentElement;
const pages = {...watched, ...resources, backups, graph, helm, project, queue, queues, release, releases, shell};
const PAGES = {
  o: '#/',
  m: '#/map',
  w: '#/workloads',
  s: '#/services',
  l: '#/releases',
  b: '#/backups',
  q: '#/queues',
  g: '#/graph',
  r: '#/resources',
  h: '#/helm',
  e: '#/events',
  c: '#/create',
};
const KEYS = {...PAGES, n: 'now', t: 'theme', '/': 'find', '[': 'back', ']': 'on'};
const TABS = {
  pod: 'workloads',
  shell: 'workloads',
  workload: 'workloads',
  node: 'map',
  service: 'services',
  kind: 'resources',
  object: 'resources',
  release: 'helm',
  project: 'releases',
  queue: 'queues',
};
const SETTLE = 150; // debounce of the time slider, in ms

let past = null; // the time that is shown, if it is not now
let then;
let refused; // the snapshot at that time, or the reason why it is unavailable
let filter = '';
let reading;
let settles;
let message = '';
let messageUntil = 0;

const address = () =>
  location.hash
    .split('?')[0]
    .slice(2)
    .split('/')
    .map(part => {
      try {
        return decodeURIComponent(part);
      } catch {
        return part;
      }
    });

/** Returns the cluster at the time that is shown. */
function world() {
  if (!past) return now();
  const all = happened(now());
  return {...(then ?? now()), later: all.filter(({time}) => time > past)};
}

const showsSignIn = () => $('main').firstChild.matches?.('.sign-in');

function show() {
  if (showsSignIn()) return;
  const time = Date.now();
  const [name = '', ...object] = address();
  const shown = world();
  const known = Object.hasOwn(pages, name || 'overview') && !['missing', 'forgotten'].includes(name);
  const view = known ? pages[name || 'overview'] : () => pages.missing(shown, 'page', '', name);
  const fresh = past && refused ? pages.forgotten(refused, kept.oldest) : view(shown, object, filter.toLowerCase());
  for (const button of fresh.querySelectorAll('[data-do^="["]')) {
    if (button.dataset.do.startsWith('["time"')) continue;
    if (!user?.canWrite) button.remove();
    else if (past || link.lost) button.disabled = true;
  }
  patch($('main').firstChild, fresh);
  for (const tab of document.querySelectorAll('header nav a')) {
    const current = tab.hash === `#/${TABS[name] ?? name}`;
    if (current === tab.hasAttribute('aria-current')) continue;
    if (!current) tab.removeAttribute('aria-current');
    else {
      tab.setAttribute('aria-current', 'page');
      // On a phone they are wider than the screen.
      tab.parentElement.scrollLeft = tab.offsetLeft - 100;
    }
  }
  root.dataset.when = link.out ? 'out' : link.lost ? 'lost' : past ? 'past' : 'now';
  $('main')
    .querySelectorAll('steer-map, steer-logs, steer-yaml, steer-shell')
    .forEach(element => element.refresh(shown));
  const state = link.lost
    ? `Last update ${span(time - link.lost)} ago`
    : past
      ? then
        ? `Snapshot from ${span(time - past)} ago`
        : 'Loading history…'
      : user?.mirror
        ? user.mirror.stale
          ? 'Not live'
          : 'Mirror'
        : 'Live';
  const said = messageUntil > time ? message : state;
  if ($('link').textContent !== said) $('link').textContent = said;
  $('link').title = user?.mirror ? `A read-only mirror of ${user.mirror.source}; ${user.mirror.stale ?? 'up to date'}` : '';
  document.title = `${fresh.querySelector('h1')?.textContent.trim() ?? ''} · ${user?.mirror?.source ?? 'Steersman'}`;
  draw(time, past, kept.oldest || Math.min(time, ...now().nodes.map(({since}) => since)), happened(now()));
}

let next = 0;
let rest = 0; // time of the earliest next redraw
/** Redraws, pausing for three times the last render time, so that large clusters stay responsive. */
function soon() {
  if (next || document.hidden) return;
  next = setTimeout(
    () => {
      next = 0;
      const began = performance.now();
      show();
      const ended = performance.now();
      rest = ended + Math.min(1000, (ended - began) * 3);
    },
    Math.max(16, rest - performance.now()),
  );
}

/** Stores the time and the filter in the URL, for sharing and for the Back button. */
function saveAddress() {
  const time = past && `at=${new Date(past).toISOString().replace(/\.\d+/, '')}`;
  const query = [time, filter && `filter=${encodeURIComponent(filter)}`].filter(Boolean).join('&');
  history.replaceState(null, '', `#/${address().map(encodeURIComponent).join('/')}${query && `?${query}`}`);
}

/** Shows another time. */
function go(time) {
  messageUntil = 0;
  past = time && time < Date.now() - 1000 ? time : null;
  saveAddress();
  clearTimeout(settles);
  if (past) settles = setTimeout(read, SETTLE);
  else [then, refused] = [];
  show();
}

async function read() {
  reading?.abort();
  const {signal} = (reading = new AbortController());
  const time = past;
  try {
    const found = await readPast(time, signal);
    if (time === past) [then, refused] = [found];
  } catch (error) {
    if (signal.aborted || time !== past) return;
    [then, refused] = [undefined, error.message];
  }
  soon();
}
const draw = slider($('time'), go);

function enter() {
  if (/^#\/sign-in\//.test(location.hash)) return location.reload();
  if (showsSignIn()) return;
  const query = new URLSearchParams(location.hash.split('?')[1]);
  const at = Date.parse(query.get('at')) || past;
  filter = query.get('filter') ?? '';
  $('confirm').close();
  $('main').replaceChildren(h('div'));
  go(at);
  scrollTo(0, 0);
  $('main').focus({preventScroll: true});
}

function find() {
  const {workloads, nodes, pods, services, owners} = world();
  const acts = !past && !link.lost && user?.canWrite;
  const verb = (word, verb, test) =>
    workloads
      .filter(workload => acts && owners.has(workload.uid) && test(workload))
      .map(({kind, ns, name}) => [`${word} ${name}`, `action in ${ns}`, [verb, kind, ns, name]]);
  palette(
    $('palette'),
    [
      ['Overview', 'page', PAGES.o, 'O'],
      ['Map', 'page', PAGES.m, 'M'],
      ['Workloads and pods', 'page', PAGES.w, 'W'],
      ['Services', 'page', PAGES.s, 'S'],
      ['Releases', 'page', PAGES.l, 'L'],
      ['Backups', 'page', PAGES.b, 'B'],
      ['Job queues', 'page', PAGES.q, 'Q'],
      ['Graph', 'page', PAGES.g, 'G'],
      ['Resources', 'page', PAGES.r, 'R'],
      ['Helm releases', 'page', PAGES.h, 'H'],
      ['Events', 'page', PAGES.e, 'E'],
      ['Healing and scaling', 'page', '#/events/healing'],
      ['Create', 'page', PAGES.c, 'C'],
      ['Back one minute', 'time', 'back', '['],
      ['Forward one minute', 'time', 'on', ']'],
      ['Now', 'time', 'now', 'N'],
      ['Toggle dark mode', 'view', 'theme', 'T'],
      [`Single-key shortcuts: ${keys ? 'on' : 'off'}`, 'view', 'keys'],
      ...(user?.isEmbedded ? [] : [[`Sign out ${user?.user ?? ''}`, 'view', 'leave']]),
      ...projects(world()).map(({name, ns, href}) => [name, `${previewOf(world(), ns) ? 'Preview' : 'Project'} in ${ns}`, href]),
      ...workloads.filter(({kind}) => kind !== 'Pod').map(({kind, name, ns, href}) => [name, `${kind} in ${ns}`, href]),
      ...nodes.map(({name}) => [name, 'Node', pageOf({kind: 'Node', name})]),
      ...services.map(({name, ns}) => [name, `Service in ${ns}`, pageOf({kind: 'Service', namespace: ns, name})]),
      ...verb('Scale', 'scale', ({kind}) => /Deployment|StatefulSet/.test(kind)),
      ...verb('Restart', 'restart', ({kind}) => /Deployment|StatefulSet|DaemonSet/.test(kind)),
      ...(acts ? nodes.map(({name}) => [`Drain ${name}`, 'action', ['drain', name]]) : []),
      ...pods.map(({name, ns}) => [name, `Pod in ${ns}`, pageOf({kind: 'Pod', namespace: ns, name})]),
    ],
    run,
  );
}

const stored = name => {
  try {
    return localStorage.getItem(name);
  } catch {
    return null;
  }
};
const store = (name, value) => {
  try {
    localStorage.setItem(name, value);
  } catch {
    /* the setting lasts until the page is closed */
  }
};
let keys = stored('keys') !== 'off';

const FRAME = {
  find,
  now: () => go(null),
  back: () => go((past ?? Date.now()) - 6e4),
  on: () => go(past && past + 6e4),
  theme: () => {
    const shown = root.dataset.theme ?? (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light');
    root.dataset.theme = shown === 'dark' ? 'light' : 'dark';
    store('theme', root.dataset.theme);
  },
  keys: () => {
    keys = !keys;
    store('keys', keys ? 'on' : 'off');
  },
  leave: signOut,
};

/** Runs a command: a URL, a built-in command, or an action with its target. */
function run(command) {
  if (Array.isArray(command)) {
    if (command[0] === 'time') go(command[1] ?? null);
    else {
      const [verb, ...target] = command;
      confirm($('confirm'), ACTIONS[verb](...target), said => {
        [message, messageUntil] = [said, Date.now() + 4000];
        soon();
      });
    }
  } else if (command.startsWith('#')) location.hash = command;
  else FRAME[command]();
  soon();
}

addEventListener('hashchange', enter);
// The URL's fragment is the route, so the link must not change it.
document.querySelector('.skip').addEventListener('click', event => {
  event.preventDefault();
  $('main').focus();
});
addEventListener('news', soon);
addEventListener('signed-out', () => {
  // The host program decides how its users sign in.
  if (user?.isEmbedded) return location.reload();
  link.out = true;
  $('confirm').close();
  $('palette').close();
  signIn('Your session has ended. Sign in to return to this page.');
});
document.addEventListener('visibilitychange', soon);
addEventListener('click', ({target}) => {
  const button = target.closest('[data-do]');
  if (button) run(button.dataset.do.startsWith('[') ? JSON.parse(button.dataset.do) : button.dataset.do);
});
addEventListener('input', ({target}) => {
  if (!target.matches('.filter')) return;
  filter = target.value;
  saveAddress();
  show();
});
addEventListener('keydown', event => {
  const {key, target, ctrlKey, metaKey, altKey} = event;
  const typing =
    target.matches('input:not([type=range]), textarea, select') ||
    document.querySelector('dialog[open]') ||
    root.dataset.when === 'out';
  const command =
    ctrlKey || metaKey ? key === 'k' && root.dataset.when !== 'out' && 'find' : !typing && !altKey && keys && KEYS[key];
  if (!command) return;
  event.preventDefault();
  run(command);
});

function signIn(reason) {
  if (showsSignIn()) return;
  root.dataset.when = 'out';
  document.title = 'Sign in · Steersman';
  $('main').replaceChildren(form(reason, begin));
  $('main').querySelector('input').focus();
}

let began = false;
let cachedUser; // the user whose data the modules hold
function begin() {
  // Only a reload drops all of that data.
  if (began && JSON.stringify(user) !== cachedUser) return location.reload();
  cachedUser = JSON.stringify(user);
  const name = user.user.replace(/^system:serviceaccount:steersman-access:/, '');
  $('user').firstChild.textContent = plain(user.canWrite ? name : `${name} (read-only)`);
  $('user').lastChild.hidden = !!user.isEmbedded;
  $('main').replaceChildren(h('div'));
  wake();
  if (!began) {
    began = true;
    connect();
    measure();
    setInterval(() => {
      if (document.hidden || link.out) return;
      if (link.ready && !link.lost) refreshHistory();
      soon();
    }, 1000);
  }
  enter();
}

const theme = stored('theme');
if (theme) root.dataset.theme = theme;
try {
  const refusal = await byLink();
  if (refusal === '') begin();
  else signIn(refusal ?? '');
} catch ({message}) {
  $('main').replaceChildren(
    h(
      'div.page',
      h('h1', 'The server is not responding.'),
      h('p', `${message}. Is it running? Reload this page to try again.`),
    ),
  );
}
