//! Keeps a development project's containers stopped after the cluster restarts, as Docker does for services without
//! `restart`.
//!
//! A project that `steer compose` creates has [`STOPS_WITH_NODE`] on its workloads, and the client copies it to their
//! running pods. It cannot be in the pod template, because removing it from there would replace the containers. An apply
//! or a release removes it, since a server's services must come back after a reboot.

use super::Project;
use super::services::{Service, is_running};
use crate::api::{ApiRequest, MERGE_PATCH};
use crate::errors::Result;
use serde_json::json;
use steersman_domain::Pod;
use steersman_domain::compose::{RESTART, STOPS_WITH_NODE, keeps_containers, stops_with_node};

fn lacks_mark(pod: &Pod) -> bool {
    let never_restarts = pod.metadata.annotations.get(RESTART).is_some_and(|policy| policy == "no");
    never_restarts && keeps_containers(pod) && is_running(pod) && !stops_with_node(pod)
}

impl Service {
    pub(crate) fn stops_with_node(&self) -> bool {
        self.annotation(STOPS_WITH_NODE).is_some()
    }
}

impl Project {
    /// Marks the running pods that should stay stopped after their node restarts.
    pub(super) async fn mark_node_stops(&self, services: &[&Service]) -> Result<()> {
        let pods = services.iter().filter(|service| service.stops_with_node()).flat_map(|service| &service.pods);
        for pod in pods.filter(|pod| lacks_mark(pod)) {
            match self.annotate(pod, STOPS_WITH_NODE, Some("true")).await {
                // A user who may not change pods could not start a stopped one either.
                Err(error) if error.has_status(403) => {}
                result => result?,
            }
        }
        Ok(())
    }

    /// Makes these services start again whenever their node does.
    pub(crate) async fn clear_node_stops(&self, services: &[Service]) -> Result<()> {
        for service in services {
            if service.stops_with_node() {
                let patch = json!({"metadata": {"annotations": {STOPS_WITH_NODE: null}}});
                self.api.find(ApiRequest::patch(self.workload_path(service), MERGE_PATCH, &patch).idempotent()).await?;
            }
            for pod in service.all_pods().filter(|pod| stops_with_node(pod)) {
                self.annotate(pod, STOPS_WITH_NODE, None).await?;
            }
        }
        Ok(())
    }
}
