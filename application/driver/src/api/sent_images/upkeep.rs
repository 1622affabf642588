//! The leader's periodic maintenance of uploaded images. It removes unused images and copies the rest to any trusted
//! node that lacks them, such as the node of a server that joined later or was down.

use super::NamespaceImages;
use super::command::Reply;
use super::inventory::ImageInventory;
use crate::api::Api;
use crate::api::node_request::SentCommand;
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _};
use steersman_application::image_sharing::sent::GRACE;
use steersman_application::releases::preview_namespace;
use steersman_domain::ports::Task;
use steersman_domain::{Key, Kind, Node, Str};

/// The interval between rounds. Each round opens a stream to every trusted node and to some other nodes.
const INTERVAL: Duration = Duration::from_secs(60);

/// Returns the task, which runs until it is dropped.
pub fn keep_up(api: Arc<Api>) -> Task {
    Box::pin(async move {
        for round in 0.. {
            api.clock.sleep(INTERVAL).await;
            let Ok(suppliers) = api.suppliers().await else { continue };
            let nodes = suppliers.to_visit(round);
            for namespace in namespaces_on(&api, &nodes).await {
                let images = NamespaceImages::new(Arc::clone(&api), &namespace);
                if let Err(error) = visit(&images, &nodes).await {
                    tracing::warn!(%error, %namespace, "failed to maintain a namespace's uploaded images");
                }
            }
        }
    })
}

pub(super) async fn namespaces_on(api: &Api, nodes: &[Arc<Node>]) -> BTreeSet<Str> {
    let command = SentCommand::Namespaces;
    let mut asking = Vec::new();
    for node in nodes {
        asking.push(command.run::<BTreeSet<Str>>(api, &node.metadata.name));
    }
    join_all(asking).await.into_iter().flatten().flatten().collect()
}

async fn visit(images: &NamespaceImages, nodes: &[Arc<Node>]) -> Reply<()> {
    let mut inventory = ImageInventory::query(&images.api, &images.namespace, nodes).await;
    images.remove_unused(&mut inventory, if is_deleted_preview(images).await { Duration::ZERO } else { GRACE }).await?;
    let quota = images.quota().await?;
    let mut errors = Vec::new();
    for (source, image) in inventory.latest().into_values() {
        errors.extend(inventory.replicate(source, image, quota).await);
    }
    errors.pop().map_or(Ok(()), Err)
}

/// Returns whether the namespace was a preview's and is gone. Its images would otherwise count towards no quota for the
/// rest of their grace period. Unlike other namespaces, a preview's exists before anything is uploaded to it.
async fn is_deleted_preview(images: &NamespaceImages) -> bool {
    let key = Key::cluster(Kind::Namespace, &images.namespace);
    images.namespace.contains(&preview_namespace("", ""))
        && matches!(images.api.get(&key).await, Err(ApiError::NotFound(_)))
}
