//! Deduplicates identical subtrees in stored objects: the containers, volumes, tolerations, affinities and security
//! contexts in pods and templates. Each store passes new objects through its own [`Sharing`].
//!
//! Subtrees that are already shared, such as those of pods created from one template, are skipped. That leaves only
//! data that was decoded from clients.

use crate::object::encode;
use crate::{Affinity, Container, Object, PodSecurityContext, PodSpec, Shared, Toleration, Volume};
use serde::Serialize;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::{Arc, Weak};

/// The maximum number of pooled subtrees with the same hash. More collisions than this mean an attack or extremely bad
/// luck, so further subtrees are stored unshared.
const MAX_EQUAL_HASHES: usize = 4;

/// Minimum pool size before unused entries are removed.
const MIN_SWEEP_SIZE: usize = 64;

/// A pool of the subtrees that stored objects share. It only holds weak references, and has at most about twice as many
/// entries as there are live subtrees.
#[derive(Debug, Default)]
pub struct Sharing {
    containers: Pool<Container>,
    volumes: Pool<Volume>,
    tolerations: Pool<Toleration>,
    affinities: Pool<Affinity>,
    security_contexts: Pool<PodSecurityContext>,
}

impl Sharing {
    /// Replaces the object's subtrees with identical ones from earlier objects. The object's value does not change.
    pub fn share(&mut self, object: &mut Object) {
        match object {
            Object::Pod(pod) if is_unshared(&pod.spec) => {
                let pod = Arc::make_mut(pod);
                self.spec(&mut pod.spec);
                // A decoded `Vec` has capacity for at least four items, which wastes kilobytes for these types.
                pod.metadata.owner_references.shrink_to_fit();
                pod.status.conditions.shrink_to_fit();
                pod.status.init_container_statuses.shrink_to_fit();
                pod.status.container_statuses.shrink_to_fit();
            }
            Object::ReplicaSet(set) if is_unshared(&set.spec.template.spec) => {
                self.spec(&mut Arc::make_mut(&mut Arc::make_mut(set).spec.template).spec);
            }
            Object::Deployment(deployment) if is_unshared(&deployment.spec.template.spec) => {
                self.spec(&mut Arc::make_mut(&mut Arc::make_mut(deployment).spec.template).spec);
            }
            Object::DaemonSet(set) if is_unshared(&set.spec.template.spec) => {
                self.spec(&mut Arc::make_mut(&mut Arc::make_mut(set).spec.template).spec);
            }
            Object::StatefulSet(set) if is_unshared(&set.spec.template.spec) => {
                self.spec(&mut Arc::make_mut(&mut Arc::make_mut(set).spec.template).spec);
            }
            Object::CronJob(cron) if is_unshared(&cron.spec.job_template.spec.template.spec) => {
                self.spec(&mut Arc::make_mut(&mut Arc::make_mut(cron).spec.job_template.spec.template).spec);
            }
            Object::Job(job) if is_unshared(&job.spec.template.spec) => {
                self.spec(&mut Arc::make_mut(&mut Arc::make_mut(job).spec.template).spec);
            }
            _ => {}
        }
    }

    fn spec(&mut self, spec: &mut PodSpec) {
        for container in spec.containers.iter_mut().chain(&mut spec.init_containers) {
            self.containers.share(container);
        }
        spec.volumes.iter_mut().for_each(|volume| self.volumes.share(volume));
        spec.tolerations.iter_mut().for_each(|toleration| self.tolerations.share(toleration));
        spec.affinity.iter_mut().for_each(|affinity| self.affinities.share(affinity));
        spec.security_context.iter_mut().for_each(|context| self.security_contexts.share(context));
    }
}

/// Returns whether a pod spec may have unshared subtrees. Only the containers are checked, since every pod has at least
/// one.
fn is_unshared(spec: &PodSpec) -> bool {
    spec.containers.iter().chain(&spec.init_containers).any(|container| Arc::strong_count(container) == 1)
}

/// The live subtrees of one type, indexed by the hash of their JSON.
#[derive(Debug)]
struct Pool<T> {
    by_hash: BTreeMap<u64, Vec<Weak<T>>>,
    /// Number of entries at which unused ones are removed.
    sweep_at: usize,
    entries: usize,
}

impl<T> Default for Pool<T> {
    fn default() -> Self {
        Pool { by_hash: BTreeMap::new(), sweep_at: MIN_SWEEP_SIZE, entries: 0 }
    }
}

