//! The result of an apply, without the write. A release consists of such results.

use super::ApplyOptions;
use super::applier::{AppliedObject, Applier, Effect, with_last_applied};
use crate::api::{ApiClient, ApiRequest, Discovery, path_of};
use crate::errors::Result;
use crate::manifest::last_applied;
use crate::typed;
use serde_json::Value;
use steersman_domain::{Job, Kind, names};

/// Applies objects to one namespace as dry runs, so that the server merges, authorizes and admits them as this user's.
pub(crate) struct DryRun<'a>(Applier<'a>);

impl<'a> DryRun<'a> {
    pub(crate) fn new(api: &'a ApiClient, discovery: &'a Discovery, namespace: &'a str) -> Self {
        let options = ApplyOptions { dry_run: true, ..ApplyOptions::QUIET };
        DryRun(Applier { api, discovery, namespace: Some(namespace), options })
    }

    /// Returns an object as an apply would leave it.
    pub(crate) async fn of_object(&self, manifest: &Value) -> Result<AppliedObject> {
        self.0.write(manifest).await
    }

    /// Returns a new object as its manifest has it, without asking the server.
    pub(crate) fn unchecked(manifest: &Value) -> AppliedObject {
        AppliedObject { effect: Effect::Created, object: manifest.clone(), earlier: Value::Null, line: String::new() }
    }

    /// Returns a Job as it would be created. The server checks it under another name, since a Job is replaced and
    /// cannot be patched.
    pub(crate) async fn of_job(&self, manifest: &Value) -> Result<AppliedObject> {
        let name = typed::metadata(manifest).name;
        let path = format!("{}/{name}", path_of(Kind::Job, self.0.namespace));
        let Some(live) = self.0.api.find(ApiRequest::get(path)).await? else {
            return Ok(AppliedObject { object: with_last_applied(manifest)?, ..self.0.write(manifest).await? });
        };
        let mut renamed = manifest.clone();
        renamed["metadata"]["name"] = names::generated(&format!("{name}-"), "check").into();
        let checked = self.0.write(&renamed).await?;
        let has_failed = typed::resource::<Job>(&live).finished().is_some_and(|end| end.kind == "Failed");
        let stays = !has_failed && last_applied(&live).get("spec") == manifest.get("spec");
        let effect = if stays { Effect::Unchanged } else { Effect::Created };
        Ok(AppliedObject { effect, object: with_last_applied(manifest)?, ..checked })
    }
}
