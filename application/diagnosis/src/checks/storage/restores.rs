//! Pods that are waiting for a restore to bring back their files or images.

use crate::facts::intended::RESTORE_IN_PROGRESS;
use crate::facts::observed::Observed;
use crate::finding::{Finding, named};
use crate::view::View;
use steersman_application::backups::health::{self, Health};
use steersman_domain::{ConfigMap, ImageReference, Key, Kind, Pod, Resource as _};

/// Returns the finding that all such pods of a namespace share.
pub(crate) fn awaited_restore(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    let awaited = Observed::all(pod).into_iter().find_map(|container| {
        let waiting = container.status.state.waiting.as_ref()?;
        if waiting.message.contains("is being restored from a backup") {
            return Some(waiting.message.to_string());
        }
        let image = &container.spec.image;
        let is_pulling = matches!(waiting.reason.as_str(), "ErrImagePull" | "ImagePullBackOff" | "ErrImageNeverPull");
        (is_pulling && is_being_restored(view, &pod.metadata.namespace, image))
            .then(|| format!("the image {image} is being restored from the backup repository"))
    })?;
    let namespace = Key::cluster(Kind::Namespace, &pod.metadata.namespace);
    let finding = Finding::warning(&namespace, RESTORE_IN_PROGRESS, "its pods are waiting for a restore from a backup")
        .remedy("Wait for the restore to finish. The server log shows its progress.");
    Some(finding.evidence(format!("{}: {awaited}", named(&view.workload(pod)))).quoting(pod))
}

fn is_being_restored(view: &View<'_>, namespace: &str, image: &str) -> bool {
    let record = view.peek(&health::key()).and_then(ConfigMap::from_object);
    let restore = record.and_then(|map| Health::of(map).images).filter(|restore| restore.until > view.scene.now);
    let (Some(restore), Ok(reference)) = (restore, image.parse::<ImageReference>()) else { return false };
    restore.names.get(namespace).is_some_and(|names| names.contains(reference.to_string().as_str()))
}
