//! Joining a cluster: exchanges a join token for a node certificate, or for the data that a new
//! server needs.

use super::connection::{self, Connection};
use super::{ClientError, RemoteClient, RemoteConfig};
use crate::auth::join::JoinToken;
use crate::auth::pki::{Identity, fingerprint_of, generate_key};
use crate::oldest_release::too_old;
use crate::wire::body::Body;
use bytes::Bytes;
use http::{Method, Request, header};
use http_body_util::BodyExt as _;
use rcgen::CertificateParams;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::{DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::ports::JoinBundle;
use steersman_domain::{Key, Kind};

/// Certificate verifier that trusts servers of the CA with a given fingerprint. The server sends
/// the CA certificate after its own.
#[derive(Debug)]
struct FingerprintVerifier {
    fingerprint: String,
    provider: Arc<CryptoProvider>,
}

impl FingerprintVerifier {
    fn ca_verifier(&self, chain: &[CertificateDer<'_>]) -> Result<Arc<WebPkiServerVerifier>, rustls::Error> {
        let authority = chain.iter().find(|c| fingerprint_of(c) == self.fingerprint).ok_or_else(|| {
            rustls::Error::General("the token is for a different cluster: the server's CA does not match".into())
        })?;
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), self.provider.clone())
            .build()
            .map_err(|e| rustls::Error::General(e.to_string()))
    }
}

impl ServerCertVerifier for FingerprintVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.ca_verifier(intermediates)?.verify_server_cert(end_entity, &[], server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Exchanges a join token for a node certificate and returns the client configuration to store. The
/// token's secret is sent only to a server of the cluster that the token names.
///
/// # Errors
/// `Unreachable` if the server cannot be reached or belongs to another cluster. `Refused` if the
/// token is wrong, used or expired, or if the name is taken.
pub async fn join_cluster(server: &str, token: &JoinToken, node: &str) -> Result<RemoteConfig, ClientError> {
    join_as_node(server, token, node).await.map(|(config, _)| config)
}

/// Like [`join_cluster`], and also returns the range of the cluster's containers.
///
/// # Errors
/// As [`join_cluster`].
pub async fn join_as_node(
    server: &str,
    token: &JoinToken,
    node: &str,
) -> Result<(RemoteConfig, ClusterCidr), ClientError> {
    let (config, reply) = redeem_token(server, token, "node", node).await?;
    let refusal = || ClientError::Refused(too_old("the server"));
    Ok((config, reply["clusterCidr"].as_str().and_then(|text| text.parse().ok()).ok_or_else(refusal)?))
}

/// Exchanges a join token for the configuration that all servers share, and for the ID of the new
/// server. Both are sent only to the owner of the token, over mutually authenticated connections.
///
/// # Errors
/// As [`join_cluster`], and if the cluster's servers do not replicate their store.
pub async fn join_servers(server: &str, token: &JoinToken, name: &str) -> Result<(u64, JoinBundle), ClientError> {
    let (config, reply) = redeem_token(server, token, "server", name).await?;
    let missing = |field: &str| {
        ClientError::Refused(format!(
            "the server's response has no {field}: check that client and server \
            have the same version"
        ))
    };
    let id = reply["id"].as_u64().ok_or_else(|| missing("server ID"))?;
    let client = RemoteClient::new(&config)?;
    let path = "/apis/steersman.io/v1/inheritance";
    let key = Key::cluster(Kind::Node, "");
    let body = client.exchange(Method::GET, path, Bytes::new(), &key).await;
    let body = body.map_err(|error| match error {
        ApiError::Unavailable(reason) => ClientError::Unreachable(reason),
        other => ClientError::Refused(other.to_string()),
    })?;
    let bundle = serde_json::from_slice(&body).map_err(|_| missing("keys"))?;
    Ok((id, bundle))
}

/// Sends a join token with a certificate signing request to a server that the token trusts.
async fn redeem_token(
    server: &str,
    token: &JoinToken,
    field: &str,
    name: &str,
) -> Result<(RemoteConfig, Value), ClientError> {
    let fail = |e: &dyn std::fmt::Display| ClientError::Tls(e.to_string());
    let provider = steersman_network::tls::provider();
    let mut tls = connection::tls(RootCertStore::empty(), None)?;
    let verifier = FingerprintVerifier { fingerprint: token.fingerprint.clone(), provider };
    tls.dangerous().set_certificate_verifier(Arc::new(verifier));
    let connection = Arc::new(Connection::with_tls(server, tls, None)?);
    // A token works only once, so the version check comes first.
    if RemoteClient(connection.clone()).server_version().await.is_some_and(|version| version.is_too_old()) {
        return Err(ClientError::Refused(too_old("the server")));
    }
    let key = generate_key().map_err(|e| fail(&e))?;
    let request = CertificateParams::default().serialize_request(&key).map_err(|e| fail(&e))?;
    let body = json!({"token": format!("{}.{}", token.id, token.secret), field: name, "takesClusterCidr": true,
        "csr": request.pem().map_err(|e| fail(&e))?});
    let request = Request::builder()
        .method(Method::POST)
        .uri(connection.uri("/apis/steersman.io/v1/join"))
        .header(header::CONTENT_TYPE, "application/json")
        .body(Body::whole(body.to_string()))
        .map_err(|e| fail(&e))?;
    let response = connection.send(request).await.map_err(|e| ClientError::Unreachable(e.to_string()))?;
    let code = response.status();
    let bytes = response.into_body().collect().await.map_err(|e| ClientError::Unreachable(e.to_string()))?.to_bytes();
    let reply: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    if !code.is_success() {
        let message =
            reply["message"].as_str().map_or_else(|| format!("the server responded with {code}"), str::to_owned);
        return Err(ClientError::Refused(message));
    }
    let text = |field: &str| reply[field].as_str().unwrap_or_default().to_owned();
    let identity = Identity { certificate: text("certificate"), key: key.serialize_pem() };
    let config = RemoteConfig {
        server: server.to_owned(),
        authority: text("certificateAuthority"),
        identity: Some(identity),
        token: None,
    };
    Ok((config, reply))
}
