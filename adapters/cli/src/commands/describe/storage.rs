//! Descriptions of volumes, claims and storage classes.

use super::{Page, joined, plain};
use serde_json::Value;

/// The annotation that marks the default storage class.
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

/// Formats access modes as `kubectl get` does.
fn modes(list: &Value) -> String {
    let short = |mode: &Value| match mode.as_str() {
        Some("ReadWriteOnce") => "RWO".to_owned(),
        Some("ReadOnlyMany") => "ROX".to_owned(),
        Some("ReadWriteMany") => "RWX".to_owned(),
        Some("ReadWriteOncePod") => "RWOP".to_owned(),
        _ => plain(mode),
    };
    let short: Vec<_> = list.as_array().into_iter().flatten().map(short).collect();
    if short.is_empty() { "<none>".to_owned() } else { short.join(",") }
}

/// Formats a phase with its details.
fn status(object: &Value) -> String {
    let status = &object["status"];
    let terminating = if object["metadata"]["deletionTimestamp"].is_string() { "Terminating, " } else { "" };
    let detail = status["message"].as_str().filter(|text| !text.is_empty()).map(|text| format!(": {text}"));
    format!("{terminating}{}{}", plain(&status["phase"]), detail.unwrap_or_default())
}

/// Formats the requirements of a node selector term.
fn term(term: &Value) -> String {
    let lists = ["matchExpressions", "matchFields"];
    let all = lists.iter().flat_map(|list| term[list].as_array().into_iter().flatten());
    let one = |r: &Value| {
        let operator = r["operator"].as_str().unwrap_or("In").to_lowercase();
        let values = r["values"].as_array().map(|_| format!(" [{}]", joined(&r["values"]))).unwrap_or_default();
        format!("{} {operator}{values}", plain(&r["key"]))
    };
    all.map(one).collect::<Vec<_>>().join(" and ")
}

/// Describes where the data is stored: the type of the source and its main fields.
fn source(spec: &Value) -> Option<String> {
    const NON_SOURCE_FIELDS: [&str; 9] = [
        "accessModes",
        "capacity",
        "claimRef",
        "mountOptions",
        "nodeAffinity",
        "persistentVolumeReclaimPolicy",
        "storageClassName",
        "volumeAttributesClassName",
        "volumeMode",
    ];
    let (kind, source) = spec.as_object()?.iter().find(|(name, _)| !NON_SOURCE_FIELDS.contains(&name.as_str()))?;
    Some(match source["path"].as_str() {
        Some(path) => format!("{kind} {path}"),
        None => format!("{kind} {source}"),
    })
}

pub(super) fn volume(page: &mut Page, object: &Value) {
    let spec = &object["spec"];
    page.field("StorageClass", plain(&spec["storageClassName"]));
    page.field("Status", status(object));
    let claim = &spec["claimRef"];
    let named = || format!("{}/{}", plain(&claim["namespace"]), plain(&claim["name"]));
    page.field("Claim", if claim.is_object() { named() } else { "<none>".to_owned() });
    page.field("Reclaim Policy", plain(&spec["persistentVolumeReclaimPolicy"]));
    page.field("Access Modes", modes(&spec["accessModes"]));
    page.field("VolumeMode", plain(&spec["volumeMode"]));
    page.field("Capacity", plain(&spec["capacity"]["storage"]));
    let terms = spec["nodeAffinity"]["required"]["nodeSelectorTerms"].as_array();
    let terms: Vec<_> = terms.into_iter().flatten().map(term).collect();
    page.field("Node Affinity", if terms.is_empty() { "<none>".to_owned() } else { terms.join(", or ") });
    page.field("Source", source(spec).unwrap_or_else(|| "<none>".to_owned()));
    if spec["mountOptions"].is_array() {
        page.field("Mount Options", joined(&spec["mountOptions"]));
    }
}

/// Returns whether a pod mounts a claim.
pub(super) fn uses(pod: &Value, claim: &str) -> bool {
    let pod_name = pod["metadata"]["name"].as_str().unwrap_or_default();
    pod["spec"]["volumes"].as_array().into_iter().flatten().any(|volume| {
        let ephemeral = || volume["name"].as_str().is_some_and(|name| claim == format!("{pod_name}-{name}"));
        volume["persistentVolumeClaim"]["claimName"] == claim || volume["ephemeral"].is_object() && ephemeral()
    })
}

