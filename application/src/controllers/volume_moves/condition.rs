//! Shows the standby in the status of the claim, since the users of a namespace cannot read volumes.

use super::group::{Member, is_fenced};
use crate::client::{Part, Write};
use std::sync::Arc;
use steersman_domain::meta::set_condition;
use steersman_domain::volume_copies::{Copies, STANDBY_CONDITION};
use steersman_domain::volume_settings::OnNodeLoss;
use steersman_domain::{Condition, Object, PersistentVolumeClaim, Pod, Time};

/// The condition on a claim with `onNodeLoss: promote`. It is true once a promotion would need no operator.
pub(super) const AUTOMATIC_PROMOTION: &str = "AutomaticPromotion";

fn describe(copies: &Copies, now: Time) -> Condition {
    let Some(standby) = &copies.standby else {
        let reason = copies.obstacle.as_deref().unwrap_or("no pod has used the volume yet");
        let message = format!("the claim requests a standby, but {reason}");
        return Condition::new(STANDBY_CONDITION, false, "NoStandby", message, now);
    };
    let node = &standby.node;
    let (reason, message) = match (&standby.failure, standby.taken_at) {
        (Some(failure), _) => ("RoundFailed", format!("the last sync to node {node} failed: {failure}")),
        (None, None) => ("Copying", format!("node {node} has no complete copy yet")),
        (None, Some(taken_at)) => ("Copied", format!("node {node} has data from {taken_at}")),
    };
    let condition = Condition::new(STANDBY_CONDITION, reason == "Copied", reason, message, now);
    Condition { last_probe_time: standby.taken_at, ..condition }
}

/// Builds the claim's condition for automatic promotion. `pods` are the volume's users on its current node.
fn describe_promotion(copies: &Copies, pods: &[&Arc<Pod>], now: Time) -> Condition {
    let unfenced = pods.iter().find(|pod| !is_fenced(pod));
    let patience = pods.iter().filter_map(|pod| pod.patience()).max().unwrap_or_default().as_secs();
    let (reason, message) = match (copies.taken_at(), unfenced) {
        (None, _) => ("NoCopy", "there is no standby with a complete copy yet".to_owned()),
        (Some(_), Some(pod)) => (
            "PodNotFenced",
            format!("pod {} is not fenced, so a promotion would wait for the out-of-service taint", pod.metadata.name),
        ),
        (Some(_), None) if patience == 0 => {
            ("Ready", "the standby is promoted as soon as the volume's node is lost".to_owned())
        }
        (Some(_), None) => ("Ready", format!("the standby is promoted {patience}s after the volume's node is lost")),
    };
    Condition::new(AUTOMATIC_PROMOTION, reason == "Ready", reason, message, now)
}

/// Returns the write that updates the conditions of a volume's claim, if they differ.
pub(super) fn write(member: &Member<'_>, pods: &[&Arc<Pod>], now: Time) -> Option<Write> {
    let claim = member.claim?;
    let mut changed = PersistentVolumeClaim::clone(claim);
    let conditions = &mut changed.status.conditions;
    if member.settings.standby.is_some() {
        set_condition(conditions, describe(&member.copies, now.truncated()));
    } else {
        conditions.retain(|condition| condition.kind != STANDBY_CONDITION);
    }
    if member.settings.standby.is_some() && member.settings.on_node_loss == OnNodeLoss::Promote {
        set_condition(conditions, describe_promotion(&member.copies, pods, now.truncated()));
    } else {
        conditions.retain(|condition| condition.kind != AUTOMATIC_PROMOTION);
    }
    (changed.status != claim.status)
        .then(|| Write::Update(Object::PersistentVolumeClaim(Arc::new(changed)), Part::Status))
}
