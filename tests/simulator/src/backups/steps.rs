//! The steps of a generated sequence. Each is a request or a loss, with the procedure that the guide has for it.

use super::ledger::{DATABASES, GUARDED};
use super::server::PERIOD;
use super::world::{Outcome, World, claim_of, content_in, volume_of};
use crate::disk::DAMAGED;
use crate::machines::{self, COUNT, FIRST_ADDRESS, Machines};
use crate::plan::Bug;
use crate::sim::timeout;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::backups::health::KEPT_ASIDE;
use steersman_application::backups::protocol::{RepositoryRequest, RestoreRequest};
use steersman_application::client::DeleteOptions;
use steersman_application::snapshot::Snapshot as Cluster;
use steersman_domain::backups::RepositoryBackup;
use steersman_domain::ports::Clock as _;
use steersman_domain::volume_copies::{Copies, MOVE_TO, PROMOTE};
use steersman_domain::{Key, Kind, Namespace, Node, Object, PersistentVolume, Resource as _};

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Save,
    Move,
    DrainToDamagedStandby,
    DeleteVolume,
    DeleteNamespace,
    Replace,
    RestoreBesideFiles,
    LoseDisk,
    LoseServer,
    DamageRepository,
    CutOffRepository,
}

impl Step {
    /// Those that appear twice are twice as likely.
    pub(super) const ALL: [Step; 14] = [
        Step::Save,
        Step::Move,
        Step::Move,
        Step::DrainToDamagedStandby,
        Step::DeleteVolume,
        Step::DeleteNamespace,
        Step::Replace,
        Step::RestoreBesideFiles,
        Step::LoseDisk,
        Step::LoseDisk,
        Step::LoseServer,
        Step::LoseServer,
        Step::DamageRepository,
        Step::CutOffRepository,
    ];
}

impl World {
    /// Takes a step, and waits until the cluster has settled.
    pub(super) async fn take(&mut self, step: Step) -> Outcome {
        let database = DATABASES[self.rng.below(DATABASES.len())];
        self.sim.trace.record(format_args!("STEP {step:?}, {database}"));
        self.ledger.lock().of(database).is_idle = self.rng.below(4) == 0;
        match step {
            Step::Save => self.save().await?,
            Step::Move => self.move_volume(database).await?,
            Step::DrainToDamagedStandby => self.drain_to_damaged_standby().await?,
            Step::DeleteVolume => {
                self.delete(&self.volume(database).await?.key()).await?;
                self.save().await?;
            }
            Step::DeleteNamespace => self.delete_and_restore_namespace(database).await?,
            Step::Replace => self.replace(database).await?,
            Step::RestoreBesideFiles => {
                let request = restore_request(&self.last_backup_of(database)?, database);
                self.request(RepositoryRequest::Restore(request)).await?;
            }
            Step::LoseDisk => self.lose_disk(database).await?,
            Step::LoseServer => {
                let last = self.server.repository.contents().backups.last().cloned().ok_or("there is no backup")?;
                self.server.replace(&last, &self.machines).await?;
            }
            Step::DamageRepository | Step::CutOffRepository => self.fail_repository(step).await?,
        }
        self.settle().await?;
        self.sim.clock.sleep(Duration::from_secs(1) + self.rng.duration(Duration::from_secs(10))).await;
        for (name, database) in &mut self.ledger.lock().databases {
            if database.allowed.take().is_some() && !std::mem::take(&mut database.has_gone_back) {
                return Err(format!("{name} has never found the files that it was to get"));
            }
        }
        self.check_last_backup().await
    }

    fn allow(&self, database: &str, content: Option<String>) {
        self.ledger.lock().of(database).allowed = content;
    }

    fn last_backup_of(&self, database: &str) -> Outcome<RepositoryBackup> {
        let contents = self.server.repository.contents();
        let last = contents.backups.iter().rfind(|backup| content_in(backup, database).is_some());
        last.cloned().ok_or_else(|| format!("no backup has {database}"))
    }

    async fn delete(&self, key: &Key) -> Outcome {
        let deleted = self.server.running().client.delete(key, &DeleteOptions::default()).await;
        deleted.map(drop).map_err(|error| error.to_string())
    }

