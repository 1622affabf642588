//! The service that adds and removes the pods of deployments.

use super::{PodScheduler, ScheduleError};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::autoscaling::{HorizontalAutoScaler, remember};
use steersman_application::client::ApiError;
use steersman_application::controllers::workloads::horizontal::validate_decision;
use steersman_domain::ports::{
    self, Clock, ContainerReading, MetricsSource, NodeRepository, PodMetrics, PodRepository, RepositoryError,
    ScaleHistory, ScaleInput,
};
use steersman_domain::validate::validate_create;
use steersman_domain::{HorizontalPodAutoscaler, ObjectMeta, Pod, ReportedMetrics, Resource as _, Str, Uid, names};
use tokio::sync::Mutex;

/// The label that assigns a pod to a deployment. The autoscaler uses it in host programs with their own repositories.
pub const DEPLOYMENT: &str = "steersman.io/deployment";

/// The result of a check for one deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scaling {
    /// Namespace of the deployment.
    pub namespace: Str,
    /// Name of the deployment.
    pub deployment: Str,
    /// Its pods before the check.
    pub from: i32,
    /// Its pods after the check.
    pub to: i32,
    /// The reason for the change, or the obstacle to one.
    pub reason: String,
}

/// Namespace and name of a deployment.
type Name = (Str, Str);

#[derive(Default)]
struct State {
    histories: BTreeMap<Name, ScaleHistory>,
    /// The readings of the last check, and their monotonic time.
    readings: BTreeMap<Uid, Vec<ContainerReading>>,
    read_at: Duration,
}

/// Scales deployments as an [`AutoScaler`](ports::AutoScaler) decides. A deployment is the pods with its
/// name in the label [`DEPLOYMENT`], and new ones are copies of one of them. `C` is the default clock.
pub struct AutoScaler<C> {
    scheduler: PodScheduler,
    scaler: Arc<dyn ports::AutoScaler>,
    metrics: Option<Arc<dyn MetricsSource>>,
    clock: Arc<dyn Clock>,
    configs: parking_lot::Mutex<BTreeMap<Name, HorizontalPodAutoscaler>>,
    state: Mutex<State>,
    default_clock: PhantomData<fn() -> C>,
}

impl<C: Clock + Default + 'static> AutoScaler<C> {
    /// Creates the service with the built-in decisions. Without [metrics](Self::with_metrics), it only
    /// keeps deployments within their limits.
    pub fn new(pods: Arc<dyn PodRepository>, nodes: Arc<dyn NodeRepository>) -> Self {
        PodScheduler::new(pods, nodes).into()
    }
}

/// Creates the service on the repositories of a scheduler, which places the new pods.
impl<C: Clock + Default + 'static> From<PodScheduler> for AutoScaler<C> {
    fn from(scheduler: PodScheduler) -> Self {
        AutoScaler {
            scheduler,
            scaler: Arc::new(HorizontalAutoScaler),
            metrics: None,
            clock: Arc::new(C::default()),
            configs: Default::default(),
            state: Mutex::default(),
            default_clock: PhantomData,
        }
    }
}

impl<C> AutoScaler<C> {
    /// Replaces the built-in decision.
    #[must_use]
    pub fn with_scaler(self, scaler: Arc<dyn ports::AutoScaler>) -> Self {
        AutoScaler { scaler, ..self }
    }

    /// Sets the source of the pods' usage, which is averaged from one check to the next.
    #[must_use]
    pub fn with_metrics(self, metrics: Arc<dyn MetricsSource>) -> Self {
        AutoScaler { metrics: Some(metrics), ..self }
    }

    /// Replaces the clock.
    #[must_use]
    pub fn with_clock(self, clock: Arc<dyn Clock>) -> Self {
        AutoScaler { clock, ..self }
    }

    /// Sets the rules for the deployment that `scaleTargetRef` names. Under invalid rules it is not scaled,
    /// and the [`Scaling::reason`] of each check names the fields.
    pub fn configure_autoscaling(&self, config: impl Into<HorizontalPodAutoscaler>) {
        let config = config.into();
        let name = (config.metadata.namespace.clone(), config.spec.scale_target_ref.name.clone());
        self.configs.lock().insert(name, config);
    }

    /// Sets the rules as [`configure_autoscaling`](Self::configure_autoscaling) does, if they are valid.
    ///
    /// # Errors
    /// The error of a cluster, which names the fields. The former rules stay in force.
    pub fn try_configure_autoscaling(&self, config: impl Into<HorizontalPodAutoscaler>) -> Result<(), ApiError> {
        let config = config.into();
        validate(&config)?;
        self.configure_autoscaling(config);
        Ok(())
    }

    /// Scales each configured deployment once.
    ///
    /// # Errors
    /// When a repository fails. The changes before that stay.
    pub async fn check_autoscaling(&self) -> Result<Vec<Scaling>, RepositoryError> {
        let configs = self.configs.lock().clone();
        let mut state = self.state.lock().await;
        let usage = self.measure(&mut state).await;
        let mut deployments = BTreeMap::<Name, Vec<Arc<Pod>>>::new();
        for pod in self.scheduler.pods.list(None).await?.into_iter().filter(|pod| pod.is_active()) {
            if let Some(name) = pod.metadata.labels.get(DEPLOYMENT) {
                deployments.entry((pod.metadata.namespace.clone(), name.clone())).or_default().push(pod);
            }
        }
        let mut results = Vec::new();
        for (name, config) in configs {
            let pods = deployments.remove(&name).unwrap_or_default();
            results.push(self.scale(&config, &pods, &usage, state.histories.entry(name).or_default()).await?);
        }
        Ok(results)
    }

