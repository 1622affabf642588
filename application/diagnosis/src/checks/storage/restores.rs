//! Pods that are waiting for a restore to bring back their files or images.

use crate::facts::intended::RESTORE_IN_PROGRESS;
use crate::facts::observed::Observed;
use crate::finding::{Finding, named};
use crate::view::View;
use steersman_application::backups::health::{self, Health, RESTORE_FAILED};
use steersman_domain::{ConfigMap, ImageReference, Key, Kind, Pod, Resource as _};

/// Explains a pod that waits for a restore. While the restore is making progress, a namespace's pods share one finding.
pub(crate) fn awaited_restore(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    let finding = Observed::all(pod).into_iter().find_map(|container| {
        let waiting = container.status.state.waiting.as_ref()?;
        if let Some((files, state)) = restore_state(&waiting.message) {
            return Some(awaited_files(view, pod, files, state));
        }
        let image = &container.spec.image;
        let is_pulling = matches!(waiting.reason.as_str(), "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull");
        (is_pulling && is_being_restored(view, &pod.metadata.namespace, image))
            .then(|| in_progress(view, pod, &format!("the image {image} is being restored from the backup repository")))
    })?;
    Some(finding.quoting(pod))
}

/// Returns the volume or path that a container's message names, and the state of its restore.
fn restore_state(message: &str) -> Option<(&str, &str)> {
    let (start, rest) = message.split_once(" is being restored from a backup (")?;
    let files = start.split_once(" : ").map_or(start, |(_, files)| files);
    Some((files, rest.rsplit_once(')')?.0))
}

fn awaited_files(view: &View<'_>, pod: &Pod, files: &str, state: &str) -> Finding {
    if let Some(failure) = state.strip_prefix("failed: ") {
        let (problem, remedy) = failure.rsplit_once("; ").unwrap_or((failure, "run the restore again"));
        let cause = format!("it cannot start, because {files} was not restored: {problem}");
        return Finding::error(&view.workload(pod), RESTORE_FAILED, cause).remedy(format!("To fix this, {remedy}."));
    }
    match state.strip_prefix("waiting: ") {
        Some(reason) => Finding::warning(
            &view.workload(pod),
            "RestoreBlocked",
            format!("the restore of {files} is waiting: {reason}"),
        )
        .remedy("The restore continues by itself once that is resolved."),
        None => in_progress(view, pod, &format!("{files} is being restored ({state})")),
    }
}

fn in_progress(view: &View<'_>, pod: &Pod, awaited: &str) -> Finding {
    let namespace = Key::cluster(Kind::Namespace, &pod.metadata.namespace);
    Finding::warning(&namespace, RESTORE_IN_PROGRESS, "its pods are waiting for a restore from a backup")
        .remedy("Wait for the restore to finish. The server log shows its progress.")
        .evidence(format!("{}: {awaited}", named(&view.workload(pod))))
}

fn is_being_restored(view: &View<'_>, namespace: &str, image: &str) -> bool {
    let record = view.peek(&health::key()).and_then(ConfigMap::from_object);
    let restore = record.and_then(|map| Health::of(map).images).filter(|restore| restore.until > view.scene.now);
    let (Some(restore), Ok(reference)) = (restore, image.parse::<ImageReference>()) else { return false };
    restore.names.get(namespace).is_some_and(|names| names.contains(reference.to_string().as_str()))
}
