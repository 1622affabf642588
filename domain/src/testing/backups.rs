//! Conformance suite for [`BackupStore`].

use crate::backups::{BackupStore, DataPart, RepositoryBackup, StoreFailure, VolumeCopy};
use crate::ports::SavedState;
use crate::{ConfigMap, Object, Time};
use std::sync::Arc;

const CLUSTER: &str = "cluster";

/// Builds test data in the formats that a store accepts.
pub trait Formats: Sync {
    /// Returns an archive that contains `text`.
    fn archive(&self, text: &str) -> Vec<u8>;

    /// Reverses [`Self::archive`], even if the store has repacked the archive.
    fn text(&self, archive: &[u8]) -> String;

    /// Returns a saved state that contains one object.
    fn state(&self, object: Object) -> SavedState;
}

struct Suite<'a> {
    store: &'a dyn BackupStore,
    formats: &'a dyn Formats,
}

fn day(number: i64) -> Time {
    Time::from_secs(1_700_000_000 + number * 86_400)
}

/// Checks an empty store. `damage` alters or removes some of the data in every archive in the store.
///
/// # Panics
/// Panics if the store does not conform.
pub async fn conformance(store: &dyn BackupStore, formats: &dyn Formats, damage: impl FnOnce()) {
    let suite = Suite { store, formats };
    let mut first = RepositoryBackup::new("suite", day(1), CLUSTER);
    first.copies = vec![suite.write(&first, "first").await];
    let abandoned = store.write_archive(&first, &VolumeCopy::new("abandoned", &first.name)).await;
    drop(abandoned.expect("a writer"));
    assert_eq!(suite.names().await, [""; 0], "a backup exists only from its commit on");
    suite.commit(&first).await;

    let mut second = RepositoryBackup::new("suite", day(2), CLUSTER);
    second.copies =
        if store.shares_copies() { first.copies.clone() } else { vec![suite.write(&second, "first").await] };
    suite.commit(&second).await;
    let listed = store.list().await.expect("a list");
    assert_eq!(suite.names().await, [&*first.name, &second.name], "the oldest comes first");
    assert_eq!((listed[0].time, listed[0].copies.len(), listed[0].gaps()), (first.time, 1, 0));
    let objects = store.read_objects(&listed[1]).await.expect("the objects");
    assert_eq!(objects.iter().map(|object| object.meta().labels.len()).collect::<Vec<_>>(), [1]);

    store.remove(CLUSTER, &listed[..1], day(30), true).await.expect("a removal");
    let [left] = &store.list().await.expect("a list")[..] else { panic!("one backup is left") };
    assert_eq!(left.name, second.name);
    let snapshot = &left.copy_of("volume").expect("its copy").snapshot;
    assert_eq!(suite.read(snapshot).await.as_deref(), Ok("first"), "a copy stays while a backup names it");

    assert_eq!(store.check(Some(DataPart::ALL)).await, Ok(()));
    damage();
    let found = store.check(Some(DataPart::ALL)).await;
    assert!(matches!(found, Err(StoreFailure::Damaged(_))), "damage gives {found:?}");
}

impl Suite<'_> {
    async fn names(&self) -> Vec<String> {
        self.store.list().await.expect("a list").into_iter().map(|backup| backup.name).collect()
    }

    async fn write(&self, backup: &RepositoryBackup, text: &str) -> VolumeCopy {
        let mut copy = VolumeCopy::new("volume", &backup.name);
        let mut writer = self.store.write_archive(backup, &copy).await.expect("a writer");
        for part in self.formats.archive(text).chunks(7) {
            writer.write(part).await.expect("a write");
        }
        copy.snapshot = writer.finish().await.expect("an archive").snapshot;
        copy
    }

    async fn commit(&self, backup: &RepositoryBackup) {
        let mut map = ConfigMap::default();
        map.metadata.namespace = "default".into();
        map.metadata.name = "saved".into();
        map.metadata.labels.insert("of", "suite".into());
        let state = self.formats.state(Object::ConfigMap(Arc::new(map)));
        assert!(self.store.commit(backup, state).await.expect("a commit") > 0);
    }

    async fn read(&self, snapshot: &str) -> Result<String, StoreFailure> {
        let mut reader = self.store.read_archive(snapshot).await?;
        let mut archive = Vec::new();
        while let Some(part) = reader.next().await? {
            archive.extend(part);
        }
        Ok(self.formats.text(&archive))
    }
}
