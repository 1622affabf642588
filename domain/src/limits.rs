//! LimitRange defaults and checks for pods. The rules and messages come from Kubernetes'
//! `plugin/pkg/admission/limitranger/admission.go`.

use crate::amounts::Amounts;
use crate::quantity::Amount;
use crate::{Container, LimitRange, LimitRangeItem, Map, PersistentVolumeClaim, Pod, Quantity, Shared};

/// The annotation that lists the applied defaults.
const ANNOTATION: &str = "kubernetes.io/limit-ranger";

impl LimitRange {
    /// Fills in missing requests and limits on a pod's containers, and records them in an annotation.
    pub fn complete(&self, pod: &mut Pod) {
        let Some(item) = self.spec.limits.iter().find(|item| item.kind == "Container") else { return };
        let mut applied = Vec::new();
        let spec = &mut pod.spec;
        for (list, role) in [(&mut spec.containers, "container"), (&mut spec.init_containers, "init container")] {
            for container in list {
                let mut resources = container.resources.clone();
                // A limit without a request becomes the request, regardless of the default.
                fill(&mut resources.requests, &container.resources.limits);
                let requests = fill(&mut resources.requests, &item.default_request);
                let limits = fill(&mut resources.limits, &item.default);
                for (names, part) in [(&requests, "request"), (&limits, "limit")] {
                    if !names.is_empty() {
                        applied.push(format!("{} {part} for {role} {}", names.join(", "), container.name));
                    }
                }
                if !requests.is_empty() || !limits.is_empty() {
                    Shared::make_mut(container).resources = resources;
                }
            }
        }
        if !applied.is_empty() {
            let applied = format!("LimitRanger plugin set: {}", applied.join("; "));
            pod.metadata.annotations.insert(ANNOTATION, applied.into());
        }
    }

    /// Returns a message for each limit that a pod violates. Empty if the pod is valid.
    pub fn breaches(&self, pod: &Pod) -> Vec<String> {
        let mut violations = Vec::new();
        for item in &self.spec.limits {
            match item.kind.as_str() {
                "Container" => {
                    for container in pod.spec.containers.iter().chain(&pod.spec.init_containers) {
                        check(item, &container.requested(), &container.limited(), &mut violations);
                    }
                }
                "Pod" => {
                    check(item, &pod.together(Container::requested), &pod.together(Container::limited), &mut violations)
                }
                _ => {}
            }
        }
        violations
    }

    /// Returns the limits that a persistent volume claim violates. An unchanged request is not checked again.
    pub fn claim_breaches(&self, new: &PersistentVolumeClaim, old: Option<&PersistentVolumeClaim>) -> Vec<String> {
        let requests = Amounts::of(&new.spec.resources.requests);
        let before = old.map(|old| Amounts::of(&old.spec.resources.requests)).unwrap_or_default();
        let changed = |name: &str| requests.find(name).is_none_or(|request| before.find(name) != Some(request));
        let mut violations = Vec::new();
        for item in self.spec.limits.iter().filter(|item| item.kind == "PersistentVolumeClaim") {
            let kind = &item.kind;
            for (name, min) in item.min.iter().filter(|(name, _)| changed(name)) {
                let detail = check_minimum(name, min, &requests, &Amounts::default());
                violations.extend(detail.map(|detail| format!("minimum {name} usage per {kind} is {detail}")));
            }
            for (name, max) in item.max.iter().filter(|(name, _)| changed(name)) {
                let detail = match requests.find(name) {
                    None => format!("{max}.  No request is specified"),
                    Some(request) if request > max.amount() => {
                        format!("{max}, but request is {}", text(name, request))
                    }
                    Some(_) => continue,
                };
                violations.push(format!("maximum {name} usage per {kind} is {detail}"));
            }
        }
        violations
    }
}

/// Adds missing entries to a list and returns their names.
fn fill<'a>(list: &mut Map<Quantity>, from: &'a Map<Quantity>) -> Vec<&'a str> {
    let mut names = Vec::new();
    for (name, quantity) in from.iter() {
        if !list.contains_key(name) {
            list.insert(name.clone(), quantity.clone());
            names.push(name.as_str());
        }
    }
    names
}

fn check(item: &LimitRangeItem, requests: &Amounts, limits: &Amounts, violations: &mut Vec<String>) {
    let kind = &item.kind;
    for (name, min) in item.min.iter() {
        violations.extend(
            check_minimum(name, min, requests, limits)
                .map(|detail| format!("minimum {name} usage per {kind} is {detail}")),
        );
    }
    for (name, max) in item.max.iter() {
        violations.extend(
            check_maximum(name, max, requests, limits)
                .map(|detail| format!("maximum {name} usage per {kind} is {detail}")),
        );
    }
    for (name, ratio) in item.max_limit_request_ratio.iter() {
        let detail = check_ratio(ratio, requests.get(name), limits.get(name));
        violations.extend(
            detail.map(|detail| format!("{name} max limit to request ratio per {kind} is {ratio}, but {detail}")),
        );
    }
}

/// Formats an amount for messages.
fn text(name: &str, amount: Amount) -> Quantity {
    if is_bytes(name) { amount.bytes() } else { amount.quantity() }
}

/// Returns whether a resource is measured in bytes.
pub fn is_bytes(name: &str) -> bool {
    name.ends_with("memory") || name.ends_with("storage") || name.contains("hugepages-")
}

fn check_minimum(name: &str, min: &Quantity, requests: &Amounts, limits: &Amounts) -> Option<String> {
    let request = requests.find(name);
    let limit = limits.find(name);
    let Some(request) = request else { return Some(format!("{min}.  No request is specified")) };
    if request < min.amount() {
        return Some(format!("{min}, but request is {}", text(name, request)));
    }
    let limit = limit.filter(|limit| *limit < min.amount())?;
    Some(format!("{min}, but limit is {}", text(name, limit)))
}

fn check_maximum(name: &str, max: &Quantity, requests: &Amounts, limits: &Amounts) -> Option<String> {
    let Some(limit) = limits.find(name) else { return Some(format!("{max}.  No limit is specified")) };
    if limit > max.amount() {
        return Some(format!("{max}, but limit is {}", text(name, limit)));
    }
    let request = requests.find(name).filter(|request| *request > max.amount())?;
    Some(format!("{max}, but request is {}", text(name, request)))
}

fn check_ratio(ratio: &Quantity, request: Amount, limit: Amount) -> Option<String> {
    if request == Amount::ZERO {
        return Some("no request is specified or request is 0".into());
    }
    if limit == Amount::ZERO {
        return Some("no limit is specified or limit is 0".into());
    }
    let (whole, millionths) = limit.over(request, ratio.amount())?;
    Some(format!("provided ratio is {whole}.{millionths:06}"))
}

#[cfg(test)]
#[path = "limits/tests.rs"]
mod tests;
