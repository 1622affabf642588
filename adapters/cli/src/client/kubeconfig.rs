//! Kubeconfig files: server, credentials and namespace. Several files in `KUBECONFIG` are merged as
//! kubectl does: the first entry with a name wins.

mod identity;

mod environment;

use super::extensions::{SERVERS, SSH_TUNNEL};
use super::fallback;
use super::flags::ClientFlags;
use super::impersonation::Impersonation;
use super::kubeconfig_variable;
use super::plugin::Plugin;
use super::ssh_tunnel::SshTunnel;
use anyhow::{Context as _, bail};
use base64::Engine as _;
use hyper::HeaderMap;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use steersman_domain::Time;

/// Resolved contents of a kubeconfig: referenced files are read and base64 is decoded.
#[derive(Default)]
pub(super) struct ResolvedConfig {
    /// Source of the settings, for messages.
    pub(super) source: String,
    pub(super) server: String,
    /// Other servers of the same cluster.
    pub(super) other_servers: Vec<String>,
    pub(super) tunnel: Option<SshTunnel>,
    pub(super) tls_server_name: Option<String>,
    /// True if any certificate of the server is accepted.
    pub(super) is_insecure: bool,
    /// PEM. Without it, the authorities of the system count.
    pub(super) ca_certificate: Option<Vec<u8>>,
    /// PEM.
    pub(super) certificate: Option<Vec<u8>>,
    /// PEM.
    pub(super) key: Option<Vec<u8>>,
    pub(super) token: Option<String>,
    /// The end of the credentials that a plugin has given, if it has named one.
    pub(super) expiry: Option<Time>,
    /// The headers that ask for the rights of another user.
    pub(super) impersonation: HeaderMap,
    /// The cluster's settings for a credential plugin.
    pub(super) plugin_config: Option<serde_json::Value>,
    pub(super) namespace: String,
    /// The name of the environment that selected the cluster.
    pub(super) environment: Option<String>,
}

impl std::fmt::Debug for ResolvedConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The other fields are secrets.
        f.debug_struct("ResolvedConfig")
            .field("from", &self.source)
            .field("server", &self.server)
            .finish_non_exhaustive()
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct File {
    current_context: String,
    clusters: Vec<NamedCluster>,
    users: Vec<NamedUser>,
    contexts: Vec<NamedContext>,
}

