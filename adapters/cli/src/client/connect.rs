//! Connections: TCP, and TLS with the certificates of a kubeconfig.

use super::kubeconfig::ResolvedConfig;
use anyhow::{Context as _, bail};
use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use steersman_network::tls::{self, Trust};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Timeout for a connection and its TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens connections to one server.
pub(super) struct Connector {
    /// The server's address as the kubeconfig writes it.
    pub(super) server: String,
    /// `host:port`, for the `Host` header.
    pub(super) authority: String,
    /// The path of the address, as behind a proxy for several clusters.
    pub(super) prefix: String,
    /// Bearer token from the kubeconfig, if it has one.
    pub(super) token: Option<String>,
    host: String,
    port: u16,
    tls: Option<(TlsConnector, ServerName<'static>)>,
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
        let servers = [&access.server].into_iter().chain(&access.other_servers);
        let all = servers.map(|server| Self::prepare(access, server)).collect::<anyhow::Result<_>>();
        all.with_context(|| format!("in the kubeconfig {}", access.source))
    }

    fn prepare(access: &ResolvedConfig, server: &str) -> anyhow::Result<Self> {
        let (secure, rest) = match server.split_once("://") {
            Some(("https", rest)) => (true, rest),
            Some(("http", rest)) => (false, rest),
            _ => bail!("invalid server address {server:?}: write https://HOST:PORT"),
        };
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let prefix = path.trim_end_matches('/').to_owned();
        let (host, port) = split_port(authority, if secure { 443 } else { 80 })?;
        let tls = if secure {
            let name = access.tls_server_name.clone().unwrap_or_else(|| host.clone());
            let name = ServerName::try_from(name).context("the server name cannot be used in a certificate")?;
            Some((TlsConnector::from(Arc::new(tls_config(access)?)), name))
        } else {
            None
        };
        let authority = authority.to_owned();
        Ok(Self { server: server.to_owned(), authority, prefix, token: access.token.clone(), host, port, tls })
    }

    /// Opens an HTTP/1.1 connection and spawns the task that drives it.
    pub(super) async fn connect(&self) -> anyhow::Result<SendRequest<Full<Bytes>>> {
        let connecting = async {
            let stream = TcpStream::connect((self.host.as_str(), self.port)).await?;
            stream.set_nodelay(true)?;
            match &self.tls {
                None => handshake(stream).await,
                Some((tls, name)) => {
                    let connected = tls.connect(name.clone(), stream).await;
                    handshake(connected.map_err(|error| explain_tls_error(error, &self.host))?).await
                }
            }
        };
        match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(connected) => connected,
            Err(_) => bail!("no connection within {} s", CONNECT_TIMEOUT.as_secs()),
        }
    }
}

/// Explains a failed TLS handshake and how to fix it.
fn explain_tls_error(error: std::io::Error, host: &str) -> anyhow::Error {
    use rustls::{CertificateError, Error};
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    let reason: String = match inner {
        Some(Error::InvalidCertificate(CertificateError::BadSignature | CertificateError::UnknownIssuer)) => {
            "this kubeconfig belongs to another cluster: the server's certificate is not signed by its CA".into()
        }
        Some(Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => format!(
            "the server's certificate does not name {host}: start the server with --advertise-address {host}, or use an address that it names"
        ),
        Some(Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. })) => {
            "the server's certificate has expired, or the clock of this machine is wrong".into()
        }
        _ => return anyhow::Error::from(error).context("TLS"),
    };
    anyhow::Error::msg(reason)
}

async fn handshake<S>(stream: S) -> anyhow::Result<SendRequest<Full<Bytes>>>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin + 'static,
{
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(async move {
        // The pending request receives the error.
        let _ended = connection.with_upgrades().await;
    });
    Ok(sender)
}

/// Splits `host:port`, `[v6]:port` or a host without a port.
fn split_port(authority: &str, default: u16) -> anyhow::Result<(String, u16)> {
    let bad = || format!("{authority:?} is not HOST:PORT");
    let (host, port) = match authority.strip_prefix('[').map(|rest| rest.split_once(']').with_context(bad)) {
        Some(bracketed) => {
            let (host, port) = bracketed?;
            (host, port.strip_prefix(':'))
        }
        None => authority.split_once(':').map_or((authority, None), |(host, port)| (host, Some(port))),
    };
    anyhow::ensure!(!host.is_empty(), bad());
    let port = port.map_or(Ok(default), str::parse).with_context(bad)?;
    Ok((host.to_owned(), port))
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
            anyhow::ensure!(!chain.is_empty(), "client-certificate-data has no certificate");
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
        assert_eq!(split_port("127.0.0.1:6443", 443).expect("good"), ("127.0.0.1".to_owned(), 6443));
        assert_eq!(split_port("[::1]:6443", 443).expect("good"), ("::1".to_owned(), 6443));
        assert_eq!(split_port("[::1]", 443).expect("good"), ("::1".to_owned(), 443));
        assert_eq!(split_port("cluster.example", 443).expect("good"), ("cluster.example".to_owned(), 443));
        for bad in ["", ":1", "[::1", "a:b", "a:70000"] {
            assert!(split_port(bad, 1).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_certificate_that_is_not_trusted_is_explained() {
        use rustls::{CertificateError, Error};
        let explain = |error: CertificateError| {
            let error = std::io::Error::new(std::io::ErrorKind::InvalidData, Error::InvalidCertificate(error));
            format!("{:#}", explain_tls_error(error, "10.0.0.7"))
        };
        assert!(explain(CertificateError::BadSignature).starts_with("this kubeconfig belongs to another cluster"));
        assert!(explain(CertificateError::NotValidForName).contains("--advertise-address 10.0.0.7"));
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
