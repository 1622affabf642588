//! `steer cluster`: the servers that replicate the store of a cluster.

mod settings;

use crate::client::{Api, ApiRequest, ClientFlags, host_of, is_loopback};
use crate::out;
use crate::servers::{SERVERS, create_join_token};
use clap::{Args, Subcommand};
use serde_json::json;
use std::time::Duration;
use steersman_domain::{Node, PersistentVolume};
use steersman_projects::servers::{Group, Server};

/// Subcommands of `cluster`.
#[derive(Debug, Subcommand)]
pub enum Cluster {
    /// List the servers, showing the leader and each server's replication lag
    Members(ClientFlags),
    /// Show how many failures the cluster can tolerate, its settings, and any servers with problems
    Status(ClientFlags),
    /// Create a join token for one server and print the join command
    Add(Add),
    /// Remove a server, even one that is already down. Its data directory cannot be reused
    Remove(Remove),
    /// Promote a learner to a voter now. Learners are promoted automatically as soon as that improves fault tolerance
    Promote(ServerArg),
    /// Transfer leadership to a server
    TransferLeader(ServerArg),
}

/// The arguments of `cluster add`.
#[derive(Debug, Args)]
pub struct Add {
    #[command(flatten)]
    client: ClientFlags,
    /// How long the token is valid
    #[arg(long, value_name = "SPAN", default_value = "1h", value_parser = steersman_domain::spans::read)]
    ttl: Duration,
    /// Print only the token
    #[arg(long)]
    token_only: bool,
}

/// Arguments that select a server.
#[derive(Debug, Args)]
pub struct ServerArg {
    /// Name of the server, as shown by `steer cluster members`
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    client: ClientFlags,
}

/// The arguments of `cluster remove`.
#[derive(Debug, Args)]
pub struct Remove {
    #[command(flatten)]
    server: ServerArg,
    /// Remove the server even if that reduces fault tolerance, risks losing quorum or leaves volumes behind
    #[arg(long)]
    force: bool,
}

/// Runs `cluster`.
///
/// # Errors
/// When the server rejects the request.
pub async fn run(command: Cluster) -> anyhow::Result<()> {
    match command {
        Cluster::Members(client) => {
            let group = Group::fetch(&*Api::new(&client)?).await?;
            out::print_escaped(&table(&group))
        }
        Cluster::Status(client) => {
            let api = Api::new(&client)?;
            let group = Group::fetch(&api).await?;
            out::print_escaped(&summary(&group))?;
            let names: Vec<&str> = group.servers.iter().map(|server| server.name.as_str()).collect();
            out::print_escaped(&settings::describe(&api, &names).await)
        }
        Cluster::Add(add) => add_server(add).await,
        Cluster::Remove(remove) => remove_server(remove).await,
        Cluster::Promote(ServerArg { name, client }) => {
            Api::new(&client)?.json(ApiRequest::post(format!("{SERVERS}/{name}/promote"), &json!({}))).await?;
            out::println(format!("server {name} is a voter"))
        }
        Cluster::TransferLeader(ServerArg { name, client }) => {
            Api::new(&client)?.json(ApiRequest::post(format!("{SERVERS}/{name}/lead"), &json!({}))).await?;
            out::println(format!("server {name} leads"))
        }
    }
}

async fn remove_server(Remove { server: ServerArg { name, client }, force }: Remove) -> anyhow::Result<()> {
    let api = Api::new(&client)?;
    let group = Group::fetch(&api).await?;
    // A caller who may remove servers need not be allowed to read volumes.
    let claims = claims_beside(&api, &group, &name).await.unwrap_or_default();
    if !claims.is_empty() {
        let problem = format!("the machine running {name} stores the data for {}", claims.join(", "));
        let is_only_voter = group.servers.iter().all(|server| (server.role == "learner") != (server.name == name));
        if is_only_voter && group.servers.len() > 1 && !force {
            anyhow::bail!(
                "{problem}: move the volumes with `steer volume move` first, or leave them behind with --force"
            );
        }
        out::eprintln(format!("warning: {problem}; these volumes become unreachable once the server's node stops"));
    }
    api.json(ApiRequest::delete(format!("{SERVERS}/{name}?force={force}"), &json!({}))).await?;
    out::println(format!("server {name} was removed from the cluster"))
}

/// Returns the claims whose files are on a ready node with the address of a server.
async fn claims_beside(api: &Api, group: &Group, server: &str) -> anyhow::Result<Vec<String>> {
    let url =
        group.servers.iter().find(|it| it.name == server).and_then(|it| it.address.as_deref()).unwrap_or_default();
    let host = host_of(url).unwrap_or_default();
    let mut nodes = Vec::new();
    for node in api.list(&ApiRequest::get("/api/v1/nodes")).await? {
        let node: Node = serde_json::from_value(node)?;
        if node.is_ready() && node.status.addresses.iter().any(|it| is_same_machine(&it.address, &host)) {
            nodes.push(node.metadata.name);
        }
    }
    let mut claims = Vec::new();
    for volume in api.list(&ApiRequest::get("/api/v1/persistentvolumes")).await? {
        let volume: PersistentVolume = serde_json::from_value(volume)?;
        if volume.made_by().is_some_and(|node| nodes.contains(node))
            && let Some(claim) = &volume.spec.claim_ref
        {
            claims.push(format!("claim {}/{}", claim.namespace, claim.name));
        }
    }
    Ok(claims)
}

