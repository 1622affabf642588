//! Differential test suite for stores.
//!
//! A store and a reference store receive the same random commands, and must return the same results, revisions and
//! watch events, including across restarts. The conformance suite defines correct behaviour, while this suite finds
//! differences between conforming stores.

use super::SeededEntropy;
use super::store::poll_next;
use crate::ports::{
    Change, Committed, Entropy as _, ListQuery, Op, Precondition, Rejected, RequestId, Scope, Store, Txn, WatchStream,
};
use crate::{ConfigMap, Key, Kind, Object, ObjectMeta, Pod, Resource as _, Revision, Stored, Str, Time};
use std::fmt::Write as _;
use std::future::Future;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;
use std::task::Poll;

/// Number of concurrent watches.
const MAX_WATCHES: usize = 6;

/// Compares a store with a reference over `steps` random commands generated from a seed.
///
/// `open` returns an empty store on the first call, and reopens it on later calls. By then, the suite has dropped all
/// references to the previous instance.
///
/// # Panics
/// Panics if the stores differ. The message includes the seed, the step, the command and both results.
pub async fn differential<F, Fut>(seed: u64, steps: usize, reference: Arc<dyn Store>, mut open: F)
where
    F: FnMut() -> Fut,
    Fut: Future<Output = Arc<dyn Store>>,
{
    let generator = CommandGenerator(SeededEntropy::new(seed));
    let mut expected = StoreUnderTest { store: Some(reference), watches: Vec::new() };
    let mut actual = StoreUnderTest { store: Some(open().await), watches: Vec::new() };
    for step in 0..steps {
        if generator.one_in(40) {
            let states = [expected.pause(), actual.pause()];
            assert_eq!(states[0], states[1], "seed {seed}, step {step}: watches before a restart");
            actual.store = None;
            actual.store = Some(open().await);
            let states = [expected.resume(&states[0]).await, actual.resume(&states[1]).await];
            assert_eq!(states[0], states[1], "seed {seed}, step {step}: watches after a restart");
            continue;
        }
        let command = generator.command(expected.store()).await;
        let [want, got] = [expected.execute(&command).await, actual.execute(&command).await];
        if want != got {
            panic!("seed {seed}, step {step}: {command:?}\nexpected: {want}\nactual:   {got}");
        }
    }
}

/// A command for both stores.
enum Command {
    Commit(Vec<Txn>),
    Get(Key, Option<Revision>),
    List(ListQuery),
    Compact(Revision),
    RevisionAt(Time),
    TimeOf(Revision),
    Term(u64),
    Watch(Scope, Revision),
    /// Reads the pending events of the watch with this number.
    Read(usize),
}

impl std::fmt::Debug for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Command::Commit(txns) => {
                for txn in txns {
                    let ops = txn.ops.iter().map(|op| match op {
                        Op::Put(key, _) => format!("put {key}"),
                        Op::Delete(key) => format!("delete {key}"),
                    });
                    write!(f, "[{:?} at {:?}: {}]", txn.preconditions, txn.at, ops.collect::<Vec<_>>().join(", "))?;
                }
                Ok(())
            }
            Command::Get(key, at) => write!(f, "get {key} at {at:?}"),
            Command::List(query) => write!(f, "list {query:?}"),
            Command::Compact(before) => write!(f, "compact {before}"),
            Command::RevisionAt(time) => write!(f, "revision at {time:?}"),
            Command::TimeOf(revision) => write!(f, "time of {revision}"),
            Command::Term(term) => write!(f, "term {term}"),
            Command::Watch(scope, after) => write!(f, "watch {scope:?} after {after}"),
            Command::Read(watch) => write!(f, "read watch {watch}"),
        }
    }
}

/// One of the two stores with its watches.
struct StoreUnderTest {
    store: Option<Arc<dyn Store>>,
    watches: Vec<(Scope, Box<dyn WatchStream>)>,
}

/// Formats an object briefly.
fn summary(stored: &Stored) -> String {
    let json = stored.json();
    let mut hasher = DefaultHasher::new();
    hasher.write(&json);
    format!("{}@{} by {:?}#{}:{:x}", stored.key, stored.revision, stored.by, json.len(), hasher.finish())
}

