//! Images that users upload through the API (ADR 0063).
//!
//! Nodes store an uploaded image under a name that includes its namespace, such as
//! `shop.sent.invalid/docker.io/library/web:1`. Pods are not allowed to specify such a name directly. As a result, an
//! upload cannot replace any other image, and only the pods in its namespace can use it.

use crate::ports::ImageAudience;
pub use crate::ports::image_uploads::{IMAGE_QUOTA, ImageUploads, MissingBlob, UploadError};
use crate::{ImageReference, Str};

/// The maximum number of layer bytes per request. This fits in a request body even if gzip cannot compress it.
pub const CHUNK_BYTES: usize = 2 << 20;

/// The suffix of the registry in a stored name. RFC 2606 guarantees that `.invalid` never resolves.
const REGISTRY_SUFFIX: &str = ".sent.invalid";
/// Replaces the colon before a registry's port, because a repository name cannot contain a colon.
const PORT_SEPARATOR: &str = "__";

/// Returns the name that nodes store a namespace's image under. Returns `None` for a name with a digest, because the
/// sender cannot prove that the content matches it.
pub fn stored_name(namespace: &str, image: &ImageReference) -> Option<ImageReference> {
    if image.digest().is_some() || owner(image).is_some() {
        return None;
    }
    let registry = image.registry().replace(':', PORT_SEPARATOR);
    let text = format!("{namespace}{REGISTRY_SUFFIX}/{registry}/{}:{}", image.repository(), image.version());
    text.parse().ok().filter(|stored| owner(stored) == Some(namespace))
}

/// Returns an image's namespace, if its name is a [`stored_name`].
pub fn owner(stored: &ImageReference) -> Option<&str> {
    stored.registry().strip_suffix(REGISTRY_SUFFIX)
}

/// Returns the name that the user gave an image. This reverses [`stored_name`].
pub fn written_name(stored: &ImageReference) -> Option<ImageReference> {
    owner(stored)?;
    let (registry, repository) = stored.repository().split_once('/')?;
    format!("{}/{repository}:{}", registry.replace(PORT_SEPARATOR, ":"), stored.version()).parse().ok()
}

/// Returns the implicit pull secret that every pod in a namespace has, which matches the namespace's [`audience`]. It
/// cannot collide with a real Secret, because its name is empty.
pub fn namespace_secret(namespace: &str) -> Str {
    format!("{namespace}/").into()
}

/// Returns the audience for a namespace's images. It is expressed as a pull secret, so even nodes that do not support
/// uploads enforce it.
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
