//! The images that users send through the API (ADR 0063).
//!
//! Nodes store such an image under a name that has its namespace, such as `shop.sent.invalid/docker.io/library/web:1`.
//! No pod may write that name, so the image replaces no other one, and only the pods of its namespace reach it.

use crate::ports::ImageAudience;
pub use crate::ports::image_uploads::{IMAGE_QUOTA, ImageUploads, MissingBlob, UploadError};
use crate::{ImageReference, Str};

/// Maximum bytes of a layer in one request. They fit into the body of a request even if gzip cannot shrink them.
pub const CHUNK_BYTES: usize = 2 << 20;

/// The end of the registry in a stored name. RFC 2606 keeps `.invalid` from ever being resolved.
const REGISTRY_SUFFIX: &str = ".sent.invalid";
/// Stands for the colon before the port of a registry, which a repository cannot have.
const PORT_SEPARATOR: &str = "__";

/// Returns the name under which nodes store an image of a namespace. A name with a digest has none: it promises a
/// content that the sender cannot prove.
pub fn stored_name(namespace: &str, image: &ImageReference) -> Option<ImageReference> {
    if image.digest().is_some() || owner(image).is_some() {
        return None;
    }
    let registry = image.registry().replace(':', PORT_SEPARATOR);
    let text = format!("{namespace}{REGISTRY_SUFFIX}/{registry}/{}:{}", image.repository(), image.version());
    text.parse().ok().filter(|stored| owner(stored) == Some(namespace))
}

/// Returns the namespace of an image, if its name is a [`stored_name`].
pub fn owner(stored: &ImageReference) -> Option<&str> {
    stored.registry().strip_suffix(REGISTRY_SUFFIX)
}

/// Reverses [`stored_name`].
pub fn written_name(stored: &ImageReference) -> Option<ImageReference> {
    owner(stored)?;
    let (registry, repository) = stored.repository().split_once('/')?;
    format!("{}/{repository}:{}", registry.replace(PORT_SEPARATOR, ":"), stored.version()).parse().ok()
}

/// Returns the pull secret that every pod of a namespace has for [`audience`]. No Secret has an empty name.
pub fn namespace_secret(namespace: &str) -> Str {
    format!("{namespace}/").into()
}

/// Returns the audience of the images of a namespace, in a form that the nodes of earlier releases enforce too.
pub fn audience(namespace: &str) -> ImageAudience {
    ImageAudience::Secret(namespace_secret(namespace))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_name_has_the_namespace_and_the_written_name() {
        for (written, stored) in [
            ("web", "shop.sent.invalid/docker.io/library/web:latest"),
            ("localhost:5000/team/web:1_a", "shop.sent.invalid/localhost__5000/team/web:1_a"),
        ] {
            let written: ImageReference = written.parse().unwrap();
            let name = stored_name("shop", &written).unwrap();
            assert_eq!((name.to_string().as_str(), owner(&name)), (stored, Some("shop")));
            assert_eq!(written_name(&name), Some(written));
        }
    }

    #[test]
    fn no_name_leads_into_another_namespace_or_stands_for_a_digest() {
        let by_digest = format!("web@sha256:{}", "a".repeat(64));
        for (namespace, image) in
            [("shop", "bank.sent.invalid/a/b"), ("bank.sent.invalid/a", "web"), ("Shop", "web"), ("shop", &by_digest)]
        {
            assert_eq!(stored_name(namespace, &image.parse().unwrap()), None, "{namespace} {image}");
        }
    }
}
