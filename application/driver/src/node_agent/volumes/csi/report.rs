//! Tells the API about the drivers of the node, and about the volumes that must stay attached to it.

use super::{CsiNode, options};
use std::sync::Arc;
use steersman_application::client::{ApiError, Part};
use steersman_application::csi::node::{NODE_IDS, next_csi_node, with_drivers};
use steersman_domain::csi::{Driver, VOLUMES_IN_USE, field, set_field};
use steersman_domain::dynamic::builtin::CSI_NODE;
use steersman_domain::{Key, Kind, Node, Object, Str};

/// Maximum number of writes of one object. Heartbeats and controllers write the Node too.
const MAX_ATTEMPTS: usize = 5;

fn key(node: &CsiNode) -> Key {
    Key::cluster(Kind::Node, &node.core.config.node_name)
}

fn keeps_changing(key: Key) -> ApiError {
    ApiError::Conflict { key, message: "it keeps changing".into() }
}

pub(super) async fn read_node(node: &CsiNode) -> Result<Arc<Node>, ApiError> {
    let stored = node.core.client.get(&key(node)).await?;
    stored.typed::<Node>().cloned().ok_or_else(|| ApiError::NotFound(key(node)))
}

/// Writes a part of the Node, unless `change` leaves it as it is.
async fn update_node(node: &CsiNode, part: Part, change: impl Fn(&Node) -> Node) -> Result<(), ApiError> {
    for _ in 0..MAX_ATTEMPTS {
        let old = read_node(node).await?;
        let new = change(&old);
        if new == *old {
            return Ok(());
        }
        match node.core.client.update(Object::Node(Arc::new(new)), part, &options()).await {
            Err(ApiError::Conflict { .. }) => {}
            result => return result.map(drop),
        }
    }
    Err(keeps_changing(key(node)))
}

/// Brings the volumes in the status of the Node up to date.
pub(super) async fn volumes_in_use(node: &CsiNode) -> Result<(), ApiError> {
    let _only_writer = node.state.reporting.lock().await;
    let in_use = node.state.in_use();
    update_node(node, Part::Status, |old| {
        let mut new = old.clone();
        if field::<Vec<Str>>(&old.status.extra, VOLUMES_IN_USE) != in_use {
            set_field(&mut new.status.extra, VOLUMES_IN_USE, &in_use);
        }
        new
    })
    .await
}

/// Brings the labels and annotations of the Node, and its CSINode, up to date. The annotation is set first and removed
/// last, so a node without it has no CSINode to clean up.
pub(super) async fn drivers(node: &CsiNode, drivers: &[Arc<Driver>]) -> Result<(), ApiError> {
    let object = read_node(node).await?;
    if drivers.is_empty() {
        if !object.metadata.annotations.contains_key(NODE_IDS) {
            return Ok(());
        }
        update_csi_node(node, &object, drivers).await?;
        return update_node(node, Part::Main, |old| with_drivers(old, drivers)).await;
    }
    update_node(node, Part::Main, |old| with_drivers(old, drivers)).await?;
    update_csi_node(node, &object, drivers).await
}

async fn update_csi_node(node: &CsiNode, owner: &Node, drivers: &[Arc<Driver>]) -> Result<(), ApiError> {
    let client = &node.core.client;
    let key = CSI_NODE.key("", &owner.metadata.name);
    for _ in 0..MAX_ATTEMPTS {
        let existing = match client.get(&key).await {
            Ok(stored) => Some(stored.object.clone()),
            Err(ApiError::NotFound(_)) => None,
            Err(error) => return Err(error),
        };
        let Some(next) = next_csi_node(owner, existing.as_ref(), drivers) else { return Ok(()) };
        if existing.is_some() {
            client.update(next, Part::Main, &options()).await?;
        } else {
            client.create(next, &options()).await?;
        }
    }
    Err(keeps_changing(key))
}
