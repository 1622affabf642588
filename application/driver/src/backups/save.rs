//! Writes one backup, and removes the expired ones.

use super::error::BackupError;
use super::nodes::{Source, reply};
use super::receive::{CopyError, Received, Receiver};
use crate::api::saves::{FilesCommand, Measured};
use crate::overlap::Running;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use steersman_application::backups::contents::{Contents, Item, Unsupported};
use steersman_application::backups::health::first_of;
use steersman_application::backups::selection;
use steersman_application::claims::last_backup::{BackupPlace, LastBackup};
use steersman_domain::backups::{
    BackupRetention, BackupStore, CopyContent, Inventory, Report, RepositoryBackup, StoreFailure, VolumeCopy,
};
use steersman_domain::ports::{Clock, SavedState};
use steersman_domain::volume_copies::RESTORING;
use steersman_domain::{Str, Time};

/// The time for which a group is copied alone. The next one then begins beside it.
const HEAD_START: Duration = Duration::from_secs(60);
/// Maximum number of groups at a time. Each needs room on its node, and a process of restic.
const MAX_GROUPS: usize = 3;
/// Limits for copying a group again whose files have changed meanwhile. A mostly idle database soon has a quiet moment,
/// and a large or busy volume would only take longer.
const MAX_REPEATS: u32 = 2;
const REPEAT_PERIOD: Duration = Duration::from_secs(30);

/// The time for the walk over the files of a group, and the least time for their copy.
const BASE_BUDGET: Duration = Duration::from_secs(30 * 60);
/// Further time for the copy: far more than any disk or network needs, but none for holes.
const BYTES_PER_SECOND: u64 = 256 * 1024;
const ENTRIES_PER_SECOND: u64 = 100;
/// The time for a group whose node does not report its size.
const UNMEASURED_BUDGET: Duration = Duration::from_secs(12 * 3600);

/// The text in a node's reply that indicates a missing path. The reply has no error code.
const NOT_FOUND: &str = "No such file or directory";

/// The writing of a backup.
#[allow(missing_debug_implementations, reason = "it has only ports")]
pub struct Save<'a> {
    /// The nodes.
    pub source: &'a dyn Source,
    /// The destination.
    pub store: &'a dyn BackupStore,
    /// Clock.
    pub clock: &'a dyn Clock,
    /// Takes the progress, and all that the backup lacks.
    pub report: &'a dyn Report,
    /// The earlier backups of the cluster in that store, oldest first.
    pub earlier: &'a [RepositoryBackup],
    /// False if the store is known to be damaged, so that even unchanged files are written again.
    pub trusts_earlier: bool,
    /// If set, only the files of these namespaces are read. The backup refers to the last copies of the others.
    pub only: Option<&'a BTreeSet<Str>>,
    /// True if volumes that have lost all their files are empty on purpose.
    pub accepts_empty: bool,
}

/// A backup that was written.
#[derive(Clone, Debug)]
pub struct Saved {
    /// The backup.
    pub backup: RepositoryBackup,
    /// The size of its objects in the store.
    pub state_bytes: u64,
    /// The volumes and bind mounts whose present files it lacks, each with the cause.
    pub gaps: Vec<String>,
    /// The images that it should have and lacks, each with the cause.
    pub missing_images: Vec<String>,
}

impl Saved {
    /// Returns the words for the number of saved volumes, among which bind mounts count.
    pub fn count(&self) -> String {
        let total = self.backup.copies.len() + self.backup.missing.len();
        format!("{} of {total} volumes saved", total - self.gaps.len())
    }

    /// Returns the error for a backup with gaps.
    pub fn incomplete(&self) -> Option<BackupError> {
        let total = self.backup.copies.len() + self.backup.missing.len();
        let gaps = self.gaps.len();
        let missing = match (gaps, self.missing_images.len()) {
            (0, 0) => return None,
            (0, images) => format!("{images} images"),
            _ => format!("{gaps} of {total} volumes"),
        };
        Some(BackupError::Incomplete(format!("the backup is missing {missing}")))
    }

