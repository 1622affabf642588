//! The warning of directories that an image declares as `VOLUME`, and that end with their pod. Docker passes them on to
//! the next container of a service, so many Compose files give their database no other volume.

use crate::node_agent::core::{Context, EventRecord};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::path::Path;
use steersman_domain::compose::{
    REQUIRES_VOLUMES, UNLISTED_VOLUME, UNLISTED_VOLUME_REMEDY, VOLUMES_KEPT, has_anonymous_volumes, is_disposable,
};
use steersman_domain::meta::set_condition;
use steersman_domain::{Condition, Container, Pod, PodStatus, RestartPolicy, Str, Time};

/// Maximum number of directories in a warning. An image may declare any number.
const MAX_DIRECTORIES: usize = 16;

/// Returns whether the user of a container expects Docker's behaviour. Nobody expects a Job to keep its files.
pub(super) fn concerns(pod: &Pod, container: &Container) -> bool {
    has_anonymous_volumes(pod)
        && pod.spec.restart_policy == RestartPolicy::Always
        && pod.spec.containers.iter().any(|main| main.name == container.name)
}

/// Returns why a container must not start: its pod has [`REQUIRES_VOLUMES`], and its data would be deleted with the pod.
pub(super) fn refusal(pod: &Pod, container: &Container, declared: &[Str]) -> Option<String> {
    if pod.metadata.annotations.get(REQUIRES_VOLUMES).is_none_or(|value| value != "true") {
        return None;
    }
    let is_at_risk =
        |directory: &&Str| !is_mounted(container, directory) && !is_disposable(Path::new(directory.as_str()));
    let directory = declared.iter().find(is_at_risk)?;
    Some(format!(
        "the image declares VOLUME {directory}, whose files would be lost with the pod. It has no claim, because the \
         image could not be read when the service was applied: apply it again, or list {directory} in the service's \
         `volumes` or `tmpfs`"
    ))
}

/// A warning for each container of a pod whose image has such directories.
#[derive(Default)]
pub(crate) struct UnkeptVolumes(Mutex<BTreeSet<String>>);

impl UnkeptVolumes {
    /// Warns of the volumes of a container's image that are within none of its mounts.
    pub(super) fn check(&self, context: &Context, container: &Container, declared: &[Str]) {
        let unkept = declared.iter().map(Str::as_str).filter(|directory| !is_mounted(container, directory));
        let directories: Vec<&str> = unkept.take(MAX_DIRECTORIES).collect();
        if directories.is_empty() {
            return;
        }
        let name = &container.name;
        let directories = directories.join(", ");
        let cause = format!(
            "files that container {name} writes to its image's VOLUME {directories} are lost when its pod is \
             replaced"
        );
        context.record_event(EventRecord::warning(UNLISTED_VOLUME, name, format!("{cause}. {UNLISTED_VOLUME_REMEDY}")));
        self.0.lock().insert(cause);
    }

    /// Adds the warnings to the status of their pod, since Events expire. A restarted agent leaves the condition as it is.
    pub(crate) fn report(&self, status: &mut PodStatus, now: Time) {
        let causes = Vec::from_iter(self.0.lock().iter().cloned());
        if !causes.is_empty() {
            let condition = Condition::new(VOLUMES_KEPT, false, UNLISTED_VOLUME, causes.join("; "), now);
            set_condition(&mut status.conditions, condition);
        }
    }
}

fn is_mounted(container: &Container, directory: &str) -> bool {
    let root = Path::new("/");
    let directory = root.join(directory);
    container.volume_mounts.iter().any(|mount| directory.starts_with(root.join(mount.mount_path.as_str())))
}
