//! Volumes of function pods. A function shares the file system of its host program, so volumes are
//! not mounted: it gets the path of a volume by name. The content of ConfigMaps and Secrets is
//! passed in memory, and is never written to disk. Size limits are not enforced.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_domain::ports::{RuntimeError, VolumeContent, is_directory_name};
use steersman_domain::{Str, Uid};

#[derive(Clone, Debug)]
enum Volume {
    Directory(PathBuf),
    Files(BTreeMap<PathBuf, Arc<[u8]>>),
}

/// The current volumes of a pod. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Volumes(Arc<Mutex<BTreeMap<Str, Volume>>>);

impl Volumes {
    pub(crate) fn directory(&self, volume: &str) -> Option<PathBuf> {
        match self.0.lock().get(volume)? {
            Volume::Directory(path) => Some(path.clone()),
            Volume::Files(_) => None,
        }
    }

    pub(crate) fn file(&self, volume: &str, path: &Path) -> Option<Arc<[u8]>> {
        match self.0.lock().get(volume)? {
            Volume::Directory(_) => None,
            Volume::Files(files) => files.get(path).cloned(),
        }
    }

    /// Adds or updates a volume. `scratch` is the parent of empty directories.
    pub(crate) fn put(
        &self,
        name: &str,
        content: &VolumeContent,
        scratch: Option<PathBuf>,
        live: bool,
    ) -> Result<(), RuntimeError> {
        let refused = |reason: &str| Err(RuntimeError::Refused(format!("volume {name}: {reason}")));
        let volume = match content {
            VolumeContent::Files { files, .. } => {
                let files = files.iter().map(|(path, bytes, _)| (path.clone(), Arc::from(&bytes[..])));
                Volume::Files(files.collect())
            }
            _ if !live => {
                return refused("directories are not available in virtual time: use only ConfigMaps and Secrets");
            }
            VolumeContent::Empty { memory: true, .. } => {
                return refused("functions share the memory of the host program: remove the medium of the emptyDir");
            }
            VolumeContent::Empty { .. } => match scratch {
                Some(_) if !is_directory_name(name) => {
                    return refused("the volume's name is not a valid directory name");
                }
                Some(scratch) => Volume::Directory(ensure_dir(scratch.join(name), true)?),
                None => {
                    return refused(
                        "an emptyDir volume requires a data directory: configure one for the cluster, or use a \
                         hostPath",
                    );
                }
            },
            VolumeContent::Persistent { path } => Volume::Directory(ensure_dir(path.clone(), false)?),
            VolumeContent::Host { path, create } => Volume::Directory(ensure_dir(path.clone(), *create)?),
        };
        self.0.lock().insert(name.into(), volume);
        Ok(())
    }
}

fn ensure_dir(path: PathBuf, create: bool) -> Result<PathBuf, RuntimeError> {
    let shown = path.display();
    if create {
        fs::create_dir_all(&path).map_err(|error| RuntimeError::Unavailable(format!("{shown}: {error}")))?;
    }
    if !path.is_dir() {
        return Err(RuntimeError::Unavailable(format!(
            "{shown} is not a directory on this node: create it, or change the path of the volume"
        )));
    }
    Ok(path)
}

/// Returns the pods that have `emptyDir` volumes, including those from before a restart of the host program.
pub(crate) fn owners(scratch: Option<&Path>) -> Vec<Uid> {
    let entries = scratch.and_then(|scratch| fs::read_dir(scratch).ok()).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str().map(Uid::from)).collect()
}

/// Removes a pod's `emptyDir` volumes.
pub(crate) fn clear(scratch: Option<&Path>, pod: &Uid) {
    let Some(scratch) = scratch else { return };
    if !is_directory_name(pod.as_str()) {
        return;
    }
    let path = scratch.join(pod.as_str());
    if let Err(error) = fs::remove_dir_all(&path)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "failed to remove a function's emptyDir volumes");
    }
}
