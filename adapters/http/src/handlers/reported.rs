//! `external.metrics.k8s.io` and `custom.metrics.k8s.io`: reported external and object metrics, as
//! autoscalers read them. Clients read them here, and report values with a `POST` of `{"value":
//! "12"}` to the same path.

use crate::call::Call;
use crate::routing::path::PathParams;
use crate::routing::route::described_kind;
use crate::wire::body::Body;
use http::{Method, Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_domain::ports::Scope;
use steersman_domain::selector::Selector;
use steersman_domain::{Kind, Map, MetricReport, Quantity, ReportedValue, Series, Str};

/// The API group of external metrics, and its only version.
pub(crate) const EXTERNAL_GROUP: &str = "external.metrics.k8s.io";
pub(crate) const EXTERNAL_VERSION: &str = "v1beta1";
/// The API group of the metrics of objects, and its versions with the preferred one first.
pub(crate) const CUSTOM_GROUP: &str = "custom.metrics.k8s.io";
pub(crate) const CUSTOM_VERSIONS: &[&str] = &["v1beta2", "v1beta1"];

/// The name in a path that stands for all objects of a kind.
const ALL_NAMES: &str = "*";

/// Metric that a path addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReportedPath {
    version: &'static str,
    namespace: Str,
    /// `None` for an external metric.
    object: Option<DescribedObject>,
    metric: Str,
}

/// The object that a custom metric describes.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DescribedObject {
    /// The plural as it is written in the path, such as `deployments.apps`.
    resource: Str,
    /// Empty if the resource is unknown.
    kind: Str,
    /// A name, or [`ALL_NAMES`].
    name: Str,
}

impl ReportedPath {
    /// Returns the external metric that a path names.
    pub(crate) fn external(path: &PathParams) -> Self {
        ReportedPath {
            version: EXTERNAL_VERSION,
            namespace: path.get("namespace").into(),
            object: None,
            metric: path.get("metric").into(),
        }
    }

    /// Returns the metric of an object, of all objects of a kind, or of a namespace.
    pub(crate) fn custom(version: &'static str, path: &PathParams) -> Self {
        let object = match path.find("resource") {
            Some(resource) => DescribedObject {
                resource: resource.into(),
                kind: kind_of(resource).unwrap_or_default().into(),
                name: path.get("name").into(),
            },
            None => DescribedObject {
                resource: "namespaces".into(),
                kind: "Namespace".into(),
                name: path.get("namespace").into(),
            },
        };
        ReportedPath { version, object: Some(object), ..Self::external(path) }
    }

    fn group(&self) -> &'static str {
        if self.object.is_some() { CUSTOM_GROUP } else { EXTERNAL_GROUP }
    }

    fn list_kind(&self) -> &'static str {
        if self.object.is_some() { "MetricValueList" } else { "ExternalMetricValueList" }
    }

    /// Returns what the access rules see. An external metric is a resource, and a custom metric is a
    /// subresource of its object.
    fn attributes(&self, verb: &'static str) -> Attributes<'_> {
        let common = Attributes { verb, group: self.group(), namespace: &self.namespace, ..Attributes::default() };
        match &self.object {
            None => Attributes { resource: &self.metric, ..common },
            Some(object) => {
                Attributes { resource: &object.resource, name: &object.name, subresource: &self.metric, ..common }
            }
        }
    }
}

/// Returns the kind of a built-in resource, or of a route of the Gateway API.
fn kind_of(resource: &str) -> Option<&'static str> {
    if let Some(built_in) = described_kind(resource) {
        return Some(built_in.kind);
    }
    ["HTTPRoute", "GRPCRoute"].into_iter().find(|kind| resource.starts_with(&kind.to_lowercase()))
}

/// Request body that reports a value. The fields of responses are accepted and ignored.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ReportRequest {
    value: Value,
    #[serde(default)]
    metric_labels: Map<Str>,
    #[serde(default)]
    window_seconds: u64,
}

impl ReportRequest {
    /// Returns the value, which is a JSON string or number.
    fn quantity(&self) -> Result<Quantity, Failure> {
        let text = match &self.value {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        Quantity::parse(&text).map_err(|_| {
            Failure::invalid_parameter("value", format!("invalid quantity {text}: write for example 12, 0.5 or 3k"))
        })
    }
}

impl Call<'_> {
    /// Returns the reported values of a metric, or stores a reported value.
    pub(crate) async fn reported_metric(self, path: &ReportedPath, body: Body) -> Result<Response<Body>, Failure> {
        let is_report = matches!(*self.method, Method::POST | Method::PUT);
        let attrs = path.attributes(if is_report { "create" } else { "get" });
        if let Decision::Denied(reason) = self.server().decide(self.user, &attrs).await? {
            return Err(self.user.forbidden(&attrs, &reason));
        }
        let body = body.read().await?;
        // The leader stores them, since its autoscalers use them.
        if let Some(response) = self.forward_to_leader(body.clone()).await? {
            return Ok(response);
        }
        if is_report {
            self.store_report(path, &body).await?;
        }
        let items = match &path.object {
            None => self.external_values(path)?,
            Some(object) if object.name == ALL_NAMES => self.values_of_kind(path, &object.kind).await?,
            Some(object) => self.values_of_object(path, object)?,
        };
        let code = if is_report { StatusCode::CREATED } else { StatusCode::OK };
        let kind = path.list_kind();
        let api_version = format!("{}/{}", path.group(), path.version);
        Ok(self.json(code, &json!({"kind": kind, "apiVersion": api_version, "metadata": {}, "items": items})))
    }