async fn add_server(add: Add) -> anyhow::Result<()> {
    let api = Api::new(&add.client)?;
    let group = Group::fetch(&api).await?;
    let addresses: Vec<&str> = group.servers.iter().filter_map(|server| server.address.as_deref()).collect();
    let external = addresses.iter().find(|address| !is_loopback(address));
    let address = *external.or(addresses.first()).unwrap_or(&"https://HOST:PORT");
    // Tools that request only the token know the server's address, which may be this host.
    if !add.token_only && is_loopback(address) {
        anyhow::bail!(
            "the server listens on {address}, which other hosts cannot reach: restart it with --listen 0.0.0.0:6443, \
                then create the token; for another server on this host, use --token-only"
        );
    }
    let body = json!({"lifetimeSeconds": add.ttl.as_secs().max(1), "joins": "server"});
    let token = create_join_token(&api, &body).await?;
    if add.token_only {
        return out::println(token);
    }
    out::println(format!(
        "Run this on the new host, with a new data directory:\n\n  steer server --listen 0.0.0.0:6443 --join \
            {address} --token {token}\n\n(or `steer up` instead of `steer server`, to run a node there too)"
    ))
}

fn is_same_machine(address: &str, other: &str) -> bool {
    let is_loopback = |text: &str| text.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback());
    address == other || is_loopback(address) && is_loopback(other)
}

fn format_last_heartbeat(server: &Server) -> String {
    match server.heard_seconds {
        _ if server.role == "leader" => String::new(),
        Some(seconds) if seconds < 1.0 => "now".to_owned(),
        Some(seconds) => format!("{seconds:.0}s ago"),
        None => "never".to_owned(),
    }
}

fn table(group: &Group) -> String {
    let row = |server: &Server| {
        let behind = server.behind.map_or_else(|| "?".to_owned(), |behind| behind.to_string());
        vec![
            server.name.clone(),
            server.role.clone(),
            behind,
            format_last_heartbeat(server),
            server.address.clone().unwrap_or_default(),
        ]
    };
    let titles = ["NAME", "ROLE", "BEHIND", "LAST SEEN", "ADDRESS"].map(str::to_owned).to_vec();
    let lines: Vec<_> = std::iter::once(titles).chain(group.servers.iter().map(row)).collect();
    out::columns(&lines, false)
}

/// Summarizes the health of the cluster in a few sentences.
fn summary(group: &Group) -> String {
    let voters: Vec<&Server> = group.servers.iter().filter(|server| server.role != "learner").collect();
    let leader = voters.iter().find(|server| server.role == "leader");
    let unhealthy = voters.iter().filter(|server| server.problem().is_some()).count();
    let mut lines = vec![match leader {
        Some(leader) => format!("leader {}, term {}", leader.name, group.term),
        None => "no leader elected: writes and consistent reads wait for a quorum".to_owned(),
    }];
    let all = group.servers.len();
    let voting = voters.len();
    let tolerated = (voting.max(1) - 1) / 2;
    lines.push(format!(
        "servers: {all}, voters: {voting}, further failures tolerated: {}",
        if leader.is_some() { tolerated.saturating_sub(unhealthy) } else { 0 }
    ));
    if voting > 0 && voting.is_multiple_of(2) {
        lines.push(format!(
            "{voting} voters are no more fault-tolerant than {}: add a server with `steer cluster add`",
            voting - 1
        ));
    }
    // Only the leader knows which servers are reachable.
    let known = |server: &&Server| leader.is_some() || server.message.is_some();
    lines.extend(group.servers.iter().filter(known).filter_map(Server::problem));
    lines.push(String::new());
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;
    use steersman_domain::views::decode;

    fn summary(group: &Value) -> String {
        super::summary(&decode(group))
    }

    fn server(name: &str, role: &str, heartbeat_age: f64) -> Value {
        json!({"id": 1, "name": name, "role": role, "behind": 0, "heardSeconds": heartbeat_age, "address": format!("https://{name}:6443")})
    }

    #[test]
    fn summary_reports_fault_tolerance_and_unhealthy_servers() {
        let group = json!({"term": 4, "servers": [server("a", "leader", 0.0), server("b", "voter", 0.1), server("c", "voter", 90.0)]});
        let output = summary(&group);
        assert_eq!(output, "leader a, term 4\nservers: 3, voters: 3, further failures tolerated: 0\nc: unreachable\n");
        let mut full = server("b", "voter", 0.1);
        full["message"] = "its disk has no space left".into();
        let full =
            summary(&json!({"term": 4, "servers": [server("a", "leader", 0.0), full, server("c", "voter", 0.1)]}));
        assert!(full.ends_with("further failures tolerated: 0\nb: its disk has no space left\n"), "{full}");
        let mut far = server("b", "voter", 0.1);
        far["behind"] = Value::Null;
        let far = summary(&json!({"term": 4, "servers": [server("a", "leader", 0.0), far, server("c", "voter", 0.1)]}));
        assert!(far.contains("further failures tolerated: 0"), "reachable but lagging: {far}");
        let table = table(&decode(&group));
        assert!(table.lines().nth(3).is_some_and(|line| line.starts_with("c ") && line.contains("90s ago")), "{table}");
        let even = json!({"term": 4, "servers": [server("a", "leader", 0.0), server("b", "voter", 0.1)]});
        assert!(
            summary(&even)
                .ends_with("\n2 voters are no more fault-tolerant than 1: add a server with `steer cluster add`\n")
        );
        let alone = summary(&json!({"term": 1, "servers": [server("a", "leader", 0.0)]}));
        assert!(alone.contains("servers: 1, voters: 1, further failures tolerated: 0"), "{alone}");
        assert!(summary(&json!({"term": 1, "servers": [server("a", "voter", 0.0)]})).starts_with("no leader elected"));
    }
}
