//! The images of a release that are known by their IDs.

use super::manifest::{containers, pod_spec};
use crate::files::Document;
use crate::host::Host;
use crate::images::{PinnedImage, pin_built_image};
use crate::ports::NodeImages;
use crate::sources::Compose;
use serde::Deserialize;
use std::collections::BTreeMap;
use steersman_application::releases::Image;
use steersman_compose::image_name;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Container {
    image: String,
    image_pull_policy: Option<String>,
}

pub(super) fn of_services(compose: &Compose) -> impl Iterator<Item = Image> {
    compose.options.images.iter().filter_map(|(service, image)| {
        Some(Image { name: image_name(&compose.project, service), id: image.id.clone()? })
    })
}

/// Sends each image of the manifests that the builder of this machine has built, and has the containers name it by its
/// ID. A later build under the same tag is then a change, and a rollback finds the earlier one.
pub(super) async fn pin_builds(
    host: &Host,
    manifests: &mut [Document],
    namespace: &str,
    store: &dyn NodeImages,
) -> anyhow::Result<Vec<Image>> {
    let mut pins: BTreeMap<String, Option<PinnedImage>> = BTreeMap::new();
    for container in manifests.iter_mut().filter_map(|document| pod_spec(&mut document.object)).flat_map(containers) {
        let Ok(Container { image, image_pull_policy }) = Container::deserialize(&*container) else { continue };
        if image_pull_policy.as_deref() == Some("Always") {
            continue;
        }
        if !pins.contains_key(&image) {
            pins.insert(image.clone(), pin_built_image(host, &image, namespace, store).await?);
        }
        if let Some(Some(pin)) = pins.get(&image) {
            container["image"] = pin.pinned.to_string().into();
            // The tag `latest` may have given the live object the policy `Always`.
            container["imagePullPolicy"] = image_pull_policy.unwrap_or_else(|| "IfNotPresent".to_owned()).into();
        }
    }
    Ok(pins.into_iter().filter_map(|(name, pin)| Some(Image { name, id: pin?.id })).collect())
}
