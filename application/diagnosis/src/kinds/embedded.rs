//! The fields of typed objects that the structs of the domain keep as JSON text.

use super::{decode, decode_list, lenient, lenient_list};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use steersman_domain::{ControllerRevision, Event, ObjectMeta, Service, Str, Time};

/// An entry of `metadata.managedFields`: the fields that one client has written.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ManagedFields {
    #[serde(deserialize_with = "lenient")]
    pub(crate) manager: Option<String>,
    #[serde(deserialize_with = "lenient")]
    pub(crate) time: Option<Time>,
    #[serde(deserialize_with = "lenient")]
    pub(crate) subresource: Str,
    /// A tree in the shape of the object, whose keys are the names of fields after the prefix `f:`.
    #[serde(deserialize_with = "lenient")]
    fields_v1: Value,
}

impl ManagedFields {
    pub(crate) fn of(meta: &ObjectMeta) -> Vec<Self> {
        meta.extra.get("managedFields").map(decode_list).unwrap_or_default()
    }

    /// Returns whether the manager owns a field with this name, at any depth.
    pub(crate) fn owns(&self, name: &str) -> bool {
        self.fields_v1.to_string().contains(&format!("\"f:{name}\""))
    }
}

/// The `data` of a ControllerRevision: a patch that restores one version of a StatefulSet or a DaemonSet.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RevisionData {
    #[serde(deserialize_with = "lenient")]
    pub(crate) spec: RevisionSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RevisionSpec {
    /// The pod template. It stays JSON, since it is only compared with another one.
    #[serde(deserialize_with = "lenient")]
    pub(crate) template: Option<Value>,
}

impl RevisionData {
    pub(crate) fn of(revision: &ControllerRevision) -> Self {
        revision.extra.get("data").map(decode).unwrap_or_default()
    }
}

/// The `series` of an event that has happened more than once.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct EventSeries {
    #[serde(deserialize_with = "lenient")]
    pub(crate) last_observed_time: Option<Time>,
}

impl EventSeries {
    pub(crate) fn of(event: &Event) -> Self {
        event.extra.get("series").map(decode).unwrap_or_default()
    }
}

/// The `status.loadBalancer` of a Service or an Ingress.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct LoadBalancerStatus {
    #[serde(deserialize_with = "lenient_list")]
    ingress: Vec<Option<IgnoredAny>>,
}

impl LoadBalancerStatus {
    pub(crate) fn of(service: &Service) -> Self {
        service.status.extra.get("loadBalancer").map(decode).unwrap_or_default()
    }

    pub(crate) fn has_address(&self) -> bool {
        self.ingress.first().is_some_and(Option::is_some)
    }
}
