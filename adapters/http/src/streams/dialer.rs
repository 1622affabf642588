//! Opens streams into one pod: through this server, or the one that its node is connected to.

use crate::client::peers::Peers;
use crate::node::stream_link::LinkBuilder;
use crate::service::ApiService;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::ports::{PodStream, StreamInput, StreamRequest, StreamSender, StreamTarget};
use steersman_domain::{Key, Kind, PersistentVolume, Pod, Str, Uid};
use steersman_driver::api::streams::{OtherServers, node_of};
use tokio::sync::mpsc;

/// Timeout for another server to accept a link.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// Time in which a pod may react to the last input of a client that has left.
const LAST_INPUT_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// A pod that streams are opened into. A later pod of the same name is another one.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    service: ApiService,
    node: Str,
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

    /// Creates a dialer for the files of a volume.
    ///
    /// # Errors
    /// If no node has provisioned it.
    pub(crate) fn for_volume(service: &ApiService, volume: &PersistentVolume) -> Result<Self, ApiError> {
        let key = Key::cluster(Kind::PersistentVolume, &volume.metadata.name);
        let foreign = || ApiError::BadRequest(format!("volume {} was not provisioned by a node", key.name));
        let node = volume.made_by().ok_or_else(foreign)?.clone();
        Ok(Dialer { service: service.clone(), node, key, uid: volume.metadata.uid.clone() })
    }

    /// Creates a dialer for the trials of a node.
    pub(crate) fn for_node(service: &ApiService, node: &Str) -> Self {
        Dialer {
            service: service.clone(),
            node: node.clone(),
            key: Key::cluster(Kind::Node, node),
            uid: Uid::default(),
        }
    }

    pub(crate) fn pod_name(&self) -> &str {
        &self.key.name
    }

    /// Returns when the server begins to stop.
    pub(crate) async fn server_stops(&self) {
        let _stopped = self.service.stopping().wait_for(|stop| *stop).await.is_ok();
    }

    pub(crate) async fn open(&self, target: StreamTarget) -> Result<PodStream, ApiError> {
        let request = StreamRequest { pod: self.uid.clone(), target };
        self.service.api().dial(&self.node, &self.key, &request).await
    }
}

#[async_trait::async_trait]
impl OtherServers for Peers {
    async fn relay(&self, node: &str, key: &Key, request: &StreamRequest) -> Option<Result<PodStream, ApiError>> {
        let path = format!("/apis/steersman.io/v1/nodes/{node}/podstreams");
        for peer in self.others().await {
            let (link, body) = LinkBuilder::new();
            let Ok(Ok(body)) = tokio::time::timeout(PEER_TIMEOUT, peer.open_stream(&path, body)).await else {
                continue;
            };
            match link.connect(body).open(key, request).await {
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
