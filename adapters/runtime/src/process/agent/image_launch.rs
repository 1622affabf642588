//! Converts the spec of a container and its image to a launch request for the shim.

use super::launch::{DEFAULT_PATH, container_id, distinct_variables, mount_point, refuse, volume_mount};
use super::low_ports::remap_api_port;
use super::pod::Pod;
use super::{Inner, anonymous_volumes, log_mounts, lookup};
use crate::id_map::IdMap;
use crate::image::LocalImages;
use crate::image::manifest::RunConfig;
use crate::layout;
use crate::process::accounts::{self, Account};
use crate::process::identity::{self, Credentials};
use crate::process::record::VolumeFile;
use crate::process::shim_version::Feature;
use crate::process::signal_names::signal;
use crate::process::wire::{ImageRoot, ImageVolume, Launch, LaunchRestrictions, MountPoint};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_domain::compose::STOP_SIGNAL;
use steersman_domain::ports::{ContainerSpec, ImageStore as _, RuntimeError};
use steersman_domain::{Map, Str};

/// Returns the image that the caller has provided, or else the one with the container's name.
async fn image_id(images: &LocalImages, spec: &ContainerSpec) -> Result<Str, RuntimeError> {
    if let Some(image) = &spec.resolved_image {
        return Ok(image.id.clone());
    }
    let reference = spec.image.parse().or_else(|error| refuse(format!("{error}")))?;
    let found = images.find(&reference).await.map_err(|error| RuntimeError::Unavailable(error.to_string()))?;
    found
        .map(|image| image.id)
        .ok_or_else(|| RuntimeError::Unavailable(format!("the image {reference} is not on the node")))
}

pub(super) async fn prepare(
    inner: &Arc<Inner>,
    images: &LocalImages,
    pod: &Pod,
    spec: &ContainerSpec,
) -> Result<Launch, RuntimeError> {
    let image_id = image_id(images, spec).await?;
    let contents = images.contents(&image_id).map_err(|error| RuntimeError::Unavailable(error.to_string()))?;
    let config = &contents.config;
    let layers = &contents.layers;
    let [passwd, groups] = ["/etc/passwd", "/etc/group"].map(|path| accounts::read_file(layers, path));
    let user = spec.image_user.as_deref().or(config.user.as_deref());
    let account = accounts::account(user.unwrap_or_default(), &spec.identity, &passwd, &groups);
    let mut account = account.map_err(|unknown| RuntimeError::Refused(unknown.to_string()))?;
    if spec.ignores_image_groups {
        account.groups.retain(|group| *group == account.group || spec.identity.supplemental_groups.contains(group));
    }
    let image_volumes = image_volumes(images, pod, spec)?;
    let mut mounts = Vec::new();
    let mut memory_volumes = Vec::new();
    for mount in &spec.mounts {
        let point = if let Some(volume) = image_volumes.iter().find(|volume| volume.name == mount.volume) {
            MountPoint { read_only: true, ..mount_point(volume.source.clone(), mount)? }
        } else {
            let (mut point, kind) = volume_mount(inner, pod, spec, mount)?;
            point.is_filled = spec.filled_volumes.contains(&mount.volume);
            if let VolumeFile::Managed { files, pending_memory, .. } = kind {
                point.read_only |= files;
                memory_volumes.extend(pending_memory.map(|bytes| (point.source.clone(), bytes)));
            }
            point
        };
        // Kubernetes accepts a relative path, and published charts have them.
        mounts.push(MountPoint { target: Path::new("/").join(&point.target), ..point });
    }
    log_mounts::add(&pod.dir, &mut mounts).map_err(|error| RuntimeError::Unavailable(format!("/var/log: {error}")))?;
    let volumes = declared_volumes(pod, config, spec, &mut mounts)?;
    let mut termination = spec.termination_message.clone();
    if mounts.iter().any(|mount| mount.target == termination.path) {
        termination.path.clear();
    }
    mounts.extend(lookup::container_mounts(&pod.dir, spec));
    let directory = spec.working_dir.as_deref().or(config.working_dir.as_deref().map(Path::new));
    Ok(Launch {
        name: spec.name.clone(),
        attempt: spec.attempt,
        id: container_id(pod, spec),
        command: command(config, spec)?,
        env: environment(pod, config, spec, &account.home),
        binary_env: Vec::new(),
        working_dir: Some(directory.map_or_else(|| PathBuf::from("/"), |directory| Path::new("/").join(directory))),
        credentials: credentials(inner, images.helper().ids(), account, spec)?,
        limits: spec.limits,
        pod_limits: spec.pod_limits,
        mounts,
        read_only_root: spec.identity.read_only_root,
        hostname: None,
        rewrite_binds: false,
        termination,
        stdio: spec.stdio,
        starts_once: spec.starts_once,
        is_init: spec.init,
        oom_score: spec.oom_score,
        restrictions: LaunchRestrictions::default(),
        image: Some(ImageRoot {
            stop_signal: stop_signal(&pod.sandbox.spec.annotations, config.stop_signal.as_deref())?,
            layers: contents.layers,
            kept: if spec.keeps_files { Some(kept_root(inner, pod, spec, image_id).await?) } else { None },
            volumes,
            memory_volumes,
            image_volumes,
            devices: Vec::new(),
            links: Vec::new(),
            is_privileged: spec.identity.privileged,
            is_unconfined: spec.is_unconfined,
            target_container: spec.target_container.clone(),
        }),
    })
}

