//! Warnings about values that are valid but probably unintended, with Kubernetes' messages where
//! they exist (`pkg/api/pod/warnings.go`).

use crate::certificates::{CertificateProjection, GENERATED_KEY_TYPES};
use crate::restrictions::app_armor_profile;
use crate::{Container, KubernetesVersion, LOCAL_PROVISIONER, Map, Object, ObjectMeta, PodSpec, Quantity, Str};
use std::collections::BTreeMap;

/// Returns an object's likely mistakes and their paths. Usually empty.
pub fn advice(object: &Object) -> Vec<String> {
    if let Object::StorageClass(class) = object
        && class.provisioner == LOCAL_PROVISIONER
    {
        return Vec::from_iter(unused_mount_options(class.mount_options.as_slice(), "mountOptions"));
    }
    if let Object::PersistentVolume(volume) = object
        && (volume.spec.local.is_some() || volume.spec.host_path.is_some())
    {
        return Vec::from_iter(unused_mount_options(volume.spec.mount_options.as_slice(), "spec.mountOptions"));
    }
    if let Object::ConfigMap(map) = object
        && map.metadata.namespace == "kube-system"
        && map.metadata.name == "coredns-custom"
    {
        let message = "the cluster's DNS server does not read coredns-custom: put your names and forwarders in the \
                       ConfigMap kube-system/steersman-dns";
        return vec![message.to_owned()];
    }
    let Some((path, spec)) = object.pod_spec() else { return Vec::from_iter(super::builtin::warning(object)) };
    let mut found = Vec::new();
    for (list, containers) in [("initContainers", &spec.init_containers), ("containers", &spec.containers)] {
        for (at, container) in containers.iter().enumerate() {
            check_container(container, &format!("{path}.{list}[{at}]"), &mut found);
        }
    }
    check_key_types(spec, path, &mut found);
    check_restrictions(spec, path, &mut found);
    found
}

/// Warns about restrictions that no node can enforce, and about pod-level requests, which have no effect.
fn check_restrictions(spec: &PodSpec, path: &str, found: &mut Vec<String>) {
    if spec.host_users.get() == Some(&false) {
        found
            .push(format!("{path}.hostUsers: user namespaces are not supported, so the pod will not start: remove it"));
    }
    let mut containers = spec.init_containers.iter().chain(&spec.containers);
    if let Some(name) = containers.find_map(|container| app_armor_profile(&ObjectMeta::default(), spec, container)) {
        found.push(format!(
            "{path}: the AppArmor profile {name:?} cannot be applied, so the pod will not start: set \
             appArmorProfile.type to RuntimeDefault"
        ));
    }
    if spec.resources.get().is_some_and(|resources| !resources.requests.is_empty()) {
        found.push(format!(
            "{path}.resources.requests is stored but has no effect in Steersman: set requests on the containers"
        ));
    }
}

/// Warns that `mountOptions` have no effect on a directory volume, since a user may be relying on an option such as
/// `noexec`.
fn unused_mount_options(options: &[Str], path: &str) -> Option<String> {
    (!options.is_empty()).then(|| format!("{path} cannot be applied: only nfs and csi volumes use mount options"))
}

fn check_key_types(spec: &PodSpec, path: &str, found: &mut Vec<String>) {
    for (at, volume) in spec.volumes.iter().enumerate() {
        for source in CertificateProjection::of_volume(volume) {
            if !GENERATED_KEY_TYPES.contains(&source.key_type.as_str()) {
                found.push(format!(
                    "{path}.volumes[{at}]: nodes cannot generate keys of type {}, so the pod will not start: use one \
                     of {}",
                    source.key_type,
                    GENERATED_KEY_TYPES.join(", ")
                ));
            }
        }
    }
}

