//! Directories of volume claims on a node's disk.

#[cfg(test)]
mod archive_tests;
mod attributes;
pub(crate) mod budget;
mod change_times;
mod generation;
mod gzip;
mod host_paths;
mod inventory;
mod pack;
mod pax;
mod places;
mod restore;
mod rounds;
mod sparse;
mod task;
mod transfer;
mod unpack;
mod walk;

use crate::helper::Helper;
use crate::image::LocalImages;
use crate::tree_removal::remove_tree;
use crate::tree_size;
use crate::volume_task::{Source, Task, Top};
use async_trait::async_trait;
use budget::MemoryPool;
use parking_lot::Mutex;
use rounds::driver::Driver;
use rounds::standby;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_domain::Time;
use steersman_domain::backups::{Inventory, Place, Swap};
use steersman_domain::ports::{
    PodStream, Round, RoundRequest, RuntimeError, Standby, VolumeDirectories, VolumeUsage, is_directory_name,
};
use transfer::Worker;

/// The directory of the standbys, below the root. No volume can have this name.
const STANDBYS: &str = ".standbys";
/// The directory with the files of the sending ends of rounds. The kept table of a volume has the volume's name.
const SCRATCH: &str = ".rounds";
/// The directory with the generation of each volume that has come from another node.
const GENERATIONS: &str = ".generations";

fn usage_of(volume: &Path, helper: Option<&Helper>) -> Option<VolumeUsage> {
    if !volume.is_dir() {
        return None;
    }
    let mut usage = VolumeUsage::default();
    usage.size = tree_size::measure(volume, None, helper);
    let room = tree_size::room(volume);
    usage.disk = room.bytes;
    usage.inodes = room.inodes;
    Some(usage)
}

/// The directories of volume claims. Only the owner can enter the root; the directories below it
/// are open to any user that a pod runs as.
#[derive(Clone, Debug)]
pub struct Directories {
    root: PathBuf,
    worker: Worker,
    /// Held while an archive is unpacked, since the thread of an abandoned attempt may still work on the same files.
    restoring: Arc<Mutex<()>>,
}

impl Directories {
    /// Opens the directories below `root`, which is created if it is missing.
    ///
    /// # Errors
    /// When the root cannot be created.
    pub fn open(root: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(root)?;
        let worker = Worker { helper: None, memory: Arc::new(MemoryPool::of_process()) };
        Ok(Directories { root: root.canonicalize()?, worker, restoring: Arc::default() })
    }

    /// Gives access to the files that containers have written. Without root, they belong to other
    /// users.
    #[must_use]
    pub fn for_containers(mut self, images: &LocalImages) -> Self {
        self.worker.helper = Some(images.helper().clone());
        self
    }

    /// Like [`Self::for_containers`], with the command that starts a shim.
    #[must_use]
    pub fn with_shim(mut self, shim: Vec<OsString>) -> Self {
        self.worker.helper = Some(Helper::new(shim));
        self
    }

    /// Sets the memory that all copies of volumes share. Default: half of what this process may use.
    #[must_use]
    pub fn with_memory(mut self, bytes: u64) -> Self {
        self.worker.memory = Arc::new(MemoryPool::new(bytes));
        self
    }

    fn path(&self, name: &str) -> Result<PathBuf, RuntimeError> {
        match is_directory_name(name) {
            true => Ok(self.root.join(name)),
            false => Err(RuntimeError::Refused(format!("{name:?} is not a valid directory name for a claim"))),
        }
    }

    fn standby_path(&self, name: &str) -> Result<PathBuf, RuntimeError> {
        self.path(name)?;
        Ok(self.root.join(STANDBYS).join(name))
    }

    fn generation_path(&self, name: &str) -> Result<PathBuf, RuntimeError> {
        self.path(name)?;
        Ok(self.root.join(GENERATIONS).join(name))
    }

    /// Returns the path of a place, without links.
    async fn locate(&self, place: &Place) -> Result<PathBuf, RuntimeError> {
        match place {
            Place::Volume(name) => self.path(name),
            Place::Host(path) => {
                let root = self.root.clone();
                blocking(path.clone(), move |path| host_paths::resolve(path, &root)).await
            }
        }
    }

