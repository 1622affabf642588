//! `steer access`: kubeconfigs for people and pipelines.
//!
//! A grant is a service account, a RoleBinding and a token. The accounts have a namespace of their own: in that of
//! the role, a user with `edit` could get further tokens for them, without an end date.

use super::token::advertised_servers;
use crate::client::{Api, ApiRequest, ClientFlags, TargetFlags, has_status};
use crate::out;
use anyhow::{Context as _, anyhow, bail, ensure};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;
use steersman_domain::{Time, names, spans};

const NAMESPACE: &str = "steersman-access";
const ACCOUNTS: &str = "/api/v1/namespaces/steersman-access/serviceaccounts";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
/// On a service account from `steer access grant`: the namespace to which it has access.
const IN_NAMESPACE: &str = "steersman.io/access-namespace";
/// On a service account from `steer access grant`: the role that it was granted.
const ROLE: &str = "steersman.io/access-role";
/// On a service account from `steer access grant`: the time at which its access ends.
const UNTIL: &str = "steersman.io/access-until";

/// Subcommands of `access`.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum Access {
    /// Print a kubeconfig that has a role in a namespace until an end date
    Grant(Grant),
    /// List the grants
    #[command(visible_alias = "ls")]
    List(ClientFlags),
    /// End a grant at once
    Revoke {
        /// Name of the grant
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        client: ClientFlags,
    },
}

/// The arguments of `access grant`.
#[derive(Debug, Args)]
pub struct Grant {
    /// Name of the person or pipeline: lower-case letters and digits, with `-` or `.` between them
    #[arg(value_parser = name)]
    name: String,
    /// A Role of the namespace, or a ClusterRole such as `view`, `edit` or `admin`
    #[arg(long, value_name = "NAME")]
    role: String,
    /// Lifetime of the kubeconfig, such as `8h` or `90d`; at least 10m
    #[arg(long, value_name = "SPAN", default_value = "720h", value_parser = spans::read)]
    ttl: Duration,
    /// URL by which its user reaches the API. Default: that of your kubeconfig, or in place of a loopback address
    /// the advertised one
    #[arg(long, value_name = "URL")]
    server: Option<String>,
    #[command(flatten)]
    target: TargetFlags,
}

fn name(text: &str) -> Result<String, String> {
    if names::subdomain(text).is_ok() {
        return Ok(text.to_owned());
    }
    let lower = text.to_ascii_lowercase();
    let words: Vec<&str> = lower.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let similar = words.join("-");
    let example = if names::subdomain(&similar).is_ok() { &similar } else { "ann" };
    Err(format!("use up to 253 lower-case letters and digits, with `-` or `.` between them, such as {example}"))
}

/// Runs `access`.
///
/// # Errors
/// When a name is unknown or taken, or the server rejects a request. A failed grant is removed.
pub async fn run(command: Access) -> anyhow::Result<()> {
    match command {
        Access::Grant(grant) => grant.run().await,
        Access::List(client) => list(&Api::new(&client)?).await,
        Access::Revoke { name, client } => {
            revoke(&Api::new(&client)?, &name).await?;
            out::println(format!("the access of {name} is revoked"))
        }
    }
}

