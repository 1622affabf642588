//! Simulated directories for the claims of simulated pods: names, each with a text in place of files.

use super::standbys::{Disk, Files, Moment, SimulatedRound, StandbyState};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use steersman_domain::Time;
use steersman_domain::ports::{
    PodStream, Round, RoundRequest, RuntimeError, Standby, VolumeDirectories, VolumeUsage, is_directory_name,
};

/// Simulated directories below a root that need not exist.
#[derive(Debug)]
pub struct SimulatedDirectories {
    root: PathBuf,
    disk: Disk,
    usage: Mutex<BTreeMap<String, VolumeUsage>>,
    /// True if unknown directories count as existing.
    assume_exists: bool,
}

impl SimulatedDirectories {
    /// Creates an empty set. The root need not exist.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        SimulatedDirectories { root: root.into(), disk: Disk::default(), usage: Mutex::default(), assume_exists: false }
    }

    /// Treats every directory as existing. Those of an earlier process are unknown, and since they
    /// had no content, no data is lost.
    #[must_use]
    pub fn assume_existing(self) -> Self {
        SimulatedDirectories { assume_exists: true, ..self }
    }

    /// Replaces the content of a directory, as a pod would. Returns whether the directory exists.
    pub fn write(&self, name: &str, content: &str) -> bool {
        let mut files = self.disk.lock();
        let exists = files.volumes.contains_key(name) || self.assume_exists;
        if exists {
            files.volumes.insert(name.to_owned(), content.to_owned());
        }
        exists
    }

    /// Sets what the measurements of a directory show. Without this call, it is not measured.
    pub fn set_usage(&self, name: &str, usage: VolumeUsage) {
        self.usage.lock().insert(name.to_owned(), usage);
    }

    /// Returns the content of a directory.
    pub fn read(&self, name: &str) -> Option<String> {
        self.disk.lock().volumes.get(name).cloned()
    }

    /// Returns the content of a standby that shows a moment.
    pub fn read_standby(&self, name: &str) -> Option<String> {
        match self.disk.lock().standbys.get(name) {
            Some(StandbyState::Shows(moment)) => Some(moment.content.clone()),
            _ => None,
        }
    }

    /// Returns the files; an error if `name` is invalid.
    fn files(&self, name: &str) -> Result<MutexGuard<'_, Files>, RuntimeError> {
        check_name(name)?;
        Ok(self.disk.lock())
    }
}

fn check_name(name: &str) -> Result<(), RuntimeError> {
    if !is_directory_name(name) {
        return Err(RuntimeError::Refused(format!("invalid directory name for a claim: {name:?}")));
    }
    Ok(())
}

#[async_trait::async_trait]
impl VolumeDirectories for SimulatedDirectories {
    fn root(&self) -> &Path {
        &self.root
    }

    async fn exists(&self, name: &str) -> Result<bool, RuntimeError> {
        Ok(self.files(name)?.volumes.contains_key(name) || self.assume_exists)
    }

    async fn usage(&self, name: &str) -> Result<Option<VolumeUsage>, RuntimeError> {
        if !self.exists(name).await? {
            return Ok(None);
        }
        Ok(self.usage.lock().get(name).copied())
    }

    async fn make(&self, name: &str) -> Result<(), RuntimeError> {
        self.files(name)?.volumes.entry(name.to_owned()).or_default();
        Ok(())
    }

    async fn remove(&self, name: &str) -> Result<(), RuntimeError> {
        let mut files = self.files(name)?;
        files.volumes.remove(name);
        files.generations.remove(name);
        Ok(())
    }

    async fn begin_round(&self, request: &RoundRequest, standby: PodStream) -> Result<Box<dyn Round>, RuntimeError> {
        check_name(&request.volume)?;
        Ok(Box::new(SimulatedRound {
            disk: self.disk.clone(),
            request: request.clone(),
            standby,
            assume_exists: self.assume_exists,
            content: String::new(),
        }))
    }

    async fn receive_round(&self, standby: &str) -> Result<PodStream, RuntimeError> {
        check_name(standby)?;
        Ok(self.disk.receive(standby))
    }

    async fn standby(&self, name: &str) -> Result<Option<Standby>, RuntimeError> {
        let files = self.files(name)?;
        let Some(StandbyState::Shows(moment)) = files.standbys.get(name) else { return Ok(None) };
        let path = self.root.join(".standbys").join(name);
        Ok(Some(Standby::new(path, moment.generation, Time::from_micros(moment.taken_at_micros))))
    }

    async fn standbys(&self) -> Result<Vec<String>, RuntimeError> {
        Ok(self.disk.lock().standbys.keys().cloned().collect())
    }

    async fn remove_standby(&self, name: &str) -> Result<(), RuntimeError> {
        self.files(name)?.standbys.remove(name);
        Ok(())
    }

    async fn promote(&self, standby: &str, volume: &str) -> Result<(), RuntimeError> {
        check_name(volume)?;
        let mut files = self.files(standby)?;
        match files.standbys.get(standby).cloned() {
            Some(StandbyState::Shows(moment)) => {
                files.volumes.insert(volume.to_owned(), moment.content);
                files.generations.insert(volume.to_owned(), moment.generation);
                files.standbys.insert(standby.to_owned(), StandbyState::Promoted { generation: moment.generation });
                Ok(())
            }
            Some(StandbyState::Promoted { .. }) if files.volumes.contains_key(volume) => Ok(()),
            _ => Err(RuntimeError::Refused(format!("standby {standby} has no complete copy of the volume yet"))),
        }
    }

    async fn generation(&self, volume: &str) -> Result<u64, RuntimeError> {
        Ok(self.files(volume)?.generations.get(volume).copied().unwrap_or(0))
    }

    async fn demote(&self, volume: &str, standby: &str, generation: u64, at: Time) -> Result<(), RuntimeError> {
        check_name(volume)?;
        let mut files = self.files(standby)?;
        let is_shown = matches!(files.standbys.get(standby), Some(StandbyState::Shows(_)));
        let content = match files.volumes.remove(volume) {
            Some(content) => content,
            None if is_shown => return Ok(()),
            None if self.assume_exists => String::new(),
            None => return Err(RuntimeError::Refused(format!("the directory of volume {volume} is missing"))),
        };
        files.generations.remove(volume);
        let moment = Moment { generation, taken_at_micros: at.micros(), content };
        files.standbys.insert(standby.to_owned(), StandbyState::Shows(moment));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn passes_the_conformance_suite() {
        steersman_domain::testing::directories::conformance(&SimulatedDirectories::new("/simulated")).await;
        steersman_domain::testing::directories::rounds(&SimulatedDirectories::new("/simulated")).await;
    }
}
