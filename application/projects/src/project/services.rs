//! The workloads of a project, each with its pods.

use super::list;
use crate::api::ApiClient;
use crate::errors::Result;
use std::collections::BTreeMap;
pub use steersman_application::rollout::stage::status_of;
use steersman_application::rollout::{RolloutState, RolloutStatus};
use steersman_compose::{CONTAINER_NAME, ONE_OFF, SERVICE_KEY, SERVICE_LABEL};
use steersman_domain::{
    Container, Deployment, Job, Kind, ObjectMeta, Pod, PodTemplateSpec, REVISION_HASH, ReplicaSet, Shared, StatefulSet,
    Str, Uid,
};

/// The objects from which the services of a project are read.
pub struct Workloads {
    deployments: Vec<Deployment>,
    replica_sets: Vec<ReplicaSet>,
    stateful_sets: Vec<StatefulSet>,
    jobs: Vec<Job>,
}

/// A service, or a one-off container of `compose run`.
#[derive(Clone, Debug)]
pub struct Service {
    /// The name in the Compose file.
    pub key: String,
    pub kind: Kind,
    /// That of the workload.
    pub metadata: ObjectMeta,
    pub template: Shared<PodTemplateSpec>,
    pub replicas: usize,
    /// The pods of the present template, in the order of their numbers.
    pub pods: Vec<Pod>,
    /// The pods of earlier templates, and those that are being deleted.
    pub(crate) former_pods: Vec<Pod>,
    /// The end of a Job, or of a rollout that has exceeded its deadline.
    pub outcome: Option<Result<(), Str>>,
}

/// The mark by which the pods of a workload's present template are known.
enum Present {
    Owner(Uid),
    Revision(Str),
    /// The controller has not seen the template yet.
    Unknown,
}

impl Present {
    fn has(&self, pod: &Pod) -> bool {
        match self {
            Present::Owner(uid) => pod.metadata.controller().is_some_and(|owner| owner.uid == *uid),
            Present::Revision(name) => pod.metadata.labels.get(REVISION_HASH) == Some(name),
            Present::Unknown => false,
        }
    }
}

impl Workloads {
    pub async fn list(api: &ApiClient, namespace: Option<&str>, selector: &str) -> Result<Self> {
        Ok(Workloads {
            deployments: list(api, namespace, selector).await?,
            replica_sets: list(api, namespace, selector).await?,
            stateful_sets: list(api, namespace, selector).await?,
            jobs: list(api, namespace, selector).await?,
        })
    }

    pub fn into_services(self, pods: Vec<Pod>) -> Vec<Service> {
        let mut by_name = BTreeMap::new();
        let mut sets: BTreeMap<&Uid, Vec<&ReplicaSet>> = BTreeMap::new();
        for set in &self.replica_sets {
            if let Some(owner) = set.metadata.controller() {
                sets.entry(&owner.uid).or_default().push(set);
            }
        }
        for deployment in self.deployments {
            let outcome = failure(&RolloutStatus::of_deployment(&deployment)).map(Err);
            let Deployment { metadata, spec, .. } = deployment;
            let mut own = sets.get(&metadata.uid).into_iter().flatten();
            let set = own.find(|set| is_same_template(&set.spec.template, &spec.template));
            let service = Service { outcome, ..Service::new(Kind::Deployment, metadata, spec.template, spec.replicas) };
            let present = set.map_or(Present::Unknown, |set| Present::Owner(set.metadata.uid.clone()));
            by_name.insert(namespaced_name(&service), (service, present));
        }
        for set in self.stateful_sets {
            let is_observed = RolloutStatus::of_stateful_set(&set).is_observed();
            let StatefulSet { metadata, spec, status, .. } = set;
            let present = if is_observed { Present::Revision(status.update_revision) } else { Present::Unknown };
            let service = Service::new(Kind::StatefulSet, metadata, spec.template, spec.replicas);
            by_name.insert(namespaced_name(&service), (service, present));
        }
        // The runs of a scheduled command have the project's labels, but they are not services.
        for job in self.jobs.into_iter().filter(|job| job.metadata.controller().is_none()) {
            let outcome = job.finished().map(|_| failure(&RolloutStatus::of_job(&job)).map_or(Ok(()), Err));
            let present = Present::Owner(job.metadata.uid.clone());
            let service =
                Service { outcome, ..Service::new(Kind::Job, job.metadata, job.spec.template, job.spec.completions) };
            by_name.insert(namespaced_name(&service), (service, present));
        }
        for pod in pods {
            let name = pod.metadata.labels.get(SERVICE_LABEL).cloned().unwrap_or_default();
            let Some((service, present)) = by_name.get_mut(&(pod.metadata.namespace.clone(), name)) else { continue };
            // The workloads of services replace a pod that has ended, as after an eviction.
            let is_replaced = pod.metadata.is_deleting() || pod.is_terminal() && service.kind != Kind::Job;
            if present.has(&pod) && !is_replaced {
                service.pods.push(pod);
            } else {
                service.former_pods.push(pod);
            }
        }
        let mut services: Vec<Service> = by_name.into_values().map(|(service, _)| service).collect();
        for service in &mut services {
            // The name server numbers the containers in the same way.
            service.pods.sort_by_key(|pod| (pod.metadata.name.len(), pod.metadata.name.clone()));
        }
        services
    }
}

