//! Frees disk space in a folder without removing whole backups.

use super::BackupFolder;
use super::archives::{UNFINISHED, VolumeArchives};
use super::store::{FolderStore, TORN};
use crate::reserve::FreeSpace;
use crate::{blocking, remove_if_present};
use async_trait::async_trait;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use steersman_application::backups::folder::ArchiveFolder;
use steersman_domain::backups::{StoreFailure, VolumeCopy, split_name};

/// The free space that another backup needs, as a multiple of the last one's size. Volumes grow, archives are
/// compressed, and a node on the same disk makes a temporary uncompressed copy.
const SPACE_FACTOR: u64 = 4;

#[async_trait]
impl ArchiveFolder for FolderStore {
    fn has_space_for(&self, copies: &[&VolumeCopy]) -> bool {
        let bytes: u64 = copies.iter().filter_map(|copy| fs::metadata(&copy.snapshot).ok()).map(|it| it.len()).sum();
        FreeSpace::of(self.0.path()).is_none_or(|space| space.usable() >= bytes.saturating_mul(SPACE_FACTOR))
    }

    async fn remove_archives(&self, copies: &[VolumeCopy]) -> Result<(), StoreFailure> {
        let files: Vec<String> = copies.iter().map(|copy| copy.snapshot.clone()).collect();
        blocking(move || files.iter().try_for_each(fs::remove_file)).await.map_err(|error| self.unusable(&error))
    }

    async fn remove_leftovers(&self, series: &str, latest: usize) -> Result<(), StoreFailure> {
        let folder = self.0.clone();
        let series = series.to_owned();
        blocking(move || remove_leftovers(&folder, &series, latest)).await.map_err(|error| self.unusable(&error))
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn remove_leftovers(folder: &BackupFolder, series: &str, latest: usize) -> io::Result<()> {
    for path in entries(folder.path()) {
        let unfinished = path.file_name().and_then(|name| split_name(name.to_str()?.strip_suffix(UNFINISHED)?));
        if unfinished.is_some_and(|(other, _)| other == series) {
            remove_if_present(&path)?;
        }
    }
    for backup in folder.list()?.iter().rev().filter(|backup| backup.series == series).skip(latest) {
        let archives = VolumeArchives::of(&backup.path);
        let mut torn = entries(archives.path()).filter(|file| file.extension().is_some_and(|it| it == TORN));
        torn.try_for_each(fs::remove_file)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Time;

    #[test]
    fn only_the_leftovers_of_one_series_are_removed() {
        let home = tempfile::tempdir().expect("a folder");
        let folder = BackupFolder::new(home.path());
        let create = |series: &str, second: i64, suffix: &str, name: &str| {
            let backup = folder.save(series, Time::from_secs(second), Box::new(std::iter::empty())).expect("written");
            let directory = PathBuf::from(format!("{}{suffix}", VolumeArchives::of(&backup.path).path().display()));
            fs::create_dir_all(&directory).expect("created");
            fs::write(directory.join(name), "data").expect("written");
            directory.join(name)
        };
        let files = [
            create("a", 1, "", "v.tar.gz.torn"),
            create("a", 1, "", "w.tar.gz"),
            create("a", 2, "", "v.tar.gz.torn"),
            create("a", 2, ".new", "v.tar.gz"),
            create("b", 1, ".new", "v.tar.gz"),
        ];
        remove_leftovers(&folder, "a", 1).expect("removed");
        assert_eq!(files.map(|file| file.exists()), [false, true, true, false, true]);
    }
}
