//! Rules of Kubernetes that only test clusters apply. Other clusters accept these objects: their
//! pods may run without an image and on loopback addresses, and earlier releases stored them.

mod fields;
mod pod_resources;
mod pods;

use super::{MAX_PROBLEMS, Path, VisitScope, visit};
use crate::schema::{Gvk, schema};
use serde_json::{Map, Value};
use std::net::IpAddr;
use steersman_domain::KubernetesVersion;
use steersman_domain::validate::FieldError;
use steersman_domain::validate::FieldErrorKind::{self, Invalid, Required};

/// The part of an object that a request writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    /// All of a new object but its status.
    New,
    /// All of an existing object but its status.
    Main,
    /// The status.
    Status,
}

/// A broken rule: its type, the path below the checked value, and the reason.
type Violation = (FieldErrorKind, String, String);

fn violation(kind: FieldErrorKind, field: &str, detail: &str) -> Violation {
    (kind, field.to_owned(), detail.to_owned())
}

/// Returns the errors for which kube-apiserver rejects an object that Steersman can store.
#[must_use]
pub fn strict_errors(gvk: Gvk<'_>, object: &Value, written: Written) -> Vec<FieldError> {
    strict_errors_in(KubernetesVersion::LATEST, gvk, object, written)
}

/// Like [`strict_errors`], for a version of Kubernetes.
#[must_use]
pub fn strict_errors_in(version: KubernetesVersion, gvk: Gvk<'_>, object: &Value, written: Written) -> Vec<FieldError> {
    let mut found = match written {
        Written::Status => check_status(gvk, &object["status"]),
        Written::New | Written::Main => check_all(gvk, object, |name, map| check_type(version, name, map)),
    };
    if written == Written::New && gvk == Gvk::new("events.k8s.io", "v1", "Event") {
        let required = ["eventTime", "type", "reportingController", "reportingInstance", "action", "reason"];
        let missing = required.into_iter().filter(|field| is_empty(&object[field]));
        found.extend(missing.map(|field| violation(Required, field, "")));
    }
    found.into_iter().take(MAX_PROBLEMS).map(|(kind, path, detail)| FieldError::new(kind, path, detail)).collect()
}

/// Returns the errors for fields of a request's body that may be missing, but not empty. Defaults hide the difference.
#[must_use]
pub fn empty_field_errors(gvk: Gvk<'_>, body: &Value) -> Vec<FieldError> {
    let found = check_all(gvk, body, fields::check_given);
    found.into_iter().map(|(kind, path, detail)| FieldError::new(kind, path, detail)).collect()
}

/// Applies the rules of each type to the objects within an object.
fn check_all(
    gvk: Gvk<'_>,
    object: &Value,
    check: impl Fn(&str, &Map<String, Value>) -> Vec<Violation>,
) -> Vec<Violation> {
    let mut found = Vec::new();
    let Some(id) = schema().of_kind(gvk) else { return found };
    visit(id, object, VisitScope::All, &mut Path::default(), &mut |id, map, path| {
        for (kind, field, detail) in check(schema().get(id).name, map).into_iter().take(MAX_PROBLEMS - found.len()) {
            let path = if field.is_empty() { path.to_string() } else { format!("{path}.{field}") };
            found.push((kind, path, detail));
        }
    });
    found
}

/// Returns the error for the spec of a pod that has the token of a service account in a volume, but names no account.
#[must_use]
pub fn token_without_account(spec: &Value) -> Option<FieldError> {
    let mut sources = items(&spec["volumes"]).flat_map(|volume| items(&volume["projected"]["sources"]));
    (is_empty(&spec["serviceAccountName"]) && sources.any(|source| source["serviceAccountToken"].is_object())).then(
        || {
            FieldError::new(
                Required,
                "spec.serviceAccountName",
                "must be set when a volume projects a service account token",
            )
        },
    )
}

