//! An in-memory API for tests: no validation, but revisions, conflicts, watches, uids and graceful
//! deletion of pods.

use crate::node_agent::SimulatedImages;
use crate::node_agent::images;
use crate::replies;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use steersman_application::client::{ApiError, Client, DeleteOptions, Part, Selection, Write, WriteOptions};
use steersman_application::image_sharing::{ImageCommand, ImageRequest, Offer};
use steersman_application::service_account::{Token, TokenRequest};
use steersman_domain::ports::{Change, Clock as _, ListPage, PodStream, StoreError, WatchStream};
use steersman_domain::testing::ManualClock;
use steersman_domain::{Event, Key, Kind, Node, Object, Pod, Revision, Stored, Uid};
use tokio::sync::Notify;

#[derive(Default)]
struct Objects {
    now: BTreeMap<Key, Arc<Stored>>,
    log: Vec<Change>,
    revision: u64,
    conflicts: u32,
}

/// An in-memory API without validation.
#[derive(Default)]
pub(super) struct MemoryApi {
    objects: Mutex<Objects>,
    notify: Arc<Notify>,
    /// Number of writes to reject before the next one succeeds.
    pub(super) outages: AtomicU32,
    pub(super) refuses_tokens: AtomicBool,
    /// The clock by which tokens are issued.
    pub(super) clock: Mutex<Arc<ManualClock>>,
    /// Another node with its images.
    pub(super) peer: Mutex<Option<(Node, Arc<SimulatedImages>)>>,
    /// If true, that node offers its images but sends no blobs.
    pub(super) loses_blobs: AtomicBool,
    requests: AtomicU32,
}

impl Objects {
    fn put(&mut self, key: Key, object: Object) -> Arc<Stored> {
        self.revision += 1;
        let after = Arc::new(Stored::new(key.clone(), Revision(self.revision), object));
        let before = self.now.insert(key, Arc::clone(&after));
        self.log.push(Change::Put { before, after: Arc::clone(&after) });
        after
    }

    fn remove(&mut self, key: &Key) -> Option<Arc<Stored>> {
        let before = self.now.remove(key)?;
        self.revision += 1;
        let last = Arc::new(Stored::new(key.clone(), Revision(self.revision), before.object.clone()));
        self.log.push(Change::Delete { before, last: Arc::clone(&last) });
        Some(last)
    }

    fn perform(&mut self, write: Write) -> Result<Arc<Stored>, ApiError> {
        match write {
            Write::Create(mut object) => {
                let key = object.key();
                if self.now.contains_key(&key) {
                    return Err(ApiError::AlreadyExists(key));
                }
                if object.meta().uid.as_str().is_empty() {
                    object.meta_mut().uid = Uid::from(format!("uid-{}", key.name).as_str());
                }
                Ok(self.put(key, object))
            }
            Write::Update(object, part) => {
                let key = object.key();
                let old = self.now.get(&key).cloned().ok_or_else(|| ApiError::NotFound(key.clone()))?;
                let wanted = object.meta().resource_version;
                if wanted.0 != 0 && wanted != old.revision {
                    return Err(ApiError::Conflict { key, message: "the object has been modified".into() });
                }
                let merged = match (&old.object, object, part) {
                    (Object::Pod(old), Object::Pod(new), Part::Status) => {
                        let mut pod = Pod::clone(old);
                        pod.status = new.status.clone();
                        Object::Pod(Arc::new(pod))
                    }
                    (_, new, _) => new,
                };
                Ok(self.put(key, merged))
            }
            Write::Delete(key, _) if self.conflicts > 0 => {
                self.conflicts -= 1;
                Err(ApiError::Conflict { key, message: "the object has been modified".into() })
            }
            Write::Delete(key, options) => self.delete(&key, &options),
            Write::Bind { pod: key, .. } | Write::Evict(key, _) => Err(ApiError::NotFound(key)),
            Write::Replace(object, _) => Err(ApiError::NotFound(object.key())),
        }
    }

    fn delete(&mut self, key: &Key, options: &DeleteOptions) -> Result<Arc<Stored>, ApiError> {
        let old = self.now.get(key).cloned().ok_or_else(|| ApiError::NotFound(key.clone()))?;
        if options.uid.as_ref().is_some_and(|uid| *uid != old.object.meta().uid) {
            return Err(ApiError::Conflict { key: key.clone(), message: "another uid".into() });
        }
        match old.typed::<Pod>() {
            Some(pod) if options.grace_period_seconds != Some(0) => {
                let mut pod = Pod::clone(pod);
                pod.metadata.deletion_timestamp = Some(steersman_domain::Time::from_secs(1));
                pod.metadata.deletion_grace_period_seconds = options.grace_period_seconds.or(Some(pod.grace_seconds()));
                Ok(self.put(key.clone(), Object::Pod(Arc::new(pod))))
            }
            Some(_) | None => self.remove(key).ok_or_else(|| ApiError::NotFound(key.clone())),
        }
    }
}

impl MemoryApi {
    pub(super) fn with<T>(&self, key: &Key, read: impl FnOnce(Option<&Arc<Stored>>) -> T) -> T {
        read(self.objects.lock().now.get(key))
    }

