//! Nodes as processes on this machine: each has its own agent and directory. Agents outlive the
//! program that started them, and pods outlive their agents. The next program that opens the
//! directory identifies them by process ID, start time and boot ID, never by name.
//!
//! ```text
//! DATA/NAME/agent.json                the latest agent process, and its start order
//! DATA/NAME/nodes/NAME/pods           its pods (see `layout`)
//! DATA/NAME/nodes/NAME/volumes        directories of claims, which outlive the node
//! ```

use super::agent::ProcessRuntime;
use super::config::{LocalNodesConfig, OpenError, ProcessConfig};
use super::data_removal::release_from_host;
use super::record::{self, ProcessId};
use crate::tree_removal::remove_tree;
use parking_lot::Mutex;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Fleet, NodeProvisioner, NodeRequest, ProvisionError, ProvisionedNode, Runtime as _};
use steersman_domain::{Backoff, Str, names};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::{Notify, watch};

/// File with the agent process of a node.
const AGENT_FILE: &str = "agent.json";
/// Environment variable with the agent's token. Arguments would be visible to all users.
const TOKEN_VARIABLE: &str = "STEERSMAN_TOKEN";
/// Time that a killed process has to exit. Only an overloaded machine needs longer.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to read the remaining output of an agent that has exited.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(200);

/// A provisioner that runs nodes as processes. Clones are cheap and share the same state. Dropping
/// it leaves agents and pods running.
#[derive(Clone)]
pub struct LocalNodes(Arc<Inner>);

struct Inner {
    config: LocalNodesConfig,
    agents: Mutex<BTreeMap<Str, Agent>>,
    /// Incremented by every change.
    revision: watch::Sender<u64>,
}

/// The retention of the records and logs of ended pods.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Records {
    /// Kept: the next agent finds them, and restarts the pods.
    Keep,
    /// Removed with the node.
    Remove,
}

/// The agent of a node, as stored in its file.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Agent {
    start: u32,
    process: ProcessId,
    #[serde(skip)]
    exit_reason: Option<Str>,
    /// The agent exited by itself, after its pods.
    #[serde(skip)]
    clean_exit: bool,
}

impl std::fmt::Debug for LocalNodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalNodes").field("data_dir", &self.0.config.data_dir).finish_non_exhaustive()
    }
}

fn unavailable(context: impl std::fmt::Display) -> impl FnOnce(io::Error) -> ProvisionError {
    move |error| ProvisionError::Unavailable(format!("{context}: {error}"))
}

impl LocalNodes {
    /// Opens the directory, and adopts the agents of an earlier process. Call it in a tokio runtime
    /// with IO and time.
    ///
    /// # Errors
    /// When the directory is unusable.
    pub fn open(config: LocalNodesConfig) -> Result<Self, OpenError> {
        let at = |source| OpenError::Directory { path: config.data_dir.clone(), source };
        make_private(&config.data_dir).map_err(at)?;
        let mut agents = BTreeMap::new();
        for entry in fs::read_dir(&config.data_dir).map_err(at)? {
            let entry = entry.map_err(at)?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            // An unreadable record is ignored. The next start of the node replaces it.
            if let Some(mut agent) = record::read_json::<Agent>(&entry.path().join(AGENT_FILE)).ok().flatten() {
                agent.exit_reason = (!agent.process.is_alive()).then(|| "exited while unsupervised".into());
                agents.insert(name.into(), agent);
            }
        }
        Ok(LocalNodes(Arc::new(Inner { config, agents: Mutex::new(agents), revision: watch::Sender::new(0) })))
    }

    /// Stops all agents: each ends its pods within their grace periods, then itself. Returns when
    /// all have ended.
    ///
    /// A second call in the meantime makes them kill their remaining pods. Pods of a node without
    /// an agent are ended at once. The state of the nodes stays, for the next process.
    pub async fn stop(&self) {
        self.signal(Signal::TERM);
        let names: Vec<Str> = self.0.agents.lock().keys().cloned().collect();
        for name in names {
            let agent = self.0.agents.lock().get(&name).cloned();
            let Some(agent) = agent else { continue };
            wait_for_exit(&agent.process).await;
            if !self.0.exited_cleanly(&name).await
                && let Err(error) = self.0.stop_pods(&name, Records::Keep).await
            {
                tracing::warn!(node = %name, %error, "pods are still running on a node that has no agent");
            }
        }
    }

