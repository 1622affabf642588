//! The files of pods that a round copies or a restore replaces.

use crate::api::streams::mounts;
use std::path::PathBuf;
use std::sync::Arc;
use steersman_application::backups::binds;
use steersman_domain::ports::RoundRequest;
use steersman_domain::{PersistentVolume, Pod};

/// Such files on this node.
#[derive(Clone, Debug)]
pub(crate) enum PodFiles {
    /// The directory of a volume.
    Volume(Arc<PersistentVolume>),
    /// A bind mount.
    Host(PathBuf),
}

impl PodFiles {
    /// Returns whether the containers of a pod can change them.
    pub(crate) fn are_used_by(&self, pod: &Pod) -> bool {
        match self {
            PodFiles::Volume(volume) => mounts(pod, volume),
            PodFiles::Host(path) => binds::may_write(pod, path),
        }
    }

    /// Returns whether the containers of a pod would stay with them if others took their place.
    pub(crate) fn are_held_by(&self, pod: &Pod) -> bool {
        match self {
            PodFiles::Volume(volume) => mounts(pod, volume),
            PodFiles::Host(path) => binds::holds(pod, path),
        }
    }

    /// Returns the request for a round of generation 0.
    pub(crate) fn round_request(&self) -> RoundRequest {
        match self {
            PodFiles::Volume(volume) => RoundRequest::new(volume.metadata.name.clone()),
            PodFiles::Host(path) => {
                let mut request = RoundRequest::new("");
                request.host_path = Some(path.clone());
                request
            }
        }
    }
}
