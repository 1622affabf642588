//! The files of a host that a pod mounts. They are no objects, so only their times show that they have changed.

use crate::view::View;
use std::collections::VecDeque;
use steersman_domain::inspection::{FileType, MAX_PATH_BYTES, MAX_PATHS, Query};
use steersman_domain::{Container, Pod, Time};

/// The number of queries for one container. A mounted directory may have any number of files. Each query covers up to
/// [`MAX_PATHS`] paths, so at most 64 are checked.
const MAX_QUERIES: usize = 4;

/// A file that was last written at a time.
pub(super) struct HostFile {
    pub(super) on_host: String,
    pub(super) in_container: String,
    pub(super) modified: Time,
}

/// A path whose facts are yet to be read.
struct Place {
    on_host: String,
    in_container: String,
    is_read_only: bool,
}

impl Place {
    fn entry(&self, name: &str) -> Place {
        let below = |directory: &str| format!("{}/{name}", directory.trim_end_matches('/'));
        Place { on_host: below(&self.on_host), in_container: below(&self.in_container), ..*self }
    }
}

/// Returns the files that the containers of a pod only read, or that they have not written themselves.
pub(super) fn host_files(view: &View<'_>, pod: &Pod) -> Vec<HostFile> {
    pod.spec.containers.iter().flat_map(|container| of_container(view, pod, container)).collect()
}

/// Looks at the mounts of a container, and then at the entries of those that are read-only directories. A directory
/// that the container may write mostly has its data.
fn of_container(view: &View<'_>, pod: &Pod, container: &Container) -> Vec<HostFile> {
    let mut places = VecDeque::new();
    for mount in &container.volume_mounts {
        let volume = pod.spec.volumes.iter().find(|volume| volume.name == mount.name);
        places.extend(volume.and_then(|volume| volume.host_path.as_ref()).map(|source| Place {
            on_host: source.path.to_string(),
            in_container: mount.mount_path.to_string(),
            is_read_only: mount.read_only,
        }));
    }
    let started = pod.status.container(&container.name).and_then(|status| status.state.running.as_ref()?.started_at);
    let mut files = Vec::new();
    for _ in 0..MAX_QUERIES {
        places.retain(|place| place.in_container.len() <= MAX_PATH_BYTES);
        let batch: Vec<Place> = places.drain(..places.len().min(MAX_PATHS)).collect();
        if batch.is_empty() {
            break;
        }
        let paths = batch.iter().map(|place| place.in_container.clone()).collect();
        let Some(inspection) = view.inspect(pod, Query { container: container.name.clone(), paths }) else { break };
        for place in batch {
            let Some(facts) = inspection.files.iter().find(|it| it.path == place.in_container && it.exists()) else {
                continue;
            };
            if facts.file_type == FileType::Directory && place.is_read_only {
                places.extend(facts.names.iter().filter(|name| !name.starts_with('.')).map(|name| place.entry(name)));
            } else if facts.file_type == FileType::File
                && let Some(modified) = facts.modified
                && (place.is_read_only || started.is_none_or(|started| modified <= started))
            {
                files.push(HostFile { on_host: place.on_host, in_container: place.in_container, modified });
            }
        }
    }
    files
}
