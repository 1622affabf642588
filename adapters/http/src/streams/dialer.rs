//! Opens streams into one pod: through this server, or the one that its node is connected to.

use crate::client::peers::Peers;
use crate::node::request_codec::Open;
use crate::node::stream_link::LinkBuilder;
use crate::service::ApiService;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, StreamInput, StreamRequest, StreamSender, StreamTarget};
use steersman_domain::{Key, Kind, Pod, Str, Uid};
use steersman_driver::api::node_request::NodeRequest;
use steersman_driver::api::streams::{OtherServers, node_of};
use tokio::sync::mpsc;

/// Timeout for another server to accept a link.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// Time in which a pod may react to the last input of a client that has left.
const LAST_INPUT_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// A pod that streams are opened into. A later pod of the same name is another one.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    pub(super) service: ApiService,
    pub(super) node: Str,
    key: Key,
    uid: Uid,
}

impl Dialer {
    /// Creates a dialer for a pod.
    ///
    /// # Errors
    /// If the pod is not scheduled.
    pub(crate) fn new(service: &ApiService, pod: &Pod) -> Result<Self, ApiError> {
        let key = Key::new(Kind::Pod, &pod.metadata.namespace, &pod.metadata.name);
        Ok(Dialer { service: service.clone(), node: node_of(pod)?.clone(), key, uid: pod.metadata.uid.clone() })
    }

    pub(crate) fn pod_name(&self) -> &str {
        &self.key.name
    }

    pub(crate) async fn open(&self, target: StreamTarget) -> Result<PodStream, ApiError> {
        self.service.api().dial(&self.node, &self.request(target)).await
    }

    pub(super) fn request(&self, target: StreamTarget) -> NodeRequest {
        NodeRequest::Pod { key: self.key.clone(), stream: StreamRequest { pod: self.uid.clone(), target } }
    }
}

#[async_trait::async_trait]
impl OtherServers for Peers {
    async fn relay(&self, node: &str, request: &NodeRequest) -> Option<Result<PodStream, ApiError>> {
        let path = format!("/apis/steersman.io/v1/nodes/{node}/podstreams");
        for peer in self.others().await {
            let open = match Open::from_node_request(node, request) {
                Ok(open) => open,
                Err(error) => return Some(Err(error)),
            };
            let (link, body) = LinkBuilder::new();
            let Ok(Ok(body)) = tokio::time::timeout(PEER_TIMEOUT, peer.open_stream(&path, body)).await else {
                continue;
            };
            match link.connect(body).open(open).await {
                Err(ApiError::Unavailable(_)) => {}
                result => return Some(result),
            }
        }
        None
    }
}

/// Sends a client's messages to a pod. Returns shortly after the client has left.
pub(super) async fn send_input(messages: &mut mpsc::Receiver<StreamInput>, input: &mut dyn StreamSender) {
    while let Some(message) = messages.recv().await {
        input.send(message).await;
    }
    // Clients of protocols without half close end their input by leaving.
    input.send(StreamInput::End).await;
    tokio::time::sleep(LAST_INPUT_GRACE_PERIOD).await;
}
