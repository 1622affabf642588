//! Finds nodes for pods that are moved, by a dry run of the scheduler.

use crate::scheduling::{Nodes, Profile, Scheduler, SchedulingContext, place_with};
use crate::snapshot::Snapshot;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::csi::SCHEDULING_KINDS;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::ports::Placement;
use steersman_domain::{
    Namespace, Node, PersistentVolume, PersistentVolumeClaim, Pod, Resource, RuntimeClass, StorageClass, Str,
};

/// The scheduler's view of all nodes. Built at the first use and then updated with the changes
/// since the last one: most clusters never need it.
pub struct NodeFinder {
    scheduler: Arc<dyn Scheduler>,
    context: SchedulingContext,
    nodes: Nodes,
    /// The snapshot that the view reflects.
    seen: Snapshot,
    /// True during a search, and so also after a panic of the scheduler, which leaves `nodes` half changed.
    is_searching: bool,
}

impl std::fmt::Debug for NodeFinder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeFinder").field("nodes", &self.nodes.len()).finish_non_exhaustive()
    }
}

impl NodeFinder {
    /// Creates a finder with the scheduler, profiles and default runtime of the cluster.
    pub fn new(scheduler: Arc<dyn Scheduler>, profiles: Vec<Profile>, default_runtime: &str) -> Self {
        let context = SchedulingContext::new(profiles, default_runtime);
        NodeFinder { scheduler, context, nodes: Nodes::default(), seen: Snapshot::default(), is_searching: false }
    }

    /// Returns the node that the pod would get, except `excluded` ones, without preemption. The
    /// error is the scheduler's message.
    pub fn find(&mut self, snapshot: &Snapshot, pod: &Arc<Pod>, excluded: &BTreeSet<Str>) -> Result<Str, String> {
        if std::mem::replace(&mut self.is_searching, true) {
            // Removes the objects from the context too.
            self.nodes = Nodes::default();
            self.catch_up(&Snapshot::default());
        }
        self.catch_up(snapshot);
        let key = pod.key();
        let mut unbound = Pod::clone(pod);
        unbound.spec.node_name = Str::default();
        unbound.spec.preemption_policy = Some("Never".into());
        unbound.metadata.deletion_timestamp = None;
        let hidden: Vec<Arc<Node>> =
            excluded.iter().filter_map(|name| self.nodes.get(name).and_then(|info| info.node.clone())).collect();
        hidden.iter().for_each(|node| self.nodes.remove_node(&node.metadata.name));
        self.nodes.remove_pod(&key);
        let no_other_node = self.nodes.is_empty();
        let decision = place_with(&*self.scheduler, &mut self.nodes, &[Arc::new(unbound)], &self.context).pop();
        // Reverts all changes. If the pod is moved, a later snapshot shows it.
        self.nodes.remove_pod(&key);
        for node in hidden {
            self.nodes.put_node(node);
        }
        self.nodes.put_pod(pod);
        self.is_searching = false;
        if no_other_node {
            return Err("there is no other node".into());
        }
        match decision.map(|decision| decision.placement) {
            Some(Placement::Node(node)) => Ok(node),
            Some(Placement::Unschedulable(reason)) => Err(reason),
            Some(Placement::Preempt(preemption)) => Err(preemption.unschedulable),
            None => Err(format!("it belongs to the scheduler {}, which cannot be queried", pod.scheduler_name())),
        }
    }

    fn catch_up_with_drivers(&mut self, snapshot: &Snapshot) {
        for kind in SCHEDULING_KINDS {
            if snapshot.dynamic(kind).eq(self.seen.dynamic(kind)) {
                continue;
            }
            for object in self.seen.dynamic(kind) {
                self.nodes.apply_driver_object(object, false);
            }
            for object in snapshot.dynamic(kind) {
                self.nodes.apply_driver_object(object, true);
            }
        }
    }