/// Describes a claim. `pods` are those of its namespace; `volume` is the bound one, if it can be
/// read.
pub(super) fn claim(page: &mut Page, object: &Value, pods: &[Value], volume: Option<&Value>) {
    let spec = &object["spec"];
    let claim_status = &object["status"];
    page.field("StorageClass", plain(&spec["storageClassName"]));
    page.field("Status", status(object));
    page.field("Volume", plain(&spec["volumeName"]));
    let capacity = &claim_status["capacity"]["storage"];
    let requested = &spec["resources"]["requests"]["storage"];
    page.field(
        "Capacity",
        if capacity == requested {
            plain(capacity)
        } else {
            format!("{} ({} requested)", plain(capacity), plain(requested))
        },
    );
    page.field(
        "Access Modes",
        modes(if claim_status["accessModes"].is_array() { &claim_status["accessModes"] } else { &spec["accessModes"] }),
    );
    page.field("VolumeMode", plain(&spec["volumeMode"]));
    if let Some(volume) = volume {
        let spec = &volume["spec"];
        let terms = spec["nodeAffinity"]["required"]["nodeSelectorTerms"].as_array();
        let terms: Vec<_> = terms.into_iter().flatten().map(term).collect();
        let nodes = if terms.is_empty() { String::new() } else { format!(", where {}", terms.join(", or ")) };
        page.field("Data", format!("{}{nodes}", source(spec).unwrap_or_else(|| "<none>".to_owned())));
    }
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let users: Vec<_> = pods.iter().filter(|pod| uses(pod, name)).map(|pod| plain(&pod["metadata"]["name"])).collect();
    page.field("Used By", if users.is_empty() { "<none>".to_owned() } else { users.join(", ") });
}

/// Describes a storage class. `volumes` has all volumes.
pub(super) fn class(page: &mut Page, object: &Value, volumes: &[Value]) {
    let is_default = object["metadata"]["annotations"][DEFAULT_CLASS] == "true";
    page.field("IsDefaultClass", if is_default { "Yes" } else { "No" });
    page.field("Provisioner", plain(&object["provisioner"]));
    page.pairs("Parameters", &object["parameters"]);
    page.field("Reclaim Policy", plain(&object["reclaimPolicy"]));
    page.field("Binding Mode", plain(&object["volumeBindingMode"]));
    page.field("Expansion", if object["allowVolumeExpansion"] == true { "allowed" } else { "not allowed" });
    if object["mountOptions"].is_array() {
        page.field("Mount Options", joined(&object["mountOptions"]));
    }
    page.tree("Allowed Topologies", &object["allowedTopologies"]);
    let count =
        volumes.iter().filter(|volume| volume["spec"]["storageClassName"] == object["metadata"]["name"]).count();
    page.field("Volumes", count.to_string());
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn has(page: Page, lines: &[&str]) {
        for line in lines {
            assert!(page.text.lines().any(|found| found == *line), "no {line:?} in\n{}", page.text);
        }
    }

    fn a_volume() -> Value {
        let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n1"]}]});
        json!({"metadata": {"name": "pv"}, "status": {"phase": "Released", "message": "left over"}, "spec": {
            "accessModes": ["ReadWriteOnce", "ReadOnlyMany"], "capacity": {"storage": "1Gi"}, "local": {"path": "/data/pv"},
            "claimRef": {"namespace": "d", "name": "c"}, "storageClassName": "local", "volumeMode": "Filesystem",
            "persistentVolumeReclaimPolicy": "Retain", "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}})
    }

    #[test]
    fn volumes_show_source_and_claim() {
        let mut page = Page::default();
        volume(&mut page, &a_volume());
        has(
            page,
            &[
                "Status:           Released: left over",
                "Claim:            d/c",
                "Reclaim Policy:   Retain",
                "Access Modes:     RWO,ROX",
                "Capacity:         1Gi",
                "Node Affinity:    kubernetes.io/hostname in [n1]",
                "Source:           local /data/pv",
            ],
        );
    }

    #[test]
    fn claims_show_their_pods() {
        let object = json!({"metadata": {"name": "p-v"}, "status": {"phase": "Bound", "capacity": {"storage": "1Gi"}},
            "spec": {"volumeName": "pv", "accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "2Gi"}}}});
        let pod = |name: &str, volume: Value| json!({"metadata": {"name": name}, "spec": {"volumes": [volume]}});
        let pods = [
            pod("p", json!({"name": "v", "ephemeral": {}})),
            pod("q", json!({"name": "w", "persistentVolumeClaim": {"claimName": "p-v"}})),
            pod("r", json!({"name": "v", "emptyDir": {}})),
        ];
        let mut page = Page::default();
        claim(&mut page, &object, &pods, Some(&a_volume()));
        has(
            page,
            &[
                "Volume:           pv",
                "Capacity:         1Gi (2Gi requested)",
                "Access Modes:     RWX",
                "Data:             local /data/pv, where kubernetes.io/hostname in [n1]",
                "Used By:          p, q",
            ],
        );
    }

    #[test]
    fn classes_show_provisioning_settings() {
        let object = json!({"metadata": {"name": "local", "annotations": {DEFAULT_CLASS: "true"}},
            "provisioner": "steersman.io/local", "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": true});
        let mut page = Page::default();
        class(&mut page, &object, &[a_volume(), json!({})]);
        has(
            page,
            &[
                "IsDefaultClass:   Yes",
                "Provisioner:      steersman.io/local",
                "Parameters:       <none>",
                "Binding Mode:     WaitForFirstConsumer",
                "Expansion:        allowed",
                "Volumes:          1",
            ],
        );
    }
}
