//! Finds the services whose pods the cluster rejects. Their workloads are accepted, and would retry forever.

use super::Project;
use super::services::Service;
use crate::api::{ApiClient, ApiRequest, path_of};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_domain::Kind;

/// The time after which a service without a pod is checked. Most have their pods by then, and need no extra request.
const DELAY: Duration = Duration::from_secs(1);
const VIOLATION: &str = "violates PodSecurity";

/// Checks each service once, with a dry run of its pod. An Event could be from before the user fixed the problem.
pub(super) struct AdmissionCheck {
    due: Duration,
    checked: BTreeSet<String>,
}

impl AdmissionCheck {
    pub(super) fn new(project: &Project) -> Self {
        AdmissionCheck { due: project.api.host.monotonic() + DELAY, checked: BTreeSet::new() }
    }

    /// Returns a service that Pod Security rejects, and the server's reason.
    pub(super) async fn rejected<'a>(
        &mut self,
        project: &Project,
        pending: &[&'a Service],
    ) -> Option<(&'a Service, String)> {
        if project.api.host.monotonic() < self.due {
            return None;
        }
        for service in pending.iter().filter(|service| service.pods.is_empty()) {
            if self.checked.insert(service.name().to_owned())
                && let Some(violation) = violation(&project.api, &project.namespace, json!(service.template)).await
            {
                return Some((service, violation));
            }
        }
        None
    }
}

/// Returns how a pod template violates its namespace's Pod Security level, if it does.
pub(crate) async fn violation(api: &ApiClient, namespace: &str, mut template: Value) -> Option<String> {
    template["metadata"]["generateName"] = json!("pod-security-check-");
    let request = ApiRequest::post(path_of(Kind::Pod, Some(namespace)), &template).query("dryRun", "All");
    let error = api.json(request).await.err().filter(|error| error.has_status(403))?.to_string();
    error.split_once(VIOLATION).map(|(_, details)| format!("{VIOLATION}{details}"))
}
