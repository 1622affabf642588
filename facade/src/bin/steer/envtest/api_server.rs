//! `kube-apiserver`: a cluster in memory, configured by the flags of kube-apiserver.

use super::flags::Flags;
use crate::server::authentication_flags::AuthenticationLine;
use crate::server::parent::Parent;
use crate::server::test_cluster::like_kubernetes;
use crate::server::{admission_file, token_file};
use anyhow::{Context as _, bail};
use clap::{CommandFactory as _, Parser as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman::application::api::ServiceCidr;
use steersman::http::AuditOptions;
use steersman::http::pki::{Authority, Identity, ServingTls};
use steersman::{ClusterBuilder, Healing, KubernetesVersion};
use steersman_cli::out;
use steersman_http::pki::write_private;
use steersman_serving::stop;

/// The variable that turns on controllers, the scheduler and a simulated node.
const CONTROLLERS: &str = "STEERSMAN_CONTROLLERS";

/// controller-runtime passes some flags only if a line of this text starts with them.
const HELP: &str = "\
Steersman in place of kube-apiserver, for envtest. Objects are kept in memory.
With STEERSMAN_CONTROLLERS=1 it also runs controllers, a scheduler and a simulated node.

Flags:
  --admission-control-config-file FILE         Only for PodSecurity
  --advertise-address IP                       Address in the Service kubernetes
  --allow-privileged                           Always true
  --audit-log-path FILE                        Audit log, or - for standard output
  --audit-policy-file FILE                     Default: the metadata of requests
  --authentication-config FILE                 OIDC providers. Or the flags --oidc-…
  --authorization-mode MODES                   Always RBAC
  --bind-address IP                            Default: 127.0.0.1
  --cert-dir DIR                               Has apiserver.crt and apiserver.key; created if missing
  --client-ca-file FILE                        Authorities of client certificates
  --default-not-ready-toleration-seconds N     Default: 300
  --default-unreachable-toleration-seconds N   Default: 300
  --disable-admission-plugins NAMES            Only ServiceAccount can be disabled
  --emulated-version VERSION                   Default: that of `steer envtest-assets`
  --enable-admission-plugins NAMES             Only plugins that are always enabled
  --etcd-servers URLS                          Not contacted
  --secure-port PORT                           Default: 6443
  --service-account-issuer URL                 Issuer of tokens
  --service-account-key-file FILE              Keys that verify them
  --service-account-signing-key-file FILE      Key that signs them
  --service-cluster-ip-range CIDR              IPv4. Default: 10.0.0.0/24
  --tls-cert-file FILE                         Serving certificate, instead of that in --cert-dir
  --tls-private-key-file FILE                  Its key
  --token-auth-file FILE                       Bearer tokens

Other flags are ignored, with a warning if they change the behaviour of kube-apiserver.";

/// Prefixes of the flags that clients cannot observe: storage, logs, profiling and shutdown.
const UNOBSERVABLE: [&str; 11] = [
    "contention-profiling",
    "delete-collection-workers",
    "encryption-provider-",
    "etcd-",
    "insecure-bind-address",
    "log",
    "profiling",
    "shutdown-",
    "storage-",
    "vmodule",
    "watch-cache",
];

/// Admission plugins whose rules always apply, unless `ServiceAccount` is disabled.
const ENABLED_PLUGINS: [&str; 15] = [
    "DefaultStorageClass",
    "DefaultTolerationSeconds",
    "LimitRanger",
    "MutatingAdmissionWebhook",
    "NamespaceLifecycle",
    "NodeRestriction",
    "PersistentVolumeClaimResize",
    "PodSecurity",
    "Priority",
    "ResourceQuota",
    "RuntimeClass",
    "ServiceAccount",
    "StorageObjectInUseProtection",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionWebhook",
];

/// Serves the API until a stop signal, or until the parent process ends.
///
/// # Errors
/// When a flag or one of its files is invalid, or the address is in use.
pub(super) fn run(mut flags: Flags, version: KubernetesVersion) -> anyhow::Result<()> {
    if flags.take_help() {
        return out::println(HELP);
    }
    if flags.take("version").is_some() {
        return out::println(format!("Kubernetes v{version}.0+steersman-{}", env!("CARGO_PKG_VERSION")));
    }
    let parent = Parent::current();
    let builder = match std::env::var(CONTROLLERS).unwrap_or_default().as_str() {
        "1" | "true" => like_kubernetes().nodes(0).simulated_nodes(1),
        "" | "0" | "false" => like_kubernetes().api_server_only(),
        other => bail!("invalid value {other:?} for {CONTROLLERS}: write 1 or 0"),
    };
    let builder = builder.kubernetes_version(emulated_version(&mut flags).unwrap_or(version));
    let builder = network(builder, &mut flags)?;
    let builder = admission(builder, &mut flags)?;
    let builder = access(builder, &mut flags)?;
    flags.take("v");
    for name in flags.remaining() {
        if !UNOBSERVABLE.iter().any(|prefix| name.starts_with(prefix)) {
            warn(name, "Steersman has no such setting");
        }
    }
    stop::block_on(async move |mut stop| {
        let _cluster = builder.start().await?;
        parent.ended_or_signalled(&mut stop).await;
        Ok(())
    })
}

fn warn(flag: &str, reason: &str) {
    out::eprintln(format!("warning: --{flag} is ignored: {reason}"));
}

/// Returns the version in `--emulated-version`, which is written as `1.35` or `kube=1.35`.
fn emulated_version(flags: &mut Flags) -> Option<KubernetesVersion> {
    let text = flags.take("emulated-version")?;
    // Earlier releases ignored this flag, so it must not stop the start.
    let parsed = text.trim_start_matches("kube=").parse::<KubernetesVersion>();
    parsed.inspect_err(|error| warn("emulated-version", &error.to_string())).ok()
}

/// Applies the flags for addresses and the serving certificate.
fn network(mut builder: ClusterBuilder, flags: &mut Flags) -> anyhow::Result<ClusterBuilder> {
    // kube-apiserver listens on all addresses by default, which a test does not need.
    let ip: IpAddr = flags.take_parsed("bind-address")?.unwrap_or(Ipv4Addr::LOCALHOST.into());
    builder = builder.listen(SocketAddr::new(ip, flags.take_parsed("secure-port")?.unwrap_or(6443)));
    if let Some(address) = flags.take_parsed("advertise-address")? {
        builder = builder.address(address);
    }
    if flags.take("insecure-port").is_some_and(|port| port != "0") {
        warn("insecure-port", "the API is only served over HTTPS");
    }
    let (ipv6, ipv4): (Vec<_>, Vec<_>) =
        flags.take_list("service-cluster-ip-range").into_iter().partition(|range| range.contains(':'));
    for range in ipv6 {
        warn(&format!("service-cluster-ip-range={range}"), "cluster IPs are IPv4");
    }
    let range = ServiceCidr::parse(ipv4.first().map_or("10.0.0.0/24", String::as_str))?;
    let client_authorities = flags.take("client-ca-file").map(|file| read(file.as_ref())).transpose()?;
    let tls = ServingTls::new(&serving_identity(flags, ip)?, client_authorities.as_deref())?;
    Ok(builder.service_cidr(range).serving_tls(tls))
}

fn read(file: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
}

/// Returns the serving certificate with its key. As kube-apiserver does, it creates them in
/// `--cert-dir` if they are missing.
fn serving_identity(flags: &mut Flags, ip: IpAddr) -> anyhow::Result<Identity> {
    let dir = flags.take("cert-dir").map(PathBuf::from);
    let (certificate, key) = match (flags.take("tls-cert-file"), flags.take("tls-private-key-file"), dir) {
        (Some(certificate), Some(key), _) => (PathBuf::from(certificate), PathBuf::from(key)),
        (None, None, Some(dir)) => {
            let certificate = dir.join("apiserver.crt");
            let key = dir.join("apiserver.key");
            if !certificate.exists() && !key.exists() {
                std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
                let authority = Authority::generate()?;
                let identity = authority.server(&["localhost"], &[Ipv4Addr::LOCALHOST.into(), ip])?;
                write_private(&key, &identity.key)?;
                // With the authority, so that clients can use the file to verify the server.
                write_private(&certificate, &(identity.certificate + authority.certificate()))?;
            }
            (certificate, key)
        }
        _ => bail!("no serving certificate: set --cert-dir, or both --tls-cert-file and --tls-private-key-file"),
    };
    Ok(Identity { certificate: read(&certificate)?, key: read(&key)? })
}

/// Applies the flags for admission.
fn admission(mut builder: ClusterBuilder, flags: &mut Flags) -> anyhow::Result<ClusterBuilder> {
    for plugin in flags.take_list("disable-admission-plugins") {
        if plugin == "ServiceAccount" {
            builder = builder.without_service_account_admission();
        } else if ENABLED_PLUGINS.contains(&plugin.as_str()) {
            warn(&format!("disable-admission-plugins={plugin}"), "its rules always apply");
        }
    }
    for plugin in flags.take_list("enable-admission-plugins") {
        if !ENABLED_PLUGINS.contains(&plugin.as_str()) {
            warn(&format!("enable-admission-plugins={plugin}"), "Steersman has no such plugin");
        }
    }
    // Earlier releases ignored this file, so one for other plugins must not stop the start.
    match admission_file::read(flags.take("admission-control-config-file").as_ref().map(AsRef::as_ref)) {
        Ok(settings) => builder = builder.pod_security(settings),
        Err(error) => warn("admission-control-config-file", &format!("{error:#}")),
    }
    if flags.take("allow-privileged").is_some_and(|allowed| allowed != "true") {
        warn("allow-privileged", "privileged containers are always accepted");
    }
    let mut toleration = |name| flags.take_parsed(name).map(|seconds| Duration::from_secs(seconds.unwrap_or(300)));
    let healing = Healing::default()
        .default_not_ready_toleration(toleration("default-not-ready-toleration-seconds")?)
        .default_unreachable_toleration(toleration("default-unreachable-toleration-seconds")?);
    Ok(builder.healing(healing))
}

/// Applies the flags for authentication, authorization and the audit log.
fn access(mut builder: ClusterBuilder, flags: &mut Flags) -> anyhow::Result<ClusterBuilder> {
    if let Some(file) = flags.take("token-auth-file") {
        builder = builder.tokens(token_file::read(file.as_ref())?);
    }
    if let Some(path) = flags.take("audit-log-path") {
        let policy = flags.take("audit-policy-file");
        builder = builder.audit_log(policy.iter().fold(AuditOptions::new(path), AuditOptions::policy_file).open()?);
    }
    for mode in flags.take_list("authorization-mode") {
        if !matches!(mode.as_str(), "RBAC" | "Node") {
            warn(&format!("authorization-mode={mode}"), "requests are authorized by RBAC");
        }
    }
    let mut line = Vec::new();
    for name in AuthenticationLine::command().get_arguments().filter_map(clap::Arg::get_long) {
        let values = flags.take_all(name).into_iter().filter(|value| !value.is_empty());
        line.extend(values.map(|value| format!("--{name}={value}")));
    }
    // Earlier releases ignored these flags, so they must not stop the start.
    match AuthenticationLine::try_parse_from(line)?.flags.settings() {
        Ok(settings) => builder = builder.authentication(settings),
        Err(error) => out::eprintln(format!("warning: the flags for OIDC and service accounts are ignored: {error:#}")),
    }
    Ok(builder)
}
