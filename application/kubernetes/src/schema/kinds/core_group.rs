//! Kinds of the core group.

use super::kind::{CORE, GET_PUT_PATCH, Kind, SCALE, Subresource, status, stored};

const PROXY_VERBS: &[&str] = &["create", "delete", "get", "patch", "update"];

/// Returns a subresource that reaches into a pod. Its kind names its query parameters.
const fn connect(name: &'static str, kind: &'static str, verbs: &'static [&'static str]) -> Subresource {
    Subresource { name, group: "", version: "v1", kind, verbs }
}

pub(super) const KINDS: &[Kind] = &[
    Kind { kind: "Binding", plural: "bindings", singular: "binding", type_name: "core.v1.Binding", ..CORE },
    stored("core.v1.ConfigMap"),
    stored("core.v1.Endpoints"),
    stored("core.v1.Event"),
    Kind {
        subresources: &[
            Subresource { name: "finalize", group: "", version: "v1", kind: "Namespace", verbs: &["update"] },
            status("", "v1", "Namespace"),
        ],
        ..stored("core.v1.Namespace")
    },
    Kind {
        subresources: &[connect("proxy", "NodeProxyOptions", PROXY_VERBS), status("", "v1", "Node")],
        ..stored("core.v1.Node")
    },
    Kind { subresources: &[status("", "v1", "PersistentVolume")], ..stored("core.v1.PersistentVolume") },
    Kind { subresources: &[status("", "v1", "PersistentVolumeClaim")], ..stored("core.v1.PersistentVolumeClaim") },
    Kind {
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
        ..stored("core.v1.Pod")
    },
    Kind { subresources: &[status("", "v1", "ResourceQuota")], ..stored("core.v1.ResourceQuota") },
    stored("core.v1.LimitRange"),
    stored("core.v1.Secret"),
    Kind {
        subresources: &[connect("proxy", "ServiceProxyOptions", PROXY_VERBS), status("", "v1", "Service")],
        ..stored("core.v1.Service")
    },
    Kind {
        subresources: &[Subresource {
            name: "token",
            group: "authentication.k8s.io",
            version: "v1",
            kind: "TokenRequest",
            verbs: &["create"],
        }],
        ..stored("core.v1.ServiceAccount")
    },
    Kind { singular: "podtemplate", ..stored("core.v1.PodTemplate") },
    Kind {
        singular: "replicationcontroller",
        short_names: &["rc"],
        categories: &["all"],
        subresources: &[SCALE, status("", "v1", "ReplicationController")],
        ..stored("core.v1.ReplicationController")
    },
];