fn namespaced_name(service: &Service) -> (Str, Str) {
    (service.metadata.namespace.clone(), service.metadata.name.clone())
}

fn failure(status: &RolloutStatus) -> Option<Str> {
    match &status.state {
        RolloutState::Failed(failure) => Some(failure.to_string().into()),
        RolloutState::Complete | RolloutState::Waiting(_) => None,
    }
}

/// Compares the template of a ReplicaSet with that of its Deployment, which lacks one label.
fn is_same_template(of_set: &PodTemplateSpec, of_deployment: &PodTemplateSpec) -> bool {
    let mut of_set = of_set.clone();
    of_set.metadata.labels.remove("pod-template-hash");
    of_set == *of_deployment
}

impl Service {
    fn new(kind: Kind, metadata: ObjectMeta, template: Shared<PodTemplateSpec>, replicas: Option<i32>) -> Self {
        let key = metadata.annotations.get(SERVICE_KEY).unwrap_or(&metadata.name).to_string();
        let replicas = usize::try_from(replicas.unwrap_or(1)).unwrap_or(0);
        Service { key, kind, metadata, template, replicas, pods: Vec::new(), former_pods: Vec::new(), outcome: None }
    }

    /// Returns the name of its objects.
    pub fn name(&self) -> &str {
        &self.metadata.name
    }

    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.metadata.annotations.get(key).map(Str::as_str)
    }

    pub fn container_name(&self) -> Option<&str> {
        self.annotation(CONTAINER_NAME)
    }

    /// Returns the service from which `compose run` has made this one.
    pub fn one_off_of(&self) -> Option<&str> {
        self.annotation(ONE_OFF)
    }

    pub fn container(&self) -> Option<&Container> {
        self.template.spec.containers.first().map(|container| &**container)
    }

    /// Returns the pods that are not on their way out: the present ones, and then those that a rollout has yet to replace.
    pub fn staying_pods(&self) -> impl Iterator<Item = &Pod> {
        self.pods.iter().chain(self.former_pods.iter().filter(|pod| pod.is_active()))
    }

    /// Returns the service with only one of its pods, or with none if that pod is gone.
    pub fn narrowed_to(&self, pod: &Uid) -> Self {
        let pods: Vec<Pod> = self.all_pods().filter(|own| own.metadata.uid == *pod).cloned().collect();
        Service {
            key: self.key.clone(),
            kind: self.kind,
            metadata: self.metadata.clone(),
            template: Shared::clone(&self.template),
            replicas: pods.len(),
            pods,
            former_pods: Vec::new(),
            outcome: self.outcome.clone(),
        }
    }

    pub fn all_pods(&self) -> impl Iterator<Item = &Pod> {
        self.pods.iter().chain(&self.former_pods)
    }
}

pub fn is_running(pod: &Pod) -> bool {
    !pod.is_terminal() && status_of(pod).is_some_and(|status| status.state.running.is_some())
}
