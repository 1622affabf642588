//! Port for a node's container images.

use super::image_uploads::ImageUploads;
use super::streams::StreamReceiver;
use crate::{ImageReference, MicroTime, Probe, Str, canonical_registry};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// An image on a node. An image with several names has one entry for each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// The fully qualified name.
    pub name: Str,
    /// Digest of the configuration, which identifies the content.
    pub id: Str,
    /// Digest of the manifest or index that the name resolved to.
    pub digest: Str,
    /// Size of the layers as they were transferred.
    pub size_bytes: u64,
    /// Whether the image was loaded from an archive. Such an image might not exist in any registry, so garbage
    /// collection keeps the original and only removes its copies on other nodes.
    pub is_loaded: bool,
}

/// The settings in an image that tell a node how to check the container's health, and where the container stores data.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ImageDetails {
    /// The `HEALTHCHECK`, as a probe.
    pub check: Option<Probe>,
    /// How long after startup failures of that check are ignored.
    pub start_period: Duration,
    /// The TCP ports declared with `EXPOSE`.
    pub ports: Vec<u16>,
    /// The directories declared with `VOLUME`.
    pub volumes: Vec<Str>,
}

/// The description of an image that a node gives to other nodes, so that they can copy it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HeldImage {
    /// The name and the digests.
    pub image: Image,
    /// The configuration, followed by the layers from the bottom up.
    pub blobs: Vec<ImageBlob>,
    /// How the image got onto the node.
    pub origin: ImageOrigin,
}

impl HeldImage {
    /// Creates a description.
    pub fn new(image: Image, blobs: Vec<ImageBlob>, origin: ImageOrigin) -> Self {
        HeldImage { image, blobs, origin }
    }

    /// Returns whether a pod on another node may get a copy of the image. `secrets` are the pod's pull secrets, each as
    /// `NAMESPACE/NAME`.
    pub fn is_for(&self, secrets: &[Str]) -> bool {
        match &self.origin.audience {
            ImageAudience::Unknown => self.image.is_loaded,
            ImageAudience::All => true,
            ImageAudience::Secret(_) => self.origin.admits(secrets),
        }
    }

    /// Returns whether this image keeps its name when `copy` arrives from another node under the same name. It does if
    /// both are the same image, or if this one was loaded on this node more recently.
    pub fn outranks(&self, copy: &HeldImage) -> bool {
        let is_later_load = self.origin.copied_from.is_none() && self.origin.loaded_at > copy.origin.loaded_at;
        self.image.id == copy.image.id || is_later_load
    }
}

/// An image's configuration or one of its layers, as it was transferred.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ImageBlob {
    /// Digest of the content.
    pub digest: Str,
    /// Size in bytes.
    pub size: u64,
}

impl ImageBlob {
    /// Creates a reference to a blob.
    pub fn new(digest: &str, size: u64) -> Self {
        ImageBlob { digest: digest.into(), size }
    }
}

/// How an image got onto a node. Image records that have no origin get the default value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ImageOrigin {
    /// When the image was loaded, according to the host that read the archive.
    pub loaded_at: Option<MicroTime>,
    /// If the image is a copy, the node that said which image this name refers to.
    pub copied_from: Option<Str>,
    /// Which pods on other nodes may get the image.
    pub audience: ImageAudience,
    /// Other pull secrets that the registry has accepted for this image, each as `NAMESPACE/NAME`, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub verified_secrets: Vec<Str>,
}

/// Limits the size of an image's record. The oldest Secret is dropped first, and is verified with the registry again
/// the next time a pod uses it.
const MAX_VERIFIED_SECRETS: usize = 64;

impl ImageOrigin {
    /// Returns the origin of an image from an archive.
    pub fn loaded(at: MicroTime) -> Self {
        ImageOrigin { loaded_at: Some(at), audience: ImageAudience::All, ..ImageOrigin::default() }
    }

    /// Returns the origin of an image from a registry.
    pub fn pulled(audience: ImageAudience) -> Self {
        ImageOrigin { audience, ..ImageOrigin::default() }
    }

    /// Returns whether a pod with these pull secrets may use the image without asking the registry. Only an image that
    /// was pulled with a Secret is restricted.
    pub fn admits(&self, secrets: &[Str]) -> bool {
        match &self.audience {
            ImageAudience::Unknown | ImageAudience::All => true,
            ImageAudience::Secret(first) => secrets.iter().any(|it| it == first || self.verified_secrets.contains(it)),
        }
    }

