//! Pod fields that only matter to the node, such as images, namespaces and seccomp.

use crate::{Container, DEFAULT_TAG, ImageReference, PodSpec, Str};
use serde::Deserialize;

/// The image name for containers that run a host program.
pub const NO_IMAGE: &str = "none";
/// The pod and service account field that lists Secrets with registry credentials.
pub const IMAGE_PULL_SECRETS: &str = "imagePullSecrets";

/// When a node contacts the registry before starting a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullPolicy {
    /// Before every start.
    Always,
    /// If the node lacks the image.
    IfNotPresent,
    /// The image must be on the node.
    Never,
}

impl PullPolicy {
    /// Returns the policy with this name, or the default for the image if the name is empty.
    fn named(name: &str, image: &ImageReference) -> Self {
        match name {
            "Always" => PullPolicy::Always,
            "Never" => PullPolicy::Never,
            "" if image.version() == DEFAULT_TAG => PullPolicy::Always,
            _ => PullPolicy::IfNotPresent,
        }
    }

    /// Returns whether an image that was loaded from an archive may run under this policy. `Always` normally rules that
    /// out. The `latest` tag is an exception, because `Always` is its default, so the pod may not have asked for the
    /// registry at all.
    pub fn accepts_loaded(self, image: &ImageReference) -> bool {
        self != PullPolicy::Always || image.version() == DEFAULT_TAG
    }
}

/// An image's files, mounted as a read-only volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct ImageVolumeSource {
    /// The image name, in the same format as a container's `image`.
    pub reference: Str,
    pull_policy: Str,
}

impl ImageVolumeSource {
    /// Returns `pullPolicy`, or its default for the image.
    pub fn pull_policy(&self, image: &ImageReference) -> PullPolicy {
        PullPolicy::named(&self.pull_policy, image)
    }
}

impl Container {
    /// Returns whether the container uses an image rather than a host program.
    pub fn has_image(&self) -> bool {
        !self.image.is_empty() && self.image != NO_IMAGE
    }

    /// Returns whether the image must be on the node already.
    pub fn never_pulls(&self) -> bool {
        self.image_pull_policy() == "Never"
    }

    /// Returns `imagePullPolicy`, or its default for the image.
    pub fn pull_policy(&self, image: &ImageReference) -> PullPolicy {
        PullPolicy::named(&self.image_pull_policy(), image)
    }
}

impl PodSpec {
    /// Returns the names in `imagePullSecrets`.
    pub fn image_pull_secrets(&self) -> Vec<Str> {
        self.pull_secret_entries().into_iter().map(|entry| entry.name).filter(|name| !name.is_empty()).collect()
    }

    /// Returns the names and sources of the image volumes that a container mounts.
    pub fn image_volumes(&self, container: &Container) -> Vec<(&Str, ImageVolumeSource)> {
        let mut found = Vec::new();
        for volume in &self.volumes {
            if let Some(source) = volume.image()
                && container.volume_mounts.iter().any(|mount| mount.name == volume.name)
            {
                found.push((&volume.name, source));
            }
        }
        found
    }

    /// Returns `os.name`; empty if it is not set.
    pub fn os_name(&self) -> Str {
        self.os().name
    }

    /// Returns `securityContext.supplementalGroupsPolicy`; empty if it is not set.
    pub fn supplemental_groups_policy(&self) -> Str {
        self.security_context.as_ref().map(|context| context.supplemental_groups_policy()).unwrap_or_default()
    }

    /// Returns names and values of `securityContext.sysctls`.
    pub fn sysctls(&self) -> Vec<(Str, Str)> {
        let sysctls = self.security_context.iter().flat_map(|context| context.sysctls());
        sysctls.map(|sysctl| (sysctl.name, sysctl.value)).collect()
    }

    /// Returns a container's seccomp profile type, falling back to the pod's. Empty if neither has one.
    pub fn seccomp_type(&self, container: &Container) -> Str {
        let of_container = container.security_context.iter().map(|context| context.seccomp_profile());
        let profiles = of_container.chain(self.security_context.iter().map(|context| context.seccomp_profile()));
        profiles.map(|profile| profile.r#type).find(|kind| !kind.is_empty()).unwrap_or_default()
    }
}
