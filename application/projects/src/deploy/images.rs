//! The images of a release that are known by their IDs.

use crate::errors::Result;
use crate::files::Document;
use crate::host::Host;
use crate::images::{PinnedImage, note_unused_build, pin_built_image};
use crate::manifest::{containers, pod_spec};
use crate::ports::NodeImages;
use crate::sources::Compose;
use crate::typed;
use futures_util::future::join_all;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::releases::Image;
use steersman_compose::image_name;
use steersman_domain::ImageReference;

/// A container in a manifest.
pub(super) struct ContainerImage<'a>(&'a mut Value);

impl ContainerImage<'_> {
    pub(super) fn image(&self) -> &str {
        typed::text(&self.0["image"])
    }

    pub(super) fn is_always_pulled(&self) -> bool {
        self.0["imagePullPolicy"] == "Always"
    }

    /// Makes the container run the image with a pinned name.
    pub(super) fn pin(self, pinned: &ImageReference) {
        self.0["image"] = pinned.to_string().into();
        // The tag `latest` may have given the live object the policy `Always`.
        if self.0["imagePullPolicy"].is_null() {
            self.0["imagePullPolicy"] = "IfNotPresent".into();
        }
    }
}

/// Returns the containers in the manifests that have an image.
pub(super) fn container_images(manifests: &mut [Document]) -> impl Iterator<Item = ContainerImage<'_>> {
    let all = manifests.iter_mut().filter_map(|document| pod_spec(&mut document.object)).flat_map(containers);
    all.filter(|container| container.get("image").is_some_and(Value::is_string)).map(ContainerImage)
}

pub(super) fn of_services(compose: &Compose) -> impl Iterator<Item = Image> {
    compose.options.images.iter().filter_map(|(service, image)| {
        Some(Image { name: image_name(&compose.project, service), id: image.id.clone()? })
    })
}

/// Points out local builds of the services' images that will not be released. A machine without a node sends only the
/// images of services with a `build` key.
pub(super) async fn note_unused_builds(host: &Host, compose: &Compose, store: &dyn NodeImages) {
    if compose.options.node.is_some() && store.is_available() {
        return;
    }
    let services = compose.project.services.values();
    let built: BTreeSet<_> =
        services.clone().filter(|it| it.build.is_some()).filter_map(|it| it.image.as_deref()).collect();
    let pulled: BTreeSet<_> =
        services.filter_map(|it| it.image.as_deref()).filter(|name| !built.contains(name)).collect();
    let remedy = "Push it first, or give the service a `build` key";
    join_all(pulled.into_iter().map(|name| note_unused_build(host, name, None, remedy))).await;
}

/// Sends each image of the manifests that the builder of this machine has built, and has the containers name it by its
/// ID. A later build under the same tag is then a change, and a rollback finds the earlier one.
pub(super) async fn pin_builds(
    host: &Host,
    manifests: &mut [Document],
    namespace: &str,
    store: &dyn NodeImages,
    is_dry_run: bool,
) -> Result<Vec<Image>> {
    let mut pins: BTreeMap<String, Option<PinnedImage>> = BTreeMap::new();
    let mut always_pulled = BTreeSet::new();
    for container in container_images(manifests) {
        let image = container.image().to_owned();
        if container.is_always_pulled() {
            if always_pulled.insert(image.clone()) {
                note_unused_build(host, &image, None, "Push it first, or remove `imagePullPolicy: Always`").await;
            }
            continue;
        }
        if !pins.contains_key(&image) {
            pins.insert(image.clone(), pin_built_image(host, &image, namespace, store, is_dry_run).await?);
        }
        if let Some(Some(pin)) = pins.get(&image) {
            container.pin(&pin.pinned);
        }
    }
    Ok(pins.into_iter().filter_map(|(name, pin)| Some(Image { name, id: pin?.id })).collect())
}
