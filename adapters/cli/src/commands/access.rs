//! `steer access`: kubeconfigs for people and pipelines.
//!
//! A grant is a service account, a binding and a token. The accounts have a namespace of their own: in that of
//! the role, a user with `edit` could get further tokens for them, without an end date.

mod addresses;
mod host_access;
pub mod restored;

use crate::client::{
    Api, ApiRequest, ClientFlags, MERGE_PATCH, SERVERS_EXTENSION, ScopeFlags, check_certificate, check_direct,
    has_status, is_loopback,
};
use crate::out;
use addresses::{Addresses, LISTEN_REMEDY};
use anyhow::{Context as _, anyhow, bail, ensure};
use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_application::builders::ALLOW_BUILDS;
use steersman_application::grants::{self, HOST_ACCESS, IN_NAMESPACE, ROLE, UNTIL};
use steersman_domain::views::rbac::Role;
use steersman_domain::{Map, Str, Time, names, spans};
use steersman_projects::releases::history::ACCESS_NAMESPACE as NAMESPACE;
use steersman_projects::typed;

const NAMESPACES: &str = "/api/v1/namespaces";
const CLUSTER_ADMIN: &str = "cluster-admin";
const ACCOUNTS: &str = "/api/v1/namespaces/steersman-access/serviceaccounts";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

/// The response to a TokenRequest.
#[derive(Deserialize)]
struct Issued {
    status: IssuedStatus,
}

#[derive(Deserialize)]
struct IssuedStatus {
    token: String,
}

/// A grant, as its service account records it.
struct Account {
    name: Str,
    /// `None` stands for all namespaces.
    namespace: Option<Str>,
    role: Option<Str>,
    until: Option<Str>,
}

impl Account {
    fn of(account: &Value) -> Self {
        let metadata = typed::metadata(account);
        let [namespace, role, until] = [IN_NAMESPACE, ROLE, UNTIL].map(|key| metadata.annotations.get(key).cloned());
        Account { name: metadata.name, namespace, role, until }
    }
}

/// Subcommands of `access`.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum Access {
    /// Print a kubeconfig that grants a role for a limited time, in one namespace or all of them. Creates the namespace
    /// if it does not exist
    Grant(Grant),
    /// List the grants
    #[command(visible_alias = "ls")]
    List(ClientFlags),
    /// Revoke a grant immediately, and close its watches and streams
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
    /// Name of the person or pipeline: lowercase letters and digits, optionally separated by `-` or `.`
    #[arg(value_parser = name)]
    name: String,
    /// Role to grant: a Role in the namespace, or a ClusterRole such as `view`, `edit`, `admin` or `cluster-admin`
    #[arg(long, value_name = "NAME")]
    role: String,
    /// How long the kubeconfig is valid, such as `8h` or `90d`. The minimum is 10m
    #[arg(long, value_name = "SPAN", default_value = "720h", value_parser = spans::read)]
    ttl: Duration,
    /// API server URL to put in the kubeconfig. Default: the URL in your own kubeconfig, or the advertised address if
    /// that URL is a loopback address
    #[arg(long, value_name = "URL")]
    server: Option<String>,
    /// Create the kubeconfig for use on another machine. Fails if there is no network address that the server's
    /// certificate covers
    #[arg(long)]
    remote: bool,
    /// Let the user's pods use host paths, host ports, privileged containers and the process runtime. This gives the user
    /// control of the hosts. Without it, a role that can create pods sets the namespace's Pod Security level to `baseline`
    #[arg(long)]
    allow_host_access: bool,
    /// Let everyone who may create pods in the namespace use the cluster's built-in image builder
    #[arg(long, conflicts_with = "all_namespaces")]
    allow_builds: bool,
    #[command(flatten)]
    scope: ScopeFlags,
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
            out::println(format!("revoked access for {name}"))
        }
    }
}

