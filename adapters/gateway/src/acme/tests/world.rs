//! The API, the gateways, the resolver and the clock of the tests.

use super::authority::Authority;
use crate::acme::AcmeSettings;
use crate::acme::issuer::Issuer;
use crate::acme::network::{Network, unless_throttled};
use bytes::Bytes;
use http::Request;
use http_body_util::BodyExt as _;
use instant_acme::{BodyWrapper, BytesResponse, HttpClient};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_application::gateway::Source;
use steersman_domain::ports::{Change, Clock, ListPage, StoreError, WatchStream};
use steersman_domain::{Event, Key, Kind, Revision, Secret, Stored, Time};

#[derive(Default)]
pub(super) struct State {
    pub(super) authority: Authority,
    pub(super) now: Time,
    /// The sum of all jumps of the wall clock, in seconds.
    jumps: i64,
    /// The namespace that gets the requests for a name. It is taken to have a pending order for that name.
    pub(super) owners: BTreeMap<&'static str, &'static str>,
    /// The names without an address.
    pub(super) unknown_names: BTreeSet<&'static str>,
    /// A namespace in which the API refuses Secrets.
    pub(super) full_namespace: Option<&'static str>,
    pub(super) objects: BTreeMap<Key, Arc<Stored>>,
    pub(super) last_event: Event,
}

impl State {
    pub(super) fn write(&mut self, write: Write) -> Result<Arc<Stored>, ApiError> {
        let object = match write {
            Write::Create(object) | Write::Update(object, _) => object,
            Write::Delete(key, _) => return self.objects.remove(&key).ok_or(ApiError::NotFound(key)),
            other => panic!("{other:?}"),
        };
        let key = object.key();
        if key.kind == Kind::Secret && self.full_namespace == Some(key.namespace.as_str()) {
            return Err(ApiError::Forbidden { key, message: "exceeded quota".into() });
        }
        let stored = Arc::new(Stored::new(key.clone(), Revision(1), object));
        if let Some(event) = stored.typed::<Event>() {
            self.last_event = Event::clone(event);
        }
        self.objects.insert(key, stored.clone());
        Ok(stored)
    }

    /// Returns the names whose owners have a thumbprint, so that the gateways respond to their challenges.
    fn answered_names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for (name, owner) in &self.owners {
            if self.objects.contains_key(&Source::of_account(owner).entry_key()) {
                names.insert((*name).to_owned());
            }
        }
        names
    }
}

#[derive(Clone, Default)]
pub(super) struct World(Arc<Mutex<State>>);

impl World {
    /// Returns a world in which `a.test` and `b.test` lead to the namespace `shop`.
    pub(super) fn new() -> Self {
        let world = World::default();
        world.state().owners = BTreeMap::from([("a.test", "shop"), ("b.test", "shop")]);
        world
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Returns the issuer of a new leader.
    pub(super) async fn issuer_with(&self, settings: AcmeSettings) -> Issuer {
        let mut issuer = Issuer::new(settings, Arc::new(self.clone()), Arc::new(self.clone()), Box::new(self.clone()));
        issuer.load().await.unwrap();
        issuer
    }

    pub(super) async fn issuer(&self) -> Issuer {
        self.issuer_with(AcmeSettings::new("https://acme.test/directory")).await
    }

    pub(super) fn secret(&self, namespace: &str, name: &str) -> Option<Arc<Secret>> {
        self.state().objects.get(&Key::new(Kind::Secret, namespace, name))?.typed::<Secret>().cloned()
    }

    /// Sets the wall clock forward or back.
    pub(super) fn jump(&self, seconds: i64) {
        let mut state = self.state();
        state.now = Time::from_micros(state.now.micros() + seconds * 1_000_000);
        state.jumps += seconds;
    }

    pub(super) fn advance(&self, duration: Duration) {
        let mut state = self.state();
        state.now = state.now.after(duration);
    }
}

impl HttpClient for World {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let world = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let body = body.collect().await.unwrap().to_bytes();
            let mut state = world.state();
            let answered = state.answered_names();
            unless_throttled(state.authority.respond(head.uri.path(), &body, &answered))
                .map_err(instant_acme::Error::Other)
        })
    }
}

#[async_trait::async_trait]
impl Network for World {
    fn authority(&self) -> Box<dyn HttpClient> {
        Box::new(self.clone())
    }

    async fn has_address(&self, name: &str) -> bool {
        !self.state().unknown_names.contains(name)
    }
}

#[async_trait::async_trait]
impl Client for World {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.state().objects.get(key).cloned().ok_or_else(|| ApiError::NotFound(key.clone()))
    }

    /// Lists the Secrets of one type.
    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        let kind = &selection.fields.0[0].value;
        let mut items = Vec::from_iter(self.state().objects.values().cloned());
        items.retain(|stored| stored.typed::<Secret>().is_some_and(|secret| secret.kind == *kind));
        Ok(ListPage { items, revision: Revision(1), remaining: 0 })
    }

    async fn watch(&self, _: &Selection, _: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        Ok(Box::new(NoChanges))
    }

    async fn write(&self, writes: Vec<Write>, _: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        writes.into_iter().map(|write| self.state().write(write)).collect()
    }
}

struct NoChanges;

#[async_trait::async_trait]
impl WatchStream for NoChanges {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        std::future::pending().await
    }

    fn progress(&self) -> Revision {
        Revision(1)
    }
}

/// Only `sleep` moves this clock, so the requests to the authority take no time.
#[async_trait::async_trait]
impl Clock for World {
    fn now(&self) -> Time {
        self.state().now
    }

    fn monotonic(&self) -> Duration {
        let state = self.state();
        state.now.since(Time::from_secs(state.jumps))
    }

    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
        self.advance(duration);
    }
}
