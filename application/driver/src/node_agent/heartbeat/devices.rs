//! The devices of the runtimes as extended resources of the node.
//!
//! Operators may write such resources into the status too, and those stay. So an annotation names the agent's own ones.
//! Without it, a resource that was removed from the settings would stay, and its pods would start without devices.

use std::collections::BTreeSet;
use steersman_domain::ports::DEVICES_CONDITION;
use steersman_domain::{Map, Node, Quantity, Str};

/// On a node: a comma-separated list of the resources that the agent wrote.
const DEVICES: &str = "steersman.io/devices";

/// Writes the amounts of devices into a node, and withdraws the resources of earlier settings.
pub(super) fn publish(node: &mut Node, offered: &Map<i64>) {
    let earlier = node.metadata.annotations.remove(DEVICES).unwrap_or_default();
    let status = &mut node.status;
    let mut names: BTreeSet<&str> = offered.keys().map(Str::as_str).collect();
    for name in earlier.split(',').filter(|name| name.contains('/')) {
        status.allocatable.remove(name);
        // The annotation and the status are two writes. A name stays until a status without it has been stored.
        if status.capacity.remove(name).is_some() {
            names.insert(name);
        }
    }
    for (name, amount) in offered.iter() {
        status.capacity.insert(name.clone(), Quantity::from_units(*amount));
        status.allocatable.insert(name.clone(), Quantity::from_units(*amount));
    }
    if offered.is_empty() && !earlier.is_empty() {
        status.conditions.retain(|condition| condition.kind != DEVICES_CONDITION);
    }
    if !names.is_empty() {
        node.metadata.annotations.insert(DEVICES, Vec::from_iter(names).join(",").into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Condition;

    fn allocatable(node: &Node) -> Vec<String> {
        node.status.allocatable.iter().map(|(name, amount)| format!("{name}={}", amount.value())).collect()
    }

    #[test]
    fn only_the_resources_of_the_agent_are_withdrawn() {
        let mut node = Node::default();
        node.status.allocatable.insert("example.com/licence", Quantity::from_units(5));
        node.status.conditions.push(Condition { kind: DEVICES_CONDITION.into(), ..Condition::default() });
        publish(&mut node, &[("example.com/stick", 1)].into_iter().collect());
        assert_eq!(allocatable(&node), ["example.com/licence=5", "example.com/stick=1"]);
        publish(&mut node, &[("example.com/stick", 0)].into_iter().collect());
        assert_eq!(allocatable(&node), ["example.com/licence=5", "example.com/stick=0"]);

        // The write of the status fails once.
        let stored = node.status.clone();
        publish(&mut node, &Map::new());
        node.status = stored;
        publish(&mut node, &Map::new());
        assert_eq!(allocatable(&node), ["example.com/licence=5"]);
        assert!(node.status.capacity.is_empty() && node.status.conditions.is_empty());
        publish(&mut node, &Map::new());
        assert!(node.metadata.annotations.is_empty());
    }
}
