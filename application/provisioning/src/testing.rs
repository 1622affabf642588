//! Machines and a cluster that only answer questions, for testing plans.

use crate::facts::SURVEY;
use crate::machine::Target;
use crate::ports::{Input, Program, Shell, Tunnel, Workstation};
use crate::run::Provisioner;
use bytes::Bytes;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use steersman_domain::testing::ManualClock;
use steersman_projects::api::ApiRequest;
use steersman_projects::memory::{MemoryOutput, MemoryWorkspace};
use steersman_projects::ports::{ByteStream, Transport};
use steersman_projects::{ApiClient, Environment, Error, Host, Result};

/// A machine that answers, but does not let the user become root.
pub(crate) const LOCKED: &str = "locked";

pub(crate) const EMPTY: &str = "system=Linux\narchitecture=x86_64\nhostname=Debian\nstate=systemd
program=ip\nprogram=ss\nprogram=gzip\nprogram=bash\nprogram=apt-get\n---\n";
pub(crate) const SERVER: &str = "system=Linux\narchitecture=x86_64\nhostname=debian\nstate=systemd
program=ip\nprogram=ss\nprogram=gzip\nprogram=bash\nversion=0.2.0\nrole=server\nauthority=ours
state=enabled\nstate=active\nstate=leaves-pods\n---\nadvertise-address = '203.0.113.1'\n";
const RECOVERY_PATH: &str = "/recovery.toml";
const RECOVERY_FILE: &str = r#"key = "secret"
settings = "backup-repository = '/backups'\nbackup-key-file = '/key'\nnode-name = 'lost'\n"
"#;

pub(crate) fn environment(servers: &[&str], nodes: &[&str]) -> Environment {
    Environment {
        name: "production".into(),
        server: "https://203.0.113.1:6443".into(),
        namespace: "shop".into(),
        servers: servers.iter().map(ToString::to_string).collect(),
        nodes: nodes.iter().map(ToString::to_string).collect(),
        addresses: vec![[203, 0, 113, 1].into()],
        ..Environment::default()
    }
}

/// Any attempt to change something panics.
#[derive(Clone)]
pub(crate) struct FakeWorkstation {
    /// The survey's output for each reachable destination.
    pub(crate) machines: BTreeMap<String, String>,
    pub(crate) program: Program,
    /// That of the program. Every machine's is `installed`.
    pub(crate) checksum: String,
    pub(crate) nodes: Vec<String>,
    pub(crate) servers: Value,
    host: Host,
    output: Arc<MemoryOutput>,
}

impl FakeWorkstation {
    pub(crate) fn new(machines: &[(&str, &str)]) -> Self {
        let output = Arc::new(MemoryOutput::default());
        let workspace = Arc::new(MemoryWorkspace::new("/shop").with_file(RECOVERY_PATH, RECOVERY_FILE));
        FakeWorkstation {
            machines: machines.iter().map(|(name, facts)| ((*name).to_owned(), (*facts).to_owned())).collect(),
            program: Program { path: "/steer".into(), version: "0.2.0".into(), architecture: "x86_64".into() },
            checksum: "new".into(),
            nodes: vec!["debian".into()],
            servers: json!([]),
            host: Host { clock: Arc::new(ManualClock::default()), workspace, output: output.clone() },
            output,
        }
    }

    /// Returns the machine `a` at 203.0.113.1, `b` at 203.0.113.2, and so on.
    pub(crate) fn target(name: &str) -> Target {
        let public_address = Some(Ipv4Addr::new(203, 0, 113, name.as_bytes()[0] - b'a' + 1));
        Target { destination: name.to_owned(), public_address, ..Target::default() }
    }

    /// Returns what a command prints.
    pub(crate) async fn dry_run(&self, command: impl AsyncFnOnce(&Provisioner<'_>) -> Result<()>) -> Result<String> {
        let provisioner = Provisioner {
            host: &self.host,
            workstation: self,
            packages: None,
            is_dry_run: true,
            is_confirmed: false,
            checks_ports: true,
        };
        command(&provisioner).await?;
        Ok(self.output.take())
    }
}

struct FakeShell(String);

#[async_trait::async_trait]
impl Shell for FakeShell {
    fn hostname(&self) -> &str {
        "machine"
    }

    async fn run(&self, script: &str, _: &Input) -> Result<String> {
        assert!(script.ends_with(SURVEY) || script.contains("sha256sum"), "a dry run ran {script}");
        Ok(if script.ends_with(SURVEY) { self.0.clone() } else { "installed  -".to_owned() })
    }
}

#[async_trait::async_trait]
impl Transport for FakeWorkstation {
    fn server(&self) -> &str {
        "https://203.0.113.1:6443"
    }

    async fn send(&self, request: &ApiRequest) -> Result<Bytes> {
        let nodes = Vec::from_iter(self.nodes.iter().map(|name| json!({"metadata": {"name": name}})));
        let items = if request.path.ends_with("/nodes") { nodes } else { Vec::new() };
        Ok(json!({"items": items, "servers": self.servers}).to_string().into())
    }

    async fn stream(&self, _: &ApiRequest) -> Result<ByteStream> {
        panic!("a dry run opened a stream")
    }
}

#[async_trait::async_trait]
impl Workstation for FakeWorkstation {
    async fn connect(&self, destination: &str) -> Result<Box<dyn Shell>> {
        let facts = self.machines.get(destination).ok_or_else(|| Error::NotFound("no route to host".into()))?;
        if facts == LOCKED {
            return Err(Error::Refused("sudo needs a password".into()));
        }
        Ok(Box::new(FakeShell(facts.clone())))
    }

    async fn probe(&self, _: SocketAddr) -> io::Result<()> {
        Ok(())
    }

    fn program(&self) -> &Program {
        &self.program
    }

    async fn program_checksum(&self) -> Result<String> {
        Ok(self.checksum.clone())
    }

    fn user(&self) -> String {
        "ann".to_owned()
    }

    fn save_environment(&self, _: &Environment) -> Result<()> {
        panic!("a dry run saved an environment")
    }

    async fn save_credentials(&self, _: &Environment, _: Option<&str>, _: &Tunnel) -> Result<()> {
        panic!("a dry run saved credentials")
    }

    fn api(&self, _: &Environment) -> Result<ApiClient> {
        Ok(ApiClient::new(Arc::new(self.clone()), "shop", self.host.clone()))
    }

    fn recovery_path(&self, _: &Environment) -> Result<PathBuf> {
        Ok(RECOVERY_PATH.into())
    }

    fn save_recovery_file(&self, _: &Environment, _: &str, _: bool) -> Result<()> {
        panic!("a dry run saved a recovery file")
    }
}