    fn catch_up(&mut self, snapshot: &Snapshot) {
        self.catch_up_with_drivers(snapshot);
        if !snapshot.dynamic(&NETWORK_POLICY).eq(self.seen.dynamic(&NETWORK_POLICY)) {
            self.context.set_policies(snapshot.dynamic(&NETWORK_POLICY));
        }
        for (key, class) in snapshot.changed_since::<RuntimeClass>(&self.seen) {
            match class {
                Some(class) => self.context.put_class(class),
                None => {
                    self.context.remove_class(&key.name);
                }
            }
        }
        for (key, namespace) in snapshot.changed_since::<Namespace>(&self.seen) {
            match namespace {
                Some(namespace) => self.nodes.put_namespace(&namespace),
                None => self.nodes.remove_namespace(&key.name),
            };
        }
        for (key, node) in snapshot.changed_since::<Node>(&self.seen) {
            self.context.apply_node(&key.name, node.as_deref());
            match node {
                Some(node) => {
                    self.nodes.put_node(node);
                }
                None => self.nodes.remove_node(&key.name),
            }
        }
        for (key, class) in snapshot.changed_since::<StorageClass>(&self.seen) {
            match class {
                Some(class) => {
                    self.nodes.put_storage_class(&class);
                }
                None => self.nodes.remove_storage_class(&key.name),
            }
        }
        for (key, volume) in snapshot.changed_since::<PersistentVolume>(&self.seen) {
            match volume {
                Some(volume) => {
                    self.nodes.put_volume(&volume);
                }
                None => self.nodes.remove_volume(&key.name),
            }
        }
        for (key, claim) in snapshot.changed_since::<PersistentVolumeClaim>(&self.seen) {
            match (claim, self.seen.get::<PersistentVolumeClaim>(&key.namespace, &key.name)) {
                (Some(claim), _) => {
                    self.nodes.put_claim(&claim);
                }
                (None, Some(gone)) => self.nodes.remove_claim(gone),
                (None, None) => {}
            }
        }
        for (key, pod) in snapshot.changed_since::<Pod>(&self.seen) {
            match pod {
                Some(pod) => self.nodes.put_pod(&pod),
                None => self.nodes.remove_pod(&key),
            };
        }
        self.seen = snapshot.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scheduling::{DefaultScheduler, default_profiles};
    use steersman_domain::{Container, Quantity, Revision, Stored};

    fn put<T: Resource>(snapshot: &mut Snapshot, object: T) -> Arc<T> {
        let object = Arc::new(object);
        let revision = Revision(snapshot.revision().0 + 1);
        snapshot.put(&Stored::new(object.key(), revision, T::into_object(object.clone())));
        object
    }

    fn node(name: &str) -> Node {
        let mut node = Node::default();
        node.metadata.name = name.into();
        let size = [("cpu", "2"), ("memory", "4Gi"), ("pods", "10")];
        node.status.allocatable =
            size.map(|(name, text)| (name, Quantity::parse(text).expect("good"))).into_iter().collect();
        node.status.runtime_handlers =
            vec![steersman_domain::NodeRuntimeHandler { name: "process".into(), ..Default::default() }];
        node
    }

    fn pod(name: &str, node: &str, cpu: &str) -> Pod {
        let mut pod = Pod::default();
        (pod.metadata.name, pod.metadata.namespace, pod.metadata.uid) = (name.into(), "ns".into(), name.into());
        pod.spec.node_name = node.into();
        let mut container = Container::default();
        container.resources.requests.insert("cpu", Quantity::parse(cpu).expect("good"));
        pod.spec.containers = vec![container.into()];
        pod
    }

    #[test]
    fn dry_run_uses_the_current_snapshot_and_has_no_side_effects() {
        let mut places = NodeFinder::new(Arc::new(DefaultScheduler), default_profiles(), "process");
        let mut snapshot = Snapshot::default();
        for name in ["n1", "n2", "n3"] {
            put(&mut snapshot, node(name));
        }
        let moody = put(&mut snapshot, pod("moody", "n1", "1500m"));
        let excluded = |names: &[&str]| names.iter().map(|name| Str::from(*name)).collect::<BTreeSet<_>>();
        for _ in 0..3 {
            assert_eq!(places.find(&snapshot, &moody, &excluded(&["n1", "n3"])), Ok("n2".into()));
            let reason = places.find(&snapshot, &moody, &excluded(&["n1", "n2", "n3"])).expect_err("nowhere");
            assert_eq!(reason, "there is no other node");
        }
        let other = put(&mut snapshot, pod("other", "n2", "1"));
        let reason = places.find(&snapshot, &moody, &excluded(&["n1", "n3"])).expect_err("full");
        assert!(reason.contains("Insufficient cpu"), "{reason}");
        let mut ended = Pod::clone(&other);
        ended.status.phase = steersman_domain::PodPhase::Failed;
        put(&mut snapshot, ended);
        assert_eq!(places.find(&snapshot, &moody, &excluded(&["n1", "n3"])), Ok("n2".into()));
        assert_eq!(
            places.find(&snapshot, &moody, &excluded(&[])).map(|_| ()),
            Ok(()),
            "its own node is as good as others"
        );
    }
}
