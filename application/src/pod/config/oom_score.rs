//! The order in which the kernel kills containers when the node is out of memory. Source: Kubernetes
//! "Node out of memory behavior".

use crate::pod::roles::Role;
use steersman_domain::{Container, Pod, Quantity};

const GUARANTEED: i32 = -997;
const BEST_EFFORT: i32 = 1000;
/// The kernel adds the share of the memory that a process uses, in thousandths. So a Burstable
/// container is never behind a Guaranteed one that has all memory.
const LOWEST_BURSTABLE: i32 = 1000 + GUARANTEED;

/// Returns the `oom_score_adj` of a container on a node with this much memory.
pub(super) fn oom_score(pod: &Pod, container: &Container, role: Role, memory_bytes: i64) -> i32 {
    match pod.qos_class() {
        _ if pod.spec.priority_class_name == "system-node-critical" => GUARANTEED,
        "Guaranteed" => GUARANTEED,
        "BestEffort" => BEST_EFFORT,
        _ => {
            // A sidecar is not killed before the containers that need it.
            let served = pod.spec.containers.iter().filter(|_| role == Role::Sidecar).map(|c| request(c)).min();
            let request = request(container).max(served.unwrap_or(0));
            let share = request.saturating_mul(1000).checked_div(memory_bytes).unwrap_or(0);
            BEST_EFFORT
                .saturating_sub(i32::try_from(share).unwrap_or(i32::MAX))
                .clamp(LOWEST_BURSTABLE, BEST_EFFORT - 1)
        }
    }
}

fn request(container: &Container) -> i64 {
    let resources = &container.resources;
    resources.requests.get("memory").or(resources.limits.get("memory")).map_or(0, Quantity::value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::roles::all_containers;
    use serde_json::{Value, json};

    fn scores(spec: Value) -> Vec<i32> {
        let pod: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        all_containers(&pod).map(|(role, container)| oom_score(&pod, container, role, 1000 << 20)).collect()
    }

    fn requesting(memory: &str) -> Value {
        json!({"resources": {"requests": {"memory": memory}}})
    }

    #[test]
    fn scores_follow_the_class_and_the_request() {
        assert_eq!(scores(json!({"containers": [{}]})), [1000]);
        assert_eq!(scores(json!({"containers": [{"resources": {"limits": {"cpu": "1", "memory": "1Mi"}}}]})), [-997]);
        assert_eq!(scores(json!({"containers": [{}], "priorityClassName": "system-node-critical"})), [-997]);
        assert_eq!(scores(json!({"containers": [{}, requesting("100Mi"), requesting("8Ti")]})), [999, 900, 3]);
    }

    #[test]
    fn a_sidecar_outlasts_the_smallest_container() {
        let init = json!([{}, {"restartPolicy": "Always"}]);
        let main = json!([requesting("100Mi"), requesting("200Mi")]);
        assert_eq!(scores(json!({"initContainers": init, "containers": main})), [999, 900, 900, 800]);
    }
}
