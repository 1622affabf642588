//! Undoes the calls that the record of a volume names. It needs neither the API nor free space.

use super::error::MountError;
use super::state::Mount;
use super::{CALL_TIMEOUT, CsiNode};
use steersman_domain::csi::Publication;

/// Takes the volume from its pod. The stored record stays as it is, since a later agent may repeat the call.
pub(super) async fn unpublish(node: &CsiNode, mount: &Mount) -> Result<(), MountError> {
    let Some(record) = mount.record().filter(|record| record.may_be_published) else { return Ok(()) };
    let driver = node.driver(&record.driver)?;
    let _only_call = mount.volume.is_staged.lock().await;
    let result = node.call(CALL_TIMEOUT, node.state.port.unpublish(&driver, &record)).await;
    result.map_err(|error| MountError::Call { call: "NodeUnpublishVolume", error })?;
    mount.set_record(Some(Publication { may_be_published: false, ..record }));
    Ok(())
}

/// Unstages the volume unless another pod needs it, and removes the record.
pub(super) async fn unstage(node: &CsiNode, mount: &Mount) -> Result<(), MountError> {
    let Some(record) = mount.record() else { return Ok(()) };
    // The lock also covers the removal of the record, so that two pods cannot leave the unstaging to each other.
    let mut is_staged = mount.volume.is_staged.lock().await;
    if record.may_be_staged && !node.state.is_staged_for_others(&record) {
        let driver = node.driver(&record.driver)?;
        // After a failure the volume may be in either state.
        *is_staged = false;
        let result = node.call(CALL_TIMEOUT, node.state.port.unstage(&driver, &record)).await;
        result.map_err(|error| MountError::Call { call: "NodeUnstageVolume", error })?;
    }
    node.call(CALL_TIMEOUT, node.state.port.forget(&record)).await.map_err(MountError::Record)?;
    mount.set_record(None);
    Ok(())
}
