//! Pods that request more of a resource than any node has.

use super::rollout_conflicts;
use crate::facts::blame::fits_nowhere;
use crate::facts::node_state::missing_device;
use crate::finding::Finding;
use crate::view::View;
use std::collections::BTreeMap;
use steersman_domain::ledger::{Resources, Shortage, counts};
use steersman_domain::{Kind, Node, Pod, Quantity};

/// The room of a node with which the requests of a pod are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Room {
    /// All that the node offers to pods, as if it were empty.
    Allocatable,
    /// What the pods on the node have left over.
    Free,
}

/// The resource that a node lacks most for a pod.
struct Lack<'n> {
    node: &'n Node,
    shortage: Shortage,
}

/// Returns how much of the requested amount a node has, in thousandths.
fn covered_share(shortage: &Shortage) -> i128 {
    i128::from(shortage.free) * 1000 / i128::from(shortage.requested)
}

/// Returns an amount of a resource as a manifest would write it.
fn quantity(resource: &str, amount: i64) -> Quantity {
    match resource {
        "cpu" => Quantity::from_milli(amount),
        "memory" | "ephemeral-storage" => Quantity::from_bytes(amount),
        _ => Quantity::from_units(amount),
    }
}

/// Returns a finding if none of the nodes has room for a pod. It names the node that comes closest.
pub(super) fn shortage(view: &View<'_>, pod: &Pod, nodes: &[&Node], room: Room) -> Option<Finding> {
    if room == Room::Free && !view.knows(Kind::Pod, "") {
        return None;
    }
    let Lack { node, shortage } = smallest_lack(view, pod, nodes, room)?;
    let node = &node.metadata.name;
    let resource = &shortage.resource;
    if let Some(missing) = nodes.iter().find_map(|node| missing_device(node, resource)) {
        return Some(missing);
    }
    let requested = quantity(resource, shortage.requested);
    let free = quantity(resource, shortage.free);
    let why;
    let remedy;
    if resource == "pods" {
        why = "every suitable node has reached its pod limit".to_owned();
        remedy = "Add a node.";
    } else if room == Room::Free {
        why = format!(
            "it requests {requested} {resource}, but the most that any suitable node has free is {free}, on \
             node {node}"
        );
        remedy = "Lower the requests, run fewer pods, or add a node.";
    } else if shortage.free == 0 {
        why = format!("it requests {requested} {resource}, which no suitable node offers");
        remedy = "Add a node with that resource, or fix the resource name. Use `--devices` to offer a host device.";
    } else {
        why = format!("it requests {requested} {resource}, but the largest suitable node, {node}, has only {free}");
        remedy = "Lower the request, or add a larger node.";
    }
    let finding = fits_nowhere(view, pod, "InsufficientResources", &why).remedy(remedy);
    if room == Room::Free
        && let Some(old) =
            rollout_conflicts::old_pods(view, pod).into_iter().find(|old| fits_instead(view, pod, old, nodes))
    {
        let what = if resource == "pods" { "the pod slot".to_owned() } else { format!("the {resource}") };
        return Some(rollout_conflicts::blocked_by(finding, old, &what));
    }
    Some(finding)
}

/// Returns whether a pod would fit on one of the nodes once another pod has left it.
fn fits_instead(view: &View<'_>, pod: &Pod, other: &Pod, nodes: &[&Node]) -> bool {
    let Some(node) = nodes.iter().find(|node| node.metadata.name == other.spec.node_name) else { return false };
    let mut capacity = Resources::of_list(&node.status.allocatable);
    capacity.add(&other.requests());
    allocated_on(view, &node.metadata.name).shortages(&capacity, &pod.requests()).is_empty()
}

/// Returns the lack of the node that comes closest to the requests of a pod, or `None` if a node lacks nothing.
fn smallest_lack<'n>(view: &View<'_>, pod: &Pod, nodes: &[&'n Node], room: Room) -> Option<Lack<'n>> {
    let requests = pod.requests();
    let mut smallest: Option<Lack<'n>> = None;
    for &node in nodes {
        let used = match room {
            Room::Allocatable => Resources::default(),
            Room::Free => allocated_on(view, &node.metadata.name),
        };
        let shortages = used.shortages(&Resources::of_list(&node.status.allocatable), &requests);
        let shortage = shortages.into_iter().min_by_key(covered_share)?;
        if smallest.as_ref().is_none_or(|lack| covered_share(&shortage) > covered_share(&lack.shortage)) {
            smallest = Some(Lack { node, shortage });
        }
    }
    smallest
}

/// Returns the sum of the requests of the pods on a node.
fn allocated_on(view: &View<'_>, node: &str) -> Resources {
    let by_node = view.allocated.get_or_init(|| {
        let mut by_node: BTreeMap<&str, Resources> = BTreeMap::new();
        for pod in view.scene.snapshot.all::<Pod>().filter(|pod| counts(pod)) {
            by_node.entry(&pod.spec.node_name).or_default().add(&pod.requests());
        }
        by_node
    });
    by_node.get(node).cloned().unwrap_or_default()
}