    /// Returns the path and the files of a place.
    async fn source(&self, place: &Place) -> Result<(PathBuf, Source), RuntimeError> {
        let path = self.locate(place).await?;
        let source = match place {
            Place::Volume(_) => Source::directory(path.clone()),
            Place::Host(_) => blocking(path.clone(), host_paths::source).await?,
        };
        Ok((path, source))
    }

    /// Performs a task without input or output. Its errors name `path`.
    async fn perform(&self, path: &Path, task: Task) -> Result<(), RuntimeError> {
        let worker = self.worker.clone();
        blocking(path.to_owned(), move |_| worker.perform(task, None).map(drop).map_err(io::Error::other)).await
    }

    /// Performs a task at the other end of a stream. Its errors name `path`.
    fn open_task(&self, path: PathBuf, task: Task) -> Result<PodStream, RuntimeError> {
        let worker = self.worker.clone();
        transfer::open(path, move |socket| worker.perform(task, Some(socket)))
    }

    /// Removes the generation of a volume that is gone, and the table that it has kept from its last round.
    async fn forget(&self, volume: &str) {
        for directory in [GENERATIONS, SCRATCH] {
            let _only_takes_space = tokio::fs::remove_file(self.root.join(directory).join(volume)).await;
        }
    }

    async fn run_blocking(
        &self,
        name: &str,
        operation: impl FnOnce(&Path) -> io::Result<bool> + Send + 'static,
    ) -> Result<bool, RuntimeError> {
        blocking(self.path(name)?, operation).await
    }
}

async fn blocking<T: Send + 'static>(
    path: PathBuf,
    operation: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, RuntimeError> {
    let task = tokio::task::spawn_blocking(move || {
        operation(&path).map_err(|error| match error.kind() {
            io::ErrorKind::Unsupported => RuntimeError::Refused(format!("{}: {error}", path.display())),
            _ => RuntimeError::Unavailable(format!("{}: {error}", path.display())),
        })
    });
    task.await.map_err(|error| RuntimeError::Unavailable(error.to_string()))?
}

/// Returns the names in a directory that a volume or a standby can have, in order.
fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    let entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    let names = entries.iter().filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<String> = names.filter(|name| is_directory_name(name)).collect();
    names.sort_unstable();
    Ok(names)
}

#[async_trait]
impl VolumeDirectories for Directories {
    fn root(&self) -> &Path {
        &self.root
    }

    async fn exists(&self, name: &str) -> Result<bool, RuntimeError> {
        self.run_blocking(name, |path| Ok(path.is_dir())).await
    }

    async fn make(&self, name: &str) -> Result<(), RuntimeError> {
        let make = |path: &Path| match fs::create_dir(path) {
            Ok(()) => fs::set_permissions(path, Permissions::from_mode(0o777)).map(|()| true),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(false),
            Err(error) => Err(error),
        };
        self.run_blocking(name, make).await.map(drop)
    }

    async fn remove(&self, name: &str) -> Result<(), RuntimeError> {
        // Symbolic links are removed, never followed.
        let helper = self.worker.helper.clone();
        let remove = move |path: &Path| {
            helper.map_or_else(|| remove_tree(path), |helper| helper.remove_tree(path)).map(|()| true)
        };
        self.run_blocking(name, remove).await?;
        self.discard_unpacked(&Place::Volume(name.into())).await?;
        self.forget(name).await;
        Ok(())
    }

    async fn usage(&self, name: &str) -> Result<Option<VolumeUsage>, RuntimeError> {
        let path = self.path(name)?;
        let helper = self.worker.helper.clone();
        let measured = tokio::task::spawn_blocking(move || usage_of(&path, helper.as_ref())).await;
        measured.map_err(|error| RuntimeError::Unavailable(error.to_string()))
    }

    async fn list(&self) -> Result<Vec<String>, RuntimeError> {
        let list = |root: &Path| {
            let mut names = Vec::new();
            for name in names_in(root)? {
                if host_paths::is_note(&name) {
                    names.extend(host_paths::noted_aside(&root.join(name))?.map(|aside| aside.display().to_string()));
                } else {
                    names.push(name);
                }
            }
            Ok(names)
        };
        blocking(self.root.clone(), list).await
    }

    async fn pack(&self, name: &str) -> Result<PodStream, RuntimeError> {
        let path = self.path(name)?;
        self.open_task(path.clone(), Task::Pack(Source::directory(path)))
    }