#[derive(Debug, Deserialize)]
struct NamedCluster {
    name: String,
    #[serde(default)]
    cluster: Cluster,
    #[serde(skip)]
    dir: PathBuf,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct Cluster {
    server: String,
    #[serde(deserialize_with = "non_empty")]
    tls_server_name: Option<String>,
    #[serde(deserialize_with = "non_empty")]
    certificate_authority: Option<PathBuf>,
    certificate_authority_data: Option<String>,
    insecure_skip_tls_verify: bool,
    #[serde(deserialize_with = "non_empty")]
    proxy_url: Option<String>,
    extensions: Vec<Extension>,
}

/// A cluster extension, for settings that are not part of Kubernetes.
#[derive(Debug, Deserialize)]
struct Extension {
    #[serde(default)]
    name: String,
    #[serde(default)]
    extension: serde_json::Value,
}

/// The extension with a cluster's settings for credential plugins.
const PLUGIN_CONFIG: &str = "client.authentication.k8s.io/exec";

#[derive(Deserialize)]
struct NamedUser {
    name: String,
    #[serde(default)]
    user: User,
    /// The kubeconfig that has the entry.
    #[serde(skip)]
    file: PathBuf,
    #[serde(skip)]
    dir: PathBuf,
}

impl std::fmt::Debug for NamedUser {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NamedUser").field("name", &self.name).finish_non_exhaustive()
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct User {
    #[serde(deserialize_with = "non_empty")]
    client_certificate: Option<PathBuf>,
    client_certificate_data: Option<String>,
    #[serde(deserialize_with = "non_empty")]
    client_key: Option<PathBuf>,
    client_key_data: Option<String>,
    #[serde(deserialize_with = "non_empty")]
    token: Option<String>,
    #[serde(rename = "tokenFile", deserialize_with = "non_empty")]
    token_file: Option<PathBuf>,
    #[serde(deserialize_with = "non_empty")]
    username: Option<String>,
    exec: Option<Plugin>,
    auth_provider: Option<serde_json::Value>,
    #[serde(rename = "as")]
    as_user: Option<String>,
    as_uid: Option<String>,
    as_groups: Vec<String>,
    as_user_extra: BTreeMap<String, Vec<String>>,
}

#[derive(Debug, Deserialize)]
struct NamedContext {
    name: String,
    #[serde(default)]
    context: Context,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Context {
    cluster: String,
    user: String,
    namespace: Option<String>,
}

/// Reads an optional text. As in kubectl, an empty text is the same as none.
fn non_empty<'de, D: Deserializer<'de>, T: From<String>>(deserializer: D) -> Result<Option<T>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    Ok(text.filter(|text| !text.is_empty()).map(T::from))
}

/// The names in a context of a kubeconfig.
#[derive(Clone, Debug)]
pub struct ContextId {
    pub name: String,
    /// The address of its cluster.
    pub server: String,
    pub user: String,
    pub namespace: String,
}

impl ContextId {
    /// Returns the context that the flags select. It runs no plugin.
    ///
    /// # Errors
    /// When the kubeconfig is missing or malformed, or lacks the context.
    pub fn of(flags: &ClientFlags) -> anyhow::Result<Self> {
        let (file, source) = merged(flags)?;
        Ok(file.select(flags.context.as_deref()).with_context(|| format!("in the kubeconfig {source}"))?.0)
    }
}

/// Returns a hash of the user of the selected context, which outlasts renewals of the credentials. It runs no plugin.
pub(crate) fn user_fingerprint(flags: &ClientFlags) -> anyhow::Result<u64> {
    let (file, source) = merged(flags)?;
    let (context, _) = file.select(flags.context.as_deref()).with_context(|| format!("in the kubeconfig {source}"))?;
    Ok(file.users.iter().find(|user| user.name == context.user).map_or(0, NamedUser::fingerprint))
}

/// Reads the kubeconfig that the flags and `KUBECONFIG` select.
pub(super) fn load(flags: &ClientFlags) -> anyhow::Result<ResolvedConfig> {
    let (file, source) = merged(flags)?;
    let mut access = file.resolve(flags.context.as_deref()).with_context(|| format!("in the kubeconfig {source}"))?;
    if let Some((tunnel, environment)) = access.tunnel.as_mut().zip(flags.environment.as_ref()) {
        tunnel.add_fallbacks(&environment.servers);
    }
    let namespace = flags.environment_namespace().unwrap_or_else(|| access.namespace.clone());
    let environment = flags.environment.as_ref().map(|environment| environment.name.clone());
    Ok(ResolvedConfig { source, namespace, environment, ..access })
}

/// Returns the selected files as one, and their names.
fn merged(flags: &ClientFlags) -> anyhow::Result<(File, String)> {
    if let Some(environment) = &flags.environment {
        return environment::credentials(flags, environment);
    }
    let paths = match &flags.kubeconfig {
        Some(path) => vec![path.clone()],
        None => match kubeconfig_variable::value() {
            Some(list) => std::env::split_paths(&list).filter(|path| path.exists()).collect(),
            None => vec![default_path()?],
        },
    };
    let mut file = File::default();
    for path in &paths {
        file.merge(read(path)?);
    }
    let source = paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ");
    if source.is_empty() {
        let named = kubeconfig_variable::value().unwrap_or_default();
        bail!(
            "no file in {} exists ({}): start a cluster with `steer up`, or set --kubeconfig",
            kubeconfig_variable::name(),
            named.display()
        );
    }
    if flags.falls_back()
        && let Ok((context, _)) = file.select(flags.context.as_deref())
    {
        fallback::announce(&context.name, &context.server, &source);
    }
    Ok((file, source))
}

/// Returns the kubeconfig for which neither a flag nor `KUBECONFIG` is needed.
fn default_path() -> anyhow::Result<PathBuf> {
    if let Some(path) = fallback::chosen() {
        return Ok(path.clone());
    }
    let path = crate::local::data_dir(None)?.join("kubeconfig");
    if matches!(path.try_exists(), Ok(false))
        && let Some(other) = fallback::kubectl_config()
    {
        bail!(
            "no kubeconfig at {}: start a cluster with `steer up`, or set --kubeconfig. This command does not use {} \
             unless you specify it",
            path.display(),
            other.display()
        );
    }
    Ok(path)
}

fn read(path: &Path) -> anyhow::Result<File> {
    let bytes = match std::fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            bail!("no kubeconfig at {}: start a cluster with `steer up`, or set --kubeconfig", path.display())
        }
        Err(error) => return Err(error).with_context(|| format!("cannot read the kubeconfig {}", path.display())),
    };
    let text = steersman_compose::decode_text(&bytes)
        .with_context(|| format!("cannot read the kubeconfig {}", path.display()))?;
    let mut file = parse(&text).with_context(|| format!("the kubeconfig {} is malformed", path.display()))?;
    let dir = path.parent().unwrap_or(Path::new(".")).to_path_buf();
    file.clusters.iter_mut().for_each(|cluster| cluster.dir.clone_from(&dir));
    for user in &mut file.users {
        user.file = path.to_owned();
        user.dir.clone_from(&dir);
    }
    Ok(file)
}

