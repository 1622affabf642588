//! The limits of a pod's cgroup, and the size of its memory volumes. Source of the rules: the kubelet's
//! `ResourceConfigForPod` and `calculateEmptyDirMemorySize`.

use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::container_network::NO_HOST_LOOPBACK;
use steersman_domain::ledger::Resources;
use steersman_domain::ports::Limits;
use steersman_domain::restrictions::PIDS_LIMIT;
use steersman_domain::{Container, Pod, Quantity};

/// Returns the weight and the limits of a whole pod.
pub fn pod_limits(pod: &Pod) -> Limits {
    Limits {
        cpu_request_milli: pod.desired_requests().cpu_milli.max(min_cpu_weight(pod)),
        cpu_limit_milli: total_limit(pod, "cpu", Quantity::milli),
        memory_limit_bytes: total_limit(pod, "memory", Quantity::value),
        pids_limit: 0,
    }
}

/// Returns a pod's lowest CPU weight, in millicores. Docker gives each container the weight of one core, whereas a pod
/// without a request gets almost nothing on a busy node. A tenant's pods get only what their quota has paid for.
fn min_cpu_weight(pod: &Pod) -> i64 {
    let is_confined = pod.metadata.annotations.contains_key(NO_HOST_LOOPBACK);
    if pod.metadata.labels.contains_key(PROJECT_LABEL) && !is_confined { 1000 } else { 0 }
}

/// Returns a limit in the pod's own `spec.resources`.
pub(crate) fn declared_limit(pod: &Pod, resource: &str) -> Option<Quantity> {
    pod.spec.resources.get()?.limits.get(resource).filter(|limit| limit.milli() > 0).cloned()
}

/// Lowers a container's limits to those that its pod declares. The pod's cgroup would enforce CPU and memory anyway, but
/// programs size their heaps and thread pools by the container's cgroup.
pub(crate) fn within_pod(pod: &Pod, limits: Limits) -> Limits {
    /// The kernel rejects a higher `pids.max`.
    const MAX_PIDS: i64 = 1 << 22;
    let lowest =
        |own: i64, of_pod: Option<i64>| of_pod.into_iter().chain([own]).filter(|it| *it > 0).min().unwrap_or(0);
    let pids = pod.metadata.annotations.get(PIDS_LIMIT).and_then(|text| text.parse::<i64>().ok());
    Limits {
        cpu_request_milli: limits.cpu_request_milli,
        cpu_limit_milli: lowest(limits.cpu_limit_milli, declared_limit(pod, "cpu").map(|it| it.milli())),
        memory_limit_bytes: lowest(limits.memory_limit_bytes, declared_limit(pod, "memory").map(|it| it.value())),
        pids_limit: lowest(limits.pids_limit, pids.map(|pids| pids.min(MAX_PIDS))),
    }
}

/// Returns the pod's declared limit, or else that of all containers that run together, plus the runtime's overhead.
/// Without a declared limit, it is 0, which means unlimited, if one container lacks a limit for the resource.
fn total_limit(pod: &Pod, resource: &str, number: fn(&Quantity) -> i64) -> i64 {
    let overhead = pod.spec.overhead.get(resource).map_or(0, number);
    if let Some(limit) = declared_limit(pod, resource) {
        return number(&limit).saturating_add(overhead);
    }
    let mut containers = pod.spec.init_containers.iter().chain(&pod.spec.containers);
    if !containers.all(|container| container.resources.limits.get(resource).map_or(0, number) > 0) {
        return 0;
    }
    let total = number(&pod.together(Container::limited).get(resource).quantity());
    total.saturating_add(overhead)
}

/// Returns the size of an `emptyDir` in memory: the least of its `sizeLimit`, the limit of the pod, and the allocatable
/// memory of the node. A value of 0 is no limit.
pub(crate) fn memory_volume_size(pod: &Pod, size_limit: i64, allocatable: &Resources) -> i64 {
    let bounds = [size_limit, total_limit(pod, "memory", Quantity::value), allocatable.memory_bytes];
    bounds.into_iter().filter(|bytes| *bytes > 0).min().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pod(spec: Value) -> Pod {
        serde_json::from_value(json!({"spec": spec})).unwrap()
    }

    fn limited(cpu: &str, memory: &str) -> Value {
        json!({"resources": {"limits": {"cpu": cpu, "memory": memory}}})
    }

    #[test]
    fn a_pod_is_limited_to_the_containers_that_run_together() {
        let mut sidecar = limited("100m", "10Mi");
        sidecar["restartPolicy"] = json!("Always");
        let limits = pod_limits(&pod(json!({
            "initContainers": [sidecar, limited("2", "20Mi"), limited("1", "20Mi")],
            "containers": [limited("200m", "30Mi"), limited("300m", "40Mi")],
            "overhead": {"cpu": "5m", "memory": "1Mi"},
        })));
        let expected =
            Limits { cpu_request_milli: 2105, cpu_limit_milli: 2105, memory_limit_bytes: 81 << 20, pids_limit: 0 };
        assert_eq!(limits, expected);
    }

    #[test]
    fn one_container_without_a_limit_leaves_that_resource_unlimited() {
        let init = json!({"resources": {"limits": {"cpu": "100m"}}});
        let spec =
            json!({"initContainers": [init], "containers": [limited("1", "1Gi")], "overhead": {"memory": "1Mi"}});
        let limits = pod_limits(&pod(spec));
        assert_eq!((limits.cpu_limit_milli, limits.memory_limit_bytes), (1000, 0));
    }

    #[test]
    fn declared_limits_bound_the_pod_and_each_container() {
        let containers = json!([limited("1", "80Mi"), limited("1", "80Mi"), {}]);
        let mut pod = pod(json!({"resources": {"limits": {"cpu": 2, "memory": "100Mi"}}, "containers": containers}));
        let of_pod = pod_limits(&pod);
        assert_eq!((of_pod.cpu_limit_milli, of_pod.memory_limit_bytes), (2000, 100 << 20));

        let own = Limits { cpu_limit_milli: 500, pids_limit: 4096, ..Limits::default() };
        assert_eq!(within_pod(&pod, own), Limits { memory_limit_bytes: 100 << 20, ..own });
        for (annotated, expected) in [("10", 10), ("5000", 4096)] {
            pod.metadata.annotations.insert(PIDS_LIMIT, annotated.into());
            assert_eq!(within_pod(&pod, own).pids_limit, expected);
        }
    }

    #[test]
    fn a_memory_volume_has_the_least_of_its_bounds() {
        let node = Resources { memory_bytes: 1000, ..Resources::default() };
        for (memory, size_limit, expected) in
            [("0", 0, 1000), ("0", 2000, 1000), ("500", 0, 500), ("500", 700, 500), ("500", 100, 100), ("2k", 0, 1000)]
        {
            let pod = pod(json!({"containers": [limited("1", memory)]}));
            assert_eq!(memory_volume_size(&pod, size_limit, &node), expected, "{memory}, {size_limit}");
        }
    }

    #[test]
    fn a_compose_service_has_the_weight_of_a_core_unless_it_belongs_to_a_tenant() {
        let mut pod = Pod::default();
        assert_eq!(pod_limits(&pod).cpu_request_milli, 0);
        pod.metadata.labels.insert(PROJECT_LABEL, "shop".into());
        assert_eq!(pod_limits(&pod).cpu_request_milli, 1000);
        pod.metadata.annotations.insert(NO_HOST_LOOPBACK, "true".into());
        assert_eq!(pod_limits(&pod).cpu_request_milli, 0);
    }
}
