//! Autoscaling of this interface. Each configuration becomes a HorizontalPodAutoscaler that moves
//! one step at a time, over a ReplicaSet that counts the pods of a deployment.

use super::AsyncOrchestrator;
use super::asynchronous::log_error;
use super::model::{AutoScalingConfig, ScalingDirection};
use super::objects::{DEPLOYMENT, SPEC_ANNOTATION, namespace, object_name, original_spec};
use crate::{Query, WaitError};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::controllers::workloads::horizontal::LOOK_NOW;
use steersman_domain::healing::{COMPAT, HEALING};
use steersman_domain::{
    Container, CrossReference, Deployment, HorizontalPodAutoscaler, HorizontalPodAutoscalerSpec, LabelSelector,
    MetricSpec, MetricTarget, MicroTime, ObjectMeta, Pod, PodSpec, PodTemplateSpec, Quantity, ReplicaSet,
    ReplicaSetSpec, ResourceMetricSource, RestartPolicy, SCALING, ScalingBehavior, ScalingPolicy, ScalingRules, Shared,
    Str,
};

/// Timeout of a requested evaluation, which normally takes milliseconds.
const EVALUATION_TIMEOUT: Duration = Duration::from_secs(10);
/// Fraction of the target below which a pod is removed, in thousandths.
const HALF: i64 = 500;

/// An error returned when a configuration is rejected.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum NotConfigured {
    /// The deployment name is empty.
    #[error("deployment_name is empty: use the name that pods are scheduled under")]
    NoName,
    /// The API rejected the configuration. The error refers to HorizontalPodAutoscaler fields.
    #[error(transparent)]
    Api(#[from] ApiError),
}

impl NotConfigured {
    pub(super) fn ended() -> Self {
        NotConfigured::Api(ApiError::Unavailable(
            "the cluster has stopped, or the call came from one of its own tasks".into(),
        ))
    }
}

/// Converts a cooldown to the type of Kubernetes. The API validates its upper limit.
fn seconds(cooldown: u32) -> i32 {
    i32::try_from(cooldown.max(1)).unwrap_or(i32::MAX)
}

fn count(replicas: u32) -> i32 {
    i32::try_from(replicas).unwrap_or(i32::MAX)
}

/// Scales up as soon as one target is exceeded, and down below half of all targets. The annotation
/// [`SCALING`] limits each change to one pod. The policies implement the cooldowns, also for
/// clients that do not know the annotation.
fn behavior(config: &AutoScalingConfig) -> ScalingBehavior {
    let rules = |cooldown: u32, stable: i32, tolerance: i64| ScalingRules {
        stabilization_window_seconds: Some(stable),
        policies: vec![ScalingPolicy {
            kind: "Pods".into(),
            value: 1,
            period_seconds: seconds(cooldown),
            ..ScalingPolicy::default()
        }],
        tolerance: Some(Quantity::from_milli(tolerance)),
        ..ScalingRules::default()
    };
    let down = config.scale_down_cooldown;
    ScalingBehavior {
        scale_up: Some(rules(config.scale_up_cooldown, 0, 0)),
        scale_down: Some(rules(down, seconds(down), HALF)),
        ..ScalingBehavior::default()
    }
}

fn metric(name: &str, percent: f64) -> MetricSpec {
    let target = MetricTarget {
        kind: "Utilization".into(),
        // `as` saturates for floats.
        average_utilization: Some(percent.round() as i32),
        ..MetricTarget::default()
    };
    let resource = ResourceMetricSource { name: name.into(), target, ..ResourceMetricSource::default() };
    MetricSpec { kind: "Resource".into(), resource: Some(resource), ..MetricSpec::default() }
}

/// Returns the HorizontalPodAutoscaler of a configuration.
fn autoscaler(config: &AutoScalingConfig, kind: &str) -> HorizontalPodAutoscaler {
    let name = object_name(&config.deployment_name);
    let original = AutoScalingConfig { last_scale_time: None, ..config.clone() };
    let original = serde_json::to_string(&original).expect("strings and numbers always serialize");
    let target = CrossReference {
        kind: kind.into(),
        name: name.clone(),
        api_version: "apps/v1".into(),
        ..CrossReference::default()
    };
    HorizontalPodAutoscaler {
        metadata: ObjectMeta {
            name,
            namespace: namespace(&config.namespace),
            annotations: [(SPEC_ANNOTATION, Str::from(original)), (SCALING, COMPAT.into())].into_iter().collect(),
            ..ObjectMeta::default()
        },
        spec: HorizontalPodAutoscalerSpec {
            scale_target_ref: target,
            min_replicas: Some(count(config.min_replicas)),
            max_replicas: count(config.max_replicas),
            metrics: vec![
                metric("cpu", config.target_cpu_utilization),
                metric("memory", config.target_memory_utilization),
            ],
            behavior: Some(behavior(config)),
            ..HorizontalPodAutoscalerSpec::default()
        },
        ..HorizontalPodAutoscaler::default()
    }
}

