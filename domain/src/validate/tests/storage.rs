//! Tests the rules of volumes, claims and storage classes.

use super::{assert_invalid, check_update};
use crate::Kind;
use serde_json::json;

#[test]
fn volumes() {
    for (spec, expected) in [
        (json!({"accessModes": []}), "spec.accessModes: Required value: at least 1 access mode"),
        (json!({"accessModes": ["Often"]}), "spec.accessModes: Unsupported value: \"Often\""),
        (json!({"accessModes": ["ReadWriteOnce", "ReadWriteOncePod"]}), "spec.accessModes: Forbidden: may not use"),
        (
            json!({"capacity": {"storage": "0"}}),
            "spec.capacity[storage]: Invalid value: \"0\": must be greater than zero",
        ),
        (json!({"capacity": {"cpu": "1"}}), "spec.capacity: Unsupported value: \"cpu\""),
        (json!({"hostPath": null}), "spec: Required value: must specify a volume type"),
        (json!({"nfs": {"server": "s", "path": "/"}}), "spec: Forbidden: may not specify more than 1 volume type"),
        (json!({"hostPath": {"path": "/a/../b"}}), "spec.hostPath.path: Invalid value"),
        (
            json!({"hostPath": null, "local": {"path": "/a"}}),
            "spec.nodeAffinity: Required value: Local volume requires",
        ),
        (json!({"nodeAffinity": {"required": {}}}), "spec.nodeAffinity.required.nodeSelectorTerms: Required value"),
        (json!({"persistentVolumeReclaimPolicy": "Recycle"}), "spec.persistentVolumeReclaimPolicy: Unsupported value"),
        (json!({"volumeMode": "Tape"}), "spec.volumeMode: Unsupported value: \"Tape\""),
    ] {
        assert_invalid(Kind::PersistentVolume, json!({"spec": spec}), expected);
    }
    let kind = Kind::PersistentVolume;
    let none = json!({});
    check_update(
        kind,
        none.clone(),
        json!({"spec": {"hostPath": {"path": "/b"}}}),
        Some("spec: Forbidden: spec.persist"),
    );
    check_update(kind, none.clone(), json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}}), None);
    check_update(kind, none, json!({"spec": {"claimRef": {"name": "c", "namespace": "d"}}}), None);
}

#[test]
fn a_volume_changes_its_path_only_with_its_handover() {
    let volume = |node: &str, stage: &str| {
        let copies = json!({"stage": stage, "standby": {"node": "b"}}).to_string();
        let annotations =
            json!({"pv.kubernetes.io/provisioned-by": "steersman.io/local", "steersman.io/copies": copies});
        json!({"metadata": {"labels": {"steersman.io/node": node}, "annotations": annotations},
            "spec": {"hostPath": {"path": format!("/{node}")}}})
    };
    let refused = Some("spec: Forbidden: spec.persist");
    for (stage, node, expected) in [("Moved", "b", None), ("Activating", "b", refused), ("Moved", "c", refused)] {
        check_update(Kind::PersistentVolume, volume("a", stage), volume(node, "Settled"), expected);
    }
}

#[test]
fn settings_of_local_volumes() {
    let annotated = json!({"metadata": {"annotations": {"steersman.io/standby": "yes"}}});
    assert_invalid(Kind::PersistentVolumeClaim, annotated, "metadata.annotations[steersman.io/standby]: Invalid value");
    let class = json!({"provisioner": "steersman.io/local", "parameters": {"onNodeLoss": "move"}});
    assert_invalid(Kind::StorageClass, class, "parameters[onNodeLoss]: Invalid value");
}

#[test]
fn claims() {
    for (spec, expected) in [
        (json!({"accessModes": null}), "spec.accessModes: Required value"),
        (json!({"resources": {"requests": {"storage": null}}}), "spec.resources.requests[storage]: "),
        (
            json!({"resources": {"requests": {"storage": "-1"}}}),
            "spec.resources.requests[storage]: Invalid value: \"-1\"",
        ),
        (
            json!({"dataSource": {"kind": "PersistentVolumeClaim", "name": "a"},
                "dataSourceRef": {"kind": "PersistentVolumeClaim", "name": "b"}}),
            "spec: Invalid value: \"dataSource\": must match dataSourceRef",
        ),
        (json!({"storageClassName": "A_b"}), "spec.storageClassName: Invalid value: \"A_b\""),
        (
            json!({"selector": {"matchExpressions": [{"key": "a", "operator": "Near"}]}}),
            "spec.selector.matchExpressions[0].operator: Invalid value",
        ),
    ] {
        assert_invalid(Kind::PersistentVolumeClaim, json!({"spec": spec}), expected);
    }
    let kind = Kind::PersistentVolumeClaim;
    let none = json!({});
    let request = |size: &str| json!({"spec": {"resources": {"requests": {"storage": size}}}});
    let bound = json!({"spec": {"volumeName": "v"}, "status": {"phase": "Bound"}});
    check_update(kind, none.clone(), json!({"spec": {"volumeName": "v"}}), None);
    check_update(kind, none.clone(), json!({"spec": {"storageClassName": "fast"}}), None);
    check_update(kind, none, request("2Gi"), Some("spec: Forbidden: spec is immutable after creation"));
    check_update(kind, bound.clone(), request("2Gi"), None);
    check_update(
        kind,
        bound.clone(),
        request("1"),
        Some("spec.resources.requests[storage]: Forbidden: a claim cannot shrink"),
    );
    check_update(kind, bound.clone(), json!({"spec": {"volumeAttributesClassName": "fast"}}), None);
    let status = json!({"phase": "Bound", "capacity": {"storage": "1Ki"}, "allocatedResources": {"storage": "9Ti"}});
    let unmet = json!({"spec": {"volumeName": "v", "resources": {"requests": {"storage": "9Ti"}}}, "status": status});
    check_update(kind, unmet.clone(), request("2Ki"), None);
    check_update(kind, unmet, request("1Ki"), Some("spec.resources.requests[storage]: Forbidden"));
    check_update(kind, bound, json!({"spec": {"volumeName": "w"}}), Some("spec: Forbidden: spec is immutable"));
}

#[test]
fn classes() {
    for (patch, expected) in [
        (json!({"provisioner": ""}), "provisioner: Required value: steersman.io/local creates directories"),
        (json!({"provisioner": "a b"}), "provisioner: Invalid value: \"a b\""),
        (json!({"reclaimPolicy": "Recycle"}), "reclaimPolicy: Unsupported value"),
        (json!({"volumeBindingMode": "Later"}), "volumeBindingMode: Unsupported value"),
        (
            json!({"allowedTopologies": [{"matchLabelExpressions": [{"key": "zone"}]}]}),
            "allowedTopologies[0].matchLabelExpressions[0].values: Required value",
        ),
    ] {
        assert_invalid(Kind::StorageClass, patch, expected);
    }
    let change = json!({"provisioner": "example.com/other"});
    check_update(Kind::StorageClass, json!({}), change, Some("provisioner: Invalid value: null: field is immutable"));
    check_update(Kind::StorageClass, json!({}), json!({"allowVolumeExpansion": true}), None);
}
