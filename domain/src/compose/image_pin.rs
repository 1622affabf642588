//! Pins a service's container to one exact image, identified by its ID.
//!
//! A name such as `shop-web:latest` refers to a different image after each build or pull. Nodes therefore also store a
//! pod's image under a pinned name that includes the image ID, and look up that name first.

use super::{IMAGE_ID, IMAGE_SOURCE};
use crate::{Container, ImageReference, Map, Pod, Str, is_digest};

/// How many characters of the original tag a pinned name keeps. This leaves room for the namespace and the ID within
/// the length limit for tags.
const TAG_CHARS: usize = 20;
/// How many hex digits of the image ID a pinned name includes. They only have to make the name unique, because nodes
/// still compare the whole ID.
const ID_DIGITS: usize = 32;

/// The image that [`IMAGE_ID`] and [`IMAGE_SOURCE`] select.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImagePin {
    /// The ID of the image.
    pub id: Str,
    /// The name under which nodes keep the image.
    pub name: ImageReference,
    /// The name to pull, including the digest, if the image came from a registry.
    pub in_registry: Option<ImageReference>,
    /// Whether the container must wait if no node has this image. False if [`IMAGE_SOURCE`] is not set, because the ID
    /// may then belong to an image that the container no longer refers to.
    pub is_binding: bool,
}

impl ImagePin {
    /// Returns a container's pin. Only a pod's first container can have one.
    pub fn of(pod: &Pod, container: &Container) -> Option<Self> {
        if pod.spec.containers.first()?.name != container.name {
            return None;
        }
        Self::parse(&pod.metadata.namespace, &pod.metadata.annotations, &container.image)
    }

    /// Returns the pin for a pod or template with these annotations, whose container uses `image`. Returns `None` if
    /// the container's image has since been changed, for example by `kubectl set image`.
    pub fn parse(namespace: &str, annotations: &Map<Str>, image: &str) -> Option<Self> {
        let id = annotations.get(IMAGE_ID).filter(|id| is_digest(id))?;
        let reference: ImageReference = image.parse().ok()?;
        let name = pinned_name(&reference, namespace, id)?;
        let Some(source) = annotations.get(IMAGE_SOURCE) else {
            return Some(ImagePin { id: id.clone(), name, in_registry: None, is_binding: false });
        };
        let in_registry = match source.strip_prefix(image)? {
            "" => reference.digest().is_some().then_some(reference),
            rest => Some(format!("{}@{}", reference.location(), rest.strip_prefix('@')?).parse().ok()?),
        };
        Some(ImagePin { id: id.clone(), name, in_registry, is_binding: true })
    }
}

/// Returns the name under which nodes keep an image for a namespace, such as `shop-web:latest_shop_1f0c…`.
pub fn pinned_name(image: &ImageReference, namespace: &str, id: &str) -> Option<ImageReference> {
    let tag = if image.digest().is_some() { "digest" } else { image.version() };
    let digits = id.strip_prefix("sha256:")?.get(..ID_DIGITS)?;
    format!("{}:{tag:.TAG_CHARS$}_{namespace}_{digits}", image.location()).parse().ok()
}

/// Converts a [`pinned_name`] from the namespace `from` to the namespace `to`. Returns `None` if `image` is not pinned
/// for `from`.
pub fn repinned_name(image: &ImageReference, from: &str, to: &str) -> Option<ImageReference> {
    pinning_namespace(image).filter(|namespace| *namespace == from)?;
    let (rest, digits) = image.version().rsplit_once('_')?;
    format!("{}:{}{to}_{digits}", image.location(), rest.strip_suffix(from)?).parse().ok()
}

/// Returns the namespace in a [`pinned_name`], or `None` for any other name.
pub fn pinning_namespace(image: &ImageReference) -> Option<&str> {
    let mut parts = image.version().rsplitn(3, '_');
    let digits = parts.next()?;
    let namespace = parts.next()?;
    let has_id = digits.len() == ID_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    (has_id && parts.next().is_some()).then_some(namespace)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(digit: &str) -> String {
        format!("sha256:{}", digit.repeat(64))
    }

    fn pin(source: Option<&str>, image: &str) -> Option<ImagePin> {
        let mut annotations = Map::new();
        annotations.insert(IMAGE_ID, digest("a").into());
        if let Some(source) = source {
            annotations.insert(IMAGE_SOURCE, source.into());
        }
        ImagePin::parse("shop", &annotations, image)
    }

    #[test]
    fn a_pin_names_the_image_on_nodes_and_in_its_registry() {
        let pulled = pin(Some(&format!("nginx:1_2@{}", digest("b"))), "nginx:1_2").unwrap();
        assert_eq!(pulled.name.to_string(), format!("docker.io/library/nginx:1_2_shop_{}", "a".repeat(32)));
        assert_eq!(pulled.in_registry.unwrap().to_string(), format!("docker.io/library/nginx@{}", digest("b")));
        assert_eq!(pinning_namespace(&pulled.name), Some("shop"));
        assert_eq!(pinning_namespace(&"nginx:1_2_3".parse().unwrap()), None);

        let built = pin(Some("shop-web"), "shop-web").unwrap();
        assert!(built.is_binding && built.in_registry.is_none());
        assert!(!pin(None, "shop-web").unwrap().is_binding);
    }

    #[test]
    fn another_name_of_the_image_ends_the_pin() {
        for image in ["nginx:1", "nginx:1.2.3", "httpd"] {
            assert_eq!(pin(Some(&format!("nginx:1.2@{}", digest("b"))), image), None, "{image}");
        }
    }

    #[test]
    fn the_longest_tag_and_namespace_fit() {
        let image = format!("app:{}", "t".repeat(128)).parse().unwrap();
        assert!(pinned_name(&image, &"n".repeat(63), &digest("a")).is_some());
    }
}