/// Converts a configuration for the [`services`](crate::services).
impl From<AutoScalingConfig> for HorizontalPodAutoscaler {
    fn from(config: AutoScalingConfig) -> Self {
        autoscaler(&config, "ReplicaSet")
    }
}

/// Returns the configuration of an autoscaler, with the time of its last scaling.
fn config_of(autoscaler: &HorizontalPodAutoscaler) -> Option<AutoScalingConfig> {
    let original: AutoScalingConfig =
        serde_json::from_str(autoscaler.metadata.annotations.get(SPEC_ANNOTATION)?).ok()?;
    Some(AutoScalingConfig { last_scale_time: autoscaler.status.last_scale_time.map(MicroTime), ..original })
}

/// Returns the ReplicaSet that counts the pods of a deployment, with one of them as template.
fn replica_set(pod: &Pod, deployment: &Str, replicas: i32) -> ReplicaSet {
    let labels = [(Str::new_static(DEPLOYMENT), deployment.clone())];
    // Its pods are identified by the names of their objects, and have one replica each.
    let original = original_spec(pod).map(|pod| super::model::Pod { pod_id: String::new(), replicas: 1, ..pod });
    let original = serde_json::to_string(&original.unwrap_or_default()).expect("strings and numbers always serialize");
    // Kubernetes has added that of the service account's token.
    let without_mounts =
        |it: &Shared<Container>| Shared::new(Container { volume_mounts: Vec::new(), ..Container::clone(it) });
    let template = PodTemplateSpec {
        metadata: ObjectMeta {
            labels: pod.metadata.labels.clone(),
            annotations: [(SPEC_ANNOTATION, Str::from(original)), (HEALING, COMPAT.into())].into_iter().collect(),
            ..ObjectMeta::default()
        },
        spec: PodSpec {
            containers: pod.spec.containers.iter().map(without_mounts).collect(),
            runtime_class_name: pod.spec.runtime_class_name.clone(),
            // A ReplicaSet restarts all containers that end.
            restart_policy: RestartPolicy::Always,
            ..PodSpec::default()
        },
        ..PodTemplateSpec::default()
    };
    ReplicaSet {
        metadata: ObjectMeta {
            name: deployment.clone(),
            namespace: pod.metadata.namespace.clone(),
            labels: labels.clone().into_iter().collect(),
            annotations: [(SPEC_ANNOTATION, Str::new_static("{}"))].into_iter().collect(),
            ..ObjectMeta::default()
        },
        spec: ReplicaSetSpec {
            replicas: Some(replicas),
            selector: LabelSelector { match_labels: labels.into_iter().collect(), ..LabelSelector::default() },
            template: Shared::new(template),
            ..ReplicaSetSpec::default()
        },
        ..ReplicaSet::default()
    }
}

fn direction(before: i32, after: i32) -> ScalingDirection {
    match after.cmp(&before) {
        std::cmp::Ordering::Greater => ScalingDirection::Up,
        std::cmp::Ordering::Less => ScalingDirection::Down,
        std::cmp::Ordering::Equal => ScalingDirection::None,
    }
}

impl AsyncOrchestrator {
    /// See [`KubernetesOrchestrator::configure_autoscaling`](super::KubernetesOrchestrator::configure_autoscaling).
    pub async fn configure_autoscaling(&self, config: AutoScalingConfig) -> Result<(), NotConfigured> {
        if config.deployment_name.is_empty() {
            return Err(NotConfigured::NoName);
        }
        let _guard = self.replicas_lock.lock().await;
        let namespace = namespace(&config.namespace);
        let name = object_name(&config.deployment_name);
        self.ensure_namespace(&namespace).await?;
        let has_deployment = self.handle.find::<Deployment>(&namespace, &name).await?.is_some();
        let desired = autoscaler(&config, if has_deployment { "Deployment" } else { "ReplicaSet" });
        let change = |old: &mut HorizontalPodAutoscaler| {
            old.spec = desired.spec.clone();
            for (key, value) in desired.metadata.annotations.iter() {
                old.metadata.annotations.insert(key.clone(), value.clone());
            }
        };
        match self.handle.create(desired.clone()).await {
            Err(ApiError::AlreadyExists(_)) => self.handle.edit(&namespace, &name, change).await?,
            created => created?,
        };
        if !has_deployment {
            let query = Query::namespace(&namespace).label(&format!("{DEPLOYMENT}={name}"));
            let pods = self.handle.list::<Pod>(&query).await?;
            if let Some(newest) = pods.iter().max_by_key(|pod| pod.metadata.resource_version) {
                // A ReplicaSet with 0 replicas would never scale up.
                self.ensure_replica_set(newest, 1).await?;
            }
        }
        Ok(())
    }