fn is_empty(value: &Value) -> bool {
    value.is_null() || value == "" || value.as_array().is_some_and(Vec::is_empty)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn check_type(version: KubernetesVersion, name: &str, map: &Map<String, Value>) -> Vec<Violation> {
    let field = |name: &str| map.get(name).unwrap_or(&Value::Null);
    let mut found = fields::check(version, name, map);
    found.extend(match name {
        "core.v1.EndpointAddress" => field("ip")
            .as_str()
            .and_then(|ip| ip.parse().ok())
            .filter(IpAddr::is_loopback)
            .map(|_| violation(Invalid, "ip", "may not be in the loopback range (127.0.0.0/8, ::1/128)")),
        "core.v1.ServiceSpec" if field("ipFamilies")[0] == "IPv6" => {
            Some(violation(Invalid, "ipFamilies[0]", "not configured on this cluster"))
        }
        _ => pods::check(name, map),
    });
    found
}

fn check_status(gvk: Gvk<'_>, status: &Value) -> Vec<Violation> {
    match (gvk.group, gvk.kind) {
        ("apps", "Deployment" | "ReplicaSet" | "StatefulSet") | ("", "ReplicationController") => check_counts(status),
        ("batch", "Job") => check_job(status),
        _ => Vec::new(),
    }
}

fn check_counts(status: &Value) -> Vec<Violation> {
    const BOUNDS: [[&str; 2]; 6] = [
        ["updatedReplicas", "replicas"],
        ["currentReplicas", "replicas"],
        ["fullyLabeledReplicas", "replicas"],
        ["readyReplicas", "replicas"],
        ["availableReplicas", "replicas"],
        ["availableReplicas", "readyReplicas"],
    ];
    let count = |field: &str| status[field].as_i64().unwrap_or(0);
    let exceeded = BOUNDS.into_iter().filter(|[part, whole]| count(part) > count(whole));
    exceeded
        .map(|[part, whole]| (Invalid, format!("status.{part}"), format!("cannot be greater than status.{whole}")))
        .collect()
}

fn check_job(status: &Value) -> Vec<Violation> {
    let conditions = status["conditions"].as_array().map_or(&[][..], Vec::as_slice);
    let is = |kind: &str| conditions.iter().any(|condition| condition["type"] == kind && condition["status"] == "True");
    let mut found = Vec::new();
    for (end, earlier) in [("Complete", "SuccessCriteriaMet"), ("Failed", "FailureTarget")] {
        if is(end) && !is(earlier) {
            let detail = format!("cannot set {end}=True condition without the {earlier}=true condition");
            found.push(violation(Invalid, "status.conditions", &detail));
        }
    }
    if is("Complete") && is_empty(&status["completionTime"]) {
        found.push(violation(Required, "status.completionTime", "completionTime is required for Complete jobs"));
    }
    if (is("Complete") || is("Failed")) && is_empty(&status["startTime"]) {
        found.push(violation(Required, "status.startTime", "startTime is required for finished job"));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn paths(gvk: Gvk<'_>, object: &Value, written: Written) -> Vec<String> {
        let text = |error: FieldError| error.to_string().split(':').next().unwrap_or_default().to_owned();
        strict_errors(gvk, object, written).into_iter().map(text).collect()
    }

    #[test]
    fn the_fields_of_pods_are_checked_at_any_depth() {
        let context =
            json!({"privileged": true, "allowPrivilegeEscalation": false, "seccompProfile": {"type": "Localhost"}});
        let spec = json!({"containers": [{"name": "a", "image": "a"}, {"name": "b", "securityContext": context}],
            "volumes": [{"name": "v", "nfs": {"server": "s", "path": "relative"}}]});
        let found = paths(Gvk::new("", "v1", "PodTemplate"), &json!({"template": {"spec": spec}}), Written::Main);
        let expected = [
            "containers[1].image",
            "containers[1].securityContext",
            "containers[1].securityContext.seccompProfile.localhostProfile",
            "volumes[0].nfs.path",
        ];
        assert_eq!(found, expected.map(|path| format!("template.spec.{path}")));
    }

    #[test]
    fn addresses_and_new_events_are_checked() {
        let service = json!({"spec": {"trafficDistribution": "Near", "ipFamilies": ["IPv6"]}});
        let found = paths(Gvk::new("", "v1", "Service"), &service, Written::New);
        assert_eq!(found, ["spec.trafficDistribution", "spec.ipFamilies[0]"]);
        let endpoints = json!({"subsets": [{"addresses": [{"ip": "10.0.0.1"}, {"ip": "127.0.0.1"}]}]});
        assert_eq!(paths(Gvk::new("", "v1", "Endpoints"), &endpoints, Written::New), ["subsets[0].addresses[1].ip"]);
        let event = Gvk::new("events.k8s.io", "v1", "Event");
        assert_eq!([Written::New, Written::Main].map(|written| paths(event, &json!({}), written).len()), [6, 0]);
    }

    #[test]
    fn a_rule_holds_only_in_its_versions() {
        let count = |version: &str, gvk: Gvk<'_>, object: &Value| {
            strict_errors_in(version.parse().expect(version), gvk, object, Written::New).len()
        };
        let service = Gvk::new("", "v1", "Service");
        for (range, refused) in [("10.0.0.1/8", 1), ("::ffff:10.0.0.0/104", 1), ("10.0.0.1/32", 0), ("::1/128", 0)] {
            let object = json!({"spec": {"loadBalancerSourceRanges": ["0.0.0.0/0", range]}});
            assert_eq!(["1.35", "1.36"].map(|version| count(version, service, &object)), [0, refused], "{range}");
        }
        let autoscaler = Gvk::new("autoscaling", "v2", "HorizontalPodAutoscaler");
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"});
        let object = json!({"spec": {"minReplicas": 0, "scaleTargetRef": target}});
        assert_eq!(["1.36", "1.37"].map(|version| count(version, autoscaler, &object)), [1, 0]);
    }

    #[test]
    fn a_status_is_checked_only_when_it_is_written() {
        let gvk = Gvk::new("apps", "v1", "ReplicaSet");
        let set = json!({"status": {"replicas": 1, "readyReplicas": 2}});
        assert_eq!(paths(gvk, &set, Written::Status), ["status.readyReplicas"]);
        assert!(paths(gvk, &set, Written::Main).is_empty());
        let job = json!({"status": {"conditions": [{"type": "Failed", "status": "True"}]}});
        let found = paths(Gvk::new("batch", "v1", "Job"), &job, Written::Status);
        assert_eq!(found, ["status.conditions", "status.startTime"]);
    }
}
