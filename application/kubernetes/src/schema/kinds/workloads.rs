//! Kinds that run, scale and evict pods. `policy/v1beta1` is an older name of `policy/v1`.

use super::kind::{CORE, Kind, SCALE, status, stored};

pub(super) const KINDS: &[Kind] = &[
    Kind { subresources: &[SCALE, status("apps", "v1", "Deployment")], ..stored("apps.v1.Deployment") },
    Kind { subresources: &[SCALE, status("apps", "v1", "ReplicaSet")], ..stored("apps.v1.ReplicaSet") },
    Kind { subresources: &[status("apps", "v1", "DaemonSet")], ..stored("apps.v1.DaemonSet") },
    Kind { subresources: &[SCALE, status("apps", "v1", "StatefulSet")], ..stored("apps.v1.StatefulSet") },
    stored("apps.v1.ControllerRevision"),
    Kind { group: "autoscaling", kind: "Scale", type_name: "autoscaling.v1.Scale", ..CORE },
    Kind { subresources: &[status("batch", "v1", "CronJob")], ..stored("batch.v1.CronJob") },
    Kind { subresources: &[status("batch", "v1", "Job")], ..stored("batch.v1.Job") },
    Kind { subresources: &[status("policy", "v1", "PodDisruptionBudget")], ..stored("policy.v1.PodDisruptionBudget") },
    Kind {
        subresources: &[status("autoscaling", "v2", "HorizontalPodAutoscaler")],
        ..stored("autoscaling.v2.HorizontalPodAutoscaler")
    },
    Kind {
        subresources: &[status("autoscaling", "v1", "HorizontalPodAutoscaler")],
        ..stored("autoscaling.v1.HorizontalPodAutoscaler")
    },
    Kind { group: "policy", kind: "Eviction", type_name: "policy.v1.Eviction", ..CORE },
    Kind { group: "policy", version: "v1beta1", kind: "Eviction", type_name: "policy.v1.Eviction", ..CORE },
];
