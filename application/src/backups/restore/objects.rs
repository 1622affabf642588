//! The objects of a namespace, other than its claims, as a restore creates them.

use super::copy;
use crate::releases::{PREVIEW, Phase, RELEASE, Release, Status, WRITTEN_BY};
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::compose::{DEPENDS_ON, Dependency, PROJECT_LABEL, items};
use steersman_domain::dynamic::builtin;
use steersman_domain::volume_copies::RESTORING;
use steersman_domain::{
    JOB_CONTROLLER_UID, JobStatus, Key, Kind, Object, ObjectMeta, OwnerReference, PodTemplateSpec, Revision, Service,
    Shared, Str, Uid,
};

const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";

/// An object to create unless it exists.
#[derive(Clone, Debug)]
pub struct NewObject {
    /// The object, without owners.
    pub object: Object,
    /// Its UID in the backup.
    pub former_uid: Uid,
    /// Its owners, with their UIDs in the backup.
    pub owners: Vec<OwnerReference>,
    /// The status of a Job or a Release that must not run again. Until the object has that status, it has the annotation
    /// [`RESTORING`], and a Job is suspended.
    pub end: Option<FinalStatus>,
}

/// The status with which an object had finished.
#[derive(Clone, Debug)]
pub enum FinalStatus {
    /// A Job's.
    Job(Box<JobStatus>),
    /// A Release's.
    Release(Box<Status>),
}

/// The objects of a namespace in the order of their creation, and warnings about those that are not as they were.
pub(in crate::backups) struct Objects {
    pub(in crate::backups) objects: Vec<NewObject>,
    pub(in crate::backups) warnings: Vec<String>,
}

/// The order in which objects are created. A workload finds its configuration, and an operator all that it once made,
/// such as the Secret with the password of the restored database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RestorePhase {
    Configuration,
    Workloads,
    CustomResources,
}

fn phase(key: &Key) -> RestorePhase {
    if key.is_dynamic() {
        return match builtin::of(key) {
            Some(kind) if *kind == builtin::REPLICATION_CONTROLLER => RestorePhase::Workloads,
            Some(_) => RestorePhase::Configuration,
            None => RestorePhase::CustomResources,
        };
    }
    match key.kind {
        Kind::Deployment
        | Kind::ReplicaSet
        | Kind::DaemonSet
        | Kind::StatefulSet
        | Kind::CronJob
        | Kind::Job
        | Kind::Pod => RestorePhase::Workloads,
        _ => RestorePhase::Configuration,
    }
}

/// Returns whether an object is to be restored. The others have ended, or controllers make them again.
fn is_wanted(object: &Object, all: &[Object], awaited_jobs: &BTreeSet<&str>) -> bool {
    let meta = object.meta();
    let is_derived = meta.controller().is_some();
    if meta.is_deleting() {
        return false;
    }
    match object {
        Object::Pod(pod) => !is_derived && !pod.is_terminal(),
        Object::Job(job) => {
            // A release's completed Job is what keeps the next release from repeating the migration.
            let is_needed = awaited_jobs.contains(meta.name.as_str()) || meta.annotations.contains_key(WRITTEN_BY);
            !is_derived && (job.finished().is_none() || is_needed)
        }
        Object::ReplicaSet(_) | Object::ControllerRevision(_) | Object::EndpointSlice(_) => !is_derived,
        Object::Endpoints(_) => !all.iter().any(|other| selects_pods(other, &meta.name)),
        // Its token names the UID of the former account.
        Object::Secret(secret) => secret.kind != "kubernetes.io/service-account-token",
        Object::Event(_) | Object::Lease(_) | Object::PersistentVolumeClaim(_) => false,
        // It would get an empty namespace, without the preview's workloads.
        _ if object.key().is_dynamic() && PREVIEW.contains(&object.key()) => false,
        _ => builtin::of(&object.key()).is_none_or(|kind| *kind != builtin::POD_CERTIFICATE_REQUEST),
    }
}

/// Returns whether an object is the Service with a name, and gets its endpoints from a selector.
fn selects_pods(object: &Object, name: &str) -> bool {
    matches!(object, Object::Service(service) if service.metadata.name == name && !service.spec.selector.is_empty())
}

/// Returns the metadata for creating an object again. Its owners have no UIDs yet, and it would be collected as garbage.
pub(super) fn new_metadata(saved: &ObjectMeta, namespace: &str) -> ObjectMeta {
    ObjectMeta {
        namespace: namespace.into(),
        uid: Uid::default(),
        resource_version: Revision::default(),
        owner_references: Vec::new(),
        ..saved.clone()
    }
}

