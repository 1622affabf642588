//! The usage of a node's pods, for its lease and for its pages for monitoring. Each request for a page takes a new
//! reading, which `series` and `summary` present under the kubelet's names. What the runtimes do not measure is left out.

mod disks;
mod reading;
mod series;
mod summary;
mod usage;

use super::core::Core;
use super::volumes::ClaimReading;
use crate::api::logs::{NodePage, PageContent};
use disks::DiskScan;
use parking_lot::Mutex;
use reading::read;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::meter::MetricsSnapshot;
use steersman_domain::ports::{Meter, MetricsSource};
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Key, Pod};
use tokio::sync::watch;
pub(crate) use usage::Sampler;
pub use usage::Unmeasured;

pub(crate) struct Metrics {
    core: Arc<Core>,
    /// `None`: each runtime measures its own pods.
    source: Option<Arc<dyn MetricsSource>>,
    /// The usage within the last completed window.
    last_usage: Mutex<Option<NodeUsage>>,
    disk_scan: watch::Sender<DiskScan>,
}

impl Metrics {
    pub(crate) fn new(core: &Arc<Core>, source: Option<Arc<dyn MetricsSource>>) -> Self {
        Metrics { core: Arc::clone(core), source, last_usage: Mutex::default(), disk_scan: watch::Sender::default() }
    }

    /// Returns a page of the node. `process` has the metrics of the agent's process, and `claims` the last
    /// measurement of each claim.
    pub(crate) async fn page(
        self: &Arc<Self>,
        process: Option<&dyn Meter>,
        claims: BTreeMap<Key, ClaimReading>,
        page: NodePage,
    ) -> PageContent {
        let core = &self.core;
        let mut metrics = MetricsSnapshot::default();
        match page {
            NodePage::Agent => {
                process.into_iter().for_each(|process| process.read(&mut metrics));
                series::agent(core, &mut metrics);
                for (claim, reading) in claims {
                    series::claim(&claim, &reading.usage, &mut metrics);
                }
            }
            NodePage::Cadvisor => series::cadvisor(&core.config, &read(self, claims, true).await, &mut metrics),
            NodePage::Resource => series::resource(&read(self, claims, false).await, &mut metrics),
            NodePage::Pods => {
                let views =
                    core.registry.all().into_iter().filter_map(|(_, pod)| core.registry.view(&pod.metadata.uid));
                let pods: Vec<Pod> =
                    views.map(|view| Pod { status: (*view.status).clone(), ..Pod::clone(&view.pod) }).collect();
                return PageContent::Json(
                    json!({"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": pods}),
                );
            }
            NodePage::Summary => {
                let disks = disks::latest(self).await;
                let reading = read(self, claims, true).await;
                let summary =
                    summary::summary(&core.config, &reading, &core.headroom().await.unwrap_or_default(), &disks);
                return PageContent::Json(summary);
            }
        }
        PageContent::Metrics(metrics)
    }
}
