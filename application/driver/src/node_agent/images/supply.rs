//! Gives the node's images to other nodes, at the command of a server.

use crate::replies;
use steersman_application::client::ApiError;
use steersman_application::image_sharing::ImageCommand;
use steersman_domain::ports::{HeldImage, ImageStore, PodStream};
use steersman_domain::{ImageReference, Str};

/// Opens the reply to a command.
pub(crate) async fn open(store: &dyn ImageStore, command: ImageCommand) -> Result<PodStream, ApiError> {
    match command {
        ImageCommand::Describe { image, secrets } => Ok(replies::json(&describe(store, &image, &secrets).await?)),
        ImageCommand::Send { image, secrets, digest } => {
            let held = describe(store, &image, &secrets).await?;
            // The store also has the blobs of images that the pod may not use.
            if !held.blobs.iter().any(|blob| blob.digest == digest) {
                return Err(refused(format!("the node's image {image} has no layer {digest}")));
            }
            Ok(replies::from_output(store.read_blob(&digest).await.map_err(refused)?))
        }
        _ => Err(refused("the node supports only requests to describe or send an image")),
    }
}

/// Describes an image, if a pod with these pull secrets may get it.
async fn describe(store: &dyn ImageStore, image: &str, secrets: &[Str]) -> Result<HeldImage, ApiError> {
    let reference = image.parse::<ImageReference>().map_err(refused)?;
    match store.describe(&reference).await.map_err(refused)? {
        Some(held) if held.is_for(secrets) => Ok(held),
        _ => Err(refused(format!("the node has no image {image} that this pod may use"))),
    }
}

/// Returns a failure that no other server would mend.
fn refused(reason: impl std::fmt::Display) -> ApiError {
    ApiError::BadRequest(reason.to_string())
}
