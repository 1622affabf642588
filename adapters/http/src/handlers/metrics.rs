//! `metrics.k8s.io/v1beta1`: resource usage of pods and nodes, for `kubectl top` and autoscalers.
//! It is computed from the nodes' heartbeats, and nothing is stored under this group.

use crate::call::Call;
use crate::routing::path::PathParams;
use crate::wire::body::Body;
use http::{Method, Response, StatusCode};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_domain::ports::Scope;
use steersman_domain::selector::{FieldSelector, Selector};
use steersman_domain::usage::{NodeUsage, PodUsage};
use steersman_domain::{Key, Kind, Lease, Stored, Str, Uid};
use steersman_driver::api::usage_history::UsageSample;
use steersman_driver::node_agent::LEASE_NAMESPACE;

/// API group.
pub(crate) const GROUP: &str = "metrics.k8s.io";
pub(crate) const VERSION: &str = "v1beta1";

/// Plural, kind, and whether the resource is namespaced.
pub(crate) const RESOURCES: [(&str, &str, bool); 2] = [("nodes", "NodeMetrics", false), ("pods", "PodMetrics", true)];

/// Resource that a path in the group addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MetricsPath {
    pods: bool,
    namespace: Option<Str>,
    name: Option<Str>,
}

impl MetricsPath {
    /// Returns the nodes, or the node that a path names.
    pub(crate) fn nodes(path: &PathParams) -> Self {
        MetricsPath { pods: false, ..Self::pods(path) }
    }

    /// Returns all pods, those of a namespace, or the pod that a path names.
    pub(crate) fn pods(path: &PathParams) -> Self {
        MetricsPath {
            pods: true,
            namespace: path.find("namespace").map(Str::from),
            name: path.find("name").map(Str::from),
        }
    }

    fn kind(&self) -> &'static str {
        if self.pods { "PodMetrics" } else { "NodeMetrics" }
    }
}

