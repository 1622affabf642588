//! Tests of the controller together with the table.

mod features;
mod ingress;
mod limits;
mod malformed;
mod routes;
mod traces;
mod wildcards;

use super::*;
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::testing::TestCluster;
use crate::gateway::{Certificates, Entry, Found, KeyPair, Query, ServiceRef, Source, Table, Validity, path};
use base64::Engine as _;
use serde_json::{Value, json};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::{Kind, Service, Str, Time};

const DAY: Duration = Duration::from_secs(86_400);

/// Certificates whose chain is their start in seconds and their names. They last for 90 days.
#[derive(Debug)]
struct Fake(std::sync::atomic::AtomicI64);

impl Certificates for Fake {
    fn inspect(&self, pair: &KeyPair) -> Result<Validity, String> {
        let mut words = pair.chain.split(' ');
        let from = Time::from_secs(words.next().and_then(|start| start.parse().ok()).ok_or("malformed")?);
        Ok(Validity { from, until: from.after(90 * DAY), names: words.map(Str::from).collect() })
    }

    fn issue(&self, host: &str) -> Result<KeyPair, String> {
        Ok(KeyPair {
            chain: format!("{} {host}", self.0.load(std::sync::atomic::Ordering::Relaxed)),
            key: String::new(),
        })
    }

    fn acme_directory(&self) -> Option<Str> {
        Some("directory".into())
    }

    fn allows_wildcard(&self, namespace: &str, wildcard: &str) -> bool {
        namespace == "a" && wildcard == "*.allowed.x"
    }
}

/// A cluster in which the controller sees only what its triggers name.
struct World {
    cluster: TestCluster,
    controller: Gateways,
    fake: Arc<Fake>,
    seen: usize,
    /// The number of reconciliations.
    work: usize,
}

fn source(name: &str) -> Source {
    Source::parse(name).unwrap()
}

impl World {
    /// Returns a world with the Services `web` and `other` in the namespaces `a` and `b`.
    fn new() -> Self {
        let cluster = TestCluster::default();
        let fake = Arc::new(Fake(cluster.now().time.secs().into()));
        let board = Arc::new(ApiBoard::default());
        board.set_certificates(fake.clone());
        let mut world = World { cluster, controller: Gateways::new(board), fake, seen: 0, work: 0 };
        for key in world.controller.all(&world.cluster.snapshot) {
            world.cluster.reconcile(&mut world.controller, &key);
        }
        for name in ["a/web", "a/other", "b/web", "b/other"] {
            world.put(&format!("Service/{name}"), json!({"spec": {"ports": [{"name": "http", "port": 80}]}}));
        }
        world
    }

    fn key(name: &str) -> Key {
        let source = source(name);
        Kind::find("", &source.kind)
            .map_or_else(|| source.key(), |kind| Key::new(kind, &source.namespace, &source.name))
    }

    fn write(&mut self, name: &str, mut value: Value) {
        let source = source(name);
        value["metadata"]["namespace"] = json!(source.namespace);
        value["metadata"]["name"] = json!(source.name);
        let object = match Kind::find("", &source.kind) {
            Some(kind) => Object::from_value(kind, value).unwrap(),
            None => kind_of(&source.kind).object(value).unwrap(),
        };
        let exists = self.cluster.snapshot.object(&object.key()).is_some();
        self.cluster.write(&if exists { Write::Update(object, Part::Main) } else { Write::Create(object) }).unwrap();
    }

    /// Creates or replaces an object, one second after the last.
    fn put(&mut self, name: &str, value: Value) {
        self.cluster.advance(1);
        self.write(name, value);
        self.settle();
    }

    fn put_certificate(&mut self, name: &str, hosts: &str, annotations: Value) {
        let encode = |text: String| base64::engine::general_purpose::STANDARD.encode(text);
        let data = json!({"tls.crt": encode(format!("{} {hosts}", self.cluster.now().time.secs())), "tls.key": ""});
        self.put(name, json!({"metadata": {"annotations": annotations}, "data": data}));
    }

