//! Kinds of the core group.

use super::kind::{CORE, GET_PUT_PATCH, Kind, SCALE, Subresource, status};

const PROXY_VERBS: &[&str] = &["create", "delete", "get", "patch", "update"];

/// Returns a subresource that reaches into a pod. Its kind names its query parameters.
const fn connect(name: &'static str, kind: &'static str, verbs: &'static [&'static str]) -> Subresource {
    Subresource { name, group: "", version: "v1", kind, verbs }
}

pub(super) const KINDS: &[Kind] = &[
    Kind { kind: "Binding", plural: "bindings", singular: "binding", type_name: "core.v1.Binding", ..CORE },
    Kind {
        kind: "ConfigMap",
        plural: "configmaps",
        singular: "configmap",
        short_names: &["cm"],
        type_name: "core.v1.ConfigMap",
        ..CORE
    },
    Kind {
        kind: "Endpoints",
        plural: "endpoints",
        singular: "endpoints",
        short_names: &["ep"],
        type_name: "core.v1.Endpoints",
        ..CORE
    },
    Kind {
        kind: "Event",
        plural: "events",
        singular: "event",
        short_names: &["ev"],
        type_name: "core.v1.Event",
        ..CORE
    },
    Kind {
        kind: "Namespace",
        plural: "namespaces",
        singular: "namespace",
        short_names: &["ns"],
        namespaced: false,
        type_name: "core.v1.Namespace",
        subresources: &[
            Subresource { name: "finalize", group: "", version: "v1", kind: "Namespace", verbs: &["update"] },
            status("", "v1", "Namespace"),
        ],
        ..CORE
    },
    Kind {
        kind: "Node",
        plural: "nodes",
        singular: "node",
        short_names: &["no"],
        namespaced: false,
        type_name: "core.v1.Node",
        subresources: &[connect("proxy", "NodeProxyOptions", PROXY_VERBS), status("", "v1", "Node")],
        ..CORE
    },
    Kind {
        kind: "PersistentVolume",
        plural: "persistentvolumes",
        singular: "persistentvolume",
        short_names: &["pv"],
        namespaced: false,
        type_name: "core.v1.PersistentVolume",
        subresources: &[status("", "v1", "PersistentVolume")],
        ..CORE
    },
    Kind {
        kind: "PersistentVolumeClaim",
        plural: "persistentvolumeclaims",
        singular: "persistentvolumeclaim",
        short_names: &["pvc"],
        type_name: "core.v1.PersistentVolumeClaim",
        subresources: &[status("", "v1", "PersistentVolumeClaim")],
        ..CORE
    },
    Kind {
        kind: "Pod",
        plural: "pods",
        singular: "pod",
        short_names: &["po"],
        categories: &["all"],
        type_name: "core.v1.Pod",
        subresources: &[
            connect("attach", "PodAttachOptions", &["create", "get"]),
            Subresource { name: "binding", group: "", version: "v1", kind: "Binding", verbs: &["create"] },
            Subresource { name: "ephemeralcontainers", group: "", version: "v1", kind: "Pod", verbs: GET_PUT_PATCH },
            Subresource { name: "eviction", group: "policy", version: "v1", kind: "Eviction", verbs: &["create"] },
            connect("exec", "PodExecOptions", &["create", "get"]),
            Subresource { name: "log", group: "", version: "v1", kind: "Pod", verbs: &["get"] },
            connect("portforward", "PodPortForwardOptions", &["create", "get"]),
            connect("proxy", "PodProxyOptions", PROXY_VERBS),
            Subresource { name: "resize", group: "", version: "v1", kind: "Pod", verbs: GET_PUT_PATCH },
            status("", "v1", "Pod"),
        ],
        ..CORE
    },
    Kind {
        kind: "ResourceQuota",
        plural: "resourcequotas",
        singular: "resourcequota",
        short_names: &["quota"],
        type_name: "core.v1.ResourceQuota",
        subresources: &[status("", "v1", "ResourceQuota")],
        ..CORE
    },
    Kind {
        kind: "LimitRange",
        plural: "limitranges",
        singular: "limitrange",
        short_names: &["limits"],
        type_name: "core.v1.LimitRange",
        ..CORE
    },
    Kind { kind: "Secret", plural: "secrets", singular: "secret", type_name: "core.v1.Secret", ..CORE },
    Kind {
        kind: "Service",
        plural: "services",
        singular: "service",
        short_names: &["svc"],
        categories: &["all"],
        type_name: "core.v1.Service",
        subresources: &[connect("proxy", "ServiceProxyOptions", PROXY_VERBS), status("", "v1", "Service")],
        ..CORE
    },
    Kind {
        kind: "ServiceAccount",
        plural: "serviceaccounts",
        singular: "serviceaccount",
        short_names: &["sa"],
        type_name: "core.v1.ServiceAccount",
        subresources: &[Subresource {
            name: "token",
            group: "authentication.k8s.io",
            version: "v1",
            kind: "TokenRequest",
            verbs: &["create"],
        }],
        ..CORE
    },
    Kind {
        kind: "PodTemplate",
        plural: "podtemplates",
        singular: "podtemplate",
        type_name: "core.v1.PodTemplate",
        ..CORE
    },
    Kind {
        kind: "ReplicationController",
        plural: "replicationcontrollers",
        singular: "replicationcontroller",
        short_names: &["rc"],
        categories: &["all"],
        type_name: "core.v1.ReplicationController",
        subresources: &[SCALE, status("", "v1", "ReplicationController")],
        ..CORE
    },
];
