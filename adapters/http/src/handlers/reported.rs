//! `external.metrics.k8s.io` and `custom.metrics.k8s.io`: reported external and object metrics, as
//! autoscalers read them. Clients read them here, and report values with a `POST` of `{"value":
//! "12"}` to the same path.

use crate::routing::path::PathParams;
use crate::routing::route::described_kind;
use crate::service::Call;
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

/// API group and its versions.
pub(crate) const EXTERNAL: (&str, &[&str]) = ("external.metrics.k8s.io", &["v1beta1"]);
pub(crate) const CUSTOM: (&str, &[&str]) = ("custom.metrics.k8s.io", &["v1beta2", "v1beta1"]);

/// Metric that a path addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReportedPath {
    version: &'static str,
    namespace: Str,
    /// Plural, kind and name of the described object, with `*` for all names. `None`: an external
    /// metric.
    object: Option<(Str, Str, Str)>,
    metric: Str,
}

impl ReportedPath {
    /// Returns the external metric that a path names.
    pub(crate) fn external(path: &PathParams) -> Self {
        ReportedPath {
            version: EXTERNAL.1[0],
            namespace: path.get("namespace").into(),
            object: None,
            metric: path.get("metric").into(),
        }
    }

    /// Returns the metric of an object, of all objects of a kind, or of a namespace.
    pub(crate) fn custom(version: &'static str, path: &PathParams) -> Self {
        let object = match path.find("resource") {
            Some(resource) => {
                let route =
                    ["HTTPRoute", "GRPCRoute"].into_iter().find(|kind| resource.starts_with(&kind.to_lowercase()));
                let kind = described_kind(resource).map(|kind| kind.kind).or(route).unwrap_or_default();
                (resource.into(), kind.into(), path.get("name").into())
            }
            None => ("namespaces".into(), "Namespace".into(), path.get("namespace").into()),
        };
        ReportedPath { version, object: Some(object), ..Self::external(path) }
    }

    fn group(&self) -> &'static str {
        if self.object.is_some() { CUSTOM.0 } else { EXTERNAL.0 }
    }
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

impl Call<'_> {
    /// Returns the reported values of a metric, or stores a reported value.
    pub(crate) async fn reported_metric(self, path: &ReportedPath, body: Body) -> Result<Response<Body>, Failure> {
        let is_report = matches!(*self.method, Method::POST | Method::PUT);
        let object = path.object.as_ref();
        let attrs = Attributes {
            verb: if is_report { "create" } else { "get" },
            group: path.group(),
            resource: object.map_or(path.metric.as_str(), |(resource, ..)| resource),
            namespace: &path.namespace,
            name: object.map_or("", |(.., name)| name),
            subresource: object.map_or("", |_| path.metric.as_str()),
            ..Attributes::default()
        };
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
        let items = self.metric_values(path).await?;
        let (kind, code) = match (&path.object, is_report) {
            (None, _) => ("ExternalMetricValueList", if is_report { StatusCode::CREATED } else { StatusCode::OK }),
            (Some(_), _) => ("MetricValueList", if is_report { StatusCode::CREATED } else { StatusCode::OK }),
        };
        let api_version = format!("{}/{}", path.group(), path.version);
        Ok(self.json(code, &json!({"kind": kind, "apiVersion": api_version, "metadata": {}, "items": items})))
    }

    async fn store_report(&self, path: &ReportedPath, bytes: &[u8]) -> Result<(), Failure> {
        let hint = "send {\"value\": \"12\"}, optionally with metricLabels and windowSeconds";
        let request: ReportRequest = serde_json::from_slice(bytes)
            .map_err(|error| Failure::bad_request(format!("invalid metric report: {error}: {hint}")))?;
        let text = request.value.as_str().map_or_else(|| request.value.to_string(), str::to_owned);
        let value = Quantity::parse(&text).map_err(|_| {
            Failure::invalid_parameter(
                "value",
                format!(
                    "invalid quantity {text}: write for example 12, \
                0.5 or 3k"
                ),
            )
        })?;
        let object = match &path.object {
            Some((.., name)) if name == "*" => {
                return Err(Failure::bad_request(
                    "a value belongs to one object: write its name in the path instead of \
                    *",
                ));
            }
            Some((_, kind, name)) => Some((kind.clone(), name.clone())),
            None => None,
        };
        let series = Series {
            namespace: path.namespace.clone(),
            metric: path.metric.clone(),
            about: object,
            labels: request.metric_labels,
        };
        let report = MetricReport { series, milli: value.milli(), window: Duration::from_secs(request.window_seconds) };
        Ok(self.api().report(vec![report]).await?)
    }

    async fn metric_values(&self, path: &ReportedPath) -> Result<Vec<Value>, Failure> {
        let all = self.api().reported().read();
        let now = self.api().now();
        let metric = (path.namespace.as_str(), path.metric.as_str());
        let parse = |name: &str| Selector::parse(self.query.get(name)).map_err(Failure::bad_request);
        let Some((resource, kind, name)) = &path.object else {
            let selector = parse("labelSelector")?;
            return Ok(all.find(metric, None, &selector, now).map(|(series, value)| external(series, value)).collect());
        };
        let labels = parse("metricLabelSelector")?;
        if name != "*" {
            let found = all.find(metric, Some((kind, name)), &labels, now);
            let items: Vec<Value> = found.map(|(series, value)| custom(series, value, path.version)).collect();
            if items.is_empty() {
                let message = format!("no value of the metric {} was reported for {resource} {name}", path.metric);
                return Err(Failure::new(StatusCode::NOT_FOUND, "NotFound", message));
            }
            return Ok(items);
        }
        let selected = self.selected_names(kind, path, &parse("labelSelector")?).await?;
        let name_of = |series: &Series| series.about.as_ref().map(|(_, name)| name.clone()).unwrap_or_default();
        let found = all.of_kind(metric, kind).filter(|(series, value)| {
            value.counts(now)
                && labels.matches(&series.labels)
                && selected.as_ref().is_none_or(|s| s.contains(&name_of(series)))
        });
        Ok(found.map(|(series, value)| custom(series, value, path.version)).collect())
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
        let kind =
            known.ok_or_else(|| ApiError::NotSupported(format!("objects of kind {kind} have no labels here")))?;
        let scope = Scope::namespaced(kind, &path.namespace);
        let page = self.api().list(&Selection { scope, labels: labels.clone(), ..Selection::default() }).await?;
        Ok(Some(page.items.iter().map(|stored| stored.key.name.clone()).collect()))
    }
}

fn external(series: &Series, value: &ReportedValue) -> Value {
    json!({"metricName": series.metric, "metricLabels": series.labels, "timestamp": value.at.truncated(),
        "window": value.window.as_secs(), "value": Quantity::from_milli(value.milli)})
}

fn custom(series: &Series, value: &ReportedValue, version: &str) -> Value {
    let (kind, name) = series.about.clone().unwrap_or_default();
    let mut item = json!({"describedObject": {"kind": kind, "namespace": series.namespace, "name": name},
        "timestamp": value.at.truncated(), "windowSeconds": value.window.as_secs(), "value": Quantity::from_milli(value.milli)});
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
            let (_, kind, name) = read.object.expect("an object");
            assert_eq!((format!("{kind} {name}").as_str(), read.metric.as_str()), (expected, "requests"), "{path}");
        }
    }
}
