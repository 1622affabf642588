//! The retention of backups in a folder.
//!
//! Every archive there is a full copy, so a folder keeps fewer copies of each volume than it keeps backups. The last
//! good copy of an existing volume is never removed, however many later backups have missed that volume.

use super::selection;
use async_trait::async_trait;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::Time;
use steersman_domain::backups::{
    BackupRetention, BackupStore, CopyContent, RepositoryBackup, StoreFailure, VolumeCopy,
};

/// A store in which each backup has its own archives, on a disk of limited size.
#[async_trait]
pub trait ArchiveFolder: BackupStore {
    /// Returns whether there is comfortably enough free space for another set of archives like these.
    fn has_space_for(&self, copies: &[&VolumeCopy]) -> bool;

    /// Removes archives, and keeps the rest of their backups.
    async fn remove_archives(&self, copies: &[VolumeCopy]) -> Result<(), StoreFailure>;

    /// Removes a series' interrupted backups, and the inconsistent archives in all but its `latest` backups. No backup
    /// of that series may be in progress.
    async fn remove_leftovers(&self, series: &str, latest: usize) -> Result<(), StoreFailure>;
}

/// What a folder no longer needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expired {
    /// Whole backups.
    pub backups: Vec<RepositoryBackup>,
    /// Archives in the backups that stay.
    pub copies: Vec<VolumeCopy>,
}

impl Expired {
    /// Applies `retention` to the backups, which are sorted oldest first, and keeps `max_copies` of each volume.
    /// `exists` returns whether the cluster still has a volume. The copies of a deleted one expire with their backups.
    pub fn of(
        all: &[RepositoryBackup],
        retention: &BackupRetention,
        max_copies: usize,
        exists: &dyn Fn(&str) -> bool,
        now: Time,
    ) -> Self {
        // A wrong clock must never cause a deletion, so backups from the future are neither counted nor removed.
        let past = &all[..all.partition_point(|backup| backup.time <= now)];
        let mut protected = last_good_copies(past.iter().flat_map(|backup| &backup.copies));
        protected.retain(|copy| exists(&copy.volume));

        let too_old: BTreeSet<String> =
            selection::expired(past, retention, now).into_iter().map(|it| it.name).collect();
        let mut counts = BTreeMap::<&str, usize>::new();
        let mut expired = Expired::default();
        for backup in past.iter().rev() {
            let is_too_old = too_old.contains(&backup.name);
            if is_too_old && !backup.copies.iter().any(|copy| protected.contains(&copy)) {
                expired.backups.push(backup.clone());
                continue;
            }
            for copy in &backup.copies {
                let count = counts.entry(&copy.volume).or_default();
                *count += 1;
                if (is_too_old || *count > max_copies) && !protected.contains(&copy) {
                    expired.copies.push(copy.clone());
                }
            }
        }
        expired.backups.reverse();
        expired
    }
}

/// Returns the last copy of each volume.
pub fn last_copies<'a>(copies: impl Iterator<Item = &'a VolumeCopy>) -> Vec<&'a VolumeCopy> {
    copies.map(|copy| (&copy.volume, copy)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Returns each volume's last copy, and its last copy with files. A volume may be empty only because its disk is not
/// mounted.
fn last_good_copies<'a>(copies: impl Iterator<Item = &'a VolumeCopy> + Clone) -> Vec<&'a VolumeCopy> {
    let mut last = last_copies(copies.clone());
    last.extend(last_copies(copies.filter(|copy| copy.content != CopyContent::Empty)));
    last
}

/// Returns the backups that may expire after a repository has taken over the volumes. The last copy of each volume
/// stays until the repository has a newer complete backup, since a repository may be configured but unreachable.
pub fn replaced_by_repository(all: &[RepositoryBackup], last_complete: Option<Time>) -> Vec<RepositoryBackup> {
    let newer = all.iter().filter(|backup| last_complete.is_none_or(|time| backup.time >= time));
    let protected = last_good_copies(newer.flat_map(|backup| &backup.copies));
    all.iter().filter(|backup| !backup.copies.iter().any(|copy| protected.contains(&copy))).cloned().collect()
}

