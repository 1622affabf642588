//! The rules that relate several fields of a pod or an autoscaler.

use super::{Violation, is_empty, items, pod_resources, violation};
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use steersman_domain::names;
use steersman_domain::validate::FieldErrorKind::{Forbidden, Invalid, NotFound, NotSupported, Required};

const RESOURCES: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
const BYTE_DIVISORS: [&str; 13] = ["1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei"];
/// Fields of security contexts that a pod for Windows cannot have.
const LINUX_FIELDS: &str = "allowPrivilegeEscalation appArmorProfile capabilities fsGroup fsGroupChangePolicy privileged \
    procMount readOnlyRootFilesystem runAsGroup runAsUser seLinuxOptions seccompProfile supplementalGroups sysctls";

/// Returns the first broken rule of a type.
pub(super) fn check(type_name: &str, map: &Map<String, Value>) -> Option<Violation> {
    let field = |name: &str| map.get(name).unwrap_or(&Value::Null);
    let text = |name: &str| field(name).as_str().unwrap_or_default();
    let is_set = |name: &str| !is_empty(field(name));
    Some(match type_name.rsplit('.').next()? {
        "PodSpec" => return check_spec(map),
        "ResourceFieldSelector" => return check_resource(text("resource"), text("divisor")),
        "DownwardAPIVolumeFile" => return check_file(field("fieldRef"), field("resourceFieldRef")),
        "NodeSelectorTerm" => return check_term(field("matchExpressions"), field("matchFields")),
        "SecurityContext" if field("privileged") == true && field("allowPrivilegeEscalation") == false => {
            violation(Invalid, "", "cannot set `allowPrivilegeEscalation` to false and `privileged` to true")
        }
        "SeccompProfile" | "AppArmorProfile" if text("type") == "Localhost" && !is_set("localhostProfile") => {
            violation(Required, "localhostProfile", "must be set when the type is Localhost")
        }
        "VolumeMount" if matches!(text("recursiveReadOnly"), "Enabled" | "IfPossible") && field("readOnly") != true => {
            violation(Forbidden, "recursiveReadOnly", "may only be specified when readOnly is true")
        }
        "NFSVolumeSource" if is_set("path") && !text("path").starts_with('/') => {
            violation(Invalid, "path", "must be an absolute path")
        }
        "ISCSIVolumeSource" if !["iqn.", "eui.", "naa."].iter().any(|start| text("iqn").starts_with(start)) => {
            violation(Invalid, "iqn", "must be valid format starting with iqn, eui, or naa")
        }
        "Pod" => pod_resources::check_default(field("spec").as_object()?)?,
        "FCVolumeSource" if is_set("targetWWNs") && !is_set("lun") => {
            violation(Required, "lun", "lun is required if targetWWNs is specified")
        }
        "CSIVolumeSource" if field("nodePublishSecretRef").is_object() => {
            let reason = names::subdomain(field("nodePublishSecretRef")["name"].as_str().unwrap_or_default()).err()?;
            violation(Invalid, "nodePublishSecretRef.name", &reason)
        }
        "PersistentVolumeClaimSpec" => {
            let source = field("dataSource");
            (source.is_object() && is_empty(&source["apiGroup"]) && source["kind"] != "PersistentVolumeClaim")
                .then_some(())?;
            violation(Invalid, "dataSource", "must be 'PersistentVolumeClaim' when referencing the default apiGroup")
        }
        "PersistentVolumeClaimTemplate" => {
            let mut labels = field("metadata")["labels"].as_object()?.values();
            violation(Invalid, "metadata.labels", &labels.find_map(|value| names::label_value(value.as_str()?).err())?)
        }
        "HorizontalPodAutoscalerSpec" => {
            let target = field("scaleTargetRef");
            let has_group = target["apiVersion"].as_str().is_some_and(|version| version.contains('/'));
            (!has_group && target["kind"] != "ReplicationController").then_some(())?;
            violation(Invalid, "scaleTargetRef.apiVersion", "apiVersion must specify API group")
        }
        _ => return None,
    })
}

