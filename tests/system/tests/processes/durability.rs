//! Acknowledged writes survive when `steer` is killed during writes, except with the in-memory
//! store.

use super::{TIMEOUT, serve, serving, version};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use steersman_application::client::{ApiError, Client, DeleteOptions, Selection, WriteOptions};
use steersman_domain::ports::Scope;
use steersman_domain::{ConfigMap, Key, Kind, ObjectMeta, Resource as _, ResourceQuota, Revision};
use steersman_http::auth::pki::Authority;
use steersman_http::{RemoteClient, RemoteConfig};
use steersman_tests::manifests::Web;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::until;
use tokio::sync::watch::{self, Receiver};

const CRASHES: usize = 6;
const WRITERS: usize = 16;
/// Responses between two crashes.
const ACKS_PER_CRASH: usize = 400;

const QUOTA: &str = "
apiVersion: v1
kind: ResourceQuota
metadata: {name: all}
spec: {hard: {configmaps: 100k}}
";

/// Store of a single server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Backend {
    Raft,
    Sqlite,
}

impl Backend {
    /// Starts a server with this data directory.
    pub(crate) fn server(self, data: Arc<tempfile::TempDir>) -> SteerUp {
        let file = format!("sqlite:{}", data.path().join("objects.db").display());
        let options = match self {
            Backend::Raft => Options::default(),
            Backend::Sqlite => Options::with(&["--store", &file]),
        };
        SteerUp::start_with(Options { data: Some(data), ..options })
    }

    /// Starts a server whose data is in a new directory below `within`.
    pub(crate) fn start(self, within: &Path) -> SteerUp {
        self.server(Arc::new(tempfile::tempdir_in(within).expect("enough space")))
    }

    /// Restarts the server with the same data.
    pub(crate) fn restart(self, mut up: SteerUp, between: impl FnOnce()) -> SteerUp {
        let data = up.data();
        up.stop(Signal::KILL);
        between();
        self.server(data)
    }
}

/// The writer's knowledge about an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ObjectState {
    At(Revision),
    Gone,
    /// The server was killed before its response.
    Unknown,
}

/// Returns a client with administrator rights.
pub(crate) fn client(up: &SteerUp) -> Arc<RemoteClient> {
    let authority = Authority::open(up.data().path()).expect("the keys are there");
    let identity = Some(authority.client("admin", "system:masters").expect("a certificate"));
    let server = up.url().to_owned();
    let authority = authority.certificate().to_owned();
    Arc::new(RemoteClient::new(&RemoteConfig { server, authority, identity, token: None }).expect("a client"))
}

/// Returns the result of a call, or `None` if the server ends first.
async fn unless_ended<T>(call: impl Future<Output = Result<T, ApiError>>, ended: &mut Receiver<bool>) -> Option<T> {
    tokio::select! {
        biased;
        answer = call => answer.ok(),
        _ = ended.wait_for(|ended| *ended) => None,
    }
}

/// Creates objects and removes every third one, until there is no response.
async fn write(
    client: Arc<RemoteClient>,
    of: String,
    results: Arc<AtomicUsize>,
    mut ended: Receiver<bool>,
) -> Vec<(Key, ObjectState)> {
    let mut all = Vec::new();
    for number in 0.. {
        let metadata =
            ObjectMeta { name: format!("{of}-{number}").into(), namespace: "default".into(), ..ObjectMeta::default() };
        let map = ConfigMap { metadata, ..ConfigMap::default() };
        let key = map.key();
        let object = ConfigMap::into_object(Arc::new(map));
        let options = WriteOptions::default();
        let made = unless_ended(client.create(object, &options), &mut ended).await;
        all.push((key.clone(), made.as_ref().map_or(ObjectState::Unknown, |made| ObjectState::At(made.revision))));
        if made.is_some() && number % 3 == 0 {
            let gone = unless_ended(client.delete(&key, &DeleteOptions::default()), &mut ended).await;
            all.push((key, gone.as_ref().map_or(ObjectState::Unknown, |_| ObjectState::Gone)));
            if gone.is_none() {
                break;
            }
        }
        if made.is_none() {
            break;
        }
        results.fetch_add(1, Ordering::Relaxed);
    }
    all
}

