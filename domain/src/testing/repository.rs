//! Conformance suite for pod and node repositories.

use super::{node, pod};
use crate::ports::{NodeRepository, PodRepository, RepositoryError};
use crate::{Node, Pod, Revision};

macro_rules! suite {
    ($(#[$doc:meta])* $name:ident, $port:ident, $entity:ident, $new:expr) => {
        $(#[$doc])*
        ///
        /// # Panics
        /// Panics with an explanation if the repository does not conform.
        pub async fn $name(repository: &dyn $port) {
            let new: fn(&str) -> $entity = $new;
            let namespace = new("a").metadata.namespace;
            assert_eq!(repository.find(&namespace, "a").await, Ok(None), "the repository is empty");
            repository.save(new("b")).await.expect("revision 0 creates");
            let first = repository.save(new("a")).await.expect("revision 0 creates");
            assert!(first.metadata.resource_version > Revision(0), "a stored object has a revision");
            assert_eq!(repository.find(&namespace, "a").await, Ok(Some(first.clone())), "a read sees the write");
            let again = repository.save(new("a")).await;
            assert!(matches!(again, Err(RepositoryError::AlreadyExists(_))), "a name is taken once: {again:?}");

            let listed = repository.list(None).await.expect("listed");
            let names: Vec<&str> = listed.iter().map(|object| object.metadata.name.as_str()).collect();
            assert_eq!(names, ["a", "b"], "lists are in key order");
            if !namespace.is_empty() {
                assert_eq!(repository.list(Some(namespace.clone())).await, Ok(listed), "the namespace has both");
                assert_eq!(repository.list(Some("other".into())).await, Ok(Vec::new()), "another has none");
            }

            let mut changed = $entity::clone(&first);
            changed.metadata.labels.insert("colour", "red".into());
            let second = repository.save(changed.clone()).await.expect("the current revision replaces");
            assert_eq!(second.metadata.labels, changed.metadata.labels, "the change is stored");
            assert!(second.metadata.resource_version > first.metadata.resource_version, "revisions ascend");
            let stale = repository.save(changed).await;
            let found = second.metadata.resource_version;
            assert!(matches!(stale, Err(RepositoryError::Conflict { found: it, .. }) if it == found), "{stale:?}");

            repository.remove(&namespace, "a").await.expect("removed");
            assert_eq!(repository.find(&namespace, "a").await, Ok(None), "a removal is immediate");
            let removed = repository.remove(&namespace, "a").await;
            assert!(matches!(removed, Err(RepositoryError::NotFound(_))), "it is removed once: {removed:?}");
            assert!(repository.save($entity::clone(&second)).await.is_err(), "an old revision creates nothing");
            let third = repository.save(new("a")).await.expect("the name is free again");
            assert!(third.metadata.resource_version > found, "a name never has the same revision twice");
        }
    };
}

/// Returns a pod that the scheduler of a live cluster leaves alone.
fn idle_pod(name: &str) -> Pod {
    let mut pod = pod(name, 1);
    pod.spec.scheduler_name = "nobody".into();
    pod
}

suite!(
    /// Runs the suite against an empty pod repository.
    pods, PodRepository, Pod, idle_pod
);
suite!(
    /// Runs the suite against an empty node repository.
    nodes, NodeRepository, Node, |name| node(name, 1)
);