impl<T: Serialize + PartialEq> Pool<T> {
    fn share(&mut self, subtree: &mut Shared<T>) {
        if Arc::strong_count(subtree) > 1 {
            return;
        }
        let bucket = self.by_hash.entry(hash(&**subtree)).or_default();
        let before = bucket.len();
        bucket.retain(|entry| entry.strong_count() > 0);
        self.entries -= before - bucket.len();
        if let Some(equal) = bucket.iter().filter_map(Weak::upgrade).find(|entry| entry == subtree) {
            *subtree = equal;
        } else if bucket.len() < MAX_EQUAL_HASHES {
            bucket.push(Arc::downgrade(subtree));
            self.entries += 1;
        }
        if self.entries >= self.sweep_at {
            self.sweep();
        }
    }

    fn sweep(&mut self) {
        self.by_hash.retain(|_, bucket| {
            bucket.retain(|entry| entry.strong_count() > 0);
            !bucket.is_empty()
        });
        self.entries = self.by_hash.values().map(Vec::len).sum();
        self.sweep_at = MIN_SWEEP_SIZE.max(self.entries * 2);
    }
}

/// Hashes the JSON of a value. The hash is the same in every run, so that memory use is
/// reproducible.
fn hash<T: Serialize>(value: &T) -> u64 {
    let mut json = Vec::with_capacity(1024);
    encode(value, &mut json);
    let mut hasher = DefaultHasher::new();
    hasher.write(&json);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Kind, Pod};

    fn pod(name: &str, image: &str) -> Object {
        let json = format!(
            r#"{{"metadata":{{"name":"{name}","namespace":"a"}},"spec":{{
                "containers":[{{"name":"c","image":"{image}","unheardOf":[1,2]}}],
                "volumes":[{{"name":"v","emptyDir":{{}}}}],
                "tolerations":[{{"key":"k","operator":"Exists"}}],
                "securityContext":{{"runAsUser":7}}}}}}"#
        );
        Object::decode(Kind::Pod, json.as_bytes()).expect("a pod")
    }

    fn spec(object: &Object) -> &PodSpec {
        match object {
            Object::Pod(pod) => &pod.spec,
            other => panic!("a {}", other.kind()),
        }
    }

    #[test]
    fn only_equal_subtrees_are_shared() {
        let mut first = pod("p1", "a");
        let mut second = pod("p2", "a");
        let mut other = pod("p3", "b");
        let before = [first.clone(), second.clone(), other.clone()].map(|object| object.encode());
        let mut sharing = Sharing::default();
        for object in [&mut first, &mut second, &mut other] {
            sharing.share(object);
        }
        assert_eq!([&first, &second, &other].map(Object::encode), before, "nothing is seen from outside");
        let a = spec(&first);
        let b = spec(&second);
        let c = spec(&other);
        assert!(Arc::ptr_eq(&a.containers[0], &b.containers[0]) && !Arc::ptr_eq(&a.containers[0], &c.containers[0]));
        assert!(Arc::ptr_eq(&a.volumes[0], &c.volumes[0]) && Arc::ptr_eq(&a.tolerations[0], &c.tolerations[0]));
        assert!(a.security_context.iter().zip(&c.security_context).all(|(a, c)| Arc::ptr_eq(a, c)));
    }

    #[test]
    fn dropped_subtrees_are_swept() {
        let mut sharing = Sharing::default();
        for n in 0..10 * MIN_SWEEP_SIZE {
            sharing.share(&mut pod("p", &n.to_string()));
        }
        assert!(sharing.containers.entries <= MIN_SWEEP_SIZE, "{}", sharing.containers.entries);
        let entry: Vec<Object> = (0..2 * MIN_SWEEP_SIZE)
            .map(|n| {
                let mut pod = pod("p", &n.to_string());
                sharing.share(&mut pod);
                pod
            })
            .collect();
        assert!((entry.len()..=2 * entry.len()).contains(&sharing.containers.entries));
    }

    #[test]
    fn shared_templates_are_not_copied() {
        let mut first = pod("p1", "a");
        let mut sharing = Sharing::default();
        let entry = spec(&first).containers[0].clone();
        sharing.share(&mut first);
        assert!(Arc::ptr_eq(&entry, &spec(&first).containers[0]));
        assert_eq!(sharing.containers.entries, 0);
        let typed: &Arc<Pod> = crate::Resource::from_object(&first).expect("a pod");
        assert_eq!(Arc::strong_count(typed), 1);
    }
}
