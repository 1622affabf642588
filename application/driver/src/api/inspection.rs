//! Asks a pod's node to inspect it, through whichever server the node is connected to.

use crate::api::Api;
use crate::api::node_request::{InspectCommand, NodeRequest};
use crate::api::streams::node_of;
use crate::replies;
use std::time::Duration;
use steersman_domain::Pod;
use steersman_domain::inspection::{Inspection, Query};

/// The size of a reply: enough for all names of all paths.
const MAX_REPLY_BYTES: usize = 4 << 20;
/// The wait for a node, which may be gone, or have a file system that hangs.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Api {
    /// Inspects a pod on its node. Returns `None` if the node does not answer.
    #[doc(hidden)]
    pub async fn inspect(&self, pod: &Pod, query: Query) -> Option<Inspection> {
        let node = node_of(pod).ok()?;
        let request = NodeRequest::Inspect(InspectCommand { pod: pod.metadata.uid.clone(), query });
        let read = async {
            let stream = self.dial(node, &request).await.ok()?;
            replies::decode::<Option<Inspection>>(stream, MAX_REPLY_BYTES).await.ok()?
        };
        tokio::select! {
            biased;
            inspection = read => inspection,
            () = self.clock().sleep(TIMEOUT) => None,
        }
    }
}