    /// Grants another audience access to a restricted image, after the registry has confirmed that it serves the image
    /// to them. Returns whether the record changed.
    pub fn widen(&mut self, audience: &ImageAudience) -> bool {
        match (&self.audience, audience) {
            (ImageAudience::Secret(_), ImageAudience::All) => {
                self.audience = ImageAudience::All;
                self.verified_secrets.clear();
                true
            }
            (_, ImageAudience::Secret(secret)) if !self.admits(std::slice::from_ref(secret)) => {
                if self.verified_secrets.len() >= MAX_VERIFIED_SECRETS {
                    self.verified_secrets.remove(0);
                }
                self.verified_secrets.push(secret.clone());
                true
            }
            _ => false,
        }
    }
}

/// Which pods on other nodes may get an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ImageAudience {
    /// No pods, because the credentials used for the pull are unknown.
    #[default]
    Unknown,
    /// All pods, because the pull did not need any pod's credentials.
    All,
    /// Pods that have this pull secret, written as `NAMESPACE/NAME`.
    Secret(Str),
}

/// Credentials for a registry.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RegistryCredential {
    /// The user name, or [`IDENTITY_TOKEN_USER`] if the password is an OAuth 2 refresh token.
    pub username: String,
    /// The password or token.
    pub password: String,
}

/// The user name that credential helpers use to mark a refresh token.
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
    /// Credentials to try in order, before falling back to the host's.
    pub credentials: Vec<RegistryCredential>,
    /// Whether the pull is for a pod that is not trusted with access to its host. If so, the pull may only connect to a
    /// loopback or link-local address if the node's settings list that registry, and its errors never quote a response
    /// from any other server.
    pub is_confined: bool,
    /// The Secret that each credential came from, as `NAMESPACE/NAME`.
    pub secrets: BTreeMap<RegistryCredential, Str>,
}

impl PullRequest {
    /// Creates a request without credentials.
    pub fn new(reference: ImageReference) -> Self {
        PullRequest { reference, credentials: Vec::new(), is_confined: false, secrets: BTreeMap::new() }
    }

    /// Returns which pods may use an image that was pulled with `account`. If the pull was anonymous or used the host's
    /// credentials, every pod may.
    pub fn audience(&self, account: Option<&RegistryCredential>) -> ImageAudience {
        match account {
            Some(account) if self.credentials.contains(account) => {
                self.secrets.get(account).cloned().map_or(ImageAudience::Unknown, ImageAudience::Secret)
            }
            _ => ImageAudience::All,
        }
    }
}

/// A pull's download progress. Only the layers that the node was missing count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PullProgress {
    /// Bytes received.
    pub done_bytes: u64,
    /// Total bytes.
    pub total_bytes: u64,
}

impl fmt::Display for PullProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [done, total] = [self.done_bytes, self.total_bytes].map(|bytes| bytes.div_ceil(100_000));
        write!(f, "{}.{} of {}.{} MB", done / 10, done % 10, total / 10, total % 10)
    }
}

/// An error from an image operation. The messages include the registry's own explanation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ImageError {
    /// The image does not exist, or is not available for the node's platform.
    #[error("{0}")]
    NotFound(String),
    /// The registry rejected all credentials.
    #[error("{0}")]
    Denied(String),
    /// The registry is rate limiting requests.
    #[error("{message}")]
    Throttled {
        /// The reason.
        message: String,
        /// How long the registry asked to wait before the next request, or zero if it didn't say.
        retry_after: Duration,
    },
    /// The content is damaged or unsupported.
    #[error("{0}")]
    Invalid(String),
    /// A network or disk error.
    #[error("{0}")]
    Unavailable(String),
    /// There is not enough disk space for the image.
    #[error("{0}")]
    NoSpace(String),
}

/// A callback that receives pull progress.
pub type ProgressFn<'a> = dyn Fn(PullProgress) + Send + Sync + 'a;

/// Another node, from which an image's blobs can be downloaded.
#[async_trait::async_trait]
pub trait BlobSource: Send + Sync {
    /// Opens a blob of the image. The content is not verified.
    async fn open(&self, digest: &str) -> Result<Box<dyn StreamReceiver>, ImageError>;
}

/// A node's images. An image is either complete and verified, or absent.
///
/// The last four methods let nodes copy images from each other. Implement all four or none of them.
#[async_trait::async_trait]
pub trait ImageStore: Send + Sync {
    /// Returns an image if the node has it. This counts as a use, which delays garbage collection.
    async fn find(&self, reference: &ImageReference) -> Result<Option<Image>, ImageError>;

