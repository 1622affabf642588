//! Converts between the two ways to read an image's blobs: that of a node's image store, and that of a project.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use steersman_domain::ports::{BlobSource, ImageError, ImageStore, RuntimeError, StreamOutput, StreamReceiver};
use steersman_projects::ports::{BlobReader, ByteStream};
use steersman_projects::{Error, Result};

/// Reads blobs from a node's image store.
pub struct StoreReader<S>(pub S);

#[async_trait::async_trait]
impl<S: ImageStore> BlobReader for StoreReader<S> {
    async fn read_blob(&self, _: &str, digest: &str) -> Result<ByteStream> {
        let chunks = stream::try_unfold(self.0.read_blob(digest).await?, |mut blob| async move {
            match blob.next().await.map_err(Error::tool)? {
                StreamOutput::Data(chunk) => Ok(Some((chunk, blob))),
                StreamOutput::Stderr(_) | StreamOutput::End(_) => Ok(None),
            }
        });
        Ok(chunks.boxed())
    }
}

/// Supplies one image's blobs to a node's image store.
pub struct ReaderSource<'a> {
    pub reader: &'a dyn BlobReader,
    pub image: &'a str,
}

#[async_trait::async_trait]
impl BlobSource for ReaderSource<'_> {
    async fn open(&self, digest: &str) -> Result<Box<dyn StreamReceiver>, ImageError> {
        let opened = self.reader.read_blob(self.image, digest).await;
        Ok(Box::new(Chunks(opened.map_err(|error| ImageError::Unavailable(format!("{error:#}")))?)))
    }
}

struct Chunks(ByteStream);

#[async_trait::async_trait]
impl StreamReceiver for Chunks {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        let chunk = self.0.try_next().await.map_err(|error| RuntimeError::Unavailable(format!("{error:#}")))?;
        Ok(chunk.map_or(StreamOutput::End(0), StreamOutput::Data))
    }
}
