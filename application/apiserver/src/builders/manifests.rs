//! The objects that make up a builder.

use super::BuilderSettings;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use steersman_application::backups::contents::SKIP;
use steersman_application::builders::NAMESPACE;
use steersman_application::image_sharing::{TRUST_LABEL, TRUSTED};
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::meta::OwnerReference;
use steersman_domain::{Kind, Node, Object, ObjectMeta};

pub(super) const CONTAINER: &str = "buildkit";
const SUPERVISOR: &str = include_str!("supervisor.sh");
/// The label that distinguishes namespace builders from the local node's builder.
const COMPONENT: &str = "app.kubernetes.io/component";
const NAMESPACE_BUILDER: &str = "namespace-builder";
/// Garbage collection spares results that are newer than this, so that they can be copied to the image store.
const MIN_CACHE_AGE: &str = "10m";

fn object(kind: Kind, json: Value) -> Object {
    Object::from_value(kind, json).expect("the builder's manifests match their kinds")
}

pub(super) fn namespace() -> Object {
    let labels = json!({"pod-security.kubernetes.io/enforce": "privileged"});
    object(Kind::Namespace, json!({"metadata": {"name": NAMESPACE, "labels": labels}}))
}

/// Returns a reference that has an object deleted along with a namespace.
pub(super) fn owner(namespace: &ObjectMeta) -> OwnerReference {
    OwnerReference {
        api_version: "v1".into(),
        kind: "Namespace".into(),
        name: namespace.name.clone(),
        uid: namespace.uid.clone(),
        controller: Some(true),
        ..OwnerReference::default()
    }
}

fn owned(mut object: Object, namespace: Option<&ObjectMeta>) -> Object {
    object.meta_mut().owner_references = namespace.into_iter().map(owner).collect();
    object
}

pub(super) fn claim(name: &str, namespace: Option<&ObjectMeta>, settings: &BuilderSettings) -> Object {
    let requests = json!({"storage": settings.cache_bytes.to_string()});
    let claim = json!({
        "metadata": {"name": name, "namespace": NAMESPACE, "annotations": {SKIP: "true"}},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": requests}},
    });
    owned(object(Kind::PersistentVolumeClaim, claim), namespace)
}

/// Returns the pod. It runs on a trusted node, because a compromised builder could tamper with the images.
pub(super) fn pod(name: &str, owner: Option<&ObjectMeta>, settings: &BuilderSettings, nodes: &[&Node]) -> Object {
    let memory = settings.memory_bytes.or_else(|| Some(smallest_memory(nodes)? / 2));
    let mut limits = BTreeMap::new();
    limits.extend(memory.map(|bytes| ("memory", format!("{}Mi", bytes >> 20))));
    limits.extend(settings.millicores.map(|millicores| ("cpu", format!("{millicores}m"))));
    let container = json!({
        "name": CONTAINER,
        "image": settings.image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["sh", "-c", SUPERVISOR],
        "env": [
            {"name": "DAEMON_SETTINGS", "value": daemon_config(settings)},
            {"name": "CACHE_MEGABYTES", "value": (settings.cache_bytes / 1_000_000).max(1).to_string()},
            {"name": "IDLE_SECONDS", "value": settings.idle_timeout.as_secs().to_string()},
        ],
        // The smallest requests give the lowest CPU weight, and let the pod fit on a full node.
        "resources": {"requests": {"cpu": "1m", "memory": "1Mi"}, "limits": limits},
        "securityContext": {"privileged": true},
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [{"name": "cache", "mountPath": "/var/lib/buildkit"}],
    });
    let component = if name == NAMESPACE { "node-builder" } else { NAMESPACE_BUILDER };
    let pod = json!({
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": {COMPONENT: component}},
        "spec": {
            "runtimeClassName": "container",
            // After a reboot, the pod starts again and then completes, instead of staying around as a failure.
            "restartPolicy": "OnFailure",
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": 5,
            "nodeSelector": {TRUST_LABEL: TRUSTED},
            "containers": [container],
            "volumes": [{"name": "cache", "persistentVolumeClaim": {"claimName": name}}],
        },
    });
    owned(object(Kind::Pod, pod), owner)
}

pub(super) fn is_trusted(node: &Node) -> bool {
    node.metadata.labels.get(TRUST_LABEL).is_some_and(|trust| trust == TRUSTED)
}

fn smallest_memory(nodes: &[&Node]) -> Option<u64> {
    let trusted = nodes.iter().filter(|node| is_trusted(node));
    trusted.filter_map(|node| u64::try_from(node.status.allocatable.get("memory")?.value()).ok()).min()
}

