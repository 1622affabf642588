//! The fields that the tables of most kinds share.
//!
//! A row function decodes its object into a view that has only the fields behind its columns. It cannot use the entity
//! structs, because they apply defaults and reject a whole object for one malformed field. A table shows the values as
//! they were written, including for objects from other clusters.

use super::or;
use crate::duration::since;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use std::collections::BTreeMap;
use steersman_domain::Str;
use steersman_domain::views::{Condition, Verbatim, decode, if_valid};

/// An object with a spec and a status. Either can be left undecoded.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct View<Spec = IgnoredAny, Status = IgnoredAny> {
    pub(super) metadata: Metadata,
    pub(super) spec: Spec,
    pub(super) status: Status,
}

/// The metadata that every table needs. Timestamps stay JSON, because some columns show them unchanged.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Metadata {
    pub(super) name: Str,
    pub(super) creation_timestamp: Value,
    pub(super) deletion_timestamp: Value,
}

impl Metadata {
    /// Decodes only the metadata of an object.
    pub(super) fn of(object: &Value) -> Self {
        decode::<View>(object).metadata
    }

    /// Returns the cell for the Name column.
    pub(super) fn name(&self) -> Value {
        self.name.as_str().into()
    }

    /// Returns the cell for the Age column.
    pub(super) fn age(&self, now: i64) -> Value {
        since(&self.creation_timestamp, now).into()
    }

    pub(super) fn is_deleting(&self) -> bool {
        !self.deletion_timestamp.is_null()
    }
}

/// An integer field. A value of any other type counts as absent.
#[derive(Clone, Copy, Default, Deserialize)]
pub(super) struct Integer(#[serde(deserialize_with = "if_valid")] pub(super) Option<i64>);

impl Integer {
    pub(super) fn or_zero(self) -> i64 {
        self.0.unwrap_or(0)
    }
}

pub(super) type Labels = BTreeMap<Str, Str>;

/// A reference to another object.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Named {
    pub(super) namespace: String,
    pub(super) name: String,
}

/// A status of which only the conditions are shown.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ConditionsStatus {
    pub(super) conditions: Vec<Condition>,
}

/// The status of a Service or an Ingress.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct LoadBalancerStatus {
    pub(super) load_balancer: LoadBalancer,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct LoadBalancer {
    pub(super) ingress: Vec<LoadBalancerIngress>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct LoadBalancerIngress {
    pub(super) ip: Str,
    pub(super) hostname: Str,
}

impl LoadBalancerStatus {
    /// Returns the IP address of each entry, or its host name if it has no address.
    pub(super) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.load_balancer.ingress.iter().map(|entry| or(&entry.ip, &entry.hostname))
    }
}

/// Returns the strings in a list, and skips values of other types.
pub(super) fn strings(list: &[Verbatim]) -> Vec<&str> {
    list.iter().filter_map(Verbatim::as_str).collect()
}
