//! Volumes and bind mounts that used to contain files and are now empty, for example because a disk was not mounted.
//!
//! Their last copy with files outlives the retention period, and `latest` restores that copy.

use super::binds;
use steersman_domain::backups::{CopyContent, RepositoryBackup, VolumeCopy};

/// Returns the name of a copy in messages.
pub fn title(copy: &VolumeCopy) -> String {
    match (&copy.bind, copy.claim.as_str()) {
        (Some(bind), _) => binds::title(bind),
        (None, "") => format!("volume {}", copy.volume),
        (None, claim) => format!("claim {claim}"),
    }
}

/// Returns the last copy with the files that an emptied `copy` lacks, and the newest backup that contains it.
pub fn last_files<'a>(
    copy: &VolumeCopy,
    all: &'a [RepositoryBackup],
) -> Option<(&'a RepositoryBackup, &'a VolumeCopy)> {
    let CopyContent::Emptied(snapshot) = &copy.content else { return None };
    all.iter().rev().find_map(|backup| Some((backup, backup.copies.iter().find(|it| it.snapshot == *snapshot)?)))
}

/// Returns a backup in which each emptied copy is replaced by the last one with files. The other volumes stay as new as
/// they are, so that one emptied directory does not take a database back in time.
pub fn with_last_files(backup: &RepositoryBackup, all: &[RepositoryBackup]) -> RepositoryBackup {
    let mut backup = backup.clone();
    for copy in &mut backup.copies {
        if let Some((_, earlier)) = last_files(copy, all) {
            copy.snapshot.clone_from(&earlier.snapshot);
            copy.backup.clone_from(&earlier.backup);
            copy.content = CopyContent::Files;
        }
    }
    backup
}

/// Returns a sentence for each emptied copy in a backup whose files are still in one of the `earlier` backups.
pub fn describe(backup: &RepositoryBackup, earlier: &[RepositoryBackup]) -> Vec<String> {
    let emptied = backup.copies.iter().filter_map(|copy| Some((copy, last_files(copy, earlier)?.0)));
    emptied.map(|(copy, last)| format!("{} is empty, but it had files in backup {}", title(copy), last.name)).collect()
}

/// Returns the names of the backups that must be kept because the newest one has emptied copies.
pub fn protected(all: &[RepositoryBackup]) -> Vec<&str> {
    let copies = all.last().into_iter().flat_map(|newest| &newest.copies);
    copies.filter_map(|copy| last_files(copy, all)).map(|(backup, _)| backup.name.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Time;

    /// Returns a backup of one volume for each day, depending on whether it had files then.
    fn backups(days: &[bool]) -> Vec<RepositoryBackup> {
        let mut all: Vec<RepositoryBackup> = Vec::new();
        for (day, has_files) in (0..).zip(days) {
            let mut backup = RepositoryBackup::new("scheduled", Time::from_secs(day * 86_400), "cluster");
            let mut copy = VolumeCopy::new("photos", &backup.name);
            copy.snapshot = format!("day-{day}");
            copy.content = CopyContent::of(Some(*has_files), all.last().and_then(|last| last.copy_of("photos")));
            backup.copies.push(copy);
            all.push(backup);
        }
        all
    }

    #[test]
    fn the_last_files_are_protected_and_restored_until_the_volume_has_files_again() {
        let all = backups(&[true, true, false, false]);
        assert_eq!(protected(&all), [all[1].name.as_str()]);
        assert_eq!(with_last_files(&all[3], &all).copies[0].snapshot, "day-1");
        assert_eq!(
            describe(&all[3], &all),
            [format!("volume photos is empty, but it had files in backup {}", all[1].name)]
        );
        assert!(protected(&backups(&[true, false, true])).is_empty());
        assert!(protected(&backups(&[false, false])).is_empty());
    }
}
