//! The reasons for which a pod does not get, or does not get rid of, a volume of a driver.

use steersman_application::client::ApiError;
use steersman_application::pod::config::ConfigError;
use steersman_domain::Str;
use steersman_domain::csi::DriverError;

/// A failed step. Its message goes into an event of the pod.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MountError {
    #[error("node {0} cannot run CSI drivers: they need a node with a data directory and real containers")]
    NoDrivers(Str),
    #[error(
        "the CSI driver {driver} is not registered on node {node}: check that its node plugin pod is running there"
    )]
    Unregistered { driver: Str, node: Str },
    #[error(
        "the CSI driver {driver} does not support this kind of volume: its CSIDriver must list {mode} in \
         volumeLifecycleModes"
    )]
    Lifecycle { driver: Str, mode: &'static str },
    #[error("the pod has an inline volume and a persistent volume with the name {0}: rename the inline one")]
    NameTaken(Str),
    #[error("the volume has no VolumeAttachment for node {0} yet: it may still be attached to another node")]
    NoAttachment(Str),
    #[error("the VolumeAttachment {attachment} is not attached yet: check that the attacher for {driver} is running")]
    NotAttached { attachment: Str, driver: Str },
    #[error("the VolumeAttachment {attachment} failed: {message}")]
    AttachFailed { attachment: Str, message: Str },
    #[error("{call} failed: {error}")]
    Call { call: &'static str, error: DriverError },
    #[error("failed to save the volume record: {0}")]
    Record(DriverError),
    #[error("the volume was unmounted because the pod terminated")]
    Released,
    /// The message of an error in the task of the volume.
    #[error("{0}")]
    Reported(String),
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Config(#[from] ConfigError),
}

impl MountError {
    /// Returns whether this is a state that every new volume passes through.
    pub(super) fn is_usual_wait(&self) -> bool {
        matches!(self, MountError::Unregistered { .. } | MountError::NoAttachment(_) | MountError::NotAttached { .. })
    }

    /// Returns whether the next attempt would only look again, without a call of the driver.
    pub(super) fn is_cheap_to_retry(&self) -> bool {
        self.is_usual_wait() || matches!(self, MountError::AttachFailed { .. })
    }
}
