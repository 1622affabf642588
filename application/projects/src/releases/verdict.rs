//! The client's last check of a deploy or a rollback, after the release has succeeded in the cluster.

use crate::addresses::{Promise, verify_addresses};
use crate::api::ApiClient;
use crate::errors::{Error, Result};
use crate::files::Document;
use crate::project::published::{self, Publisher};
use steersman_application::releases::Release;

/// Fails if a host does not serve one of the release's published ports. With `checks_sites`, it also fails if visitors
/// cannot reach one of its sites. The check ends early if `interrupt` completes.
pub(crate) async fn verify_release(
    api: &ApiClient,
    release: &Release,
    documents: &[Document],
    checks_sites: bool,
    interrupt: impl Future<Output = ()>,
) -> Result<()> {
    let namespace = release.metadata.namespace.as_str();
    let began = release.metadata.creation_timestamp.unwrap_or_default();
    let promise = if checks_sites { Promise::Reachable } else { Promise::None };
    let verifying = async {
        verify_addresses(api, documents, namespace, promise).await?;
        Box::pin(published::verify(api, &Publisher::of_manifests(documents, namespace), began)).await
    };
    tokio::select! {
        biased;
        () = interrupt => Ok(()),
        verified = verifying => {
            let name = &release.metadata.name;
            verified.map_err(|error| Error::NotReady(format!("release {name} is running, but {error}")))
        }
    }
}
