//! Asks the cluster for the ID and the volumes of an image, if this machine has no node that could read the image.

use super::{Pull, Resolution, Wanted, database_volumes, source_of};
use crate::api::ApiClient;
use crate::apply::project::CLAIM;
use crate::errors::{Error, Result};
use crate::images::ImageEndpoint;
use crate::sources::Compose;
use futures_util::future::join_all;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::image_sharing::sent::{FoundImage, LookupPull};
use steersman_compose::{ServiceImage, object_name, pull_secret_name};
use steersman_domain::ImageReference;
use steersman_domain::ports::Image;

/// How long a lookup may take before the user is told what it is waiting for.
const SILENT_WAIT: Duration = Duration::from_secs(3);

/// Adds the `images`, each with the services that run it, to the resolution.
///
/// # Errors
/// When a service would keep its pinned image only because the check for a newer one failed.
pub(super) async fn resolve(
    api: &ApiClient,
    compose: &Compose,
    images: BTreeMap<ImageReference, Vec<Wanted<'_>>>,
    resolution: &mut Resolution,
) -> Result<()> {
    let replies = look_up(api, compose, &images).await;
    for ((name, users), reply) in images.iter().zip(replies) {
        let error = match reply {
            Ok(Some(found)) => {
                users.iter().for_each(|wanted| add(wanted, name, &found, compose, resolution));
                continue;
            }
            Ok(None) => None,
            Err(error) => Some(error),
        };
        // Kubernetes has no such endpoint.
        if !error.as_ref().is_some_and(|error| error.has_status(404)) {
            if let Some(error) = &error {
                api.host.note(format!("note: cannot find out which volumes the image {name} declares: {error:#}"));
            }
            // The pod's own node may still get the image, so that node has to check its volumes.
            resolution.unread.extend(users.iter().filter(|it| it.unchanged().is_none()).map(|it| it.key.to_owned()));
        }
        report_unchecked(
            users,
            &error.unwrap_or_else(|| Error::Unsupported("no server has a node that could pull it".to_owned())),
            compose,
        )?;
    }
    Ok(())
}

fn pull_of(users: &[Wanted<'_>]) -> LookupPull {
    let pulls = users.iter().map(|wanted| match wanted.pull {
        Pull::Always => LookupPull::Always,
        Pull::Policy | Pull::Missing => LookupPull::Missing,
        Pull::Never => LookupPull::Never,
    });
    pulls.max().unwrap_or(LookupPull::Never)
}

async fn look_up(
    api: &ApiClient,
    compose: &Compose,
    images: &BTreeMap<ImageReference, Vec<Wanted<'_>>>,
) -> Vec<Result<Option<FoundImage>>> {
    let secret_name = pull_secret_name(&compose.project.name);
    let secret = compose.translation.objects.iter().find(|it| it.kind() == "Secret" && it.name() == secret_name);
    let secret = secret.map_or(&Value::Null, |object| &object.manifest);
    let endpoint = ImageEndpoint { api, namespace: &compose.translation.namespace };
    let mut lookups = join_all(images.values().map(|users| endpoint.look_up(&users[0].name, secret, pull_of(users))));
    match api.host.timeout(SILENT_WAIT, &mut lookups).await {
        Some(replies) => replies,
        None => {
            api.host.note("waiting for the cluster to pull the project's images");
            lookups.await
        }
    }
}

/// Reports the running services that should get the registry's newest image, which could not be looked up.
fn report_unchecked(users: &[Wanted<'_>], cause: &Error, compose: &Compose) -> Result<()> {
    for wanted in users.iter().filter(|wanted| wanted.pull == Pull::Always && wanted.unchanged().is_some()) {
        let key = wanted.key;
        let place = compose.project.services[key].keys.of("pull_policy");
        let problem = format!("{place}: cannot check for a newer {}: {cause:#}", wanted.name);
        if wanted.as_before().is_some_and(|before| before.id.is_some()) {
            return Err(Error::Refused(format!(
                "{problem}. Try again, or set `pull_policy: missing` so that {key} keeps its current image"
            )));
        }
        compose
            .host()
            .note(format!("Warning: {problem}. To update {key}, use another tag, or run `steer rollout restart`"));
    }
    Ok(())
}

fn add(wanted: &Wanted<'_>, name: &ImageReference, found: &FoundImage, compose: &Compose, resolution: &mut Resolution) {
    let before = wanted.as_before();
    let mut image = before.clone().unwrap_or_default();
    update_pin(&mut image, wanted, name, &found.image);
    if image.id.as_deref().is_some_and(|id| found.image.id != id) {
        return;
    }
    let workload = object_name(wanted.key);
    let mut own = compose.translation.objects.iter().filter(|object| object.service() == Some(&workload));
    if !found.details.volumes.is_empty() || !own.any(|object| object.kind() == CLAIM) {
        image.volumes = found.details.volumes.iter().map(ToString::to_string).collect();
    } else if before.is_none() {
        // A well-known database keeps its claim even if its image declares no volume.
        image.volumes = database_volumes(wanted.key, compose);
    }
    resolution.images.insert(wanted.key.to_owned(), image);
}

/// Pins a service to the image that the cluster has found, if it is to get a new image.
fn update_pin(image: &mut ServiceImage, wanted: &Wanted<'_>, name: &ImageReference, found: &Image) {
    if found.is_loaded {
        // The next load takes the name, and no registry could bring this image back, so the pods follow the name.
        let was_pulled = image.source.as_ref().is_some_and(|source| *source != wanted.name);
        if was_pulled && image.id.as_deref().is_some_and(|id| found.id != id) {
            image.id = None;
            image.source = None;
        }
        return;
    }
    // The server that answers need not run the service, and may just have pulled a later version under the same tag.
    let takes_new_image = wanted.pull == Pull::Always || wanted.unchanged().is_none();
    if takes_new_image {
        image.id = Some(found.id.to_string());
        image.source = source_of(wanted, name, found);
    }
}
