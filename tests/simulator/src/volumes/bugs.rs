//! Bugs that are planted in the decisions about moves and promotions.

use crate::plan::Bug;
use std::sync::Arc;
use steersman_application::client::{DeleteOptions, Write};
use steersman_application::controllers::Outcome;
use steersman_application::snapshot::Snapshot as Cluster;
use steersman_domain::volume_copies::{Copies, Stage};
use steersman_domain::{Node, Object, Resource as _};

/// The controller that makes these decisions.
pub(crate) const MOVE_CONTROLLER: &str = "volume-move-controller";

/// Changes a decision of that controller as the bug would.
pub(crate) fn plant(bug: Option<Bug>, cluster: &Cluster, outcome: &mut Outcome) {
    match bug {
        Some(Bug::UnfencedPromotions) => delete_lost_pods(cluster, outcome),
        Some(Bug::SkippedLastRounds) => outcome.writes.iter_mut().for_each(skip_last_round),
        _ => {}
    }
}

fn delete_lost_pods(cluster: &Cluster, outcome: &mut Outcome) {
    for node in cluster.all::<Node>().filter(|node| !node.is_ready()) {
        for pod in cluster.pods_on(&node.metadata.name) {
            let uid = Some(pod.metadata.uid.clone());
            let options = DeleteOptions { grace_period_seconds: Some(0), uid, ..DeleteOptions::default() };
            outcome.writes.push(Write::Delete(pod.key(), options));
        }
    }
}

fn skip_last_round(write: &mut Write) {
    if let Write::Update(Object::PersistentVolume(volume), _) = write
        && let Some(copies) = Copies::of(volume)
        && copies.stage == Stage::LastRound
    {
        Copies { stage: Stage::Activating, ..copies }.write_to(Arc::make_mut(volume));
    }
}