impl Grant {
    async fn run(self) -> anyhow::Result<()> {
        let Grant { name, role, ttl, .. } = &self;
        ensure!(ttl.as_secs() >= 600, "--ttl must be at least 10m");
        let is_https = |url: &String| url.starts_with("https://");
        ensure!(self.server.as_ref().is_none_or(is_https), "--server must begin with https://");
        let api = Api::new(&self.scope.target.client)?;
        let mut cluster = Api::cluster_entry(&self.scope.target.client)?;
        let scope = self.scope.scope(&api.namespace);
        let namespace = scope.namespace();
        if let Some(namespace) = namespace {
            names::subdomain(namespace)
                .map_err(|reason| anyhow!("{namespace:?} is not a valid namespace name: {reason}"))?;
            ensure!(
                namespace != NAMESPACE,
                "a role in {NAMESPACE} would give access to the other grants: choose another namespace"
            );
        }
        let addresses = Addresses::of(&api, self.server.clone()).await;
        let mut remarks = Vec::from_iter(self.check_address(&api, &addresses).await?);
        let found = find_role(&api, namespace, role).await?;
        if let Some(namespace) = namespace
            && found.can_create_pods
            && !self.allow_host_access
        {
            host_access::check(&api, namespace, name).await?;
        }
        let until = Time::from_secs(out::now()).after(*ttl);
        create_account(&api, &self, namespace, until).await?;
        remarks.extend(self.warning(namespace));
        let token = match self.issue(&api, namespace, &found).await {
            Ok(token) => token,
            Err(error) => {
                revoke(&api, name).await.with_context(|| format!("{error:#}; run `steer access revoke {name}`"))?;
                return Err(error);
            }
        };
        cluster["server"] = addresses.first.as_str().into();
        if !addresses.others.is_empty() {
            cluster["extensions"] = json!([{"name": SERVERS_EXTENSION, "extension": {"servers": addresses.others}}]);
        }
        let context = json!({"cluster": "steersman", "user": name, "namespace": namespace.unwrap_or("default")});
        out::print(out::yaml(&json!({"apiVersion": "v1", "kind": "Config", "current-context": name,
            "clusters": [{"name": "steersman", "cluster": cluster}], "contexts": [{"name": name, "context": context}],
            "users": [{"name": name, "user": {"token": token}}]}))?)?;
        let place = namespace.unwrap_or("all namespaces");
        out::eprintln(format!("{name} has the role {role} in {place} until {until}, at {}", addresses.first));
        remarks.iter().for_each(out::eprintln);
        Ok(())
    }

    /// Returns a remark on what may keep another machine from the address. With `--remote`, a sure obstacle is an error.
    async fn check_address(&self, api: &Api, addresses: &Addresses) -> anyhow::Result<Option<String>> {
        let url = &addresses.first;
        if api.is_tunnelled() {
            let Err(error) = check_direct(&self.scope.target.client, url).await else { return Ok(None) };
            let remedy = "open it with `steer environment init NAME --public-api`";
            ensure!(!self.remote, "the API is only reachable through SSH ({error:#}): leave out --remote, or {remedy}");
            return Ok(Some(format!(
                "note: the API is only reachable through SSH: use this kubeconfig with `steer environment add NAME FILE \
                 --ssh USER@HOST`, or {remedy}"
            )));
        }
        if is_loopback(url) {
            ensure!(!self.remote, "other machines cannot reach {url}: {LISTEN_REMEDY}");
            let note = "note: that address works only on this machine: for another one, add --remote";
            return Ok(self.server.is_none().then(|| note.to_owned()));
        }
        if let Err(error) = check_certificate(&self.scope.target.client, url).await {
            return if self.remote { Err(error) } else { Ok(Some(format!("warning: {error:#}"))) };
        }
        let note =
            "note: that is a private address: for a machine outside its network, set another address with --server";
        Ok((self.remote && self.server.is_none() && addresses.is_private()).then(|| note.to_owned()))
    }

    /// Returns a token for the account, and binds the role to it. The binding comes last, so that the user never has the
    /// role in a namespace that is still unprotected.
    async fn issue(&self, api: &Api, namespace: Option<&str>, role: &FoundRole) -> anyhow::Result<String> {
        let name = &self.name;
        // If the account of an earlier grant was deleted by hand, its binding would give its role to this one.
        match delete_binding(api, None, name).await {
            Err(error) if has_status(&error, 403) => {}
            deleted => deleted?,
        }
        let request = json!({"spec": {"expirationSeconds": self.ttl.as_secs()}});
        let issued = api.json(ApiRequest::post(format!("{ACCOUNTS}/{name}/token"), &request)).await?;
        let token = Issued::deserialize(issued).context("the server's response has no token")?.status.token;
        if let Some(namespace) = namespace {
            prepare_namespace(api, namespace).await?;
            if role.can_create_pods {
                host_access::settle(api, namespace, name, self.allow_host_access).await?;
            }
            if self.allow_builds {
                let patch = json!({"metadata": {"annotations": {ALLOW_BUILDS: "true"}}});
                api.json(ApiRequest::patch(format!("{NAMESPACES}/{namespace}"), MERGE_PATCH, &patch)).await?;
                out::eprintln(format!("namespace/{namespace} now allows builds in the cluster"));
            }
        }
        let binding = json!({"metadata": {"name": format!("{NAMESPACE}:{name}")},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": role.kind, "name": self.role},
            "subjects": [{"kind": "ServiceAccount", "namespace": NAMESPACE, "name": name}]});
        api.json(ApiRequest::post(bindings(namespace), &binding)).await?;
        Ok(token)
    }

    /// Returns the warning about a role that reaches less far than its name says, or further.
    fn warning(&self, namespace: Option<&str>) -> Option<String> {
        let Grant { name, role, .. } = self;
        match namespace {
            Some(namespace) if role == CLUSTER_ADMIN => Some(format!(
                "warning: {role} applies only to the namespace {namespace}: for cluster-wide access, run \
                 `steer access revoke {name}`, and grant it with --all-namespaces"
            )),
            Some(_) => None,
            None if role == "view" || role == CLUSTER_ADMIN => None,
            None => Some(
                "warning: a user who can create pods or tokens in all namespaces controls the hosts and the other grants"
                    .to_owned(),
            ),
        }
    }
}

