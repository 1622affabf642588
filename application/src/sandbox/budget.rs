//! The bounds on the variables and files that a node builds for a pod.
//!
//! A small pod can stand for any amount of them: forty variables that each repeat the previous one twice, or thousands
//! of files with the same large key of a ConfigMap. The node builds them in its own memory, where no limit of the pod
//! applies.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use steersman_domain::Pod;

/// The bytes of a pod's files, and also those of its variables. Kubernetes' largest ConfigMap fits 32 times.
const MAX_BYTES: usize = 32 << 20;
/// A file or a directory takes at least one page.
const MIN_FILE_BYTES: usize = 4096;
/// The memory that a variable or an argument takes beside its text.
const TEXT_OVERHEAD: usize = 64;

/// The reason why a node does not build the variables or the files of a pod.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TooLarge {
    /// The volumes with ConfigMaps, Secrets and fields of the pod.
    #[error("the pod's ConfigMap, Secret and downward API files exceed {} MiB: mount fewer of them", MAX_BYTES >> 20)]
    Files,
    /// The variables or the arguments of a container, with its limit in bytes.
    #[error("the container's environment variables or arguments exceed {0} bytes: put large values in a volume")]
    Texts(usize),
}

/// The bytes that may still be built.
#[derive(Debug)]
pub struct Budget {
    left: Cell<usize>,
    error: TooLarge,
}

impl Budget {
    /// Returns the budget for the files in the volumes of a pod.
    pub fn for_files() -> Self {
        Budget { left: Cell::new(MAX_BYTES), error: TooLarge::Files }
    }

    /// Returns the budget for the variables or the arguments of one container. All containers of a pod may start at
    /// the same time, so each has an equal share.
    pub(crate) fn for_texts(pod: &Pod) -> Self {
        let share = MAX_BYTES / (pod.spec.init_containers.len() + pod.spec.containers.len()).max(1);
        Budget { left: Cell::new(share), error: TooLarge::Texts(share) }
    }

    /// Takes the room of a file with this length.
    pub(crate) fn take_file(&self, length: usize) -> Result<(), TooLarge> {
        self.take(length.max(MIN_FILE_BYTES))
    }

    /// Takes the room of the files of one volume, and of the directories in their paths.
    pub fn take_volume(&self, files: &[(PathBuf, Vec<u8>, u32)]) -> Result<(), TooLarge> {
        let mut directories = BTreeSet::from([Path::new("")]);
        for (path, bytes, _) in files {
            self.take_file(bytes.len())?;
            for directory in path.ancestors().skip(1) {
                if !directories.insert(directory) {
                    break;
                }
                self.take(MIN_FILE_BYTES)?;
            }
        }
        Ok(())
    }

    /// Takes the room of a variable or an argument with this length.
    pub(crate) fn take_text(&self, length: usize) -> Result<(), TooLarge> {
        self.take(length + TEXT_OVERHEAD)
    }

    /// After a failure, nothing is left.
    fn take(&self, bytes: usize) -> Result<(), TooLarge> {
        let left = self.left.get().checked_sub(bytes);
        self.left.set(left.unwrap_or(0));
        left.map(drop).ok_or_else(|| self.error.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_directory_of_a_volume_counts_once() {
        let take = |path_of: fn(usize) -> String| {
            let files: Vec<_> = (0..3000).map(|number| (PathBuf::from(path_of(number)), Vec::new(), 0o644)).collect();
            Budget::for_files().take_volume(&files)
        };
        assert_eq!(take(|number| format!("a/b/{number}")), Ok(()));
        assert_eq!(take(|number| format!("{number}/a/b")), Err(TooLarge::Files));
    }
}
