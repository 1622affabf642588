//! One holder for each node, among servers that share a database. Two servers that ran an agent for the
//! same node would both run its pods.
//!
//! A ConfigMap names the server that holds each node. A server removes its entries when it stops, but
//! not when it crashes. So a server that finds one of its names there marks the entry as a question.
//! A running holder answers by removing the mark, and a silent one loses the node. Nothing is written
//! between the start and the stop of a server unless another one asks.

use super::{Cluster, ClusterBuilder, StartError};
use crate::core::Core;
use crate::nodes::machine;
use crate::{Handle, Query, WaitError};
use serde::{Deserialize, Serialize};
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::names::label_value;
use steersman_domain::{ConfigMap, Key, Kind, Node, ObjectMeta, Str};
use steersman_driver::node_agent::Stop;
use steersman_driver::supervision::Supervisor;
use steersman_system::spawn;
use tokio::sync::watch;

const NAMESPACE: &str = "kube-system";
const NAME: &str = "steersman-node-holders";
/// The file in a data directory with the ID of the last start.
const HOLDER_FILE: &str = "node-holder";

/// Time that a holder has to answer. It normally takes milliseconds, and the start after a crash waits this long.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum delay of a stop by a store that does not respond.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay before the entries are read again after an error. It leaves time to answer.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The entry of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    server: String,
    /// Random for each start, since two servers can have one name by mistake.
    start: String,
    is_asked: bool,
}

impl Entry {
    fn read(record: &ConfigMap, node: &str) -> Option<Self> {
        serde_json::from_str(record.data.get(node)?).ok()
    }

    fn write(&self, record: &mut ConfigMap, node: &Str) {
        let text = serde_json::to_string(self).expect("strings and booleans always serialize");
        record.data.insert(node.clone(), text.into());
    }
}

/// A node that another server holds.
#[derive(Debug)]
struct NodeConflict {
    node: Str,
    entry: Entry,
}

impl From<NodeConflict> for StartError {
    fn from(taken: NodeConflict) -> Self {
        let message = format!(
            "the running server {} already has a node with this name, so both servers would run the node's pods: \
             stop that server, or give this server a unique server name and unique node names",
            taken.entry.server
        );
        ApiError::Conflict { key: Key::cluster(Kind::Node, &taken.node), message }.into()
    }
}

/// This server as the holder of some nodes.
#[derive(Clone)]
struct Holder {
    handle: Handle,
    own: Entry,
    nodes: Vec<Str>,
}

impl Holder {
    /// Changes the entries, and returns them.
    async fn edit(&self, change: impl Fn(&mut ConfigMap)) -> Result<Arc<ConfigMap>, ApiError> {
        if self.handle.find::<ConfigMap>(NAMESPACE, NAME).await?.is_none() {
            let metadata = ObjectMeta { namespace: NAMESPACE.into(), name: NAME.into(), ..ObjectMeta::default() };
            match self.handle.create(ConfigMap { metadata, ..ConfigMap::default() }).await {
                Ok(_) | Err(ApiError::AlreadyExists(_)) => {}
                Err(error) => return Err(error),
            }
        }
        self.handle.edit(NAMESPACE, NAME, change).await
    }

    /// Returns those of its nodes whose entries name another start.
    fn taken(&self, record: &ConfigMap) -> Vec<NodeConflict> {
        let entries = self
            .nodes
            .iter()
            .filter_map(|node| Some(NodeConflict { node: node.clone(), entry: Entry::read(record, node)? }));
        entries.filter(|taken| taken.entry.start != self.own.start).collect()
    }

    fn write_own(&self, record: &mut ConfigMap) {
        for node in &self.nodes {
            self.own.write(record, node);
        }
    }

    /// Takes all nodes, unless a running server holds one of them. `ended` is a start that is known to have ended.
    async fn claim(&self, ended: Option<&str>) -> Result<Result<(), NodeConflict>, ApiError> {
        let mut silent: Vec<String> = Vec::new();
        // A further round follows only after a holder has stopped or was silent.
        loop {
            let has_ended =
                |entry: &Entry| ended == Some(entry.start.as_str()) || entry.is_asked && silent.contains(&entry.start);
            let take_or_ask = |record: &mut ConfigMap| {
                let others = self.taken(record);
                if others.iter().all(|other| has_ended(&other.entry)) {
                    self.write_own(record);
                    return;
                }
                for other in others {
                    Entry { is_asked: true, ..other.entry }.write(record, &other.node);
                }
            };
            let record = self.edit(take_or_ask).await?;
            let Some(asked) = self.taken(&record).into_iter().find(|other| !has_ended(&other.entry)) else {
                return Ok(Ok(()));
            };
            let current = |record: Option<&ConfigMap>| Entry::read(record?, &asked.node);
            let has_changed = |record: Option<&ConfigMap>| current(record).as_ref() != Some(&asked.entry);
            match self.handle.wait_for((NAMESPACE, NAME), ANSWER_TIMEOUT, has_changed).await {
                Ok(record) => {
                    if let Some(entry) = current(record.as_deref()) {
                        return Ok(Err(NodeConflict { node: asked.node, entry }));
                    }
                }
                Err(WaitError::Timeout(_)) => silent.push(asked.entry.start),
                Err(WaitError::Api(error)) => return Err(error),
            }
        }
    }

