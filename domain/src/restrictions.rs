//! The restrictions on a container, other than its identity and its CPU and memory limits.
//!
//! A restriction is never silently ignored. [`Restrictions::of`] collects the restrictions from a pod's fields, and
//! from annotations where Kubernetes has no field. A runtime must then either enforce each one or refuse to start the
//! container.

mod mounts;
pub mod seccomp;
mod ulimits;

use crate::container_network::NO_HOST_LOOPBACK;
use crate::{Container, ObjectMeta, Pod, PodSpec, Str, compose};
pub use mounts::{MountOptions, RecursiveReadOnly};
use serde::Deserialize;
use std::collections::BTreeMap;
pub use ulimits::{Ulimit, UlimitResource};

/// On a pod: the maximum number of processes and threads in each of its containers. The node's `--pod-max-pids` still
/// applies if it is lower.
pub const PIDS_LIMIT: &str = "steersman.io/pids-limit";

/// On a pod: its containers' `ulimit` settings, as comma-separated `NAME=SOFT:HARD` items in which -1 means unlimited.
/// They cannot exceed the hard limits of `steer` on the node.
pub const ULIMITS: &str = "steersman.io/ulimits";

/// On a pod: a JSON object that maps a `mountPath` to comma-separated mount options. Every volume accepts `noexec`,
/// `nosuid` and `nodev`. An `emptyDir` also accepts `mode`, `uid` and `gid`, as in `noexec,mode=700,uid=70`, and a file
/// from a Secret or ConfigMap accepts `uid` and `gid`.
pub const MOUNT_OPTIONS: &str = "steersman.io/mount-options";

/// On a pod: a seccomp profile in Docker's JSON format. A container uses it if its `seccompProfile` has the type
/// `Localhost`, and this annotation's name as its `localhostProfile`.
///
/// A node that does not support the annotation looks for a file with that name, finds none, and refuses to start the
/// container.
pub const SECCOMP_PROFILE: &str = "steersman.io/seccomp-profile";

/// On a pod, with the value `true`: its containers' output is not logged. Attached clients still receive it.
pub const DISCARD_OUTPUT: &str = "steersman.io/discard-output";

/// The prefix of the annotation that selects a container's AppArmor profile. It is followed by the container name.
const APP_ARMOR_PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";

/// The restrictions of one container. The default value restricts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restrictions {
    /// The pod's own limit on processes and threads, which is already part of the container's limits.
    pub pids_limit: Option<i64>,
    /// True if `spec.resources` limits the whole pod's CPU.
    pub limits_pod_cpu: bool,
    /// True if `spec.resources` limits the whole pod's memory.
    pub limits_pod_memory: bool,
    /// The resource limits of each process.
    pub ulimits: Vec<Ulimit>,
    /// The options of the container's mounts, by their `mountPath`.
    pub mounts: BTreeMap<Str, MountOptions>,
    /// A custom seccomp profile.
    pub seccomp: Option<SeccompSource>,
    /// If true, the output must not be logged.
    pub discards_output: bool,
    /// True if the pod asks for its own user namespace.
    pub needs_user_namespace: bool,
    /// The name of an AppArmor profile on the node.
    pub app_armor_profile: Option<Str>,
    /// True if the container asks for an SELinux label that confines it.
    pub needs_selinux_label: bool,
}

/// The origin of a custom seccomp profile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SeccompSource {
    /// A file in the node's profile directory. It replaces the default profile.
    File(Str),
    /// The profile in [`SECCOMP_PROFILE`].
    Annotation {
        /// The parsed value.
        profile: Box<seccomp::Profile>,
        /// If true, the default profile applies too. Pod Security accepts `Localhost` profiles because only
        /// administrators can install them, so a tenant's own profile must not be able to allow more.
        keeps_default: bool,
    },
}

/// An error returned for a malformed restriction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key} {rule}")]
pub struct InvalidRestriction {
    /// The annotation or field.
    pub key: &'static str,
    /// What its value must look like.
    pub rule: String,
}

