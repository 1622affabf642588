//! The files of volumes, for backups.

use crate::call::Call;
use crate::service::ApiService;
use crate::streams::channels::V5;
use crate::streams::command::Command;
use crate::streams::dialer::Dialer;
use crate::streams::socket::Upgrade;
use crate::wire::body::Body;
use http::Response;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::ports::{PodStream, StdioOptions, StreamTarget};
use steersman_domain::{Key, Kind, PersistentVolume, Str};
use steersman_driver::api::saves::{FilesCommand, SaveVolumes};
use steersman_driver::api::streams::{VolumeCommand as _, VolumeTransfer};

impl Call<'_> {
    /// Sends the archive of a volume over a WebSocket, like the output and exit code of a command.
    pub(crate) async fn volume_archive(&self, name: &str) -> Result<Response<Body>, Failure> {
        let stdio = StdioOptions { stdout: true, ..StdioOptions::default() };
        self.volume_stream(name, VolumeTransfer::Save.command(), stdio).await
    }

    /// Like [`Self::volume_archive`], for volumes of one node at one moment. Commas separate their names.
    pub(crate) async fn volume_archives(&self, names: &str) -> Result<Response<Body>, Failure> {
        let first = names.split(',').next().unwrap_or_default();
        let request = SaveVolumes::new(names.split(',').map(Str::from).collect());
        let words = vec![SaveVolumes::VERB.to_owned(), serde_json::json!(request).to_string()];
        let stdio = StdioOptions { stdout: true, stderr: true, ..StdioOptions::default() };
        self.volume_stream(first, words, stdio).await
    }

    /// Like [`Self::volume_archives`], for a command in JSON that reads files of a node.
    pub(crate) fn files_of_node(&self, node: &str, command: &str) -> Result<Response<Body>, Failure> {
        self.check_streams_allowed()?;
        if !matches!(serde_json::from_str(command), Ok(FilesCommand::Measure(_) | FilesCommand::Save(_))) {
            return Err(Failure::bad_request("this server does not support the requested volume file command"));
        }
        let words = vec![FilesCommand::VERB.to_owned(), command.to_owned()];
        let stdio = StdioOptions { stdout: true, stderr: true, ..StdioOptions::default() };
        let dialer = Dialer::for_node(self.service, &node.into());
        self.upgrade_to(dialer, words, stdio)
    }

    /// Runs a command on the node of a volume.
    async fn volume_stream(
        &self,
        name: &str,
        words: Vec<String>,
        stdio: StdioOptions,
    ) -> Result<Response<Body>, Failure> {
        self.check_streams_allowed()?;
        let stored = self.api().get(&Key::cluster(Kind::PersistentVolume, name)).await?;
        let volume = stored.typed::<PersistentVolume>().ok_or_else(Failure::no_such_path)?;
        let dialer = Dialer::for_volume(self.service, volume)?;
        self.upgrade_to(dialer, words, stdio)
    }

    fn upgrade_to(&self, dialer: Dialer, words: Vec<String>, stdio: StdioOptions) -> Result<Response<Body>, Failure> {
        let target = StreamTarget::Exec { container: Str::default(), command: words, stdio };
        let command = Command { dialer, target, stdio };
        let upgrade = Upgrade::of(self.headers, self.extensions, self.grant)?;
        let protocol = upgrade.negotiate(&[V5])?;
        Ok(upgrade
            .accept(protocol, self.service.stopping(), move |messages| command.over_websocket(protocol, messages)))
    }
}

/// Opens the stream that restores a volume, through the server that its node is connected to.
#[doc(hidden)]
pub async fn open_volume_restore(service: &ApiService, volume: &PersistentVolume) -> Result<PodStream, ApiError> {
    Dialer::for_volume(service, volume)?.open(VolumeTransfer::Restore.target()).await
}