    fn delete(&mut self, name: &str) {
        self.cluster.write(&Write::Delete(World::key(name), DeleteOptions::default())).unwrap();
        self.settle();
    }

    /// Follows the triggers, and checks that a new controller would have nothing to add.
    fn settle(&mut self) {
        while self.seen < self.cluster.log.len() {
            assert!(self.seen < 100_000, "does not converge: {:?}", self.cluster.log.last());
            let changes = &self.cluster.log[std::mem::replace(&mut self.seen, self.cluster.log.len())..];
            let keys: BTreeSet<Key> =
                changes.iter().flat_map(|it| self.controller.triggers(it, &self.cluster.snapshot)).collect();
            self.work += keys.len();
            keys.iter().for_each(|key| _ = self.cluster.reconcile(&mut self.controller, key));
        }
        let mut new = Gateways::new(self.controller.board.clone());
        for key in new.all(&self.cluster.snapshot) {
            assert_eq!(
                new.reconcile(&self.cluster.snapshot, &key, self.cluster.now()).writes,
                [],
                "{key} was not triggered"
            );
        }
    }

    /// Advances the time until an object asks to be reconciled.
    fn wait_for_timer(&mut self, name: &str) -> Duration {
        let key = World::key(name);
        let wait = self.controller.reconcile(&self.cluster.snapshot, &key, self.cluster.now()).requeue_after.unwrap();
        self.cluster.advance(wait.as_secs());
        self.fake.0.store(self.cluster.now().time.secs(), std::sync::atomic::Ordering::Relaxed);
        self.cluster.reconcile(&mut self.controller, &key);
        self.settle();
        wait
    }

    fn entry(&self, name: &str) -> Option<Entry> {
        let key = source(name).entry_key();
        self.cluster.snapshot.get::<Secret>(&key.namespace, &key.name).map(|secret| Entry::decode(secret).unwrap())
    }

    fn reasons(&self, name: &str) -> Vec<Str> {
        self.entry(name).unwrap().problems.into_iter().map(|problem| problem.reason).collect()
    }

    fn status(&self, name: &str) -> Value {
        Dynamic::of(self.cluster.snapshot.object(&World::key(name)).unwrap()).unwrap().status_value()
    }

    fn table(&self) -> Table<()> {
        let mut table = Table::default();
        for secret in self.cluster.snapshot.in_namespace::<Secret>(ENTRY_NAMESPACE) {
            table.set(&secret.metadata.name, Entry::decode(secret).ok());
        }
        table
    }

    fn find(&self, at: &ServiceRef, url: &str) -> Option<(Found<()>, Option<Found<()>>)> {
        let (host, rest) = url.split_at(url.find('/').unwrap());
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let table = self.table();
        let request = Query { host, path: &path::canonical(path), method: "GET", query, header: &|_| None };
        let choice = table.find(table.listener(at, host)?, &request).unwrap()?;
        Some((choice.found, choice.canary))
    }

    /// Returns the Service to which a request leads, or its status.
    fn backend(&self, at: &ServiceRef, url: &str) -> String {
        let Some((found, _)) = self.find(at, url) else { return "404".into() };
        let mut filters = found.route.entry.filters.iter().chain(&found.rule().filters);
        let failure = filters
            .find_map(|filter| if let crate::gateway::Filter::Fail(status, _) = filter { Some(status) } else { None });
        match (failure, found.rule().backends.first().map(|backend| &backend.target)) {
            (Some(status), _) | (_, Some(Err((status, _)))) => status.to_string(),
            (_, Some(Ok(target))) => format!("{}/{}", target.service.namespace, target.service.name),
            (None, None) => "none".into(),
        }
    }

    fn has_service(&self, namespace: &str, name: &str) -> bool {
        self.cluster.snapshot.get::<Service>(namespace, name).is_some()
    }
}