    /// Performs a write as another client.
    pub(super) fn apply(&self, write: Write) -> Arc<Stored> {
        let stored = self.objects.lock().perform(write).expect("the test's own write");
        self.notify.notify_waiters();
        stored
    }

    /// Makes the next deletes conflict with a concurrent write.
    pub(super) fn inject_conflicts(&self, times: u32) {
        self.objects.lock().conflicts = times;
    }

    /// Returns the number of write requests.
    pub(super) fn requests(&self) -> u32 {
        self.requests.load(Ordering::Relaxed)
    }

    pub(super) fn pod(&self, name: &str) -> Option<Arc<Pod>> {
        self.with(&Key::new(Kind::Pod, "default", name), |s| s.and_then(|s| s.typed::<Pod>().cloned()))
    }

    /// Returns all events, ordered by name.
    pub(super) fn events(&self) -> Vec<Arc<Event>> {
        self.objects.lock().now.values().filter_map(|s| s.typed::<Event>().cloned()).collect()
    }

    /// Returns all statuses of a pod, oldest first.
    pub(super) fn history(&self, name: &str) -> Vec<Arc<Pod>> {
        let objects = self.objects.lock();
        let of = |c: &Change| match c {
            Change::Put { after, .. } => after.typed::<Pod>().filter(|p| p.metadata.name == name).cloned(),
            Change::Delete { .. } => None,
        };
        objects.log.iter().filter_map(of).collect()
    }
}

fn selected(selection: &Selection, stored: &Stored) -> bool {
    let field = |path: &str| match (path, &stored.object) {
        ("metadata.name", _) => Some(stored.key.name.as_str()),
        ("spec.nodeName", Object::Pod(pod)) => Some(pod.spec.node_name.as_str()),
        _ => None,
    };
    selection.scope.contains(&stored.key) && selection.fields.matches(field)
}

struct MemoryWatch {
    api: Arc<MemoryApi>,
    selection: Selection,
    at: usize,
}

#[async_trait::async_trait]
impl WatchStream for MemoryWatch {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        loop {
            let notify = Arc::clone(&self.api.notify);
            let notified = notify.notified();
            let fresh: Vec<Change> = {
                let objects = self.api.objects.lock();
                let fresh = objects.log[self.at..].to_vec();
                self.at = objects.log.len();
                fresh
            };
            let wanted = |c: &Change| match c {
                Change::Put { after, .. } => selected(&self.selection, after),
                Change::Delete { before, .. } => selected(&self.selection, before),
            };
            let fresh: Vec<Change> = fresh.into_iter().filter(wanted).collect();
            if !fresh.is_empty() {
                return Ok(fresh);
            }
            notified.await;
        }
    }

    fn progress(&self) -> Revision {
        Revision(self.at as u64)
    }
}

/// The API as passed to the agent.
#[derive(Clone)]
pub(super) struct ApiHandle(pub(super) Arc<MemoryApi>);

#[async_trait::async_trait]
impl Client for ApiHandle {
    async fn request_token(&self, request: &TokenRequest) -> Result<Token, ApiError> {
        if self.0.refuses_tokens.load(Ordering::Relaxed) {
            return Err(ApiError::Forbidden { key: request.account.clone(), message: "an earlier release".into() });
        }
        let expires = self.0.clock.lock().now().after(request.lifetime);
        Ok(Token { text: "token".into(), expires, authority: "PEM".into() })
    }

    async fn open_image(&self, _: &str, request: &ImageRequest) -> Result<PodStream, ApiError> {
        let peer = self.0.peer.lock().clone();
        let (node, images) = peer.ok_or_else(|| ApiError::Unavailable("no other node".into()))?;
        let secrets = Vec::new();
        match request.command.clone() {
            ImageCommand::Offers { image, .. } => {
                let reply = images::supply::open(&*images, ImageCommand::Describe { image, secrets }).await?;
                let held = replies::read_json(reply, usize::MAX).await?;
                let now = self.0.clock.lock().now();
                Ok(replies::json(&[Offer::new(&node, held, now)]))
            }
            ImageCommand::Fetch { image, digest, .. } if !self.0.loses_blobs.load(Ordering::Relaxed) => {
                images::supply::open(&*images, ImageCommand::Send { image, secrets, digest }).await
            }
            _ => Err(ApiError::Unavailable("the link is lost".into())),
        }
    }

    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.0.with(key, |s| s.cloned()).ok_or_else(|| ApiError::NotFound(key.clone()))
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        let objects = self.0.objects.lock();
        let items = objects.now.values().filter(|s| selected(selection, s)).cloned().collect();
        Ok(ListPage { items, revision: Revision(objects.revision), remaining: 0 })
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        let at = usize::try_from(after.0).unwrap();
        Ok(Box::new(MemoryWatch { api: Arc::clone(&self.0), selection: selection.clone(), at }))
    }

    async fn write(&self, writes: Vec<Write>, _: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        self.0.requests.fetch_add(1, Ordering::Relaxed);
        let down = self.0.outages.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |n| n.checked_sub(1)).is_ok();
        if down {
            return writes.iter().map(|_| Err(ApiError::Unavailable("an outage".into()))).collect();
        }
        let results = {
            let mut objects = self.0.objects.lock();
            writes.into_iter().map(|w| objects.perform(w)).collect()
        };
        self.0.notify.notify_waiters();
        results
    }
}
