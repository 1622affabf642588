// The dialog of every action. It shows the plan from a dry run, asks for confirmation, and follows the action to its result.
//
// An action is {title, ns, text(values), yes, done, send(run)}, and optionally has:
// - `inputs`: a list of {name, label, value}, whose values are numbers or booleans
// - `noDryRun`
// - `staysOpen`, if its output is worth reading after it succeeds
// - `stopsWithDialog`, if the page behind the dialog shows its progress too
// - `after`: the page to open next
//
// `run` is {dry, values, plan, print, signal}, where `plan` is what the first dry run returned.
import {forget} from './api.js';
import {capital, count, h, plain, withoutColours} from './dom.js';

const MAX_NUMBER = 10000;

function inputOf({name, label, value}) {
  if (typeof value === 'boolean') return h('label.check', h('input', {type: 'checkbox', name, checked: value && ''}), label);
  return h('label', label, h('input', {type: 'number', name, min: 0, max: MAX_NUMBER, value}));
}

class Confirmation {
  constructor(dialog, action, announce) {
    Object.assign(this, {dialog, action, announce});
    this.text = h('p');
    this.output = h('pre.output', {tabindex: 0, role: 'log', 'aria-label': 'Output'});
    this.answer = h('p.answer', {role: 'status'});
    this.yes = h('button.button.strong', {disabled: ''}, action.yes);
    this.no = h('button.button', {value: 'no', formnovalidate: ''}, 'Cancel');
    this.form = h(
      'form',
      {method: 'dialog'},
      h('h2', {id: 'asked'}, `${action.title}?`),
      action.ns && h('p.empty', `In namespace ${action.ns}`),
      (action.inputs ?? []).map(inputOf),
      this.text,
      this.output,
      this.answer,
      h('div.actions', this.yes, this.no),
    );
    this.inputs = [...this.form.querySelectorAll('input')];
    this.form.addEventListener('input', () => this.check());
    this.form.addEventListener('submit', event => {
      if (event.submitter === this.no) return;
      event.preventDefault();
      if (!this.yes.disabled) this.run();
    });
  }

  open() {
    this.dialog.replaceChildren(this.form);
    this.dialog.showModal();
    (this.inputs.find(({type, disabled}) => type === 'number' && !disabled) ?? this.no).focus();
  }

  get isOpen() {
    return this.dialog.open && this.form.isConnected;
  }

  get values() {
    const values = this.inputs.map(input => [input.name, input.type === 'number' ? input.valueAsNumber : input.checked]);
    if (values.some(([, value]) => typeof value === 'number' && !(value >= 0 && value <= MAX_NUMBER && Number.isInteger(value)))) {
      throw Error(`Enter a whole number from 0 to ${count(MAX_NUMBER)}.`);
    }
    return Object.fromEntries(values);
  }

  say(text, isBad = false) {
    this.answer.textContent = plain(capital(text));
    this.answer.toggleAttribute('data-bad', isBad);
  }

  /** Empties the output, cancels the previous request, and returns the argument for `send`. */
  start(dry) {
    this.request?.abort();
    const {signal} = (this.request = new AbortController());
    this.yes.disabled = true;
    this.output.replaceChildren();
    const print = line => {
      if (signal.aborted) return;
      this.output.append(`${plain(withoutColours(line))}\n`);
      this.output.scrollTop = dry ? 0 : this.output.scrollHeight;
    };
    return {dry, plan: this.plan, print, signal};
  }

  async check() {
    const run = this.start(true);
    this.say('');
    try {
      const {values} = this;
      this.text.textContent = plain(this.action.text(values));
      const plan = !this.action.noDryRun && (await this.action.send({...run, values}));
      if (run.signal.aborted) return;
      this.plan ??= plan;
      this.say(this.action.noDryRun ? '' : 'The dry run succeeded.');
      this.yes.disabled = false;
    } catch ({message}) {
      if (!run.signal.aborted) this.say(message, true);
    }
  }

  async run() {
    const {action, dialog} = this;
    const run = {...this.start(false), values: this.values};
    for (const input of this.inputs) input.disabled = true;
    this.say('Working…');
    // Closing the dialog does not cancel the change.
    this.no.textContent = 'Close';
    this.no.focus();
    if (action.stopsWithDialog) {
      // Output shows that the server has the request.
      dialog.addEventListener('close', () => this.output.textContent && this.request.abort(), {once: true});
    }
    try {
      await action.send(run);
      this.say(action.done);
      this.announce(action.done);
      if (this.isOpen && !action.staysOpen) dialog.close();
      if (action.after) location.hash = action.after;
    } catch ({message}) {
      if (run.signal.aborted) return;
      this.say(message, true);
      this.announce(`Failed: ${action.title}`);
      if (!dialog.open && document.documentElement.dataset.when !== 'out') this.open();
    } finally {
      this.yes.hidden = true;
      forget();
    }
  }
}

/** Opens the dialog for an action. `announce` gets a short message when the action ends. */
export function confirm(dialog, action, announce) {
  const confirmation = new Confirmation(dialog, action, announce);
  confirmation.open();
  confirmation.check();
}
