//! The condition by which a node says that one of its parts has ended or hangs.

use crate::supervision::part_down;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Node};

/// The faults that a message names. Every pod of the node could add one.
const MAX_NAMED: usize = 5;

/// Replaces the reports of the supervisor, the network and the runtimes by one condition. Without a report, only a node
/// that already has the condition gets it, as false.
pub(super) fn combine(conditions: &mut Vec<Condition>, existing: Option<&Node>) {
    let reports: Vec<Condition> = conditions.extract_if(.., |condition| condition.kind == Node::PART_DOWN).collect();
    let faults: Vec<&str> = reports.iter().filter(|report| report.is_true()).map(|report| &*report.message).collect();
    if !faults.is_empty() {
        conditions.push(part_down(true, &message(&faults)));
    } else if existing.is_some_and(|node| condition(&node.status.conditions, Node::PART_DOWN).is_some()) {
        conditions.push(part_down(false, "no node component is known to have stopped or hung"));
    }
}

fn message(faults: &[&str]) -> String {
    match faults.split_at_checked(MAX_NAMED) {
        Some((named, others)) if !others.is_empty() => format!("{}; and {} more", named.join("; "), others.len()),
        _ => faults.join("; "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_become_one_condition_that_is_withdrawn_later() {
        let mut node = Node::default();
        let mut conditions = Vec::new();
        combine(&mut conditions, Some(&node));
        assert_eq!(conditions, []);

        conditions.extend(["a", "b", "c", "d", "e", "f", "g"].map(|fault| part_down(true, fault)));
        combine(&mut conditions, Some(&node));
        assert_eq!(conditions, [part_down(true, "a; b; c; d; e; and 2 more")]);

        node.status.conditions = std::mem::take(&mut conditions);
        combine(&mut conditions, Some(&node));
        assert_eq!(Vec::from_iter(conditions.iter().map(Condition::is_true)), [false]);
    }
}
