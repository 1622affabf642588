//! Asks nodes whether files are lost, so that a backup may take their place.

use super::StepError;
use crate::backups::nodes::{Source as _, VolumeRequest};
use crate::backups::server::Server;
use steersman_application::backups::restore::locate::Answer;
use steersman_domain::backups::{Place, PlaceState, StandbyMoment};
use steersman_domain::ports::RuntimeError;
use steersman_domain::volume_copies::{Copies, RESTORING};
use steersman_domain::{Node, PersistentVolume, Str, VOLUMES_DIRECTORY};

/// Returns whether a node has files at a place.
pub(super) async fn has_files(
    server: &Server,
    node: &str,
    place: &Place,
    volume: &PersistentVolume,
) -> Result<bool, StepError> {
    if let Some(state) = server.look(node, place.clone()).await? {
        return Ok(state.has_files);
    }
    if matches!(place, Place::Host(_)) {
        return Err(RuntimeError::Refused(format!("node {node} is too old for bind mounts: update steer there")).into());
    }
    // A node of an earlier release shows a directory only by sending it, which it refuses during a restore.
    if volume.metadata.annotations.contains_key(RESTORING) {
        return Ok(false);
    }
    let Some(mut archive) = server.request(volume, &VolumeRequest::Single).await? else { return Ok(true) };
    match archive.output.next().await {
        Ok(_) => Ok(true),
        Err(error) if error.to_string().contains("No such file or directory") => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns what each node that can have volumes has of this one.
pub(super) async fn ask_all(server: &Server, volume: &PersistentVolume) -> Result<Vec<Answer>, StepError> {
    let place = Place::Volume(volume.metadata.name.clone());
    let mut answers = Vec::new();
    for node in server.all::<Node>(None).await? {
        let name = &node.metadata.name;
        if !node.metadata.annotations.contains_key(VOLUMES_DIRECTORY) {
            continue;
        }
        let state = match server.look(name, place.clone()).await {
            Ok(None) => Some(of_earlier_release(server, name, &place, volume).await?),
            state => state.ok().flatten(),
        };
        answers.push(Answer { node, state });
    }
    Ok(answers)
}

/// Derives the state on a node of an earlier release, which does not report it. If the record has a standby on that
/// node, the standby counts as current.
async fn of_earlier_release(
    server: &Server,
    node: &Str,
    place: &Place,
    volume: &PersistentVolume,
) -> Result<PlaceState, StepError> {
    let Copies { standby, generation, .. } = Copies::of(volume).unwrap_or_default();
    let standby = standby.filter(|standby| standby.node == *node && standby.taken_at.is_some());
    Ok(PlaceState {
        has_files: volume.made_by() == Some(node) && has_files(server, node, place, volume).await?,
        generation: 0,
        standby: standby.map(|_| StandbyMoment { generation, taken_at: server.clock.now() }),
    })
}