impl Grant {
    async fn run(self) -> anyhow::Result<()> {
        let Grant { name, role, ttl, server, target } = self;
        ensure!(ttl.as_secs() >= 600, "--ttl must be at least 10m");
        ensure!(server.as_ref().is_none_or(|url| url.starts_with("https://")), "--server must begin with https://");
        let api = Api::new(&target.client)?;
        let mut cluster = Api::cluster_entry(&target.client)?;
        let namespace = target.namespace.unwrap_or_else(|| api.namespace.clone());
        names::subdomain(&namespace).map_err(|reason| anyhow!("{namespace:?} is no namespace: {reason}"))?;
        ensure!(namespace != NAMESPACE, "a role in {NAMESPACE} would reach the other grants: choose another namespace");
        let found = api.json(ApiRequest::get(format!("/api/v1/namespaces/{namespace}"))).await?;
        let kind = role_kind(&api, &namespace, &role).await?;
        create(&api, "/api/v1/namespaces", &json!({"metadata": {"name": NAMESPACE}})).await?;
        let until = Time::from_secs(out::now()).after(ttl);
        let annotations = json!({IN_NAMESPACE: namespace, ROLE: role, UNTIL: until});
        if !create(&api, ACCOUNTS, &json!({"metadata": {"name": name, "annotations": annotations}})).await? {
            bail!("{name} has a grant: choose another name, or run `steer access revoke {name}` first");
        }
        let binding = json!({"metadata": {"name": format!("{NAMESPACE}:{name}")},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": role},
            "subjects": [{"kind": "ServiceAccount", "namespace": NAMESPACE, "name": name}]});
        let request = json!({"spec": {"expirationSeconds": ttl.as_secs()}});
        let issue = async {
            api.json(ApiRequest::post(format!("{RBAC}/namespaces/{namespace}/rolebindings"), &binding)).await?;
            api.json(ApiRequest::post(format!("{ACCOUNTS}/{name}/token"), &request)).await
        };
        let issued = match issue.await {
            Ok(issued) => issued,
            Err(error) => {
                revoke(&api, &name).await.with_context(|| format!("{error:#}; run `steer access revoke {name}`"))?;
                return Err(error);
            }
        };
        cluster["server"] = match server {
            Some(server) => server.into(),
            None => url_for_other_hosts(&api, cluster["server"].as_str().unwrap_or_default()).await.into(),
        };
        let context = json!({"cluster": "steersman", "user": name, "namespace": namespace});
        out::print(out::yaml(&json!({"apiVersion": "v1", "kind": "Config", "current-context": name,
            "clusters": [{"name": "steersman", "cluster": cluster}], "contexts": [{"name": name, "context": context}],
            "users": [{"name": name, "user": {"token": issued["status"]["token"]}}]}))?)?;
        out::eprintln(format!(
            "{name} has the role {role} in {namespace} until {until}, at {}",
            cluster["server"].as_str().unwrap_or_default()
        ));
        let level = found["metadata"]["labels"]["pod-security.kubernetes.io/enforce"].as_str();
        if role != "view" && level.is_none_or(|level| level == "privileged") {
            out::eprintln(format!(
                "warning: a user who can create pods controls their hosts, unless Pod Security is enforced: kubectl label \
                 namespace {namespace} pod-security.kubernetes.io/enforce=baseline"
            ));
        }
        Ok(())
    }
}

/// Returns the URL of the API for the user of a grant, who is usually on another host.
async fn url_for_other_hosts(api: &Api, own: &str) -> String {
    let address = own.trim_start_matches("https://").trim_end_matches('/');
    if !address.starts_with("localhost:") && !address.parse().is_ok_and(|at: SocketAddr| at.ip().is_loopback()) {
        return own.to_owned();
    }
    let advertised = advertised_servers(api).await.into_iter().find(|server| !server.ip().is_loopback());
    advertised.map_or_else(|| own.to_owned(), |server| format!("https://{server}"))
}

/// Creates an object, and returns whether its name was free.
async fn create(api: &Api, path: &str, object: &Value) -> anyhow::Result<bool> {
    match api.json(ApiRequest::post(path, object)).await {
        Err(error) if has_status(&error, 409) => Ok(false),
        created => created.map(|_| true),
    }
}

async fn role_kind(api: &Api, namespace: &str, role: &str) -> anyhow::Result<&'static str> {
    let mut encoded = String::new();
    crate::client::encode(role, &mut encoded);
    for (kind, path) in [("Role", format!("namespaces/{namespace}/roles")), ("ClusterRole", "clusterroles".into())] {
        if !role.is_empty() && api.find(ApiRequest::get(format!("{RBAC}/{path}/{encoded}"))).await?.is_some() {
            return Ok(kind);
        }
    }
    bail!("there is no role {role:?}: use view, edit, admin, or one of `steer get roles -n {namespace}`")
}

async fn list(api: &Api) -> anyhow::Result<()> {
    let accounts = api.json(ApiRequest::get(ACCOUNTS)).await?;
    let mut lines = vec![["NAME", "NAMESPACE", "ROLE", "UNTIL", "STATUS"].map(String::from).to_vec()];
    for account in accounts["items"].as_array().into_iter().flatten() {
        let metadata = &account["metadata"];
        let [namespace, role, until] = [IN_NAMESPACE, ROLE, UNTIL].map(|key| metadata["annotations"][key].as_str());
        let Some(end) = until.and_then(|until| Time::parse(until).ok()) else { continue };
        let status = if end.secs() > out::now() { "Active" } else { "Expired" };
        let cells = [metadata["name"].as_str(), namespace, role, until, Some(status)];
        lines.push(cells.map(|cell| cell.unwrap_or_default().to_owned()).to_vec());
    }
    out::print(out::columns(&lines, false))
}

/// Deletes the binding first: it would give its role to a later grant of the same name.
async fn revoke(api: &Api, name: &str) -> anyhow::Result<()> {
    let path = format!("{ACCOUNTS}/{name}");
    let account = api.find(ApiRequest::get(&path)).await?.unwrap_or_default();
    let namespace = account["metadata"]["annotations"][IN_NAMESPACE].as_str();
    let namespace = namespace.with_context(|| format!("{name} has no grant: `steer access list` shows all"))?;
    for path in [format!("{RBAC}/namespaces/{namespace}/rolebindings/{NAMESPACE}:{name}"), path] {
        api.find(ApiRequest::delete(path, &json!({}))).await?;
    }
    Ok(())
}