    /// Repeats a request until it succeeds. The server loses its power during one of three first attempts.
    async fn request(&mut self, request: RepositoryRequest) -> Outcome {
        let mut failure = String::new();
        for attempt in 0..8 {
            let is_interrupted = attempt == 0 && self.rng.below(3) == 0;
            let limit = if is_interrupted { self.rng.duration(Duration::from_secs(3)) } else { PERIOD * 5 };
            let mut result = self.server.begin(request.clone());
            let deadline = self.sim.clock.monotonic() + limit;
            failure = loop {
                // The ledger must know a new volume before a pod runs with it.
                self.cluster().await?;
                match timeout(&self.sim.clock, Duration::from_millis(200), &mut result).await {
                    Some(Ok(Ok(()))) => return Ok(()),
                    // The files may be in place, or an interrupted attempt may have finished. The ledger checks which.
                    Some(Ok(Err(error))) if error.starts_with("nothing was restored") => return Ok(()),
                    Some(ended) => break format!("{ended:?}"),
                    None if self.sim.clock.monotonic() < deadline => {}
                    None => {
                        self.server.restart().await?;
                        break "it does not end".to_owned();
                    }
                }
            };
            let again = self.sim.clock.monotonic() + Duration::from_secs(5);
            self.until("the request is repeated", async |_| self.sim.clock.monotonic() > again).await?;
        }
        Err(format!("{request:?} keeps failing: {failure}"))
    }

    pub(super) async fn save(&mut self) -> Outcome {
        self.request(RepositoryRequest::Save("manual".into())).await
    }

    async fn annotate(&self, database: &str, annotation: &'static str, value: &str) -> Outcome {
        let key = self.volume(database).await?.key();
        self.change(&key, |volume| drop(volume.meta_mut().annotations.insert(annotation, value.into()))).await
    }

    async fn move_volume(&self, database: &str) -> Outcome {
        self.annotate(database, MOVE_TO, &machines::name(FIRST_ADDRESS + self.rng.below(COUNT))).await
    }

    fn damage_standbys(&self, volume: &str) {
        let is_noticed = self.sim.bug != Some(Bug::UncheckedStandbys);
        self.machines.disks.values().for_each(|disk| disk.damage_standby(volume, is_noticed));
    }

    async fn drain_to_damaged_standby(&self) -> Outcome {
        self.ledger.lock().of(GUARDED).is_idle = true;
        self.sim.clock.sleep(Duration::from_secs(12)).await;
        let volume = self.volume(GUARDED).await?;
        self.damage_standbys(&volume.metadata.name);
        let node = Key::cluster(Kind::Node, volume.made_by().ok_or("a volume has no node")?);
        let cordon = async |is_cordoned| {
            let edit = |object: &mut Object| {
                if let Object::Node(node) = object {
                    Arc::make_mut(node).spec.unschedulable = is_cordoned;
                }
            };
            self.change(&node, edit).await
        };
        cordon(true).await?;
        self.delete(&Key::new(Kind::Pod, GUARDED, &format!("{GUARDED}-0"))).await?;
        let has_left =
            async |cluster: &Cluster| volume_of(cluster, GUARDED).is_some_and(|it| it.made_by() != volume.made_by());
        self.until("the volume has left its node", has_left).await?;
        cordon(false).await
    }

    async fn delete_and_restore_namespace(&mut self, database: &str) -> Outcome {
        let backup = self.last_backup_of(database)?;
        self.delete(&Key::cluster(Kind::Namespace, database)).await?;
        self.until("the namespace is gone", async |cluster| cluster.get::<Namespace>("", database).is_none()).await?;
        self.allow(database, content_in(&backup, database));
        let mut request = restore_request(&backup, database);
        request.node = Some(machines::name(FIRST_ADDRESS + self.rng.below(COUNT)));
        self.request(RepositoryRequest::Restore(request)).await?;
        self.settle().await?;
        // No earlier backup knows the new volume.
        self.save().await
    }

