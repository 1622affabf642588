//! Images that nodes get from each other (ADR 0055).
//!
//! The node of a pod asks its server for offers. The server checks that the pod uses the image, and asks the other
//! nodes to describe theirs. [`Sources`] then decides between the node's own image, an offer and the registry. Blobs
//! take the same way as the offers.

pub mod sent;
mod sources;
mod suppliers;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
pub use sources::{Provision, Sources, Start};
use steersman_domain::compose::ImagePin;
use steersman_domain::ports::HeldImage;
use steersman_domain::sent_images::{namespace_secret, owner, written_name};
use steersman_domain::{ImageReference, Key, MicroTime, Node, Pod, Str, Time, Uid};
pub use suppliers::Suppliers;

/// The label that says how far the images of a node count. Agents cannot set labels with this prefix.
pub const TRUST_LABEL: &str = "node-restriction.kubernetes.io/steersman-images";
/// The value for a node whose loads come before registries. The nodes of servers have it.
pub const TRUSTED: &str = "trusted";

/// The nodes whose offers can have an effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Search {
    /// The trusted nodes, whose loads replace an image.
    Trusted,
    /// Those, and the node from which the present image was copied.
    TrustedAnd(Str),
    /// Any node, since the image is missing.
    All,
}

/// A request about an image. `image` is its fully qualified name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ImageCommand {
    /// From a node to its server. The output is a list of [`Offer`]s as JSON.
    Offers { image: Str, search: Search },
    /// From a node to its server. The output is a blob from `node`. An optional blob only spares a download.
    Fetch { image: Str, node: Str, digest: Str, is_optional: bool },
    /// From a server to a node, for a pod with these pull secrets. The output is a [`HeldImage`] as JSON.
    Describe { image: Str, secrets: Vec<Str> },
    /// From a server to a node, for a pod with these pull secrets. The output is a blob of the image.
    Send { image: Str, secrets: Vec<Str>, digest: Str },
}

/// A node's request to its server, on behalf of one of its pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageRequest {
    /// The pod that needs the image.
    pub pod: Key,
    /// The pod's UID.
    pub uid: Uid,
    /// What the node asks for.
    pub command: ImageCommand,
}

/// An image that another node has under the wanted name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Offer {
    /// The node.
    pub node: Str,
    /// True if a trusted node has itself loaded or pulled the image.
    pub is_trusted: bool,
    /// The node's description.
    pub held: HeldImage,
}

impl Offer {
    /// Creates the offer of a node from its description, at the time `now` of the server.
    pub fn new(node: &Node, mut held: HeldImage, now: Time) -> Self {
        let is_trusted = is_trusted(node) && held.origin.copied_from.is_none();
        if !is_trusted {
            // No later load would replace an image from the future.
            held.origin.loaded_at = held.origin.loaded_at.min(Some(MicroTime(now)));
        }
        Offer { node: node.metadata.name.clone(), is_trusted, held }
    }

    /// Returns the image as its receiver stores it, under the name that the receiver has asked for.
    pub fn copy(&self, name: &ImageReference) -> HeldImage {
        let mut copy = self.held.clone();
        copy.image.name = name.to_string().into();
        copy.origin.copied_from = Some(self.node.clone());
        copy
    }
}

fn trust(node: &Node) -> &str {
    node.metadata.labels.get(TRUST_LABEL).map_or("", Str::as_str)
}

/// Returns whether the loads of a node come before registries.
pub fn is_trusted(node: &Node) -> bool {
    trust(node) == TRUSTED
}

/// Returns whether a container of a pod runs an image, or mounts it.
pub fn uses_image(pod: &Pod, image: &ImageReference) -> bool {
    if let Some(namespace) = owner(image) {
        let written = written_name(image).filter(|written| owner(written).is_none());
        return pod.metadata.namespace == namespace && written.is_some_and(|written| uses_image(pod, &written));
    }
    let spec = &pod.spec;
    if let Some(pin) = spec.containers.first().and_then(|container| ImagePin::of(pod, container))
        && (pin.name == *image || pin.in_registry.as_ref() == Some(image))
    {
        return true;
    }
    let ephemeral = spec.ephemeral_containers();
    let mut names = Vec::new();
    for container in spec.init_containers.iter().chain(&spec.containers).chain(ephemeral) {
        names.push(container.image.clone());
        names.extend(spec.image_volumes(container).into_iter().map(|(_, source)| source.reference));
    }
    names.iter().any(|name| name.parse::<ImageReference>().is_ok_and(|name| name == *image))
}

/// Returns a pull secret of a pod as the audience of an image names it.
pub fn secret_name(pod: &Pod, secret: &str) -> Str {
    format!("{}/{secret}", pod.metadata.namespace).into()
}

/// Returns everything that an image's audience can name to admit a pod: its namespace and its pull secrets.
pub fn secret_names(pod: &Pod) -> Vec<Str> {
    let mut secrets = vec![namespace_secret(&pod.metadata.namespace)];
    secrets.extend(pod.spec.image_pull_secrets().iter().map(|secret| secret_name(pod, secret)));
    secrets
}
