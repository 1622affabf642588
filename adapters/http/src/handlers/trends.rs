//! `/apis/steersman.io/v1/trends`: the past of the workloads of a `namespace`, or of all, with any `name`. It covers
//! some `seconds`, in at most so many `steps`. The user must be allowed to list the pods.

use crate::call::Call;
use crate::service::ApiService;
use crate::wire::body::Body;
use http::{Response, StatusCode};
use serde_json::json;
use std::ops::RangeInclusive;
use std::time::Duration;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::reader::ServerReader;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_application::trends::{Query, Trend, Trends, WEEK};
use steersman_domain::{Key, Kind};
use steersman_trends::namespaces;

const DEFAULT_SECONDS: u64 = 24 * 3600;
const DEFAULT_STEPS: u64 = 96;
/// The hours of a week. No span has more buckets.
const MAX_STEPS: u64 = 7 * 24;

async fn read(service: &ApiService, query: &Query) -> Result<Trends, ApiError> {
    let namespaces = namespaces(service.api()).await?;
    Ok(service.trends().history().trends(query, &namespaces, service.api().now()))
}

/// Returns the week of a workload for a diagnosis, as far as its reader may see it.
pub(crate) async fn trend_of(service: &ApiService, reader: &ServerReader, workload: &Key) -> Option<Trend> {
    if reader.at.is_some() {
        return None;
    }
    reader.may("list", &Key::new(Kind::Pod, &workload.namespace, ""), "").await.ok()?;
    read(service, &Query::of_workload(workload)).await.ok()?.into_workload(workload)
}

impl Call<'_> {
    pub(crate) async fn trends(self) -> Result<Response<Body>, Failure> {
        let namespace = self.query.get("namespace");
        let attributes = Attributes { verb: "list", resource: "pods", namespace, ..Attributes::default() };
        if let Decision::Denied(reason) = self.server().decide(self.user, &attributes).await? {
            return Err(self.user.forbidden(&attributes, &reason));
        }
        if self.service.mirrored().is_some() {
            return Err(Failure::not_supported("a mirror does not record workload history"));
        }
        let seconds = self.number_within("seconds", 1..=WEEK.as_secs())?.unwrap_or(DEFAULT_SECONDS);
        let steps = self.number_within("steps", 1..=MAX_STEPS)?.unwrap_or(DEFAULT_STEPS);
        let query = Query {
            namespace: namespace.into(),
            name: self.query.get("name").into(),
            span: Duration::from_secs(seconds),
            steps: u32::try_from(steps).unwrap_or(u32::MAX),
        };
        let trends = read(self.service, &query).await?;
        Ok(self.json(StatusCode::OK, &json!(trends)))
    }

    fn number_within(&self, name: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, Failure> {
        let Some(number) = self.query.number(name)? else { return Ok(None) };
        match u64::try_from(number) {
            Ok(number) if range.contains(&number) => Ok(Some(number)),
            _ => Err(Failure::invalid_parameter(name, format!("must be from {} to {}", range.start(), range.end()))),
        }
    }
}