/// Repeatedly ends the server during writes and checks the data after a restart.
pub(crate) async fn check_durability(backend: Backend, within: &Path, crashes: usize, end: impl Fn(&mut SteerUp)) {
    let mut up = backend.start(within);
    up.kubectl().ok_with(&["apply", "-f", "-"], QUOTA);
    let mut known = BTreeMap::new();
    let mut newest = Revision(0);
    for number in 0..crashes {
        let client_now = client(&up);
        let results = Arc::<AtomicUsize>::default();
        let ended = watch::Sender::new(false);
        let write =
            |writer| write(client_now.clone(), format!("c{number}-{writer}"), results.clone(), ended.subscribe());
        let writers: Vec<_> = (0..WRITERS).map(|writer| tokio::spawn(write(writer))).collect();
        let count = || results.load(Ordering::Relaxed);
        // The deadline is for progress: the rate depends on the load of the machine.
        while count() < ACKS_PER_CRASH {
            let before = count();
            until(TIMEOUT, "writes are acknowledged", || count() > before, || before.to_string());
        }
        let data = up.data();
        end(&mut up);
        ended.send_replace(true);
        for writer in writers {
            known.extend(writer.await.expect("it ends by an error, not a panic"));
        }
        up = backend.server(data);

        let selection = |kind| Selection { scope: Scope::namespaced(kind, "default"), ..Selection::default() };
        let client = client(&up);
        let maps = client.list(&selection(Kind::ConfigMap)).await.expect("it answers");
        let quotas = client.list(&selection(Kind::ResourceQuota)).await.expect("it answers");
        let found: BTreeMap<&Key, Revision> = maps.items.iter().map(|map| (&map.key, map.revision)).collect();
        let wrong = known.iter().filter_map(|(key, known)| {
            let found = found.get(key).copied();
            let wanted = match known {
                ObjectState::At(revision) => Some(*revision),
                ObjectState::Gone => None,
                ObjectState::Unknown => found,
            };
            (found != wanted).then(|| format!("{key}: {found:?} instead of {wanted:?}"))
        });
        let wrong: Vec<_> = wrong.collect();
        let count = wrong.len();
        let all = known.len();
        let at = maps.revision;
        assert!(
            wrong.is_empty(),
            "{backend:?}, crash {number}: {count} of {all} are wrong at {at}, as {:?}",
            &wrong[..count.min(9)]
        );
        let latest =
            known.values().filter_map(|known| if let ObjectState::At(at) = known { Some(*at) } else { None }).max();
        newest = newest.max(latest.expect("there were answers"));
        assert!(maps.revision >= newest, "revisions went back from {newest} to {}", maps.revision);
        newest = maps.revision;
        // The quota is written in the same transaction as each object, so it would reveal a partial
        // write.
        let used = quotas.items[0].typed::<ResourceQuota>().and_then(|quota| quota.status.used.get("configmaps"));
        assert_eq!(used.map(|used| used.value()), Some(maps.items.len() as i64), "after crash {number}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_crashes() {
    let end = |up: &mut SteerUp| {
        up.stop(Signal::KILL);
    };
    check_durability(Backend::Raft, &std::env::temp_dir(), CRASHES, end).await;
    check_durability(Backend::Sqlite, &std::env::temp_dir(), 2, end).await;
}

#[test]
fn the_memory_store_loses_its_objects_and_pods_with_the_server() {
    let options = || Options::with(&["--default-runtime", "process", "--store", "memory"]);
    let mut up = SteerUp::start_with(options());
    let version = version("forgotten");
    serve(&up.kubectl(), &Web { version: &version, ..Web::named("web") });
    let data = up.data();
    up.stop(Signal::KILL);
    assert_eq!(serving(&version).len(), 2, "processes outlive the crash");
    let up = SteerUp::start_with(Options { data: Some(data), ..options() });
    let k = up.kubectl();
    k.fails(&["get", "deployment", "web"], &["not found"]);
    until(TIMEOUT, "orphaned processes end", || serving(&version).is_empty(), || format!("{:?}", serving(&version)));
    serve(&k, &Web { version: &version, ..Web::named("web") });
}
