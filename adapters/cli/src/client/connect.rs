//! The way to each server of a kubeconfig: its address, and TLS with the certificates of the kubeconfig.

use super::flags::ClientFlags;
use super::kubeconfig::{self, ResolvedConfig};
use crate::ssh::{Ssh, Tunnel};
use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use hyper::http::uri::Authority;
use hyper::{HeaderMap, Request, Uri};
use rustls::ClientConfig;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use steersman_network::outbound::{self, Client};
use steersman_network::retries::CONNECT_TIMEOUT;
use steersman_network::tls::{self, Trust};

/// The time for a connection through SSH, which may include typing a passphrase.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(55);

/// The client for one server.
pub(super) struct Connector {
    /// The server's address as the kubeconfig writes it.
    pub(super) server: String,
    /// Bearer token from the kubeconfig, if it has one.
    pub(super) token: Option<String>,
    /// The headers that ask for the rights of another user. Every request has them.
    pub(super) impersonation: HeaderMap,
    pub(super) client: Client,
    /// The machine that connections go through, if they use a tunnel.
    pub(super) ssh_destination: Option<String>,
    scheme: &'static str,
    /// `host:port`, or only the host.
    authority: String,
    /// The name that the certificate must have.
    host: String,
    /// The path of the address, as behind a proxy for several clusters.
    prefix: String,
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The other fields are secrets.
        f.debug_struct("Connector").field("server", &self.server).finish_non_exhaustive()
    }
}

impl Connector {
    /// Prepares a connector for each server; opens no connection.
    pub(super) fn all(access: &ResolvedConfig) -> anyhow::Result<Vec<Self>> {
        let all: anyhow::Result<_> = match &access.tunnel {
            Some(tunnel) if !tunnel.destinations.is_empty() => {
                let through = |destination: &String| Self::prepare_through(access, &access.server, Some(destination));
                tunnel.destinations.iter().map(through).collect()
            }
            Some(_) | None => {
                let servers = [&access.server].into_iter().chain(&access.other_servers);
                servers.map(|server| Self::prepare(access, server)).collect()
            }
        };
        all.with_context(|| format!("in the kubeconfig {}", access.source))
    }

    fn prepare(access: &ResolvedConfig, server: &str) -> anyhow::Result<Self> {
        Self::prepare_through(access, server, None)
    }

    fn prepare_through(access: &ResolvedConfig, server: &str, destination: Option<&str>) -> anyhow::Result<Self> {
        let tunnel = destination.zip(access.tunnel.as_ref().map(|tunnel| tunnel.address));
        let invalid = || format!("invalid server address {server:?}: write https://HOST:PORT");
        let url: Uri = server.parse().ok().with_context(invalid)?;
        let scheme = match url.scheme_str() {
            Some("https") => "https",
            Some("http") => "http",
            _ => bail!(invalid()),
        };
        let authority = url.authority().filter(|authority| is_host_and_port(authority)).with_context(invalid)?;
        let prefix = url.path().trim_end_matches('/').to_owned();
        let host = host_of(server).with_context(invalid)?;
        // Each server's certificate has the address at the tunnel's end, but not another server's public one.
        let host =
            access.tls_server_name.clone().or(tunnel.map(|(_, address)| address.ip().to_string())).unwrap_or(host);
        let mut tls = Err(outbound::Error::Configuration(format!("{server} does not use TLS")));
        if scheme == "https" {
            ServerName::try_from(host.as_str()).context("the server name cannot be used in a certificate")?;
            tls = Ok(Arc::new(tls_config(access)?));
        }
        let builder = Client::builder(move || tls.clone()).server_name(host.clone());
        let builder = match tunnel {
            Some((destination, address)) => builder
                .dial(Tunnel { ssh: Ssh::new(destination)?, address: address.to_string() })
                .connect_timeout(LOGIN_TIMEOUT),
            None => builder.connect_timeout(CONNECT_TIMEOUT),
        };
        let authority = authority.to_string();
        Ok(Self {
            server: server.to_owned(),
            token: access.token.clone(),
            impersonation: access.impersonation.clone(),
            client: builder.build(),
            ssh_destination: destination.map(str::to_owned),
            scheme,
            authority,
            host,
            prefix,
        })
    }

    /// Returns the URL for a path with its query.
    pub(super) fn url(&self, target: &str) -> anyhow::Result<Uri> {
        let url = Uri::builder().scheme(self.scheme).authority(self.authority.as_str());
        Ok(url.path_and_query(format!("{}{target}", self.prefix)).build()?)
    }

