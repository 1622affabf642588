//! Runs a multi-server cluster in one process, for server failure tests and demos.

use super::{Cluster, ClusterBuilder, Storage};
use crate::error::StartError;
use crate::{Handle, ServersBuilder};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;
use steersman_raft::{GroupError, Partitions};

/// Lifetime of a join token. The next server uses it at once.
const JOIN_TOKEN_LIFETIME: Duration = Duration::from_secs(600);
/// Poll interval while waiting for a state of the servers.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Servers that replicate their store with Raft, numbered from 0. Requires the `raft` feature.
///
/// You can stop, crash, restart or partition each server. Every server runs the nodes configured on the builder.
/// Dropping this value stops them all.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let mut servers = steersman::Cluster::builder().nodes(0).servers(3).start().await?;
/// servers.crash(servers.wait_for_leader().await).await;
/// servers.wait_for_leader().await;
/// servers.stop_all().await;
/// # Ok(()) }
/// ```
pub struct Servers {
    options: ClusterBuilder,
    running: Vec<Option<Cluster>>,
    /// Listen address of each server, which it keeps across restarts.
    addresses: Vec<SocketAddr>,
    partitions: Partitions,
    dir: PathBuf,
    _temporary: Option<tempfile::TempDir>,
}

impl std::fmt::Debug for Servers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Servers").field("running", &self.running).finish_non_exhaustive()
    }
}

fn name(server: usize) -> String {
    format!("server-{server}")
}

impl ServersBuilder {
    /// Starts the servers one at a time, and returns once the cluster can survive losing any minority of them.
    ///
    /// # Errors
    /// Fails if a server does not start. Nothing is left running.
    pub async fn start(self) -> Result<Servers, StartError> {
        let ServersBuilder { options, count } = self;
        let (dir, temporary) = match &options.data_dir {
            Some(dir) => (dir.clone(), None),
            None => {
                let temp_dir =
                    tempfile::tempdir().map_err(|source| GroupError::Io { path: std::env::temp_dir(), source })?;
                (temp_dir.path().to_owned(), Some(temp_dir))
            }
        };
        let partitions = Partitions::default();
        let mut servers =
            Servers { options, running: Vec::new(), addresses: Vec::new(), partitions, dir, _temporary: temporary };
        for number in 0..usize::from(count.max(1)) {
            let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            let mut builder = servers.builder(number, any_port);
            if let Some(Some(first)) = servers.running.first() {
                let url = first.url().unwrap_or_default();
                builder = builder.join(&url, first.invite(JOIN_TOKEN_LIFETIME).await?);
            }
            let server = builder.start().await?;
            servers.addresses.push(server.address().unwrap_or(any_port));
            servers.running.push(Some(server));
        }
        servers.wait_for_voters().await;
        Ok(servers)
    }
}

impl Servers {
    fn builder(&self, number: usize, listen: SocketAddr) -> ClusterBuilder {
        let builder = self.options.clone().data_dir(self.dir.join(name(number))).storage(Storage::Raft);
        let mut builder = builder.listen(listen).server_name(&name(number)).node_name(&name(number));
        builder.server.partitions = Some(self.partitions.clone());
        builder
    }

    /// Returns a running server.
    ///
    /// # Panics
    /// Panics if the server is stopped or the number is out of range.
    pub fn server(&self, number: usize) -> &Cluster {
        self.running[number].as_ref().expect("the server is running")
    }

    /// Returns a handle to one of the running servers.
    ///
    /// # Panics
    /// Panics if all servers are stopped.
    pub fn handle(&self) -> &Handle {
        self.running.iter().flatten().next().expect("a server is running").handle()
    }

    /// Returns the leader's number, or `None` during an election.
    pub fn leader(&self) -> Option<usize> {
        let is_leader = |server: &Option<Cluster>| server.as_ref().is_some_and(|s| s.consensus().leadership().is_self);
        self.running.iter().position(is_leader)
    }

    /// Waits for a leader that can reach a majority, and returns its number.
    pub async fn wait_for_leader(&self) -> usize {
        loop {
            if let Some(leader) = self.leader()
                && self.reaches_majority(leader).await
            {
                return leader;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether most voters run and are on the side of a server. A leader that has lost them notices it late.
    async fn reaches_majority(&self, server: usize) -> bool {
        let Some(group) = self.server(server).membership() else { return true };
        let mut voters = group.status().await.servers;
        voters.retain(|voter| voter.role != steersman_domain::ports::ServerRole::Learner);
        let own_name = name(server).as_str().into();
        let mut reached = 0;
        for voter in &voters {
            let number = (0..self.running.len()).find(|number| name(*number) == voter.member.name.as_str());
            let is_stopped = number.is_some_and(|number| self.running[number].is_none());
            if !is_stopped && !self.partitions.is_partitioned(&own_name, &voter.member.name) {
                reached += 1;
            }
        }
        reached > voters.len() / 2
    }

    /// Waits until the cluster has the most useful number of voters: all servers, or one fewer if
    /// their number is even.
    async fn wait_for_voters(&self) {
        let wanted = self.running.len() - (self.running.len() + 1) % 2;
        while let Some(group) = self.running.iter().flatten().next().and_then(Cluster::membership) {
            let status = group.status().await;
            if status.servers.iter().filter(|s| s.role != steersman_domain::ports::ServerRole::Learner).count()
                >= wanted
            {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Shuts a server down gracefully, stopping its pods.
    pub async fn stop(&mut self, number: usize) {
        if let Some(server) = self.running[number].take() {
            server.stop().await;
        }
    }

    /// Stops a server abruptly, as a crash would. Returns once its files have been released.
    pub async fn crash(&mut self, number: usize) {
        if let Some(server) = self.running[number].take() {
            server.crash().await;
        }
    }

    /// Restarts a stopped or crashed server from its on-disk state.
    ///
    /// # Errors
    /// Same as [`ClusterBuilder::start`].
    pub async fn start(&mut self, number: usize) -> Result<&Cluster, StartError> {
        if self.running[number].is_none() {
            let server = self.builder(number, self.addresses[number]).start().await?;
            self.running[number] = Some(server);
        }
        Ok(self.server(number))
    }

    /// Partitions these servers from the rest, replacing any earlier partition. Clients can still reach every server.
    pub fn cut_off(&self, numbers: &[usize]) {
        self.partitions.cut_off(numbers.iter().map(|number| name(*number).as_str().into()).collect());
    }

    /// Shuts down all servers, the leader last.
    pub async fn stop_all(mut self) {
        let leader = self.leader();
        let others = (0..self.running.len()).filter(|number| Some(*number) != leader);
        for number in others.chain(leader).collect::<Vec<_>>() {
            self.stop(number).await;
        }
    }
}