/// Returns a saved object without what the cluster had allocated to it.
fn new_object(saved: &Object, namespace: &str) -> Object {
    let mut object = saved.clone();
    *object.meta_mut() = new_metadata(saved.meta(), namespace);
    match &mut object {
        Object::Service(service) => release_addresses(Arc::make_mut(service), saved.meta().namespace != namespace),
        Object::Pod(pod) => {
            let pod = Arc::make_mut(pod);
            pod.spec.node_name = "".into();
            pod.spec.clear_ephemeral_containers();
        }
        Object::Job(job) if job.spec.manual_selector != Some(true) => {
            let job = Arc::make_mut(job);
            job.spec.selector = None;
            for label in [JOB_CONTROLLER_UID, "controller-uid"] {
                job.metadata.labels.remove(label);
            }
        }
        _ => {}
    }
    object
}

/// Removes the cluster IP of a Service. Its node ports stay, since clients know them, unless it is a copy beside the
/// original.
fn release_addresses(service: &mut Service, is_copy: bool) {
    if service.spec.cluster_ip != "None" {
        service.spec.cluster_ip = "".into();
        service.spec.cluster_ips.clear();
    }
    if is_copy {
        service.spec.health_check_node_port.clear();
        for port in &mut service.spec.ports {
            port.node_port = 0;
        }
    }
}

/// Returns the names of the Jobs for which the pods of some objects wait.
fn awaited_jobs(all: &[Object]) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for object in all {
        let pod = match object {
            Object::Pod(pod) => &pod.metadata,
            Object::Deployment(deployment) => &deployment.spec.template.metadata,
            Object::StatefulSet(set) => &set.spec.template.metadata,
            Object::Job(job) => &job.spec.template.metadata,
            _ => continue,
        };
        let dependencies = items(pod, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
        names.extend(dependencies.filter(|it| it.kind == Kind::Job).map(|it| it.name));
    }
    names
}

/// Keeps a Job that had finished from running again, and returns the status that it is to get.
fn hold_finished_job(object: &mut Object) -> Option<FinalStatus> {
    let Object::Job(job) = object else { return None };
    job.finished()?;
    let job = Arc::make_mut(job);
    job.spec.suspend = Some(true);
    job.metadata.annotations.insert(RESTORING, "waiting for its status".into());
    Some(FinalStatus::Job(Box::new(std::mem::take(&mut job.status))))
}

/// Keeps a Release from running again, and returns the status that it is to get.
fn hold_release(object: &mut Object) -> Option<FinalStatus> {
    if !is_release(object) {
        return None;
    }
    let mut status = Release::of(object).status.unwrap_or_default();
    if !status.phase.is_final() {
        let message = "it was still in progress when the restored backup was taken: deploy again".to_owned();
        status = Status { phase: Phase::Failed, message, ..Status::default() };
    }
    object.meta_mut().annotations.insert(RESTORING, "waiting for its status".into());
    Some(FinalStatus::Release(Box::new(status)))
}

/// Returns whether an object is a Release.
pub fn is_release(object: &Object) -> bool {
    let key = object.key();
    key.is_dynamic() && RELEASE.contains(&key)
}

/// Returns the node that a Compose workload is pinned to.
pub(in crate::backups) fn pinned_node(workload: &Object) -> Option<&Str> {
    workload.meta().labels.get(PROJECT_LABEL)?;
    workload.pod_spec()?.1.node_selector.get(HOSTNAME_LABEL)
}

/// Pins a workload to another node, if it is pinned at all.
pub fn repin(workload: &mut Object, node: &Str) {
    let template = match workload {
        Object::Deployment(deployment) => &mut Arc::make_mut(deployment).spec.template,
        Object::StatefulSet(set) => &mut Arc::make_mut(set).spec.template,
        Object::CronJob(job) => &mut Arc::make_mut(job).spec.job_template.spec.template,
        _ => return,
    };
    if template.spec.node_selector.contains_key(HOSTNAME_LABEL) {
        let mut changed = PodTemplateSpec::clone(template);
        changed.spec.node_selector.insert(HOSTNAME_LABEL, node.clone());
        *template = Shared::new(changed);
    }
}

/// Plans the objects of a namespace, which is a copy unless it is the one that they were saved in.
pub(in crate::backups) fn plan(saved: &[Object], namespace: &str) -> Objects {
    let awaited = awaited_jobs(saved);
    let mut wanted: Vec<&Object> = saved.iter().filter(|object| is_wanted(object, saved, &awaited)).collect();
    wanted.sort_by_key(|object| phase(&object.key()));
    let mut planned = Objects { objects: Vec::new(), warnings: Vec::new() };
    for former in wanted {
        let mut object = new_object(former, namespace);
        let end = hold_finished_job(&mut object).or_else(|| hold_release(&mut object));
        let meta = former.meta();
        if meta.namespace != namespace && end.is_none() {
            let Some(adapted) = copy::adapt(object, &mut planned.warnings) else { continue };
            object = adapted;
        }
        planned.objects.push(NewObject {
            object,
            former_uid: meta.uid.clone(),
            owners: meta.owner_references.clone(),
            end,
        });
    }
    planned
}
