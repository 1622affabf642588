//! Horizontal pod autoscalers.

use crate::entity::entity;
use crate::healing::COMPAT;
use crate::{AlwaysI32, Condition, Kind, LabelSelector, ObjectMeta, Quantity, Str, Time};

/// On an autoscaler: the scaling rule. With the value `founding`, the replica count changes by one at a time, at most
/// once per policy period in either direction. Defaults to the Kubernetes rule.
///
/// That value is [`COMPAT`].
pub const SCALING: &str = "steersman.io/scaling";

entity! {
    /// Scales a workload's replica count based on its metrics.
    pub struct HorizontalPodAutoscaler[Kind::HorizontalPodAutoscaler] {
        metadata: ObjectMeta = "metadata",
        spec: HorizontalPodAutoscalerSpec = "spec",
        status: HorizontalPodAutoscalerStatus = "status",
    }

    /// Target, bounds and metrics of an autoscaler.
    pub struct HorizontalPodAutoscalerSpec {
        scale_target_ref: CrossReference = "scaleTargetRef",
        /// Defaults to 1.
        min_replicas: Option<i32> = "minReplicas",
        max_replicas: i32 = "maxReplicas",
        /// The metrics to scale on. The one that requires the most replicas wins.
        metrics: Vec<MetricSpec> = "metrics",
        behavior: Option<ScalingBehavior> = "behavior",
    }

    /// One metric and its target.
    pub struct MetricSpec {
        /// `Resource`, `ContainerResource`, `Pods`, `Object` or `External`.
        kind: Str = "type",
        resource: Option<ResourceMetricSource> = "resource",
        container_resource: Option<ContainerResourceMetricSource> = "containerResource",
        pods: Option<PodsMetricSource> = "pods",
        object: Option<ObjectMetricSource> = "object",
        external: Option<ExternalMetricSource> = "external",
    }

    /// Name and selector of a metric.
    pub struct MetricIdentifier {
        name: Str = "name",
        selector: Option<LabelSelector> = "selector",
    }

    /// A per-pod metric, averaged across pods.
    pub struct PodsMetricSource {
        metric: MetricIdentifier = "metric",
        target: MetricTarget = "target",
    }

    /// A metric for a single object in the namespace.
    pub struct ObjectMetricSource {
        described_object: CrossReference = "describedObject",
        target: MetricTarget = "target",
        metric: MetricIdentifier = "metric",
    }

    /// A metric from outside the cluster.
    pub struct ExternalMetricSource {
        metric: MetricIdentifier = "metric",
        target: MetricTarget = "target",
    }

    /// Resource usage of all containers of a pod.
    pub struct ResourceMetricSource {
        name: Str = "name",
        target: MetricTarget = "target",
    }

    /// Resource usage of one container of a pod.
    pub struct ContainerResourceMetricSource {
        name: Str = "name",
        container: Str = "container",
        target: MetricTarget = "target",
    }

    /// Target value of a metric.
    pub struct MetricTarget {
        /// `Utilization`, `AverageValue` or `Value`.
        kind: Str = "type",
        value: Option<Quantity> = "value",
        average_value: Option<Quantity> = "averageValue",
        /// Percentage of the pods' requests.
        average_utilization: Option<i32> = "averageUtilization",
    }

    /// Limits on the speed of scaling.
    pub struct ScalingBehavior {
        scale_up: Option<ScalingRules> = "scaleUp",
        scale_down: Option<ScalingRules> = "scaleDown",
    }

    /// Limits on the speed of scaling in one direction.
    pub struct ScalingRules {
        /// How many seconds of earlier recommendations to consider before scaling. This keeps the replica count from
        /// flapping.
        stabilization_window_seconds: Option<i32> = "stabilizationWindowSeconds",
        /// Policy to apply: `Max` (the default), `Min`, or `Disabled`.
        select_policy: Str = "selectPolicy",
        policies: Vec<ScalingPolicy> = "policies",
        /// How far a metric may deviate from its target, as a fraction, before it counts. Defaults to 0.1.
        tolerance: Option<Quantity> = "tolerance",
    }

    /// Maximum change within a period.
    pub struct ScalingPolicy {
        /// `Pods` or `Percent`.
        kind: Str = "type",
        value: i32 = "value",
        period_seconds: i32 = "periodSeconds",
    }

    /// Last observed state of an autoscaler.
    pub struct HorizontalPodAutoscalerStatus {
        observed_generation: Option<i64> = "observedGeneration",
        last_scale_time: Option<Time> = "lastScaleTime",
        current_replicas: i32 = "currentReplicas",
        desired_replicas: AlwaysI32 = "desiredReplicas",
        current_metrics: Vec<MetricStatus> = "currentMetrics",
        conditions: Vec<Condition> = "conditions",
    }

    /// Current value of a metric.
    pub struct MetricStatus {
        kind: Str = "type",
        resource: Option<ResourceMetricStatus> = "resource",
        container_resource: Option<ContainerResourceMetricStatus> = "containerResource",
        pods: Option<PodsMetricStatus> = "pods",
        object: Option<ObjectMetricStatus> = "object",
        external: Option<ExternalMetricStatus> = "external",
    }

    /// Current value of a pod metric.
    pub struct PodsMetricStatus {
        metric: MetricIdentifier = "metric",
        current: MetricValueStatus = "current",
    }

    /// Current value of an object metric.
    pub struct ObjectMetricStatus {
        metric: MetricIdentifier = "metric",
        current: MetricValueStatus = "current",
        described_object: CrossReference = "describedObject",
    }

    /// Current value of an external metric.
    pub struct ExternalMetricStatus {
        metric: MetricIdentifier = "metric",
        current: MetricValueStatus = "current",
    }

    /// Current resource usage of the pods.
    pub struct ResourceMetricStatus {
        name: Str = "name",
        current: MetricValueStatus = "current",
    }

    /// Current resource usage of one container of each pod.
    pub struct ContainerResourceMetricStatus {
        name: Str = "name",
        container: Str = "container",
        current: MetricValueStatus = "current",
    }

    /// The value of a metric.
    pub struct MetricValueStatus {
        value: Option<Quantity> = "value",
        average_value: Option<Quantity> = "averageValue",
        average_utilization: Option<i32> = "averageUtilization",
    }
}

entity! {
    /// A reference to an object in the same namespace, by kind and name.
    pub struct CrossReference {
        kind: Str = "kind",
        name: Str = "name",
        api_version: Str = "apiVersion",
    }
}

impl HorizontalPodAutoscaler {
    /// Returns the minimum number of replicas.
    pub fn min_replicas(&self) -> i32 {
        self.spec.min_replicas.unwrap_or(1)
    }

    /// Returns whether the autoscaler uses the `founding` rule, which scales by one replica at a time. See [`SCALING`].
    pub fn goes_by_steps(&self) -> bool {
        self.metadata.annotations.get(SCALING).is_some_and(|rule| rule == COMPAT)
    }
}
