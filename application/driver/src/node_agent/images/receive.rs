//! Receives, lists and removes the images of namespaces, at the command of a server.

use crate::api::node_request::SentCommand;
use crate::api::sent_images::command::Reply;
use crate::replies;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::ports::{HeldImage, ImageBlob, ImageStore, PodStream, RuntimeError, StreamInput, StreamSender};
use steersman_domain::sent_images::{ImageUploads, UploadError, owner};
use steersman_domain::{ImageReference, Str};
use tokio::sync::oneshot;

/// Opens the stream of a command. Its output is a [`Reply`].
pub(crate) fn open(store: Arc<dyn ImageStore>, command: SentCommand) -> PodStream {
    match command {
        SentCommand::Namespaces => reply(async move { namespaces(&*store).await }),
        SentCommand::List { namespace } => reply(async move { list(&*store, &namespace).await }),
        SentCommand::Details { image } => reply(async move { Ok(store.details(&image.image).await?) }),
        SentCommand::Lookup => super::lookup::open(store),
        SentCommand::Begin { namespace, blobs, quota } => {
            reply(async move { uploads(&*store)?.begin(&namespace, &blobs, quota).await })
        }
        SentCommand::Write { namespace, blob, offset } => {
            let (result, written) = oneshot::channel();
            let output = reply(async move { written.await.unwrap_or_else(|_| Err(interrupted())) }).output;
            PodStream { input: Box::new(BlobWriter { store, namespace, blob, offset, result: Some(result) }), output }
        }
        SentCommand::Finish { image } => reply(async move { uploads(&*store)?.finish(&image).await }),
        SentCommand::Remove { image } => reply(async move { remove(&*store, &image).await }),
    }
}

fn interrupted() -> UploadError {
    UploadError::Unavailable("the layer upload was interrupted".into())
}

fn reply<T: Serialize>(work: impl Future<Output = Reply<T>> + Send + 'static) -> PodStream {
    replies::later(async move { Ok::<_, RuntimeError>(work.await) })
}

fn uploads(store: &dyn ImageStore) -> Reply<&dyn ImageUploads> {
    store.uploads().ok_or_else(|| UploadError::Refused("the node's image store does not accept uploads".into()))
}

async fn names(store: &dyn ImageStore) -> Reply<Vec<ImageReference>> {
    Ok(store.list().await?.iter().filter_map(|image| image.name.parse().ok()).collect())
}

async fn namespaces(store: &dyn ImageStore) -> Reply<BTreeSet<Str>> {
    Ok(names(store).await?.iter().filter_map(owner).map(Str::from).collect())
}

async fn list(store: &dyn ImageStore, namespace: &str) -> Reply<Vec<HeldImage>> {
    uploads(store)?;
    let mut images = Vec::new();
    for name in names(store).await? {
        if owner(&name) == Some(namespace) {
            images.extend(store.describe(&name).await?);
        }
    }
    Ok(images)
}

/// An image that has been sent again since the server has listed it stays.
async fn remove(store: &dyn ImageStore, image: &HeldImage) -> Reply<()> {
    let name = image.image.name.parse::<ImageReference>().map_err(|error| UploadError::Refused(error.to_string()))?;
    if store.describe(&name).await?.as_ref() == Some(image) {
        store.remove(&name).await?;
    }
    Ok(())
}

/// The input of [`SentCommand::Write`].
struct BlobWriter {
    store: Arc<dyn ImageStore>,
    namespace: Str,
    blob: ImageBlob,
    offset: u64,
    /// `None` after the end or an error. Further input is discarded.
    result: Option<oneshot::Sender<Reply<()>>>,
}

#[async_trait::async_trait]
impl StreamSender for BlobWriter {
    async fn send(&mut self, input: StreamInput) {
        let result = match input {
            StreamInput::Data(bytes) if self.result.is_some() => {
                let offset = self.offset;
                self.offset = offset.saturating_add(bytes.len() as u64);
                match uploads(&*self.store) {
                    Ok(uploads) => match uploads.write(&self.namespace, &self.blob, offset, bytes).await {
                        Ok(()) => return,
                        failed => failed,
                    },
                    Err(error) => Err(error),
                }
            }
            StreamInput::End => Ok(()),
            StreamInput::Data(_) | StreamInput::Resize(_) => return,
        };
        if let Some(sender) = self.result.take() {
            let _unless_the_server_has_left = sender.send(result);
        }
    }
}
