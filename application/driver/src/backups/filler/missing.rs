//! Asks nodes whether a volume's files are lost, in which case a backup may replace them.

use super::StepError;
use crate::backups::server::Server;
use steersman_application::backups::restore::locate::Answer;
use steersman_domain::backups::Place;
use steersman_domain::{Node, PersistentVolume, VOLUMES_DIRECTORY};

/// Asks every node that can hold volumes what it has of this one.
pub(super) async fn ask_all(server: &Server, volume: &PersistentVolume) -> Result<Vec<Answer>, StepError> {
    let place = Place::Volume(volume.metadata.name.clone());
    let mut answers = Vec::new();
    for node in server.all::<Node>(None).await? {
        if node.metadata.annotations.contains_key(VOLUMES_DIRECTORY) {
            let state = server.look(&node.metadata.name, place.clone()).await.ok();
            answers.push(Answer { node, state });
        }
    }
    Ok(answers)
}