    /// Creates the ReplicaSet that counts the pods of a deployment, with at least `min` replicas.
    /// Does nothing if there is one already, or the deployment has no autoscaler. The caller must
    /// hold `replicas_lock`.
    pub(super) async fn ensure_replica_set(&self, pod: &Pod, min: i32) -> Result<(), ApiError> {
        let namespace = &pod.metadata.namespace;
        let Some(deployment) = pod.metadata.labels.get(DEPLOYMENT) else { return Ok(()) };
        let scaler = self.handle.find::<HorizontalPodAutoscaler>(namespace, deployment).await?;
        let scales = |scaler: &HorizontalPodAutoscaler| {
            scaler.metadata.annotations.contains_key(SPEC_ANNOTATION)
                && scaler.spec.scale_target_ref.kind == "ReplicaSet"
        };
        if !scaler.is_some_and(|scaler| scales(&scaler))
            || self.handle.find::<ReplicaSet>(namespace, deployment).await?.is_some()
        {
            return Ok(());
        }
        let query = Query::namespace(namespace).label(&format!("{DEPLOYMENT}={deployment}"));
        let pods = self.handle.list::<Pod>(&query).await?;
        let active = pods.iter().filter(|pod| pod.is_active()).count();
        let set = replica_set(pod, deployment, i32::try_from(active).unwrap_or(i32::MAX).max(min));
        match self.handle.create(set).await {
            Ok(_) | Err(ApiError::AlreadyExists(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn scalers(&self) -> Result<Vec<Arc<HorizontalPodAutoscaler>>, ApiError> {
        let mut all = self.handle.list::<HorizontalPodAutoscaler>(&Query::all()).await?;
        all.retain(|scaler| scaler.metadata.annotations.contains_key(SPEC_ANNOTATION));
        Ok(all)
    }

    /// See [`KubernetesOrchestrator::get_autoscaling_configs`](super::KubernetesOrchestrator::get_autoscaling_configs).
    pub async fn get_autoscaling_configs(&self) -> Vec<AutoScalingConfig> {
        let scalers = log_error(self.scalers().await).unwrap_or_default();
        scalers.iter().filter_map(|scaler| config_of(scaler)).collect()
    }

    /// See [`KubernetesOrchestrator::check_autoscaling`](super::KubernetesOrchestrator::check_autoscaling).
    pub async fn check_autoscaling(&self) -> Vec<(String, ScalingDirection)> {
        let mut results = Vec::new();
        for scaler in log_error(self.scalers().await).unwrap_or_default() {
            let direction = log_error(self.evaluate(&scaler).await).unwrap_or_default();
            results.extend(config_of(&scaler).map(|config| (config.deployment_name, direction)));
        }
        results
    }

    /// Requests an evaluation of one deployment, and waits for the result.
    async fn evaluate(&self, scaler: &HorizontalPodAutoscaler) -> Result<ScalingDirection, WaitError> {
        // The controller of an existing cluster keeps its own times. It desires no replicas while it has no metrics.
        if self.is_remote() {
            let current = scaler.status.current_replicas;
            return Ok(direction(
                current,
                Some(scaler.status.desired_replicas.0).filter(|n| *n > 0).unwrap_or(current),
            ));
        }
        let namespace = &scaler.metadata.namespace;
        let name = &scaler.metadata.name;
        let before = self.replicas(scaler).await?;
        let request = |scaler: &mut HorizontalPodAutoscaler| {
            scaler.metadata.annotations.insert(LOOK_NOW, "".into());
        };
        self.handle.edit(namespace, name, request).await?;
        let evaluated = |scaler: Option<&HorizontalPodAutoscaler>| {
            scaler.is_none_or(|scaler| !scaler.metadata.annotations.contains_key(LOOK_NOW))
        };
        self.handle.wait_for((namespace, name), EVALUATION_TIMEOUT, evaluated).await?;
        Ok(direction(before, self.replicas(scaler).await?))
    }

    /// Returns the desired number of pods of a deployment.
    async fn replicas(&self, scaler: &HorizontalPodAutoscaler) -> Result<i32, ApiError> {
        let namespace = &scaler.metadata.namespace;
        let name = &scaler.spec.scale_target_ref.name;
        Ok(match scaler.spec.scale_target_ref.kind.as_str() {
            "Deployment" => self.handle.find::<Deployment>(namespace, name).await?.map_or(0, |d| d.replicas()),
            _ => self.handle.find::<ReplicaSet>(namespace, name).await?.map_or(0, |set| set.replicas()),
        })
    }
}
