//! The messages and decisions for the images that users send through the API (ADR 0063).

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_domain::compose::ImagePin;
use steersman_domain::ports::{HeldImage, Image, ImageBlob, ImageDetails};
use steersman_domain::sent_images::{MissingBlob, stored_name, written_name};
use steersman_domain::{Container, ImageReference, Pod, Str, Time};

/// The time for which a sent image stays although no object names it. Its pods are created after the upload.
pub const GRACE: Duration = Duration::from_secs(3600);
/// That time if the quota of the namespace is used up. It covers the builds of the other services of a project.
pub const GRACE_WITHOUT_ROOM: Duration = Duration::from_secs(600);

/// The images of a namespace, under the names that its pods write.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SentImages {
    /// The architecture of the nodes, if all have the same.
    pub architecture: Option<Str>,
    /// Ordered by name.
    pub images: Vec<HeldImage>,
}

/// When the lookup of an image contacts its registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LookupPull {
    /// The image must be on the node.
    Never,
    /// If the node lacks the image.
    Missing,
    /// Even if the node has an image with that name.
    Always,
}

impl LookupPull {
    /// Returns the value of the query parameter `pull`.
    pub fn as_str(self) -> &'static str {
        match self {
            LookupPull::Never => "never",
            LookupPull::Missing => "missing",
            LookupPull::Always => "always",
        }
    }

    /// Parses that value. The default is `Never`.
    pub fn named(name: &str) -> Self {
        [LookupPull::Missing, LookupPull::Always]
            .into_iter()
            .find(|it| it.as_str() == name)
            .unwrap_or(LookupPull::Never)
    }
}

/// The image that a name stands for in a namespace.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FoundImage {
    /// Its ID and its digest.
    pub image: Image,
    /// Its settings.
    pub details: ImageDetails,
}

/// An image on its way to a namespace.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Upload {
    /// The name that pods write.
    pub name: Str,
    /// The digest by which the sender's builder knows the image.
    pub digest: Str,
    /// The configuration, then the uncompressed layers from the lowest.
    pub blobs: Vec<ImageBlob>,
}

/// The response to the start of an [`Upload`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Begun {
    /// The node that receives the blobs.
    pub node: Str,
    /// The blobs to send.
    pub missing: Vec<MissingBlob>,
}

/// The response to the end of an [`Upload`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Finished {
    /// A sentence for each node that should have a copy, and has none yet.
    pub warnings: Vec<String>,
}

/// Returns the names under which a node may have the image of a container, in the order in which they count.
pub fn names_on_node(pod: &Pod, container: &Container) -> Vec<ImageReference> {
    let namespace = &pod.metadata.namespace;
    let mut names = Vec::new();
    if let Some(pin) = ImagePin::of(pod, container) {
        names.extend(stored_name(namespace, &pin.name));
        names.push(pin.name);
    }
    if let Ok(name) = crate::pod::image_reference(container) {
        if container.pull_policy(&name).accepts_loaded(&name) {
            names.extend(stored_name(namespace, &name));
        }
        names.push(name);
    }
    names
}

/// Returns whether a sent image is to be removed. `in_use` has the names that the objects of its namespace write.
pub fn is_garbage(held: &HeldImage, in_use: &BTreeSet<ImageReference>, now: Time, grace: Duration) -> bool {
    let written = held.image.name.parse().ok().and_then(|stored| written_name(&stored));
    let is_recent = held.origin.loaded_at.is_some_and(|sent| now < sent.0.after(grace));
    written.is_some_and(|name| !in_use.contains(&name)) && !is_recent
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::MicroTime;
    use steersman_domain::ports::{Image, ImageOrigin};

    #[test]
    fn only_an_old_sent_image_without_users_is_garbage() {
        let in_use = BTreeSet::from(["web:1".parse().unwrap()]);
        for (name, age, expected) in [
            ("shop.sent.invalid/docker.io/library/web:2", GRACE, true),
            ("shop.sent.invalid/docker.io/library/web:2", GRACE / 2, false),
            ("shop.sent.invalid/docker.io/library/web:1", GRACE, false),
            ("docker.io/library/web:2", GRACE, false),
        ] {
            let image = Image { name: name.into(), id: "i".into(), digest: "d".into(), size_bytes: 0, is_loaded: true };
            let held = HeldImage::new(image, Vec::new(), ImageOrigin::loaded(MicroTime::default()));
            assert_eq!(is_garbage(&held, &in_use, Time::default().after(age), GRACE), expected, "{name} {age:?}");
        }
    }
}
