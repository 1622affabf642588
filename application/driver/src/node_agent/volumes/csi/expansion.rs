//! Grows the file system of a published volume, and reports that in the status of its claim.

use super::error::MountError;
use super::state::Mount;
use super::{CALL_TIMEOUT, CsiNode, options, set_up};
use crate::node_agent::core::EventRecord;
use std::sync::Arc;
use steersman_application::client::{ApiError, Part};
use steersman_application::csi::expansion::{awaits_node, failed, finished, in_progress, is_behind, reported_size};
use steersman_application::csi::{Bound, CsiVolume};
use steersman_domain::csi::{Capability, MountRequest};
use steersman_domain::{Object, PersistentVolumeClaim, Pod, Resource as _};

/// Expands the volume if that is due. `size` is its size on this node so far, and the result is its size afterwards.
pub(super) async fn run(
    node: &CsiNode,
    mount: &Mount,
    pod: &Pod,
    volume: &CsiVolume,
    size: i64,
) -> Result<i64, MountError> {
    let Some(bound) = &volume.bound else { return Ok(size) };
    if awaits_node(&bound.claim, &bound.volume) {
        return expand_claim(node, mount, pod, volume, bound).await.map(|grown| grown.unwrap_or(size));
    }
    if is_behind(&bound.claim, size) && node.driver(&volume.source.driver)?.has(Capability::Expand) {
        let size = reported_size(&bound.claim);
        call_driver(node, mount, pod, volume, size).await?;
        return Ok(size);
    }
    Ok(size)
}

/// Returns the new size; `None`: another pod has seen to the claim.
async fn expand_claim(
    node: &CsiNode,
    mount: &Mount,
    pod: &Pod,
    volume: &CsiVolume,
    bound: &Bound,
) -> Result<Option<i64>, MountError> {
    let claim = read(node, &bound.claim).await?;
    if !awaits_node(&claim, &bound.volume) {
        return Ok(None);
    }
    let size = bound.volume.size();
    write(node, &claim, in_progress(&claim)).await?;
    let result = call_driver(node, mount, pod, volume, size).await;
    let claim = read(node, &claim).await?;
    // Meanwhile another pod may have finished, and the resizer may have begun the next expansion.
    if awaits_node(&claim, &bound.volume) {
        match &result {
            Ok(()) => write(node, &claim, finished(&claim, &bound.volume)).await?,
            Err(MountError::Call { error, .. }) if error.is_final() => {
                write(node, &claim, failed(&claim, error, node.core.clock.now())).await?;
            }
            Err(_) => {}
        }
    }
    result.map(|()| Some(size))
}

async fn call_driver(
    node: &CsiNode,
    mount: &Mount,
    pod: &Pod,
    volume: &CsiVolume,
    size: i64,
) -> Result<(), MountError> {
    let driver = node.driver(&volume.source.driver)?;
    let record = mount.record().ok_or(MountError::Released)?;
    let secrets = set_up::secrets(node, volume.source.expand_secret.as_ref()).await?;
    let request = MountRequest { secrets, ..volume.request(pod, &driver) };
    let _only_call = mount.volume.is_staged.lock().await;
    let result = node.call(CALL_TIMEOUT, node.state.port.expand(&driver, &record, &request, size)).await;
    result.map_err(|error| MountError::Call { call: "NodeExpandVolume", error })?;
    let message = format!("MountVolume.NodeExpandVolume succeeded for volume \"{}\"", volume.name);
    node.record_event(&mount.pod, EventRecord::normal("FileSystemResizeSuccessful", "", message));
    Ok(())
}

async fn read(node: &CsiNode, claim: &PersistentVolumeClaim) -> Result<Arc<PersistentVolumeClaim>, ApiError> {
    let stored = node.core.client.get(&claim.key()).await?;
    let same = stored.typed::<PersistentVolumeClaim>().filter(|now| now.metadata.uid == claim.metadata.uid);
    same.cloned().ok_or_else(|| ApiError::NotFound(claim.key()))
}

async fn write(node: &CsiNode, old: &PersistentVolumeClaim, new: PersistentVolumeClaim) -> Result<(), ApiError> {
    if new != *old {
        node.core.client.update(Object::PersistentVolumeClaim(Arc::new(new)), Part::Status, &options()).await?;
    }
    Ok(())
}
