//! Samples the cluster into the metrics history, and saves the history to a file on this server (ADR 0066).
//!
//! Every server records the whole cluster independently. Nothing is written to the store, and a new leader already has
//! the history.

use crate::node::request_counts::RequestCounts;
use crate::service::ApiService;
use futures_util::future::BoxFuture;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Selection};
use steersman_application::gateway::all_entries;
use steersman_diagnosis::trends::{ClusterSample, KINDS};
use steersman_domain::ports::Scope;
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Kind, Lease, Stored, Str, Uid};
use steersman_driver::api::PageQuery;
use steersman_driver::node_agent::LEASE_NAMESPACE;
use tokio::task::spawn_blocking;

/// The time between two samples of the gateways. It bounds how long a diagnosis takes to see that errors have stopped.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between workload samples grows by one `SAMPLE_INTERVAL` for this many objects. Its upper limit ensures
/// that every minute gets a sample.
const OBJECTS_PER_SAMPLE: usize = 1000;
const MAX_WORKLOAD_INTERVAL: Duration = Duration::from_secs(50);
/// Maximum age of a node's usage report. It allows for clock skew.
const MAX_USAGE_AGE: Duration = Duration::from_secs(300);
/// The interval between saves. It grows by the same amount for every `RECORDS_PER_SAVE` records, up to 11 minutes.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
const RECORDS_PER_SAVE: usize = 300;

/// Writes the metrics history to the data directory, if the server has one.
#[doc(hidden)]
pub async fn save_trends(service: &ApiService) {
    let recorder = service.trends().clone();
    if recorder.is_kept()
        && let Ok(Err(error)) = spawn_blocking(move || recorder.write()).await
    {
        tracing::warn!(%error, "failed to save workload history; keeping it in memory");
    }
}

/// Lists objects from this server's cache, without contacting the leader.
async fn list(service: &ApiService, selection: &Selection) -> Result<Vec<Arc<Stored>>, ApiError> {
    Ok(service.api().list_page(selection, &PageQuery { cached: true, ..PageQuery::default() }).await?.items)
}

fn all_of(scope: Scope) -> Selection {
    Selection { scope, ..Selection::default() }
}

/// Returns the UIDs of all namespaces.
pub(crate) async fn namespaces(service: &ApiService) -> Result<BTreeMap<Str, Uid>, ApiError> {
    let all = list(service, &all_of(Scope::kind(Kind::Namespace))).await?;
    Ok(all.iter().map(|stored| (stored.key.name.clone(), stored.object.meta().uid.clone())).collect())
}

async fn sample_gateways(service: &ApiService) -> Result<(), ApiError> {
    let namespaces = namespaces(service).await?;
    let mut readings = Vec::new();
    if !list(service, &all_entries()).await?.is_empty() {
        // The call for the metrics of the network process blocks its thread.
        let server = service.clone();
        let own = spawn_blocking(move || RequestCounts::of_server(&server)).await.unwrap_or_default();
        readings = own.with_other_servers(service).await.0.readings();
    }
    let now = service.api().now();
    let mut history = service.trends().history();
    history.begin_sample(now, &namespaces);
    history.add_readings(now, &readings);
    Ok(())
}

/// Records a workload sample that covers `elapsed`. Returns the time until the next one.
async fn sample_workloads(service: &ApiService, elapsed: Duration) -> Result<Duration, ApiError> {
    let mut stored = Vec::new();
    for kind in KINDS {
        stored.extend(list(service, &all_of(Scope::kind(kind))).await?);
    }
    let leases = list(service, &all_of(Scope::namespaced(Kind::Lease, LEASE_NAMESPACE))).await?;
    let samples = u32::try_from(stored.len() / OBJECTS_PER_SAMPLE).unwrap_or(u32::MAX);
    let now = service.api().now();
    let recorder = service.trends().clone();
    let count = move || {
        let mut usages: Vec<_> = leases.iter().filter_map(|lease| NodeUsage::of(lease.typed::<Lease>()?)).collect();
        // A lost node leaves its last measurement behind.
        usages.retain(|usage| now.since(usage.at.0) < MAX_USAGE_AGE);
        let sample = ClusterSample::of(&Vec::from_iter(stored.iter().map(|stored| &stored.object)), &usages);
        let seconds = elapsed.min(MAX_WORKLOAD_INTERVAL * 2).as_secs_f32().round() as u32;
        recorder.history().add_sample(now, &sample, seconds.max(1));
    };
    let _stopped = spawn_blocking(count).await;
    Ok(SAMPLE_INTERVAL.saturating_mul(samples).min(MAX_WORKLOAD_INTERVAL))
}

/// Returns the loop that records the metrics history.
#[doc(hidden)]
pub fn record_trends(service: ApiService, data_dir: Option<PathBuf>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        if let Some(data_dir) = data_dir {
            let recorder = service.trends().clone();
            let _stopped = spawn_blocking(move || recorder.load(&data_dir)).await;
        }
        let clock = service.api().clock().clone();
        let mut counted = clock.monotonic();
        let mut saved = counted;
        let mut workload_interval = Duration::ZERO;
        loop {
            clock.sleep(SAMPLE_INTERVAL).await;
            let now = clock.monotonic();
            // A failed list leaves a gap.
            if sample_gateways(&service).await.is_ok() && now - counted >= workload_interval {
                workload_interval = sample_workloads(&service, now - counted).await.unwrap_or(workload_interval);
                counted = now;
            }
            let saves = 1 + service.trends().history().size() / RECORDS_PER_SAVE;
            if now - saved >= SAVE_INTERVAL.saturating_mul(u32::try_from(saves).unwrap_or(u32::MAX)) {
                save_trends(&service).await;
                saved = now;
            }
        }
    })
}