fn parse(text: &str) -> anyhow::Result<File> {
    // No snippet, since the text around an error may contain a key.
    let options = || serde_saphyr::options! { with_snippet: false };
    let parsed = serde_saphyr::from_str_with_options(text, options());
    parsed.or_else(|error| {
        // `user:` without a value is null, which kubectl takes for an empty user.
        let mut value: serde_json::Value = serde_saphyr::from_str_with_options(text, options())?;
        remove_nulls(&mut value);
        serde_json::from_value(value).map_err(|_| error.into())
    })
}

fn remove_nulls(value: &mut serde_json::Value) {
    match value {
        serde_json::Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        serde_json::Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

impl File {
    fn merge(&mut self, other: File) {
        if self.current_context.is_empty() {
            self.current_context = other.current_context;
        }
        // Lookups return the first match, so earlier files win.
        self.clusters.extend(other.clusters);
        self.users.extend(other.users);
        self.contexts.extend(other.contexts);
    }

    fn select(&self, context: Option<&str>) -> anyhow::Result<(ContextId, &NamedCluster)> {
        let wanted = context.unwrap_or(&self.current_context);
        if wanted.is_empty() {
            bail!("no current-context is set: select one with --context");
        }
        let context = self.contexts.iter().find(|context| context.name == wanted);
        let context = &context.with_context(|| format!("context {wanted:?} not found"))?.context;
        let cluster = self.clusters.iter().find(|cluster| cluster.name == context.cluster);
        let cluster = cluster.with_context(|| format!("cluster {:?} not found", context.cluster))?;
        let namespace = context.namespace.clone().filter(|namespace| !namespace.is_empty());
        let namespace = namespace.unwrap_or_else(|| "default".to_owned());
        let server = cluster.cluster.server.clone();
        Ok((ContextId { name: wanted.to_owned(), server, user: context.user.clone(), namespace }, cluster))
    }

    fn resolve(self, context: Option<&str>) -> anyhow::Result<ResolvedConfig> {
        let (context, cluster) = self.select(context)?;
        let mut access = cluster.cluster.resolve(&cluster.dir)?;
        let user = self.users.iter().find(|user| user.name == context.user);
        match user {
            Some(user) => user.user.add_to(&mut access, &user.dir).with_context(|| format!("user {}", user.name))?,
            None if context.user.is_empty() => {}
            None => bail!("user {:?} not found", context.user),
        }
        access.namespace = context.namespace;
        Ok(access)
    }
}

impl Cluster {
    fn resolve(&self, dir: &Path) -> anyhow::Result<ResolvedConfig> {
        if self.proxy_url.is_some() {
            bail!("proxy-url is not supported");
        }
        let data = self.certificate_authority_data.as_deref();
        let plugin_config = self.extensions.iter().find(|entry| entry.name == PLUGIN_CONFIG);
        let tunnel = self.extensions.iter().find(|entry| entry.name == SSH_TUNNEL);
        let tunnel = tunnel.map(|entry| SshTunnel::deserialize(&entry.extension)).transpose();
        Ok(ResolvedConfig {
            tunnel: tunnel.with_context(|| format!("the extension {SSH_TUNNEL} is malformed"))?,
            plugin_config: plugin_config.map(|entry| entry.extension.clone()),
            server: self.server.clone(),
            other_servers: self.other_servers(),
            is_insecure: self.insecure_skip_tls_verify,
            tls_server_name: self.tls_server_name.clone(),
            ca_certificate: data_or_file(
                "certificate-authority-data",
                data,
                self.certificate_authority.as_deref(),
                dir,
            )?,
            ..ResolvedConfig::default()
        })
    }
}

impl Cluster {
    fn other_servers(&self) -> Vec<String> {
        let entry = self.extensions.iter().filter(|entry| entry.name == SERVERS);
        let servers = entry.flat_map(|entry| entry.extension["servers"].as_array()).flatten();
        servers.filter_map(|server| server.as_str()).map(str::to_owned).collect()
    }
}

impl User {
    fn add_to(&self, access: &mut ResolvedConfig, dir: &Path) -> anyhow::Result<()> {
        if self.auth_provider.is_some() || self.username.is_some() {
            bail!("only client certificates, tokens and exec are supported, not auth-provider or password");
        }
        let impersonation = Impersonation {
            user: self.as_user.as_deref().unwrap_or_default(),
            uid: self.as_uid.as_deref().unwrap_or_default(),
            groups: &self.as_groups,
            extra: &self.as_user_extra,
        };
        access.impersonation = impersonation.headers()?;
        let certificate = self.client_certificate_data.as_deref();
        access.certificate =
            data_or_file("client-certificate-data", certificate, self.client_certificate.as_deref(), dir)?;
        let key = self.client_key_data.as_deref();
        access.key = data_or_file("client-key-data", key, self.client_key.as_deref(), dir)?;
        access.token = self.token(dir)?;
        // As in kubectl, a token or a certificate makes the plugin needless.
        let has_credentials = access.token.is_some() || (access.certificate.is_some() && access.key.is_some());
        match &self.exec {
            Some(plugin) if !has_credentials => plugin.add_to(access, dir),
            _ => Ok(()),
        }
    }

    /// Returns the token. As in kubectl, `tokenFile` comes first, since another program may renew that file.
    fn token(&self, dir: &Path) -> anyhow::Result<Option<String>> {
        let Some(file) = &self.token_file else { return Ok(self.token.clone()) };
        match read_token(&dir.join(file)) {
            Err(_) if self.token.is_some() => Ok(self.token.clone()),
            token => token.map(Some),
        }
    }
}

fn read_token(path: &Path) -> anyhow::Result<String> {
    let text = String::from_utf8(read_file(path)?).context("tokenFile is not text")?;
    let token = text.trim();
    if token.is_empty() {
        bail!("the tokenFile {} is empty", path.display());
    }
    Ok(token.to_owned())
}

fn data_or_file(name: &str, data: Option<&str>, file: Option<&Path>, dir: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    match (data.filter(|data| !data.is_empty()), file) {
        (Some(data), _) => {
            // `base64` wraps its output, and people paste it with the line breaks.
            let data: String = data.split_whitespace().collect();
            let decoded = base64::engine::general_purpose::STANDARD.decode(data);
            Ok(Some(decoded.with_context(|| format!("{name} is not base64"))?))
        }
        (None, Some(file)) => read_file(&dir.join(file)).map(Some),
        (None, None) => Ok(None),
    }
}

fn read_file(path: &Path) -> anyhow::Result<Vec<u8>> {
    std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

#[cfg(test)]
mod tests;
