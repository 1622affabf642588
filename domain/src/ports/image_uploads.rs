//! Port for images that a namespace's users upload to a node.

use super::images::{HeldImage, ImageBlob, ImageError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// On a namespace: how much space the images uploaded to it may use on a node, such as `20Gi`. The default is `10Gi`,
/// and `0` rejects all images.
pub const IMAGE_QUOTA: &str = "steersman.io/image-quota";

/// A blob that is partly or completely missing from a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingBlob {
    /// The digest and the size.
    pub blob: ImageBlob,
    /// The number of bytes already received by an interrupted upload.
    pub offset: u64,
}

/// An error from one step of an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum UploadError {
    /// The image would exceed its namespace's quota.
    #[error(
        "exceeded quota: the image needs {:.1} MiB more, and the namespace's images use {:.1} of {:.1} MiB. Remove \
         some with `steer image remove`, or ask an administrator to raise the namespace's {IMAGE_QUOTA} annotation",
        mebibytes(*.needed), mebibytes(*.used), mebibytes(*.quota)
    )]
    Quota {
        /// The size of the image's blobs that the namespace does not have yet, in bytes.
        needed: u64,
        /// The number of bytes used by the namespace's images and unfinished uploads.
        used: u64,
        /// The namespace's quota, in bytes.
        quota: u64,
    },
    /// The request was rejected, and retrying it would not help.
    #[error("{0}")]
    Refused(String),
    /// A network or disk error.
    #[error("{0}")]
    Unavailable(String),
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

impl From<ImageError> for UploadError {
    fn from(error: ImageError) -> Self {
        match error {
            ImageError::Unavailable(message) => UploadError::Unavailable(message),
            other => UploadError::Refused(other.to_string()),
        }
    }
}

/// The part of an image store that accepts uploads from namespaces.
///
/// A blob only counts as present for a namespace if that namespace uploaded its content. All other blobs in the store
/// count as missing, so a digest cannot be used to detect or obtain another namespace's layer.
#[async_trait::async_trait]
pub trait ImageUploads: Send + Sync {
    /// Reserves space for the blobs that a namespace is missing, and returns the ones that are still incomplete.
    async fn begin(&self, namespace: &str, blobs: &[ImageBlob], quota: u64) -> Result<Vec<MissingBlob>, UploadError>;

    /// Writes part of a blob that has space reserved. It is safe to write the same part again.
    async fn write(&self, namespace: &str, blob: &ImageBlob, offset: u64, bytes: Bytes) -> Result<(), UploadError>;

    /// Verifies the blobs and durably adds the image under its stored name, unless a newer image already has that name.
    /// The layers must be uncompressed.
    async fn finish(&self, image: &HeldImage) -> Result<(), UploadError>;
}
