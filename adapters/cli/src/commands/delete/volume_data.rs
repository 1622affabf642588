//! Asks for confirmation before the deletion of a namespace destroys the data in its volumes.

use crate::client::{Api, ApiRequest, has_status};
use crate::out;
use anyhow::{Context as _, bail, ensure};
use steersman_application::claims::last_backup::LastBackup;
use steersman_domain::{PersistentVolume, PersistentVolumeClaim};
use steersman_projects::typed;

const CONTINUE: &str = "to keep a copy, run `steer backup repository save` first. Without a repository, run `steer \
                        backup save`, whose backups restore only the whole cluster. To delete the data, add \
                        --delete-volumes";

/// Asks about each namespace whose deletion would destroy volume data. It asks even if there is a backup, because
/// backups expire and lack the latest writes.
///
/// # Errors
/// If the user does not confirm, or nobody can answer.
pub(super) async fn confirm(api: &Api, namespaces: &[&str]) -> anyhow::Result<()> {
    for namespace in namespaces {
        let claims = claims_at_risk(api, namespace).await.with_context(|| {
            format!("nothing was deleted, because the volumes in namespace {namespace} cannot be checked: {CONTINUE}")
        })?;
        if claims.is_empty() {
            continue;
        }
        let warning = format!("deleting namespace {namespace} destroys the data in {}", claims.join(", "));
        let Some(answer) = api.host.output.ask(&format!("Warning: {warning}.\nType {namespace} to continue: ")) else {
            bail!("{warning}. Nothing was deleted: {CONTINUE}");
        };
        ensure!(answer == *namespace, "nothing was deleted, because the answer was not {namespace}");
    }
    Ok(())
}

/// Describes the claims whose data would be deleted along with a namespace.
async fn claims_at_risk(api: &Api, namespace: &str) -> anyhow::Result<Vec<String>> {
    let mut at_risk = Vec::new();
    for claim in api.list(&ApiRequest::get(format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims"))).await? {
        let claim = typed::resource::<PersistentVolumeClaim>(&claim);
        if !has_lasting_data(&claim) {
            continue;
        }
        let name = &claim.metadata.name;
        match api.find(ApiRequest::get(format!("/api/v1/persistentvolumes/{}", claim.spec.volume_name))).await {
            Ok(None) => {}
            Ok(Some(volume)) => at_risk.extend(describe(name, &typed::resource(&volume), out::now())),
            // A user with a role in one namespace cannot read volumes.
            Err(error) if has_status(&error, 403) => at_risk.push(format!("claim {name}")),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(at_risk)
}

/// Returns false for a claim that is unbound, is already being deleted, or lasts only as long as its pod.
fn has_lasting_data(claim: &PersistentVolumeClaim) -> bool {
    let is_ephemeral = claim.metadata.controller().is_some_and(|owner| owner.kind == "Pod");
    !claim.spec.volume_name.is_empty() && !claim.metadata.is_deleting() && !is_ephemeral
}

/// Describes a claim and its last backup. Returns `None` if its volume outlives it.
fn describe(claim: &str, volume: &PersistentVolume, now: i64) -> Option<String> {
    if volume.spec.reclaim_policy == "Retain" {
        return None;
    }
    Some(match LastBackup::of(volume) {
        Some(backup) => format!("claim {claim} (last backed up {} ago)", out::duration(now - backup.time.secs())),
        None => format!("claim {claim} (never backed up)"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use steersman_application::claims::last_backup::{BackupPlace, LAST_BACKUP};
    use steersman_domain::Time;

    #[test]
    fn only_bound_claims_that_outlive_their_pods_hold_data() {
        let has_data = |metadata: Value, volume: &str| {
            has_lasting_data(&typed::resource(&json!({"metadata": metadata, "spec": {"volumeName": volume}})))
        };
        let owned_by =
            |kind| json!({"ownerReferences": [{"kind": kind, "name": "db", "uid": "1", "controller": true}]});
        assert!(has_data(json!({}), "v") && has_data(owned_by("StatefulSet"), "v"));
        assert!(!has_data(json!({}), "") && !has_data(owned_by("Pod"), "v"));
        assert!(!has_data(json!({"deletionTimestamp": "2026-01-01T00:00:00Z"}), "v"));
    }

    #[test]
    fn a_volume_is_described_with_its_last_backup_unless_it_is_retained() {
        let described = |policy: &str, annotations: Value| {
            let volume =
                json!({"metadata": {"annotations": annotations}, "spec": {"persistentVolumeReclaimPolicy": policy}});
            describe("data", &typed::resource(&volume), 90)
        };
        let backup = LastBackup::new(Time::from_secs(60), BackupPlace::Repository("scheduled".into())).to_annotation();
        assert_eq!(described("Retain", json!({})), None);
        assert_eq!(described("Delete", json!({})).as_deref(), Some("claim data (never backed up)"));
        let saved = described("Delete", json!({LAST_BACKUP: backup}));
        assert_eq!(saved.as_deref(), Some("claim data (last backed up 30s ago)"));
    }
}
