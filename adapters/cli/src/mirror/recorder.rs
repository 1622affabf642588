//! Starts a follower for each kind of the source, and sums their health up as the coverage of the mirror.

use super::follow::{Follower, Health};
use super::record::{builtin_kinds, now};
use super::source::Source;
use crate::client::{ApiRequest, Discovery, Resource, has_status};
use crate::out;
use anyhow::ensure;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_diagnosis::{Collection, Coverage};
use steersman_domain::dynamic::builtin::{self, CUSTOM_RESOURCE_DEFINITION};
use steersman_domain::dynamic::{Dynamic, definition};
use steersman_domain::ports::{ListQuery, Store};
use steersman_domain::{Key, Kind, Revision, Stored, Str, Time};
use steersman_files::{Durability, Replacement};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The pause between two checks that the source responds. Watches are silent both when it is idle and when it is gone.
const TICK: Duration = Duration::from_secs(1);
/// The time after which a source that does not respond counts as lost.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest interruption that counts as a gap.
const MIN_GAP: Duration = Duration::from_secs(5);
/// The gaps that are remembered.
const MAX_GAPS: usize = 100;

/// A running follower, which ends when it is dropped.
struct Following {
    path: String,
    health: watch::Receiver<Health>,
    /// The time since which this kind alone is not recorded.
    stuck: Option<Time>,
    task: JoinHandle<()>,
}

impl Drop for Following {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Keeps a store equal to a cluster.
pub struct Recorder {
    source: Arc<Source>,
    store: Arc<dyn Store>,
    /// The file with `seen` and `gaps` of the coverage. It exists once the first list is complete.
    times: PathBuf,
    followers: BTreeMap<Collection, Following>,
    /// The revisions of the definitions that the followers are for.
    definitions: Option<Vec<Revision>>,
    coverage: watch::Sender<Coverage>,
}

/// Returns a key of the kind that a definition establishes, whether it has namespaces, and the version to read.
fn custom_kind(stored: &Stored) -> Option<(Key, bool, Str)> {
    let kind = definition::defined_kind(&stored.object)?;
    let json = Dynamic::of(&stored.object)?.value();
    let served = json["spec"]["versions"].as_array()?.iter().filter(|version| version["served"] == true);
    // The source needs no webhook to convert to it, and the mirror has none.
    let version = served.max_by_key(|version| version["storage"] == true)?["name"].as_str()?;
    Some((kind.key("", ""), kind.namespaced, version.into()))
}

impl Recorder {
    /// Returns once the store has the source's objects, or has those of an earlier run while the source is away.
    /// Without `namespaces` it takes those of the recording, else all, or that of the context if the user may not list all
    /// pods.
    ///
    /// # Errors
    /// When there is neither a source nor a recording, or the recording is of other namespaces.
    pub async fn start(
        source: Arc<Source>,
        store: Arc<dyn Store>,
        mut namespaces: Vec<Str>,
        times: PathBuf,
    ) -> anyhow::Result<Self> {
        namespaces.sort();
        namespaces.dedup();
        let earlier = std::fs::read(&times).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let is_first = !times.exists();
        let (seen, gaps, recorded) = earlier.unwrap_or_else(|| (now(), Vec::new(), namespaces.clone()));
        // The objects of other namespaces would seem to stand still, or to be new.
        let dir = times.parent().unwrap_or(&times).display();
        ensure!(
            namespaces.is_empty() || namespaces == recorded,
            "the recording covers other namespaces: omit --namespace, or delete {dir}"
        );
        let mut namespaces: Vec<Str> = recorded;
        if is_first {
            match source.api(false).await?.json(ApiRequest::get("/api/v1/pods").query("limit", "1")).await {
                Err(error) if !has_status(&error, 403) => return Err(error.into()),
                Err(_) if namespaces.is_empty() => namespaces.push(source.context.namespace.as_str().into()),
                _ => {}
            }
        }
        let coverage = Coverage { source: source.context.name.clone(), namespaces, seen, gaps, ..Coverage::default() };
        let coverage = watch::Sender::new(coverage);
        let mut this = Recorder { source, store, times, followers: BTreeMap::new(), definitions: None, coverage };
        // The second round is for the kinds that the first has found defined.
        for _ in 0..2 {
            this.start_followers().await?;
            for follower in this.followers.values_mut() {
                follower.health.wait_for(|health| *health != Health::Starting).await?;
            }
        }
        if is_first {
            // The objects were not created now, and no earlier revision is complete.
            this.store.compact(this.store.head().await?.revision).await?;
            this.coverage.send_modify(|coverage| coverage.seen = now());
        }
        let first = this.publish(None);
        this.print_notes(&Coverage::default(), &first);
        this.print_left_out().await;
        Ok(this)
    }