async fn create_account(api: &Api, grant: &Grant, namespace: Option<&str>, until: Time) -> anyhow::Result<()> {
    let name = &grant.name;
    create(api, NAMESPACES, &json!({"metadata": {"name": NAMESPACE}})).await?;
    let mut annotations = Map::<Str>::default();
    annotations.insert(ROLE, grant.role.as_str().into());
    annotations.insert(UNTIL, until.to_string().into());
    if grant.allow_host_access {
        annotations.insert(HOST_ACCESS, "true".into());
    }
    // Without this annotation, earlier releases refuse to revoke the grant. They would leave its ClusterRoleBinding.
    if let Some(namespace) = namespace {
        annotations.insert(IN_NAMESPACE, namespace.into());
    }
    let is_new = create(api, ACCOUNTS, &json!({"metadata": {"name": name, "annotations": annotations}})).await?;
    ensure!(is_new, "{name} already has a grant: choose another name, or run `steer access revoke {name}` first");
    Ok(())
}

/// Creates a namespace if it is missing, which the user of a grant may not.
async fn prepare_namespace(api: &Api, namespace: &str) -> anyhow::Result<()> {
    let is_missing = api.find(ApiRequest::get(format!("{NAMESPACES}/{namespace}"))).await?.is_none();
    if is_missing && create(api, NAMESPACES, &json!({"metadata": {"name": namespace}})).await? {
        out::eprintln(format!("namespace/{namespace} created"));
    }
    Ok(())
}

/// Returns the path of the bindings of a namespace, or of the cluster.
fn bindings(namespace: Option<&str>) -> String {
    match namespace {
        Some(namespace) => format!("{RBAC}/namespaces/{namespace}/rolebindings"),
        None => format!("{RBAC}/clusterrolebindings"),
    }
}

async fn delete_binding(api: &Api, namespace: Option<&str>, name: &str) -> anyhow::Result<()> {
    api.find(ApiRequest::delete(format!("{}/{NAMESPACE}:{name}", bindings(namespace)), &json!({}))).await?;
    Ok(())
}

/// Creates an object, and returns whether its name was free.
async fn create(api: &Api, path: &str, object: &Value) -> anyhow::Result<bool> {
    match api.json(ApiRequest::post(path, object)).await {
        Err(error) if has_status(&error, 409) => Ok(false),
        created => Ok(created.map(|_| true)?),
    }
}

/// The Role or ClusterRole of a grant.
struct FoundRole {
    kind: &'static str,
    can_create_pods: bool,
}

async fn find_role(api: &Api, namespace: Option<&str>, role: &str) -> anyhow::Result<FoundRole> {
    let mut encoded = String::new();
    crate::client::encode(role, &mut encoded);
    let of_namespace = namespace.map(|namespace| ("Role", format!("namespaces/{namespace}/roles")));
    for (kind, path) in of_namespace.into_iter().chain([("ClusterRole", "clusterroles".into())]) {
        if !role.is_empty()
            && let Some(found) = api.find(ApiRequest::get(format!("{RBAC}/{path}/{encoded}"))).await?
        {
            let content =
                Role::deserialize(found).with_context(|| format!("cannot read the rules of the role {role}"))?;
            return Ok(FoundRole { kind, can_create_pods: grants::can_create_pods(&content) });
        }
    }
    let others = namespace.map_or_else(|| "clusterroles".to_owned(), |namespace| format!("roles -n {namespace}"));
    bail!("there is no role {role:?}: use view, edit, admin, or one of `steer get {others}`")
}

async fn list(api: &Api) -> anyhow::Result<()> {
    let accounts = api.list(&ApiRequest::get(ACCOUNTS)).await?;
    let mut lines = vec![["NAME", "NAMESPACE", "ROLE", "UNTIL", "STATUS"].map(String::from).to_vec()];
    for account in accounts.iter().map(Account::of) {
        let until = account.until.as_deref();
        let Some(end) = until.and_then(|until| Time::parse(until).ok()) else { continue };
        let status = if end.secs() > out::now() { "Active" } else { "Expired" };
        let namespace = account.namespace.as_deref().unwrap_or("*");
        let cells = [Some(account.name.as_str()), Some(namespace), account.role.as_deref(), until, Some(status)];
        lines.push(cells.map(|cell| cell.unwrap_or_default().to_owned()).to_vec());
    }
    out::print(out::columns(&lines, false))
}

/// Deletes the binding first: it would give its role to a later grant of the same name.
async fn revoke(api: &Api, name: &str) -> anyhow::Result<()> {
    let path = format!("{ACCOUNTS}/{name}");
    let account = api.find(ApiRequest::get(&path)).await?.as_ref().map(Account::of);
    let Some(Account { namespace, role: Some(_), .. }) = account else {
        bail!("{name} has no grant: see `steer access list`");
    };
    delete_binding(api, namespace.as_deref(), name).await?;
    api.find(ApiRequest::delete(path, &json!({}))).await?;
    Ok(())
}
