//! The namespace controller. Active namespaces get the service account `default`. In terminating
//! ones it deletes all pods first, with their grace periods and each before those that it depends on, then everything
//! else, and finally removes the finalizer. Source of the rules: Kubernetes
//! `pkg/controller/namespace/deletion/namespaced_resources_deleter.go` (with ordered deletion) and
//! `pkg/controller/serviceaccount/serviceaccounts_controller.go`.

use super::cleanup::{MAX_DELETES_PER_PASS, delete, purge};
use crate::client::{Part, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::compose::{PROJECT_LABEL, first_to_stop};
use steersman_domain::meta::set_condition;
use steersman_domain::ports::Change;
use steersman_domain::{Condition, Key, Kind, Namespace, Object, ObjectMeta, Resource, ServiceAccount, Str, Time, Uid};

/// The finalizer in the spec while the namespace has content.
const FINALIZER: &str = "kubernetes";
/// Service account of pods that name none.
const ACCOUNT: &str = "default";

/// The namespace controller. Stateless.
#[derive(Clone, Copy, Debug, Default)]
pub struct NamespaceReconciler;

impl Reconciler for NamespaceReconciler {
    fn name(&self) -> &'static str {
        "namespace-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        if key.kind == Kind::Namespace {
            return vec![key.clone()];
        }
        let Some(namespace) = snapshot.get::<Namespace>("", &key.namespace) else { return Vec::new() };
        let account = key.kind == Kind::ServiceAccount && key.name == ACCOUNT;
        if account || namespace.metadata.is_deleting() { vec![namespace.key()] } else { Vec::new() }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let mut keys: BTreeSet<Key> = snapshot.all::<Namespace>().map(|n| n.key()).collect();
        for kind in snapshot.dynamic_kinds().iter().filter(|kind| kind.namespaced) {
            keys.extend(snapshot.dynamic(kind).map(|object| Key::cluster(Kind::Namespace, &object.meta().namespace)));
        }
        keys.into_iter().collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        match snapshot.get::<Namespace>("", &key.name) {
            // A leader of an earlier release removes a namespace without its dynamic objects.
            None => purge(dynamic_content(snapshot, &key.name)),
            Some(namespace) if namespace.metadata.is_deleting() => terminate(snapshot, namespace, now.time),
            Some(namespace) if namespace.is_terminating() => Outcome::default(),
            Some(namespace) => create_defaults(snapshot, namespace),
        }
    }
}

fn create_defaults(snapshot: &Snapshot, namespace: &Namespace) -> Outcome {
    let mut outcome = Outcome::default();
    if snapshot.get::<ServiceAccount>(&namespace.metadata.name, ACCOUNT).is_none() {
        let mut account = ServiceAccount::default();
        account.metadata.name = ACCOUNT.into();
        account.metadata.namespace = namespace.metadata.name.clone();
        outcome.writes.push(Write::Create(ServiceAccount::into_object(Arc::new(account))));
    }
    outcome
}

/// Remaining content of a namespace.
#[derive(Default)]
struct Content {
    /// Number of objects by resource name.
    kinds: BTreeMap<String, usize>,
    /// Number of objects by finalizer.
    finalizers: BTreeMap<Str, usize>,
    total: usize,
}

impl Content {
    /// Counts the content. Every deletion repeats this, so it does not look at each typed object.
    fn of(snapshot: &Snapshot, namespace: &str, dynamic: &[&Object]) -> Self {
        let mut content = Content::default();
        for kind in content_kinds() {
            let count = snapshot.count_in(kind, namespace);
            if count > 0 {
                content.kinds.insert(kind.qualified_plural(), count);
            }
        }
        for object in dynamic {
            *content.kinds.entry(object.key().qualified_plural()).or_default() += 1;
        }
        let objects = snapshot.with_finalizers(namespace).chain(dynamic.iter().copied());
        for finalizer in objects.flat_map(|object| &object.meta().finalizers) {
            *content.finalizers.entry(finalizer.clone()).or_default() += 1;
        }
        content.total = content.kinds.values().sum();
        content
    }
}