    /// Returns the state of the copy.
    pub fn coverage(&self) -> watch::Receiver<Coverage> {
        self.coverage.subscribe()
    }

    /// Follows new kinds, and reports what changes in the coverage.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub async fn run(mut self) -> anyhow::Result<()> {
        loop {
            tokio::time::sleep(TICK).await;
            let probe = async { anyhow::Ok(self.source.api(false).await?.json(ApiRequest::get("/version")).await?) };
            let silence = tokio::time::timeout(PROBE_TIMEOUT, probe)
                .await
                .err()
                .map(|_| "the cluster is not responding".to_owned());
            let before = self.coverage.borrow().clone();
            // After a silence or a suspend, the connections may be dead without an error.
            let has_slept = before.lost.is_none() && now().since(before.seen) > PROBE_TIMEOUT * 2;
            if silence.is_some() || has_slept {
                self.followers.clear();
                self.definitions = None;
            }
            self.start_followers().await?;
            let after = self.publish(silence);
            self.print_notes(&before, &after);
        }
    }

    async fn start_followers(&mut self) -> anyhow::Result<()> {
        let query = ListQuery { scope: CUSTOM_RESOURCE_DEFINITION.scope(), ..ListQuery::default() };
        let definitions = self.store.list(query).await?.items;
        let revisions = Some(definitions.iter().map(|stored| stored.revision).collect());
        if std::mem::replace(&mut self.definitions, revisions) == self.definitions {
            return Ok(());
        }
        let builtin = builtin_kinds().map(|(key, is_namespaced)| {
            let version = builtin::api_version(&key).unwrap_or_default();
            (key, is_namespaced, version.rsplit('/').next().unwrap_or_default().into())
        });
        let namespaces = self.coverage.borrow().namespaces.clone();
        let mut old = std::mem::take(&mut self.followers);
        for (key, is_namespaced, version) in builtin.chain(definitions.iter().filter_map(|it| custom_kind(it))) {
            let names = key.kind_names();
            let resource = Resource {
                group: names.group.into(),
                version: version.into(),
                plural: names.plural.into(),
                namespaced: true,
                ..Resource::default()
            };
            let own: Vec<_> = namespaces.iter().filter(|_| is_namespaced).map(|it| Some(it.as_str())).collect();
            for namespace in if own.is_empty() { vec![None] } else { own } {
                let collection = Collection::of(&key).within(namespace.unwrap_or_default());
                let path = resource.path(namespace, None);
                let running = old.remove(&collection).filter(|running| running.path == path);
                let running = running.unwrap_or_else(|| self.spawn(collection.clone(), path));
                self.followers.insert(collection, running);
            }
        }
        Ok(())
    }

    fn spawn(&self, collection: Collection, path: String) -> Following {
        let (sender, health) = watch::channel(Health::Starting);
        let source = self.source.clone();
        let follower = Follower { source, store: self.store.clone(), collection, path: path.clone(), health: sender };
        Following { path, health, stuck: None, task: tokio::spawn(follower.run()) }
    }

