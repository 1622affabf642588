//! Passes every revision to the oracle once, as soon as any server has it.

use crate::sim::{Server, Sim};
use steersman_domain::ports::{Change, Scope, Store as _};
use steersman_domain::volume_copies::COPIES;
use steersman_domain::{PersistentVolume, Pod};

/// Reads new revisions from the most advanced server.
pub(crate) async fn catch_up(sim: &Sim, running: &[Server]) {
    let replicas = running.iter().map(|server| server.member.inspect().replica);
    let Some(replica) = replicas.max_by_key(|replica| replica.revision()) else { return };
    loop {
        let seen = sim.oracle().checked();
        if replica.revision() <= seen {
            return;
        }
        // Each replica applies whole transactions, so this revision ends one.
        let newest = replica.revision();
        // Returns immediately, since there are changes.
        let changes = match replica.view().watch(Scope::default(), seen).await {
            Ok(mut watch) => watch.next().await,
            Err(error) => Err(error),
        };
        match changes {
            Ok(changes) => {
                for change in &changes {
                    sim.trace.record(format_args!("{}", describe(change)));
                    sim.oracle().check_revision(change);
                }
            }
            Err(error) => return sim.violation(format!("revisions after {seen} could not be checked: {error}")),
        }
        if sim.oracle().checked() == newest {
            sim.oracle().end_transaction();
        }
    }
}

/// Formats a revision on one line: its change and its author.
fn describe(change: &Change) -> String {
    let (stored, verb) = match change {
        Change::Put { before: None, after } => (after, "creates"),
        Change::Put { after, .. } => (after, "changes"),
        Change::Delete { last, .. } => (last, "removes"),
    };
    let pod = stored.typed::<Pod>().map(|pod| {
        let node = &pod.spec.node_name;
        let ending = pod.metadata.is_deleting();
        format!(": on {node:?} {:?} ready={} ending={ending}", pod.status.phase, pod.is_ready())
    });
    let details = pod.or_else(|| describe_copies(stored.typed::<PersistentVolume>()?));
    format!("revision {}: {:?} {verb} {}{}", stored.revision, stored.by, stored.key, details.unwrap_or_default())
}

fn describe_copies(volume: &PersistentVolume) -> Option<String> {
    Some(format!(": on {} {}", volume.made_by()?, volume.metadata.annotations.get(COPIES)?))
}