async fn kept_root(
    inner: &Arc<Inner>,
    pod: &Pod,
    spec: &ContainerSpec,
    image_id: Str,
) -> Result<PathBuf, RuntimeError> {
    let inner = Arc::clone(inner);
    let dir = pod.dir.clone();
    let name = spec.name.clone();
    let created = tokio::task::spawn_blocking(move || inner.kept_root(&dir, &name, &image_id)).await;
    let created = created.map_err(std::io::Error::other).flatten();
    created.map_err(|error| RuntimeError::Unavailable(format!("failed to prepare the container's files: {error}")))
}

/// Adds a mount for each `VOLUME` of the image if the pod asks for that. Returns those that no mount covers.
fn declared_volumes(
    pod: &Pod,
    config: &RunConfig,
    spec: &ContainerSpec,
    mounts: &mut Vec<MountPoint>,
) -> Result<Vec<PathBuf>, RuntimeError> {
    let mut volumes: Vec<_> = config.volumes.iter().flatten().map(|(path, _)| Path::new("/").join(path)).collect();
    volumes.retain(|path| !mounts.iter().any(|mount| path.starts_with(&mount.target)));
    // If the shim cannot populate the volumes, they would hide the image's files.
    if spec.has_anonymous_volumes && !spec.keeps_files && pod.supports(Feature::FilledVolumes) {
        let anonymous = anonymous_volumes::take(&pod.dir, &spec.name, &mut volumes);
        mounts.extend(anonymous.map_err(|error| RuntimeError::Unavailable(format!("anonymous volumes: {error}")))?);
    }
    Ok(volumes)
}

/// Returns the images that a container mounts as volumes.
fn image_volumes(images: &LocalImages, pod: &Pod, spec: &ContainerSpec) -> Result<Vec<ImageVolume>, RuntimeError> {
    let mut volumes = Vec::new();
    for (name, image) in &spec.image_volumes {
        pod.require_for_start(Feature::ImageVolumes)?;
        if !layout::is_safe_name(name) {
            return refuse(format!("{name:?} is not a valid volume name"));
        }
        let contents = images.contents(&image.id).map_err(|error| RuntimeError::Unavailable(error.to_string()))?;
        let source = pod.dir.join(layout::VOLUMES).join(name.as_str()).join(layout::VOLUME_DATA);
        volumes.push(ImageVolume { name: name.clone(), source, layers: contents.layers });
    }
    Ok(volumes)
}

