//! Ports that the host program provides in place of those of the cluster.

use std::sync::Arc;
use steersman_domain::ports::{Clock, Consensus, Store};

/// A [`Store`] that the host program provides.
#[derive(Clone)]
pub(super) struct HostStore(pub(super) Arc<dyn Store>);

impl std::fmt::Debug for HostStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HostStore").finish_non_exhaustive()
    }
}

/// A [`Clock`] that replaces the system clock.
#[derive(Clone)]
pub(super) struct HostClock(pub(super) Arc<dyn Clock>);

impl std::fmt::Debug for HostClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HostClock").finish_non_exhaustive()
    }
}

/// A [`Consensus`] that the host program provides.
#[derive(Clone)]
pub(crate) struct HostConsensus(pub(crate) Arc<dyn Consensus>);

impl std::fmt::Debug for HostConsensus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HostConsensus").finish_non_exhaustive()
    }
}

/// The URL of a database, which may contain a password.
#[cfg(feature = "postgres")]
#[derive(Clone, serde::Deserialize)]
pub(crate) struct SecretUrl(pub(crate) String);

#[cfg(feature = "postgres")]
impl std::fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SecretUrl").finish_non_exhaustive()
    }
}
