//! Creates the objects of a namespace again, other than its claims. An object that exists stays as it is.

use super::server::Report;
use crate::backups::volume_restore::options;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Part};
use steersman_domain::dynamic::builtin;
use steersman_domain::{JOB_CONTROLLER_UID, Key, Kind, Object, ObjectMeta, OwnerReference, Revision, Service, Uid};

/// Maximum number of attempts to give an object its owners, while a controller changes it too.
const MAX_ATTEMPTS: usize = 5;

/// The order in which objects are created. A workload finds its configuration, and an operator all that it once made,
/// such as the Secret with the password of the restored database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    Configuration,
    Workloads,
    CustomResources,
}

fn turn(key: &Key) -> Turn {
    if key.is_dynamic() {
        return match builtin::of(key) {
            Some(kind) if *kind == builtin::REPLICATION_CONTROLLER => Turn::Workloads,
            Some(_) => Turn::Configuration,
            None => Turn::CustomResources,
        };
    }
    match key.kind {
        Kind::Deployment
        | Kind::ReplicaSet
        | Kind::DaemonSet
        | Kind::StatefulSet
        | Kind::CronJob
        | Kind::Job
        | Kind::Pod => Turn::Workloads,
        _ => Turn::Configuration,
    }
}

/// Returns whether an object is to be restored. The others have ended, or controllers make them again.
fn is_wanted(object: &Object, all: &[Object]) -> bool {
    let meta = object.meta();
    let is_derived = meta.controller().is_some();
    if meta.is_deleting() {
        return false;
    }
    match object {
        Object::Pod(pod) => !is_derived && !pod.is_terminal(),
        // A Job that has finished would run again.
        Object::Job(job) => !is_derived && job.finished().is_none(),
        Object::ReplicaSet(_) | Object::ControllerRevision(_) | Object::EndpointSlice(_) => !is_derived,
        Object::Endpoints(_) => !all.iter().any(|other| selects_pods(other, &meta.name)),
        // Its token names the UID of the former account.
        Object::Secret(secret) => secret.kind != "kubernetes.io/service-account-token",
        Object::Event(_) | Object::Lease(_) | Object::PersistentVolumeClaim(_) => false,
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
        service.spec.extra.remove("healthCheckNodePort");
        for port in &mut service.spec.ports {
            port.node_port = 0;
        }
    }
}

/// Creates the objects that are missing in a namespace. Returns the number of those that were refused.
pub(super) async fn restore(client: &dyn Client, saved: &[Object], namespace: &str, report: &dyn Report) -> usize {
    let mut wanted: Vec<&Object> = saved.iter().filter(|object| is_wanted(object, saved)).collect();
    wanted.sort_by_key(|object| turn(&object.key()));
    let mut uids = BTreeMap::new();
    let mut created = Vec::new();
    let mut failures = 0;
    for &object in &wanted {
        let new = new_object(object, namespace);
        let key = new.key();
        let stored = match client.get(&key).await {
            Err(ApiError::NotFound(_)) => {
                let stored = client.create(new, &options()).await;
                if stored.is_ok() {
                    created.push((key.clone(), object.meta().owner_references.as_slice()));
                }
                stored
            }
            found => found,
        };
        match stored {
            Ok(stored) => {
                uids.insert(object.meta().uid.clone(), stored.object.meta().uid.clone());
            }
            // A controller was faster, as with the default service account.
            Err(ApiError::AlreadyExists(_)) => {}
            Err(error) => {
                report.warn(format!("{}/{} is not restored: {error}", key.qualified_plural(), key.object_name()));
                failures += 1;
            }
        }
    }
    for (key, owners) in &created {
        if let Err(error) = give_owners(client, key, new_owners(owners, &uids)).await {
            report.warn(format!("{}/{} lacks its owners: {error}", key.qualified_plural(), key.object_name()));
            failures += 1;
        }
    }
    report.note(format!("{} of {} objects created in namespace {namespace}", created.len(), wanted.len()));
    failures
}

