// A project's volumes and their backups. The backup records are outside the project's namespace, so a user may not see them.
import {use} from './api.js';
import {h, plural, span} from './dom.js';
import {pathIn, useList} from './kinds.js';
import {projectOf} from './model.js';
import {exact, mark, note, objectPage, rows, section} from './parts.js';

const CLAIMS = {root: '/api/v1', resource: 'persistentvolumeclaims', namespaced: true};
const VOLUMES = {root: '/api/v1', resource: 'persistentvolumes'};
const BACKUPS = '/api/v1/namespaces/kube-system/configmaps/steersman-backups';
const BACKUP_INTERVAL = 30e3; // ms between two reads of a backup record
const MOST_VOLUMES = 30; // each needs a request

function parse(json) {
  try {
    return JSON.parse(json) ?? {};
  } catch {
    return {};
  }
}

const ago = (time, now) => h('span', {title: time}, `${span(now - Date.parse(time))} ago`);

/** Returns the claims that a project declares or that its workloads use: {items, error, loading}. */
export function useClaims(world, ns, {workloads, owns}) {
  const uses = workloads.flatMap(workload => [workload, ...workload.pods]).flatMap(({uses}) => uses ?? []);
  const used = new Set(uses.filter(({kind}) => kind === 'PersistentVolumeClaim').map(({name}) => name));
  // A StatefulSet keeps the claims of the pods that it no longer has.
  const prefixes = workloads.flatMap(({name, claimTemplates = []}) => claimTemplates.map(template => `${template}-${name}`));
  const isMember = ({metadata}) =>
    owns('PersistentVolumeClaim', metadata) ||
    used.has(metadata.name) ||
    (!projectOf(metadata) && prefixes.includes(metadata.name.replace(/-\d+$/, '')));
  const list = useList(CLAIMS, ns, exact(world));
  return {...list, items: list.items.filter(isMember)};
}

/** Returns the text about a claim's last backup, and whether the user is not allowed to read its record. */
function lastBackup({metadata, spec}, now) {
  if (metadata.annotations?.['steersman.io/skip-backup'] === 'true') return {text: 'Excluded'};
  if (!spec.volumeName) return {text: '–'};
  const {data, error} = use(pathIn(VOLUMES, '', spec.volumeName), BACKUP_INTERVAL);
  if (error) return {text: 'Unknown', isForbidden: error.code === 403};
  if (!data) return {text: '…'};
  const {time} = parse(data.metadata.annotations?.['steersman.io/last-backup']);
  return {text: Date.parse(time) ? ago(time, now) : [mark('waits'), 'None']};
}

/** Describes the cluster's backup repository, if it has one and the user can read its state. */
function repository(now) {
  const {data, error} = use(BACKUPS, BACKUP_INTERVAL);
  if (error || !data) return false;
  const {lastWhole, overdueAt, failure, gaps, damage} = parse(data.data?.repository);
  const problems = [
    failure && `The last scheduled backup failed: ${failure}`,
    gaps?.length > 0 && 'The last backup is missing some volumes.',
    Date.parse(overdueAt) < now && 'The next backup is overdue.',
    damage && 'A check found damage in the backup repository.',
  ];
  return [
    lastWhole && note("The cluster's last complete backup was ", ago(lastWhole, now), '.'),
    problems.filter(Boolean).map(text => h('p.quote', mark('fails'), text)),
  ];
}

export function volumes(world, claims, workloads) {
  const title = 'Volumes and backups';
  if (claims.error) return section(title, note(`The volumes could not be listed: ${claims.error.message}`));
  if (claims.loading) return section(title, note('Loading…'));
  const hostPaths = [...new Set(workloads.flatMap(({hostPaths}) => hostPaths ?? []))];
  const shown = claims.items.slice(0, MOST_VOLUMES);
  const backups = shown.map(claim => (world.revision ? {text: '–'} : lastBackup(claim, world.time)));
  const ofClaim = ({metadata: {namespace, name}, spec, status}, i) => [
    h('a', {href: objectPage({kind: 'PersistentVolumeClaim', namespace, name})}, name),
    status?.phase === 'Bound' ? (status.capacity ?? spec.resources?.requests)?.storage : [mark('waits'), status?.phase ?? 'Pending'],
    backups[i].text,
  ];
  const lines = [...shown.map(ofClaim), ...hostPaths.map(path => [[path, ' ', h('small', 'bind mount')], '–', 'Not tracked'])];
  const more = claims.items.length + hostPaths.length - MOST_VOLUMES;
  return section(
    title,
    lines.length ? rows(['Volume', 'Size', 'Last backup'], lines.slice(0, MOST_VOLUMES)) : note('This project has no volumes.'),
    more > 0 && note(`${plural(more, 'more volume')}: see Resources.`),
    backups.some(({isForbidden}) => isForbidden) &&
      note('Backup times are stored outside this namespace, where your role cannot read them. Ask a cluster administrator.'),
    !world.revision && repository(world.time),
  );
}
