//! Pod fields that only matter to the node, such as images, namespaces and seccomp.

use crate::{Container, DEFAULT_TAG, ImageReference, PodSpec, Str};
use serde::{Deserialize, Serialize};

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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct ImageVolumeSource {
    #[serde(skip_serializing_if = "Str::is_empty")]
    pull_policy: Str,
    /// The image name, in the same format as a container's `image`.
    pub reference: Str,
}

impl ImageVolumeSource {
    /// Creates a source with an explicit pull policy.
    pub fn new(reference: &str, policy: PullPolicy) -> Self {
        let pull_policy = match policy {
            PullPolicy::Always => "Always",
            PullPolicy::IfNotPresent => "IfNotPresent",
            PullPolicy::Never => "Never",
        };
        ImageVolumeSource { pull_policy: pull_policy.into(), reference: reference.into() }
    }

    /// Returns `pullPolicy`, or its default for the image.
    pub fn pull_policy(&self, image: &ImageReference) -> PullPolicy {
        PullPolicy::named(&self.pull_policy, image)
    }
}

/// The operating system that a pod requires.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodOs {
    /// `linux` or `windows`.
    pub name: Str,
}

/// A kernel parameter to set for a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sysctl {
    /// The parameter's name, such as `net.core.somaxconn`.
    pub name: Str,
    /// The value to set.
    pub value: Str,
}

/// Selects the system calls that a container may use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SeccompProfile {
    /// The profile's name on the node, if the type is `Localhost`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub localhost_profile: Option<Str>,
    /// `RuntimeDefault`, `Localhost` or `Unconfined`.
    #[serde(rename = "type")]
    pub kind: Str,
}

impl Container {
    /// Returns whether the container uses an image rather than a host program.
    pub fn has_image(&self) -> bool {
        !self.image.is_empty() && self.image != NO_IMAGE
    }

    /// Returns whether the image must be on the node already.
    pub fn never_pulls(&self) -> bool {
        self.image_pull_policy.as_str() == "Never"
    }

    /// Returns `imagePullPolicy`, or its default for the image.
    pub fn pull_policy(&self, image: &ImageReference) -> PullPolicy {
        PullPolicy::named(self.image_pull_policy.as_str(), image)
    }
}

impl PodSpec {
    /// Returns whether the pod uses the host's network namespace.
    pub fn host_network(&self) -> bool {
        self.host_network.is_true()
    }

    /// Returns whether the pod uses the host's IPC namespace.
    pub fn host_ipc(&self) -> bool {
        self.host_ipc.is_true()
    }

    /// Returns whether the pod uses the host's PID namespace.
    pub fn host_pid(&self) -> bool {
        self.host_pid.is_true()
    }

    /// Returns whether the pod's containers share one PID namespace.
    pub fn share_process_namespace(&self) -> bool {
        self.share_process_namespace.is_true()
    }

    /// Returns the names in `imagePullSecrets`.
    pub fn image_pull_secrets(&self) -> Vec<Str> {
        let names = self.image_pull_secrets.as_slice().iter().map(|secret| &secret.name);
        names.filter(|name| !name.is_empty()).cloned().collect()
    }

    /// Returns the names and sources of the image volumes that a container mounts.
    pub fn image_volumes(&self, container: &Container) -> Vec<(&Str, ImageVolumeSource)> {
        let mut found = Vec::new();
        for volume in &self.volumes {
            if let Some(source) = volume.image.get()
                && container.volume_mounts.iter().any(|mount| mount.name == volume.name)
            {
                found.push((&volume.name, source.clone()));
            }
        }
        found
    }

    /// Returns `os.name`; empty if it is not set.
    pub fn os_name(&self) -> Str {
        self.os.get().map(|os| os.name.clone()).unwrap_or_default()
    }

    /// Returns `securityContext.supplementalGroupsPolicy`; empty if it is not set.
    pub fn supplemental_groups_policy(&self) -> Str {
        let policy = self.security_context.as_ref().and_then(|context| context.supplemental_groups_policy.get());
        policy.cloned().unwrap_or_default()
    }

    /// Returns `securityContext.sysctls`, which is empty by default.
    pub fn sysctls(&self) -> &[Sysctl] {
        self.security_context.as_ref().map(|context| context.sysctls.as_slice()).unwrap_or_default()
    }

    /// Returns a container's seccomp profile, falling back to the pod's. A profile without a type does not count.
    pub fn seccomp_profile<'a>(&'a self, container: &'a Container) -> Option<&'a SeccompProfile> {
        let of_container = container.security_context.as_ref().and_then(|context| context.seccomp_profile.get());
        let of_pod = self.security_context.as_ref().and_then(|context| context.seccomp_profile.get());
        of_container.into_iter().chain(of_pod).find(|profile| !profile.kind.is_empty())
    }

    /// Returns the type of a container's [seccomp profile](Self::seccomp_profile); empty if it has none.
    pub fn seccomp_type(&self, container: &Container) -> Str {
        self.seccomp_profile(container).map(|profile| profile.kind.clone()).unwrap_or_default()
    }
}
