//! Predicted placement of the pods of an object created with a dry run.

use serde_json::Value;
use std::collections::BTreeMap;

/// On an object created by a dry run: a JSON list of its pods, each with `pod`, `node` (empty if the pod would be
/// pending) and `why`.
const PLACEMENT: &str = "steersman.io/placement";

/// Returns lines to print below the result for the object. Empty for objects without pods, and for
/// servers that do not report placements.
pub(super) fn placement_lines(object: &Value) -> String {
    let text = object["metadata"]["annotations"][PLACEMENT].as_str().unwrap_or("[]");
    let pods: Vec<Value> = serde_json::from_str(text).unwrap_or_default();
    let mut nodes = BTreeMap::<&str, usize>::new();
    let mut pending = BTreeMap::<&str, usize>::new();
    for pod in &pods {
        match pod["node"].as_str().filter(|node| !node.is_empty()) {
            Some(node) => *nodes.entry(node).or_default() += 1,
            None => *pending.entry(pod["why"].as_str().unwrap_or_default()).or_default() += 1,
        }
    }
    let mut lines = String::new();
    if !nodes.is_empty() {
        let each: Vec<_> = nodes.iter().map(|(node, pods)| format!("{node} ({pods})")).collect();
        lines.push_str(&format!("\n  pods would go to {}", each.join(", ")));
    }
    for (reason, pods) in pending {
        lines.push_str(&format!("\n  {pods} would wait: {reason}"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn pods_are_counted_by_node_and_by_pending_reason() {
        let pod = |node: &str, reason: &str| json!({"pod": "p", "node": node, "why": reason});
        let pods = json!([pod("b", ""), pod("a", ""), pod("b", ""), pod("", "0/2 nodes are available")]).to_string();
        let object = json!({"metadata": {"annotations": {"steersman.io/placement": pods}}});
        assert_eq!(
            placement_lines(&object),
            "\n  pods would go to a (1), b (2)\n  1 would wait: 0/2 nodes are available"
        );
        assert_eq!(placement_lines(&json!({})), "");
    }
}
