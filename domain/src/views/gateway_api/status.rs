//! A Gateway API object's current status. Other programs write parts of it, and those parts are kept as JSON so that
//! the controller can write them back unchanged.

use super::reference::Reference;
use crate::Str;
use crate::views::Condition;
use crate::views::decode::{Verbatim, WithJson};
use serde::Deserialize;
use serde_json::Value;

/// The status of any kind. Each kind uses a subset of the fields.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct StoredStatus {
    pub conditions: StoredConditions,
    /// The listeners of a Gateway or of a ListenerSet.
    pub listeners: Vec<StoredListener>,
    /// The parents of a route.
    pub parents: Vec<WithJson<StoredSharedItem>>,
    /// The Gateways that use a policy.
    pub ancestors: Vec<WithJson<StoredSharedItem>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct StoredListener {
    pub name: Verbatim,
    pub conditions: StoredConditions,
}

/// An item of `parents` or `ancestors`. Every controller has its own items in these lists.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StoredSharedItem {
    pub controller_name: Str,
    pub parent_ref: WithJson<Reference>,
    pub ancestor_ref: WithJson<Reference>,
    pub conditions: StoredConditions,
}

#[derive(Default, Deserialize)]
pub struct StoredConditions(Vec<WithJson<Condition>>);

impl StoredConditions {
    pub fn iter(&self) -> impl Iterator<Item = &Condition> {
        self.0.iter().map(|condition| &condition.fields)
    }

    /// Returns the condition with this type and status.
    pub fn find(&self, kind: &str, status: &str) -> Option<&Condition> {
        self.iter().find(|condition| condition.kind == kind && condition.status == status)
    }

    pub fn is_true(&self, kind: &str) -> bool {
        self.find(kind, "True").is_some()
    }

    /// Returns the conditions set by other programs. Their types start with a domain, as in `example.com/Ready`.
    pub fn foreign(&self) -> impl Iterator<Item = &Value> {
        self.0.iter().filter(|condition| condition.fields.kind.contains('/')).map(|condition| &condition.json)
    }
}
