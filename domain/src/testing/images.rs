//! Conformance suite for [`ImageStore`].

use crate::ImageReference;
use crate::ports::{
    BlobSource, ImageAudience, ImageError, ImageOrigin, ImageStore, PullRequest, RuntimeError, StreamOutput,
    StreamReceiver,
};
use bytes::Bytes;

/// Runs all cases on an empty store. A registry must serve `present`, and must not have `missing`.
///
/// # Panics
/// Panics if a case fails.
pub async fn conformance(store: &dyn ImageStore, present: &ImageReference, missing: &ImageReference) {
    let pull = async |reference: &ImageReference| store.pull(&PullRequest::new(reference.clone()), &|_| {}).await;
    let find = async |reference: &ImageReference| store.find(reference).await.expect("the lookup succeeds");
    assert_eq!((find(present).await, store.list().await), (None, Ok(Vec::new())));
    assert_eq!(store.remove(present).await, Ok(false), "removing a missing image succeeds");

    let failed = pull(missing).await;
    assert!(matches!(failed, Err(ImageError::NotFound(_))), "{failed:?}");
    assert_eq!(find(missing).await, None, "a failed pull leaves no image");

    let image = pull(present).await.expect("the pull succeeds");
    assert_eq!((image.name.to_string(), image.is_loaded), (present.to_string(), false));
    assert!(crate::is_digest(&image.id) && crate::is_digest(&image.digest), "{image:?}");
    assert_eq!(pull(present).await.as_ref(), Ok(&image), "a pull is idempotent");
    let check = store.details(&image).await.expect("the image can be inspected").check;
    assert!(check.is_none_or(|probe| probe.exec.is_some()), "the health check of an image is a command");
    assert_eq!(store.collect_garbage().await, Ok(Vec::new()), "an image that was just used is not garbage");
    assert_eq!((find(present).await, store.list().await), (Some(image.clone()), Ok(vec![image])));

    assert_eq!(store.remove(present).await, Ok(true));
    assert_eq!((find(present).await, store.list().await), (None, Ok(Vec::new())));
    pull(present).await.expect("a removed image can be pulled again");
}

/// Runs the node-to-node copy cases on two empty stores. A registry must serve `present` to both, without credentials.
///
/// # Panics
/// Panics if a case fails.
pub async fn copy_conformance(first: &dyn ImageStore, second: &dyn ImageStore, present: &ImageReference) {
    assert_eq!(first.describe(present).await, Ok(None));
    let request = PullRequest::new(present.clone());
    let image = first.pull(&request, &|_| {}).await.expect("the pull succeeds");
    let mut held = first.describe(present).await.expect("the lookup succeeds").expect("the image is there");
    assert_eq!((&held.image, &held.origin), (&image, &ImageOrigin::pulled(ImageAudience::All)));
    held.origin.copied_from = Some("first".into());

    let refused = second.add_copy(&held, &Forged, &|_| {}).await;
    assert!(matches!(refused, Err(ImageError::Invalid(_))), "{refused:?}");
    assert_eq!(second.find(present).await, Ok(None), "content with another digest leaves no image");

    second.fetch_blobs(&held, &Holder(first), &|_| {}).await.expect("the blobs arrive");
    assert_eq!(second.find(present).await, Ok(None), "blobs alone add no name");
    assert_eq!(second.add_copy(&held, &Forged, &|_| {}).await.as_ref(), Ok(&image), "no blob is fetched twice");
    assert_eq!(second.find(present).await, Ok(Some(image)));
    assert_eq!(second.describe(present).await.as_ref(), Ok(&Some(held.clone())));

    assert_eq!(first.add_copy(&held, &Holder(second), &|_| {}).await.as_ref(), Ok(&held.image));
    second.pull(&request, &|_| {}).await.expect("the pull succeeds");
    for (store, rule) in [(first, "a copy does not replace its equal"), (second, "a pull replaces a copy")] {
        let held = store.describe(present).await.expect("the lookup succeeds").expect("the image is there");
        assert_eq!(held.origin.copied_from, None, "{rule}");
    }
}

struct Holder<'a>(&'a dyn ImageStore);

#[async_trait::async_trait]
impl BlobSource for Holder<'_> {
    async fn open(&self, digest: &str) -> Result<Box<dyn StreamReceiver>, ImageError> {
        self.0.read_blob(digest).await
    }
}

/// A node that answers every digest with an endless stream of the same bytes.
struct Forged;

#[async_trait::async_trait]
impl BlobSource for Forged {
    async fn open(&self, _: &str) -> Result<Box<dyn StreamReceiver>, ImageError> {
        Ok(Box::new(Forged))
    }
}

#[async_trait::async_trait]
impl StreamReceiver for Forged {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        Ok(StreamOutput::Data(Bytes::from_static(&[7; 4096])))
    }
}
