//! The troubles of the servers themselves, which no object shows.

use crate::client::{Api, ApiRequest};
use crate::servers::SERVERS;
use serde::Deserialize;
use std::time::Duration;
use steersman_diagnosis::{Finding, server_not_live, server_trouble};

/// The wait for each response. For the list, the server asks all others.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
struct ServerList {
    servers: Vec<Server>,
}

#[derive(Deserialize)]
struct Server {
    name: String,
    #[serde(default)]
    message: String,
}

/// Returns the findings about servers. Only the server that this client uses is asked whether it is live.
pub(super) async fn findings(api: &Api) -> Vec<Finding> {
    let problems = tokio::time::timeout(TIMEOUT, api.liveness_problems()).await.unwrap_or_default();
    let address = api.server().trim_start_matches("https://");
    let mut findings = Vec::from_iter(problems.map(|problems| server_not_live(address, &problems)));
    findings.extend(store_troubles(api).await);
    findings
}

/// Returns the troubles in the list of servers. Kubernetes and stores without Raft have no such list, and
/// most users may not read it.
async fn store_troubles(api: &Api) -> Vec<Finding> {
    let Ok(Ok(list)) = tokio::time::timeout(TIMEOUT, api.json(ApiRequest::get(SERVERS))).await else {
        return Vec::new();
    };
    let servers = serde_json::from_value::<ServerList>(list).map(|list| list.servers).unwrap_or_default();
    servers.iter().filter_map(|server| server_trouble(&server.name, &server.message)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::testing::{plain_client, serve, test_response};

    async fn causes(livez: &'static str) -> Vec<String> {
        let (address, _) = serve(move |_, path| match path {
            "/livez" => test_response(503, livez),
            _ => test_response(404, ""),
        })
        .await;
        findings(&plain_client(address)).await.into_iter().map(|finding| finding.cause).collect()
    }

    #[tokio::test]
    async fn a_server_that_is_not_live_is_a_finding() {
        assert_eq!(
            causes("not live: the store does not respond").await,
            ["the server is not live: the store does not respond"]
        );
        assert!(causes("no healthy upstream").await.is_empty(), "a proxy in front of the server has responded");
    }
}
