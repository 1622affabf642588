//! A repository and a restore queue in memory. Like restic, the repository stores equal data once, and goes on naming
//! data that it has lost.

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::backups::{
    ArchiveReader, ArchiveWriter, BackupStore, DataPart, Fill, FillStage, RepositoryBackup, RestoreQueue, StoreFailure,
    VolumeCopy, Written,
};
use steersman_domain::ports::SavedState;
use steersman_domain::{Object, Str, Time};

/// The ID of an archive is its text.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) backups: Vec<RepositoryBackup>,
    /// The text of a state is its index here.
    states: Vec<Vec<Object>>,
    /// The archives whose data is gone.
    pub(super) lost: BTreeSet<String>,
    /// True from a loss until the next check, before which it cannot be known.
    pub(super) has_unchecked_loss: bool,
    pub(super) is_unreachable: bool,
}

#[derive(Clone, Default)]
pub(super) struct Repository(Arc<Mutex<Contents>>);

impl Repository {
    pub(super) fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock()
    }

    fn reach(&self) -> Result<MutexGuard<'_, Contents>, StoreFailure> {
        let contents = self.contents();
        if contents.is_unreachable { Err(StoreFailure::Unusable("no connection".into())) } else { Ok(contents) }
    }

    /// Returns the text that stands for some objects.
    pub(super) fn state_of(&self, objects: Vec<Object>) -> SavedState {
        let states = &mut self.contents().states;
        states.push(objects);
        Box::new(std::iter::once((states.len() - 1).to_string().into()))
    }

    /// Loses the data of the last backup.
    pub(super) fn damage(&self) {
        let mut contents = self.contents();
        let copies = contents.backups.last().map(|backup| backup.copies.clone()).unwrap_or_default();
        contents.lost.extend(copies.into_iter().map(|copy| copy.snapshot));
        contents.has_unchecked_loss = true;
    }

    /// Forgets the lost data, and the backups that need it.
    pub(super) fn repair(&self) {
        let mut contents = self.contents();
        let lost = std::mem::take(&mut contents.lost);
        contents.backups.retain(|backup| !backup.copies.iter().any(|copy| lost.contains(&copy.snapshot)));
    }
}

#[async_trait]
impl BackupStore for Repository {
    fn location(&self) -> String {
        "memory".into()
    }

    fn shares_copies(&self) -> bool {
        true
    }

    async fn list(&self) -> Result<Vec<RepositoryBackup>, StoreFailure> {
        Ok(self.reach()?.backups.clone())
    }

    async fn write_archive(
        &self,
        _: &RepositoryBackup,
        _: &VolumeCopy,
    ) -> Result<Box<dyn ArchiveWriter>, StoreFailure> {
        drop(self.reach()?);
        Ok(Box::new(Archive(Vec::new())))
    }

    async fn commit(&self, backup: &RepositoryBackup, state: SavedState) -> Result<u64, StoreFailure> {
        let mut backup = backup.clone();
        backup.snapshot = String::from_utf8_lossy(&state.collect::<Vec<_>>().concat()).into_owned();
        let bytes = backup.snapshot.len() as u64;
        self.reach()?.backups.push(backup);
        Ok(bytes)
    }

    async fn read_objects(&self, backup: &RepositoryBackup) -> Result<Vec<Object>, StoreFailure> {
        let index: usize = backup.snapshot.parse().expect("the text of a state");
        Ok(self.reach()?.states[index].clone())
    }

    async fn read_archive(&self, snapshot: &str) -> Result<Box<dyn ArchiveReader>, StoreFailure> {
        if self.reach()?.lost.contains(snapshot) {
            return Err(StoreFailure::Archive("its data is missing".into()));
        }
        Ok(Box::new(Archive(snapshot.into())))
    }

    async fn remove(&self, _: &str, backups: &[RepositoryBackup], _: Time, _: bool) -> Result<(), StoreFailure> {
        self.reach()?.backups.retain(|backup| !backups.contains(backup));
        Ok(())
    }

    async fn check(&self, _: Option<DataPart>) -> Result<(), StoreFailure> {
        let mut contents = self.reach()?;
        contents.has_unchecked_loss = false;
        if contents.lost.is_empty() { Ok(()) } else { Err(StoreFailure::Damaged("data is missing".into())) }
    }
}

struct Archive(Vec<u8>);

#[async_trait]
impl ArchiveWriter for Archive {
    async fn write(&mut self, data: &[u8]) -> Result<(), StoreFailure> {
        self.0.extend_from_slice(data);
        Ok(())
    }

    async fn finish(self: Box<Self>) -> Result<Written, StoreFailure> {
        Ok(Written { snapshot: String::from_utf8_lossy(&self.0).into(), bytes: self.0.len() as u64, new_bytes: None })
    }

    async fn finish_torn(self: Box<Self>) -> Option<String> {
        None
    }
}

#[async_trait]
impl ArchiveReader for Archive {
    async fn next(&mut self) -> Result<Option<Vec<u8>>, StoreFailure> {
        Ok(Some(std::mem::take(&mut self.0)).filter(|rest| !rest.is_empty()))
    }
}

/// The queue on the disk of one server.
pub(super) struct Queue {
    repository: Repository,
    entries: Mutex<BTreeMap<Str, (Fill, FillStage)>>,
}

impl Queue {
    pub(super) fn new(repository: &Repository) -> Arc<Self> {
        Arc::new(Queue { repository: repository.clone(), entries: Mutex::default() })
    }
}

#[async_trait]
impl RestoreQueue for Queue {
    async fn pending(&self) -> Vec<(Fill, FillStage)> {
        self.entries.lock().values().cloned().collect()
    }

    async fn add(&self, fill: &Fill, stage: FillStage) -> Result<(), StoreFailure> {
        self.entries.lock().insert(fill.volume.clone(), (fill.clone(), stage));
        Ok(())
    }

    async fn advance(&self, volume: &str, from: FillStage, to: Option<FillStage>) -> Result<(), StoreFailure> {
        let mut entries = self.entries.lock();
        let Some((_, stage)) = entries.get_mut(volume).filter(|(_, stage)| *stage == from) else { return Ok(()) };
        match to {
            Some(to) => *stage = to,
            None => drop(entries.remove(volume)),
        }
        Ok(())
    }

    async fn read_archive(&self, volume: &str, _: FillStage) -> Result<Box<dyn ArchiveReader>, StoreFailure> {
        let snapshot = self.entries.lock().get(volume).map(|(fill, _)| fill.snapshot.clone());
        self.repository.read_archive(&snapshot.ok_or(StoreFailure::Archive("no such entry".into()))?).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::now_or_never;
    use steersman_domain::testing::backups::{Formats, conformance};

    impl Formats for Repository {
        fn archive(&self, text: &str) -> Vec<u8> {
            text.into()
        }

        fn text(&self, archive: &[u8]) -> String {
            String::from_utf8_lossy(archive).into()
        }

        fn state(&self, object: Object) -> SavedState {
            self.state_of(vec![object])
        }
    }

    #[test]
    fn passes_the_conformance_suite() {
        let repository = Repository::default();
        now_or_never(conformance(&repository, &repository, || repository.damage())).expect("nothing waits");
    }
}