/// Returns the references to those owners that exist again.
fn new_owners(saved: &[OwnerReference], uids: &BTreeMap<Uid, Uid>) -> Vec<OwnerReference> {
    let mut owners = Vec::new();
    for owner in saved {
        if let Some(uid) = uids.get(&owner.uid) {
            owners.push(OwnerReference { uid: uid.clone(), ..owner.clone() });
        }
    }
    owners
}

async fn give_owners(client: &dyn Client, key: &Key, owners: Vec<OwnerReference>) -> Result<(), ApiError> {
    if owners.is_empty() {
        return Ok(());
    }
    let mut attempts = 1;
    loop {
        let mut object = client.get(key).await?.object.clone();
        object.meta_mut().owner_references.clone_from(&owners);
        match client.update(object, Part::Main, &options()).await {
            Err(ApiError::Conflict { .. }) if attempts < MAX_ATTEMPTS => attempts += 1,
            result => return result.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Cluster;
    use crate::backups::repository::RepositoryReply;
    use parking_lot::Mutex;
    use serde_json::{Value, json};
    use steersman_domain::Secret;

    impl Report for Mutex<Vec<RepositoryReply>> {
        fn reply(&self, reply: RepositoryReply) {
            self.lock().push(reply);
        }
    }

    /// Returns an object of the namespace `shop`, whose UID is its name.
    fn saved(kind: Kind, name: &str, owner: Option<&str>, mut content: Value) -> Object {
        content["metadata"] = json!({"name": name, "namespace": "shop", "uid": name, "resourceVersion": "7"});
        if let Some(owner) = owner {
            let owner = json!({"apiVersion": "v1", "kind": "Service", "name": owner, "uid": owner, "controller": true});
            content["metadata"]["ownerReferences"] = json!([owner]);
        }
        Object::from_value(kind, content).expect("an object")
    }

    #[tokio::test]
    async fn objects_return_with_new_owners_and_addresses_and_without_what_has_ended() {
        let pod = json!({"restartPolicy": "Never", "containers": [{"name": "c", "image": "none"}]});
        let job = json!({"selector": {"matchLabels": {JOB_CONTROLLER_UID: "old"}}, "template": {"spec": pod}});
        let finished = json!({"spec": job, "status": {"conditions": [{"type": "Complete", "status": "True"}]}});
        let service = json!({"clusterIP": "192.0.2.1", "selector": {"app": "db"}, "ports": [{"port": 80}]});
        let objects = [
            saved(Kind::Secret, "password", Some("db"), json!({"data": {"word": "c2VjcmV0"}})),
            saved(Kind::Service, "db", None, json!({"spec": service})),
            saved(Kind::Pod, "db-0", Some("db"), json!({"spec": pod})),
            saved(Kind::Job, "running", None, json!({"spec": job})),
            saved(Kind::Job, "finished", None, finished),
            saved(Kind::ConfigMap, "Invalid_Name", None, json!({})),
        ];
        let cluster = Cluster::builder().nodes(0).start().await.expect("it starts");
        let client = cluster.handle().client();
        let replies = Mutex::new(Vec::<RepositoryReply>::new());
        assert_eq!(restore(&*client, &objects, "default", &replies).await, 1, "{replies:?}");

        let service = client.get(&Key::new(Kind::Service, "default", "db")).await.expect("restored");
        let secret = client.get(&Key::new(Kind::Secret, "default", "password")).await.expect("restored");
        assert_eq!(secret.object.meta().owner_references[0].uid, service.object.meta().uid);
        assert_eq!(secret.typed::<Secret>().expect("a Secret").data.get("word").expect("its data"), "c2VjcmV0");
        client.get(&Key::new(Kind::Job, "default", "running")).await.expect("restored");
        for absent in [Key::new(Kind::Job, "default", "finished"), Key::new(Kind::Pod, "default", "db-0")] {
            assert!(matches!(client.get(&absent).await, Err(ApiError::NotFound(_))), "{absent}");
        }

        restore(&*client, &objects, "default", &replies).await;
        let last = replies.lock().pop();
        assert_eq!(last, Some(RepositoryReply::Note("0 of 4 objects created in namespace default".into())));
        cluster.stop().await;
    }
}