    /// Returns the error for a request to this server that has no response.
    pub(super) fn unreachable(&self, reason: anyhow::Error) -> anyhow::Error {
        match &self.ssh_destination {
            Some(destination) => reason.context(format!("cannot reach the server through SSH to {destination}")),
            None => reason.context(format!("cannot reach the server at {}", self.server)),
        }
    }

    /// Returns the reason for an error of the client, without the address of the server.
    pub(super) fn explain(&self, error: outbound::Error) -> anyhow::Error {
        match error {
            outbound::Error::Dial { reason, .. } => anyhow::Error::msg(reason),
            outbound::Error::Handshake(error) if self.ssh_destination.is_some() && is_closed(&error) => {
                anyhow::anyhow!(
                    "the tunnel closed: check `systemctl status steersman` there, and that sshd has AllowTcpForwarding on"
                )
            }
            outbound::Error::Handshake(error) if is_closed(&error) => anyhow::anyhow!(
                "it closed the connection during the TLS handshake. If it has --api-allow-from, add this machine's address"
            ),
            outbound::Error::Handshake(error) => explain_tls_error(&error, &self.host),
            error => error.into(),
        }
    }
}

fn is_closed(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
}

/// Checks that a URL works from this machine without the kubeconfig's tunnel.
pub(crate) async fn check_direct(flags: &ClientFlags, url: &str) -> anyhow::Result<()> {
    let connector = Connector::prepare(&kubeconfig::load(flags)?, url)?;
    let request = Request::get(connector.url("/livez")?).body(Bytes::new())?;
    connector.client.send(request).await.map(drop).map_err(|error| connector.unreachable(connector.explain(error)))
}

/// Checks that the server of a kubeconfig has a certificate for another URL. It does not connect to that URL, which may
/// work only from outside.
pub(crate) async fn check_certificate(flags: &ClientFlags, url: &str) -> anyhow::Result<()> {
    let mut access = kubeconfig::load(flags)?;
    access.tls_server_name = Some(Connector::prepare(&access, url)?.host);
    let connector = Connector::prepare(&access, &access.server)?;
    let request = Request::get(connector.url("/livez")?).body(Bytes::new())?;
    match tokio::time::timeout(CONNECT_TIMEOUT, connector.client.send(request)).await {
        Ok(Err(error @ outbound::Error::Handshake(_))) => Err(connector.explain(error)),
        // No other failure is about the certificate.
        _ => Ok(()),
    }
}

/// Returns whether a URL leads to the machine on which it is used.
pub(crate) fn is_loopback(url: &str) -> bool {
    host_of(url).is_some_and(|host| outbound::is_loopback(&host))
}

/// Explains a failed TLS handshake and how to fix it.
fn explain_tls_error(error: &std::io::Error, host: &str) -> anyhow::Error {
    use rustls::{CertificateError, Error};
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    let reason: String = match inner {
        Some(Error::InvalidCertificate(CertificateError::BadSignature | CertificateError::UnknownIssuer)) => {
            "this kubeconfig belongs to another cluster: the server's certificate is not signed by its CA".into()
        }
        Some(Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => format!(
            "the server's certificate is not valid for {host}: start the server with --tls-san {host}, or use an \
             address listed in the certificate"
        ),
        Some(Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. })) => {
            "the server's certificate has expired, or the clock of this machine is wrong".into()
        }
        _ => return anyhow::Error::msg(error.to_string()).context("TLS"),
    };
    anyhow::Error::msg(reason)
}

/// Returns the host of a URL, without the brackets around an IPv6 address.
pub(crate) fn host_of(url: &str) -> Option<String> {
    let url: Uri = url.parse().ok()?;
    Some(url.host()?.trim_matches(['[', ']']).to_owned())
}

/// Returns whether an authority is `HOST` or `HOST:PORT`. [`Uri`] also accepts credentials and any text as the port.
fn is_host_and_port(authority: &Authority) -> bool {
    let port = authority.port().map(|port| format!(":{}", port.as_str())).unwrap_or_default();
    !authority.host().is_empty() && authority.as_str() == format!("{}{port}", authority.host())
}

