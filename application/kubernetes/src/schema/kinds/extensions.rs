//! Kinds that extend the API: definitions, aggregated servers and admission.

use super::kind::{CORE, Kind, status};

pub(super) const KINDS: &[Kind] = &[
    Kind {
        group: "apiregistration.k8s.io",
        kind: "APIService",
        plural: "apiservices",
        singular: "apiservice",
        categories: &["api-extensions"],
        namespaced: false,
        type_name: "apiregistration.v1.APIService",
        subresources: &[status("apiregistration.k8s.io", "v1", "APIService")],
        ..CORE
    },
    Kind {
        group: "apiextensions.k8s.io",
        kind: "CustomResourceDefinition",
        plural: "customresourcedefinitions",
        singular: "customresourcedefinition",
        short_names: &["crd", "crds"],
        categories: &["api-extensions"],
        namespaced: false,
        type_name: "apiextensions.v1.CustomResourceDefinition",
        subresources: &[status("apiextensions.k8s.io", "v1", "CustomResourceDefinition")],
        ..CORE
    },
    Kind {
        group: "admissionregistration.k8s.io",
        kind: "MutatingWebhookConfiguration",
        plural: "mutatingwebhookconfigurations",
        singular: "mutatingwebhookconfiguration",
        categories: &["api-extensions"],
        namespaced: false,
        type_name: "admissionregistration.v1.MutatingWebhookConfiguration",
        ..CORE
    },
    Kind {
        group: "admissionregistration.k8s.io",
        kind: "ValidatingAdmissionPolicy",
        plural: "validatingadmissionpolicies",
        singular: "validatingadmissionpolicy",
        categories: &["api-extensions"],
        namespaced: false,
        type_name: "admissionregistration.v1.ValidatingAdmissionPolicy",
        subresources: &[status("admissionregistration.k8s.io", "v1", "ValidatingAdmissionPolicy")],
        ..CORE
    },
    Kind {
        group: "admissionregistration.k8s.io",
        kind: "ValidatingAdmissionPolicyBinding",
        plural: "validatingadmissionpolicybindings",
        singular: "validatingadmissionpolicybinding",
        categories: &["api-extensions"],
        namespaced: false,
        type_name: "admissionregistration.v1.ValidatingAdmissionPolicyBinding",
        ..CORE
    },
    Kind {
        group: "admissionregistration.k8s.io",
        kind: "ValidatingWebhookConfiguration",
        plural: "validatingwebhookconfigurations",
        singular: "validatingwebhookconfiguration",
        categories: &["api-extensions"],
        namespaced: false,
        type_name: "admissionregistration.v1.ValidatingWebhookConfiguration",
        ..CORE
    },
    Kind {
        group: "admissionregistration.k8s.io",
        version: "v1beta1",
        kind: "MutatingAdmissionPolicy",
        plural: "mutatingadmissionpolicies",
        singular: "mutatingadmissionpolicy",
        categories: &["api-extensions"],
        namespaced: false,
        type_name: "admissionregistration.v1beta1.MutatingAdmissionPolicy",
        ..CORE
    },
    Kind {
        group: "admissionregistration.k8s.io",
        version: "v1beta1",
        kind: "MutatingAdmissionPolicyBinding",
        plural: "mutatingadmissionpolicybindings",
        singular: "mutatingadmissionpolicybinding",
        categories: &["api-extensions"],
        namespaced: false,
        type_name: "admissionregistration.v1beta1.MutatingAdmissionPolicyBinding",
        ..CORE
    },
];