fn content_kinds() -> impl Iterator<Item = Kind> {
    Kind::ALL.iter().copied().filter(|kind| kind.info().namespaced && kind.info().served)
}

fn dynamic_content<'a>(snapshot: &'a Snapshot, namespace: &str) -> Vec<&'a Object> {
    let kinds = snapshot.dynamic_kinds();
    kinds.iter().filter(|kind| kind.namespaced).flat_map(|kind| snapshot.dynamic_in(kind, namespace)).collect()
}

fn terminate(snapshot: &Snapshot, namespace: &Arc<Namespace>, now: Time) -> Outcome {
    let name = &namespace.metadata.name;
    let dynamic = dynamic_content(snapshot, name);
    let content = Content::of(snapshot, name, &dynamic);
    let mut outcome = Outcome::default();
    if content.total == 0 {
        let mut finalized = (**namespace).clone();
        finalized.spec.finalizers.retain(|f| f != FINALIZER);
        if finalized.spec.finalizers.len() < namespace.spec.finalizers.len() {
            outcome.why.push(format!("namespace {name} is empty"));
            outcome.writes.push(Write::Update(Namespace::into_object(Arc::new(finalized)), Part::Finalize));
            return outcome;
        }
    }
    // Terminating pods may still need secrets, services and events.
    let has_pods = snapshot.count_in(Kind::Pod, name) > 0;
    let kinds = content_kinds().filter(|kind| !has_pods || *kind == Kind::Pod);
    let typed = kinds.flat_map(|kind| snapshot.objects_in(kind, name));
    let to_delete = typed.chain(dynamic.into_iter().filter(|_| !has_pods));
    let needed = if has_pods { needed_pods(snapshot, name) } else { BTreeSet::new() };
    let is_due = |object: &&Object| !object.meta().is_deleting() && !needed.contains(&object.meta().uid);
    let to_delete = to_delete.filter(is_due).take(MAX_DELETES_PER_PASS);
    outcome.writes.extend(to_delete.map(delete));
    let mut updated = (**namespace).clone();
    let mut changed = false;
    for condition in conditions(&content, now) {
        changed |= set_condition(&mut updated.status.conditions, condition);
    }
    if changed {
        outcome.writes.push(Write::Update(Namespace::into_object(Arc::new(updated)), Part::Status));
    }
    if content.total > 0 {
        outcome.why.push(format!("namespace {name} is waiting for the deletion of {} objects", content.total));
    }
    outcome
}

/// Returns the pods on which others still depend. Only the namespace of a Compose project is searched for them: this
/// runs after each deletion, and would otherwise make the end of a large namespace slow.
fn needed_pods<'a>(snapshot: &'a Snapshot, namespace: &str) -> BTreeSet<&'a Uid> {
    if !snapshot.objects_in(Kind::Service, namespace).any(|service| service.meta().labels.contains_key(PROJECT_LABEL)) {
        return BTreeSet::new();
    }
    let pods = snapshot.objects_in(Kind::Pod, namespace);
    let is_running = |object: &&Object| matches!(object, Object::Pod(pod) if !pod.is_terminal());
    let running: Vec<&ObjectMeta> = pods.filter(is_running).map(Object::meta).collect();
    let needed = running.iter().zip(first_to_stop(&running)).filter(|(_, is_first)| !is_first);
    needed.map(|(pod, _)| &pod.uid).collect()
}

