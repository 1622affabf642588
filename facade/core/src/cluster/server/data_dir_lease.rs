//! The data directory of a cluster while it is in use.

use super::StartError;
use crate::data_dir::{Addresses, DataDir};
use std::net::Ipv4Addr;
use std::path::Path;

/// The data directory of a cluster, and its block of loopback addresses on the host.
pub(super) struct DataDirLease {
    pub(super) addresses: Addresses,
    pub(super) dir: DataDir,
}

impl DataDirLease {
    /// Locks a data directory. If it has no block of loopback addresses yet, it gets the one of
    /// `services` if that is free.
    pub(super) fn open(path: &Path, services: Option<Ipv4Addr>) -> Result<Self, StartError> {
        let dir = DataDir::open(path)?;
        // Checked before anything in the directory changes.
        #[cfg(feature = "replication")]
        steersman_raft::member_dir::check_format(path)?;
        Self::with_addresses(dir, services)
    }

    /// Locks a data directory as [`DataDirLease::open`] does, whatever version wrote it.
    pub(super) fn open_any_version(path: &Path, services: Option<Ipv4Addr>) -> Result<Self, StartError> {
        Self::with_addresses(DataDir::open(path)?, services)
    }

    fn with_addresses(dir: DataDir, services: Option<Ipv4Addr>) -> Result<Self, StartError> {
        if let Some(address) = services {
            dir.prefer_block_of(address)?;
        }
        Ok(DataDirLease { addresses: dir.addresses()?, dir })
    }
}