/// Adds a copy of each volume that a backup lacks, from the other backups in its folder. The last copy up to `time` is
/// preferred, and otherwise the first one after it.
pub fn borrow_copies(backup: &mut RepositoryBackup, time: Time, all: &[RepositoryBackup]) {
    let (earlier, later) = all.split_at(all.partition_point(|other| other.time <= time));
    for copy in earlier.iter().rev().chain(later).flat_map(|other| &other.copies) {
        if backup.copy_of(&copy.volume).is_none() {
            backup.copies.push(copy.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a backup for each word, a second apart. Each letter is a volume, and a capital one is empty.
    fn backups(words: &str) -> Vec<RepositoryBackup> {
        let mut all = Vec::new();
        for (second, word) in (0..).zip(words.split(' ')) {
            let mut backup = RepositoryBackup::new("scheduled", Time::from_secs(second), "");
            for letter in word.chars().filter(char::is_ascii_alphabetic) {
                let mut copy = VolumeCopy::new(&letter.to_ascii_lowercase().to_string(), &backup.name);
                copy.snapshot = format!("{letter}{second}");
                copy.content = CopyContent::of(Some(letter.is_ascii_lowercase()), None);
                backup.copies.push(copy);
            }
            all.push(backup);
        }
        all
    }

    /// Returns what is left if three backups are kept, with `x` for a removed backup and `-` for one without archives.
    fn remaining(words: &str, max_copies: usize, existing: &str, now: i64) -> String {
        let all = backups(words);
        let exists = |volume: &str| existing.contains(volume);
        let expired = Expired::of(&all, &BackupRetention::last(3), max_copies, &exists, Time::from_secs(now));
        let describe = |backup: &RepositoryBackup| {
            let kept = backup.copies.iter().filter(|copy| !expired.copies.contains(copy));
            match kept.map(|copy| &copy.snapshot[..1]).collect::<String>() {
                _ if expired.backups.contains(backup) => "x".to_owned(),
                letters if letters.is_empty() => "-".to_owned(),
                letters => letters,
            }
        };
        all.iter().map(describe).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn fewer_copies_than_backups_are_kept_but_never_less_than_the_last_good_one() {
        for (words, max_copies, existing, expected) in [
            ("ab ab ab ab", 2, "ab", "x - ab ab"),
            ("ab ab ab ab", 1, "ab", "x - - ab"),
            // The node of `b` has been down for longer than backups are kept.
            ("ab ab a a a", 2, "ab", "x b - a a"),
            ("ab - - - -", 1, "ab", "ab x - - -"),
            // `b` was deleted.
            ("ab ab a a", 2, "a", "x b a a"),
            ("ab ab a a a", 2, "a", "x x - a a"),
            // `a` has lost its files.
            ("a a A A A", 2, "a", "x a - A A"),
            ("a A A A a", 2, "a", "x x - A a"),
        ] {
            assert_eq!(remaining(words, max_copies, existing, 100), expected, "{words}");
        }
    }

    #[test]
    fn backups_from_the_future_do_not_displace_the_newest_real_copy() {
        assert_eq!(remaining("a a a a", 1, "a", 1), "- a a a");
    }

    #[test]
    fn the_last_copies_stay_until_the_repository_has_a_newer_complete_backup() {
        for (words, last_complete, expected) in [
            ("ab ab - -", None, vec![0, 2, 3]),
            ("ab a - -", None, vec![2, 3]),
            ("a A - -", None, vec![2, 3]),
            // The repository was in use before, and has not been reached since it was configured again.
            ("- a a -", Some(0), vec![0, 1, 3]),
            ("ab ab - -", Some(2), vec![0, 1, 2, 3]),
        ] {
            let replaced = replaced_by_repository(&backups(words), last_complete.map(Time::from_secs));
            assert_eq!(replaced.iter().map(|backup| backup.time.secs()).collect::<Vec<_>>(), expected, "{words}");
        }
    }

    #[test]
    fn a_backup_borrows_the_nearest_copies_that_it_lacks() {
        let all = backups("ab ab a abc c");
        let mut backup = all[2].clone();
        borrow_copies(&mut backup, all[2].time, &all);
        assert_eq!(backup.copies.iter().map(|copy| copy.snapshot.as_str()).collect::<Vec<_>>(), ["a2", "b1", "c3"]);
    }
}