    /// Kills all agents and leaves their pods running, as a crash would. The next process adopts
    /// them.
    pub async fn abandon(&self) {
        self.signal(Signal::KILL);
        let agents: Vec<Agent> = self.0.agents.lock().values().cloned().collect();
        for agent in agents {
            wait_for_exit(&agent.process).await;
        }
    }

    /// Kills the agent of a node and leaves its pods running, as a crash would. Does nothing if it
    /// is not running.
    ///
    /// # Errors
    /// When the agent does not exit.
    pub async fn crash(&self, name: &str) -> Result<(), ProvisionError> {
        self.0.kill_agent(name).await
    }

    fn signal(&self, signal: Signal) {
        for (name, agent) in self.0.agents.lock().iter().filter(|(_, agent)| agent.exit_reason.is_none()) {
            if let Err(error) = send_signal(&agent.process, signal) {
                tracing::warn!(node = %name, %error, "cannot signal an agent");
            }
        }
    }
}

fn make_private(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Signals exactly this process. Does nothing if it has ended.
fn send_signal(process: &ProcessId, signal: Signal) -> io::Result<()> {
    let Some(pid) = Pid::from_raw(process.pid.cast_signed()) else { return Ok(()) };
    // The process ID may have been reused. A pidfd cannot be, so the identity is checked once it is
    // open.
    match pidfd_open(pid, PidfdFlags::empty()) {
        Ok(pidfd) if process.is_alive() => Ok(pidfd_send_signal(pidfd, signal)?),
        Ok(_) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Waits for the end of a process, which need not be a child of this one.
async fn wait_for_exit(process: &ProcessId) {
    let mut delay = Backoff::POLL.first;
    while process.is_alive() {
        tokio::time::sleep(delay).await;
        delay = Backoff::POLL.after(delay);
    }
}

impl Inner {
    fn dir(&self, name: &str) -> Result<PathBuf, ProvisionError> {
        match names::subdomain(name) {
            Ok(()) => Ok(self.config.data_dir.join(name)),
            Err(reason) => Err(ProvisionError::Refused(format!("invalid node name {name:?}: {reason}"))),
        }
    }

    /// Returns the directory of a node's process runtime.
    fn runtime_dir(&self, name: &str) -> Result<PathBuf, ProvisionError> {
        Ok(self.dir(name)?.join("nodes").join(name))
    }

    fn notify_changed(&self) {
        self.revision.send_modify(|revision| *revision += 1);
    }

    /// Returns whether an agent ended its pods before it exited. Its exit status arrives a moment
    /// later.
    async fn exited_cleanly(&self, name: &str) -> bool {
        let mut revisions = self.revision.subscribe();
        let exited = async {
            while self.agents.lock().get(name).is_some_and(|agent| agent.exit_reason.is_none()) {
                // The sender outlives this borrow.
                let _changed = revisions.changed().await;
            }
        };
        let _timed_out = tokio::time::timeout(OUTPUT_TIMEOUT * 2, exited).await;
        self.agents.lock().get(name).is_some_and(|agent| agent.clean_exit)
    }

    /// Kills the agent of a node, if it is running.
    async fn kill_agent(&self, name: &str) -> Result<(), ProvisionError> {
        let Some(agent) = self.agents.lock().get(name).cloned() else { return Ok(()) };
        send_signal(&agent.process, Signal::KILL)
            .map_err(unavailable(format!("failed to stop the agent of {name}")))?;
        let gone = tokio::time::timeout(KILL_TIMEOUT, wait_for_exit(&agent.process)).await;
        let pid = agent.process.pid;
        gone.map_err(|_| ProvisionError::Unavailable(format!("the agent of {name} (pid {pid}) did not exit")))
    }

    /// Ends all pods of a node without an agent.
    async fn stop_pods(&self, name: &str, records: Records) -> Result<(), ProvisionError> {
        let dir = self.runtime_dir(name)?;
        let pods = dir.join("pods");
        if !pods.exists() {
            return Ok(());
        }
        let failed = |error: &dyn std::fmt::Display| ProvisionError::Unavailable(format!("pods of {name}: {error}"));
        // Nothing is started here, so any address range will do.
        let config = ProcessConfig::new(dir, Ipv4Addr::new(127, 72, 0, 0), self.config.shim.clone());
        let runtime = ProcessRuntime::open(config).await.map_err(|error| failed(&error))?;
        for sandbox in runtime.sandboxes().await.map_err(|error| failed(&error))? {
            let pod = &sandbox.spec.uid;
            if records == Records::Remove {
                runtime.remove_sandbox(pod).await.map_err(|error| failed(&error))?;
                continue;
            }
            for container in sandbox.containers.iter().filter(|container| container.exit.is_none()) {
                let stopped = runtime.stop_container(pod, &container.name, Duration::ZERO).await;
                stopped.map_err(|error| failed(&error))?;
            }
        }
        if records == Records::Keep {
            return Ok(());
        }
        // Pods with unreadable records were skipped, and may be running.
        let left = fs::read_dir(&pods).map_err(unavailable(pods.display()))?.next().is_some();
        if left {
            Err(failed(&format!(
                "{} is not empty: check whether pod processes are still running there",
                pods.display()
            )))
        } else {
            Ok(())
        }
    }

    /// Starts an agent if there is none.
    fn start(self: &Arc<Self>, request: &NodeRequest) -> Result<(), ProvisionError> {
        let name = &request.name;
        let dir = self.dir(&request.name)?;
        make_private(&dir).map_err(unavailable(dir.display()))?;
        let mut command = self.command(request, &dir)?;
        let program = self.config.agent[0].to_string_lossy().into_owned();
        let child = command.spawn().map_err(unavailable(format!("cannot start {program}")))?;
        let process = ProcessId::of(child.id().unwrap_or_default()).map_err(unavailable(&program))?;
        let agent = Agent { start: request.start, process, exit_reason: None, clean_exit: false };
        // If this fails, the agent is still known in memory, and the next start kills it.
        let written = record::write_json(&dir.join(AGENT_FILE), &agent, false);
        self.agents.lock().insert(name.clone(), agent);
        self.notify_changed();
        tokio::spawn(self.clone().watch(name.clone(), request.start, child));
        written.map_err(unavailable(dir.join(AGENT_FILE).display()))
    }

    fn command(&self, request: &NodeRequest, dir: &Path) -> Result<Command, ProvisionError> {
        let (program, args) =
            self.config.agent.split_first().ok_or_else(|| ProvisionError::Refused("no agent command".into()))?;
        let mut command = Command::new(program);
        command.args(args).arg("--node-name").arg(request.name.as_str()).arg("--data-dir").arg(dir);
        // The settings of the server process are not meant for its nodes.
        let inherited =
            std::env::vars_os().map(|(name, _)| name).filter(|n| n.to_string_lossy().starts_with("STEERSMAN_"));
        for name in inherited {
            command.env_remove(name);
        }
        // A node that reports itself ready there would speak for the server.
        command.env_remove("NOTIFY_SOCKET");
        if let Some(invitation) = &request.invitation {
            command.arg("--server").arg(invitation.server.as_str());
            if let Some(token) = &invitation.token {
                command.env(TOKEN_VARIABLE, token.as_str());
            }
        }
        // In its own process group, so that Ctrl-C reaches only the server, which then stops its
        // nodes.
        command.process_group(0).kill_on_drop(false);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        Ok(command)
    }

    /// Forwards the log of an agent, and records its exit.
    async fn watch(self: Arc<Self>, name: Str, start: u32, mut child: Child) {
        let stream = child.stderr.take();
        let ended = Notify::new();
        let wait = async {
            let status = child.wait().await;
            ended.notify_one();
            status
        };
        let read_output = async {
            let mut output = AgentOutput::default();
            let mut lines = stream.map(|stream| BufReader::new(stream).lines());
            let deadline = async {
                ended.notified().await;
                // A child of the agent may keep the other end of the pipe open.
                tokio::time::sleep(OUTPUT_TIMEOUT).await;
            };
            let mut deadline = std::pin::pin!(deadline);
            while let Some(lines) = &mut lines {
                let line = tokio::select! {
                    biased;
                    line = lines.next_line() => line,
                    () = &mut deadline => break,
                };
                let Ok(Some(line)) = line else { break };
                output.read_line(&name, line);
            }
            output
        };
        let (status, output) = tokio::join!(wait, read_output);
        let clean_exit = status.as_ref().is_ok_and(ExitStatus::success);
        let description = output.describe_exit(status);
        if let Some(agent) = self.agents.lock().get_mut(&name).filter(|agent| agent.start == start) {
            (agent.exit_reason, agent.clean_exit) = (Some(description.into()), clean_exit);
        }
        self.notify_changed();
    }
}

/// The standard error of an agent.
#[derive(Default)]
struct AgentOutput {
    /// The last line with a warning or an error.
    last_error: Option<String>,
}

impl AgentOutput {
    fn read_line(&mut self, node: &str, line: String) {
        if ["error: ", " ERROR ", " WARN ", "panicked at"].iter().any(|sign| line.contains(sign)) {
            tracing::warn!(node, "{line}");
            self.last_error = Some(line);
        } else {
            tracing::info!(node, "{line}");
        }
    }

    /// Returns the description of the exit, to complete the sentence "its agent …".
    fn describe_exit(self, status: io::Result<ExitStatus>) -> String {
        let description = match status.map(|status| (status.signal(), status.code())) {
            Ok((Some(signal), _)) => return format!("was killed by signal {signal}"),
            Ok((None, Some(code))) => format!("ended with {code}"),
            Ok((None, None)) | Err(_) => "ended".to_owned(),
        };
        match self.last_error {
            Some(last_error) => format!("{description} ({})", last_error.trim_start_matches("error: ")),
            None => description,
        }
    }
}

#[async_trait::async_trait]
impl NodeProvisioner for LocalNodes {
    async fn nodes(&self) -> Result<Fleet, ProvisionError> {
        let revision = *self.0.revision.borrow();
        let agents = self.0.agents.lock();
        let node = |(name, agent): (&Str, &Agent)| ProvisionedNode {
            name: name.clone(),
            start: agent.start,
            ended: agent.exit_reason.clone(),
        };
        Ok(Fleet { turn: revision, nodes: agents.iter().map(node).collect() })
    }

    async fn changed(&self, revision: u64) {
        let mut revisions = self.0.revision.subscribe();
        // The sender outlives this borrow.
        let _changed = revisions.wait_for(|now| *now != revision).await;
    }

    async fn provision(&self, request: &NodeRequest) -> Result<(), ProvisionError> {
        self.remove(&request.name).await?;
        self.0.start(request)
    }

    async fn restart(&self, request: &NodeRequest) -> Result<(), ProvisionError> {
        if !self.0.agents.lock().contains_key(&request.name) {
            return Err(ProvisionError::NotFound(request.name.clone()));
        }
        self.0.kill_agent(&request.name).await?;
        self.0.start(request)
    }

    async fn remove(&self, name: &str) -> Result<(), ProvisionError> {
        let dir = self.0.dir(name)?;
        self.0.kill_agent(name).await?;
        self.0.stop_pods(name, Records::Remove).await?;
        remove_node_dir(&dir, name).map_err(unavailable(dir.display()))?;
        if self.0.agents.lock().remove(name).is_some() {
            self.0.notify_changed();
        }
        Ok(())
    }
}

/// Removes the directory of a node, except for non-empty directories of claims, which belong to
/// their owners.
fn remove_node_dir(dir: &Path, name: &str) -> io::Result<()> {
    let runtime = dir.join("nodes").join(name);
    if let Ok(runtime) = runtime.canonicalize() {
        release_from_host(&runtime)?;
    }
    for (dir, preserved) in [(dir, "nodes"), (&runtime, "volumes")] {
        let entries = match fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            entries => entries?,
        };
        for entry in entries {
            let path = entry?.path();
            match path.file_name() {
                Some(name) if name == preserved => {}
                _ => remove_tree(&path)?,
            }
        }
    }
    for empty in [&runtime.join("volumes"), &runtime, &dir.join("nodes"), dir] {
        // Non-empty directories and their parents stay.
        if fs::remove_dir(empty).is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
