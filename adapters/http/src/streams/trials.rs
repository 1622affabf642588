//! Asks a node for trials, through whichever server its agent is connected to.

use crate::service::ApiService;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::network::trial::{Outcome, TrialRequest, extra_time};
use steersman_domain::Str;
use steersman_domain::ports::StreamOutput;
use steersman_driver::api::node_request::NodeRequest;

/// The wait for a node: about twice what its slowest connection takes.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the outcomes of trials, or the reason why the node ran none.
pub(crate) async fn ask(service: &ApiService, node: &Str, request: TrialRequest) -> Result<Vec<Outcome>, String> {
    send(service, node, request).await.map_err(|error| reason(node, error))
}

/// Works like [`ask`], with an error that tells a refusal from an outage.
pub(crate) async fn send(service: &ApiService, node: &Str, request: TrialRequest) -> Result<Vec<Outcome>, ApiError> {
    let limit = TIMEOUT + extra_time(&request.trials);
    let outcomes = tokio::time::timeout(limit, outcomes(service, node, request)).await;
    outcomes.unwrap_or_else(|_| Err(ApiError::Unavailable(format!("node {node} did not respond"))))
}

async fn outcomes(service: &ApiService, node: &str, request: TrialRequest) -> Result<Vec<Outcome>, ApiError> {
    let mut stream = service.api().dial(node, &NodeRequest::Trials(request)).await?;
    // The outcomes are far smaller than one frame.
    let outcomes = match stream.output.next().await {
        Ok(StreamOutput::Data(json)) => serde_json::from_slice(&json).ok(),
        _ => None,
    };
    outcomes.ok_or_else(|| ApiError::Unavailable("the node sent an unreadable response".into()))
}

pub(crate) fn reason(node: &str, error: ApiError) -> String {
    match error {
        ApiError::NotSupported(_) => format!("node {node} does not support these connection tests: update steer on it"),
        ApiError::BadRequest(message) | ApiError::Unavailable(message) => message,
        other => other.to_string(),
    }
}
