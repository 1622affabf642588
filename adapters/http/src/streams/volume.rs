//! The files of volumes, for backups.

use crate::call::Call;
use crate::service::ApiService;
use crate::streams::channels::V5;
use crate::streams::command::Command;
use crate::streams::socket::Upgrade;
use crate::wire::body::Body;
use http::Response;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::ports::{PodStream, StdioOptions};
use steersman_domain::{Key, Kind, PersistentVolume, Str};
use steersman_driver::api::node_request::{NodeRequest, VolumeId};
use steersman_driver::api::saves::{FilesCommand, SaveVolumes};

impl Call<'_> {
    /// Sends the archive of a volume over a WebSocket, like the output and exit code of a command.
    pub(crate) async fn volume_archive(&self, name: &str) -> Result<Response<Body>, Failure> {
        self.volume_stream(name, NodeRequest::SaveVolume).await
    }

    /// Like [`Self::volume_archive`], for volumes of one node at one moment. Commas separate their names.
    pub(crate) async fn volume_archives(&self, names: &str) -> Result<Response<Body>, Failure> {
        let first = names.split(',').next().unwrap_or_default();
        let request = SaveVolumes::new(names.split(',').map(Str::from).collect());
        self.volume_stream(first, |volume| NodeRequest::SaveVolumes(volume, request)).await
    }

    /// Like [`Self::volume_archives`], for a command in JSON that reads files of a node.
    pub(crate) fn files_of_node(&self, node: &str, command: &str) -> Result<Response<Body>, Failure> {
        self.check_streams_allowed()?;
        let Ok(command @ (FilesCommand::Measure(_) | FilesCommand::Save(_))) = serde_json::from_str(command) else {
            return Err(Failure::bad_request("this server does not support the requested volume file command"));
        };
        self.upgrade_to(node.into(), NodeRequest::Files(command))
    }

    /// Sends a request to a volume's node.
    async fn volume_stream(
        &self,
        name: &str,
        request: impl FnOnce(VolumeId) -> NodeRequest,
    ) -> Result<Response<Body>, Failure> {
        self.check_streams_allowed()?;
        let stored = self.api().get(&Key::cluster(Kind::PersistentVolume, name)).await?;
        let volume: &PersistentVolume = stored.typed::<PersistentVolume>().ok_or_else(Failure::no_such_path)?;
        self.upgrade_to(node_of(volume)?.clone(), request(volume.into()))
    }

    fn upgrade_to(&self, node: Str, request: NodeRequest) -> Result<Response<Body>, Failure> {
        let stdio = StdioOptions { stdout: true, stderr: true, ..StdioOptions::default() };
        let command = Command { service: self.service.clone(), node, request, stdio };
        let upgrade = Upgrade::of(self.headers, self.extensions, self.grant)?;
        let protocol = upgrade.negotiate(&[V5])?;
        Ok(upgrade
            .accept(protocol, self.service.stopping(), move |messages| command.over_websocket(protocol, messages)))
    }
}

/// Opens the stream that restores a volume, through the server that its node is connected to.
#[doc(hidden)]
pub async fn open_volume_restore(service: &ApiService, volume: &PersistentVolume) -> Result<PodStream, ApiError> {
    service.api().dial(node_of(volume)?, &NodeRequest::RestoreVolume(volume.into())).await
}

fn node_of(volume: &PersistentVolume) -> Result<&Str, ApiError> {
    let foreign = || ApiError::BadRequest(format!("volume {} was not provisioned by a node", volume.metadata.name));
    volume.made_by().ok_or_else(foreign)
}
