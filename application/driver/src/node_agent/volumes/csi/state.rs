//! The drivers of a node and the volumes that they provide, as the tasks of this folder share them.

use crate::node_agent::volumes::ClaimReading;
use crate::spawner::SpawnHandle;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use steersman_application::csi::{CsiVolume, names};
use steersman_domain::csi::{Driver, Publication, VolumeDrivers};
use steersman_domain::ports::VolumeContent;
use steersman_domain::{Key, Pod, Str, Uid};
use tokio::sync::{Notify, watch};

/// The state that a pod wants its volume to have.
#[derive(Clone, Debug)]
pub(super) enum Desired {
    /// An earlier agent has left a record, and the pod has not asked for the volume yet.
    Unknown,
    Mounted {
        pod: Arc<Pod>,
        volume: Arc<CsiVolume>,
    },
    /// This state is final.
    Unmounted,
}

/// The state of a volume for its pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Actual {
    /// The first attempt has not ended.
    Pending,
    /// The last attempt has failed with this message.
    Failed(String),
    Published(VolumeContent),
    /// The pod may go. The volume may still be staged.
    Unpublished,
}

/// A volume of a driver, whichever pods use it.
pub(super) struct NodeVolume {
    pub(super) driver: Str,
    pub(super) handle: Str,
    /// True if the driver has confirmed the staging to this agent. The lock is held during each call for the volume.
    pub(super) is_staged: tokio::sync::Mutex<bool>,
}

/// One volume of one pod.
pub(super) struct Mount {
    pub(super) pod: Uid,
    pub(super) name: Str,
    pub(super) volume: Arc<NodeVolume>,
    pub(super) desired: watch::Sender<Desired>,
    pub(super) actual: watch::Sender<Actual>,
    record: Mutex<Option<Publication>>,
    /// The last measurement, with the key of its claim.
    reading: Mutex<Option<(Key, ClaimReading)>>,
}

impl Mount {
    pub(super) fn record(&self) -> Option<Publication> {
        self.record.lock().clone()
    }

    pub(super) fn set_record(&self, record: Option<Publication>) {
        *self.record.lock() = record;
    }

    pub(super) fn set_reading(&self, reading: Option<(Key, ClaimReading)>) {
        *self.reading.lock() = reading;
    }
}

/// The names of a mount.
pub(super) struct MountName<'a> {
    pub(super) pod: &'a Uid,
    pub(super) name: &'a Str,
    pub(super) driver: &'a Str,
    pub(super) handle: &'a Str,
}

struct Entry {
    mount: Arc<Mount>,
    task: SpawnHandle,
}

/// The drivers and mounts of a node.
pub(crate) struct CsiState {
    pub(super) port: Arc<dyn VolumeDrivers>,
    drivers: Mutex<Vec<Arc<Driver>>>,
    /// By the UID of the pod and the name of the volume.
    mounts: Mutex<BTreeMap<(Uid, Str), Entry>>,
    /// Held from the read of the Node until its volumes in use are written, so that no older list replaces a newer one.
    pub(super) reporting: tokio::sync::Mutex<()>,
    /// Wakes the task that registers drivers and reports to the API.
    pub(super) wake: Notify,
    /// True if that task has to report again.
    pub(super) is_outdated: AtomicBool,
}

impl CsiState {
    pub(super) fn new(port: Arc<dyn VolumeDrivers>) -> Self {
        CsiState {
            port,
            drivers: Mutex::default(),
            mounts: Mutex::default(),
            reporting: tokio::sync::Mutex::new(()),
            wake: Notify::new(),
            is_outdated: AtomicBool::new(true),
        }
    }

    pub(super) fn driver(&self, name: &str) -> Option<Arc<Driver>> {
        self.drivers.lock().iter().find(|driver| driver.name == name).cloned()
    }

    pub(super) fn set_drivers(&self, drivers: Vec<Arc<Driver>>) {
        *self.drivers.lock() = drivers;
    }

    /// Returns a mount. `start` starts the task of a new one.
    pub(super) fn mount(&self, names: &MountName<'_>, start: impl FnOnce(Arc<Mount>) -> SpawnHandle) -> Arc<Mount> {
        let mut mounts = self.mounts.lock();
        let key = (names.pod.clone(), names.name.clone());
        if let Some(entry) = mounts.get(&key) {
            return Arc::clone(&entry.mount);
        }
        let mut volumes = mounts.values().map(|entry| &entry.mount.volume);
        let volume = match volumes.find(|volume| volume.driver == *names.driver && volume.handle == *names.handle) {
            Some(volume) => Arc::clone(volume),
            None => Arc::new(NodeVolume {
                driver: names.driver.clone(),
                handle: names.handle.clone(),
                is_staged: tokio::sync::Mutex::new(false),
            }),
        };
        let mount = Arc::new(Mount {
            pod: names.pod.clone(),
            name: names.name.clone(),
            volume,
            desired: watch::Sender::new(Desired::Unknown),
            actual: watch::Sender::new(Actual::Pending),
            record: Mutex::default(),
            reading: Mutex::default(),
        });
        mounts.insert(key, Entry { task: start(Arc::clone(&mount)), mount: Arc::clone(&mount) });
        mount
    }

    fn mounts(&self) -> Vec<Arc<Mount>> {
        self.mounts.lock().values().map(|entry| Arc::clone(&entry.mount)).collect()
    }

    pub(super) fn has_mounts(&self) -> bool {
        !self.mounts.lock().is_empty()
    }

    /// Removes a mount that is undone. Its task calls this last.
    pub(super) fn remove(&self, mount: &Mount) {
        let entry = self.mounts.lock().remove(&(mount.pod.clone(), mount.name.clone()));
        if let Some(entry) = entry {
            entry.task.detach();
        }
        self.is_outdated.store(true, Ordering::SeqCst);
        self.wake.notify_one();
    }

    /// Begins to undo the mounts of the selected pods. Returns whether one of them is not unpublished yet.
    pub(crate) fn release(&self, is_selected: impl Fn(&Uid) -> bool) -> bool {
        let mut remains = false;
        for mount in self.mounts().into_iter().filter(|mount| is_selected(&mount.pod)) {
            mount.desired.send_replace(Desired::Unmounted);
            remains |= *mount.actual.borrow() != Actual::Unpublished;
        }
        remains
    }

    /// Returns whether the record of another pod will unstage this path.
    pub(super) fn is_staged_for_others(&self, own: &Publication) -> bool {
        let mut records = self.mounts().into_iter().filter_map(|mount| mount.record());
        records.any(|other| other.may_be_staged && other.staging == own.staging && other.target != own.target)
    }

    /// Returns the names of the volumes that must stay attached, in order.
    pub(super) fn in_use(&self) -> Vec<Str> {
        let records = self.mounts().into_iter().filter_map(|mount| mount.record());
        let attached = records.filter(|record| record.needs_attachment);
        let unique: BTreeSet<Str> = attached.map(|record| names::unique_name(&record.driver, &record.handle)).collect();
        unique.into_iter().collect()
    }

    /// Returns the last measurement of each claim, with its key.
    pub(crate) fn readings(&self) -> Vec<(Key, ClaimReading)> {
        let mut readings = Vec::new();
        for mount in self.mounts() {
            readings.extend(mount.reading.lock().clone());
        }
        readings
    }

    /// Aborts the tasks of all mounts, which hold this state.
    pub(crate) fn clear(&self) {
        let mounts = std::mem::take(&mut *self.mounts.lock());
        // Dropped outside the lock: an executor may run the destructors of a task immediately.
        drop(mounts);
    }
}
