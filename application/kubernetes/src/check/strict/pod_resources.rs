//! The rules for the resources of a whole pod, which must cover those of its containers.

use super::{Violation, is_empty, items, violation};
use serde_json::{Map, Value};
use steersman_domain::Quantity;
use steersman_domain::validate::FieldErrorKind::{Forbidden, Invalid, NotSupported};

/// Returns thousandths of a unit. Kubernetes reads `null` as zero.
fn milli(amount: &Value) -> i128 {
    amount.as_str().and_then(|text| Quantity::parse(text).ok()).map_or(0, |quantity| quantity.milli().into())
}

fn amounts<'a>(spec: &'a Map<String, Value>, part: &str) -> impl Iterator<Item = (&'a String, &'a Value)> + use<'a> {
    spec.get("resources").and_then(|resources| resources[part].as_object()).into_iter().flatten()
}

/// Returns the highest sum of the `requests` or `limits` of containers that run at the same time.
fn total(spec: &Map<String, Value>, part: &str, name: &str) -> i128 {
    let containers = |list: &str| spec.get(list).into_iter().flat_map(items);
    let amount = |container: &Value| milli(&container["resources"][part][name]);
    let mut sidecars = 0;
    let mut peak = 0;
    for container in containers("initContainers") {
        peak = peak.max(sidecars + amount(container));
        sidecars += if container["restartPolicy"] == "Always" { amount(container) } else { 0 };
    }
    peak.max(sidecars + containers("containers").map(amount).sum::<i128>())
}

/// Returns the first broken rule of a pod or a template.
pub(super) fn check(spec: &Map<String, Value>) -> Option<Violation> {
    let resources = spec.get("resources")?;
    let invalid = |part: &str, name: &str, detail| violation(Invalid, &format!("resources.{part}[{name}]"), detail);
    if resources.is_object() && spec.get("os").is_some_and(|os| os["name"] == "windows") {
        return Some(violation(Forbidden, "resources", "may not be set for a windows pod"));
    }
    if !is_empty(&resources["claims"]) {
        return Some(violation(Forbidden, "resources.claims", "claims may not be set for Resources at pod-level"));
    }
    for (name, amount) in amounts(spec, "requests").chain(amounts(spec, "limits")) {
        if !matches!(name.as_str(), "cpu" | "memory") && !name.starts_with("hugepages-") {
            return Some(violation(NotSupported, "resources", "supported values: cpu, memory and hugepages-SIZE"));
        }
        if milli(amount) < 0 {
            return Some(violation(Invalid, "resources", "must be greater than or equal to 0"));
        }
    }
    for (name, request) in amounts(spec, "requests") {
        if resources["limits"].get(name).is_some_and(|limit| milli(request) > milli(limit)) {
            return Some(invalid("requests", name, "must be less than or equal to the limit"));
        }
        if milli(request) < total(spec, "requests", name) {
            return Some(invalid("requests", name, "must be greater than or equal to aggregate container requests"));
        }
    }
    let containers = || spec.get("containers").into_iter().flat_map(items);
    let needed = |name: &str| match name.starts_with("hugepages-") {
        true => total(spec, "limits", name),
        false => containers().map(|one| milli(&one["resources"]["limits"][name])).max().unwrap_or(0),
    };
    let (name, _) = amounts(spec, "limits").find(|(name, limit)| milli(limit) < needed(name))?;
    Some(invalid("limits", name, "must be greater than or equal to the limits of the containers"))
}

/// Returns the violation of a pod whose limit is below the request that it gets by default. Templates have no such default.
pub(super) fn check_default(spec: &Map<String, Value>) -> Option<Violation> {
    let is_default = |name: &str| amounts(spec, "requests").all(|(given, _)| given != name);
    let (name, _) = amounts(spec, "limits")
        .find(|(name, limit)| is_default(name) && milli(limit) < total(spec, "requests", name))?;
    let detail = "must be greater than or equal to aggregate container requests";
    Some(violation(Invalid, &format!("spec.resources.limits[{name}]"), detail))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_resources_of_a_pod_cover_its_containers() {
        let wants = |cpu: &str| json!({"requests": {"cpu": cpu}, "limits": {"memory": "1Gi"}});
        let path = |resources: Value| {
            let spec = json!({"resources": resources, "containers": [{"resources": wants("1")}], "initContainers": [
                {"restartPolicy": "Always", "resources": wants("1")}, {"resources": wants("2")}]});
            let spec = spec.as_object().unwrap();
            check(spec).or_else(|| check_default(spec)).map(|(_, path, _)| path).unwrap_or_default()
        };
        assert_eq!(path(json!({"requests": {"cpu": "3"}, "limits": {"cpu": "3", "memory": "1Gi"}})), "");
        assert_eq!(path(json!({"requests": {"cpu": "2900m"}})), "resources.requests[cpu]");
        assert_eq!(path(json!({"requests": {"cpu": "4"}, "limits": {"cpu": "3"}})), "resources.requests[cpu]");
        assert_eq!(path(json!({"limits": {"memory": "1G"}})), "resources.limits[memory]");
        assert_eq!(path(json!({"limits": {"cpu": "2"}})), "spec.resources.limits[cpu]");
        assert_eq!(path(json!({"limits": {"ephemeral-storage": "1"}})), "resources");
        assert_eq!(path(json!({"claims": [{"name": "a"}]})), "resources.claims");
    }
}