fn tls_config(access: &ResolvedConfig) -> anyhow::Result<ClientConfig> {
    let trust = match access.ca_certificate.as_deref().map(tls::certificates) {
        Some(_) if access.is_insecure => {
            bail!("insecure-skip-tls-verify cannot be combined with a certificate authority")
        }
        Some(named) if named.is_empty() => bail!("certificate-authority-data has no certificate"),
        Some(named) => Trust::Only(named),
        None if access.is_insecure => Trust::Any,
        None => Trust::SystemAnd(Vec::new()),
    };
    let config = tls::client(trust);
    match (&access.certificate, &access.key) {
        (None, None) => Ok(config.with_no_client_auth()),
        (Some(certificate), Some(key)) => {
            let chain = CertificateDer::pem_slice_iter(certificate).collect::<Result<Vec<_>, _>>();
            let chain = chain.context("client-certificate-data is not PEM")?;
            ensure!(!chain.is_empty(), "client-certificate-data has no certificate");
            let key = PrivateKeyDer::from_pem_slice(key).context("client-key-data has no private key")?;
            config.with_client_auth_cert(chain, key).context("the client certificate and the client key do not match")
        }
        _ => bail!("client-certificate-data and client-key-data must be set together"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn authorities_are_split() {
        for (authority, host, port) in [
            ("127.0.0.1:6443", "127.0.0.1", 6443),
            ("[::1]:6443", "::1", 6443),
            ("[::1]", "::1", 443),
            ("cluster.example", "cluster.example", 443),
        ] {
            let access = ResolvedConfig { is_insecure: true, ..ResolvedConfig::default() };
            let connector = Connector::prepare(&access, &format!("https://{authority}")).expect("good");
            assert_eq!(connector.host, host);
            assert_eq!(outbound::port(&connector.url("/").expect("a URL")), port);
        }
        for bad in ["", ":1", "[::1", "a:", "a:b", "a:70000", "ann@a:1"] {
            let error = Connector::prepare(&ResolvedConfig::default(), &format!("https://{bad}")).expect_err(bad);
            assert!(error.to_string().ends_with("write https://HOST:PORT"), "{error}");
        }
    }

    #[test]
    fn the_path_of_a_server_prefixes_every_request() {
        for (server, url) in [
            ("http://a:1", "http://a:1/api?watch=true"),
            ("http://a:1/", "http://a:1/api?watch=true"),
            ("http://a/clusters/b/", "http://a/clusters/b/api?watch=true"),
        ] {
            let connector = Connector::prepare(&ResolvedConfig::default(), server).expect("a valid address");
            assert_eq!(connector.url("/api?watch=true").expect("a URL").to_string(), url);
        }
    }

    #[test]
    fn loopback_addresses_are_detected() {
        for url in ["https://127.0.0.1:6443", "https://[::1]:6443/", "http://localhost:6480/#/sign-in/key"] {
            assert!(is_loopback(url), "{url}");
        }
        for url in ["https://10.0.0.7:6443", "https://localhost.example.com", "https://HOST:PORT"] {
            assert!(!is_loopback(url), "{url}");
        }
    }

    #[test]
    fn a_certificate_that_is_not_trusted_is_explained() {
        use rustls::{CertificateError, Error};
        let explain = |error: CertificateError| {
            let error = std::io::Error::new(std::io::ErrorKind::InvalidData, Error::InvalidCertificate(error));
            format!("{:#}", explain_tls_error(&error, "10.0.0.7"))
        };
        assert!(explain(CertificateError::BadSignature).starts_with("this kubeconfig belongs to another cluster"));
        assert!(explain(CertificateError::NotValidForName).contains("--tls-san 10.0.0.7"));
        assert!(explain(CertificateError::Revoked).starts_with("TLS: "));
    }

    #[test]
    fn invalid_connection_settings_are_reported() {
        let failed = |change: fn(&mut ResolvedConfig)| {
            let mut access = ResolvedConfig { server: "https://127.0.0.1:1".to_owned(), ..ResolvedConfig::default() };
            change(&mut access);
            format!("{:#}", Connector::all(&access).expect_err("bad"))
        };
        assert!(failed(|access| access.server = "127.0.0.1:1".to_owned()).contains("https://HOST:PORT"));
        let both = |access: &mut ResolvedConfig| {
            access.is_insecure = true;
            access.ca_certificate = Some(Vec::new());
        };
        assert!(failed(both).contains("cannot be combined"));
        assert!(failed(|access| access.ca_certificate = Some(b"rubbish".to_vec())).contains("has no certificate"));
    }
}
