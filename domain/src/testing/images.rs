//! Conformance suite for [`ImageStore`].

use crate::ImageReference;
use crate::ports::{ImageError, ImageStore, PullRequest};

/// Runs all cases on an empty store. A registry must serve `present`, and must not have `missing`.
///
/// # Panics
/// When a case fails.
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
    let check = store.health_check(&image).await.expect("the image can be inspected");
    assert!(check.is_none_or(|probe| probe.exec.is_some()), "the health check of an image is a command");
    assert_eq!(store.collect_garbage().await, Ok(Vec::new()), "an image that was just used is not garbage");
    assert_eq!((find(present).await, store.list().await), (Some(image.clone()), Ok(vec![image])));

    assert_eq!(store.remove(present).await, Ok(true));
    assert_eq!((find(present).await, store.list().await), (None, Ok(Vec::new())));
    pull(present).await.expect("a removed image can be pulled again");
}
