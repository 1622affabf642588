//! The work of helper processes.

use super::isolation::probe_mounts;
use crate::directories::budget::MemoryPool;
use crate::helper::{HelperError, HelperTask};
use crate::id_map::IdMap;
use crate::image::unpack::unpack;
use crate::process::fs_group;
use crate::process::user_namespace::is_in_user_namespace;
use crate::tree_removal::remove_tree;
use crate::tree_size;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use steersman_domain::ports::TreeSize;

/// Performs a task in JSON, and prints its result in JSON.
pub(super) fn run(task: &OsStr) -> io::Result<()> {
    let result = perform(serde_json::from_slice(task.as_encoded_bytes())?);
    serde_json::to_writer(io::stdout(), &result)?;
    io::Write::flush(&mut io::stdout())
}

fn perform(task: HelperTask) -> Result<Option<TreeSize>, HelperError> {
    IdMap::detect().enter()?;
    let done = match task {
        HelperTask::Measure(path) => return Ok(Some(tree_size::of_tree(&path, None).0)),
        HelperTask::Unpack { into, diff_id, max_bytes } => {
            unpack(io::stdin().lock(), &into, &diff_id, max_bytes, is_in_user_namespace()).map_err(|error| match error
                .kind()
            {
                io::ErrorKind::StorageFull
                | io::ErrorKind::QuotaExceeded
                | io::ErrorKind::ReadOnlyFilesystem
                | io::ErrorKind::PermissionDenied
                | io::ErrorKind::Unsupported => error.into(),
                _ => HelperError::Invalid(error.to_string()),
            })
        }
        HelperTask::Remove(path) => Ok(remove_tree(&path)?),
        HelperTask::SetGroup { path, group, is_writable } => Ok(fs_group::apply(&path, group, is_writable)?),
        HelperTask::SetUser { path, user } => Ok(std::os::unix::fs::lchown(path, Some(user), None)?),
        HelperTask::Probe(directory) => Ok(probe_mounts(&directory)?),
        HelperTask::Round(task) => {
            let socket = File::from(io::stdin().as_fd().try_clone_to_owned()?);
            match task.perform(Some(socket), &MemoryPool::of_process().budget())? {
                0 => Ok(()),
                _ => Err(HelperError::Invalid("files have changed".into())),
            }
        }
        HelperTask::Enter => Ok(()),
    };
    done.map(|()| None)
}
