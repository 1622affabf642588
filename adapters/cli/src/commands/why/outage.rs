//! The last state of a cluster that is away, from its mirror.

use crate::client::{Api, ApiRequest};
use crate::out;
use serde::Deserialize;
use std::time::Duration;
use steersman_domain::Time;
use steersman_projects::api::REVISIONS;
use steersman_projects::diagnosis::ApiReader;

/// The wait for a cluster whose mirror could respond in its place.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Revisions {
    newest: Point,
    source_lost_since: Option<Time>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Point {
    resource_version: String,
}

/// Returns whether a cluster serves no objects. A cluster that refuses this user is not away.
pub(super) async fn is_away(cluster: &Api) -> bool {
    // Unlike `/version`, this needs the store.
    match tokio::time::timeout(TIMEOUT, cluster.json(ApiRequest::get("/api/v1/namespaces/default"))).await {
        Ok(Ok(_)) => false,
        Ok(Err(error)) => error.status().is_none_or(|status| status.code >= 500),
        Err(_) => true,
    }
}

/// Returns a reader of the last state. It asks for no logs, and its ages end with the last contact.
pub(super) async fn last_state(mirror: &Api) -> anyhow::Result<ApiReader<'_>> {
    out::eprintln("note: the cluster is not responding; showing the last mirrored state, without logs");
    let revisions: Revisions = serde_json::from_value(mirror.json(ApiRequest::get(REVISIONS)).await?)?;
    let mut reader = ApiReader::new(mirror, mirror);
    reader.revision = revisions.newest.resource_version;
    reader.now = revisions.source_lost_since.unwrap_or(reader.now);
    Ok(reader)
}
