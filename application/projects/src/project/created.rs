//! Services that `steer compose create` has set up, but that have not started yet.
//!
//! A pod starts as soon as it exists, so such a service has none: its workload has no replicas, or its Job is suspended.

use super::Project;
use super::control::turns;
use super::services::Service;
use crate::api::{ApiRequest, LAST_APPLIED, MERGE_PATCH};
use crate::errors::{Error, Result};
use serde_json::{Value, json};
use steersman_domain::Kind;

/// On a workload that `steer compose create` has set up but not started: the `replicas` from its Compose file, or `null`.
pub const CREATED: &str = "steersman.io/created";

/// Changes a workload's manifest so that it creates no pods.
pub(crate) fn hold(manifest: &mut Value) {
    manifest["metadata"]["annotations"][CREATED] = json!(manifest["spec"]["replicas"].to_string());
    if manifest["kind"] == "Job" {
        manifest["spec"]["suspend"] = json!(true);
    } else {
        manifest["spec"]["replicas"] = json!(0);
    }
}

/// Reverses [`hold`].
fn release(manifest: &mut Value) -> Option<()> {
    let recorded = manifest.pointer_mut("/metadata/annotations")?.as_object_mut()?.remove(CREATED)?;
    let spec = manifest.get_mut("spec")?.as_object_mut()?;
    spec.remove("suspend");
    spec.remove("replicas");
    if let Ok(replicas) = recorded.as_str()?.parse::<i32>() {
        spec.insert("replicas".to_owned(), replicas.into());
    }
    Some(())
}

impl Service {
    /// Returns whether `create` has set up the service, and nothing has started it yet.
    pub fn is_only_created(&self) -> bool {
        self.annotation(CREATED).is_some()
    }
}

impl Project {
    /// Lets the services that were only created start their pods.
    pub async fn start_created(&self, services: &[&Service]) -> Result<()> {
        // Nothing waits for a workload without replicas, so dependencies get theirs first.
        for service in turns(services).into_iter().rev().flatten().filter(|service| service.is_only_created()) {
            let manifest = released_manifest(service);
            let manifest =
                manifest.ok_or_else(|| Error::Refused(format!("only `steer compose up` can start {}", service.key)))?;
            let spec = match service.kind {
                Kind::Job => json!({"suspend": false}),
                _ => json!({"replicas": manifest["spec"]["replicas"].as_i64().unwrap_or(1)}),
            };
            let annotations = json!({CREATED: null, LAST_APPLIED: format!("{manifest}\n")});
            let patch = json!({"metadata": {"uid": service.metadata.uid, "annotations": annotations}, "spec": spec});
            self.api.json(ApiRequest::patch(self.workload_path(service), MERGE_PATCH, &patch).idempotent()).await?;
        }
        Ok(())
    }
}

fn released_manifest(service: &Service) -> Option<Value> {
    let mut manifest = serde_json::from_str(service.annotation(LAST_APPLIED)?).ok()?;
    release(&mut manifest)?;
    Some(manifest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_started_service_has_the_manifest_that_up_would_have_applied() {
        for (kind, spec) in [("Job", json!({})), ("Deployment", json!({})), ("StatefulSet", json!({"replicas": 3}))] {
            let written = json!({"kind": kind, "metadata": {"annotations": {}}, "spec": spec});
            let mut manifest = written.clone();
            hold(&mut manifest);
            assert!(manifest["spec"]["replicas"] == 0 || manifest["spec"]["suspend"] == true);
            release(&mut manifest).unwrap();
            assert_eq!(manifest, written);
        }
    }
}
