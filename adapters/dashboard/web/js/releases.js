// The releases of projects, and the rollback to one. Only their numbers, authors, images and results are shown.
import {get, send} from './api.js';
import {h, plural, sentence, span} from './dom.js';
import {pathIn, useList, useLists} from './kinds.js';
import {exact, filterBox, head, mark, page, projectPage, rows, section} from './parts.js';

const RELEASES = {root: '/apis/steersman.io/v1', resource: 'releases', namespaced: true};
const FINAL = {Succeeded: 'done', Undone: 'fails', Failed: 'fails'};
const TITLES = ['Release', 'Status', 'Age', 'Author', 'Commit', 'Images', 'Action'];
const NONE = 'No releases yet. Run steer deploy to create one.';
const MOST_PROJECTS = 50;
const MOST_RELEASES = 30; // rows of one project

export const phaseOf = ({status}) => status?.phase || 'Pending';
const newestFirst = list => list.toSorted((a, b) => b.spec.number - a.spec.number);
/** Returns the release that a project runs, among its releases with the newest first. */
export const currentOf = list => list.find(release => phaseOf(release) === 'Succeeded');
export const runningOf = list => list.find(release => !Object.hasOwn(FINAL, phaseOf(release)));
const imageOf = ({name, id = ''}) => h('div', name, ' ', h('small', id.replace(/^\w+:/, '').slice(0, 12)));
const authorOf = ({spec}) => spec.author?.replace(/^system:serviceaccount:steersman-access:/, '');
const commitOf = ({spec}) => spec.commit?.replace(/^([0-9a-f]{12})[0-9a-f]+/, '$1');
const ageOf = ({metadata}, time) => span(time - Date.parse(metadata.creationTimestamp));
export const releasePage = ({metadata, spec}, ...base) => projectPage(metadata.namespace, spec.project, spec.number, ...base);
// A release's status can quote a program's output, in which the server then masks the values of Secrets.
const queryOf = world => `hideSecrets=true${exact(world)}`;

/** Returns the releases in all namespaces that the user can see, newest first: {items, error, loading}. */
export function useAllReleases(world) {
  const {lists, error, loading} = useLists(RELEASES, queryOf(world));
  return {items: newestFirst(lists.flatMap(({items}) => items ?? [])), error, loading};
}

/** Returns the releases in one namespace, newest first: {items, error, loading}. */
export function useReleases(world, ns) {
  const list = useList(RELEASES, ns, queryOf(world));
  return {...list, items: newestFirst(list.items)};
}

/** Returns the status of a release, given all releases of its project. */
export function statusOf(release, list) {
  const phase = phaseOf(release);
  return release === currentOf(list) ? [mark('ready'), `${phase}, current`] : [mark(FINAL[phase] ?? 'starts'), phase];
}

/** Returns the details of a release as [term, description] pairs. */
export const detailsOf = (release, time) => [
  ['Rollback', release.spec.rollbackTo && `To release ${release.spec.rollbackTo}`],
  ['Started', `${ageOf(release, time)} ago`],
  ['Author', authorOf(release)],
  ['Commit', commitOf(release)],
  ['Images', release.spec.images?.length > 0 && release.spec.images.map(imageOf)],
];

/** Returns the button that rolls back to a release, if that is an earlier successful one. */
export function rollBackButton(release, list) {
  const {metadata, spec} = release;
  const running = runningOf(list);
  const button = {
    'data-do': JSON.stringify(['rollBack', metadata.namespace, spec.project, spec.number]),
    disabled: running && '',
    title: running && `Release ${running.spec.number} is still in progress`,
  };
  return phaseOf(release) === 'Succeeded' && release !== currentOf(list) && h('button.button', button, 'Roll back');
}

/** Returns the table of one project's releases. */
export function releaseRows(list, time) {
  const line = release => {
    const {spec, status} = release;
    return [
      [
        h('a.number', {href: releasePage(release), 'aria-label': `Release ${spec.number}`}, spec.number),
        spec.rollbackTo && h('small', ` back to ${spec.rollbackTo}`),
      ],
      [statusOf(release, list), status?.message && h('small.message', status.message)],
      ageOf(release, time),
      authorOf(release),
      commitOf(release),
      spec.images?.map(imageOf),
      rollBackButton(release, list),
    ];
  };
  return [
    rows(TITLES, list.slice(0, MOST_RELEASES).map(line)),
    list.length > MOST_RELEASES && h('p.empty', `${plural(list.length - MOST_RELEASES, 'earlier release')}: see steer releases.`),
  ];
}

function project(list, time) {
  const [{metadata, spec}] = list;
  const title = spec.project === metadata.namespace ? spec.project : `${spec.project} in ${metadata.namespace}`;
  return section(h('a.inward', {href: projectPage(metadata.namespace, spec.project)}, title), releaseRows(list, time));
}

export function releases(world, _, filter) {
  const {items: all, error, loading} = useAllReleases(world);
  // A cluster gets the kind with its first release.
  if (error?.code === 404) return page(head('Releases', NONE));
  const projects = [...Map.groupBy(all, ({metadata, spec}) => `${spec.project} ${metadata.namespace}`)];
  const found = projects.filter(([key]) => key.includes(filter)).sort(([a], [b]) => (a < b ? -1 : 1));
  const text = all.length ? `${plural(all.length, 'release')} of ${plural(projects.length, 'project')}.` : NONE;
  return page(
    head('Releases', error?.message ?? (loading ? 'Loading…' : text)),
    all.length > 0 && filterBox(filter, 'Filter by project or namespace'),
    found.slice(0, MOST_PROJECTS).map(([, list]) => project(list, world.time)),
    found.length > MOST_PROJECTS && h('p.empty', `${plural(found.length - MOST_PROJECTS, 'more project')}: filter to see them.`),
  );
}

/** Sends a rollback to the server, which keeps the current secrets. Its `note` becomes a sentence for a dialog. */
export async function sendRollback(body) {
  const {note, template} = await (await send('/rollback', {method: 'POST', body})).json();
  return {template, note: note ? ` ${sentence(note.replace(/^note: /, ''))}` : ''};
}

/** The action that returns a project to a release. The new release takes the next number, so that two cannot begin at once. */
export function rollBack(ns, name, target) {
  const start = (number, dryRun) => sendRollback({of: 'project', namespace: ns, name, target, number, dryRun});
  return {
    title: `Roll back ${name} to release ${target}`,
    ns,
    yes: 'Roll back',
    done: `Rollback requested: ${name}`,
    async look() {
      const list = newestFirst((await get(pathIn(RELEASES, ns))).items.filter(({spec}) => spec.project === name));
      const number = (list[0]?.spec.number ?? 0) + 1;
      return {number, ...(await start(number, true))};
    },
    text: (_, {number, note}) =>
      `This restores the whole project to the images and configuration of release ${target}, as release ${number}. ` +
      `Data is not rolled back: volumes and databases stay as they are, including changes made by later migrations.${note}`,
    // `look` has already done the dry run.
    send: (dry, _, {number}) => dry || start(number, false),
  };
}
