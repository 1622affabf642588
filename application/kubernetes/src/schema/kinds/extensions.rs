//! Kinds that extend the API: definitions, aggregated servers and admission.

use super::kind::{Kind, status, stored};

pub(super) const KINDS: &[Kind] = &[
    Kind {
        singular: "apiservice",
        categories: &["api-extensions"],
        subresources: &[status("apiregistration.k8s.io", "v1", "APIService")],
        ..stored("apiregistration.v1.APIService")
    },
    Kind {
        singular: "customresourcedefinition",
        short_names: &["crd", "crds"],
        categories: &["api-extensions"],
        subresources: &[status("apiextensions.k8s.io", "v1", "CustomResourceDefinition")],
        ..stored("apiextensions.v1.CustomResourceDefinition")
    },
    Kind {
        singular: "mutatingadmissionpolicy",
        categories: &["api-extensions"],
        ..stored("admissionregistration.v1.MutatingAdmissionPolicy")
    },
    Kind {
        singular: "mutatingadmissionpolicybinding",
        categories: &["api-extensions"],
        ..stored("admissionregistration.v1.MutatingAdmissionPolicyBinding")
    },
    Kind {
        singular: "mutatingwebhookconfiguration",
        categories: &["api-extensions"],
        ..stored("admissionregistration.v1.MutatingWebhookConfiguration")
    },
    Kind {
        singular: "validatingadmissionpolicy",
        categories: &["api-extensions"],
        subresources: &[status("admissionregistration.k8s.io", "v1", "ValidatingAdmissionPolicy")],
        ..stored("admissionregistration.v1.ValidatingAdmissionPolicy")
    },
    Kind {
        singular: "validatingadmissionpolicybinding",
        categories: &["api-extensions"],
        ..stored("admissionregistration.v1.ValidatingAdmissionPolicyBinding")
    },
    Kind {
        singular: "validatingwebhookconfiguration",
        categories: &["api-extensions"],
        ..stored("admissionregistration.v1.ValidatingWebhookConfiguration")
    },
    Kind {
        singular: "mutatingadmissionpolicy",
        categories: &["api-extensions"],
        ..stored("admissionregistration.v1beta1.MutatingAdmissionPolicy")
    },
    Kind {
        singular: "mutatingadmissionpolicybinding",
        categories: &["api-extensions"],
        ..stored("admissionregistration.v1beta1.MutatingAdmissionPolicyBinding")
    },
];
