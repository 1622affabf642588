// The queues of background jobs, their jobs, and the actions of `steer queue`.
import {get, use} from './api.js';
import {count, h, plural, sentence, span} from './dom.js';
import {findingList, findingsOf} from './findings.js';
import {pathIn, useLists} from './kinds.js';
import {more, pagesOf} from './paging.js';
import {action, address, exact, facts, filterBox, head, mark, note, page, pagedRows, section} from './parts.js';

const QUEUES = {root: '/apis/steersman.io/v1', resource: 'jobqueues', namespaced: true};
const PHASES = {Failed: 'Failed', Queued: 'Queued', Active: 'Running', Succeeded: 'Succeeded', Cancelled: 'Cancelled'};
const NONE = 'No queues yet. A queue appears when a host program registers a job type.';
const PAGE_JOBS = 20;
const INTERVAL = 2000; // ms

const jobsPath = (ns, name) => pathIn({...QUEUES, resource: 'queuedjobs'}, ns, name);
const failures = ({failed = 0, rejected = 0}) => failed + rejected;
const longestWait = ({waitingSince}, time) => (waitingSince ? span(time - Date.parse(waitingSince)) : '–');

export function queues(world, _, filter) {
  const {lists, error, loading} = useLists(QUEUES, exact(world), undefined, INTERVAL);
  const all = lists.flatMap(({items}) => items ?? []);
  // A cluster gets the kind with its first queue.
  if (error && error.code !== 404) return page(head('Job queues', sentence(error.message)));
  if (!all.length) return page(head('Job queues', loading ? 'Loading…' : NONE));
  const line = ({metadata: {namespace, name}, status = {}}) => [
    [h('a.inward', {href: address('queue', namespace, name)}, name), status.paused && [' ', h('span.badge', 'paused')]],
    count(status.waiting ?? 0),
    [failures(status) > 0 && mark('fails'), count(failures(status))],
    longestWait(status, world.time),
    count(status.running ?? 0),
    count(status.delayed ?? 0),
    namespace,
  ];
  const found = all.filter(({metadata}) => `${metadata.namespace}/${metadata.name}`.includes(filter));
  return page(
    head('Job queues', `${plural(all.length, 'queue')} of background jobs.`),
    filterBox(filter, 'Filter by name or namespace'),
    h('div', pagedRows(['Queue', 'Waiting', 'Failed', 'Longest wait', 'Running', 'Delayed', 'Namespace'], found, line)),
  );
}

function jobCard(ns, queue, {id, phase, since, attempt, node, progress, error, parameters}, time) {
  const age = time - Date.parse(since);
  const isOver = ['Failed', 'Cancelled'].includes(phase);
  const details = [age < -1000 ? `due in ${span(-age)}` : `${span(age)} ago`, `attempt ${attempt}`, node];
  const block = (label, text) => text && h('pre.output', {tabindex: 0, role: 'group', 'aria-label': label}, text);
  return h(
    'li',
    h('div', h('b', id), ' ', h('small', [...details, progress && `${progress.done} of ${progress.total}`].filter(Boolean).join(' · '))),
    phase !== 'Succeeded' && action(isOver ? ['Retry', ['retryJob', ns, queue, id]] : ['Cancel job', ['cancelJob', ns, queue, id]]),
    facts([['Error', block('Error', error)], ['Parameters', block('Parameters', parameters)]]),
  );
}

function jobList(ns, name, phase, time) {
  const jobs = [];
  let next = '';
  for (let pages = 0; pages < pagesOf('jobs') && next !== undefined; pages++) {
    const {data, error} = use(`${jobsPath(ns, name)}?${new URLSearchParams({phase, limit: PAGE_JOBS, continue: next})}`, INTERVAL);
    if (error) return note(sentence(error.message));
    if (!data && !jobs.length) return note('Loading…');
    if (!data) break;
    jobs.push(...data.items);
    next = data.continue;
  }
  if (!jobs.length) return note(`No ${PHASES[phase].toLowerCase()} jobs.`);
  return [h('ol.jobs', jobs.map(job => jobCard(ns, name, job, time))), next && more('jobs', `Showing the first ${count(jobs.length)}.`)];
}

