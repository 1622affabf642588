//! The servers of a Raft cluster, and whether each one keeps up with the leader.

use crate::api::{ApiClient, ApiRequest};
use crate::errors::Result;
use serde::Deserialize;
use steersman_domain::views::{Verbatim, decode, if_valid};

/// The endpoint that lists the members of a Raft cluster.
pub const SERVERS: &str = "/apis/steersman.io/v1/servers";

/// Maximum lag in log entries at which a server counts towards fault tolerance.
const MAX_LAG: u64 = 1000;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Group {
    pub term: Verbatim,
    pub servers: Vec<Server>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Server {
    pub name: String,
    pub role: String,
    #[serde(deserialize_with = "if_valid")]
    pub address: Option<String>,
    #[serde(deserialize_with = "if_valid")]
    pub behind: Option<u64>,
    #[serde(deserialize_with = "if_valid")]
    pub heard_seconds: Option<f64>,
    #[serde(deserialize_with = "if_valid")]
    pub message: Option<String>,
}

impl Group {
    /// Asks the cluster for its servers.
    ///
    /// # Errors
    /// When the cluster does not use Raft, or cannot be reached.
    pub async fn fetch(api: &ApiClient) -> Result<Self> {
        Ok(decode(&api.json(ApiRequest::get(SERVERS)).await?))
    }
}

impl Server {
    /// Returns why the server does not count towards fault tolerance, or `None` if it follows the leader.
    pub fn problem(&self) -> Option<String> {
        let name = &self.name;
        if let Some(message) = &self.message {
            return Some(format!("{name}: {message}"));
        }
        if self.role == "leader" {
            return None;
        }
        if self.heard_seconds.is_none_or(|heartbeat_age| heartbeat_age > 3.0) {
            return Some(format!("{name}: unreachable"));
        }
        match self.behind {
            Some(behind) if behind < MAX_LAG => None,
            Some(behind) => Some(format!("{name}: {behind} log entries behind")),
            None => Some(format!("{name}: replication lag unknown")),
        }
    }
}
