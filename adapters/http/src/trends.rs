//! Connects the service to `steersman_trends`, which records the history of workload metrics.

use crate::node::request_counts::RequestCounts;
use crate::service::ApiService;
use futures_util::future::BoxFuture;
use std::path::PathBuf;
use steersman_application::trends::Reading;
use steersman_trends::Gateways;
use tokio::task::spawn_blocking;

/// The gateways that report to this server or to one of its peers.
struct AllGateways(ApiService);

#[async_trait::async_trait]
impl Gateways for AllGateways {
    async fn readings(&self) -> Vec<Reading> {
        // The call for the metrics of the network process blocks its thread.
        let service = self.0.clone();
        let own = spawn_blocking(move || RequestCounts::of_server(&service)).await.unwrap_or_default();
        own.with_other_servers(&self.0).await.0.readings()
    }
}

/// Returns the loop that records the metrics history.
pub fn record_trends(service: ApiService, data_dir: Option<PathBuf>) -> BoxFuture<'static, ()> {
    steersman_trends::record(service.trends().clone(), service.api().clone(), Box::new(AllGateways(service)), data_dir)
}

/// Writes the metrics history to the data directory, if the server has one.
pub async fn save_trends(service: &ApiService) {
    service.trends().clone().save().await;
}
