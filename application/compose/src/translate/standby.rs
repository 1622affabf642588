//! A volume's `x-steersman` keys, which give it a standby on another node.

use super::Object;
use super::other_keys::EXTENSION;
use super::report::Report;
use crate::model::Volume;
use serde::Deserialize;
use std::collections::BTreeMap;
use steersman_domain::PodSpec;
use steersman_domain::volume_settings::{InvalidSetting, Setting, VolumeSettings};

const EXAMPLE: &str = "write `x-steersman: {standby: 10s, on_node_loss: promote}`";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a mapping")]
struct Written {
    standby: Option<String>,
    on_node_loss: Option<String>,
    max_loss: Option<String>,
    max_pause: Option<String>,
}

#[derive(Debug, thiserror::Error)]
enum Invalid {
    #[error("{0}: {EXAMPLE}")]
    Form(#[from] serde_json::Error),
    #[error("{0} {1}")]
    Value(&'static str, InvalidSetting),
    #[error("{0} has no effect without standby: {EXAMPLE}")]
    NoStandby(&'static str),
}

/// Returns the claim's annotations.
fn annotations(extension: &serde_json::Value) -> Result<Vec<(&'static str, String)>, Invalid> {
    let Written { standby, on_node_loss, max_loss, max_pause } = Written::deserialize(extension)?;
    let has_standby = standby.is_some();
    let mut annotations = Vec::new();
    for (key, setting, value) in [
        ("standby", Setting::Standby, standby),
        ("on_node_loss", Setting::OnNodeLoss, on_node_loss),
        ("max_loss", Setting::MaxLoss, max_loss),
        ("max_pause", Setting::MaxPause, max_pause),
    ] {
        let Some(value) = value else { continue };
        // Backups pause the pods too.
        if !has_standby && setting != Setting::MaxPause {
            return Err(Invalid::NoStandby(key));
        }
        VolumeSettings::default().with(setting, &value).map_err(|error| Invalid::Value(key, error))?;
        annotations.push((setting.annotation(), value));
    }
    Ok(annotations)
}

/// Applies a volume's keys to its claim. Without a claim of its own, the volume cannot have them.
pub(super) fn apply(volume: &Volume, claim: Option<&mut Object>, report: &mut Report) {
    let Some(extension) = volume.extensions.get(EXTENSION) else { return };
    let Some(claim) = claim else {
        let reason = "only a volume without `external` and `driver_opts` can have a standby: remove the key";
        return report.refuse(&extension.place, format!("{EXTENSION}: {reason}"));
    };
    match annotations(&extension.value) {
        Ok(annotations) => annotations.iter().for_each(|(name, value)| claim.annotate(name, value)),
        Err(invalid) => report.refuse(&extension.place, format!("{EXTENSION}: {invalid}")),
    }
}

/// Warns about each service that has a standby for one volume, but is tied to its node by something else.
pub(super) fn warn_of_pinned_services(objects: &[Object], report: &mut Report) {
    let claims = objects.iter().filter(|object| object.kind() == "PersistentVolumeClaim");
    let has_standby: BTreeMap<&str, bool> = claims.map(|claim| (claim.name(), asks_for_standby(claim))).collect();
    if !has_standby.values().any(|has| *has) {
        return;
    }
    for workload in objects.iter().filter(|object| object.is_workload() && object.kind() != "Job") {
        let spec = &workload.manifest["spec"];
        let Ok(pod) = PodSpec::deserialize(&spec["template"]["spec"]) else { continue };
        let mounted = Vec::from_iter(pod.volumes.iter().filter_map(|volume| volume.claim_of("")));
        let find = |wanted: bool| mounted.iter().find(|claim| has_standby.get(claim.as_str()) == Some(&wanted));
        let Some(protected) = find(true) else { continue };
        let obstacle = if let Some(claim) = find(false) {
            format!("its volume {claim} has none: give that volume a name and a standby too")
        } else if spec["volumeClaimTemplates"].as_array().is_some_and(|claims| !claims.is_empty()) {
            "it also has an anonymous volume: give that volume a name and a standby too".to_owned()
        } else if pod.node_selector.contains_key("kubernetes.io/hostname") {
            "a bind mount or a device ties it to this machine: use `configs`, or put the files in the image".to_owned()
        } else {
            continue;
        };
        let service = workload.name();
        report.warn(
            &workload.place,
            format!("{service} cannot fail over to the standby of {protected}, because {obstacle}"),
        );
    }
}

fn asks_for_standby(claim: &Object) -> bool {
    claim.manifest["metadata"]["annotations"][Setting::Standby.annotation()]
        .as_str()
        .is_some_and(|value| value != "off")
}
