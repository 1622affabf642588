//! Measurements that drive eviction: the resources left on a host, and the disk space that pods use.

use crate::Str;
use std::time::Duration;

/// The total and unused amounts of a resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Supply {
    /// Total amount.
    pub capacity: u64,
    /// Amount that pods can still use.
    pub available: u64,
}

impl Supply {
    /// Creates a supply, capping `available` at the capacity.
    pub fn new(capacity: u64, available: u64) -> Self {
        Supply { capacity, available: available.min(capacity) }
    }
}

/// The resources left on a host. `None` means that a value is not measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Headroom {
    /// Memory in bytes. Caches that the kernel can drop count as available.
    pub memory: Option<Supply>,
    /// Space on the file system that pods write to, in bytes.
    pub disk: Option<Supply>,
    /// Inodes on that file system.
    pub inodes: Option<Supply>,
    /// Process IDs.
    pub pids: Option<Supply>,
    /// The total time since boot during which all non-idle tasks were stalled on memory.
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

/// The ephemeral storage that a pod uses, excluding claims and host paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskUsage {
    /// Each container's writable files: its changes to the image or, for a process, its working directory.
    pub roots: Vec<(Str, TreeSize)>,
    /// Each container's logs, across all attempts.
    pub logs: Vec<(Str, TreeSize)>,
    /// The size of each disk-backed volume.
    pub volumes: Vec<(Str, TreeSize)>,
}

impl DiskUsage {
    /// Returns the combined size.
    pub fn total(&self) -> TreeSize {
        self.roots.iter().chain(&self.logs).chain(&self.volumes).map(|(_, size)| *size).sum()
    }
}

/// A persistent volume's disk usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct VolumeUsage {
    /// The size of its files.
    pub size: TreeSize,
    /// Space on the volume's file system, which may be shared, in bytes. `None` if the file system has no fixed size.
    pub disk: Option<Supply>,
    /// Inodes on that file system. `None` if it has no fixed inode count.
    pub inodes: Option<Supply>,
}
