//! The template hashes in the names of the ReplicaSets and ControllerRevisions that 0.1.5 stored.
//!
//! Old and new servers take turns leading during an upgrade, so they must give a template the same hash. The hash covers
//! the template's JSON, so it changes if a field moves, is encoded differently or gets a new default.

use crate::v0_1_5::SAMPLE;
use flate2::read::GzDecoder;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::error::Error;
use std::fs::File;
use std::time::Duration;
use steersman::domain::{ControllerRevision, ReplicaSet};
use steersman::{Cluster, Snapshot};

/// The sample's last backup, which has one line of JSON per object.
const BACKUP: &str = "raft-store/backups/after-change-node-1-6443-20270105T153102.614Z.state.gz";

/// Returns the objects that 0.1.5 stored in the project's namespace.
fn stored_objects() -> Vec<Value> {
    let data = SAMPLE.extract("raft-store", &[BACKUP]);
    let backup = File::open(data.path().join(BACKUP)).expect("the sample has this backup");
    let text = std::io::read_to_string(GzDecoder::new(backup)).expect("the backup is compressed text");
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).expect("each line is JSON"));
    lines.filter(|line| line["namespace"] == "depot").map(|line| line["object"].clone()).collect()
}

fn revision_names(snapshot: &Snapshot) -> BTreeSet<String> {
    let replica_sets = snapshot.all::<ReplicaSet>().map(|set| set.metadata.name.to_string());
    let revisions = snapshot.all::<ControllerRevision>().map(|revision| revision.metadata.name.to_string());
    replica_sets.chain(revisions).collect()
}

#[test]
fn stored_workloads_get_the_same_revision_names_in_a_new_cluster() -> Result<(), Box<dyn Error + Send + Sync>> {
    let stored = stored_objects();
    let mut simulation = Cluster::builder().simulated_nodes(1).simulated_time(1).start()?;
    for workload in stored.iter().filter(|object| object["kind"] == "Deployment" || object["kind"] == "StatefulSet") {
        let metadata = json!({"name": workload["metadata"]["name"]});
        let manifest =
            json!({"apiVersion": "apps/v1", "kind": workload["kind"], "metadata": metadata, "spec": workload["spec"]});
        simulation.run(async |cluster| cluster.apply(&manifest.to_string()).await)??;
    }

    let has_revisions = |snapshot: &Snapshot| revision_names(snapshot).len() == 2;
    let snapshot = simulation.run_until("both workloads have a revision", Duration::from_secs(60), has_revisions)?;

    for name in revision_names(&snapshot) {
        let is_stored = stored.iter().any(|object| object["metadata"]["name"] == name.as_str());
        assert!(is_stored, "0.1.5 stored no revision {name}, so the template's hash has changed");
    }
    Ok(())
}