/** Shows #/queue/NAMESPACE/NAME, with the jobs of the phase that follows. */
export function queue(world, [ns = '', name = '', wanted]) {
  const phase = Object.hasOwn(PHASES, wanted) ? wanted : 'Failed';
  const {data, error} = use(`${pathIn(QUEUES, ns, name)}?${exact(world)}`, INTERVAL);
  const all = ['All queues', '#/queues'];
  if (error || !data) return page(head(name, error ? sentence(error.message) : 'Loading…', [all]));
  const {status = {}} = data;
  const tab = ([value, text]) => h('a', {href: address('queue', ns, name, value), 'aria-current': value === phase && 'page'}, text);
  return page(
    head(name, [`Job queue in ${ns}. `, status.paused && h('span.badge', 'paused')], [
      all,
      status.failed > 0 && ['Retry all failed', ['retryFailed', ns, name]],
      status.paused ? ['Resume', ['resumeQueue', ns, name]] : ['Pause', ['pauseQueue', ns, name]],
    ]),
    findingList(findingsOf(world, 'JobQueue', ns, name), world.time, true),
    section(
      'Status',
      facts([
        ['Waiting', `${count(status.waiting ?? 0)}, and ${count(status.delayed ?? 0)} delayed`],
        ['Longest wait', longestWait(status, world.time)],
        ['Running', `${count(status.running ?? 0)} of at most ${count(status.concurrency ?? 0)}`],
        ['Failed', count(failures(status))],
      ]),
    ),
    section(
      'Jobs',
      world.revision
        ? note('Jobs are shown only for the present.')
        : [h('nav.tabs', {'aria-label': 'Which jobs'}, Object.entries(PHASES).map(tab)), jobList(ns, name, phase, world.time)],
    ),
  );
}

/** Returns an action that sends a command to a queue. It fails if the command did not apply to one of its jobs. */
const command = (ns, name, body, {text, ...fields}) => ({
  ns,
  noDryRun: true,
  text: () => text,
  async send() {
    const {skipped} = await get(jobsPath(ns, name), {method: 'POST', body});
    if (skipped.length) throw Error(`Job ${skipped.join(', ')} no longer exists, or its phase has changed.`);
  },
  ...fields,
});

export const QUEUE_ACTIONS = {
  pauseQueue: (ns, name) =>
    command(ns, name, {action: 'pause'}, {
      title: `Pause ${name}`,
      yes: 'Pause',
      done: `Paused: ${name}`,
      text: 'No more jobs are started. Running jobs continue, and new ones are still accepted.',
    }),
  resumeQueue: (ns, name) =>
    command(ns, name, {action: 'resume'}, {
      title: `Resume ${name}`,
      yes: 'Resume',
      done: `Resumed: ${name}`,
      text: 'Waiting jobs start again.',
    }),
  retryFailed: (ns, name) =>
    command(ns, name, {action: 'retryFailed'}, {
      title: `Retry all failed jobs of ${name}`,
      yes: 'Retry',
      done: `Queued again: the failed jobs of ${name}`,
      text: 'They run again with all of their attempts. Jobs that returned a permanent error are left out.',
    }),
  retryJob: (ns, name, id) =>
    command(ns, name, {action: 'retry', ids: [id]}, {
      title: `Retry job ${id}`,
      yes: 'Retry',
      done: `Queued again: ${id}`,
      text: 'It runs again with all of its attempts.',
    }),
  cancelJob: (ns, name, id) =>
    command(ns, name, {action: 'cancel', ids: [id]}, {
      title: `Cancel job ${id}`,
      yes: 'Cancel job',
      done: `Cancelled: ${id}`,
      text: 'It is stopped if it is running, and is not retried.',
    }),
};
