//! The cluster as its administrator sees it, and the check that holds whenever `steer why` finds nothing.

use super::ledger::{DATABASES, GUARDED, Ledger};
use super::server::{BackupServer, PERIOD};
use crate::machines::{COUNT, Machines};
use crate::sim::Sim;
use crate::volumes::administrator::Settings;
use parking_lot::Mutex;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::backups::health;
use steersman_application::client::{ApiError, Part, WriteOptions};
use steersman_application::snapshot::Snapshot as Cluster;
use steersman_diagnosis::{Finding, Subject, examine};
use steersman_domain::backups::RepositoryBackup;
use steersman_domain::ports::{Clock as _, ListQuery, Store as _};
use steersman_domain::volume_copies::{Copies, MOVE_TO, PROMOTE, RESTORING, Stage};
use steersman_domain::{Key, Kind, Node, Object, PersistentVolume, PersistentVolumeClaim, Pod};
use steersman_driver::virtual_time::SeededRng;

/// Time limit for each wait, above the longest back-off.
const WAIT_LIMIT: Duration = Duration::from_secs(600);
/// The time after which the diagnosis reports an overdue backup, beyond its two periods.
const OVERDUE_GRACE: Duration = Duration::from_secs(150);

/// The result of a step. An error is a violation.
pub(super) type Outcome<T = ()> = Result<T, String>;

pub(super) struct World {
    pub(super) sim: Arc<Sim>,
    pub(super) machines: Arc<Machines>,
    pub(super) server: BackupServer,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    pub(super) rng: SeededRng,
    /// The number of times at which the last backup had to be sound.
    pub(super) checked_backups: usize,
}

pub(super) fn claim_of(database: &str) -> String {
    format!("data-{database}-0")
}

pub(super) fn volume_of<'a>(cluster: &'a Cluster, database: &str) -> Option<&'a Arc<PersistentVolume>> {
    let claim = cluster.get::<PersistentVolumeClaim>(database, &claim_of(database))?;
    cluster.get("", &claim.spec.volume_name)
}

/// Returns the content of a database in a backup.
pub(super) fn content_in(backup: &RepositoryBackup, database: &str) -> Option<String> {
    let claim = format!("{database}/{}", claim_of(database));
    backup.copies.iter().find(|copy| copy.claim == claim).map(|copy| copy.snapshot.clone())
}

/// Returns whether a database runs, and its volume has no request and the standby that it asks for.
fn is_settled(cluster: &Cluster, database: &str) -> bool {
    let Some(volume) = volume_of(cluster, database) else { return false };
    let copies = Copies::of(volume).unwrap_or_default();
    cluster.get::<Pod>(database, &format!("{database}-0")).is_some_and(|pod| pod.is_active() && pod.is_ready())
        && ![MOVE_TO, PROMOTE, RESTORING].iter().any(|request| volume.metadata.annotations.contains_key(request))
        && copies.stage == Stage::Settled
        && copies.failure().is_none()
        && copies.taken_at().is_some() == (database == GUARDED)
}

impl World {
    pub(super) async fn create_databases(&self) -> Outcome {
        for name in DATABASES {
            let standby = if name == GUARDED { "5s" } else { "off" };
            let settings = Settings { name, standby, on_node_loss: "wait" };
            let namespace = Object::from_value(Kind::Namespace, json!({"metadata": {"name": name}}));
            let namespace = namespace.expect("the manifest is valid");
            let spec = json!({"clusterIP": "None", "selector": {"app": name}});
            let service = json!({"metadata": {"name": name, "namespace": name}, "spec": spec});
            let service = Object::from_value(Kind::Service, service).expect("the manifest is valid");
            for object in [namespace, service, settings.storage_class(), settings.stateful_set(name, &["data"])] {
                let created = self.server.running().client.create(object, &WriteOptions::default()).await;
                created.map_err(|error| error.to_string())?;
            }
        }
        self.settle().await
    }

    /// Returns all objects, and lets the ledger know the volumes.
    pub(super) async fn cluster(&self) -> Outcome<Cluster> {
        let page = self.server.running().member.list(ListQuery::default()).await.map_err(|error| error.to_string())?;
        let mut cluster = Cluster::default();
        page.items.iter().for_each(|stored| cluster.put(stored));
        for (name, database) in &mut self.ledger.lock().databases {
            if let Some(volume) = volume_of(&cluster, name) {
                database.volume = volume.metadata.name.to_string();
            }
        }
        Ok(cluster)
    }

    pub(super) async fn volume(&self, database: &str) -> Outcome<Arc<PersistentVolume>> {
        volume_of(&self.cluster().await?, database).cloned().ok_or_else(|| format!("{database} has no volume"))
    }

    /// Changes an object, which controllers may change too.
    pub(super) async fn change(&self, key: &Key, edit: impl Fn(&mut Object)) -> Outcome {
        let client = self.server.running().client;
        loop {
            let mut object = client.get(key).await.map_err(|error| error.to_string())?.object.clone();
            edit(&mut object);
            match client.update(object, Part::Main, &WriteOptions::default()).await {
                Err(ApiError::Conflict { .. }) => {}
                result => return result.map(drop).map_err(|error| error.to_string()),
            }
        }
    }

    pub(super) async fn findings(&self) -> Vec<Finding> {
        examine(&*self.server.running().client, &Subject::Cluster, self.sim.clock.now()).await.findings
    }

    pub(super) async fn has_finding_about_backups(&self) -> bool {
        self.findings().await.iter().any(|finding| finding.object.name == health::key().name)
    }

    /// Waits for a state of the cluster.
    pub(super) async fn until(&self, label: &str, condition: impl AsyncFn(&Cluster) -> bool) -> Outcome {
        let deadline = self.sim.clock.monotonic() + WAIT_LIMIT;
        while !condition(&self.cluster().await?).await {
            if !self.sim.oracle().violations.is_empty() || self.sim.clock.monotonic() > deadline {
                let causes: Vec<String> = self.findings().await.into_iter().map(|finding| finding.cause).collect();
                return Err(format!("timed out waiting until {label}: {causes:?}"));
            }
            self.sim.clock.sleep(Duration::from_millis(400)).await;
        }
        self.sim.trace.record(format_args!("{label}"));
        Ok(())
    }

    /// Waits until nothing is left to do.
    pub(super) async fn settle(&self) -> Outcome {
        let is_calm = async |cluster: &Cluster| {
            let running = self.machines.running_pods().await;
            cluster.all::<Node>().filter(|node| node.is_ready()).count() == COUNT
                && DATABASES.iter().all(|name| is_settled(cluster, name) && running.contains_key(&*format!("{name}-0")))
                && !self.server.is_restoring().await
        };
        self.until("the databases have settled", is_calm).await
    }

    /// Unless a finding about backups is open, the last backup must be recent, and must have readable files of every database.
    pub(super) async fn check_last_backup(&mut self) -> Outcome {
        let is_unknowable = self.server.repository.contents().has_unchecked_loss;
        if is_unknowable || self.has_finding_about_backups().await {
            return Ok(());
        }
        self.checked_backups += 1;
        let contents = self.server.repository.contents();
        let last = contents.backups.last().ok_or("no finding is open, and there is no backup")?;
        if self.sim.clock.now().since(last.time) > PERIOD * 2 + OVERDUE_GRACE {
            return Err(format!("no finding is open, and the last backup is {}", last.name));
        }
        for database in DATABASES {
            if content_in(last, database).is_none_or(|content| contents.lost.contains(&content)) {
                return Err(format!("no finding is open, and {} cannot restore {database}", last.name));
            }
        }
        Ok(())
    }
}
