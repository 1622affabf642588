// One release of a project: its result, what it changed, and the logs from its time.
import {diff} from './diff.js';
import {h, plural, sentence} from './dom.js';
import {action, facts, head, note, page, projectPage, section} from './parts.js';
import {compare, useRecord} from './records.js';
import {currentOf, detailsOf, phaseOf, releasePage, rollBackButton, statusOf} from './releases.js';

const MOST_OBJECTS = 100;
const MOST_FIELDS = 100; // of one object
const NO_OBJECTS = new Map();
const WORKLOAD = /^(Deployment|StatefulSet|DaemonSet|Job)\//;

const hasSucceeded = release => phaseOf(release) === 'Succeeded';

function fieldLines({path, change, before, after}) {
  const title = h('span.gap', path.split(/(?=[.[])/).map(step => [step, h('wbr')]));
  if (before === undefined && after === undefined) {
    const [tag, sign] = {added: ['ins', '+'], removed: ['del', '-'], changed: ['mark', '~']}[change];
    return [title, h(tag, `${sign} ${change} (value hidden)`)];
  }
  if (change === 'changed') return [title, diff(before, after)];
  return [title, change === 'added' ? h('ins', `+ ${after}`) : h('del', `- ${before}`)];
}

const objectLines = ({id, change, fields}) => [
  h('h3', id.replace('/', ' '), ' ', h('small', change)),
  fields.length > 0 && h('div.yaml', fields.slice(0, MOST_FIELDS).map(fieldLines)),
  fields.length > MOST_FIELDS && note(`${plural(fields.length - MOST_FIELDS, 'more field')} changed.`),
];

/** Explains why a release's objects are unavailable. */
function unavailable({metadata, spec}, {code, message}) {
  if (code === 403) {
    return note(
      'You cannot see this diff, because releases are stored in Secrets and your access does not include reading Secrets. ',
      `To see it, sign in with the edit role in ${metadata.namespace}.`,
    );
  }
  if (code === 404) return note(`The cluster does not have the objects of release ${spec.number}, so there is no diff.`);
  return note(`The objects of release ${spec.number} could not be read: ${message}`);
}

/** Returns the differences from the release `base`, or from an empty project if there is none. */
function differencesFrom(base, release) {
  const to = useRecord(release);
  const from = base ? useRecord(base) : {data: NO_OBJECTS};
  if (to.error) return unavailable(release, to.error);
  if (from.error) return unavailable(base, from.error);
  if (!from.data || !to.data) return note('Loading…');
  const objects = compare(from.data, to.data, !!(release.spec.rollbackTo || base?.spec.rollbackTo));
  if (!objects.length) return note('No differences.');
  return [
    objects.slice(0, MOST_OBJECTS).map(objectLines),
    objects.length > MOST_OBJECTS && note(`${plural(objects.length - MOST_OBJECTS, 'more object')} changed.`),
  ];
}

/** Compares a release with the one that ran before it, or with the release that the URL specifies. */
function changes(release, list, baseNumber) {
  const {number} = release.spec;
  const earlier = list.filter(({spec}) => spec.number < number);
  const previous = currentOf(earlier);
  const current = currentOf(list);
  const base = baseNumber ? list.find(({spec}) => `${spec.number}` === baseNumber) : previous;
  // If earlier releases are no longer kept, one of them may have succeeded.
  const isBaseGone = !base && (baseNumber || earlier.length < number - 1);
  const tab = (text, href, isShown) => h('a', {href, 'aria-current': isShown && 'page'}, text);
  return h(
    'section.changes',
    h('h2', base ? `Changes from release ${base.spec.number} to release ${number}` : 'Changes'),
    current &&
      ![release, previous].includes(current) &&
      h(
        'nav.tabs',
        {'aria-label': 'Compare with'},
        tab('What it changed', releasePage(release), !baseNumber),
        tab('Compare with current', releasePage(release, current.spec.number), base === current),
      ),
    isBaseGone ? note('The release to compare with is no longer kept.') : differencesFrom(base, release),
  );
}

/** Returns the logs from a release's start until it failed, or until the next successful release started. */
function logs(world, release, list, workloads) {
  const {metadata, spec, status} = release;
  const next = list.findLast(other => other.spec.number > spec.number && hasSucceeded(other));
  const end = hasSucceeded(release) ? next?.metadata.creationTimestamp : status?.finishedAt;
  // The API truncates both times to whole seconds.
  const until = Math.min(end ? Date.parse(end) + 1000 : Infinity, world.revision ? world.time : Infinity);
  const record = useRecord(release);
  const owned = [...world.owners.values()].filter(({owner}) => owner && workloads.some(({uid}) => uid === owner.uid));
  const ids = [...[...workloads, ...owned].map(({kind, name}) => `${kind}/${name}`), ...(record.data?.keys() ?? [])];
  const selection = {
    ns: metadata.namespace,
    owners: [...new Set(ids.filter(id => WORKLOAD.test(id)))].sort(),
    pod: status?.failedContainer?.pod,
    since: Date.parse(metadata.creationTimestamp),
    until: Number.isFinite(until) ? until : undefined,
  };
  const ending = next && hasSucceeded(release) ? `release ${next.spec.number}` : 'it ended';
  const title = end ? `Logs until ${ending}` : 'Logs since it started';
  return section(title, record.data || record.error ? h('steer-logs', {retained: JSON.stringify(selection)}) : note('Loading…'));
}

/** Returns the page of a release. `list` holds the project's releases, and `workloads` its workloads. */
export function releaseView(world, [ns, name, number, baseNumber], list, workloads) {
  const release = list.find(({spec}) => `${spec.number}` === number);
  const title = `${name}, release ${number}`;
  const back = ['Project', projectPage(ns, name)];
  if (!release) return page(head(title, 'This release does not exist, or is no longer kept.', [back]));
  const {message, changes: failedChanges = []} = release.status ?? {};
  return h(
    'div.page.project',
    h(
      'div.head',
      h('h1', title),
      h('p', statusOf(release, list), '. ', sentence(message)),
      h('div.actions', action(back), rollBackButton(release, list)),
    ),
    h(
      'div.columns',
      h('div', changes(release, list, baseNumber)),
      h(
        'div',
        section('Details', facts([['Namespace', ns], ...detailsOf(release, world.time)])),
        failedChanges.length > 0 && section('What it attempted', failedChanges.map(line => h('p.quote', line))),
      ),
    ),
    logs(world, release, list, workloads),
  );
}
