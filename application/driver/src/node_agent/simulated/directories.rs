//! Simulated directories for the claims of simulated pods: only names, without content.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use steersman_domain::ports::{RuntimeError, VolumeDirectories, is_directory_name};

/// Simulated directories below a root that need not exist.
#[derive(Debug)]
pub struct SimulatedDirectories {
    root: PathBuf,
    names: Mutex<BTreeSet<String>>,
    /// True if unknown directories count as existing.
    assume_exists: bool,
}

impl SimulatedDirectories {
    /// Creates an empty set. The root need not exist.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        SimulatedDirectories { root: root.into(), names: Mutex::default(), assume_exists: false }
    }

    /// Treats every directory as existing. Those of an earlier process are unknown, and since they
    /// had no content, no data is lost.
    #[must_use]
    pub fn assume_existing(self) -> Self {
        SimulatedDirectories { assume_exists: true, ..self }
    }

    /// Returns the existing names; an error if `name` is invalid.
    fn names(&self, name: &str) -> Result<MutexGuard<'_, BTreeSet<String>>, RuntimeError> {
        if !is_directory_name(name) {
            return Err(RuntimeError::Refused(format!("invalid directory name for a claim: {name:?}")));
        }
        Ok(self.names.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[async_trait::async_trait]
impl VolumeDirectories for SimulatedDirectories {
    fn root(&self) -> &Path {
        &self.root
    }

    async fn exists(&self, name: &str) -> Result<bool, RuntimeError> {
        Ok(self.names(name)?.contains(name) || self.assume_exists)
    }

    async fn make(&self, name: &str) -> Result<(), RuntimeError> {
        self.names(name)?.insert(name.to_owned());
        Ok(())
    }

    async fn remove(&self, name: &str) -> Result<(), RuntimeError> {
        self.names(name)?.remove(name);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn passes_the_conformance_suite() {
        steersman_domain::testing::directories::conformance(&SimulatedDirectories::new("/simulated")).await;
    }
}