    /// Describes the gaps for a finding, if there are any. `location` is that of the store.
    pub fn problem(&self, location: &str) -> Option<String> {
        let gaps = first_of(self.shortfalls()).join("; ");
        self.incomplete().map(|_| format!("the backup {} in {location} is incomplete: {gaps}", self.backup.name))
    }

    /// Returns a sentence for each volume and image that the backup lacks.
    pub fn shortfalls(&self) -> Vec<String> {
        [&self.gaps[..], &self.missing_images].concat()
    }
}

/// The result for one item.
enum Outcome {
    Copied(VolumeCopy),
    /// The files cannot be saved now.
    Failed(String),
    /// No backup can save them.
    LeftOut(&'static str),
}

/// The results of an attempt at a group, in the order of its items.
struct Attempt<'a> {
    group: &'a [Item],
    outcomes: Vec<Outcome>,
    is_worth_repeating: bool,
}

fn time_budget(inventories: &[Option<Inventory>]) -> Duration {
    let mut seconds = 0;
    for inventory in inventories {
        let Some(Inventory { bytes, entries, .. }) = inventory else { return UNMEASURED_BUDGET };
        seconds += bytes / BYTES_PER_SECOND + entries / ENTRIES_PER_SECOND;
    }
    BASE_BUDGET + Duration::from_secs(seconds)
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

impl<'a> Save<'a> {
    /// Prepares a backup that reads everything, and knows of no earlier ones.
    pub fn new(
        source: &'a dyn Source,
        store: &'a dyn BackupStore,
        clock: &'a dyn Clock,
        report: &'a dyn Report,
    ) -> Self {
        Save { source, store, clock, report, earlier: &[], trusts_earlier: false, only: None, accepts_empty: false }
    }

    /// Writes a backup that has nothing yet. A volume that cannot be read is a gap, and the rest is saved.
    ///
    /// # Errors
    /// When the store fails. There is no new backup then.
    pub fn run(
        &'a self,
        backup: RepositoryBackup,
        contents: &'a Contents,
        state: SavedState,
    ) -> std::pin::Pin<Box<dyn Future<Output = Result<Saved, StoreFailure>> + Send + 'a>> {
        Box::pin(self.write(backup, contents, state))
    }

    async fn write(
        &self,
        mut backup: RepositoryBackup,
        contents: &Contents,
        state: SavedState,
    ) -> Result<Saved, StoreFailure> {
        let attempts = self.copy_all(&backup, contents).await?;
        backup.left_out = contents.left_out_texts();
        let mut gaps = Vec::new();
        for (item, outcome) in attempts.into_iter().flat_map(|attempt| attempt.group.iter().zip(attempt.outcomes)) {
            let outcome = match outcome {
                Outcome::Failed(cause) => self.review_failure(item, cause, contents, &backup.name).await,
                outcome => outcome,
            };
            match outcome {
                Outcome::Copied(copy) => backup.copies.push(copy),
                Outcome::LeftOut(reason) => backup.left_out.push(format!("{}: {reason}", item.title())),
                Outcome::Failed(cause) => {
                    let earlier = self.earlier_copy(item);
                    let instead = earlier.map(|copy| format!("; the backup reuses its files from {}", copy.backup));
                    let gap = format!("{} was not saved: {cause}", item.title());
                    self.report.warn(format!("{gap}{}", instead.unwrap_or_default()));
                    gaps.push(gap);
                    match earlier {
                        Some(copy) => backup.copies.push(copy.clone()),
                        None => backup.missing.push(item.name.to_string()),
                    }
                }
            }
        }
        for Unsupported { volume, title, reason } in &contents.unsupported {
            let gap = format!("{title} was not saved: {reason}");
            self.report.warn(gap.clone());
            gaps.push(gap);
            backup.missing.push(volume.to_string());
        }
        let state_bytes = self.store.commit(&backup, state).await?;
        for item in contents.items().filter(|item| item.volume().is_some()) {
            if let Some(copy) = backup.copy_of(&item.name).filter(|copy| copy.backup == backup.name) {
                self.note_backup(item, copy, backup.time).await;
            }
            if item.volume().is_some_and(|volume| volume.metadata.is_deleting()) {
                self.report.warn(format!("the volume of {} will be deleted along with that claim", item.title()));
            }
        }
        for text in &backup.left_out {
            self.report.warn(format!("not included: {text}"));
        }
        Ok(Saved { backup, state_bytes, gaps, missing_images: Vec::new() })
    }

    /// Decides whether an unreadable item makes the backup incomplete. It does not if there were no files to protect.
    async fn review_failure(&self, item: &Item, cause: String, contents: &Contents, backup: &str) -> Outcome {
        // People move or delete a project's directory after `compose down`. In case that was an accident, its last
        // files stay in the backups.
        if contents.unused_binds.contains(&item.name) && cause.contains(NOT_FOUND) {
            let Some(mut copy) = self.earlier_copy(item).cloned() else {
                return Outcome::LeftOut("it no longer exists");
            };
            self.report.warn(format!("{} no longer exists: the backup keeps its last saved files", item.title()));
            backup.clone_into(&mut copy.backup);
            return Outcome::Copied(copy);
        }
        let Some(volume) = item.volume() else { return Outcome::Failed(cause) };
        // A store that shares copies falls back on the previous copy, which it does only for a gap.
        if volume.metadata.annotations.contains_key(RESTORING) && !self.store.shares_copies() {
            return Outcome::LeftOut("it is being restored from another backup");
        }
        if self.source.is_deleted(volume).await {
            // The backup's objects still include the claim, so restoring them needs its files.
            let Some(copy) = self.earlier_copy(item) else {
                return Outcome::LeftOut("it was deleted during the backup");
            };
            let title = item.title();
            self.report
                .warn(format!("{title} was deleted during the backup, which reuses its files from {}", copy.backup));
            return Outcome::Copied(copy.clone());
        }
        Outcome::Failed(cause)
    }

    async fn note_backup(&self, item: &Item, copy: &VolumeCopy, time: Time) {
        // A store without shared copies has a file for each.
        let place = if self.store.shares_copies() {
            BackupPlace::Repository(copy.backup.clone())
        } else {
            BackupPlace::Archive(copy.snapshot.clone())
        };
        if let Err(error) = self.source.note_backup(&item.name, &LastBackup::new(time, place)).await {
            self.report.warn(format!(
                "{} was saved, but the backup could not be recorded for `steer why`: {error}",
                item.title()
            ));
        }
    }

    /// Returns the last copy of an item that a new backup may name.
    fn earlier_copy(&self, item: &Item) -> Option<&VolumeCopy> {
        if !self.store.shares_copies() {
            return None;
        }
        self.earlier.iter().rev().find_map(|backup| backup.copy_of(&item.name))
    }

    /// Returns the last copies of a group that this backup does not read.
    fn skipped_copies(&self, group: &[Item]) -> Option<Vec<VolumeCopy>> {
        let only = self.only?;
        if group.iter().any(|item| only.contains(item.namespace())) {
            return None;
        }
        group.iter().map(|item| self.earlier_copy(item).cloned()).collect()
    }

    /// Classifies a new copy. A claim that was deleted and created again has another volume, so its name counts too.
    fn content_of(&self, new: &VolumeCopy, inventory: Option<&Inventory>) -> CopyContent {
        let mut earlier = self.earlier.iter().rev().flat_map(|backup| &backup.copies);
        let previous = earlier.find(|it| it.volume == new.volume || (!new.claim.is_empty() && it.claim == new.claim));
        CopyContent::of(inventory.and_then(|it| it.has_files), if self.accepts_empty { None } else { previous })
    }

    /// Copies all groups, so that a slow one does not hold up the others. Those that showed no single moment are repeated
    /// at the end, each alone: their node may have lacked the room for two copies.
    async fn copy_all<'c>(
        &self,
        backup: &RepositoryBackup,
        contents: &'c Contents,
    ) -> Result<Vec<Attempt<'c>>, StoreFailure> {
        let mut waiting: VecDeque<&[Item]> = contents.groups.iter().map(Vec::as_slice).collect();
        let mut running = Running::new();
        let mut attempts = Vec::new();
        while attempts.len() < contents.groups.len() {
            if let Some(group) = waiting.pop_front() {
                running.push(self.attempt(backup, group));
            }
            let may_overlap = !waiting.is_empty() && running.len() < MAX_GROUPS;
            tokio::select! {
                biased;
                attempt = running.next() => attempts.push(attempt?),
                () = self.clock.sleep(HEAD_START), if may_overlap => {}
            }
        }
        for attempt in &mut attempts {
            let began = self.clock.monotonic();
            for _ in 0..MAX_REPEATS {
                if attempt.is_worth_repeating && self.clock.monotonic() < began + REPEAT_PERIOD {
                    *attempt = self.attempt(backup, attempt.group).await?;
                }
            }
        }
        Ok(attempts)
    }

    async fn attempt<'c>(&self, backup: &RepositoryBackup, group: &'c [Item]) -> Result<Attempt<'c>, StoreFailure> {
        if let Some(copies) = self.skipped_copies(group) {
            let outcomes = copies.into_iter().map(Outcome::Copied).collect();
            return Ok(Attempt { group, outcomes, is_worth_repeating: false });
        }
        let mut outcomes: Vec<Option<Outcome>> = group.iter().map(|_| None).collect();
        let result = self.copy_group(backup, group, &mut outcomes).await;
        if let Err(CopyError::Store(error @ StoreFailure::Unusable(_))) = result {
            return Err(error);
        }
        let is_worth_repeating = matches!(result, Err(CopyError::NoMoment { is_worth_repeating: true, .. }));
        let cause = result.err().map(|error| error.to_string()).unwrap_or_default();
        let outcomes = outcomes.into_iter().map(|it| it.unwrap_or_else(|| Outcome::Failed(cause.clone()))).collect();
        Ok(Attempt { group, outcomes, is_worth_repeating })
    }

    async fn within<T>(
        &self,
        budget: Duration,
        work: impl Future<Output = Result<T, CopyError>>,
    ) -> Result<T, CopyError> {
        tokio::select! {
            biased;
            result = work => result,
            () = self.clock.sleep(budget) => Err(CopyError::TooSlow(budget)),
        }
    }

    /// Asks the node to measure each item. Returns `None` if the cluster is stopped.
    async fn measure(&self, node: &str, group: &[Item]) -> Result<Option<Vec<Measured>>, CopyError> {
        let command = FilesCommand::Measure(group.iter().map(Item::place).collect());
        let Some(stream) = self.source.command(node, &command).await? else { return Ok(None) };
        let measured: Vec<Measured> = reply(stream).await?;
        if measured.len() == group.len() {
            Ok(Some(measured))
        } else {
            Err(CopyError::Unexpected("an unexpected reply"))
        }
    }

    /// Sets the outcome of each item, unless it fails.
    async fn copy_group(
        &self,
        backup: &RepositoryBackup,
        group: &[Item],
        outcomes: &mut [Option<Outcome>],
    ) -> Result<(), CopyError> {
        // The volumes may have changed their node since the backup began.
        let node = match group.iter().find_map(Item::volume) {
            Some(volume) => self.source.node_of(volume).await?,
            None => group.first().map(|item| item.node.clone()).unwrap_or_default(),
        };
        let measured = self.within(BASE_BUDGET, self.measure(&node, group)).await?;
        let mut items = Vec::new();
        let mut inventories = Vec::new();
        for (index, item) in group.iter().enumerate() {
            // A bind mount that cannot be read does not keep the claims of its pod from being saved.
            let inventory = match (measured.as_ref().map(|all| &all[index]), item.bind()) {
                (Some(Measured::Files(inventory)), _) => Some(inventory.clone()),
                (Some(Measured::Unreadable(cause)), Some(_)) => {
                    outcomes[index] = Some(Outcome::Failed(cause.clone()));
                    continue;
                }
                (Some(Measured::Unsupported), Some(_)) => {
                    outcomes[index] =
                        Some(Outcome::LeftOut("it is a socket or a device, or contains the data directory"));
                    continue;
                }
                (None, Some(_)) => {
                    let cause = "its node is stopped: start it to save bind mounts";
                    outcomes[index] = Some(Outcome::Failed(cause.into()));
                    continue;
                }
                (_, None) => None,
            };
            let mut copy = item.copy(&backup.name);
            copy.fingerprint = inventory.as_ref().and_then(|inventory| inventory.fingerprint.clone());
            copy.content = self.content_of(&copy, inventory.as_ref());
            items.push((item, copy));
            inventories.push(inventory);
        }
        let copies = match self.unchanged_copies(&items) {
            Some(copies) => copies,
            None => {
                let Save { source, store, clock, report, .. } = *self;
                let receiver = Receiver { source, store, clock, report, backup, items: &items };
                let received = self.within(time_budget(&inventories), receiver.receive(&node)).await?;
                self.new_copies(&items, received)
            }
        };
        for (outcome, copy) in outcomes.iter_mut().filter(|outcome| outcome.is_none()).zip(copies) {
            *outcome = Some(Outcome::Copied(copy));
        }
        Ok(())
    }

    /// Returns the earlier copies of a group, if no file has changed since they were made. They then show the present.
    fn unchanged_copies(&self, items: &[(&Item, VolumeCopy)]) -> Option<Vec<VolumeCopy>> {
        let mut copies = Vec::new();
        for (item, new) in items {
            let earlier = self.earlier_copy(item)?;
            let is_same = new.fingerprint.is_some() && earlier.fingerprint == new.fingerprint;
            if !self.trusts_earlier || !is_same || earlier.claim != new.claim || earlier.bind != new.bind {
                return None;
            }
            let mut copy = new.clone();
            copy.snapshot.clone_from(&earlier.snapshot);
            copies.push(copy);
        }
        for (item, _) in items {
            self.report.note(format!("{}: unchanged", item.title()));
        }
        Some(copies)
    }

    fn new_copies(&self, items: &[(&Item, VolumeCopy)], received: Received) -> Vec<VolumeCopy> {
        let mut copies = Vec::new();
        for ((item, copy), written) in items.iter().zip(received.archives) {
            let size = mebibytes(written.bytes);
            let amounts = match written.new_bytes {
                Some(new) => format!("{size:.1} MiB read, {:.1} MiB new", mebibytes(new)),
                None => format!("{size:.1} MiB saved"),
            };
            self.report.note(format!("{}: {amounts}, paused for {} ms", item.title(), received.pause.as_millis()));
            let mut copy = copy.clone();
            copy.snapshot = written.snapshot;
            copies.push(copy);
        }
        copies
    }
}

/// Removes those of some backups of a cluster that have expired, and returns them. `is_thorough` is as in
/// [`BackupStore::remove`].
///
/// # Errors
/// When the store fails.
pub async fn prune(
    store: &dyn BackupStore,
    cluster: &str,
    backups: &[RepositoryBackup],
    retention: &BackupRetention,
    now: Time,
    is_thorough: bool,
) -> Result<Vec<RepositoryBackup>, StoreFailure> {
    let expired = selection::expired(backups, retention, now);
    if is_thorough || !expired.is_empty() {
        store.remove(cluster, &expired, now, is_thorough).await?;
    }
    Ok(expired)
}
