//! The end of a host's function pods: stop taking workers, let the pods of Jobs finish, and hand the rest to other hosts.

use super::FunctionOffers;
use crate::node_agent::core::PodView;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, DeleteOptions, Write, WriteOptions};
use steersman_application::pod::Observation;
use steersman_domain::jobs::{is_job_pod, needs_offer};
use steersman_domain::{Pod, Resource as _};

/// How long a stopping node waits for the API, once to withdraw its labels and once to hand over its pods. After that,
/// the cluster finds out through the node's missing heartbeats.
const API_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the scheduler may keep assigning pods based on the labels it saw before they were withdrawn.
const SCHEDULER_LAG: Duration = Duration::from_millis(50);

/// How often a stopping node checks whether its workers' pods are gone.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns whether a drain waits for this pod. Jobs that run in containers or processes are stopped as usual.
fn is_unfinished_work(view: &PodView) -> bool {
    let is_function_job = is_job_pod(&view.pod) && view.handler == Some("task");
    !view.status.phase.is_terminal() && (is_function_job || needs_offer(&view.pod))
}

fn delete(pod: &Pod, grace_period_seconds: Option<i64>) -> Write {
    let options = DeleteOptions { uid: Some(pod.metadata.uid.clone()), grace_period_seconds, ..Default::default() };
    Write::Delete(pod.key(), options)
}

fn options() -> WriteOptions {
    WriteOptions { field_manager: "node-agent".into(), ..WriteOptions::default() }
}

impl FunctionOffers {
    async fn within(&self, timeout: Duration, work: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = work => {}
            () = self.core.clock.sleep(timeout) => {}
        }
    }

    /// Waits for the host to request a drain, and carries it out. Work that is still running at the deadline is killed.
    /// The agent must keep following its pods in the meantime, so that jobs can still be cancelled.
    pub(in crate::node_agent) async fn drained(&self) {
        let Some(mut requests) = self.host.drain.clone() else { return pending().await };
        let request = requests.wait_for(Option::is_some).await.map(|deadline| *deadline);
        let Ok(Some(deadline)) = request else { return pending().await };
        self.within(deadline, self.finish_work()).await;
        for view in self.core.registry.views().iter().filter(|view| is_unfinished_work(view)) {
            if let Some(inbox) = self.core.registry.inbox(&view.pod.metadata.uid) {
                inbox.push(Observation::StopRequested { grace: Duration::ZERO });
            }
        }
    }

    async fn finish_work(&self) {
        let registry = &self.core.registry;
        self.withdraw().await;
        // Workers never finish by themselves. Deleting their pods signals them, and starts replacements on other hosts.
        let views = registry.views();
        let workers = views.iter().filter(|view| is_unfinished_work(view) && !is_job_pod(&view.pod));
        let deletions: Vec<Write> = workers.map(|view| delete(&view.pod, None)).collect();
        if !deletions.is_empty() {
            self.core.client.write(deletions, &options()).await;
        }
        loop {
            let changed = registry.changed();
            if !registry.views().iter().any(is_unfinished_work) {
                return;
            }
            changed.await;
        }
    }

    /// Removes the node's function labels, and waits until no more pods are expected. Repeated calls return immediately.
    pub(in crate::node_agent) async fn withdraw(&self) {
        if self.is_withdrawn.send_replace(true) || !self.has_functions() {
            return;
        }
        let mut advertised = self.advertised.subscribe();
        self.within(API_TIMEOUT, async { drop(advertised.wait_for(|names| names.is_empty()).await) }).await;
        self.core.clock.sleep(SCHEDULER_LAG).await;
    }

    /// Deletes the worker pods that would otherwise wait for this node to return. Call it only once every pod
    /// has stopped and its status is written.
    pub(in crate::node_agent) async fn hand_over(&self) {
        if !self.has_functions() {
            return;
        }
        let settled = async {
            while !self.hand_over_once().await.unwrap_or(false) {
                self.core.clock.sleep(POLL_INTERVAL).await;
            }
        };
        self.within(API_TIMEOUT, settled).await;
    }

    /// Returns whether there was nothing left to do.
    async fn hand_over_once(&self) -> Result<bool, ApiError> {
        let page = self.core.client.list(&self.core.pod_selection()).await?;
        let pods = page.items.iter().filter_map(|stored| stored.typed::<Pod>());
        let open: Vec<&Arc<Pod>> = pods.filter(|pod| needs_offer(pod) && !pod.is_terminal()).collect();
        let deletions: Vec<Write> = open.iter().map(|pod| delete(pod, Some(0))).collect();
        if !deletions.is_empty() {
            self.core.client.write(deletions, &options()).await;
        }
        Ok(open.is_empty())
    }
}
