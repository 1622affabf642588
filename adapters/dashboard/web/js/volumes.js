// A project's volumes, and the last backup that contains each of them.
import {ago, backupLink, placeOf, useBackups} from './backups.js';
import {h, sentence} from './dom.js';
import {useList} from './kinds.js';
import {projectOf} from './model.js';
import {exact, mark, note, objectPage, pagedRows, section} from './parts.js';

const CLAIMS = {root: '/api/v1', resource: 'persistentvolumeclaims', namespaced: true};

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

function lastBackup({metadata, spec}, {data, error}) {
  const copy = !error && data?.lastCopies[spec.volumeName];
  if (copy) return backupLink(copy.backup, ago(copy.time));
  if (metadata.annotations?.['steersman.io/skip-backup'] === 'true') return 'Excluded';
  if (!spec.volumeName) return '–';
  if (error || data?.stores.some(store => store.error)) return 'Unknown';
  return data ? [mark('waits'), 'None'] : '…';
}

/** Says where the backups were looked for, or why that failed. */
function origin({data, error}) {
  if (error?.code === 403) return note('Backups belong to the whole cluster, and your role cannot read them. Ask an administrator.');
  if (error) return note(sentence(`the backups could not be listed: ${error.message}`));
  const describe = store => (store.error ? `Could not list ${placeOf(store)}: ${store.error}` : `Checked ${placeOf(store)}`);
  return data?.stores.length > 0 && note(data.stores.map(store => sentence(describe(store))).join(' '));
}

export function volumes(world, claims, workloads) {
  const title = 'Volumes and backups';
  if (claims.error) return section(title, note(`The volumes could not be listed: ${claims.error.message}`));
  if (claims.loading) return section(title, note('Loading…'));
  const hostPaths = [...new Set(workloads.flatMap(({hostPaths}) => hostPaths ?? []))];
  if (!claims.items.length && !hostPaths.length) return section(title, note('This project has no volumes.'));
  const backups = !world.revision && useBackups();
  const ofClaim = claim => {
    const {metadata: {namespace, name}, spec, status} = claim;
    return [
      h('a', {href: objectPage({kind: 'PersistentVolumeClaim', namespace, name})}, name),
      status?.phase === 'Bound' ? (status.capacity ?? spec.resources?.requests)?.storage : [mark('waits'), status?.phase ?? 'Pending'],
      backups ? lastBackup(claim, backups) : '–',
    ];
  };
  const ofPath = path => [[path, ' ', h('small', 'bind mount')], '–', h('a.inward', {href: '#/backups'}, 'See Backups')];
  const lines = [...claims.items.map(ofClaim), ...hostPaths.map(ofPath)];
  return section(title, pagedRows(['Volume', 'Size', 'Last backup'], lines, line => line, 30), backups && origin(backups));
}