    async fn unpack(&self, name: &str) -> Result<PodStream, RuntimeError> {
        let Directories { worker, restoring, .. } = self.clone();
        let place = self.path(name)?;
        transfer::open(place.clone(), move |socket| {
            let _only_one = restoring.lock();
            worker.perform(Task::Unpack { place: place.clone(), top: Top::Volume, warns: false }, Some(socket))?;
            restore::swap(&place)?;
            Ok(0)
        })
    }

    async fn host_has_files(&self, path: &Path) -> Result<bool, RuntimeError> {
        blocking(path.to_owned(), host_paths::has_files).await
    }

    async fn inventory(&self, place: &Place) -> Result<Option<Inventory>, RuntimeError> {
        let (path, source) = match self.source(place).await {
            Err(RuntimeError::Refused(_)) => return Ok(None),
            source => source?,
        };
        let json = transfer::read_to_end(self.open_task(path, Task::Inventory(source))?).await?;
        serde_json::from_slice(&json).map_err(|error| RuntimeError::Unavailable(error.to_string()))
    }

    async fn pack_host(&self, path: &Path) -> Result<PodStream, RuntimeError> {
        let (path, source) = self.source(&Place::Host(path.to_owned())).await?;
        self.open_task(path, Task::Pack(source))
    }

    async fn unpack_beside(&self, place: &Place) -> Result<Option<PodStream>, RuntimeError> {
        let Directories { worker, restoring, .. } = self.clone();
        let top = if matches!(place, Place::Host(_)) { Top::Wrapper } else { Top::Volume };
        let place = self.locate(place).await?;
        let stream = transfer::open(place.clone(), move |socket| {
            let _only_one = restoring.lock();
            worker.perform(Task::Unpack { place, top, warns: true }, Some(socket))
        });
        stream.map(Some)
    }

    async fn swap(&self, place: &Place) -> Result<Swap, RuntimeError> {
        let swap = blocking(self.locate(place).await?, restore::swap).await?;
        if let (Place::Host(_), Swap::Replaced(aside)) = (place, &swap) {
            let aside = aside.clone();
            blocking(self.root.clone(), move |root| host_paths::note_aside(&aside, root)).await?;
        }
        Ok(swap)
    }

    async fn discard_unpacked(&self, place: &Place) -> Result<(), RuntimeError> {
        let path = self.locate(place).await?;
        if blocking(path.clone(), |path| Ok(restore::has_leftovers(path))).await? {
            self.perform(&path, Task::Discard(path.clone())).await?;
        }
        Ok(())
    }

    async fn begin_round(&self, request: &RoundRequest, standby: PodStream) -> Result<Box<dyn Round>, RuntimeError> {
        let place = request.host_path.clone().map_or_else(|| Place::Volume(request.volume.clone()), Place::Host);
        let (path, source) = self.source(&place).await?;
        let task = Task::Send {
            volume: source.top,
            only: source.only,
            scratch: self.root.join(SCRATCH),
            generation: request.generation,
            keeps_table: request.keeps_table,
        };
        let driver = Driver::begin(self.open_task(path, task)?, standby).await?;
        Ok(Box::new(driver))
    }

    async fn receive_round(&self, name: &str) -> Result<PodStream, RuntimeError> {
        let path = self.standby_path(name)?;
        self.open_task(path.clone(), Task::Receive(path))
    }

    async fn standby(&self, name: &str) -> Result<Option<Standby>, RuntimeError> {
        let path = self.standby_path(name)?;
        if blocking(path.clone(), standby::is_unsettled).await? {
            self.perform(&path, Task::Settle(path.clone())).await?;
        }
        blocking(path, standby::describe).await
    }

    async fn standby_damage(&self, name: &str) -> Result<Option<String>, RuntimeError> {
        let path = self.standby_path(name)?;
        let text = transfer::read_to_end(self.open_task(path.clone(), Task::Compare(path))?).await?;
        Ok((!text.is_empty()).then(|| String::from_utf8_lossy(&text).into_owned()))
    }

    async fn standbys(&self) -> Result<Vec<String>, RuntimeError> {
        let list = |path: &Path| if path.try_exists()? { names_in(path) } else { Ok(Vec::new()) };
        blocking(self.root.join(STANDBYS), list).await
    }

