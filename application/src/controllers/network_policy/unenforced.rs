//! Marks the pods that a NetworkPolicy selects but does not fully protect, with a condition and an event.

use crate::client::{Part, Write};
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::network::attachment::Attachment;
use crate::network::policy::{Policies, is_enforced_on};
use crate::snapshot::Snapshot;
use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::ports::Change;
use steersman_domain::{Condition, Key, Kind, Node, Object, Pod, Resource as _, Str};

/// The condition. It is false on marked pods, and absent from all others.
const ENFORCED: &str = "NetworkPolicyEnforced";

/// The controller. Its keys are namespaces. Stateless.
#[derive(Debug)]
pub(crate) struct UnenforcedPolicies;

fn is_marked(pod: &Pod) -> bool {
    condition(&pod.status.conditions, ENFORCED).is_some()
}

fn keys<'a>(namespaces: impl Iterator<Item = &'a Str>) -> Vec<Key> {
    BTreeSet::from_iter(namespaces).into_iter().map(|name| Key::new(Kind::Namespace, "", name)).collect()
}

fn namespaces_with_policies(snapshot: &Snapshot) -> impl Iterator<Item = &Str> {
    snapshot.dynamic(&NETWORK_POLICY).map(|policy| &policy.meta().namespace)
}

/// Returns the reason and the explanation why policies would not hold for a bound pod.
fn gap(pod: &Pod, snapshot: &Snapshot) -> Option<(&'static str, String)> {
    let name = &pod.spec.node_name;
    let node = snapshot.get::<Node>("", name)?;
    match Attachment::of(pod, snapshot) {
        Attachment::Simulated | Attachment::HostNetwork => None,
        Attachment::Container | Attachment::Loopback if !is_enforced_on(node) => Some((
            "NetworkPolicyNotEnforced",
            format!("node {name} does not enforce policies, because it has no router: see its PodNetwork condition"),
        )),
        Attachment::Container => None,
        Attachment::Loopback => Some((
            "NetworkPolicyPartlyEnforced",
            "it uses the host network, so only traffic from containers on that host is filtered: run it as a \
             container"
                .into(),
        )),
    }
}

impl Reconciler for UnenforcedPolicies {
    fn name(&self) -> &'static str {
        "network-policy-status-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        if key.is_dynamic() && NETWORK_POLICY.contains(key) {
            return vec![Key::new(Kind::Namespace, "", &key.namespace)];
        }
        let Change::Put { before, after } = change else { return Vec::new() };
        match (before.as_ref().map(|stored| &stored.object), &after.object) {
            (Some(Object::Node(old)), Object::Node(new)) if is_enforced_on(old) == is_enforced_on(new) => Vec::new(),
            (_, Object::Node(_) | Object::RuntimeClass(_)) => keys(namespaces_with_policies(snapshot)),
            (Some(Object::Pod(old)), Object::Pod(new))
                if old.spec.node_name == new.spec.node_name
                    && old.metadata.labels == new.metadata.labels
                    && is_marked(old) == is_marked(new) =>
            {
                Vec::new()
            }
            (_, Object::Pod(pod)) if !pod.spec.node_name.is_empty() => {
                let has_policies = snapshot.dynamic_in(&NETWORK_POLICY, &key.namespace).next().is_some();
                keys((has_policies || is_marked(pod)).then_some(&key.namespace).into_iter())
            }
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let marked = snapshot.all::<Pod>().filter(|pod| is_marked(pod)).map(|pod| &pod.metadata.namespace);
        keys(marked.chain(namespaces_with_policies(snapshot)))
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let policies = LazyCell::new(|| Policies::from_iter(snapshot.dynamic_in(&NETWORK_POLICY, &key.name)));
        let update = |pod: Pod| Write::Update(Object::Pod(Arc::new(pod)), Part::Status);
        for pod in snapshot.in_namespace::<Pod>(&key.name).filter(|pod| !pod.is_terminal()) {
            match gap(pod, snapshot).filter(|_| policies.selects(pod)) {
                Some((reason, why)) => {
                    let message = format!("a NetworkPolicy selects the pod, but {why}");
                    let mut changed = Pod::clone(pod);
                    let mark = Condition::new(ENFORCED, false, reason, message.as_str(), now.time.truncated());
                    if set_condition(&mut changed.status.conditions, mark) {
                        let uid = pod.metadata.uid.clone();
                        let note = Note { about: pod.key(), uid, is_warning: true, reason, message };
                        outcome.write_with_event(update(changed), note);
                    }
                }
                None if is_marked(pod) => {
                    let mut changed = Pod::clone(pod);
                    changed.status.conditions.retain(|condition| condition.kind != ENFORCED);
                    outcome.writes.push(update(changed));
                }
                None => {}
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::DeleteOptions;
    use crate::controllers::testing::TestCluster;
    use serde_json::{Value, json};

    /// Applies a write and the changes that follow from it. Returns the marked pods with their reasons.
    fn marks_after(cluster: &mut TestCluster, write: Write) -> Vec<String> {
        let mut seen = cluster.log.len();
        cluster.write(&write).unwrap();
        while let Some(change) = cluster.log.get(seen).cloned() {
            seen += 1;
            for key in UnenforcedPolicies.triggers(&change, &cluster.snapshot) {
                cluster.reconcile(&mut UnenforcedPolicies, &key);
            }
        }
        let mark = |pod: &Arc<Pod>| {
            Some(format!("{} {}", pod.metadata.name, condition(&pod.status.conditions, ENFORCED)?.reason))
        };
        cluster.snapshot.all::<Pod>().filter_map(mark).collect()
    }

    #[test]
    fn selected_pods_are_marked_while_their_policy_does_not_hold() {
        let node = |conditions: Value| {
            let node = json!({"metadata": {"name": "n"}, "status": {"conditions": conditions}});
            Object::from_value(Kind::Node, node).unwrap()
        };
        let pod = |runtime: &str| {
            let spec = json!({"nodeName": "n", "runtimeClassName": runtime});
            let pod = json!({"metadata": {"namespace": "d", "name": runtime}, "spec": spec});
            Write::Create(Object::from_value(Kind::Pod, pod).unwrap())
        };
        let metadata = json!({"namespace": "d", "name": "deny"});
        let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata});
        let policy = NETWORK_POLICY.object(policy).unwrap();
        let cluster = &mut TestCluster::default();
        for write in [Write::Create(node(json!([]))), pod("container"), pod("simulated")] {
            assert!(marks_after(cluster, write).is_empty());
        }
        assert_eq!(marks_after(cluster, Write::Create(policy.clone())), ["container NetworkPolicyNotEnforced"]);
        let routed = node(json!([{"type": "PodNetwork", "status": "True"}]));
        assert!(marks_after(cluster, Write::Update(routed, Part::Main)).is_empty());
        assert_eq!(marks_after(cluster, pod("process")), ["process NetworkPolicyPartlyEnforced"]);
        assert!(marks_after(cluster, Write::Delete(policy.key(), DeleteOptions::default())).is_empty());
        assert_eq!(cluster.notes.len(), 2, "{:?}", cluster.notes);
    }
}
