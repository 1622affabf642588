//! Samples the workloads and the gateways into the metrics history.

use crate::recorder::Recorder;
use futures_util::future::BoxFuture;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Selection};
use steersman_application::gateway::all_entries;
use steersman_application::trends::{ClusterSample, KINDS, Reading};
use steersman_domain::ports::Scope;
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Kind, Lease, Stored, Str, Uid};
use steersman_driver::api::{Api, PageQuery};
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

/// The source of the gateways' request counters.
#[async_trait::async_trait]
pub trait Gateways: Send + Sync {
    /// Returns the current counters from the gateways on all nodes.
    async fn readings(&self) -> Vec<Reading>;
}

/// Lists objects from this server's cache, without contacting the leader.
async fn list(api: &Api, selection: &Selection) -> Result<Vec<Arc<Stored>>, ApiError> {
    Ok(api.list_page(selection, &PageQuery { cached: true, ..PageQuery::default() }).await?.items)
}

fn all_of(scope: Scope) -> Selection {
    Selection { scope, ..Selection::default() }
}

/// Returns the UIDs of all namespaces.
///
/// # Errors
/// When the namespaces cannot be listed.
pub async fn namespaces(api: &Api) -> Result<BTreeMap<Str, Uid>, ApiError> {
    let all = list(api, &all_of(Scope::kind(Kind::Namespace))).await?;
    Ok(all.iter().map(|stored| (stored.key.name.clone(), stored.object.meta().uid.clone())).collect())
}

async fn sample_gateways(recorder: &Recorder, api: &Api, gateways: &dyn Gateways) -> Result<(), ApiError> {
    let namespaces = namespaces(api).await?;
    let has_routes = !list(api, &all_entries()).await?.is_empty();
    let readings = if has_routes { gateways.readings().await } else { Vec::new() };
    let now = api.now();
    let mut history = recorder.history();
    history.begin_sample(now, &namespaces);
    history.add_readings(now, &readings);
    Ok(())
}

/// Records a workload sample that covers `elapsed`. Returns the time until the next one.
async fn sample_workloads(recorder: Arc<Recorder>, api: &Api, elapsed: Duration) -> Result<Duration, ApiError> {
    let mut stored = Vec::new();
    for kind in KINDS {
        stored.extend(list(api, &all_of(Scope::kind(kind))).await?);
    }
    let leases = list(api, &all_of(Scope::namespaced(Kind::Lease, LEASE_NAMESPACE))).await?;
    let samples = u32::try_from(stored.len() / OBJECTS_PER_SAMPLE).unwrap_or(u32::MAX);
    let now = api.now();
    let counting = spawn_blocking(move || {
        let mut usages: Vec<_> = leases.iter().filter_map(|lease| NodeUsage::of(lease.typed::<Lease>()?)).collect();
        // A lost node leaves its last measurement behind.
        usages.retain(|usage| now.since(usage.at.0) < MAX_USAGE_AGE);
        let sample = ClusterSample::of(&Vec::from_iter(stored.iter().map(|stored| &stored.object)), &usages);
        let seconds = elapsed.min(MAX_WORKLOAD_INTERVAL * 2).as_secs_f32().round() as u32;
        recorder.history().add_sample(now, &sample, seconds.max(1));
    });
    let _stopped = counting.await;
    Ok(SAMPLE_INTERVAL.saturating_mul(samples).min(MAX_WORKLOAD_INTERVAL))
}

/// Returns the loop that records the metrics history. Without a data directory, the history stays in memory.
pub fn record(
    recorder: Arc<Recorder>,
    api: Arc<Api>,
    gateways: Box<dyn Gateways>,
    data_dir: Option<PathBuf>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        if let Some(data_dir) = data_dir {
            let recorder = recorder.clone();
            let _stopped = spawn_blocking(move || recorder.load(&data_dir)).await;
        }
        let clock = api.clock().clone();
        let mut counted = clock.monotonic();
        let mut saved = counted;
        let mut workload_interval = Duration::ZERO;
        loop {
            clock.sleep(SAMPLE_INTERVAL).await;
            let now = clock.monotonic();
            // A failed list leaves a gap.
            if sample_gateways(&recorder, &api, &*gateways).await.is_ok() && now - counted >= workload_interval {
                workload_interval =
                    sample_workloads(recorder.clone(), &api, now - counted).await.unwrap_or(workload_interval);
                counted = now;
            }
            let saves = 1 + recorder.history().size() / RECORDS_PER_SAVE;
            if now - saved >= SAVE_INTERVAL.saturating_mul(u32::try_from(saves).unwrap_or(u32::MAX)) {
                recorder.clone().save().await;
                saved = now;
            }
        }
    })
}
