//! Streams a node's files to a client that makes a backup.

use crate::call::Call;
use crate::streams::channels::V5;
use crate::streams::command::Command;
use crate::streams::socket::Upgrade;
use crate::wire::body::Body;
use http::Response;
use steersman_apiserver::status::Failure;
use steersman_domain::ports::StdioOptions;
use steersman_driver::api::node_request::NodeRequest;
use steersman_driver::api::saves::FilesCommand;

impl Call<'_> {
    /// Runs a read-only [`FilesCommand`] on a node, and sends its output and exit code over a WebSocket, as for `exec`.
    pub(crate) fn files_of_node(&self, node: &str, command: &str) -> Result<Response<Body>, Failure> {
        self.check_streams_allowed()?;
        let Ok(command @ (FilesCommand::Measure(_) | FilesCommand::Save(_))) = serde_json::from_str(command) else {
            return Err(Failure::bad_request("this server does not support the requested volume file command"));
        };
        let request = NodeRequest::Files(command);
        let stdio = StdioOptions { stdout: true, stderr: true, ..StdioOptions::default() };
        let command = Command { service: self.service.clone(), node: node.into(), request, stdio };
        let upgrade = Upgrade::of(self.headers, self.extensions, self.grant)?;
        let protocol = upgrade.negotiate(&[V5])?;
        Ok(upgrade
            .accept(protocol, self.service.stopping(), move |messages| command.over_websocket(protocol, messages)))
    }
}