impl Call<'_> {
    /// Responds to a read of metrics.
    pub(crate) async fn metrics(&self, path: &MetricsPath) -> Result<Response<Body>, Failure> {
        self.query.flag("samples")?;
        if !matches!(*self.method, Method::GET | Method::HEAD) || self.query.flag("watch")? {
            return Err(Failure::method_not_allowed());
        }
        let attrs = Attributes {
            verb: if path.name.is_some() { "get" } else { "list" },
            group: GROUP,
            resource: if path.pods { "pods" } else { "nodes" },
            namespace: path.namespace.as_deref().unwrap_or_default(),
            name: path.name.as_deref().unwrap_or_default(),
            ..Attributes::default()
        };
        if let Decision::Denied(reason) = self.server().decide(self.user, &attrs).await? {
            return Err(self.user.forbidden(&attrs, &reason));
        }
        let usages = self.usages().await?;
        let items = if path.pods { self.pods(path, &usages).await? } else { self.nodes(path, &usages).await? };
        let api_version = format!("{GROUP}/{VERSION}");
        if let Some(name) = &path.name {
            let mut item = items.into_iter().next().ok_or_else(|| Failure::from(self.metrics_not_found(path, name)))?;
            item["kind"] = json!(path.kind());
            item["apiVersion"] = json!(api_version);
            return Ok(self.json(StatusCode::OK, &item));
        }
        let list =
            json!({"kind": format!("{}List", path.kind()), "apiVersion": api_version, "metadata": {}, "items": items});
        Ok(self.json(StatusCode::OK, &list))
    }

    fn metrics_not_found(&self, path: &MetricsPath, name: &str) -> ApiError {
        let kind = if path.pods { Kind::Pod } else { Kind::Node };
        ApiError::NotFound(Key::new(kind, path.namespace.as_deref().unwrap_or_default(), name))
    }

    /// Returns the latest usage of each node.
    async fn usages(&self) -> Result<BTreeMap<Str, NodeUsage>, Failure> {
        let scope = Scope { namespace: Some(LEASE_NAMESPACE.into()), ..Scope::kind(Kind::Lease) };
        let leases = self.api().list(&Selection { scope, ..Selection::default() }).await?.items;
        let usage = |stored: &std::sync::Arc<Stored>| {
            let lease = stored.typed::<Lease>()?;
            Some((lease.metadata.name.clone(), NodeUsage::of(lease)?))
        };
        Ok(leases.iter().filter_map(usage).collect())
    }

    /// Returns the objects whose metrics are requested.
    async fn metrics_targets(&self, path: &MetricsPath) -> Result<Vec<std::sync::Arc<Stored>>, Failure> {
        let kind = if path.pods { Kind::Pod } else { Kind::Node };
        let mut fields = FieldSelector::parse(self.query.get("fieldSelector")).map_err(Failure::bad_request)?;
        if let Some(name) = &path.name {
            let requirement = format!("metadata.name={name}");
            fields.0.extend(FieldSelector::parse(&requirement).map_err(Failure::bad_request)?.0);
        }
        let selection = Selection {
            scope: Scope { namespace: path.namespace.clone(), ..Scope::kind(kind) },
            labels: Selector::parse(self.query.get("labelSelector")).map_err(Failure::bad_request)?,
            fields,
        };
        Ok(self.api().list(&selection).await?.items)
    }

    async fn nodes(&self, path: &MetricsPath, usages: &BTreeMap<Str, NodeUsage>) -> Result<Vec<Value>, Failure> {
        let metrics = |stored: &std::sync::Arc<Stored>| {
            let usage = usages.get(&stored.key.name)?;
            let (cpu, memory) = usage.sum();
            let mut item = self.common_fields(stored, usage);
            item["usage"] = usage_json(cpu, Some(memory));
            Some(item)
        };
        Ok(self.metrics_targets(path).await?.iter().filter_map(metrics).collect())
    }

    async fn pods(&self, path: &MetricsPath, usages: &BTreeMap<Str, NodeUsage>) -> Result<Vec<Value>, Failure> {
        let by_uid: BTreeMap<&Uid, (&NodeUsage, &PodUsage)> =
            usages.values().flat_map(|usage| usage.pods.iter().map(move |pod| (&pod.uid, (usage, pod)))).collect();
        let metrics = |stored: &std::sync::Arc<Stored>| {
            let (usage, pod) = by_uid.get(&stored.object.meta().uid)?;
            let mut item = self.common_fields(stored, usage);
            let container = |c: &steersman_domain::usage::ContainerUsage| json!({"name": c.name, "usage": usage_json(c.cpu_nano_cores, c.memory_bytes)});
            item["containers"] = pod.containers.iter().map(container).collect();
            Some(item)
        };
        Ok(self.metrics_targets(path).await?.iter().filter_map(metrics).collect())
    }

    /// Returns the fields common to all metrics. The query parameter `samples` adds the usage of
    /// each minute of the last hour.
    fn common_fields(&self, stored: &Stored, usage: &NodeUsage) -> Value {
        let meta = stored.object.meta();
        let mut metadata = json!({"name": meta.name, "creationTimestamp": usage.at.0});
        if !meta.namespace.is_empty() {
            metadata["namespace"] = json!(meta.namespace);
        }
        if !meta.labels.is_empty() {
            metadata["labels"] = json!(meta.labels);
        }
        let window = format!("{}.{:03}s", usage.window_ms / 1000, usage.window_ms % 1000);
        let mut fields = json!({"metadata": metadata, "timestamp": usage.at.0, "window": window});
        if self.query.flag("samples").unwrap_or(false) {
            fields["samples"] = samples(&self.api().usage_history().of(&meta.namespace, &meta.name));
        }
        fields
    }
}

/// Returns the usage samples, oldest first.
fn samples(samples: &[UsageSample]) -> Value {
    let sample = |sample: &UsageSample| json!({"timestamp": sample.time(), "usage": usage_json(sample.cpu_nano_cores(), Some(sample.memory_bytes()))});
    samples.iter().map(sample).collect()
}

/// Returns quantities in the format of metrics-server.
fn usage_json(cpu_nano_cores: u64, memory_bytes: Option<u64>) -> Value {
    let mut usage = json!({"cpu": format!("{cpu_nano_cores}n")});
    if let Some(bytes) = memory_bytes {
        usage["memory"] = json!(format!("{}Ki", bytes / 1024));
    }
    usage
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_use_the_metrics_server_format() {
        assert_eq!(usage_json(1500, Some(4096)), json!({"cpu": "1500n", "memory": "4Ki"}));
        assert_eq!(usage_json(0, None), json!({"cpu": "0n"}));
    }
}
