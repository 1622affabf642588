//! Adds a container's [`Restrictions`] to its launch request, or refuses the container if this node cannot enforce one.

use super::launch::refuse;
use super::pod::Pod;
use super::{Inner, seccomp, volumes};
use crate::kubelet_directory::KubeletDirectory;
use crate::process::cgroup::Controller;
use crate::process::record::VolumeFile;
use crate::process::shim_version::Feature;
use crate::process::wire::{Launch, Permissions, SeccompFilter};
use std::fs;
use std::io;
use std::path::Path;
use steersman_domain::ports::{ContainerSpec, Mount, RuntimeError};
use steersman_domain::restrictions::seccomp::Profile;
use steersman_domain::restrictions::{MountOptions, PIDS_LIMIT, Restrictions, SeccompSource};

/// This file exists only if the host has SELinux enabled. Kubernetes ignores `seLinuxOptions` on other hosts.
const SELINUX_SWITCH: &str = "/sys/fs/selinux/enforce";

/// The directory of `Localhost` profiles, below the kubelet's.
const PROFILES: &str = "seccomp";

pub(super) fn add(inner: &Inner, pod: &Pod, spec: &ContainerSpec, launch: &mut Launch) -> Result<(), RuntimeError> {
    let wanted = &spec.restrictions;
    check_supported(wanted)?;
    check_controllers(inner, pod, wanted)?;
    launch.restrictions.has_fixed_pod_limits = wanted.limits_pod_cpu || wanted.limits_pod_memory;
    launch.restrictions.ulimits.clone_from(&wanted.ulimits);
    launch.restrictions.discards_output = wanted.discards_output;
    for mount in &spec.mounts {
        if let Some(options) = wanted.mounts.get(&*mount.path.to_string_lossy()) {
            add_mount_options(pod, mount, options, launch)?;
        }
    }
    if let Some(source) = &wanted.seccomp {
        launch.restrictions.seccomp = Some(filter(inner, source, launch)?);
    }
    check_shim(pod, wanted)
}

/// Refuses the restrictions that no node can enforce.
fn check_supported(wanted: &Restrictions) -> Result<(), RuntimeError> {
    if wanted.needs_user_namespace {
        return refuse(
            "hostUsers: false is not supported, so the container's users would be users of the host: remove hostUsers, \
             and set runAsUser to keep the container from running as root"
                .into(),
        );
    }
    if let Some(name) = &wanted.app_armor_profile {
        return refuse(format!(
            "AppArmor profiles are not supported, so the container would run without the profile {name:?}: set \
             appArmorProfile.type to RuntimeDefault, or remove the field or its annotation"
        ));
    }
    if wanted.needs_selinux_label && Path::new(SELINUX_SWITCH).exists() {
        return refuse(
            "SELinux labels are not supported, so the container would run without its label: remove seLinuxOptions"
                .into(),
        );
    }
    Ok(())
}

fn check_controllers(inner: &Inner, pod: &Pod, wanted: &Restrictions) -> Result<(), RuntimeError> {
    for (is_limited, controller, setting) in [
        (wanted.pids_limit.is_some(), Controller::Pids, PIDS_LIMIT),
        (wanted.limits_pod_cpu, Controller::Cpu, "spec.resources.limits.cpu"),
        (wanted.limits_pod_memory, Controller::Memory, "spec.resources.limits.memory"),
    ] {
        if is_limited && !pod.sandbox.cgroups.can_limit(controller) {
            let key = if controller == Controller::Pids { " (pids_limit in a Compose file)" } else { "" };
            let missing = inner.detected.missing.iter().find(|(missing, _)| *missing == controller);
            let reason = missing.map_or("the pod is older than the node's cgroup, so recreate it", |(_, it)| it);
            return refuse(format!(
                "the container would run without its {controller} limit, which this node cannot enforce: {reason}. To \
                 run without the limit, remove {setting}{key}"
            ));
        }
    }
    Ok(())
}

fn add_mount_options(
    pod: &Pod,
    mount: &Mount,
    options: &MountOptions,
    launch: &mut Launch,
) -> Result<(), RuntimeError> {
    let shown = mount.path.display();
    if launch.image.is_none() {
        if !options.is_required() {
            return Ok(());
        }
        return refuse(format!(
            "mountPath {shown}: a process pod cannot enforce mount options or recursiveReadOnly: use a container \
             image, or remove them"
        ));
    }
    launch.restrictions.mounts.insert(Path::new("/").join(&mount.path), *options);
    if !options.changes_permissions() {
        return Ok(());
    }
    // The shim changes permissions as root, so the path must not be on the host or under a container's control.
    let path = match volumes::find(&pod.dir, &mount.volume) {
        Ok((directory, VolumeFile::Managed { files: false, .. })) => directory,
        Ok((directory, VolumeFile::Managed { files: true, .. }))
            if options.mode.is_none() && directory.join(&mount.sub_path).is_file() =>
        {
            directory.join(&mount.sub_path)
        }
        Ok(_) | Err(_) => {
            return refuse(format!(
                "mountPath {shown}: only an emptyDir accepts mode, uid and gid, and only a single file from a Secret \
                 or ConfigMap accepts uid and gid: remove these options"
            ));
        }
    };
    let MountOptions { mode, user, group, .. } = *options;
    launch.restrictions.permissions.push(Permissions { path, mode, user, group });
    Ok(())
}

fn filter(inner: &Inner, source: &SeccompSource, launch: &Launch) -> Result<SeccompFilter, RuntimeError> {
    if launch.image.is_none() {
        return refuse(
            "a process pod cannot enforce a seccomp profile: use a container image, or remove the profile".into(),
        );
    }
    let capabilities = launch.credentials.capabilities;
    let (program, keeps_default) = match source {
        SeccompSource::File(name) => (seccomp::compile(&read_profile(inner.node_dir(), name)?, capabilities), false),
        SeccompSource::Annotation { profile, keeps_default } => {
            (seccomp::compile(profile, capabilities), *keeps_default)
        }
    };
    let program = program.or_else(|error| refuse(format!("cannot enforce the seccomp profile: {error}")))?;
    Ok(SeccompFilter { program, keeps_default })
}

/// Reads a `Localhost` profile. Pods that install profiles write to the node's own kubelet directory, whereas
/// administrators use the path that they know from Kubernetes.
fn read_profile(node_dir: &Path, name: &str) -> Result<Profile, RuntimeError> {
    let own = node_dir.join(KubeletDirectory::NAME).join(PROFILES).join(name);
    let shared = Path::new(KubeletDirectory::PATH).join(PROFILES).join(name);
    let path = if own.exists() { &own } else { &shared };
    match fs::read(path).map(|json| Profile::parse(&json)) {
        Ok(Ok(profile)) => Ok(profile),
        Ok(Err(error)) => refuse(format!("{} is not a valid seccomp profile: {error}", path.display())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => refuse(format!(
            "the seccomp profile {name} is not on this node: copy it to {} or {}, or set seccompProfile.type to \
             RuntimeDefault",
            shared.display(),
            own.display()
        )),
        Err(error) => refuse(format!("cannot read the seccomp profile {}: {error}", path.display())),
    }
}

/// Fails if the pod's shim is so old that it would ignore a restriction. Every shim enforces limits.
fn check_shim(pod: &Pod, wanted: &Restrictions) -> Result<(), RuntimeError> {
    let others = Restrictions { pids_limit: None, limits_pod_cpu: false, limits_pod_memory: false, ..wanted.clone() };
    let settings = others.settings().join(", ");
    if settings.is_empty() {
        return Ok(());
    }
    pod.require_for_start(Feature::Restrictions(&settings))
}