    /// Replaces the files of a running database. The former ones are a finding until they are removed.
    async fn replace(&mut self, database: &str) -> Outcome {
        let backup = self.last_backup_of(database)?;
        self.allow(database, content_in(&backup, database));
        let mut request = restore_request(&backup, database);
        request.claim = Some(claim_of(database));
        request.replace = true;
        self.request(RepositoryRequest::Restore(request)).await?;
        let is_reported = async || self.findings().await.iter().any(|finding| finding.reason == KEPT_ASIDE);
        self.until("the former files are a finding", async |_| is_reported().await).await?;
        self.machines.disks.values().for_each(|disk| disk.clear_aside());
        self.until("that finding has ended", async |_| !is_reported().await).await
    }

    /// Replaces the machine of a database by an empty one of the same name. The standby may be damaged too.
    async fn lose_disk(&mut self, database: &str) -> Outcome {
        let node = self.volume(database).await?.made_by().cloned().ok_or("a volume has no node")?;
        let address = Machines::addresses().find(|address| node == *machines::name(*address)).ok_or("no such node")?;
        self.machines.crash(address);
        let is_away = async |cluster: &Cluster| cluster.get::<Node>("", &node).is_some_and(|node| !node.is_ready());
        self.until("the node is not ready", is_away).await?;
        let volumes: Vec<String> = self.ledger.lock().databases.values().map(|it| it.volume.clone()).collect();
        self.machines.disks[node.as_str()].wipe(&volumes).await.map_err(|error| error.to_string())?;
        if self.rng.below(3) == 0 {
            volumes.iter().for_each(|volume| self.damage_standbys(volume));
        }
        let mut lost = Vec::new();
        for name in DATABASES {
            if self.volume(name).await?.made_by() == Some(&node) {
                lost.push(name);
            }
        }
        self.machines.start(address);
        self.until("the node is ready", async |cluster| !is_away(cluster).await).await?;
        for name in lost {
            self.recover(name).await?;
        }
        Ok(())
    }

    /// Promotes the standby of a lost volume. Without a sound one, it restores the last backup.
    async fn recover(&mut self, database: &str) -> Outcome {
        let volume = self.volume(database).await?;
        let copies = Copies::of(&volume).unwrap_or_default();
        let standby = copies
            .standby_node()
            .and_then(|node| self.machines.disks[node.as_str()].read_standby(&volume.metadata.name));
        let copies_in =
            |cluster: &Cluster| volume_of(cluster, database).and_then(|it| Copies::of(it)).unwrap_or_default();
        if let Some(content) = &standby {
            self.until("the loss is known", async |cluster| copies_in(cluster).is_missing()).await?;
            if content != DAMAGED {
                self.allow(database, standby.clone());
                return self.annotate(database, PROMOTE, "true").await;
            }
            self.annotate(database, PROMOTE, "true").await?;
            let is_requested = |it: &Arc<PersistentVolume>| it.metadata.annotations.contains_key(PROMOTE);
            let is_refused = async |cluster: &Cluster| !volume_of(cluster, database).is_some_and(is_requested);
            self.until("the promotion is refused", is_refused).await?;
        }
        let backup = self.last_backup_of(database)?;
        self.allow(database, content_in(&backup, database));
        let mut request = restore_request(&backup, database);
        request.replace = standby.is_some();
        self.request(RepositoryRequest::Restore(request)).await
    }

    /// Lets scheduled backups meet a fault, and then mends it.
    async fn fail_repository(&mut self, step: Step) -> Outcome {
        if matches!(step, Step::DamageRepository) {
            self.server.repository.damage();
        } else {
            self.server.repository.contents().is_unreachable = true;
        }
        self.sim.clock.sleep(PERIOD + Duration::from_secs(20)).await;
        if !self.has_finding_about_backups().await {
            return Err(format!("no finding is open after {step:?}"));
        }
        self.server.repository.repair();
        self.server.repository.contents().is_unreachable = false;
        self.save().await
    }
}

fn restore_request(backup: &RepositoryBackup, database: &str) -> RestoreRequest {
    let mut request = RestoreRequest::default();
    request.backup.clone_from(&backup.name);
    request.namespace = database.to_owned();
    request
}
