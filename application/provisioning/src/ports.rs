//! The traits through which this crate reaches the machines and the user's computer.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use steersman_projects::{ApiClient, Environment, Result};

/// A script's standard input. Secrets go here, because other users of a machine can read command lines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Input {
    #[default]
    None,
    Text(String),
    /// A local file, compressed with gzip.
    CompressedFile(PathBuf),
}

/// A root shell on one machine.
#[async_trait::async_trait]
pub trait Shell: Send + Sync {
    /// Returns the hostname or address that the destination stands for.
    fn hostname(&self) -> &str;

    /// Runs a POSIX shell script, and returns its standard output. An error includes its standard error.
    async fn run(&self, script: &str, input: &Input) -> Result<String>;
}

/// The running `steer`.
#[derive(Clone, Debug)]
pub struct Program {
    pub path: PathBuf,
    pub version: String,
    /// As `uname -m` prints it.
    pub architecture: String,
}

/// How commands reach an API that is not exposed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tunnel {
    /// The SSH destinations to try, in order.
    pub destinations: Vec<String>,
    /// The API's address, as seen from those machines.
    pub address: SocketAddr,
}

/// The computer on which the command runs.
#[async_trait::async_trait]
pub trait Workstation: Send + Sync {
    /// Logs in to a machine, and becomes root there. The error is `NotFound` only if no machine answers at all.
    async fn connect(&self, destination: &str) -> Result<Box<dyn Shell>>;

    /// Opens and closes a TCP connection.
    async fn probe(&self, address: SocketAddr) -> io::Result<()>;

    fn program(&self) -> &Program;

    /// Returns the SHA-256 checksum of the running `steer`, in hex.
    async fn program_checksum(&self) -> Result<String>;

    /// Returns the user's login name.
    fn user(&self) -> String;

    /// Adds or updates an environment in the project's file.
    fn save_environment(&self, environment: &Environment) -> Result<()>;

    /// Stores credentials that use a tunnel, if they work and belong to an administrator. Without a `kubeconfig`, it
    /// updates the stored ones.
    async fn save_credentials(
        &self,
        environment: &Environment,
        kubeconfig: Option<&str>,
        tunnel: &Tunnel,
    ) -> Result<()>;

    /// Returns a client with the stored credentials.
    fn api(&self, environment: &Environment) -> Result<ApiClient>;

    /// Returns where the environment's recovery file belongs.
    fn recovery_path(&self, environment: &Environment) -> Result<PathBuf>;

    /// Durably writes the recovery file. With `keeps_old`, an existing one is renamed instead of replaced.
    fn save_recovery_file(&self, environment: &Environment, content: &str, keeps_old: bool) -> Result<()>;
}