    async fn store_report(&self, path: &ReportedPath, bytes: &[u8]) -> Result<(), Failure> {
        let hint = "send {\"value\": \"12\"}, optionally with metricLabels and windowSeconds";
        let request: ReportRequest = serde_json::from_slice(bytes)
            .map_err(|error| Failure::bad_request(format!("invalid metric report: {error}: {hint}")))?;
        let value = request.quantity()?;
        let about = match &path.object {
            Some(object) if object.name == ALL_NAMES => {
                let message =
                    "a value must be reported for a single object: replace * in the path with the object's name";
                return Err(Failure::bad_request(message));
            }
            Some(object) => Some((object.kind.clone(), object.name.clone())),
            None => None,
        };
        let series = Series {
            namespace: path.namespace.clone(),
            metric: path.metric.clone(),
            about,
            labels: request.metric_labels,
        };
        let report = MetricReport { series, milli: value.milli(), window: Duration::from_secs(request.window_seconds) };
        Ok(self.api().report(vec![report]).await?)
    }

    /// Returns the selector in a query parameter.
    fn selector_parameter(&self, name: &str) -> Result<Selector, Failure> {
        Selector::parse(self.query.get(name)).map_err(Failure::bad_request)
    }

    fn external_values(&self, path: &ReportedPath) -> Result<Vec<Value>, Failure> {
        let labels = self.selector_parameter("labelSelector")?;
        let reported = self.api().reported().read();
        let found = reported.find((&path.namespace, &path.metric), None, &labels, self.api().now());
        Ok(found.map(|(series, value)| external_item(series, value)).collect())
    }

    /// Returns the values of one object. It is an error if there is none.
    fn values_of_object(&self, path: &ReportedPath, object: &DescribedObject) -> Result<Vec<Value>, Failure> {
        let DescribedObject { resource, kind, name } = object;
        let labels = self.selector_parameter("metricLabelSelector")?;
        let reported = self.api().reported().read();
        let found = reported.find((&path.namespace, &path.metric), Some((kind, name)), &labels, self.api().now());
        let items: Vec<Value> = found.map(|(series, value)| custom_item(series, value, path.version)).collect();
        if items.is_empty() {
            let message = format!("no value of the metric {} was reported for {resource} {name}", path.metric);
            return Err(Failure::new(StatusCode::NOT_FOUND, "NotFound", message));
        }
        Ok(items)
    }

    /// Returns the values of all objects of a kind that the request selects.
    async fn values_of_kind(&self, path: &ReportedPath, kind: &str) -> Result<Vec<Value>, Failure> {
        let metric_labels = self.selector_parameter("metricLabelSelector")?;
        let object_labels = self.selector_parameter("labelSelector")?;
        let selected = self.selected_names(kind, path, &object_labels).await?;
        let reported = self.api().reported().read();
        let now = self.api().now();
        let mut items = Vec::new();
        for (series, value) in reported.of_kind((&path.namespace, &path.metric), kind) {
            let is_selected = selected.as_ref().is_none_or(|names| describes_one_of(series, names));
            if is_selected && value.counts(now) && metric_labels.matches(&series.labels) {
                items.push(custom_item(series, value, path.version));
            }
        }
        Ok(items)
    }

    /// Returns the names of the objects that match the labels, or `None` for all.
    async fn selected_names(
        &self,
        kind: &str,
        path: &ReportedPath,
        labels: &Selector,
    ) -> Result<Option<BTreeSet<Str>>, Failure> {
        if labels.is_empty() {
            return Ok(None);
        }
        let known = Kind::ALL.iter().copied().find(|known| known.info().kind == kind && known.info().served);
        let kind = known.ok_or_else(|| {
            ApiError::NotSupported(format!("label selectors are not supported for objects of kind {kind}"))
        })?;
        let scope = Scope::namespaced(kind, &path.namespace);
        let page = self.api().list(&Selection { scope, labels: labels.clone(), ..Selection::default() }).await?;
        Ok(Some(page.items.iter().map(|stored| stored.key.name.clone()).collect()))
    }
}

fn describes_one_of(series: &Series, names: &BTreeSet<Str>) -> bool {
    series.about.as_ref().is_some_and(|(_, name)| names.contains(name))
}

fn external_item(series: &Series, value: &ReportedValue) -> Value {
    json!({
        "metricName": series.metric,
        "metricLabels": series.labels,
        "timestamp": value.at.truncated(),
        "window": value.window.as_secs(),
        "value": Quantity::from_milli(value.milli),
    })
}

fn custom_item(series: &Series, value: &ReportedValue, version: &str) -> Value {
    let (kind, name) = series.about.clone().unwrap_or_default();
    let mut item = json!({
        "describedObject": {"kind": kind, "namespace": series.namespace, "name": name},
        "timestamp": value.at.truncated(),
        "windowSeconds": value.window.as_secs(),
        "value": Quantity::from_milli(value.milli),
    });
    let selector = json!({"matchLabels": series.labels});
    if version == "v1beta1" {
        item["metricName"] = json!(series.metric);
        item["selector"] = selector;
    } else {
        item["metric"] = json!({"name": series.metric, "selector": selector});
    }
    item
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_the_described_object() {
        let object = "/{namespace}/{resource}/{name}/{metric}";
        for (pattern, path, expected) in [
            (object, "d/pods/*/requests", "Pod *"),
            (object, "d/services/web/requests", "Service web"),
            (object, "d/deployments.apps/web/requests", "Deployment web"),
            ("/{namespace}/metrics/{metric}", "d/metrics/requests", "Namespace d"),
        ] {
            let params = PathParams::parse(pattern, &path.split('/').collect::<Vec<_>>()).expect("matches");
            let read = ReportedPath::custom("v1beta2", &params);
            let DescribedObject { kind, name, .. } = read.object.expect("an object");
            assert_eq!((format!("{kind} {name}").as_str(), read.metric.as_str()), (expected, "requests"), "{path}");
        }
    }
}
