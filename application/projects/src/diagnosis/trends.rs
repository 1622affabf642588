//! Reads the past of workloads from a server.

use crate::api::{ApiClient, ApiRequest, has_status};
use anyhow::anyhow;
use steersman_application::trends::{Query, Trends};

pub async fn fetch(api: &ApiClient, query: &Query) -> anyhow::Result<Trends> {
    let mut request = ApiRequest::get(Query::PATH);
    for (name, value) in query.parameters() {
        request = request.query(name, value);
    }
    match api.json(request).await {
        Ok(response) => Ok(serde_json::from_value(response)?),
        Err(error) if has_status(&error, 404) => Err(anyhow!(
            "the server does not keep workload history: Kubernetes and earlier releases of steer lack this feature"
        )),
        Err(error) => Err(error),
    }
}