    fn publish(&mut self, silence: Option<String>) -> Coverage {
        let mut coverage = self.coverage.borrow().clone();
        coverage.unseen.clear();
        coverage.flaws.clear();
        coverage.lost = silence;
        let mut behind = BTreeMap::new();
        for (collection, follower) in &self.followers {
            let collection = collection.clone();
            // Pods stand for the server. Another kind may fail alone, such as for its webhook.
            match (follower.health.borrow().clone(), collection.key().kind == Kind::Pod) {
                (Health::Starting, true) => {
                    _ = coverage.lost.get_or_insert_with(|| "the cluster is being resynced".into())
                }
                (Health::Starting | Health::Current, _) => {}
                (Health::Flawed(why), _) => _ = coverage.flaws.insert(collection, why),
                (Health::Refused(why), _) => _ = coverage.unseen.insert(collection, why),
                (Health::Lost(why), true) => coverage.lost = Some(why),
                (Health::Lost(why), false) => _ = behind.insert(collection, why),
            }
        }
        // All kinds fail and return within seconds of each other.
        if coverage.lost.is_none() && behind.len() * 2 > self.followers.len() {
            coverage.lost = behind.values().next().cloned();
        }
        if coverage.lost.is_none() {
            coverage.flaws.extend(behind);
            let now = now();
            let mut gaps = BTreeMap::from([(coverage.seen, vec!["anything"])]);
            for (collection, follower) in &mut self.followers {
                if matches!(*follower.health.borrow(), Health::Refused(_) | Health::Lost(_)) {
                    follower.stuck.get_or_insert(now);
                } else if let Some(since) = follower.stuck.take() {
                    gaps.entry(since).or_default().push(collection.names().plural);
                }
            }
            gaps.retain(|since, _| now.since(*since) > MIN_GAP);
            coverage.gaps.extend(gaps.into_iter().map(|(since, kinds)| (since, now, kinds.join(", "))));
            coverage.gaps.drain(..coverage.gaps.len().saturating_sub(MAX_GAPS));
            coverage.seen = now;
            // Without the file, the next run reports too long a gap. A full disk shows in the followers.
            let times = serde_json::json!([coverage.seen, coverage.gaps, coverage.namespaces]).to_string();
            let replacement = Replacement::new(&self.times, Durability::Unsynced).with_default_permissions();
            let _saved = replacement.temporary(self.times.with_extension("new")).write(times.as_bytes());
        }
        self.coverage.send_replace(coverage.clone());
        coverage
    }

    fn print_notes(&self, before: &Coverage, after: &Coverage) {
        let name = &after.source;
        match (&before.lost, &after.lost) {
            (None, Some(why)) => out::eprintln(format!("lost the connection to {name}, retrying: {why}")),
            (Some(_), None) => out::eprintln(format!("{name} is back")),
            _ => {}
        }
        if before.namespaces != after.namespaces {
            out::eprintln(format!("note: the mirror has only the namespaces {}", after.namespaces.join(", ")));
        }
        let mut by_reason: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for (old, new) in [(&before.unseen, &after.unseen), (&before.flaws, &after.flaws)] {
            for (collection, why) in new.iter().filter(|(collection, _)| !old.contains_key(collection)) {
                by_reason.entry(why).or_default().insert(collection.names().plural.into());
            }
        }
        // An outage fails each kind in turn, and has one line of its own.
        for (why, kinds) in by_reason.into_iter().filter(|_| before.lost.is_none()) {
            out::eprintln(format!("note: {why}: {}", Vec::from_iter(kinds).join(", ")));
        }
    }

    /// Names the kinds of the source that have no follower.
    async fn print_left_out(&self) {
        let Ok(api) = self.source.api(false).await else { return };
        let Ok(discovery) = Discovery::load(&api).await else { return };
        let followed: BTreeSet<String> = self.followers.keys().map(|it| it.key().qualified_plural()).collect();
        let watchable = discovery.watchable().map(Resource::qualified);
        let left: BTreeSet<String> =
            watchable.filter(|it| !followed.contains(it) && it != "events.events.k8s.io").collect();
        if !left.is_empty() {
            let kinds = Vec::from_iter(left).join(", ");
            out::eprintln(format!(
                "note: skipping kinds that are not built into Steersman and have no readable definition: {kinds}"
            ));
        }
    }
}