impl InvalidRestriction {
    fn new(key: &'static str, rule: impl Into<String>) -> Self {
        InvalidRestriction { key, rule: rule.into() }
    }
}

/// An `appArmorProfile`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AppArmorProfile {
    r#type: Str,
    localhost_profile: Str,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default)]
struct SeLinuxOptions {
    user: Str,
    role: Str,
    r#type: Str,
    level: Str,
}

impl Restrictions {
    /// Returns the restrictions of one of a pod's containers.
    ///
    /// # Errors
    /// Fails if a restriction is malformed.
    pub fn of(pod: &Pod, container: &Container) -> Result<Self, InvalidRestriction> {
        let spec = &pod.spec;
        let annotated = Self::of_annotations(&pod.metadata)?;
        let limit_of = |resource: &str| spec.resources.get()?.limits.get(resource);
        let is_limited = |resource: &str| limit_of(resource).is_some_and(|limit| limit.milli() > 0);
        let label: SeLinuxOptions = security_field(spec, container, "seLinuxOptions").unwrap_or_default();
        let is_project = pod.metadata.labels.contains_key(compose::PROJECT_LABEL);
        Ok(Restrictions {
            limits_pod_cpu: is_limited("cpu"),
            limits_pod_memory: is_limited("memory"),
            mounts: mounts::of_container(spec, container, &annotated.mounts, is_project)?,
            seccomp: selected_seccomp(spec, container, annotated.seccomp)?,
            needs_user_namespace: spec.host_users.get() == Some(&false),
            app_armor_profile: app_armor_profile(&pod.metadata, spec, container),
            needs_selinux_label: label != SeLinuxOptions::default() && !is_unconfined_selinux_type(&label.r#type),
            ..annotated
        })
    }

    /// Returns the restrictions in the annotations of a pod or a pod template.
    ///
    /// # Errors
    /// Fails if an annotation is malformed.
    pub fn of_annotations(metadata: &ObjectMeta) -> Result<Self, InvalidRestriction> {
        let value = |key: &str| metadata.annotations.get(key).map(Str::as_str);
        let mut found = Restrictions::default();
        if let Some(text) = value(PIDS_LIMIT) {
            let limit = text.parse::<i64>().ok().filter(|limit| *limit > 0);
            found.pids_limit = Some(limit.ok_or_else(|| InvalidRestriction::new(PIDS_LIMIT, "must be at least 1"))?);
        }
        for item in compose::items(metadata, ULIMITS) {
            let rule = "must list items such as nofile=1024:4096, whose soft limit is at most the hard limit";
            found.ulimits.push(Ulimit::parse(item).ok_or_else(|| InvalidRestriction::new(ULIMITS, rule))?);
        }
        if let Some(text) = value(MOUNT_OPTIONS) {
            let rule = "must be a JSON object that maps each mountPath to options such as \"noexec,mode=700,uid=70\"";
            found.mounts = mounts::parse(text).ok_or_else(|| InvalidRestriction::new(MOUNT_OPTIONS, rule))?;
        }
        if let Some(text) = value(SECCOMP_PROFILE) {
            let profile = seccomp::Profile::parse(text.as_bytes()).map_err(|error| {
                InvalidRestriction::new(SECCOMP_PROFILE, format!("must be a seccomp profile: {error}"))
            })?;
            let keeps_default = metadata.annotations.contains_key(NO_HOST_LOOPBACK);
            found.seccomp = Some(SeccompSource::Annotation { profile: Box::new(profile), keeps_default });
        }
        found.discards_output = match value(DISCARD_OUTPUT) {
            None | Some("false") => false,
            Some("true") => true,
            Some(_) => return Err(InvalidRestriction::new(DISCARD_OUTPUT, "must be true or false")),
        };
        Ok(found)
    }

    /// Returns the names of the pod fields and annotations behind these restrictions, so that a message can point the
    /// user to them.
    pub fn settings(&self) -> Vec<&'static str> {
        // This pattern deliberately has no `..`, so that a new field causes a compile error until it is handled here.
        let Restrictions {
            pids_limit,
            limits_pod_cpu,
            limits_pod_memory,
            ulimits,
            mounts,
            seccomp,
            discards_output,
            needs_user_namespace,
            app_armor_profile,
            needs_selinux_label: _ignored_without_selinux,
        } = self;
        let settings = [
            (pids_limit.is_some(), PIDS_LIMIT),
            (*limits_pod_cpu || *limits_pod_memory, "spec.resources.limits"),
            (!ulimits.is_empty(), ULIMITS),
            (mounts.values().any(MountOptions::is_required), "the mount options"),
            (seccomp.is_some(), "the Localhost seccompProfile"),
            (*discards_output, DISCARD_OUTPUT),
            (*needs_user_namespace, "hostUsers: false"),
            (app_armor_profile.is_some(), "the Localhost appArmorProfile"),
        ];
        settings.into_iter().filter(|(is_set, _)| *is_set).map(|(_, setting)| setting).collect()
    }
}

