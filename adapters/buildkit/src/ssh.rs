//! The SSH agents for `RUN --mount=type=ssh`. Keys stay on this machine, and the build only asks for signatures.

use crate::error::BuildError;
use crate::grpc::{CHUNK_BYTES, Receiver, Sender};
use crate::wire::Data;
use bytes::BytesMut;
use std::collections::BTreeMap;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

const DEFAULT_ID: &str = "default";

#[derive(Default)]
pub(crate) struct Agents {
    sockets: BTreeMap<String, PathBuf>,
    /// The agents that were started for key files, with the directories of their sockets. Dropping them stops them.
    started: Vec<(Child, TempDir)>,
}

impl Agents {
    /// Finds or starts an agent for each ID. Its value is a socket, key files, or empty for the user's agent.
    pub(crate) async fn start(sources: &BTreeMap<String, String>) -> Result<Self, BuildError> {
        let mut agents = Agents::default();
        for (id, source) in sources {
            let socket = if source.is_empty() {
                let socket = std::env::var_os("SSH_AUTH_SOCK").filter(|path| !path.is_empty());
                let remedy = "start one with `eval $(ssh-agent)` and `ssh-add`, or name a key file";
                socket.ok_or_else(|| BuildError::Invalid(format!("ssh {id} needs an SSH agent: {remedy}")))?.into()
            } else if Path::new(source).metadata().is_ok_and(|file| file.file_type().is_socket()) {
                source.into()
            } else {
                agents.start_for_keys(source).await?
            };
            agents.sockets.insert(id.clone(), socket);
        }
        Ok(agents)
    }

    async fn start_for_keys(&mut self, files: &str) -> Result<PathBuf, BuildError> {
        let failed = |error| BuildError::local("cannot run ssh-agent", error);
        let directory = tempfile::tempdir().map_err(failed)?;
        let socket = directory.path().join("agent");
        let mut command = Command::new("ssh-agent");
        command.args(["-D", "-s", "-a"]).arg(&socket).stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut agent = command.spawn().map_err(failed)?;
        // It prints the socket's name once it is listening.
        let output = agent.stdout.as_mut().expect("the command has a pipe");
        BufReader::new(output).read_line(&mut String::new()).await.map_err(failed)?;
        self.started.push((agent, directory));
        let mut command = Command::new("ssh-add");
        command.args(["-q", "--"]).args(files.split(',')).env("SSH_AUTH_SOCK", &socket);
        let added = command.output().await.map_err(|error| BuildError::local("cannot run ssh-add", error))?;
        if !added.status.success() {
            let cause = String::from_utf8_lossy(&added.stderr);
            return Err(BuildError::Invalid(format!("cannot use the SSH key {files}: {}", cause.trim())));
        }
        Ok(socket)
    }

    pub(crate) fn socket(&self, id: &str) -> Result<&Path, BuildError> {
        let id = if id.is_empty() { DEFAULT_ID } else { id };
        let socket = self.sockets.get(id).map(PathBuf::as_path);
        socket.ok_or_else(|| {
            BuildError::Invalid(format!("the build needs the SSH key {id}: add it to the build's `ssh`"))
        })
    }

    /// Relays one of a build step's connections to an agent.
    pub(crate) async fn forward(
        &self,
        id: &str,
        mut receiver: Receiver,
        sender: &mut Sender,
    ) -> Result<(), BuildError> {
        let failed = |error| BuildError::local("cannot reach the SSH agent", error);
        let (mut reader, mut writer) = UnixStream::connect(self.socket(id)?).await.map_err(failed)?.into_split();
        let requests = async {
            while let Some(Data { data }) = receiver.next().await? {
                writer.write_all(&data).await.map_err(failed)?;
            }
            writer.shutdown().await.map_err(failed)
        };
        let responses = async {
            let mut buffer = BytesMut::with_capacity(CHUNK_BYTES);
            while reader.read_buf(&mut buffer).await.map_err(failed)? > 0 {
                sender.send(&Data { data: buffer.split().freeze() }).await?;
            }
            Ok(())
        };
        tokio::try_join!(requests, responses).map(drop)
    }
}
