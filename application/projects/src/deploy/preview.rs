//! A preview: the same files in a namespace of their own, without anything that the project's release would share.

mod adapt;
mod live_hosts;
mod live_secrets;

use crate::api::{ApiClient, ApiRequest, MERGE_PATCH};
use crate::errors::{Error, Result, WithContext as _};
use crate::files::Document;
use crate::host::Host;
use crate::releases::history::collection;
use crate::sources::Sources;
use serde::Deserialize;
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;
use steersman_application::releases::{API_VERSION, PREVIEW, PreviewSpec, PreviewStatus, preview_namespace};
use steersman_domain::names;

const DEFAULT_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);
/// The time for the namespace to appear. That of an expired preview with the same name has to end first.
const NAMESPACE_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Preview {
    name: String,
    /// The namespace of the project.
    production: String,
    namespace: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WithStatus {
    status: PreviewStatus,
}

impl Preview {
    pub(super) fn new(name: &str, production: &str) -> Result<Self> {
        let namespace = preview_namespace(production, name);
        if names::label(name).is_err() || names::label(&namespace).is_err() {
            return Err(Error::Invalid(format!(
                "the preview would get the namespace {namespace:?}: use lower-case letters, digits and hyphens, and \
                 keep the namespace within 63 characters"
            )));
        }
        Ok(Preview { name: name.to_owned(), production: production.to_owned(), namespace })
    }

    /// Moves a Compose project to the preview's namespace and to networks of its own. Refuses sources that cannot be a
    /// preview, before anything is created.
    pub(super) fn separate(&self, host: &Host, sources: &mut Sources) -> Result<()> {
        if let Some(compose) = &mut sources.compose {
            // On a shared network, the preview's `db` would be an answer to the production's question for that name.
            for network in compose.project.networks.values_mut() {
                network.name = format!("{}-preview-{}", network.name, self.name);
                network.external = false;
            }
            compose.options.namespace = Some(self.namespace.clone());
            compose.translate()?;
            live_hosts::warnings(compose).iter().for_each(|warning| host.note(warning));
        }
        adapt::all(host, self, &mut sources.documents())?.iter().for_each(|note| host.note(format!("note: {note}")));
        Ok(())
    }

    /// Fails if the sources have secret values of the live project, unless they come from one of the `shared_files`.
    pub(super) async fn check_secrets(
        &self,
        api: &ApiClient,
        sources: &Sources,
        shared_files: &[PathBuf],
    ) -> Result<()> {
        Box::pin(live_secrets::check(api, &self.production, sources, shared_files)).await
    }

    /// Gives the objects the preview's namespace and host names, and no port of a host.
    pub(super) fn adapt(&self, host: &Host, documents: &mut Vec<Document>) -> Result<()> {
        adapt::all(host, self, documents).map(drop)
    }

    /// Creates or renews the Preview, and returns its namespace as soon as that is ready.
    pub(super) async fn provide(&self, api: &ApiClient, lifetime: Option<Duration>) -> Result<String> {
        let expires_at = api.host.now().truncated().after(lifetime.unwrap_or(DEFAULT_LIFETIME));
        let spec = PreviewSpec { expires_at: Some(expires_at) };
        let all = collection(&PREVIEW, &self.production);
        let path = format!("{all}/{}", self.name);
        if api.find(ApiRequest::patch(path.clone(), MERGE_PATCH, &json!({"spec": spec}))).await?.is_none() {
            let metadata = json!({"name": self.name});
            let body =
                json!({"apiVersion": API_VERSION, "kind": PREVIEW.kind.as_str(), "metadata": metadata, "spec": spec});
            match api.json(ApiRequest::post(all, &body).idempotent()).await {
                // Another deploy of this preview has just created it.
                Err(error) if error.has_status(409) => {}
                created => {
                    created.with_context(|| format!("cannot add a preview to the namespace {}", self.production))?;
                }
            }
        }
        let deadline = api.host.monotonic() + NAMESPACE_TIMEOUT;
        while api.host.monotonic() < deadline {
            let preview = api
                .find(ApiRequest::get(path.clone()))
                .await?
                .ok_or_else(|| Error::NotFound("the preview expired immediately".to_owned()))?;
            let PreviewStatus { namespace, refusal } = WithStatus::deserialize(&preview)?.status;
            if let Some(refusal) = refusal {
                api.find(ApiRequest::delete(path, &json!({}))).await?;
                return Err(Error::Refused(refusal));
            }
            if let Some(namespace) = namespace {
                api.host.show(&format!("preview {} uses the namespace {namespace} until {expires_at}", self.name));
                return Ok(namespace);
            }
            api.host.sleep(POLL_INTERVAL).await;
        }
        Err(Error::NotReady(format!(
            "the namespace {} is not ready: `steer events -n {}` may show why",
            self.namespace, self.production
        )))
    }
}
