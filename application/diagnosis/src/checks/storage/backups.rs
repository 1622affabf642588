//! Backups that no longer protect the cluster, and what restores have left to do.

use crate::finding::Finding;
use crate::view::{LONG_GRACE, View, last_seen};
use std::collections::BTreeMap;
use steersman_application::backups::health::{
    self, DAMAGED, EMPTIED, FAILED, Health, KEPT_ASIDE, NEWER_THAN_BACKUP, OVERDUE, PARTIAL, RESTORE_FAILED,
    RESTORE_SKIPPED, RESTORED, RepositoryHealth,
};
use steersman_domain::meta::condition;
use steersman_domain::{ConfigMap, Event, Key, Kind, Node, PersistentVolumeClaim, Resource as _};

const ASIDE_REMEDY: &str = "Copy out anything you need, then delete it.";
const PARTIAL_REMEDY: &str = "Fix that problem, then run `steer backup save`. If the disk is too small, choose another \
     backup-dir or set up a backup repository. To exclude a volume, annotate its claim or its Compose service with \
     steersman.io/skip-backup=true.";

/// Returns the finding for the directories that a node keeps without a volume.
pub(crate) fn kept_aside(node: &Node) -> Option<Finding> {
    let kept = condition(&node.status.conditions, KEPT_ASIDE).filter(|kept| kept.is_true())?;
    let remedy =
        "They may hold data that is not in any volume or backup. Copy out anything you need, then delete them.";
    Some(Finding::warning(&node.key(), KEPT_ASIDE, &kept.message).remedy(remedy).since(kept.last_transition_time))
}

/// Returns a finding for each namespace in which nodes ran pods that are missing from a restored backup.
pub(crate) fn check_lost_versions(view: &View<'_>, namespace: &str) -> Vec<Finding> {
    let mut by_namespace: BTreeMap<&str, Vec<&Event>> = BTreeMap::new();
    for event in view.all::<Event>(namespace).into_iter().filter(|event| event.reason == NEWER_THAN_BACKUP) {
        by_namespace.entry(&event.metadata.namespace).or_default().push(event);
    }
    let remedy = "If a release finished after the backup, its migrations have already changed the data, but the cluster \
                  no longer knows that. Check that they are safe to repeat, then deploy that version again.";
    let mut findings = Vec::new();
    for (name, events) in by_namespace {
        let pods = health::first_of(events.iter().map(|event| event.message.to_string()).collect()).join("; ");
        let cause = format!("the cluster was restored from a backup that is older than what was running: {pods}");
        let finding = Finding::warning(&Key::cluster(Kind::Namespace, name), NEWER_THAN_BACKUP, cause);
        findings.push(finding.remedy(remedy).since(events.into_iter().map(last_seen).min()));
    }
    findings
}

pub(crate) fn check_backup_record(view: &View<'_>, map: &ConfigMap) -> Vec<Finding> {
    let key = map.key();
    if key != health::key() {
        return Vec::new();
    }
    let Health { repository, servers, .. } = Health::of(map);
    let mut findings = check_repository(view, &key, &repository);
    for (name, trouble) in servers.iter().filter(|(_, trouble)| trouble.until > view.scene.now) {
        let finding = match trouble.reason.as_str() {
            KEPT_ASIDE => Finding::warning(&key, KEPT_ASIDE, &trouble.message).remedy(ASIDE_REMEDY),
            PARTIAL => Finding::error(&key, PARTIAL, &trouble.message).remedy(PARTIAL_REMEDY),
            reason => Finding::error(&key, reason, &trouble.message)
                .remedy("Fix that problem, or choose another backup-dir. The server retries automatically."),
        };
        findings.push(finding.part(name));
    }
    findings
}

fn check_repository(view: &View<'_>, key: &Key, health: &RepositoryHealth) -> Vec<Finding> {
    let last = match health.last_whole {
        Some(time) => format!("the last complete backup is {} old", view.age(Some(time))),
        None => "there is no complete backup".to_owned(),
    };
    let save = "Fix that problem, then run `steer backup repository save`.";
    let mut findings = Vec::new();
    if let Some(damage) = &health.damage {
        let remedy = "Run `steer backup repository check` to see which backups are affected. Then run `steer backup \
                      repository repair`, which removes the damaged data and saves a new backup.";
        findings.push(Finding::error(key, DAMAGED, &damage.message).remedy(remedy));
    }
    if let Some(failure) = &health.failure {
        findings.push(Finding::error(key, FAILED, failure).evidence(&last).remedy(save));
    }
    if !health.gaps.is_empty() {
        let cause = format!("the last backup is incomplete: {}", health.gaps.join("; "));
        findings.push(Finding::error(key, PARTIAL, cause).evidence(&last).remedy(save));
    }
    // Any of the others is the cause of this one.
    if findings.is_empty() && health.overdue_at.is_some() && view.is_older(health.overdue_at, LONG_GRACE) {
        let remedy = "Check that `steer cluster status` shows the repository, and read the leader's log. If the \
             cluster no longer has a repository, delete this ConfigMap.";
        let cause = format!("{last}, and two scheduled backups have been missed");
        findings.push(Finding::error(key, OVERDUE, cause).remedy(remedy).since(health.overdue_at));
    }
    if !health.emptied.is_empty() {
        let remedy = "If its disk is not mounted, mount it. If the files are lost, run `steer backup restore -n NAMESPACE` \
                      (for a claim, add `--claim NAME --replace`). If it is empty on purpose, run `steer backup \
                      repository save --accept-empty`.";
        findings.push(Finding::warning(key, EMPTIED, health.emptied.join("; ")).remedy(remedy));
    }
    findings
}

/// Warns of a claim whose pods have gone on with their former files, since its restore has failed.
pub(super) fn failed_restore(view: &View<'_>, claim: &PersistentVolumeClaim) -> Option<Finding> {
    let mut events = view.events_about("PersistentVolumeClaim", &claim.metadata).into_iter();
    let last = events.find(|event| [RESTORED, RESTORE_SKIPPED, RESTORE_FAILED].contains(&event.reason.as_str()))?;
    let finding = Finding::warning(&claim.key(), RESTORE_FAILED, &last.message);
    let remedy =
        "Fix that problem and retry the restore, or restore another backup. If this claim was only a copy, delete it.";
    (last.reason == RESTORE_FAILED).then(|| finding.remedy(remedy).since(Some(last_seen(last))))
}
