//! Lists and watches one collection, and lists again after a failure. New credentials continue the same watch.

use super::record::Batch;
use super::source::Source;
use crate::client::{Api, ApiRequest, ResumingWatch};
use crate::errors::ServerResponse as _;
use anyhow::Context as _;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_diagnosis::Collection;
use steersman_domain::ports::Store;
use steersman_domain::{Key, Kind};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

/// The pause after a refusal, which a new role or definition may end. It is also the interval of lists without a watch.
const REFUSAL_PAUSE: Duration = Duration::from_secs(30);
/// The pauses after other failures double from the first to the second.
const FAILURE_PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(8)];
/// The time for which changes are collected for one commit.
const BATCH_TIME: Duration = Duration::from_millis(20);
/// The length of one watch. A connection that is silent for longer is dead, as after a suspend.
const WATCH_TIME: Duration = Duration::from_secs(90);

/// The state of a collection's copy.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Health {
    Starting,
    /// Also for a kind that the source lacks.
    Current,
    Flawed(String),
    Refused(String),
    Lost(String),
}

/// The objects that could not be decoded, with the reason.
type Unreadable = BTreeMap<Key, String>;

pub(super) struct Follower {
    pub(super) source: Arc<Source>,
    pub(super) store: Arc<dyn Store>,
    pub(super) collection: Collection,
    pub(super) path: String,
    pub(super) health: watch::Sender<Health>,
}

impl Follower {
    pub(super) async fn run(self) {
        let mut pause = FAILURE_PAUSES[0];
        let mut has_failed = false;
        let mut was_listed = false;
        loop {
            let started = Instant::now();
            let mut is_listed = false;
            let Err(error) = self.follow(has_failed, &mut is_listed).await;
            let code = error.response().map(|status| status.code);
            let is_empty = Batch::new(&*self.store).keys(&self.collection).await.is_ok_and(|keys| keys.is_empty());
            was_listed |= is_listed;
            let (health, is_refusal) = match code {
                Some(404) if is_empty => (Health::Current, true),
                Some(403 | 405) if is_listed => {
                    let seconds = REFUSAL_PAUSE.as_secs();
                    (Health::Flawed(format!("watching is not allowed, so the mirror polls every {seconds} s")), true)
                }
                Some(403) => (Health::Refused("you may not list them".into()), true),
                // Routine: a revision has expired.
                Some(410) => (self.health.borrow().clone(), false),
                // It must not look empty.
                Some(500..) if is_empty && !was_listed && self.collection.key().kind != Kind::Pod => {
                    (Health::Refused(format!("{error:#}")), false)
                }
                _ => (Health::Lost(format!("{error:#}")), false),
            };
            has_failed = matches!(code, None | Some(401));
            self.health.send_replace(health);
            pause = if started.elapsed() > FAILURE_PAUSES[1] {
                FAILURE_PAUSES[0]
            } else {
                FAILURE_PAUSES[1].min(pause * 2)
            };
            tokio::time::sleep(if is_refusal { REFUSAL_PAUSE } else { pause }).await;
        }
    }

    async fn follow(&self, has_failed: bool, is_listed: &mut bool) -> anyhow::Result<std::convert::Infallible> {
        let mut api = self.source.api(has_failed).await?;
        let mut unreadable = Unreadable::new();
        let mut revision = loop {
            match self.list(&api, &mut unreadable).await {
                Ok(revision) => break revision,
                Err(error) => api = self.source.renewed(&api, error).await?,
            }
        };
        *is_listed = true;
        loop {
            let mut watch = api.watch(ApiRequest::get(&self.path), &revision).renewed_every(WATCH_TIME);
            let mut current = api.clone();
            while Arc::ptr_eq(&current, &api) {
                current = match self.record_connection(&mut watch, &mut unreadable).await {
                    Ok(()) => self.source.api(false).await?,
                    Err(error) => self.source.renewed(&api, error).await?,
                };
            }
            revision = watch.revision().to_owned();
            drop(watch);
            api = current;
        }
    }

    /// Records the events of a watch until its connection ends.
    async fn record_connection(
        &self,
        watch: &mut ResumingWatch<'_>,
        unreadable: &mut Unreadable,
    ) -> anyhow::Result<()> {
        let mut batch = Batch::new(&*self.store);
        loop {
            self.health.send_replace(unreadable.values().next().cloned().map_or(Health::Current, Health::Flawed));
            let mut next = Ok(watch.next_of_connection().await);
            let due = Instant::now() + BATCH_TIME;
            while let Ok(event) = next {
                match event {
                    Ok(Some((kind, object))) if kind == "DELETED" => {
                        unreadable.remove(&self.key(&object));
                        batch.delete(self.key(&object)).await?;
                    }
                    Ok(Some((_, object))) => self.put(&mut batch, object, unreadable).await?,
                    Ok(None) => return batch.commit().await,
                    Err(error) => return batch.commit().await.and(Err(error.into())),
                }
                next = timeout_at(due, watch.next_of_connection()).await;
            }
            batch.commit().await?;
        }
    }

    /// Makes the copy equal to a list, and returns the list's revision.
    async fn list(&self, api: &Api, unreadable: &mut Unreadable) -> anyhow::Result<String> {
        let mut batch = Batch::new(&*self.store);
        let mut gone: BTreeSet<Key> = batch.keys(&self.collection).await?.into_iter().collect();
        let mut revision = String::new();
        let mut chunks = api.in_chunks(ApiRequest::get(&self.path));
        while let Some(mut chunk) = timeout(WATCH_TIME, chunks.next()).await.context("the list request stalled")?? {
            chunk["metadata"]["resourceVersion"].as_str().unwrap_or_default().clone_into(&mut revision);
            for object in chunk["items"].as_array_mut().map(std::mem::take).unwrap_or_default() {
                gone.remove(&self.key(&object));
                self.put(&mut batch, object, unreadable).await?;
            }
        }
        for key in gone {
            batch.delete(key).await?;
        }
        batch.commit().await.map(|()| revision)
    }

    fn key(&self, object: &Value) -> Key {
        let [namespace, name] =
            ["namespace", "name"].map(|field| object["metadata"][field].as_str().unwrap_or_default());
        let like = self.collection.key();
        like.sibling(namespace, name)
    }

    /// One object that cannot be read must not hide all others.
    async fn put(&self, batch: &mut Batch<'_>, json: Value, unreadable: &mut Unreadable) -> anyhow::Result<()> {
        let key = self.key(&json);
        unreadable.remove(&key);
        match self.collection.decode(json) {
            Ok(object) => batch.put(object).await?,
            Err(error) => _ = unreadable.insert(key.clone(), format!("{} is unreadable: {error}", key.name)),
        }
        Ok(())
    }
}
