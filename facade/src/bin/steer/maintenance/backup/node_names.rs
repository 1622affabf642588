//! Keeps the names of a server's nodes in a restore on another machine. Volumes and pods are bound
//! to those names, and a new data directory would take the name of the host.

use anyhow::Context as _;
use std::collections::BTreeMap;
use std::path::Path;
use steersman::StateFile;
use steersman::domain::ports::is_directory_name;
use steersman::domain::{Key, Kind};
use steersman_cli::out;
use steersman_domain::VOLUMES_DIRECTORY;
use steersman_driver::node_agent::LEASE_NAMESPACE;

/// Copies the saved server's node names to a data directory that has none, or says what to set. Returns the name that the
/// next start needs as `--node-name`, if there is only one candidate.
pub(super) fn keep(state: &StateFile, data_dir: &Path) -> anyhow::Result<Option<String>> {
    let has_entries = |name: &str| std::fs::read_dir(data_dir.join(name)).is_ok_and(|mut all| all.next().is_some());
    let has_nodes = has_entries("nodes") || has_entries("agents");
    let is_here = |name: &String| ["nodes", "agents"].iter().any(|part| data_dir.join(part).join(name).is_dir());
    let servers = nodes_by_server(state);
    let names = servers.concat();
    if names.is_empty() || names.iter().any(is_here) {
        return Ok(None);
    }
    if has_nodes || servers.len() > 1 {
        out::println(format!(
            "pods and volumes are bound to the nodes {}: start the server with --node-name set to the name of the \
             node that this server replaces",
            names.join(", ")
        ))?;
        return Ok(names.first().filter(|_| names.len() == 1).cloned());
    }
    for name in &names {
        // The server takes the names of its nodes from these directories.
        let directory = data_dir.join("nodes").join(name);
        std::fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;
    }
    out::println(match &names[..] {
        [name] => format!("the node keeps its name {name}, unless --node-name is set"),
        _ => format!("the nodes keep their names {}: start the server with --nodes {}", names.join(", "), names.len()),
    })?;
    Ok(None)
}

/// Returns the names of the nodes that servers ran, for each host and data directory.
fn nodes_by_server(state: &StateFile) -> Vec<Vec<String>> {
    let mut servers = BTreeMap::<_, Vec<String>>::new();
    for object in state.objects.iter().filter(|object| object.key.kind == Kind::Node) {
        let name = object.key.name.as_str();
        let node = object.value().unwrap_or_default();
        let volumes = node["metadata"]["annotations"][VOLUMES_DIRECTORY].as_str().unwrap_or_default();
        let Some(home) = volumes.strip_suffix(&format!("/nodes/{name}/volumes")) else { continue };
        // A node in the server's process writes as no user.
        let lease = Key::new(Kind::Lease, LEASE_NAMESPACE, name);
        let is_in_process = state.objects.iter().any(|object| object.key == lease && object.by == "node-agent");
        let data_dir = home.strip_suffix(&format!("/agents/{name}")).or(is_in_process.then_some(home));
        if let Some(data_dir) = data_dir.filter(|_| is_directory_name(name)) {
            let host = node["status"]["addresses"][0]["address"].to_string();
            servers.entry((host, data_dir.to_owned())).or_default().push(name.to_owned());
        }
    }
    servers.into_values().collect()
}
