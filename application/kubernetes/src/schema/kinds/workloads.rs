//! Kinds that run, scale and evict pods. `policy/v1beta1` is an older name of `policy/v1`.

use super::kind::{CORE, Kind, SCALE, status};

pub(super) const KINDS: &[Kind] = &[
    Kind {
        group: "apps",
        kind: "Deployment",
        plural: "deployments",
        singular: "deployment",
        short_names: &["deploy"],
        categories: &["all"],
        type_name: "apps.v1.Deployment",
        subresources: &[SCALE, status("apps", "v1", "Deployment")],
        ..CORE
    },
    Kind {
        group: "apps",
        kind: "ReplicaSet",
        plural: "replicasets",
        singular: "replicaset",
        short_names: &["rs"],
        categories: &["all"],
        type_name: "apps.v1.ReplicaSet",
        subresources: &[SCALE, status("apps", "v1", "ReplicaSet")],
        ..CORE
    },
    Kind {
        group: "apps",
        kind: "DaemonSet",
        plural: "daemonsets",
        singular: "daemonset",
        short_names: &["ds"],
        categories: &["all"],
        type_name: "apps.v1.DaemonSet",
        subresources: &[status("apps", "v1", "DaemonSet")],
        ..CORE
    },
    Kind {
        group: "apps",
        kind: "StatefulSet",
        plural: "statefulsets",
        singular: "statefulset",
        short_names: &["sts"],
        categories: &["all"],
        type_name: "apps.v1.StatefulSet",
        subresources: &[SCALE, status("apps", "v1", "StatefulSet")],
        ..CORE
    },
    Kind {
        group: "apps",
        kind: "ControllerRevision",
        plural: "controllerrevisions",
        singular: "controllerrevision",
        type_name: "apps.v1.ControllerRevision",
        ..CORE
    },
    Kind { group: "autoscaling", kind: "Scale", type_name: "autoscaling.v1.Scale", ..CORE },
    Kind {
        group: "batch",
        kind: "CronJob",
        plural: "cronjobs",
        singular: "cronjob",
        short_names: &["cj"],
        categories: &["all"],
        type_name: "batch.v1.CronJob",
        subresources: &[status("batch", "v1", "CronJob")],
        ..CORE
    },
    Kind {
        group: "batch",
        kind: "Job",
        plural: "jobs",
        singular: "job",
        categories: &["all"],
        type_name: "batch.v1.Job",
        subresources: &[status("batch", "v1", "Job")],
        ..CORE
    },
    Kind {
        group: "policy",
        kind: "PodDisruptionBudget",
        plural: "poddisruptionbudgets",
        singular: "poddisruptionbudget",
        short_names: &["pdb"],
        type_name: "policy.v1.PodDisruptionBudget",
        subresources: &[status("policy", "v1", "PodDisruptionBudget")],
        ..CORE
    },
    Kind {
        group: "autoscaling",
        version: "v2",
        kind: "HorizontalPodAutoscaler",
        plural: "horizontalpodautoscalers",
        singular: "horizontalpodautoscaler",
        short_names: &["hpa"],
        categories: &["all"],
        type_name: "autoscaling.v2.HorizontalPodAutoscaler",
        subresources: &[status("autoscaling", "v2", "HorizontalPodAutoscaler")],
        ..CORE
    },
    Kind {
        group: "autoscaling",
        kind: "HorizontalPodAutoscaler",
        plural: "horizontalpodautoscalers",
        singular: "horizontalpodautoscaler",
        short_names: &["hpa"],
        categories: &["all"],
        type_name: "autoscaling.v1.HorizontalPodAutoscaler",
        subresources: &[status("autoscaling", "v1", "HorizontalPodAutoscaler")],
        ..CORE
    },
    Kind { group: "policy", kind: "Eviction", type_name: "policy.v1.Eviction", ..CORE },
    Kind { group: "policy", version: "v1beta1", kind: "Eviction", type_name: "policy.v1.Eviction", ..CORE },
];
