//! Containers at their limits of CPU and memory, and limits that nothing can keep.

use crate::facts::observed::Observed;
use crate::facts::{blame, observed};
use crate::finding::{Finding, named};
use crate::view::View;
use steersman_domain::{Pod, Quantity};

const MEBIBYTE: i64 = 1024 * 1024;
/// The share of a limit from which a container counts as being at that limit.
const NEAR_LIMIT_PERCENT: i128 = 90;

/// The use of a resource that has almost reached its limit.
struct NearLimit<'q> {
    used: &'q Quantity,
    limit: &'q Quantity,
}

/// Explains a pod with a memory limit such as `128m`. Nodes report only its effects, such as a full volume.
pub(super) fn mistyped_memory_limit(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
        let Some(limit) = container.resources.limits.get("memory") else { continue };
        if limit.milli() <= 0 || limit.value() >= MEBIBYTE / 8 {
            continue;
        }
        let (bytes, meant) = match limit.milli() % 1000 {
            0 => (limit.value().to_string(), limit.as_str().trim_end_matches(char::is_alphabetic).to_owned()),
            fraction => (format!("{}.{fraction:03}", limit.milli() / 1000), limit.milli().to_string()),
        };
        let cause = format!("container {} has the memory limit {limit}, which is {bytes} bytes", container.name);
        let finding = blame::of_pod(view, pod, "MemoryLimitTooLow", cause);
        return Some(finding.remedy(format!("Did you mean {meant}Mi?")));
    }
    None
}

pub(super) fn throttled(view: &View<'_>, container: Observed<'_>) -> Option<Finding> {
    let NearLimit { used, limit } = near_limit(view, container, "cpu")?;
    let cause = format!("uses {}m of its CPU limit of {limit}, so it is probably throttled", used.milli());
    let finding = observed::of_container(view, container, "CPUAtLimit", &cause);
    Some(finding.remedy("Raise or remove resources.limits.cpu, or run more replicas.").into_warning())
}

pub(super) fn short_of_memory(view: &View<'_>, container: Observed<'_>) -> Option<Finding> {
    let NearLimit { used, limit } = near_limit(view, container, "memory")?;
    let cause = format!(
        "uses {}Mi of its memory limit of {limit}, and will be killed if it reaches the limit",
        used.value() / MEBIBYTE
    );
    let finding = observed::of_container(view, container, "MemoryAtLimit", &cause);
    Some(finding.remedy("Raise resources.limits.memory, or make the program use less.").into_warning())
}

fn near_limit<'q>(view: &'q View<'_>, container: Observed<'q>, resource: &str) -> Option<NearLimit<'q>> {
    let limit = container.spec.resources.limits.get(resource).filter(|limit| limit.milli() > 0)?;
    let Some(used) = view.usage(container.pod).and_then(|usage| usage.of(&container.spec.name, resource)) else {
        view.skip_detail("CPU and memory", &named(&view.workload(container.pod)), "there are no metrics");
        return None;
    };
    let is_near = i128::from(used.milli()) * 100 >= i128::from(limit.milli()) * NEAR_LIMIT_PERCENT;
    is_near.then_some(NearLimit { used, limit })
}
