//! Fills each ClusterRole that has an `aggregationRule` with the rules of the roles that it selects.

use crate::client::{Part, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::CLUSTER_ROLE;
use steersman_domain::ports::Change;
use steersman_domain::selector::Selector;
use steersman_domain::{Key, LabelSelector, Object};

/// The controller of aggregated ClusterRoles. Stateless.
#[derive(Clone, Copy, Debug, Default)]
pub struct RoleAggregation;

impl Reconciler for RoleAggregation {
    fn name(&self) -> &'static str {
        "clusterrole-aggregation-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        if CLUSTER_ROLE.contains(change.key()) { self.all(snapshot) } else { Vec::new() }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        // The text search avoids parsing every role after each change.
        let may_aggregate = |role: &&Object| Dynamic::of(role).is_some_and(|role| role.content().contains(RULE));
        snapshot.dynamic(&CLUSTER_ROLE).filter(may_aggregate).map(Object::key).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, _: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(mut role) = snapshot.object(key).and_then(Dynamic::of).map(Dynamic::value) else { return outcome };
        let Some(selectors) = role[RULE]["clusterRoleSelectors"].as_array() else { return outcome };
        let mut rules = Vec::new();
        let mut seen = BTreeSet::new();
        for selector in selectors.iter().filter_map(selector) {
            let selected = snapshot.dynamic(&CLUSTER_ROLE).filter(|other| selector.matches(&other.meta().labels));
            for other in selected.filter(|other| other.meta().name != key.name).filter_map(Dynamic::of) {
                rules.extend(rules_of(&other.value()).filter(|rule| seen.insert(rule.to_string())).cloned());
            }
        }
        // The order is ignored, or roles that select each other could reorder their rules for ever.
        if rules_of(&role).map(Value::to_string).collect::<BTreeSet<_>>() != seen {
            role["rules"] = if rules.is_empty() { Value::Null } else { rules.into() };
            outcome.writes.extend(CLUSTER_ROLE.object(role).ok().map(|role| Write::Update(role, Part::Main)));
        }
        outcome
    }
}

const RULE: &str = "aggregationRule";

fn selector(value: &Value) -> Option<Selector> {
    let selector: LabelSelector = serde_json::from_str(&value.to_string()).ok()?;
    Selector::from_labels(&selector).ok()
}

fn rules_of(role: &Value) -> impl Iterator<Item = &Value> {
    role["rules"].as_array().into_iter().flatten()
}
