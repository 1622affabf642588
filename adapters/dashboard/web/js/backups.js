// The backups in the server's folder and in the cluster's repository.
import {use} from './api.js';
import {count, h, plural, sentence, span} from './dom.js';
import {findingList, findings} from './findings.js';
import {address, facts, filterBox, head, mark, note, objectPage, page, pagedRows, section} from './parts.js';

const INTERVAL = 30e3; // ms between two listings. Each one is a request to the repository

/** Returns the backups that exist, as `use` does. `data` is {stores, lastCopies}. */
export const useBackups = () => use('/apis/steersman.io/v1/backups', INTERVAL);

export const backupLink = (name, text = name) => h('a.inward', {href: address('backups', name)}, text);
export const ago = time => `${span(Date.now() - Date.parse(time))} ago`;
export const placeOf = ({location, server}) => (server ? `${location} on ${server}` : `the repository ${location}`);

/** Shows the diagnosis of backups that fail, are overdue or are damaged. */
export const backupProblems = world =>
  findingList(findings(world).filter(({reason}) => /^Backup|^VolumeEmptied$/.test(reason)), world.time);

const volumeName = ({volume, claim, bind}) => (bind ? `${bind.path} on ${bind.node}` : claim || volume);

function contents({copies, missing, is_damaged: isDamaged}) {
  if (isDamaged) return [mark('fails'), 'Damaged'];
  if (missing.length) return [mark('waits'), `${count(copies.length)}, and ${count(missing.length)} missing`];
  return copies.length ? count(copies.length) : 'None';
}

function storeSection(store, filter) {
  const matches = ({name, copies}) => [name, ...copies.map(volumeName)].join(' ').toLowerCase().includes(filter);
  const found = store.backups.filter(matches).reverse();
  const line = backup => [backupLink(backup.name), h('span', {title: backup.time}, ago(backup.time)), contents(backup)];
  return section(
    `In ${placeOf(store)}`,
    store.error
      ? h('p.quote', mark('fails'), sentence(`these backups could not be listed: ${store.error}`))
      : found.length
        ? pagedRows(['Backup', 'Started', 'Volumes'], found, line, 30, store.location)
        : note(store.backups.length ? 'No backup matches.' : 'No backups.'),
  );
}

function backupPage(stores, name, filter) {
  const store = stores.find(({backups}) => backups.some(backup => backup.name === name));
  const all = [['All backups', '#/backups']];
  if (!store) return page(head(name, 'This backup does not exist, or has been removed.', all));
  const {time, copies, missing, left_out: leftOut, images = [], is_damaged: isDamaged} = store.backups.find(it => it.name === name);
  const line = copy => {
    const [namespace, claim] = copy.claim.split('/');
    const href = claim && !copy.bind && objectPage({kind: 'PersistentVolumeClaim', namespace, name: claim});
    return [href ? h('a', {href}, copy.claim) : volumeName(copy), copy.backup === name ? 'This backup' : copy.backup, copy.volume];
  };
  const gaps = [...missing.map(volume => `Not saved: volume ${volume}`), ...leftOut.map(text => `Not included: ${text}`)];
  const found = copies.filter(copy => `${volumeName(copy)} ${copy.volume}`.toLowerCase().includes(filter));
  return page(
    head(name, isDamaged ? [mark('fails'), 'It is damaged, and cannot be fully restored.'] : `Started ${ago(time)}.`, all),
    section('Details', facts([['Stored in', placeOf(store)], ['Started', time], ['Images', images.length > 0 && count(images.length)]])),
    section(
      'Volumes',
      copies.length > 10 && filterBox(filter, 'Filter volumes'),
      copies.length ? pagedRows(['Claim or path', 'Copied by', 'Volume'], found, line) : note('It contains only objects.'),
      gaps.map(text => h('p.quote', mark('waits'), text)),
    ),
  );
}

/** Shows #/backups, or one backup if its name follows. */
export function backups(world, [name], filter) {
  if (world.revision) return page(head('Backups', 'Backups are shown only for the present.'));
  const {data, error} = useBackups();
  if (error?.code === 403) return page(head('Backups', 'Only administrators and cluster-wide viewers can list backups.'));
  if (error || !data) return page(head('Backups', error ? sentence(error.message) : 'Loading…'));
  if (name) return backupPage(data.stores, name, filter);
  const total = data.stores.flatMap(({backups}) => backups).length;
  return page(
    head('Backups', `${plural(total, 'backup')}. Those in other directories, or on other machines, are not listed.`),
    backupProblems(world),
    total > 0 && filterBox(filter, 'Filter by backup or volume'),
    data.stores.map(store => storeSection(store, filter)),
  );
}