/// Returns `buildkitd.toml`. JSON strings and lists are also valid TOML.
fn daemon_config(settings: &BuilderSettings) -> String {
    // The "host" network of a build step is the pod's, which every step gets anyway. The node starts to remove images
    // when 15% of its disk is left, so the cache shrinks before that.
    let mut config = format!(
        "insecure-entitlements = ['network.host']\n\
         [history]\nmaxAge = '{MIN_CACHE_AGE}'\nmaxEntries = 1\n\
         [worker.containerd]\nenabled = false\n\
         [worker.oci]\nenabled = true\nnetworkMode = 'host'\ngc = true\n\
         [[worker.oci.gcpolicy]]\nall = true\nkeepDuration = '{MIN_CACHE_AGE}'\nmaxUsedSpace = {}\n\
         reservedSpace = {}\nminFreeSpace = '20%'\n",
        settings.cache_bytes,
        settings.cache_bytes / 10
    );
    let mut mirrors = BTreeMap::<&str, Vec<&str>>::new();
    let mut plain: Vec<&str> = settings.insecure_registries.iter().map(String::as_str).collect();
    for (registry, url) in &settings.mirrors {
        let (scheme, location) = url.split_once("://").unwrap_or(("https", url));
        let location = location.trim_end_matches('/').trim_end_matches("/v2");
        mirrors.entry(registry).or_default().push(location);
        if scheme == "http" {
            plain.push(location);
        }
    }
    plain.iter().for_each(|registry| _ = mirrors.entry(registry).or_default());
    for (registry, mirrors) in mirrors {
        let is_plain = plain.contains(&registry);
        // Writing to a string cannot fail.
        let _ = writeln!(config, "[registry.{}]\nmirrors = {}\nhttp = {is_plain}", json!(registry), json!(mirrors));
    }
    config
}

/// Returns the policy that lets the builders of namespaces reach DNS and the outside world, but no pod, Service or node.
pub(super) fn network_policy(pod_range: ClusterCidr, nodes: &[&Node]) -> Object {
    let addresses = nodes.iter().flat_map(|node| &node.status.addresses);
    let addresses = addresses.filter_map(|address| address.address.parse::<Ipv4Addr>().ok());
    // Services and process pods have loopback addresses, and the host's loopback interface has link-local ones.
    let mut except = vec!["127.0.0.0/8".to_owned(), "169.254.0.0/16".to_owned(), pod_range.to_string()];
    except.extend(addresses.map(|address| format!("{address}/32")));
    let dns = json!({"namespaceSelector": {}, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}});
    let policy = json!({
        "apiVersion": "networking.k8s.io/v1",
        "metadata": {"name": "isolation", "namespace": NAMESPACE},
        "spec": {
            "podSelector": {"matchLabels": {COMPONENT: NAMESPACE_BUILDER}},
            "policyTypes": ["Ingress", "Egress"],
            "egress": [
                {"to": [{"ipBlock": {"cidr": "0.0.0.0/0", "except": except}}]},
                {"to": [dns], "ports": [{"protocol": "UDP", "port": 53}, {"protocol": "TCP", "port": 53}]},
            ],
        },
    });
    NETWORK_POLICY.object(policy).expect("the policy is an object with valid metadata")
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::object::from_value;

    fn node(memory: &str, trust: &str) -> Node {
        let status =
            json!({"allocatable": {"memory": memory}, "addresses": [{"type": "ExternalIP", "address": "203.0.113.7"}]});
        from_value(&json!({"metadata": {"labels": {TRUST_LABEL: trust}}, "status": status})).unwrap()
    }

    fn json_of(object: &Object) -> Value {
        serde_json::from_slice(&object.manifest()).unwrap()
    }

    #[test]
    fn the_default_memory_limit_is_half_of_the_smallest_trusted_node() {
        let nodes = [node("8Gi", TRUSTED), node("2Gi", TRUSTED), node("1Gi", "ignored")];
        let pod = json_of(&pod("shop", None, &BuilderSettings::default(), &Vec::from_iter(&nodes)));
        let limits = &pod["spec"]["containers"][0]["resources"]["limits"];
        assert!([json!({"memory": "1024Mi"}), json!({"memory": "1Gi"})].contains(limits), "{limits}");
    }

    #[test]
    fn builds_cannot_connect_to_nodes_or_pods() {
        let policy = json_of(&network_policy(ClusterCidr::default(), &[&node("1Gi", TRUSTED)]));
        let except = &policy["spec"]["egress"][0]["to"][0]["ipBlock"]["except"];
        assert_eq!(*except, json!(["127.0.0.0/8", "169.254.0.0/16", "10.216.0.0/13", "203.0.113.7/32"]));
    }

    #[test]
    fn each_registry_has_one_table() {
        let settings = BuilderSettings {
            mirrors: vec![("docker.io".into(), "http://mirror:5000/v2".into())],
            insecure_registries: vec!["mirror:5000".into()],
            ..BuilderSettings::default()
        };
        let expected = "[registry.\"docker.io\"]\nmirrors = [\"mirror:5000\"]\nhttp = false\n\
            [registry.\"mirror:5000\"]\nmirrors = []\nhttp = true\n";
        assert!(daemon_config(&settings).ends_with(expected), "{}", daemon_config(&settings));
    }

    #[test]
    fn the_node_does_not_expand_anything_in_the_supervisor() {
        assert!(!SUPERVISOR.contains("$$"));
    }
}
