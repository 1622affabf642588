//! The agent's side of streams into its pods. The server requests each on the connection for logs.

use super::RemoteClient;
use crate::node::request_codec::Open;
use crate::node::stream_link::LinkBuilder;
use steersman_driver::api::logs::LogSource;

impl RemoteClient {
    /// Opens the link with an ID, and serves the stream that the server requests on it.
    pub(super) async fn serve_stream(&self, id: u64, source: &dyn LogSource, node: &str) {
        let (link, body) = LinkBuilder::new();
        match self.open_stream(&format!("/apis/steersman.io/v1/nodes/{node}/streams/{id}"), body).await {
            Ok(body) => {
                let open = |request| async move { source.open_stream(node, &request).await };
                link.connect(body).serve(Open::into_node_request, open).await;
            }
            Err(error) => tracing::debug!(%error, "failed to open a stream to the server"),
        }
    }
}
