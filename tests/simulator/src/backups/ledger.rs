//! The writes of the databases. A pod must find the last acknowledged one, unless a step has allowed another.

use crate::disk::DAMAGED;
use crate::machines::{Disks, Instance};
use std::collections::BTreeMap;
use steersman_domain::Str;

/// The databases. Each has a namespace, a StatefulSet and a StorageClass of its name.
pub(super) const GUARDED: &str = "guarded";
pub(super) const DATABASES: [&str; 2] = [GUARDED, "plain"];

#[derive(Default)]
pub(super) struct Database {
    /// The name of its volume, as the server has last shown it.
    pub(super) volume: String,
    /// The content that the last acknowledged write has left.
    pub(super) acknowledged: String,
    /// The content that a command has asked for, or that is left after a loss.
    pub(super) allowed: Option<String>,
    /// True once a pod has found the allowed content.
    pub(super) has_gone_back: bool,
    /// True while it only reads.
    pub(super) is_idle: bool,
}

pub(super) struct Ledger {
    pub(super) databases: BTreeMap<&'static str, Database>,
    /// The number of all writes. Each writes its own number.
    pub(super) writes: u64,
}

impl Ledger {
    pub(super) fn new() -> Self {
        Ledger { databases: DATABASES.map(|name| (name, Database::default())).into(), writes: 0 }
    }

    pub(super) fn of(&mut self, name: &str) -> &mut Database {
        self.databases.get_mut(name).expect("one of the databases")
    }

    /// Lets each running pod read its volume, and write to it.
    pub(super) fn read_and_write(&mut self, pods: &BTreeMap<Str, Vec<Instance>>, disks: &Disks) -> Result<(), String> {
        for (name, database) in &mut self.databases {
            let Instance { node, is_paused } = match pods.get(format!("{name}-0").as_str()).map(Vec::as_slice) {
                None | Some([]) => continue,
                Some([only]) => only,
                Some(_) => return Err(format!("{name} has two writers")),
            };
            let disk = &disks[node];
            let found = disk.read(&database.volume).ok_or_else(|| format!("{name} runs on {node} without files"))?;
            if found == DAMAGED {
                return Err(format!("a damaged copy has replaced the volume of {name} on {node}"));
            } else if database.allowed.as_ref() == Some(&found) {
                database.has_gone_back = true;
            } else if found != database.acknowledged {
                let lost = &database.acknowledged;
                return Err(format!("the acknowledged write {lost:?} of {name} is gone: {node} has {found:?}"));
            }
            database.acknowledged = found;
            if !is_paused && !database.is_idle {
                self.writes += 1;
                database.acknowledged = self.writes.to_string();
                disk.write(&database.volume, &database.acknowledged);
            }
        }
        Ok(())
    }
}
