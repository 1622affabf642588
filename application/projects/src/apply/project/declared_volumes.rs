//! Asks the cluster which volumes an image declares, if this machine has no node that could read the image.

use crate::api::{ApiClient, has_status};
use crate::images::ImageEndpoint;
use crate::sources::Compose;
use futures_util::future::join_all;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_compose::{Edition, object_name, pull_secret_name};

/// How long a lookup may take before the user is told what it is waiting for.
const SILENT_WAIT: Duration = Duration::from_secs(3);

/// An image that this machine cannot read.
#[derive(Default)]
pub(super) struct RemoteImage {
    /// The services that run it.
    pub(super) services: Vec<String>,
    /// Those of them that do not run it yet.
    pub(super) new_users: Vec<String>,
    pub(super) may_pull: bool,
}

/// Adds the volumes of `images`, which are keyed by name, to the project's options.
pub(super) async fn resolve(api: &ApiClient, compose: &mut Compose, images: &BTreeMap<String, RemoteImage>) {
    // The first edition gives claims only to well-known databases.
    if images.is_empty() || compose.options.edition == Edition::First {
        return;
    }
    let objects = &compose.translation.objects;
    let secret_name = pull_secret_name(&compose.project.name);
    let secret = objects.iter().find(|object| object.kind() == "Secret" && object.name() == secret_name);
    let secret = secret.map_or(&Value::Null, |object| &object.manifest);
    let endpoint = ImageEndpoint { api, namespace: &compose.translation.namespace };
    let mut lookups = join_all(images.iter().map(|(name, image)| endpoint.look_up(name, secret, image.may_pull)));
    let replies = match api.host.timeout(SILENT_WAIT, &mut lookups).await {
        Some(replies) => replies,
        None => {
            api.host.note("waiting for the cluster to pull the project's images");
            lookups.await
        }
    };
    for ((name, image), reply) in images.iter().zip(replies) {
        let volumes: Vec<String> = match reply {
            Ok(Some(details)) => details.volumes.iter().map(ToString::to_string).collect(),
            // Kubernetes and earlier servers have no such endpoint.
            Err(error) if has_status(&error, 404) => continue,
            // The pod's own node may still get the image, so that node has to check its volumes.
            unread @ (Ok(None) | Err(_)) => {
                if let Err(error) = unread {
                    api.host.note(format!("note: cannot find out which volumes the image {name} declares: {error:#}"));
                }
                compose.options.unread_images.extend(image.new_users.iter().cloned());
                continue;
            }
        };
        for key in &image.services {
            // A well-known database keeps its claim even if its image declares no volume.
            let workload = object_name(key);
            let mut own = objects.iter().filter(|object| object.service() == Some(&workload));
            if !volumes.is_empty() || !own.any(|object| object.kind() == super::CLAIM) {
                compose.options.images.entry(key.clone()).or_default().volumes.clone_from(&volumes);
            }
        }
    }
}
