//! Converts a container spec to a launch request for the shim, and rejects settings that this node
//! does not support.

use super::Inner;
use super::lookup;
use super::low_ports::{lowest_service_port, remap_api_port};
use super::pod::Pod;
use super::{propagation, volumes};
use crate::layout;
use crate::process::cgroup::Controller;
use crate::process::identity;
use crate::process::record::VolumeFile;
use crate::process::shim_version::Feature;
use crate::process::wire::{Launch, LaunchRestrictions, MountPoint};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use std::sync::atomic::Ordering;
use steersman_domain::ports::{
    CREDENTIALS_KUBECONFIG, CREDENTIALS_VOLUME, ContainerSpec, Mount, RuntimeError, TerminationMessage,
};

/// Search path for programs if the container sets no `PATH`.
pub(super) const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(super) fn refuse<T>(message: String) -> Result<T, RuntimeError> {
    Err(RuntimeError::Refused(message))
}

/// Checks what applies to processes and containers alike.
pub(super) fn check(inner: &Inner, spec: &ContainerSpec) -> Result<(), RuntimeError> {
    if !layout::is_safe_name(&spec.name) {
        return refuse(format!("{:?} is not a valid container name", spec.name));
    }
    if let Some((name, _)) = spec.env.iter().find(|(name, _)| name.is_empty() || name.contains('=')) {
        return refuse(format!("container {}: {name:?} is not a valid environment variable name", spec.name));
    }
    if !missing_controllers(inner, spec).is_empty() && !inner.warned.swap(true, Ordering::Relaxed) {
        // Controllers are mostly missing for the same reason. The node's condition lists them all.
        let missing = &inner.detected.missing;
        let names: Vec<String> = missing.iter().map(|(controller, _)| controller.to_string()).collect();
        let reason = missing.first().map_or("", |(_, reason)| reason.as_str());
        tracing::warn!("limits on {} are not enforced on this node: {reason}", names.join(", "));
    }
    Ok(())
}

/// Adds the variables that are not UTF-8. They replace those of the image.
pub(super) fn add_binary_variables(pod: &Pod, spec: &ContainerSpec, launch: &mut Launch) -> Result<(), RuntimeError> {
    let Some((first, _)) = spec.binary_variables.first() else { return Ok(()) };
    pod.require_for_start(Feature::BinaryVariable(first))?;
    let names: BTreeSet<&String> = spec.binary_variables.iter().map(|(name, _)| name).collect();
    launch.env.retain(|(name, _)| !names.contains(name));
    launch.binary_env.clone_from(&spec.binary_variables);
    Ok(())
}

/// The last value of a duplicate name wins. Programs differ in which one they would read.
pub(super) fn distinct_variables<'a>(variables: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<(String, String)> {
    let mut env = Vec::new();
    let mut positions = BTreeMap::new();
    for (name, value) in variables {
        let position = *positions.entry(name).or_insert_with(|| {
            env.push((name.to_owned(), String::new()));
            env.len() - 1
        });
        value.clone_into(&mut env[position].1);
    }
    env
}

/// Returns the mount of a prepared volume, and the type of the volume.
pub(super) fn volume_mount(
    inner: &Inner,
    pod: &Pod,
    spec: &ContainerSpec,
    mount: &Mount,
) -> Result<(MountPoint, VolumeFile), RuntimeError> {
    let (source, kind) = volumes::find(&pod.dir, &mount.volume)?;
    let propagation = propagation::prepare(inner, pod, spec, mount, &source)?;
    Ok((MountPoint { propagation, ..mount_point(source, mount)? }, kind))
}

/// Returns the mount of the volume at `source`.
pub(super) fn mount_point(source: PathBuf, mount: &Mount) -> Result<MountPoint, RuntimeError> {
    if mount.sub_path.is_absolute() || mount.sub_path.components().any(|c| c == Component::ParentDir) {
        return refuse(format!("subPath {} must be relative, without `..`", mount.sub_path.display()));
    }
    let sub_path = mount.sub_path.clone();
    Ok(MountPoint { sub_path, read_only: mount.read_only, ..MountPoint::new(source, mount.path.clone()) })
}

