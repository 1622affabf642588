//! Kinds of authentication, authorization and flow control.

use super::kind::{CORE, Kind, Subresource, status};

const REQUEST_STATUS: Subresource = status("certificates.k8s.io", "v1", "CertificateSigningRequest");

pub(super) const KINDS: &[Kind] = &[
    Kind {
        group: "authentication.k8s.io",
        kind: "SelfSubjectReview",
        plural: "selfsubjectreviews",
        singular: "selfsubjectreview",
        namespaced: false,
        type_name: "authentication.v1.SelfSubjectReview",
        ..CORE
    },
    Kind {
        group: "authorization.k8s.io",
        kind: "SelfSubjectAccessReview",
        plural: "selfsubjectaccessreviews",
        singular: "selfsubjectaccessreview",
        namespaced: false,
        type_name: "authorization.v1.SelfSubjectAccessReview",
        ..CORE
    },
    Kind {
        group: "authorization.k8s.io",
        kind: "SelfSubjectRulesReview",
        plural: "selfsubjectrulesreviews",
        singular: "selfsubjectrulesreview",
        namespaced: false,
        type_name: "authorization.v1.SelfSubjectRulesReview",
        ..CORE
    },
    Kind { group: "authentication.k8s.io", kind: "TokenRequest", type_name: "authentication.v1.TokenRequest", ..CORE },
    Kind {
        group: "authentication.k8s.io",
        kind: "TokenReview",
        plural: "tokenreviews",
        singular: "tokenreview",
        namespaced: false,
        type_name: "authentication.v1.TokenReview",
        ..CORE
    },
    Kind {
        group: "authorization.k8s.io",
        kind: "LocalSubjectAccessReview",
        plural: "localsubjectaccessreviews",
        singular: "localsubjectaccessreview",
        type_name: "authorization.v1.LocalSubjectAccessReview",
        ..CORE
    },
    Kind {
        group: "authorization.k8s.io",
        kind: "SubjectAccessReview",
        plural: "subjectaccessreviews",
        singular: "subjectaccessreview",
        namespaced: false,
        type_name: "authorization.v1.SubjectAccessReview",
        ..CORE
    },
    Kind {
        group: "certificates.k8s.io",
        kind: "CertificateSigningRequest",
        plural: "certificatesigningrequests",
        singular: "certificatesigningrequest",
        short_names: &["csr"],
        namespaced: false,
        type_name: "certificates.v1.CertificateSigningRequest",
        subresources: &[Subresource { name: "approval", ..REQUEST_STATUS }, REQUEST_STATUS],
        ..CORE
    },
    Kind {
        group: "flowcontrol.apiserver.k8s.io",
        kind: "FlowSchema",
        plural: "flowschemas",
        singular: "flowschema",
        namespaced: false,
        type_name: "flowcontrol.v1.FlowSchema",
        subresources: &[status("flowcontrol.apiserver.k8s.io", "v1", "FlowSchema")],
        ..CORE
    },
    Kind {
        group: "flowcontrol.apiserver.k8s.io",
        kind: "PriorityLevelConfiguration",
        plural: "prioritylevelconfigurations",
        singular: "prioritylevelconfiguration",
        namespaced: false,
        type_name: "flowcontrol.v1.PriorityLevelConfiguration",
        subresources: &[status("flowcontrol.apiserver.k8s.io", "v1", "PriorityLevelConfiguration")],
        ..CORE
    },
    Kind {
        group: "rbac.authorization.k8s.io",
        kind: "ClusterRole",
        plural: "clusterroles",
        singular: "clusterrole",
        namespaced: false,
        type_name: "rbac.v1.ClusterRole",
        ..CORE
    },
    Kind {
        group: "rbac.authorization.k8s.io",
        kind: "ClusterRoleBinding",
        plural: "clusterrolebindings",
        singular: "clusterrolebinding",
        namespaced: false,
        type_name: "rbac.v1.ClusterRoleBinding",
        ..CORE
    },
    Kind {
        group: "rbac.authorization.k8s.io",
        kind: "Role",
        plural: "roles",
        singular: "role",
        type_name: "rbac.v1.Role",
        ..CORE
    },
    Kind {
        group: "rbac.authorization.k8s.io",
        kind: "RoleBinding",
        plural: "rolebindings",
        singular: "rolebinding",
        type_name: "rbac.v1.RoleBinding",
        ..CORE
    },
];
