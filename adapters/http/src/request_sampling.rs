//! Collects the gateways' request counts from this server and the other servers.

use crate::node::request_counts::RequestCounts;
use crate::service::ApiService;
use futures_util::future::{BoxFuture, join_all};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_domain::Str;

/// The interval of the samples while a release is in progress.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

impl RequestCounts {
    /// Returns the counts of the gateways of a server and of its agents.
    pub(crate) fn of_server(service: &ApiService) -> Self {
        Self::read(&service.config().meters, service.node_metrics(), service.api().clock().monotonic())
    }

    /// Returns the counts of all gateways, and the servers that have not responded in time.
    pub(crate) async fn of_cluster(service: &ApiService) -> (Self, Vec<Str>) {
        Self::of_server(service).with_other_servers(service).await
    }

    /// Adds the counts of the other servers, and returns those that have not responded in time.
    pub(crate) async fn with_other_servers(self, service: &ApiService) -> (Self, Vec<Str>) {
        let mut counts = self;
        let mut silent = Vec::new();
        let Some(peers) = &service.config().peers else { return (counts, silent) };
        let others = peers.all_others().await;
        let asked = others.iter().map(|(_, client)| async move { client.as_ref().ok()?.request_counts().await });
        for ((server, _), response) in others.iter().zip(join_all(asked).await) {
            match response {
                Some(of_server) => counts.merge(of_server),
                None => silent.push(server.clone()),
            }
        }
        (counts, silent)
    }
}

/// Returns the loop that gives the counts of all gateways to the controller of releases, while it asks for them.
pub fn sample_requests(service: ApiService, board: Arc<ApiBoard>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            if board.requests().take_demand() {
                let (counts, silent) = RequestCounts::of_cluster(&service).await;
                board.requests().put(counts.into_sample(!silent.is_empty()));
            }
            service.api().clock().sleep(SAMPLE_INTERVAL).await;
        }
    })
}