fn conditions(content: &Content, now: Time) -> [Condition; 5] {
    let list = |parts: Vec<String>| parts.join(", ");
    let remaining = if content.kinds.is_empty() {
        Condition::new(
            "NamespaceContentRemaining",
            false,
            "ContentRemoved",
            "All content successfully removed",
            now.truncated(),
        )
    } else {
        let kinds = content.kinds.iter().map(|(kind, n)| format!("{kind}. has {n} resource instances")).collect();
        let message = format!("Some resources are remaining: {}", list(kinds));
        Condition::new("NamespaceContentRemaining", true, "SomeResourcesRemain", message, now.truncated())
    };
    let finalizers = if content.finalizers.is_empty() {
        Condition::new(
            "NamespaceFinalizersRemaining",
            false,
            "ContentHasNoFinalizers",
            "All content-preserving finalizers finished",
            now.truncated(),
        )
    } else {
        let names = content.finalizers.iter().map(|(name, n)| format!("{name} in {n} resource instances")).collect();
        let message = format!("Some content in the namespace has finalizers remaining: {}", list(names));
        Condition::new("NamespaceFinalizersRemaining", true, "SomeFinalizersRemain", message, now.truncated())
    };
    // Kubernetes' controller reports its steps that can fail. These cannot fail here.
    let passed = |kind, reason, message: &str| Condition::new(kind, false, reason, message, now.truncated());
    [
        passed("NamespaceDeletionDiscoveryFailure", "ResourcesDiscovered", "All resources successfully discovered"),
        passed(
            "NamespaceDeletionGroupVersionParsingFailure",
            "ParsedGroupVersions",
            "All legacy kube types successfully parsed",
        ),
        passed(
            "NamespaceDeletionContentFailure",
            "ContentDeleted",
            "All content successfully deleted, may be waiting on finalization",
        ),
        remaining,
        finalizers,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::DeleteOptions;
    use crate::controllers::garbage::cluster::{Cluster, running_pod};
    use steersman_domain::meta::condition;
    use steersman_domain::{ConfigMap, Pod, Secret};

    fn named<T: Resource>(name: &str) -> T {
        let mut object = T::default();
        (object.meta_mut().name, object.meta_mut().namespace) = (name.into(), "ns".into());
        object
    }

    /// Returns a namespace with a running pod, a secret, and a config map with a finalizer.
    fn cluster() -> Cluster {
        let mut cluster = Cluster::new();
        let mut namespace = Namespace::default();
        namespace.metadata.name = "ns".into();
        namespace.spec.finalizers = vec![FINALIZER.into()];
        namespace.status.phase = "Active".into();
        cluster.put(namespace);
        cluster.put(running_pod("ns", "p", "n1", "10.0.0.1"));
        cluster.put(named::<Secret>("s"));
        let mut held = named::<ConfigMap>("m");
        held.metadata.finalizers = vec!["example.com/wait".into()];
        cluster.put(held);
        cluster.converge(&mut NamespaceReconciler);
        cluster
    }

    fn key() -> Key {
        Key::cluster(Kind::Namespace, "ns")
    }

    fn condition_of(cluster: &Cluster, kind: &str) -> (Str, Str) {
        let namespace = cluster.get::<Namespace>("", "ns");
        let found = condition(&namespace.status.conditions, kind).expect("the condition is set");
        (found.status.clone(), found.message.clone())
    }

    #[test]
    fn an_active_namespace_has_an_account() {
        let mut cluster = cluster();
        let account = cluster.get::<ServiceAccount>("ns", ACCOUNT);
        cluster.remove(&account.key());
        assert_eq!(cluster.process_changes(&mut NamespaceReconciler), 1);
        assert!(cluster.find::<ServiceAccount>("ns", ACCOUNT).is_some());
        cluster.edit::<Secret>("ns", "s", |s| s.kind = "Opaque".into());
        assert_eq!(cluster.process_changes(&mut NamespaceReconciler), 0);
    }

    #[test]
    fn deletes_pods_gracefully_then_other_objects_then_the_namespace() {
        let mut cluster = cluster();
        cluster.write(Write::Delete(key(), DeleteOptions::default())).expect("it is there");
        cluster.process_changes(&mut NamespaceReconciler);
        let pod = cluster.get::<Pod>("ns", "p");
        assert_eq!(pod.metadata.deletion_grace_period_seconds, Some(30));
        assert!(!cluster.get::<Secret>("ns", "s").metadata.is_deleting(), "a terminating pod may need it");
        assert_eq!(condition_of(&cluster, "NamespaceDeletionContentFailure").0, "False");
        let (status, message) = condition_of(&cluster, "NamespaceContentRemaining");
        assert_eq!(status, "True");
        assert_eq!(
            message,
            "Some resources are remaining: configmaps. has 1 resource instances, pods. has 1 resource instances, \
             secrets. has 1 resource instances, serviceaccounts. has 1 resource instances"
        );

        cluster.remove(&pod.key());
        cluster.process_changes(&mut NamespaceReconciler);
        assert!(cluster.find::<Secret>("ns", "s").is_none());
        let (status, message) = condition_of(&cluster, "NamespaceFinalizersRemaining");
        assert_eq!(status, "True");
        assert_eq!(
            message,
            "Some content in the namespace has finalizers remaining: example.com/wait in 1 resource instances"
        );

        cluster.remove(&Key::new(Kind::ConfigMap, "ns", "m"));
        cluster.process_changes(&mut NamespaceReconciler);
        assert!(cluster.find::<Namespace>("", "ns").is_none());
    }

    #[test]
    fn foreign_finalizer_keeps_the_namespace() {
        let mut cluster = cluster();
        cluster.edit::<Namespace>("", "ns", |n| n.spec.finalizers.push("example.com/mine".into()));
        cluster.remove(&Key::new(Kind::Pod, "ns", "p"));
        cluster.remove(&Key::new(Kind::ConfigMap, "ns", "m"));
        cluster.write(Write::Delete(key(), DeleteOptions::default())).expect("it is there");
        cluster.process_changes(&mut NamespaceReconciler);
        assert_eq!(cluster.get::<Namespace>("", "ns").spec.finalizers, ["example.com/mine"]);
        assert_eq!(condition_of(&cluster, "NamespaceContentRemaining").0, "False");
        assert_eq!(condition_of(&cluster, "NamespaceFinalizersRemaining").0, "False");
    }

    #[test]
    fn a_pass_is_bounded_and_the_next_continues() {
        let mut cluster = cluster();
        cluster.remove(&Key::new(Kind::Pod, "ns", "p"));
        cluster.remove(&Key::new(Kind::ConfigMap, "ns", "m"));
        (0..1_100).for_each(|at| drop(cluster.put(named::<ConfigMap>(&format!("m{at}")))));
        cluster.write(Write::Delete(key(), DeleteOptions::default())).expect("it is there");
        let outcome = NamespaceReconciler.reconcile(&cluster.snapshot, &key(), cluster.now);
        assert_eq!(outcome.writes.len(), MAX_DELETES_PER_PASS + 1);
        cluster.process_changes(&mut NamespaceReconciler);
        assert!(cluster.find::<Namespace>("", "ns").is_none());
    }

    #[test]
    fn crashes_stale_input_and_order_do_no_harm() {
        let mut crashing = cluster();
        crashing.write(Write::Delete(key(), DeleteOptions::default())).expect("it is there");
        let outcome = NamespaceReconciler.reconcile(&crashing.snapshot, &key(), crashing.now);
        crashing.perform_twice(&outcome);
        crashing.remove(&Key::new(Kind::Pod, "ns", "p"));
        crashing.remove(&Key::new(Kind::ConfigMap, "ns", "m"));
        crashing.converge_with_crashes(|| NamespaceReconciler);
        assert!(crashing.find::<Namespace>("", "ns").is_none());

        let build = |names: [&str; 3]| {
            let mut cluster = Cluster::new();
            names.iter().for_each(|name| drop(cluster.put(named::<Secret>(name))));
            let mut namespace = Namespace::default();
            namespace.metadata.name = "ns".into();
            namespace.metadata.deletion_timestamp = Some(Time::from_secs(1));
            cluster.put(namespace);
            NamespaceReconciler.reconcile(&cluster.snapshot, &key(), cluster.now)
        };
        assert_eq!(build(["a", "b", "c"]), build(["c", "a", "b"]));
    }
}