    /// Resolves a name against its registry and fetches whatever the node is missing. Dropping the future stops the
    /// pull, unless another caller is waiting for it. The next pull resumes where it left off.
    async fn pull(&self, request: &PullRequest, progress: &ProgressFn<'_>) -> Result<Image, ImageError>;

    /// Returns the details of an image on this node. The default implementation returns no details.
    async fn details(&self, _image: &Image) -> Result<ImageDetails, ImageError> {
        Ok(ImageDetails::default())
    }

    /// Tags an image with the additional name `further`, provided that `name` still refers to the image `id`. The
    /// default implementation fails.
    async fn add_name(&self, _name: &ImageReference, _id: &str, _further: &ImageReference) -> Result<(), ImageError> {
        Err(ImageError::Unavailable("the node's image store does not support tagging images".into()))
    }

    /// Returns all images, ordered by name.
    async fn list(&self) -> Result<Vec<Image>, ImageError>;

    /// Removes a name, and returns whether it existed. Running containers keep their files.
    async fn remove(&self, reference: &ImageReference) -> Result<bool, ImageError>;

    /// Removes unused images if the disk is nearly full, and returns them.
    async fn collect_garbage(&self) -> Result<Vec<Image>, ImageError>;

    /// Returns the part of the store that receives images through the API, if it has one.
    #[doc(hidden)]
    fn uploads(&self) -> Option<&dyn ImageUploads> {
        None
    }

    /// Describes an image if the node has it. This does not count as a use.
    async fn describe(&self, _reference: &ImageReference) -> Result<Option<HeldImage>, ImageError> {
        Ok(None)
    }

    /// Opens a blob listed by [`describe`](Self::describe).
    async fn read_blob(&self, _digest: &str) -> Result<Box<dyn StreamReceiver>, ImageError> {
        Err(without_copies())
    }

    /// Fetches and verifies the image blobs that the node is missing, so that a later pull doesn't have to. Does not
    /// add a name.
    async fn fetch_blobs(
        &self,
        _image: &HeldImage,
        _source: &dyn BlobSource,
        _progress: &ProgressFn<'_>,
    ) -> Result<(), ImageError> {
        Err(without_copies())
    }

    /// Fetches and verifies the missing blobs, then adds the image with its name and origin.
    ///
    /// The name may have been assigned while the blobs were being fetched. If it refers to the same content, or to an
    /// image that was loaded more recently, that image is kept and returned instead.
    async fn add_copy(
        &self,
        _image: &HeldImage,
        _source: &dyn BlobSource,
        _progress: &ProgressFn<'_>,
    ) -> Result<Image, ImageError> {
        Err(without_copies())
    }
}

fn without_copies() -> ImageError {
    ImageError::Unavailable("the node's image store does not support sharing images with other nodes".into())
}

/// Returns whether a key in Docker's `config.json` matches an image. As with the kubelet, the key may include a scheme,
/// a path prefix, and `*` as a wildcard for part of the host.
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
    fn the_account_of_a_pull_decides_which_pods_get_the_image() {
        let account = |name: &str| RegistryCredential { username: name.into(), password: "secret".into() };
        let mut request = PullRequest::new("app:1".parse().unwrap());
        request.credentials = vec![account("pod"), account("program")];
        request.secrets.insert(account("pod"), "shop/registry".into());
        let secrets = [vec![], vec![Str::from("other/registry")], vec![Str::from("shop/registry")]];
        for (user, expected) in [
            (None, [true; 3]),
            (Some("host"), [true; 3]),
            (Some("pod"), [false, false, true]),
            (Some("program"), [false; 3]),
        ] {
            let image = Image { name: "a".into(), id: "i".into(), digest: "d".into(), size_bytes: 0, is_loaded: false };
            let origin = ImageOrigin::pulled(request.audience(user.map(account).as_ref()));
            let held = HeldImage::new(image, Vec::new(), origin);
            assert_eq!(secrets.each_ref().map(|secrets| held.is_for(secrets)), expected, "{user:?}");
        }
    }

    #[test]
    fn an_image_admits_the_secrets_that_the_registry_accepted_for_it() {
        let of = |name: &str| ImageAudience::Secret(name.into());
        let admitted = |origin: &ImageOrigin| ["a/key", "b/key", "c/key"].map(|name| origin.admits(&[name.into()]));
        let mut origin = ImageOrigin::pulled(of("a/key"));
        assert_eq!((admitted(&origin), origin.admits(&[])), ([true, false, false], false));
        assert!(origin.widen(&of("b/key")) && !origin.widen(&of("b/key")) && !origin.widen(&ImageAudience::Unknown));
        assert_eq!(admitted(&origin), [true, true, false]);
        (0..MAX_VERIFIED_SECRETS).for_each(|index| _ = origin.widen(&of(&format!("other/{index}"))));
        assert_eq!(admitted(&origin), [true, false, false]);
        assert!(origin.widen(&ImageAudience::All) && origin.admits(&[]) && !origin.widen(&of("c/key")));
    }

    #[test]
    fn credentials_do_not_show_the_password() {
        let credential = RegistryCredential { username: "ada".into(), password: "hidden".into() };
        assert!(!format!("{credential:?}").contains("hidden"));
    }
}
