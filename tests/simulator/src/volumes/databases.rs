//! The commits of the databases, and the invariants of their volumes: never two writers, and never a newer copy replaced
//! by an older one.
//!
//! A commit writes the next number to all volumes of a pod, on the node where the pod's container runs.

use crate::machines::{Disks, Instance};
use crate::oracle::now_or_never;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::ports::{Change, VolumeDirectories as _};
use steersman_domain::volume_copies::{Copies, Stage};
use steersman_domain::{PersistentVolume, Str};
use steersman_driver::virtual_time::SeededRng;

/// The claim templates of each database.
pub(crate) const CLAIMS: [&str; 2] = ["tables", "log"];

/// The content of a standby. A promotion gives up commits, so any copy of a later generation is the newer one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    generation: u64,
    commit: u64,
}

#[derive(Default)]
struct Volume {
    /// Its node at the latest revision.
    node: String,
    /// The commit that the directory on that node must have.
    commit: u64,
    /// The version that the standby on each node has shown last.
    standbys: BTreeMap<String, Version>,
}

fn commit_in(content: Option<String>) -> u64 {
    content.and_then(|content| content.parse().ok()).unwrap_or(0)
}

impl Volume {
    /// Checks that neither the volume nor a standby has gone back.
    fn check(&mut self, name: &str, disks: &Disks, violations: &mut Vec<String>) {
        let found = commit_in(disks[&self.node].read(name));
        let expected = std::mem::replace(&mut self.commit, found);
        if found < expected {
            let node = &self.node;
            violations.push(format!(
                "an older copy has replaced the volume {name} on {node}: commit {found} after {expected}"
            ));
        }
        for (node, disk) in disks {
            let Some(Ok(Some(standby))) = now_or_never(disk.standby(name)) else { continue };
            let new = Version { generation: standby.generation, commit: commit_in(disk.read_standby(name)) };
            let old = self.standbys.insert(node.clone(), new).unwrap_or_default();
            if new < old {
                violations
                    .push(format!("an older copy has replaced the standby of {name} on {node}: {new:?} after {old:?}"));
            }
        }
    }
}

#[derive(Default)]
struct Database {
    volumes: BTreeMap<Str, Volume>,
    last_commit: u64,
}

impl Database {
    /// Commits on a node, which must have all volumes at one moment.
    fn commit(&mut self, pod: &str, node: &str, disks: &Disks, violations: &mut Vec<String>) {
        if self.volumes.values().any(|volume| volume.node != node) {
            return violations.push(format!("{pod} writes on {node}, which is not the node of its volumes"));
        }
        let moments: BTreeSet<u64> = self.volumes.values().map(|volume| volume.commit).collect();
        if moments.len() > 1 {
            violations.push(format!("the volumes of {pod} show different moments on {node}: {moments:?}"));
        }
        self.last_commit += 1;
        for (name, volume) in &mut self.volumes {
            if disks[node].write(name, &self.last_commit.to_string()) {
                volume.commit = self.last_commit;
            } else {
                violations.push(format!("{pod} runs on {node} without the directory of {name}"));
            }
        }
    }
}

/// All databases.
#[derive(Default)]
pub(crate) struct Databases {
    by_pod: BTreeMap<Str, Database>,
    /// Most violations last for many checks, and are reported once.
    reported: BTreeSet<String>,
    pub(crate) moves: usize,
    pub(crate) promotions: usize,
    has_stopped_counting: bool,
}

impl Databases {
    /// Follows the nodes of the volumes through the revisions.
    pub(crate) fn record(&mut self, change: &Change) {
        let Change::Put { before, after } = change else { return };
        let Some(new) = after.typed::<PersistentVolume>() else { return };
        let (Some(node), Some(claim)) = (new.made_by(), &new.spec.claim_ref) else { return };
        let Some((template, pod)) = claim.name.split_once('-') else { return };
        if !CLAIMS.contains(&template) {
            return;
        }
        let volume = self.by_pod.entry(pod.into()).or_default().volumes.entry(new.metadata.name.clone()).or_default();
        volume.node = node.to_string();
        let old = before.as_ref().and_then(|before| before.typed::<PersistentVolume>());
        let Some(old) = old.filter(|old| old.made_by() != Some(node)) else { return };
        let counts = template == CLAIMS[0] && !self.has_stopped_counting;
        if Copies::stage_of(old) == Stage::Promoted {
            // Only a promotion may lose commits, and only those that the standby has never had.
            if let Some(standby) = volume.standbys.get(&volume.node) {
                volume.commit = standby.commit;
            }
            self.promotions += usize::from(counts);
        } else {
            self.moves += usize::from(counts);
        }
    }

    /// Checks all disks, and lets each running pod commit once. Returns the new violations.
    pub(crate) fn check_and_commit(&mut self, pods: &BTreeMap<Str, Vec<Instance>>, disks: &Disks) -> Vec<String> {
        let mut violations = Vec::new();
        for (pod, database) in &mut self.by_pod {
            for (name, volume) in &mut database.volumes {
                volume.check(name, disks, &mut violations);
            }
            let Some(writers) = pods.get(pod) else { continue };
            if let [one, other, ..] = writers.as_slice() {
                violations.push(format!("{pod} has two writers, on {} and {}", one.node, other.node));
            }
            for writer in writers.iter().filter(|writer| !writer.is_paused) {
                database.commit(pod, &writer.node, disks, &mut violations);
            }
        }
        violations.retain(|violation| self.reported.insert(violation.clone()));
        violations
    }

    /// Leaves later moves and promotions out of their numbers, since they meet no failures.
    pub(crate) fn stop_counting(&mut self) {
        self.has_stopped_counting = true;
    }

    pub(crate) fn commits(&self) -> u64 {
        self.by_pod.values().map(|database| database.last_commit).sum()
    }

    /// Returns the node of a random database.
    pub(crate) fn random_node(&self, rng: &SeededRng) -> Option<String> {
        let database = self.by_pod.values().nth(rng.below(self.by_pod.len()))?;
        Some(database.volumes.values().next()?.node.clone())
    }
}