/// `command` replaces the entrypoint and the arguments of the image, `args` only its arguments.
fn command(config: &RunConfig, spec: &ContainerSpec) -> Result<Vec<String>, RuntimeError> {
    let keeps_entrypoint = spec.keeps_entrypoint || spec.command.is_empty();
    // `ENTRYPOINT [""]` removes that of the base image.
    let entrypoint =
        config.entrypoint.as_deref().filter(|words| keeps_entrypoint && *words != [""]).unwrap_or_default();
    let arguments = if spec.command.is_empty() { config.cmd.as_deref().unwrap_or_default() } else { &spec.command };
    match [entrypoint, arguments].concat() {
        words if words.is_empty() => {
            refuse(format!("the image {} has neither an entrypoint nor a command: set `command`", spec.image))
        }
        words => Ok(words),
    }
}

fn environment(pod: &Pod, config: &RunConfig, spec: &ContainerSpec, home: &str) -> Vec<(String, String)> {
    let of_image = config.env.iter().flatten().filter_map(|variable| variable.split_once('='));
    let of_pod = spec.env.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let mut env =
        distinct_variables([("PATH", DEFAULT_PATH), ("HOME", home)].into_iter().chain(of_image).chain(of_pod));
    // In a network of its own, the shim remaps the ports.
    if let Some(isolation) = pod.sandbox.isolation.as_ref().filter(|_| pod.sandbox.is_on_host_network()) {
        remap_api_port(&mut env, isolation.lowest_service_port);
    }
    env
}

fn credentials(
    inner: &Inner,
    ids: &IdMap,
    account: Account,
    spec: &ContainerSpec,
) -> Result<Credentials, RuntimeError> {
    if spec.identity.non_root && account.user == 0 {
        return refuse("container has runAsNonRoot and image will run as root: set runAsUser to another user".into());
    }
    let (last_user, last_group) = ids.highest();
    // Images put root into many groups, which it does not need.
    let groups: Vec<u32> =
        account.groups.into_iter().filter(|group| *group <= last_group || account.user != 0).collect();
    if account.user > last_user || groups.iter().chain([&account.group]).any(|group| *group > last_group) {
        return refuse(format!(
            "cannot run as user {} with groups {groups:?}, because the highest ID available without root is \
             {last_user}: install newuidmap and give the user that runs steer a large enough range in /etc/subuid and \
             /etc/subgid",
            account.user
        ));
    }
    let available = if *ids == IdMap::Host { inner.privileges.permitted & inner.privileges.bounding } else { u64::MAX };
    Ok(Credentials {
        user: Some(account.user),
        group: Some(account.group),
        groups: (*ids != IdMap::Single).then_some(groups),
        capabilities: identity::container_capabilities(&spec.identity, available)?,
        reduce_bounding_set: true,
        no_new_privs: spec.no_new_privileges,
    })
}

/// Returns the stop signal of a pod with these annotations, or else that of the image.
fn stop_signal(annotations: &Map<Str>, of_image: Option<&str>) -> Result<Option<i32>, RuntimeError> {
    let Some(name) = annotations.get(STOP_SIGNAL).map(Str::as_str) else { return Ok(of_image.and_then(signal)) };
    match signal(name) {
        Some(number) => Ok(Some(number)),
        None => {
            refuse(format!("{name:?} is not a valid signal: set stop_signal or {STOP_SIGNAL} to a name such as SIGINT"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stop_signal_of_a_pod_precedes_that_of_its_image() {
        let annotated = |name: &str| -> Map<Str> { [(Str::from(STOP_SIGNAL), Str::from(name))].into_iter().collect() };
        assert_eq!(stop_signal(&Map::default(), Some("SIGQUIT")).unwrap(), Some(3));
        assert_eq!(stop_signal(&annotated("SIGINT"), Some("SIGQUIT")).unwrap(), Some(2));
        let error = stop_signal(&annotated("SIGFLY"), None).unwrap_err().to_string();
        assert!(error.contains("\"SIGFLY\" is not a valid signal"), "{error}");
    }
}
