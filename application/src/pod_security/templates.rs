//! The kinds whose objects describe pods.

/// A built-in kind in version `v1` that is a pod or contains a pod template.
#[derive(Clone, Copy, Debug)]
pub struct TemplateKind {
    /// The API group.
    pub group: &'static str,
    /// The name of the resource.
    pub plural: &'static str,
    /// The JSON pointer to the pod or its template.
    pub pointer: &'static str,
}

const fn kind(group: &'static str, plural: &'static str, pointer: &'static str) -> TemplateKind {
    TemplateKind { group, plural, pointer }
}

/// All such kinds.
pub const POD_TEMPLATES: [TemplateKind; 9] = [
    kind("", "pods", ""),
    kind("apps", "deployments", "/spec/template"),
    kind("apps", "statefulsets", "/spec/template"),
    kind("apps", "daemonsets", "/spec/template"),
    kind("apps", "replicasets", "/spec/template"),
    kind("", "replicationcontrollers", "/spec/template"),
    kind("batch", "jobs", "/spec/template"),
    kind("batch", "cronjobs", "/spec/jobTemplate/spec/template"),
    kind("", "podtemplates", "/template"),
];
