//! Index of the objects that the pods of each node refer to. It is updated from pod changes when it
//! is queried, so a query costs only the changes since the last one, however many pods exist. No
//! task runs between queries.

use futures_util::FutureExt as _;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_domain::ports::{Change, Scope, WatchStream};
use steersman_domain::{Key, Kind, Pod, Stored, Str};
use steersman_driver::api::Api;
use tokio::sync::Mutex;

/// Poll interval while the store has not yet delivered a committed change. With the maximum number
/// of polls, the timeout is five seconds.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const MAX_POLLS: u32 = 1000;

/// References of the pods of all nodes.
#[derive(Default)]
pub(crate) struct References(Mutex<Option<PodIndex>>);

impl References {
    /// Returns whether a pod on the node refers to the object. The result covers everything
    /// committed before the call.
    pub(crate) async fn is_referenced(&self, api: &Api, node: &str, key: &Key) -> Result<bool, ApiError> {
        let mut cached = self.0.lock().await;
        if let Some(index) = cached.as_mut() {
            match index.catch_up(api).await {
                Ok(()) => return Ok(index.counts.contains(node, key)),
                // There was no query for so long that the changes since the last one are compacted.
                Err(ApiError::Expired(_)) => {}
                Err(error) => {
                    *cached = None;
                    return Err(error);
                }
            }
        }
        let index = cached.insert(PodIndex::load(api).await?);
        Ok(index.counts.contains(node, key))
    }
}

struct PodIndex {
    counts: RefCounts,
    changes: Box<dyn WatchStream>,
}

impl PodIndex {
    async fn load(api: &Api) -> Result<Self, ApiError> {
        let selection = Selection { scope: Scope::kind(Kind::Pod), ..Selection::default() };
        let page = api.list(&selection).await?;
        let mut counts = RefCounts::default();
        page.items.iter().for_each(|stored| counts.add(stored));
        Ok(PodIndex { counts, changes: api.watch(&selection, page.revision).await? })
    }

    /// Applies all changes up to the newest revision.
    async fn catch_up(&mut self, api: &Api) -> Result<(), ApiError> {
        let newest = api.head().await?.revision;
        let mut polls = 0;
        while self.changes.progress() < newest {
            // If no pod has changed, the stream yields nothing, but polling it still advances its
            // revision.
            let ready = self.changes.next().now_or_never();
            if ready.is_none() && self.changes.progress() >= newest {
                break;
            }
            let changes = match ready {
                Some(changes) => changes?,
                None if polls == MAX_POLLS => {
                    return Err(ApiError::Unavailable("the store is not delivering pod changes".into()));
                }
                None => {
                    polls += 1;
                    tokio::select! {
                        biased;
                        changes = self.changes.next() => changes?,
                        () = api.clock().sleep(POLL_INTERVAL) => Vec::new(),
                    }
                }
            };
            changes.iter().for_each(|change| self.counts.apply(change));
        }
        Ok(())
    }
}

/// Number of pods on each node that refer to an object.
#[derive(Debug, Default, PartialEq)]
struct RefCounts(BTreeMap<Str, BTreeMap<Key, u32>>);

fn bound_pod(stored: &Stored) -> Option<&Pod> {
    stored.typed::<Pod>().map(|pod| &**pod).filter(|pod| !pod.spec.node_name.is_empty())
}

impl RefCounts {
    fn contains(&self, node: &str, key: &Key) -> bool {
        self.0.get(node).is_some_and(|counts| counts.contains_key(key))
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Put { before, after } => {
                let same = |b: &Stored| matches!((b.typed::<Pod>(), after.typed::<Pod>()), (Some(b), Some(a)) if b.spec == a.spec);
                if before.as_deref().is_some_and(same) {
                    return;
                }
                // Added before removed, so that references the pod keeps never drop to zero.
                self.add(after);
                before.iter().for_each(|before| self.remove(before));
            }
            Change::Delete { before, .. } => self.remove(before),
        }
    }

    fn add(&mut self, stored: &Stored) {
        let Some(pod) = bound_pod(stored) else { return };
        let counts = self.0.entry(pod.spec.node_name.clone()).or_default();
        for key in pod.references() {
            *counts.entry(key).or_default() += 1;
        }
    }

    fn remove(&mut self, stored: &Stored) {
        let Some(pod) = bound_pod(stored) else { return };
        let Some(counts) = self.0.get_mut(&pod.spec.node_name) else { return };
        for key in pod.references() {
            if let Some(count) = counts.get_mut(&key) {
                *count -= 1;
                if *count == 0 {
                    counts.remove(&key);
                }
            }
        }
        if counts.is_empty() {
            self.0.remove(&pod.spec.node_name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::sync::Arc;
    use steersman_domain::{Object, Revision};

    fn stored(name: &str, node: &str, secret: &str) -> Arc<Stored> {
        let value = json!({"metadata": {"name": name, "namespace": "d"}, "spec": {"nodeName": node,
            "volumes": [{"name": "v", "secret": {"secretName": secret}}]}});
        let object = Object::from_value(Kind::Pod, value).expect("a pod");
        Arc::new(Stored::new(Key::new(Kind::Pod, "d", name), Revision(1), object))
    }

    #[test]
    fn a_reference_is_removed_with_its_last_pod() {
        let secret = |name: &str| Key::new(Kind::Secret, "d", name);
        let put = |before: Option<&Arc<Stored>>, after: &Arc<Stored>| Change::Put {
            before: before.cloned(),
            after: after.clone(),
        };
        let delete = |last: &Arc<Stored>| Change::Delete { before: last.clone(), last: last.clone() };
        let mut counts = RefCounts::default();
        let open = stored("a", "", "s");
        let a = stored("a", "n1", "s");
        let b = stored("b", "n1", "s");
        counts.apply(&put(None, &open));
        assert_eq!(counts, RefCounts::default(), "an unbound pod adds no references");
        counts.apply(&put(Some(&open), &a));
        counts.apply(&put(None, &b));
        counts.apply(&put(Some(&b), &b));
        assert!(
            counts.contains("n1", &secret("s"))
                && !counts.contains("n2", &secret("s"))
                && !counts.contains("n1", &secret("t"))
        );
        counts.apply(&delete(&a));
        assert!(counts.contains("n1", &secret("s")), "the other pod still refers to it");
        counts.apply(&delete(&b));
        assert_eq!(counts, RefCounts::default(), "deleted pods leave no entries");
    }
}
