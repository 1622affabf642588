//! Reads the past of workloads from a server.

use crate::api::{ApiClient, ApiRequest};
use crate::errors::{Error, Result};
use steersman_application::trends::{Query, Trends};

pub async fn fetch(api: &ApiClient, query: &Query) -> Result<Trends> {
    let mut request = ApiRequest::get(Query::PATH);
    for (name, value) in query.parameters() {
        request = request.query(name, value);
    }
    match api.json(request).await {
        Ok(response) => Ok(serde_json::from_value(response)?),
        Err(error) if error.has_status(404) => Err(Error::Unsupported(
            "the server does not keep workload history: Kubernetes lacks this feature".to_owned(),
        )),
        Err(error) => Err(error),
    }
}
