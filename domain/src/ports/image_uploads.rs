//! Port for the images that a node receives from the users of a namespace.

use super::images::{HeldImage, ImageBlob, ImageError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// On a namespace: the bytes that the images sent to it may take on a node, such as `20Gi`. The default is `10Gi`, and `0`
/// refuses all images.
pub const IMAGE_QUOTA: &str = "steersman.io/image-quota";

/// A blob that a node lacks, as a whole or in part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingBlob {
    /// The digest and the size.
    pub blob: ImageBlob,
    /// The bytes that an interrupted upload has left.
    pub offset: u64,
}

/// Reason why a step of an upload failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum UploadError {
    /// The image does not fit into the quota of its namespace.
    #[error(
        "exceeded quota: the image needs {:.1} MiB more, and the images of the namespace take {:.1} of {:.1} MiB. Remove \
         some with `steer image remove`, or have an administrator raise the annotation {IMAGE_QUOTA} of the namespace",
        mebibytes(*.needed), mebibytes(*.used), mebibytes(*.quota)
    )]
    Quota {
        /// The bytes that the namespace lacks of the image.
        needed: u64,
        /// The bytes of its images and unfinished uploads.
        used: u64,
        /// The limit.
        quota: u64,
    },
    /// The same request would fail again.
    #[error("{0}")]
    Refused(String),
    /// An error of the network or the disk.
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

/// The part of an image store that receives the images of namespaces.
///
/// A namespace has a blob only if it has sent the content. The store's other blobs count as missing, so that a digest
/// neither reveals nor yields the layer of another namespace.
#[async_trait::async_trait]
pub trait ImageUploads: Send + Sync {
    /// Reserves room for the blobs that a namespace lacks, and returns those that are not complete yet.
    async fn begin(&self, namespace: &str, blobs: &[ImageBlob], quota: u64) -> Result<Vec<MissingBlob>, UploadError>;

    /// Writes a part of a blob for which there is room. A part may be written again.
    async fn write(&self, namespace: &str, blob: &ImageBlob, offset: u64, bytes: Bytes) -> Result<(), UploadError>;

    /// Verifies the blobs, and durably adds the image under its stored name, unless a later image has that name. The
    /// layers must be uncompressed.
    async fn finish(&self, image: &HeldImage) -> Result<(), UploadError>;
}
