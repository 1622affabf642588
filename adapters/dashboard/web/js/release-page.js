// One release of a project: its progress or verdict, its diagnosis, what it changes, and the logs from its time.
import {h, sentence} from './dom.js';
import {findingList, findings, storedFinding} from './findings.js';
import {logs, ownerIds} from './logs.js';
import {paged} from './paging.js';
import {action, facts, head, mark, note, page, projectPage, section} from './parts.js';
import {currentOf, detailsOf, messageOf, phaseOf, releasePage, rollBackButton, runningOf, statusOf, useContents} from './releases.js';

const WORKLOAD = /^(Deployment|StatefulSet|DaemonSet|Job)\//;
const TAGS = {'+': 'ins', '-': 'del', '~': 'mark'};

const hasSucceeded = release => phaseOf(release) === 'Succeeded';

/** Returns the lines of `steer releases --diff`, from the release `base` or else from an empty project. */
function differencesFrom(base, release) {
  const {data, error} = useContents(release, base);
  if (error?.code === 403) {
    return note(
      'You cannot see this diff, because releases are stored in Secrets and your access does not include reading Secrets. ',
      `To see it, sign in with the edit role in ${release.metadata.namespace}.`,
    );
  }
  if (!data) return note(error ? sentence(error.message) : 'Loading…');
  if (!data.changes.length) return note('No differences.');
  return paged('diff', data.changes, 200, shown => h('div.yaml', shown.map(line => h(TAGS[line[0]] ?? 'span', line))));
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
function releaseLogs(world, release, list, workloads) {
  const {metadata, spec, status} = release;
  const next = list.findLast(other => other.spec.number > spec.number && hasSucceeded(other));
  const end = hasSucceeded(release) ? next?.metadata.creationTimestamp : status?.finishedAt;
  const recorded = useContents(release).data?.objects ?? [];
  const selection = {
    ns: metadata.namespace,
    owners: [...ownerIds(world, workloads), ...recorded].filter(id => WORKLOAD.test(id)),
    pods: status?.failedContainer ? [status.failedContainer.pod] : [],
    since: Date.parse(metadata.creationTimestamp),
    // The API truncates both times to whole seconds.
    until: end ? Date.parse(end) + 1000 : undefined,
  };
  const ending = next && hasSucceeded(release) ? `release ${next.spec.number}` : 'it ended';
  return section(end ? `Logs until ${ending}` : 'Logs since it started', logs(world, selection));
}

/** Returns the findings that a release has stored, or while it runs without any, those of the project's workloads. */
function diagnosisOf(world, release, workloads) {
  const stored = (release.status?.findings ?? []).map(storedFinding);
  if (stored.length || !runningOf([release])) return stored;
  const isOwn = ({kind, namespace, name}) => workloads.some(it => it.kind === kind && it.ns === namespace && it.name === name);
  return findings(world).filter(({objects}) => objects.some(isOwn));
}

const siteCheck = ({host, path, after}) =>
  h('p.quote', mark(after ? 'ready' : 'starts'), `${host}${path}: ${after ? 'passed' : 'not passed'}`);

/** Returns the page of a release. `list` holds the project's releases, and `workloads` its workloads. */
export function releaseView(world, [ns, name, number, baseNumber], list, workloads) {
  const release = list.find(({spec}) => `${spec.number}` === number);
  const title = `${name}, release ${number}`;
  const back = ['Project', projectPage(ns, name)];
  if (!release) return page(head(title, 'This release does not exist: it has not started yet, or is no longer kept.', [back]));
  const message = messageOf(world, release, list);
  const {warning, isSiteDown, sites = [], changes: failedChanges = []} = release.status ?? {};
  return h(
    'div.page.project',
    h(
      'div.head',
      h('h1', title),
      h('p', {role: 'status'}, statusOf(release, list), '. ', isSiteDown && 'Its site was still down. ', sentence(message)),
      h('div.actions', action(back), rollBackButton(world, release, list)),
    ),
    h('div', findingList(diagnosisOf(world, release, workloads), world.time, true)),
    h(
      'div.columns',
      h('div', changes(release, list, baseNumber)),
      h(
        'div',
        section('Details', facts([['Namespace', ns], ...detailsOf(release, world.time)])),
        sites.length > 0 && section('Site checks', paged('sites', sites, 20, shown => shown.map(siteCheck))),
        warning && section('Warning', h('p.quote', sentence(warning.message))),
        failedChanges.length > 0 && section('What it attempted', failedChanges.map(line => h('p.quote', line))),
      ),
    ),
    releaseLogs(world, release, list, workloads),
  );
}
