//! Implements the provisioning ports for this computer, and stores the user's credentials for an environment.

use crate::client::{Api, ApiClient, ApiRequest, ClientFlags, SshTunnel};
use crate::environments::{self, credentials_path};
use crate::errors::tool_error;
use crate::ssh::RootShell;
use crate::{host, out};
use anyhow::Context as _;
use sha2::{Digest as _, Sha256};
use std::fs::{DirBuilder, File};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman_files::{Durability, Replacement};
use steersman_projects::{Environment, Error, Result};
use steersman_provisioning::ports::{Program, Shell, Tunnel, Workstation};
use tokio::net::TcpStream;

/// Enough for three attempts to send the first packet.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct ThisComputer(Program);

impl ThisComputer {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let path = std::env::current_exe().context("cannot find the path of this program")?;
        let architecture = match std::env::consts::OS {
            "linux" => std::env::consts::ARCH.to_owned(),
            system => format!("{system} on {}", std::env::consts::ARCH),
        };
        Ok(ThisComputer(Program { path, version: env!("CARGO_PKG_VERSION").to_owned(), architecture }))
    }
}

fn write_private(path: &Path, content: &[u8], durability: Durability) -> anyhow::Result<()> {
    let directory = path.parent().unwrap_or(path);
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    let written = created.and_then(|()| Replacement::new(path, durability).write(content));
    written.with_context(|| format!("cannot write to {}", directory.display()))
}

/// Stores a kubeconfig in the user's configuration directory. Earlier credentials stay unless it can list `resources`.
pub(crate) async fn store_credentials(
    environment: &Environment,
    kubeconfig: &[u8],
    resources: &str,
) -> anyhow::Result<PathBuf> {
    let path = credentials_path(environment)?;
    let trial = path.with_extension("trial");
    write_private(&trial, kubeconfig, Durability::Content)?;
    let works = async {
        let api = Api::new(&ClientFlags::of_file(&trial))
            .context("if it refers to other files, embed them with `kubectl config view --flatten --minify`")?;
        anyhow::Ok(api.json(ApiRequest::get(resources).query("limit", "1")).await?)
    };
    if let Err(error) = works.await {
        let _overwritten_by_the_next_attempt = std::fs::remove_file(&trial);
        return Err(error);
    }
    std::fs::rename(&trial, &path).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

async fn store_tunnelled(environment: &Environment, kubeconfig: Option<&str>, tunnel: &Tunnel) -> anyhow::Result<()> {
    let stored = || host::read_text(&credentials_path(environment)?);
    let text = kubeconfig.map_or_else(stored, |text| Ok(text.to_owned()))?;
    let tunnel = SshTunnel { destinations: tunnel.destinations.clone(), address: tunnel.address };
    // Only administrators can read the namespace of the grants.
    let resources = "/api/v1/namespaces/steersman-access/secrets";
    store_credentials(environment, tunnel.add_to(&text, &environment.server)?.as_bytes(), resources).await.map(drop)
}

#[async_trait::async_trait]
impl Workstation for ThisComputer {
    async fn connect(&self, destination: &str) -> Result<Box<dyn Shell>> {
        Ok(Box::new(RootShell::connect(destination).await.map_err(tool_error)?))
    }

    async fn probe(&self, address: SocketAddr) -> io::Result<()> {
        tokio::time::timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await?.map(drop)
    }

    fn program(&self) -> &Program {
        &self.0
    }

    async fn program_checksum(&self) -> Result<String> {
        let mut hasher = Sha256::new();
        io::copy(&mut File::open(&self.0.path)?, &mut hasher)?;
        Ok(hex::encode(hasher.finalize()))
    }

    fn user(&self) -> String {
        std::env::var("USER").unwrap_or_default()
    }

    fn save_environment(&self, environment: &Environment) -> Result<()> {
        environments::save(environment).map_err(tool_error)
    }

    async fn save_credentials(
        &self,
        environment: &Environment,
        kubeconfig: Option<&str>,
        tunnel: &Tunnel,
    ) -> Result<()> {
        store_tunnelled(environment, kubeconfig, tunnel).await.map_err(tool_error)
    }

    fn api(&self, environment: &Environment) -> Result<ApiClient> {
        let flags = ClientFlags { environment: Some(environment.clone()), ..ClientFlags::default() };
        let api = Api::new(&flags).map_err(tool_error)?;
        Ok(ApiClient::clone(&api))
    }

    fn recovery_path(&self, environment: &Environment) -> Result<PathBuf> {
        environments::recovery_path(environment).map_err(tool_error)
    }

    fn save_recovery_file(&self, environment: &Environment, content: &str, keeps_old: bool) -> Result<()> {
        let path = self.recovery_path(environment)?;
        if keeps_old && path.exists() {
            let aside = path.with_extension(format!("{}.toml", out::now()));
            let failed = |error| Error::Io(error).context(format!("cannot rename {}", path.display()));
            std::fs::rename(&path, &aside).map_err(failed)?;
            out::eprintln(format!("note: an earlier recovery file with another key is kept as {}", aside.display()));
        }
        write_private(&path, content.as_bytes(), Durability::Full).map_err(tool_error)
    }
}
