//! Measurements for eviction: the resources that their host has left, and the disk space
//! that pods use.

use crate::Str;
use std::time::Duration;

/// The total and the unused amount of a resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Supply {
    /// Total amount.
    pub capacity: u64,
    /// Amount that pods can still use.
    pub available: u64,
}

impl Supply {
    /// Creates a supply. `available` is limited to the capacity.
    pub fn new(capacity: u64, available: u64) -> Self {
        Supply { capacity, available: available.min(capacity) }
    }
}

/// The resources that a host has left. `None`: not measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Headroom {
    /// Memory in bytes. Caches that the kernel can drop are available.
    pub memory: Option<Supply>,
    /// Bytes of the file system that pods write to.
    pub disk: Option<Supply>,
    /// Inodes of that file system.
    pub inodes: Option<Supply>,
    /// Process IDs.
    pub pids: Option<Supply>,
    /// Time since the boot in which all busy tasks waited for memory.
    pub memory_stall: Option<Duration>,
}

/// The size of a directory tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct TreeSize {
    /// Bytes on disk.
    pub bytes: u64,
    /// Files and directories.
    pub inodes: u64,
}

impl std::iter::Sum for TreeSize {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(TreeSize::default(), |sum, size| TreeSize {
            bytes: sum.bytes.saturating_add(size.bytes),
            inodes: sum.inodes.saturating_add(size.inodes),
        })
    }
}

/// The ephemeral storage that a pod uses. Claims and host paths are not part of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskUsage {
    /// By container: changes to its image, or the working directory of a process.
    pub roots: Vec<(Str, TreeSize)>,
    /// By container: the logs of all attempts.
    pub logs: Vec<(Str, TreeSize)>,
    /// By volume, for those on disk.
    pub volumes: Vec<(Str, TreeSize)>,
}

impl DiskUsage {
    /// Returns the size of all parts.
    pub fn total(&self) -> TreeSize {
        self.roots.iter().chain(&self.logs).chain(&self.volumes).map(|(_, size)| *size).sum()
    }
}

/// The use of a persistent volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct VolumeUsage {
    /// The size of its files.
    pub size: TreeSize,
    /// Bytes of its file system, which it may share with others. `None`: that has no fixed size.
    pub disk: Option<Supply>,
    /// Inodes of that file system. `None`: it has no fixed number.
    pub inodes: Option<Supply>,
}
