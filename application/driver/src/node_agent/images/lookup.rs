//! Finds or pulls an image at a server's request, and reads its details.

use super::sources::guarded;
use crate::api::sent_images::command::Reply;
use crate::api::sent_images::lookup::{Login, Lookup};
use crate::replies;
use std::sync::Arc;
use steersman_application::image_sharing::sent::{FoundImage, LookupPull};
use steersman_domain::ports::{
    Image, ImageStore, PodStream, PullProgress, PullRequest, RegistryCredential, RuntimeError, StreamInput,
    StreamSender,
};
use steersman_domain::sent_images::{UploadError, stored_name};
use steersman_domain::{ImageReference, PullPolicy};
use tokio::sync::oneshot;

/// Maximum size of a [`Lookup`], which is mostly the content of a Secret.
const MAX_INPUT_BYTES: usize = 2 << 20;

/// Opens the stream of a lookup. Its input is a [`Lookup`], and its output a [`Reply`].
pub(super) fn open(store: Arc<dyn ImageStore>) -> PodStream {
    let (complete, input) = oneshot::channel::<Vec<u8>>();
    let work = async move { Ok::<_, RuntimeError>(look_up(&*store, &input.await.unwrap_or_default()).await) };
    let input = Box::new(Collector { bytes: Vec::new(), complete: Some(complete) });
    PodStream { input, output: replies::later(work).output }
}

async fn look_up(store: &dyn ImageStore, input: &[u8]) -> Reply<Option<FoundImage>> {
    let lookup: Lookup =
        serde_json::from_slice(input).map_err(|_| UploadError::Unavailable("the lookup was interrupted".into()))?;
    let name = lookup.image.parse::<ImageReference>().map_err(|error| UploadError::Refused(error.to_string()))?;
    // As for a pod, a loaded `latest` takes precedence over the registry.
    let is_final = |image: &Image| image.is_loaded && PullPolicy::Always.accepts_loaded(&name);
    let image = match find(store, &name, &lookup).await? {
        Some(image) if lookup.pull != LookupPull::Always || is_final(&image) => image,
        None if lookup.pull == LookupPull::Never => return Ok(None),
        Some(_) | None => guarded(store.pull(&pull_request(name, lookup), &|_: PullProgress| {})).await?,
    };
    let details = guarded(store.details(&image)).await?;
    Ok(Some(FoundImage { image, details }))
}

/// Returns the image that the node has for the namespace. One that was sent to the namespace comes first, and one that
/// needed other credentials does not count.
async fn find(store: &dyn ImageStore, name: &ImageReference, lookup: &Lookup) -> Reply<Option<Image>> {
    if let Some(sent) = stored_name(&lookup.namespace, name)
        && let Some(image) = guarded(store.find(&sent)).await?
    {
        return Ok(Some(image));
    }
    let secrets = Vec::from_iter(lookup.logins.iter().map(|login| login.secret.clone()));
    if guarded(store.describe(name)).await?.is_some_and(|held| !held.origin.admits(&secrets)) {
        return Ok(None);
    }
    Ok(guarded(store.find(name)).await?)
}

fn pull_request(name: ImageReference, lookup: Lookup) -> PullRequest {
    let mut request = PullRequest::new(name);
    request.is_confined = lookup.is_confined;
    for Login { secret, username, password } in lookup.logins {
        let credential = RegistryCredential { username, password };
        request.secrets.insert(credential.clone(), secret);
        request.credentials.push(credential);
    }
    request
}

/// Collects a stream's input until it ends.
struct Collector {
    bytes: Vec<u8>,
    complete: Option<oneshot::Sender<Vec<u8>>>,
}

#[async_trait::async_trait]
impl StreamSender for Collector {
    async fn send(&mut self, input: StreamInput) {
        match input {
            StreamInput::Data(bytes) if self.bytes.len() + bytes.len() <= MAX_INPUT_BYTES => {
                self.bytes.extend_from_slice(&bytes);
            }
            StreamInput::Data(_) => self.complete = None,
            StreamInput::End => {
                if let Some(complete) = self.complete.take() {
                    let _unless_the_server_has_left = complete.send(std::mem::take(&mut self.bytes));
                }
            }
            StreamInput::Resize(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_agent::{PublishedImage, SimulatedImages};
    use serde_json::json;
    use steersman_domain::testing::ManualClock;

    #[tokio::test]
    async fn a_private_image_is_described_only_to_the_namespace_with_its_credentials() {
        let store = SimulatedImages::new(Arc::new(ManualClock::default()));
        let credential = Some(RegistryCredential { username: "ada".into(), password: "secret".into() });
        let image = PublishedImage { credential, volumes: vec!["/data".into()], ..PublishedImage::default() };
        store.publish("db:1".parse().unwrap(), image);
        let volumes = async |namespace: &str, password: &str, pull: LookupPull| {
            let secret = format!("{namespace}/registry").into();
            let logins = vec![Login { secret, username: "ada".into(), password: password.into() }];
            let lookup = Lookup { namespace: namespace.into(), image: "db:1".into(), pull, is_confined: false, logins };
            let found = look_up(&store, json!(lookup).to_string().as_bytes()).await;
            found.map(|found| found.map(|found| found.details.volumes.join(" ")))
        };
        assert_eq!(volumes("shop", "secret", LookupPull::Never).await, Ok(None));
        assert_eq!(volumes("shop", "secret", LookupPull::Missing).await, Ok(Some("/data".to_owned())));
        assert_eq!(volumes("shop", "secret", LookupPull::Missing).await, Ok(Some("/data".to_owned())));
        assert_eq!(store.pulls(), 1);
        assert_eq!(volumes("shop", "secret", LookupPull::Always).await, Ok(Some("/data".to_owned())));
        assert_eq!(store.pulls(), 2);
        assert!(volumes("other", "guess", LookupPull::Missing).await.is_err());
    }
}