fn check_spec(map: &Map<String, Value>) -> Option<Violation> {
    let field = |name: &str| map.get(name).unwrap_or(&Value::Null);
    let shared = ["hostNetwork", "hostPID", "hostIPC"].into_iter().find(|name| field(name) == true);
    if let Some(name) = shared.filter(|_| field("hostUsers") == false) {
        return Some(violation(Forbidden, name, "when `hostUsers` is false"));
    }
    if let Some(broken) = pod_resources::check(map) {
        return Some(broken);
    }
    let claims: BTreeSet<_> = items(field("resourceClaims")).map(|claim| claim["name"].as_str()).collect();
    let is_block = |volume: &&Value| !volume["persistentVolumeClaim"].is_null() || !volume["ephemeral"].is_null();
    let blocks: BTreeSet<_> = items(field("volumes")).filter(is_block).map(|volume| volume["name"].as_str()).collect();
    let check_context = |owner: &Value| {
        let name = LINUX_FIELDS.split(' ').find(|name| field("os")["name"] == "windows" && !is_empty(&owner[name]))?;
        Some(violation(Forbidden, &format!("securityContext.{name}"), "cannot be set for a windows pod"))
    };
    let check_container = |container: &Value| {
        if items(&container["resources"]["claims"]).any(|claim| !claims.contains(&claim["name"].as_str())) {
            return Some(violation(
                NotFound,
                "resources.claims",
                "must be one of the names in pod.spec.resourceClaims",
            ));
        }
        let devices = &container["volumeDevices"];
        if !is_empty(devices) && field("hostUsers") == false {
            return Some(violation(Forbidden, "volumeDevices", "when `hostUsers` is false"));
        }
        if items(devices).any(|device| !blocks.contains(&device["name"].as_str())) {
            return Some(violation(
                Invalid,
                "volumeDevices",
                "must refer to volumes of type persistentVolumeClaim or ephemeral",
            ));
        }
        check_context(&container["securityContext"])
    };
    let in_list = |list: &str| {
        let mut found = items(field(list)).enumerate().filter_map(|(index, one)| Some((index, check_container(one)?)));
        found.next().map(|(index, (kind, path, detail))| (kind, format!("{list}[{index}].{path}"), detail))
    };
    check_context(field("securityContext")).or_else(|| ["initContainers", "containers"].into_iter().find_map(in_list))
}

fn check_resource(resource: &str, divisor: &str) -> Option<Violation> {
    let name = resource.strip_prefix("limits.").or_else(|| resource.strip_prefix("requests.")).unwrap_or_default();
    if !resource.is_empty() && !RESOURCES.contains(&name) && !name.starts_with("hugepages-") {
        let supported =
            "supported values: `limits.` or `requests.` before cpu, memory, ephemeral-storage or hugepages-SIZE";
        return Some(violation(NotSupported, "resource", supported));
    }
    let divisors = if name == "cpu" { &["1m", "1"][..] } else { &BYTE_DIVISORS };
    let is_known = matches!(divisor, "" | "0") || divisors.contains(&divisor);
    (!is_known)
        .then(|| violation(Invalid, "divisor", &format!("only {} are supported with {name}", divisors.join(", "))))
}

fn check_file(field: &Value, resource: &Value) -> Option<Violation> {
    if resource.is_object() && is_empty(&resource["containerName"]) {
        return Some(violation(Required, "resourceFieldRef.containerName", ""));
    }
    let name = field["fieldPath"].as_str()?.split("['").next()?.strip_prefix("metadata.").unwrap_or_default();
    let supported = "supported values: `metadata.` before annotations, labels, name, namespace or uid";
    (!["annotations", "labels", "name", "namespace", "uid"].contains(&name))
        .then(|| violation(NotSupported, "fieldRef.fieldPath", supported))
}

fn check_term(expressions: &Value, fields: &Value) -> Option<Violation> {
    if items(fields).any(|one| items(&one["values"]).count() != 1) {
        return Some(violation(Required, "matchFields", "must be only one value for node field selector"));
    }
    let values = |list| items(list).flat_map(|one| items(&one["values"])).filter_map(Value::as_str);
    let of_field = values(fields).find_map(|name| names::subdomain(name).err());
    let of_label = || values(expressions).find_map(|value| names::label_value(value).err());
    of_field
        .map(|reason| violation(Invalid, "matchFields", &reason))
        .or_else(|| Some(violation(Invalid, "matchExpressions", &of_label()?)))
}
