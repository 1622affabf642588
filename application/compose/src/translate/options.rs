//! The facts for a translation that are not in the files.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The facts for a translation that are not in the files.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// An existing namespace for the objects. Without it, the project gets a namespace of its own.
    pub namespace: Option<String>,
    /// The `kubernetes.io/hostname` of the node on the machine that has the files.
    pub node: Option<String>,
    /// The images that are known, by the names of their services.
    pub images: BTreeMap<String, ServiceImage>,
    /// The services whose images could not be read. Their nodes check that the images need no claims.
    pub unread_images: BTreeSet<String>,
    /// The names of the claims that the project has from earlier applies.
    pub claims: BTreeSet<String>,
    /// The accounts for the pulls of the images, in the format of Docker's `config.json`.
    pub registry_auth: Option<Vec<u8>>,
    /// Random text for the checksums of secret values, so that they cannot confirm a guess. A new salt replaces the pods
    /// that use such values.
    pub salt: String,
    pub carry: Carry,
    /// The paths of their nodes that the services mount from earlier applies.
    pub host_paths: BTreeSet<String>,
}

/// The cases in which the small files of a read-only bind mount go to the cluster in a Secret.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Carry {
    /// Every bind mount is a path of the pod's node.
    #[default]
    Never,
    /// They go if there is no [`Options::node`], unless they are among the [`Options::host_paths`]. Any other bind mount
    /// then gets a warning.
    WithoutNode,
    /// They always go, so that they belong to their revision. Without a node, any other bind mount is refused.
    Always,
}

/// The image of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceImage {
    /// The ID that the pods run. A new ID replaces them. Without one, each node takes what has the name there.
    pub id: Option<String>,
    /// The name for which the ID holds, with the digest of an image from a registry.
    pub source: Option<String>,
    /// The directories of `VOLUME`.
    pub volumes: Vec<String>,
    pub check: Option<ImageCheck>,
}

/// The timings of the `HEALTHCHECK` of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImageCheck {
    pub interval: Duration,
    pub retries: u32,
    pub start_period: Duration,
}