fn summaries(items: &[Arc<Stored>]) -> Vec<String> {
    items.iter().map(|stored| summary(stored)).collect()
}

fn committed(result: &Result<Committed, Rejected>) -> Result<(Vec<String>, &[bool]), &Rejected> {
    result.as_ref().map(|committed| (summaries(&committed.results), &committed.removed[..]))
}

/// Reads all pending events of a watch.
fn read(watch: &mut Box<dyn WatchStream>) -> String {
    let mut text = String::new();
    loop {
        match poll_next(watch) {
            Poll::Pending => break,
            Poll::Ready(Ok(changes)) => changes.iter().for_each(|change| {
                // Writing to a string cannot fail.
                let _ = match change {
                    Change::Put { before, after } => {
                        write!(text, "{:?} -> {}; ", before.as_deref().map(summary), summary(after))
                    }
                    Change::Delete { before, last } => write!(text, "{} -> gone {}; ", summary(before), summary(last)),
                };
            }),
            Poll::Ready(Err(error)) => return format!("{text}{error}"),
        }
    }
    format!("{text}up to {}", watch.progress())
}

impl StoreUnderTest {
    fn store(&self) -> &dyn Store {
        &**self.store.as_ref().expect("the store is absent only while it is reopened")
    }

    async fn execute(&mut self, command: &Command) -> String {
        match command {
            Command::Commit(txns) => {
                let results = self.store().commit(txns.clone()).await;
                format!("{:?}", results.as_ref().map(|results| results.iter().map(committed).collect::<Vec<_>>()))
            }
            Command::Get(key, at) => format!("{:?}", self.store().get(key, *at).await.map(|s| s.map(|s| summary(&s)))),
            Command::List(query) => {
                let page = self.store().list(query.clone()).await;
                format!("{:?}", page.map(|page| (summaries(&page.items), page.revision, page.remaining)))
            }
            Command::Compact(before) => format!("{:?}", self.store().compact(*before).await),
            Command::RevisionAt(time) => format!("{:?}", self.store().revision_at(*time).await),
            Command::TimeOf(revision) => format!("{:?}", self.store().time_of(*revision).await),
            Command::Term(term) => format!("{:?}", self.store().set_term(*term).await),
            Command::Watch(scope, after) => self.watch(scope.clone(), *after).await,
            Command::Read(watch) => match self.watches.get_mut(*watch) {
                None => String::new(),
                Some((_, watch)) => read(watch),
            },
        }
    }

    async fn watch(&mut self, scope: Scope, after: Revision) -> String {
        let watch = match self.store().watch(scope.clone(), after).await {
            Ok(watch) => watch,
            Err(error) => return error.to_string(),
        };
        if self.watches.len() == MAX_WATCHES {
            self.watches.remove(0);
        }
        self.watches.push((scope, watch));
        "watched".into()
    }

    /// Closes all watches and returns their positions, so that a watch that lags behind can resume from there.
    fn pause(&mut self) -> Vec<(Scope, Revision)> {
        self.watches.drain(..).map(|(scope, watch)| (scope, watch.progress())).collect()
    }

    async fn resume(&mut self, paused: &[(Scope, Revision)]) -> Vec<String> {
        let mut results = Vec::new();
        for (scope, after) in paused {
            results.push(self.watch(scope.clone(), *after).await);
        }
        let head = self.store().head().await;
        results.push(format!("{head:?}"));
        results
    }
}

/// Generates the commands of a seed.
struct CommandGenerator(SeededEntropy);

impl CommandGenerator {
    fn below(&self, bound: u64) -> u64 {
        self.0.random() % bound.max(1)
    }

    fn one_in(&self, count: u64) -> bool {
        self.below(count) == 0
    }