/// Returns the warnings that a Kubernetes version gives for an object's deprecated fields.
pub fn deprecations(version: KubernetesVersion, object: &Object) -> Vec<String> {
    let Object::Service(service) = object else { return Vec::new() };
    let spec = &service.spec;
    let mut found = Vec::new();
    if version.minor() >= 36 && !spec.external_ips().is_empty() {
        found.push("spec.externalIPs is deprecated and may no longer be implemented in some clusters".to_owned());
    }
    if version.minor() >= 35 && spec.extra.get("trafficDistribution") == Some(r#""PreferClose""#) {
        found.push(r#"spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone""#.to_owned());
    }
    found
}

fn check_container(container: &Container, path: &str, found: &mut Vec<String>) {
    for (at, rule) in container.restart_policy_rules.as_slice().iter().enumerate() {
        if rule.action == "RestartAllContainers" {
            found.push(format!(
                "{path}.restartPolicyRules[{at}]: RestartAllContainers is not fully supported: it \
                restarts only this container"
            ));
        }
    }
    let resources = &container.resources;
    check_bytes(&resources.limits, &format!("{path}.resources.limits"), found);
    check_bytes(&resources.requests, &format!("{path}.resources.requests"), found);
    let mut names = BTreeMap::new();
    for (at, variable) in container.env.iter().enumerate() {
        if names.insert(&variable.name, at).is_some() {
            let name = &variable.name;
            found.push(format!("{path}.env[{at}]: hides previous definition of {name:?}: only the last one counts"));
        }
    }
    let mut ports = BTreeMap::new();
    for (at, port) in container.ports.iter().enumerate() {
        let is_same = (port.container_port, port.protocol, port.host_port, &port.host_ip);
        if let Some(first) = ports.insert(is_same, at) {
            found.push(format!("{path}.ports[{at}]: duplicate port definition with {path}.ports[{first}]"));
        }
    }
}

/// Warns about memory and storage amounts that include a fraction of a byte. `m` means thousandths, and the user
/// probably meant `M`.
fn check_bytes(amounts: &Map<Quantity>, path: &str, found: &mut Vec<String>) {
    for (name, amount) in amounts.iter().filter(|(name, _)| matches!(name.as_str(), "memory" | "ephemeral-storage")) {
        let text = amount.as_str();
        if let Some(number) = text.strip_suffix('m').filter(|_| amount.milli() % 1000 != 0) {
            let bytes = f64::from(i32::try_from(amount.milli()).unwrap_or(i32::MAX)) / 1000.0;
            found.push(format!(
                "{path}[{name}]: {text:?} is {bytes} bytes, because the suffix m means thousandths: did you mean \
                 \"{number}M\"?"
            ));
        }
    }
}

impl Object {
    /// Returns the path and the pod spec of a pod or of a workload's template.
    pub fn pod_spec(&self) -> Option<(&'static str, &PodSpec)> {
        const TEMPLATE: &str = "spec.template.spec";
        match self {
            Object::Pod(pod) => Some(("spec", &pod.spec)),
            Object::Deployment(deployment) => Some((TEMPLATE, &deployment.spec.template.spec)),
            Object::ReplicaSet(set) => Some((TEMPLATE, &set.spec.template.spec)),
            Object::DaemonSet(set) => Some((TEMPLATE, &set.spec.template.spec)),
            Object::StatefulSet(set) => Some((TEMPLATE, &set.spec.template.spec)),
            Object::Job(job) => Some((TEMPLATE, &job.spec.template.spec)),
            Object::CronJob(cron) => {
                Some(("spec.jobTemplate.spec.template.spec", &cron.spec.job_template.spec.template.spec))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;
    use serde_json::{Value, json};

    fn of(container: Value) -> Vec<String> {
        let deployment = json!({"spec": {"template": {"spec": {"containers": [container]}}}});
        advice(&Object::from_value(Kind::Deployment, deployment).expect("decodes"))
    }

    #[test]
    fn a_fraction_of_a_byte_is_probably_a_mistake() {
        let limits = json!({"resources": {"limits": {"memory": "512m", "cpu": "512m"}, "requests": {"memory": "1Gi"}}});
        let path = "spec.template.spec.containers[0].resources.limits[memory]";
        let words = "is 0.512 bytes, because the suffix m means thousandths: did you mean \"512M\"?";
        assert_eq!(of(limits), [format!("{path}: \"512m\" {words}")]);
    }

    #[test]
    fn the_mount_options_of_a_directory_cause_a_warning() {
        let options = json!(["noexec"]);
        for (kind, object, expected) in [
            (Kind::PersistentVolume, json!({"spec": {"local": {"path": "/a"}, "mountOptions": options}}), 1),
            (Kind::PersistentVolume, json!({"spec": {"local": {"path": "/a"}}}), 0),
            (Kind::PersistentVolume, json!({"spec": {"nfs": {"path": "/a"}, "mountOptions": options}}), 0),
            (Kind::StorageClass, json!({"provisioner": LOCAL_PROVISIONER, "mountOptions": options}), 1),
            (Kind::StorageClass, json!({"provisioner": "example.com/disk", "mountOptions": options}), 0),
        ] {
            let found = advice(&Object::from_value(kind, object.clone()).expect("decodes"));
            assert_eq!(found.len(), expected, "{object}: {found:?}");
        }
    }

    #[test]
    fn the_dns_settings_of_k3s_cause_a_warning() {
        let of = |namespace: &str| {
            let map = json!({"metadata": {"namespace": namespace, "name": "coredns-custom"}});
            advice(&Object::from_value(Kind::ConfigMap, map).expect("decodes"))
        };
        assert!(of("kube-system")[0].contains("steersman-dns"));
        assert!(of("shop").is_empty());
    }

    #[test]
    fn duplicates_cause_a_warning() {
        let env = json!([{"name": "A", "value": "1"}, {"name": "B"}, {"name": "A", "value": "2"}]);
        let ports = json!([{"containerPort": 80}, {"containerPort": 80, "protocol": "UDP"}, {"containerPort": 80}]);
        let found = of(json!({"env": env, "ports": ports}));
        assert!(found[0].contains("containers[0].env[2]: hides previous definition of \"A\""), "{found:?}");
        assert!(
            found[1].ends_with("ports[2]: duplicate port definition with spec.template.spec.containers[0].ports[0]")
        );
        assert_eq!(found.len(), 2);
    }
}