    async fn pack_standby(&self, name: &str) -> Result<PodStream, RuntimeError> {
        let standby = self.standby(name).await?;
        let standby = standby
            .ok_or_else(|| RuntimeError::Refused(format!("standby {name} has no complete copy of the volume yet")))?;
        self.open_task(standby.path.clone(), Task::Pack(Source::directory(standby.path)))
    }

    async fn remove_standby(&self, name: &str) -> Result<(), RuntimeError> {
        let path = self.standby_path(name)?;
        self.perform(&path, Task::Remove(path.clone())).await
    }

    async fn promote(&self, standby: &str, volume: &str) -> Result<(), RuntimeError> {
        let path = self.standby_path(standby)?;
        let task = Task::Promote { standby: path.clone(), volume: self.path(volume)? };
        // The generation is stored first, so that no crash leaves a new directory that passes for an old one.
        if let Some(shown) = self.standby(standby).await? {
            blocking(self.generation_path(volume)?, move |file| generation::write(file, shown.generation)).await?;
        }
        self.perform(&path, task).await
    }

    async fn generation(&self, volume: &str) -> Result<u64, RuntimeError> {
        blocking(self.generation_path(volume)?, generation::read).await
    }

    async fn demote(&self, volume: &str, standby: &str, generation: u64, at: Time) -> Result<(), RuntimeError> {
        let path = self.standby_path(standby)?;
        let taken_at_micros = at.micros();
        let task = Task::Demote { volume: self.path(volume)?, standby: path.clone(), generation, taken_at_micros };
        self.perform(&path, task).await?;
        self.forget(volume).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn conforms() {
        let dir = tempfile::tempdir().unwrap();
        let directories = Directories::open(&dir.path().join("deep/volumes")).unwrap();
        steersman_domain::testing::directories::conformance(&directories).await;
        let directories = Directories::open(&dir.path().join("rounds")).unwrap();
        steersman_domain::testing::directories::rounds(&directories).await;
    }

    #[tokio::test]
    async fn usage_counts_the_blocks_of_one_volume() {
        let dir = tempfile::tempdir().unwrap();
        let directories = Directories::open(dir.path()).unwrap();
        for name in ["a", "b"] {
            directories.make(name).await.unwrap();
            // Random, since file systems may compress.
            let mut random = io::Read::take(fs::File::open("/dev/urandom").unwrap(), 1 << 20);
            let mut file = fs::File::create(dir.path().join(name).join("data")).unwrap();
            io::copy(&mut random, &mut file).unwrap();
            file.sync_all().unwrap();
        }
        fs::File::create(dir.path().join("a/holes")).unwrap().set_len(1 << 30).unwrap();
        std::os::unix::fs::symlink(dir.path().join("b"), dir.path().join("a/link")).unwrap();
        let usage = directories.usage("a").await.unwrap().unwrap();
        assert_eq!((usage.size.bytes >> 20, usage.size.inodes), (1, 3));
        assert_eq!(usage.disk.map(|disk| disk.capacity), steersman_system::disk_size(dir.path()));
    }

    #[tokio::test]
    async fn content_stays_until_removal_and_link_targets_survive_it() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("volumes");
        let outside = dir.path().join("outside");
        fs::create_dir(&outside).unwrap();
        fs::write(outside.join("file"), "kept").unwrap();
        let directories = Directories::open(&root).unwrap();
        directories.make("a").await.unwrap();
        assert_eq!(fs::metadata(root.join("a")).unwrap().permissions().mode() & 0o777, 0o777);
        fs::write(root.join("a/file"), "data").unwrap();
        std::os::unix::fs::symlink(&outside, root.join("a/link")).unwrap();
        let again = Directories::open(&root).unwrap();
        again.make("a").await.unwrap();
        assert_eq!(fs::read_to_string(root.join("a/file")).unwrap(), "data");
        again.remove("a").await.unwrap();
        assert!(!root.join("a").exists());
        assert_eq!(fs::read_to_string(outside.join("file")).unwrap(), "kept");
        // A symbolic link is not a directory of a claim.
        std::os::unix::fs::symlink(&outside, root.join("b")).unwrap();
        assert!(again.remove("b").await.is_err() || !root.join("b").exists());
        assert_eq!(fs::read_to_string(outside.join("file")).unwrap(), "kept");
    }
}