/// Returns whether an SELinux type means "unconfined", in which case it is safe to run the container without the label.
pub fn is_unconfined_selinux_type(name: &str) -> bool {
    matches!(name, "spc_t" | "unconfined_t" | "container_runtime_t")
}

/// Returns the name of the AppArmor profile that a container expects on its node, if it expects one.
pub fn app_armor_profile(metadata: &ObjectMeta, spec: &PodSpec, container: &Container) -> Option<Str> {
    let localhost = |choice: AppArmorProfile| (choice.r#type == "Localhost").then_some(choice.localhost_profile);
    // As in Kubernetes, the container's field overrides the annotation, and the annotation overrides the pod's field.
    let has_own = container.security_context.as_ref().is_some_and(|it| it.extra.get("appArmorProfile").is_some());
    let is_for_container = |key: &Str| key.strip_prefix(APP_ARMOR_PREFIX) == Some(container.name.as_str());
    match metadata.annotations.iter().find(|(key, _)| is_for_container(key)) {
        Some((_, value)) if !has_own && !value.is_empty() => value.strip_prefix("localhost/").map(Str::from),
        Some(_) | None => security_field(spec, container, "appArmorProfile").and_then(localhost),
    }
}

/// Returns a field from the container's security context, falling back to the pod's.
fn security_field<T: serde::de::DeserializeOwned>(spec: &PodSpec, container: &Container, field: &str) -> Option<T> {
    let own = container.security_context.as_ref().and_then(|context| context.extra.parse::<Option<T>>(field));
    own.or_else(|| spec.security_context.as_ref()?.extra.parse::<Option<T>>(field))
}

fn selected_seccomp(
    spec: &PodSpec,
    container: &Container,
    annotated: Option<SeccompSource>,
) -> Result<Option<SeccompSource>, InvalidRestriction> {
    let Some(profile) = spec.seccomp_profile(container) else { return Ok(None) };
    let name = profile.localhost_profile.clone().unwrap_or_default();
    match profile.kind.as_str() {
        "RuntimeDefault" | "Unconfined" => Ok(None),
        "Localhost" if name == SECCOMP_PROFILE => match annotated {
            Some(source) => Ok(Some(source)),
            None => Err(InvalidRestriction::new(SECCOMP_PROFILE, "must be set, because seccompProfile refers to it")),
        },
        "Localhost" if name.is_empty() || name.starts_with('/') || name.split('/').any(|part| part == "..") => {
            Err(InvalidRestriction::new("seccompProfile.localhostProfile", "must be a relative path without `..`"))
        }
        "Localhost" => Ok(Some(SeccompSource::File(name))),
        _ => Err(InvalidRestriction::new("seccompProfile.type", "must be RuntimeDefault, Localhost or Unconfined")),
    }
}

#[cfg(test)]
mod tests;