    async fn command(&self, store: &dyn Store) -> Command {
        let head = store.head().await.expect("the reference responds");
        // Sometimes a compacted or a future revision.
        let revision = Revision((head.oldest.0 + self.below(head.revision.0 - head.oldest.0 + 3)).saturating_sub(1));
        let past = (!self.one_in(3)).then_some(revision);
        match self.below(20) {
            0..=9 => {
                let mut txns = Vec::new();
                for _ in 0..=self.below(4) {
                    txns.push(self.txn(store, revision).await);
                }
                Command::Commit(txns)
            }
            10 => Command::Get(self.key(), past),
            11 | 12 => Command::List(ListQuery {
                scope: self.scope(),
                after: self.one_in(2).then(|| self.key()),
                limit: usize::try_from(self.below(6)).unwrap_or_default(),
                at: past,
            }),
            13 if self.one_in(3) => Command::Compact(revision),
            13 | 14 => Command::RevisionAt(self.time()),
            15 => Command::TimeOf(revision),
            16 if self.one_in(3) => Command::Term(self.below(5)),
            16 => Command::Watch(self.scope(), revision),
            _ => Command::Read(usize::try_from(self.below(MAX_WATCHES as u64)).unwrap_or_default()),
        }
    }

    /// Returns one of only a few keys, so that objects are often replaced, removed and created again.
    fn key(&self) -> Key {
        let namespace = if self.one_in(2) { "a" } else { "ab" };
        let kind = if self.one_in(3) { Kind::Pod } else { Kind::ConfigMap };
        Key::new(kind, namespace, ["x", "y", "y-1", "it's", "\"schön\" \\ 船"][self.below(5) as usize])
    }

    fn scope(&self) -> Scope {
        let kind = [None, Some(Kind::Pod), Some(Kind::ConfigMap), Some(Kind::Secret)][self.below(4) as usize];
        Scope { kind, namespace: self.one_in(3).then(|| "a".into()), ..Scope::default() }
    }

    /// Returns a random time, because writers' clocks differ and can go backwards.
    fn time(&self) -> Time {
        Time::from_micros(1_700_000_000_000_000 + self.below(1_000_000_000) as i64)
    }

    async fn txn(&self, store: &dyn Store, revision: Revision) -> Txn {
        let mut ops: Vec<Op> = Vec::new();
        let mut preconditions = Vec::new();
        for _ in 0..=self.below(3) {
            let key = self.key();
            if ops.iter().any(|op| *op.key() == key) {
                continue;
            }
            let existing = store.get(&key, None).await.expect("the reference responds");
            preconditions.extend(match self.below(12) {
                0..=4 => Some(match &existing {
                    Some(stored) => Precondition::Revision(key.clone(), stored.revision),
                    None => Precondition::Absent(key.clone()),
                }),
                5 => Some(Precondition::Revision(key.clone(), revision)),
                6 => Some(Precondition::Absent(key.clone())),
                7 => Some(Precondition::Term(self.below(5))),
                _ => None,
            });
            let removes = existing.is_some() && self.one_in(3) || self.one_in(20);
            ops.push(if removes { Op::Delete(key) } else { Op::Put(key.clone(), self.object(&key)) });
        }
        if self.one_in(6) {
            preconditions.push(Precondition::Once(RequestId::new(self.below(60))));
        }
        let by = ["", "it's \"me\" \\ 船", "somebody whose name is longer than a few letters"][self.below(3) as usize];
        Txn { preconditions, ops, at: self.time(), by: by.into() }
    }

    fn object(&self, key: &Key) -> Object {
        let metadata = ObjectMeta { name: key.name.clone(), namespace: key.namespace.clone(), ..ObjectMeta::default() };
        if key.kind == Kind::Pod {
            let mut pod = Pod { metadata, ..Pod::default() };
            pod.spec.node_name = if self.one_in(2) { "n".into() } else { "".into() };
            return Pod::into_object(Arc::new(pod));
        }
        let length = if self.one_in(200) { 1_500_000 } else { self.below(300) };
        let letters = ["a", "ß", "舵", "\u{1f6a2}", "\n", "\u{0}", "\"", "\\", "%s", "'; --"];
        let value: String = (0..length).map(|_| letters[self.below(10) as usize]).collect();
        let data = [("v", Str::from(value.as_str()))].into_iter().collect();
        Object::ConfigMap(Arc::new(ConfigMap { metadata, data, ..ConfigMap::default() }))
    }
}
