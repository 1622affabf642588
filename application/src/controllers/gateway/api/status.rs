//! The status that an object of the Gateway API has now. Other programs write parts of it, and these parts keep their
//! JSON so that the controller can write them back unchanged.

use super::decode::{Verbatim, WithJson};
use super::reference::Reference;
use crate::gateway::CONTROLLER;
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Str;

/// The status of any kind. Each kind uses a subset of the fields.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct StoredStatus {
    pub(crate) conditions: StoredConditions,
    /// The listeners of a Gateway or of a ListenerSet.
    pub(crate) listeners: Vec<StoredListener>,
    /// The parents of a route.
    pub(crate) parents: Vec<WithJson<StoredSharedItem>>,
    /// The Gateways that use a policy.
    pub(crate) ancestors: Vec<WithJson<StoredSharedItem>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct StoredListener {
    pub(crate) name: Verbatim,
    pub(crate) conditions: StoredConditions,
}

/// An item of `parents` or `ancestors`. Every controller has its own items in these lists.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct StoredSharedItem {
    controller_name: Str,
    pub(crate) parent_ref: WithJson<Reference>,
    pub(crate) ancestor_ref: WithJson<Reference>,
    pub(crate) conditions: StoredConditions,
}

impl StoredSharedItem {
    /// Returns whether this controller has written the item.
    pub(crate) fn is_own(&self) -> bool {
        self.controller_name == CONTROLLER
    }
}

#[derive(Default, Deserialize)]
pub(crate) struct StoredConditions(Vec<WithJson<StoredCondition>>);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct StoredCondition {
    #[serde(rename = "type")]
    kind: Str,
    status: Str,
    pub(crate) last_transition_time: Value,
}

impl StoredConditions {
    /// Returns the condition with this type and status.
    pub(crate) fn find(&self, kind: &str, status: &str) -> Option<&StoredCondition> {
        let mut all = self.0.iter().map(|condition| &condition.fields);
        all.find(|condition| condition.kind == kind && condition.status == status)
    }

    pub(crate) fn is_true(&self, kind: &str) -> bool {
        self.find(kind, "True").is_some()
    }

    /// Returns the conditions of other programs. Their types begin with a domain, as in `example.com/Ready`.
    pub(crate) fn foreign(&self) -> impl Iterator<Item = &Value> {
        self.0.iter().filter(|condition| condition.fields.kind.contains('/')).map(|condition| &condition.json)
    }
}
