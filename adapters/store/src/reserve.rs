//! Disk space that is set aside, so that deletions and a restart work on a full disk.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use steersman_domain::ports::{Op, Precondition, Txn};
use steersman_domain::{Key, Kind, Object};

/// Size of a reserve: the writes that delete some hundred pods.
const SIZE: u64 = 8 << 20;
/// Amount that is released at once. Whatever fills the disk may take what the store leaves of it.
const PIECE: u64 = 256 << 10;
/// Free space that a reserve leaves when it grows, so that it does not cause a shortage itself.
const MIN_FREE: u64 = 32 << 20;

/// A file without content that holds disk space. All operations are best effort: without a reserve, a
/// full disk only rejects more.
#[derive(Clone, Debug)]
pub struct Reserve(PathBuf);

impl Reserve {
    /// Name of the reserve in a data directory.
    pub const FILE: &str = "reserve";

    /// Refers to a file, which need not exist.
    pub fn new(file: PathBuf) -> Self {
        Reserve(file)
    }

    fn len(&self) -> u64 {
        fs::metadata(&self.0).map_or(0, |meta| meta.len())
    }

    fn free_space(&self) -> Option<u64> {
        let system = rustix::fs::statvfs(self.0.parent()?).ok()?;
        Some(system.f_bavail.saturating_mul(system.f_frsize))
    }

    /// Restores the full size, if the disk has room.
    pub fn fill(&self) {
        if self.len() < SIZE
            && self.free_space().is_some_and(|free| free > MIN_FREE + SIZE)
            && let Ok(file) = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&self.0)
        {
            let _unsupported = rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, SIZE);
        }
    }

    /// Gives a piece back to the file system. Returns false if nothing is left.
    pub fn release(&self) -> bool {
        let len = self.len();
        let Ok(file) = OpenOptions::new().write(true).open(&self.0) else { return false };
        // File systems with a journal reuse blocks only after their release is durable.
        len > 0 && file.set_len(len.saturating_sub(PIECE)).and_then(|()| file.sync_all()).is_ok()
    }

    /// Makes room for the small files of a start if the disk is full, and otherwise fills the reserve.
    pub fn prepare_start(&self) {
        if self.free_space().is_some_and(|free| free < PIECE) {
            self.release();
        }
        self.fill();
    }

    /// Returns whether a transaction may use the last space of a disk.
    pub fn admits(txn: &Txn) -> bool {
        let is_new = |key: &Key| txn.preconditions.iter().any(|p| matches!(p, Precondition::Absent(k) if k == key));
        txn.ops.iter().any(|op| match op {
            Op::Put(key, object) => admits_put(key, object, is_new(key)),
            Op::Delete(_) => true,
        })
    }
}

/// Returns whether a write is part of a deletion, or an update that scales down, ends a pod, frees a
/// volume, or keeps nodes and Services correct.
pub(crate) fn admits_put(key: &Key, object: &Object, is_new: bool) -> bool {
    let is_needed = match key.kind {
        Kind::Node | Kind::Pod | Kind::PersistentVolume | Kind::Endpoints | Kind::EndpointSlice => true,
        Kind::Deployment | Kind::ReplicaSet | Kind::StatefulSet | Kind::Job => true,
        Kind::Lease => key.namespace == "kube-node-lease",
        _ => false,
    };
    object.meta().is_deleting() || is_needed && !is_new
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;
    use std::sync::Arc;
    use steersman_domain::{ConfigMap, Pod, Resource, Time};

    #[test]
    fn a_reserve_holds_space_until_it_is_released() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = Reserve::new(dir.path().join(Reserve::FILE));
        assert!(!reserve.release());
        for _ in 0..2 {
            reserve.prepare_start();
            assert!(fs::metadata(&reserve.0).unwrap().blocks() * 512 >= SIZE);
            assert_eq!(std::iter::from_fn(|| reserve.release().then_some(1)).sum::<u64>(), SIZE / PIECE);
        }
    }

    #[test]
    fn only_writes_that_free_resources_are_admitted() {
        fn verdicts<T: Resource>(object: T) -> [bool; 3] {
            let key = object.key();
            let create = Txn::create(key.clone(), T::into_object(Arc::new(object)), Time::default());
            let update = Txn { preconditions: Vec::new(), ..create.clone() };
            let delete = Txn { ops: vec![Op::Delete(key)], ..update.clone() };
            [create, update, delete].map(|txn| Reserve::admits(&txn))
        }
        assert_eq!(verdicts(Pod::default()), [false, true, true]);
        let mut map = ConfigMap::default();
        assert_eq!(verdicts(map.clone()), [false, false, true]);
        map.metadata.deletion_timestamp = Some(Time::default());
        assert!(verdicts(map)[1]);
    }
}
