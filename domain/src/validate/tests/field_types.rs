//! Tests that a new write cannot contain a preserved field of the wrong type.

use super::*;

#[test]
fn readiness_gates_and_load_balancer_addresses_must_have_their_types() {
    assert_invalid(
        Kind::Pod,
        json!({"spec": {"readinessGates": "a"}}),
        r#"spec.readinessGates: Invalid value: invalid type: string "a", expected a sequence"#,
    );
    assert_invalid(
        Kind::Service,
        json!({"status": {"loadBalancer": {"ingress": [{"ip": 7}]}}}),
        "status.loadBalancer: Invalid value: ingress.ip: invalid type: integer `7`",
    );
}

#[test]
fn a_stored_value_of_the_wrong_type_does_not_block_updates() {
    let with_gates = |gates: Value| {
        let mut value = valid(Kind::Deployment);
        value["spec"]["template"]["spec"]["readinessGates"] = gates;
        object(Kind::Deployment, &value)
    };
    let stored = with_gates(json!(7));
    assert!(validate_update(&stored, &stored).is_empty());
    assert!(validate_update(&with_gates(json!([])), &stored).is_empty());
    assert_eq!(validate_update(&stored, &with_gates(json!([]))).len(), 1);
}

#[test]
fn the_error_includes_the_path_of_the_field() {
    let spec = |spec: Value| json!({"spec": spec});
    let claim = json!({"spec": {"dataSource": 7}});
    let cases = [
        (Kind::Pod, spec(json!({"hostNetwork": "true"})), "spec.hostNetwork"),
        (Kind::Pod, spec(json!({"securityContext": {"sysctls": [{"value": 1}]}})), "spec.securityContext.sysctls"),
        (Kind::Pod, spec(json!({"volumes": [{"name": "v", "nfs": "host:/"}]})), "spec.volumes[0].nfs"),
        (
            Kind::Pod,
            spec(json!({"volumes": [{"name": "v", "ephemeral": {"volumeClaimTemplate": claim}}]})),
            "spec.volumes[0].ephemeral.volumeClaimTemplate.spec.dataSource",
        ),
        (Kind::Pod, container(json!({"tty": 1})), "spec.containers[0].tty"),
        (
            Kind::Pod,
            container(json!({"securityContext": {"seccompProfile": "RuntimeDefault"}})),
            "spec.containers[0].securityContext.seccompProfile",
        ),
        (
            Kind::Pod,
            container(json!({"volumeMounts": [{"bindMountOptions": "noexec"}]})),
            "spec.containers[0].volumeMounts[0].bindMountOptions",
        ),
        (
            Kind::Pod,
            json!({"status": {"containerStatuses": [{"resources": 1}]}}),
            "status.containerStatuses[0].resources",
        ),
        (Kind::Deployment, spec(json!({"template": {"spec": {"hostUsers": 0}}})), "spec.template.spec.hostUsers"),
        (
            Kind::StatefulSet,
            spec(json!({"volumeClaimTemplates": [claim]})),
            "spec.volumeClaimTemplates[0].spec.dataSource",
        ),
        (Kind::Service, spec(json!({"loadBalancerSourceRanges": "10.0.0.0/8"})), "spec.loadBalancerSourceRanges"),
        (Kind::ServiceAccount, json!({"automountServiceAccountToken": "false"}), "automountServiceAccountToken"),
        (Kind::PersistentVolume, spec(json!({"mountOptions": "ro"})), "spec.mountOptions"),
        (Kind::PersistentVolumeClaim, claim, "spec.dataSource"),
        (Kind::StorageClass, json!({"mountOptions": "ro"}), "mountOptions"),
    ];
    for (kind, patch, path) in cases {
        assert_invalid(kind, patch, &format!("{path}: Invalid value: invalid type"));
    }
}

#[test]
fn added_ephemeral_containers_must_have_their_types() {
    let old: crate::Pod = serde_json::from_value(valid(Kind::Pod)).unwrap();
    for (containers, path) in [
        (json!([{"name": "d", "image": "i", "command": "sh"}]), "spec.ephemeralContainers"),
        (json!([{"name": "d", "image": "i", "stdin": "yes"}]), "spec.ephemeralContainers[0].stdin"),
    ] {
        let mut new = old.clone();
        new.spec.ephemeral_containers = serde_json::from_value(containers).unwrap();
        let errors = validate_ephemeral_update(&new, &old);
        assert_eq!(Vec::from_iter(errors.iter().map(|error| error.path.as_str())), [path]);
    }
}

#[test]
fn nfs_and_image_count_as_volume_sources() {
    let nfs = json!({"server": "s", "path": "/a"});
    for (name, source) in [("nfs", &nfs), ("image", &json!({"reference": "i"}))] {
        let patch = json!({"spec": {"volumes": [{"name": "v", "emptyDir": {}, name: source}]}});
        assert_invalid(Kind::Pod, patch, "spec.volumes[0]: Forbidden: may not specify more than 1");
    }
    assert_invalid(
        Kind::PersistentVolume,
        json!({"spec": {"nfs": nfs}}),
        "spec: Forbidden: may not specify more than 1",
    );
}

#[test]
fn the_export_of_a_volume_is_immutable_but_its_mount_options_are_not() {
    let volume = |path: &str, option: &str| {
        let mut value = valid(Kind::PersistentVolume);
        let spec = json!({"hostPath": null, "nfs": {"server": "s", "path": path}, "mountOptions": [option]});
        merge_patch(&mut value["spec"], &spec);
        object(Kind::PersistentVolume, &value)
    };
    assert!(validate_update(&volume("/a", "soft"), &volume("/a", "hard")).is_empty());
    assert_eq!(validate_update(&volume("/b", "hard"), &volume("/a", "hard")).len(), 1);
}
