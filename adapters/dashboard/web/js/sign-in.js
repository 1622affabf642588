// Sign-in by a token, or by a one-time link that is removed from the URL at once. Neither is stored.
import {get, send, setPageKey} from './api.js';
import {capital, h} from './dom.js';

/** The signed-in user: {user, canWrite, hasMachines, mirror}. */
export let user = null;

const begin = async body => {
  const {pageKey, ...signedIn} = await (await send('/session', {method: 'POST', body})).json();
  setPageKey(pageKey);
  user = signedIn;
};

/** Signs in by the one-time link in the URL, if any. Returns the error message on failure. */
export async function byLink() {
  const [, key] = /^#\/sign-in\/([\w-]+)$/.exec(location.hash) ?? [];
  if (key) {
    history.replaceState(null, '', '#/');
    try {
      await begin({link: key});
      return '';
    } catch ({message}) {
      // A signed-in user may open the link again.
      return (await who()) ? '' : message;
    }
  }
  return (await who()) ? '' : null;
}

async function who() {
  try {
    user = await get('/session');
    return true;
  } catch (error) {
    if (error.code !== 401) throw error;
    return false;
  }
}

// A mirror says there whether it has lost its source.
setInterval(() => user?.mirror && !document.hidden && who().catch(() => {}), 3000);

export async function signOut() {
  await send('/session', {method: 'DELETE'});
  user = null;
  dispatchEvent(new CustomEvent('signed-out'));
  // This drops the cluster's data from memory.
  location.reload();
}

/** Returns the token form. Calls `done` after sign-in. */
export function form(reason, done) {
  const token = h('input', {type: 'password', name: 'token', autocomplete: 'off', required: '', 'aria-describedby': 'refused'});
  const view = h('input', {type: 'checkbox', name: 'view'});
  const refused = h('p.answer', {role: 'alert', id: 'refused', 'data-bad': ''}, capital(reason));
  const fields = h(
    'form',
    h('label', 'Token', token),
    h('label.check', view, 'Read-only'),
    refused,
    h('button.button.strong', 'Sign in'),
  );
  fields.addEventListener('submit', async event => {
    event.preventDefault();
    refused.textContent = '';
    try {
      await begin({token: token.value, view: view.checked});
      token.value = '';
      done();
    } catch ({message}) {
      refused.textContent = capital(message);
    }
  });
  return h(
    'div.page.sign-in',
    h('h1', 'Sign in'),
    h(
      'p',
      'With your kubeconfig, ',
      h('code', 'steer dashboard'),
      ' prints a link that signs you in. ',
      'If a server hosts this dashboard, you can also use a token from a kubeconfig created by ',
      h('code', 'steer access grant'),
      ', from your identity provider, or from ',
      h('code', '--token-auth-file'),
      '.',
    ),
    fields,
  );
}