    /// Answers questions, and restores entries that were deleted. Returns once another server has taken a node.
    async fn answer(&self) -> NodeConflict {
        let query = Query::namespace(NAMESPACE).field(&format!("metadata.name={NAME}"));
        let mut changes = self.handle.watch::<ConfigMap>(&query).expect("the selector is valid");
        let confirm = |record: &mut ConfigMap| {
            if self.taken(record).is_empty() {
                self.write_own(record);
            }
        };
        loop {
            let result = match self.edit(confirm).await {
                Ok(record) => match self.taken(&record).pop() {
                    Some(taken) => return taken,
                    None => changes.next().await.map(drop),
                },
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                tracing::debug!(%error, "cannot confirm that this server still owns its nodes; retrying");
                self.handle.clock().sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Holds the nodes until the task is dropped. If they are lost, their pods are killed and the server is not live.
    async fn hold(self, stop_nodes: watch::Sender<Stop>, supervisor: Supervisor) {
        let NodeConflict { node, entry } = self.answer().await;
        tracing::error!(%node, server = entry.server, "another server took over a node while this server was \
            unresponsive: this server's nodes are stopped until it is restarted");
        let _problem = supervisor.report("another server took over one of this server's nodes");
        stop_nodes.send_replace(Stop::KillPods);
        std::future::pending().await
    }

    /// Removes its entries, so that the next holder need not wait for an answer.
    async fn release(self) {
        let remove = |record: &mut ConfigMap| {
            for node in &self.nodes {
                if Entry::read(record, node).is_some_and(|entry| entry.start == self.own.start) {
                    record.data.remove(node);
                }
            }
        };
        let _next_holder_waits = tokio::time::timeout(RELEASE_TIMEOUT, self.edit(remove)).await;
    }
}

/// Records the ID of this start in a data directory, and returns that of the previous start. The previous start has
/// ended, since this process has the lock of the directory.
fn replace_last_start(data_dir: &Path, start: &str) -> Option<String> {
    let path = data_dir.join(HOLDER_FILE);
    let previous = std::fs::read_to_string(&path).ok();
    if let Err(error) = steersman_store::write_whole(&path, |file| file.write_all(start.as_bytes())) {
        tracing::warn!(
            path = %path.display(),
            %error,
            "failed to record this server's start; restarting after a crash will be slower"
        );
    }
    previous
}

/// Returns the names that the nodes take if another server holds their default names. There are none if the host
/// program has chosen the names of the nodes, or has not named the server.
fn spare_names(options: &ClusterBuilder, nodes: &[Str]) -> Option<Vec<Str>> {
    let server = options.member.as_ref()?;
    let has_default_names =
        if options.declared.is_empty() { options.node_name.is_none() } else { options.has_default_nodes };
    let names: Vec<Str> = nodes.iter().map(|node| machine::valid_name(&format!("{server}-{node}")).into()).collect();
    // The name of a node is also the value of its label `kubernetes.io/hostname`.
    let are_valid = names.iter().all(|name| label_value(name).is_ok());
    (has_default_names && are_valid).then_some(names)
}

/// Makes this server the only holder of its nodes until it stops. That may change their names.
pub(super) async fn hold_nodes(
    cluster: &mut Cluster,
    core: &Core,
    options: &ClusterBuilder,
    server: &str,
) -> Result<(), StartError> {
    if cluster.names.is_empty() || !options.shares_database() {
        return Ok(());
    }
    let own = Entry { server: server.to_owned(), start: core.entropy.uid().to_string(), is_asked: false };
    let ended = options.data_dir.as_deref().and_then(|data_dir| replace_last_start(data_dir, &own.start));
    let handle = Handle::over(core.client(), core.clock.clone());
    let mut spare = spare_names(options, &cluster.names);
    let mut holder = Holder { handle, own, nodes: cluster.names.clone() };
    // A server that has had the spare names keeps them, since its pods are on those nodes.
    if let Some(names) = &spare
        && holder.handle.find::<Node>("", &names[0]).await?.is_some()
    {
        holder.nodes.clone_from(names);
        spare = None;
    }
    while let Err(taken) = holder.claim(ended.as_deref()).await? {
        match spare.take() {
            Some(names) if taken.entry.server != server => holder.nodes = names,
            Some(_) | None => return Err(taken.into()),
        }
    }
    cluster.names.clone_from(&holder.nodes);
    let holding = holder.clone().hold(cluster.stop_nodes.clone(), core.supervisor.clone());
    cluster.loops.push(spawn(core.supervisor.once("node-holder", Box::pin(holding))));
    cluster.storage = std::mem::take(&mut cluster.storage).with(holder.release());
    Ok(())
}
