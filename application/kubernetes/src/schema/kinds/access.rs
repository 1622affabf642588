//! Kinds of authentication, authorization and flow control.

use super::kind::{CORE, Kind, Subresource, status, stored};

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
        singular: "certificatesigningrequest",
        short_names: &["csr"],
        subresources: &[Subresource { name: "approval", ..REQUEST_STATUS }, REQUEST_STATUS],
        ..stored("certificates.v1.CertificateSigningRequest")
    },
    Kind { singular: "clustertrustbundle", ..stored("certificates.v1.ClusterTrustBundle") },
    Kind {
        singular: "podcertificaterequest",
        subresources: &[status("certificates.k8s.io", "v1", "PodCertificateRequest")],
        ..stored("certificates.v1.PodCertificateRequest")
    },
    Kind {
        singular: "flowschema",
        subresources: &[status("flowcontrol.apiserver.k8s.io", "v1", "FlowSchema")],
        ..stored("flowcontrol.v1.FlowSchema")
    },
    Kind {
        singular: "prioritylevelconfiguration",
        subresources: &[status("flowcontrol.apiserver.k8s.io", "v1", "PriorityLevelConfiguration")],
        ..stored("flowcontrol.v1.PriorityLevelConfiguration")
    },
    Kind { singular: "clusterrole", ..stored("rbac.v1.ClusterRole") },
    Kind { singular: "clusterrolebinding", ..stored("rbac.v1.ClusterRoleBinding") },
    Kind { singular: "role", ..stored("rbac.v1.Role") },
    Kind { singular: "rolebinding", ..stored("rbac.v1.RoleBinding") },
];