    /// Returns the usage of the pods whose containers were all read at the last check, too.
    async fn measure(&self, state: &mut State) -> BTreeMap<Uid, PodMetrics> {
        let Some(source) = &self.metrics else { return BTreeMap::new() };
        let readings = source.usage().await.into_iter().map(|reading| (reading.pod, reading.containers)).collect();
        let before = std::mem::replace(&mut state.readings, readings);
        let now = self.clock.monotonic();
        let window = now.saturating_sub(std::mem::replace(&mut state.read_at, now));
        let usage = |uid: &Uid, now: &ContainerReading| {
            let then = before.get(uid)?.iter().find(|then| then.name == now.name && then.attempt == now.attempt)?;
            let milli =
                (u128::from(now.cpu_nanos.saturating_sub(then.cpu_nanos)) * 1000).checked_div(window.as_nanos())?;
            Some((now.name.clone(), milli.try_into().ok()?, now.memory_bytes.map(u64::cast_signed)))
        };
        let of_pod = |(uid, containers): (&Uid, &Vec<ContainerReading>)| {
            let containers = containers.iter().map(|container| usage(uid, container)).collect::<Option<_>>()?;
            Some((uid.clone(), PodMetrics { at: self.clock.now(), window, containers }))
        };
        state.readings.iter().filter_map(of_pod).collect()
    }

    async fn scale(
        &self,
        config: &HorizontalPodAutoscaler,
        pods: &[Arc<Pod>],
        usage: &BTreeMap<Uid, PodMetrics>,
        history: &mut ScaleHistory,
    ) -> Result<Scaling, RepositoryError> {
        let from = i32::try_from(pods.len()).unwrap_or(i32::MAX);
        let namespace = config.metadata.namespace.clone();
        let deployment = config.spec.scale_target_ref.name.clone();
        let reason = format!("no pod has the label {DEPLOYMENT}={deployment}");
        let mut scaling = Scaling { namespace, deployment, from, to: from, reason };
        if let Err(error) = validate(config) {
            return Ok(Scaling { reason: error.to_string(), ..scaling });
        }
        let Some(template) = pods.last() else { return Ok(scaling) };
        let input = ScaleInput {
            autoscaler: config,
            spec_replicas: from,
            status_replicas: from,
            pods: &pods.iter().map(|pod| &**pod).collect::<Vec<_>>(),
            metrics: &pods.iter().map(|pod| usage.get(&pod.metadata.uid)).collect::<Vec<_>>(),
            reported: &ReportedMetrics::default(),
            history,
            now: self.clock.now(),
        };
        let mut decision = validate_decision(self.scaler.decide(&input), &input);
        scaling.reason = decision.failures.first().map_or(&decision.reason, |(_, message)| message).clone();
        let wanted = decision.replicas.unwrap_or(from);
        let mut suffixes = template.metadata.resource_version.0..;
        while scaling.to < wanted {
            let suffix = names::suffix(suffixes.next().unwrap_or_default());
            match self.scheduler.schedule(vec![copy(template, &scaling.deployment, &suffix)]).await {
                Ok(_) => scaling.to += 1,
                Err(ScheduleError::Repository(RepositoryError::AlreadyExists(_)))
                    if suffixes.start < limit(template) => {}
                Err(ScheduleError::Repository(error)) if !error.is_rejection() => return Err(error),
                Err(obstacle) => {
                    scaling.reason = obstacle.to_string();
                    break;
                }
            }
        }
        let mut dispensable: Vec<&Arc<Pod>> = pods.iter().rev().collect();
        dispensable.sort_by_key(|pod| pod.is_ready());
        for pod in dispensable.into_iter().take(usize::try_from(from - wanted).unwrap_or(0)) {
            self.scheduler.pods.remove(&pod.metadata.namespace, &pod.metadata.name).await?;
            scaling.to -= 1;
        }
        decision.replicas = Some(scaling.to);
        *history = remember(&input, &decision, true);
        Ok(scaling)
    }
}

/// Validates rules as a cluster does. The service needs neither their name nor the kind of their target.
fn validate(config: &HorizontalPodAutoscaler) -> Result<(), ApiError> {
    let mut config = config.clone();
    if config.metadata.name.is_empty() {
        config.metadata.name = "autoscaler".into();
    }
    config.spec.scale_target_ref.kind = "ReplicaSet".into();
    let key = config.key();
    let errors = validate_create(&HorizontalPodAutoscaler::into_object(Arc::new(config)));
    if errors.is_empty() { Ok(()) } else { Err(ApiError::Invalid { key, errors }) }
}

/// Returns the number at which the search for free names ends: beyond the size of any deployment.
fn limit(template: &Pod) -> u64 {
    template.metadata.resource_version.0 + 100_000
}

/// Returns a new pod like another one.
fn copy(template: &Pod, deployment: &str, suffix: &str) -> Pod {
    let ObjectMeta { namespace, labels, mut annotations, .. } = template.metadata.clone();
    annotations.remove(steersman_domain::healing::DEPARTURES);
    annotations.remove(super::REPLICAS);
    let name = names::generated(&format!("{deployment}-"), suffix).into();
    let metadata = ObjectMeta { name, namespace, labels, annotations, ..ObjectMeta::default() };
    let mut spec = template.spec.clone();
    spec.clear_ephemeral_containers();
    Pod { metadata, spec, ..Pod::default() }
}
