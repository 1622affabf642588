//! Port for the container images of a node.

use crate::{ImageReference, Probe, Str, canonical_registry};
use std::fmt;
use std::time::Duration;

/// An image under one of its names.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Image {
    /// The complete name.
    pub name: Str,
    /// Digest of the configuration, which identifies the content.
    pub id: Str,
    /// Digest of the manifest or index that the name resolved to.
    pub digest: Str,
    /// Size of the layers as they were transferred.
    pub size_bytes: u64,
    /// True if it came from an archive. No registry may have it, so it is never garbage.
    pub is_loaded: bool,
}

/// An account at a registry.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RegistryCredential {
    /// Name of the user; [`IDENTITY_TOKEN_USER`] if the password is an OAuth 2 refresh token.
    pub username: String,
    /// The password or token.
    pub password: String,
}

/// The user name by which credential helpers mark a refresh token.
pub const IDENTITY_TOKEN_USER: &str = "<token>";

impl fmt::Debug for RegistryCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryCredential").field("username", &self.username).finish_non_exhaustive()
    }
}

/// An image to pull.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct PullRequest {
    /// Name of the image.
    pub reference: ImageReference,
    /// Accounts to try in order, before those of the host.
    pub credentials: Vec<RegistryCredential>,
    /// If true, the pull is for a pod that is not trusted with its host. It then reaches loopback and link-local
    /// addresses only at the registries that the settings of the node name, and its errors quote no other server.
    pub is_confined: bool,
}

impl PullRequest {
    /// Creates a request without credentials.
    pub fn new(reference: ImageReference) -> Self {
        PullRequest { reference, credentials: Vec::new(), is_confined: false }
    }
}

/// The downloaded part of the layers that a pull lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PullProgress {
    /// Bytes received.
    pub done_bytes: u64,
    /// Bytes in all.
    pub total_bytes: u64,
}

impl fmt::Display for PullProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [done, total] = [self.done_bytes, self.total_bytes].map(|bytes| bytes.div_ceil(100_000));
        write!(f, "{}.{} of {}.{} MB", done / 10, done % 10, total / 10, total % 10)
    }
}

/// Reason why an operation on an image failed. The texts include the registry's own reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ImageError {
    /// The image does not exist, or not for the platform of the node.
    #[error("{0}")]
    NotFound(String),
    /// The registry refuses all credentials.
    #[error("{0}")]
    Denied(String),
    /// The registry limits the rate of requests.
    #[error("{message}")]
    Throttled {
        /// The reason.
        message: String,
        /// Time that the registry demands before the next request; zero if it names none.
        retry_after: Duration,
    },
    /// The content is damaged or unsupported.
    #[error("{0}")]
    Invalid(String),
    /// An error of the network or the disk.
    #[error("{0}")]
    Unavailable(String),
    /// The disk has no room for the image.
    #[error("{0}")]
    NoSpace(String),
}

/// Receives the progress of a pull.
pub type ProgressFn<'a> = dyn Fn(PullProgress) + Send + Sync + 'a;

/// The images of a node. An image is either complete and verified, or absent.
#[async_trait::async_trait]
pub trait ImageStore: Send + Sync {
    /// Returns an image if the node has it. This counts as a use, which delays its collection.
    async fn find(&self, reference: &ImageReference) -> Result<Option<Image>, ImageError>;

    /// Resolves a name at its registry, and fetches what the node lacks. Dropping the future stops
    /// the pull unless another caller waits for it; the next pull continues it.
    async fn pull(&self, request: &PullRequest, progress: &ProgressFn<'_>) -> Result<Image, ImageError>;

    /// Returns the `HEALTHCHECK` of an image that the node has, as a probe. The default is `None`.
    async fn health_check(&self, _image: &Image) -> Result<Option<Probe>, ImageError> {
        Ok(None)
    }

    /// Returns all images, ordered by name.
    async fn list(&self) -> Result<Vec<Image>, ImageError>;

    /// Removes a name, and returns whether it existed. Running containers keep their files.
    async fn remove(&self, reference: &ImageReference) -> Result<bool, ImageError>;

    /// Removes unused images if the disk is nearly full, and returns them.
    async fn collect_garbage(&self) -> Result<Vec<Image>, ImageError>;
}

/// Returns whether a key of Docker's `config.json` applies to an image, by the kubelet's rules: it
/// may have a scheme, a path prefix, and `*` in place of a part of the host.
pub fn registry_key_matches(key: &str, reference: &ImageReference) -> bool {
    let key = key.split_once("://").map_or(key, |(_, rest)| rest);
    let (host, path) = key.split_once('/').unwrap_or((key, ""));
    let path = ["v1", "v2"]
        .iter()
        .find_map(|api| path.strip_prefix(api).filter(|p| p.is_empty() || p.starts_with('/')))
        .unwrap_or(path);
    let host = canonical_registry(host);
    let patterns = host.split('.');
    let labels = reference.registry().split('.');
    let matches = |(pattern, label): (&str, &str)| match pattern.split_once('*') {
        Some((start, end)) => label.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == label,
    };
    patterns.clone().count() == labels.clone().count()
        && patterns.zip(labels).all(matches)
        && reference.repository().starts_with(path.trim_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_match_by_host_and_path() {
        for (key, image, expected) in [
            ("https://index.docker.io/v1/", "nginx", true),
            ("docker.io", "team/app", true),
            ("localhost:5001", "localhost:5001/app", true),
            ("localhost:5001", "localhost:5002/app", false),
            ("*.example.com", "eu.example.com/app", true),
            ("*.example.com", "example.com/app", false),
            ("example.com", "example.com.evil.test/app", false),
            ("http://Example.com/team", "example.com/team/app", true),
            ("example.com/team", "example.com/other/app", false),
        ] {
            assert_eq!(registry_key_matches(key, &image.parse().unwrap()), expected, "{key} {image}");
        }
    }

    #[test]
    fn credentials_do_not_show_the_password() {
        let credential = RegistryCredential { username: "ada".into(), password: "hidden".into() };
        assert!(!format!("{credential:?}").contains("hidden"));
    }
}