/// Resolves everything that can be resolved before the program starts. `rewrite_binds`: whether the
/// host supports it.
pub(super) fn prepare(
    inner: &Inner,
    pod: &Pod,
    spec: &ContainerSpec,
    rewrite_binds: bool,
) -> Result<Launch, RuntimeError> {
    if spec.command.first().is_none_or(String::is_empty) {
        return refuse(format!(
            "container {}: a process pod has no image to take a default command from: set `command`",
            spec.name
        ));
    }
    if let Some(dir) = spec.working_dir.as_ref().filter(|d| !d.is_absolute()) {
        return refuse(format!("container {}: workingDir {} must be absolute", spec.name, dir.display()));
    }
    let credentials = identity::resolve(&spec.identity, &inner.privileges, identity::primary_group)?;
    // Without the privilege to trace processes of other users, their binds are not rewritten. The
    // node's condition reports it.
    let rewrite_binds = rewrite_binds && (credentials.user.is_none() || inner.privileges.can_trace_others());
    if rewrite_binds && !credentials.no_new_privs && !inner.privileges.can_mount() {
        return refuse(format!(
            "container {}: allowPrivilegeEscalation needs steer to run as root (to redirect bind() calls to the pod's \
             address): run steer as root, or remove allowPrivilegeEscalation",
            spec.name
        ));
    }
    if spec.identity.read_only_root && !inner.privileges.can_mount() {
        return refuse(format!(
            "container {}: readOnlyRootFilesystem needs steer to run as root: run steer as root, or remove \
             readOnlyRootFilesystem",
            spec.name
        ));
    }
    let mut env = distinct_variables(spec.env.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    remap_api_port(&mut env, lowest_service_port(&inner.privileges));
    if !env.iter().any(|(name, _)| name == "PATH") {
        env.push(("PATH".to_owned(), default_path(inner.config.path_prefix.as_deref())));
    }
    if !env.iter().any(|(name, _)| name == "KUBECONFIG") {
        env.extend(unmounted_kubeconfig(inner, pod, spec).map(|path| ("KUBECONFIG".to_owned(), path)));
    }
    Ok(Launch {
        name: spec.name.clone(),
        attempt: spec.attempt,
        id: container_id(pod, spec),
        command: spec.command.clone(),
        env,
        binary_env: Vec::new(),
        working_dir: spec.working_dir.clone(),
        credentials,
        limits: spec.limits,
        pod_limits: spec.pod_limits,
        mounts: mounts(inner, pod, spec)?,
        read_only_root: spec.identity.read_only_root,
        hostname: inner.privileges.can_mount().then(|| pod.sandbox.spec.hostname.to_string()).filter(|n| !n.is_empty()),
        rewrite_binds,
        termination: termination(inner, spec),
        stdio: spec.stdio,
        starts_once: spec.starts_once,
        is_init: spec.init,
        oom_score: spec.oom_score,
        restrictions: LaunchRestrictions::default(),
        image: None,
    })
}

/// Without mounts, the credentials for the API are not at their usual path. Clients then find them
/// through a kubeconfig, unless the container has its own in `HOME`.
fn unmounted_kubeconfig(inner: &Inner, pod: &Pod, spec: &ContainerSpec) -> Option<String> {
    spec.mounts.iter().find(|mount| mount.volume == CREDENTIALS_VOLUME && !inner.privileges.can_mount())?;
    let home = spec.env.iter().rfind(|(name, _)| name == "HOME");
    if home.is_some_and(|(_, home)| Path::new(home).join(".kube/config").exists()) {
        return None;
    }
    let (volume, _) = volumes::find(&pod.dir, CREDENTIALS_VOLUME).ok()?;
    volume.join(CREDENTIALS_KUBECONFIG).into_os_string().into_string().ok()
}

/// Without mounts, a container has no file for its termination message. The end of its log can
/// still replace it.
fn termination(inner: &Inner, spec: &ContainerSpec) -> TerminationMessage {
    let config = &spec.termination_message;
    let mounted = spec.mounts.iter().any(|mount| mount.path == config.path);
    let path = if inner.privileges.can_mount() && !mounted { config.path.clone() } else { PathBuf::new() };
    TerminationMessage { path, ..config.clone() }
}

fn default_path(prefix: Option<&Path>) -> String {
    match prefix {
        Some(dir) => format!("{}:{DEFAULT_PATH}", dir.display()),
        None => DEFAULT_PATH.to_owned(),
    }
}

pub(super) fn container_id(pod: &Pod, spec: &ContainerSpec) -> steersman_domain::Str {
    format!("{}.{}.{}", pod.uid(), spec.name, spec.attempt).into()
}

/// Returns the controllers that a container's limits need and the host lacks.
fn missing_controllers(inner: &Inner, spec: &ContainerSpec) -> Vec<Controller> {
    let limits = &spec.limits;
    let needs = |controller: &Controller| match controller {
        Controller::Cpu => limits.cpu_limit_milli > 0,
        Controller::Memory => limits.memory_limit_bytes > 0,
        Controller::Pids => limits.pids_limit > 0,
    };
    Controller::ALL.into_iter().filter(needs).filter(|c| !inner.detected.cgroups.can_limit(*c)).collect()
}

/// As root, volumes are mounted in the container's mount namespace. Otherwise they are symbolic
/// links below its working directory.
fn mounts(inner: &Inner, pod: &Pod, spec: &ContainerSpec) -> Result<Vec<MountPoint>, RuntimeError> {
    let mut found = Vec::new();
    for mount in &spec.mounts {
        let (point, kind) = volume_mount(inner, pod, spec, mount)?;
        let is_credentials = mount.volume == CREDENTIALS_VOLUME;
        if inner.privileges.can_mount() {
            if is_credentials {
                create_on_host(&mount.path);
            }
            found.push(point);
        } else if !is_credentials {
            link(pod, spec, mount, &point.source, &kind)?;
        }
    }
    if inner.privileges.can_mount() {
        found.extend(resolver_mounts(pod, spec));
    }
    Ok(found)
}

/// Creates an empty mount point that every user can reach, if the host allows it. Without it, the
/// shim would replace `/run` in every container, which would then miss the host's later sockets.
fn create_on_host(path: &Path) {
    let missing: Vec<&Path> = path.ancestors().take_while(|dir| !dir.exists()).collect();
    for dir in missing.into_iter().rev() {
        let open = std::fs::Permissions::from_mode(0o755);
        let _read_only = std::fs::create_dir(dir).and_then(|()| std::fs::set_permissions(dir, open));
    }
}

/// Returns the mounts of the pod's `/etc/hosts` and `/etc/resolv.conf`, unless the pod mounts its
/// own or the host has no such file.
fn resolver_mounts(pod: &Pod, spec: &ContainerSpec) -> Vec<MountPoint> {
    let mut found = Vec::new();
    for (name, path) in lookup::FILES {
        let path = Path::new(path);
        let source = pod.dir.join(name);
        let hidden = spec.mounts.iter().any(|mount| path.starts_with(&mount.path));
        // If the host has a symbolic link there, programs read its target. Pods of an older release
        // lack these files.
        if let (false, true, Ok(target)) = (hidden, source.exists(), path.canonicalize()) {
            found.push(MountPoint::new(source, target));
        }
    }
    found
}

fn link(pod: &Pod, spec: &ContainerSpec, mount: &Mount, source: &Path, kind: &VolumeFile) -> Result<(), RuntimeError> {
    let shown = mount.path.display();
    let below = spec.working_dir.as_ref().is_some_and(|dir| mount.path.starts_with(dir) && mount.path != *dir);
    if !below || mount.path.components().any(|c| c == Component::ParentDir) {
        return refuse(format!(
            "mountPath {shown}: when steer runs without root, volumes are symbolic links and must be inside the \
             container's workingDir: run steer as root, set workingDir to a parent directory, or change mountPath"
        ));
    }
    // Only the runtime writes to volumes of files. All others need enforcement.
    if mount.read_only && !matches!(kind, VolumeFile::Managed { files: true, .. }) {
        return refuse(format!(
            "mountPath {shown}: readOnly needs steer to run as root: run steer as root, or remove readOnly"
        ));
    }
    let source = source.join(&mount.sub_path);
    if !source.exists() {
        std::fs::create_dir_all(&source)
            .map_err(|error| RuntimeError::Unavailable(format!("subPath {}: {error}", source.display())))?;
    }
    volumes::link(&pod.dir, &source, &mount.path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_path_begins_with_the_directory_of_steer() {
        assert_eq!(default_path(Some(Path::new("/opt/steer"))), format!("/opt/steer:{DEFAULT_PATH}"));
        assert_eq!(default_path(None), DEFAULT_PATH);
    }
}
