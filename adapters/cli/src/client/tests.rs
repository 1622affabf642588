//! Tests the client against a server on real sockets, with and without TLS.

use super::testing::{api, handle, plain_client, serve, test_response};
use super::*;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::net::TcpListener;

#[tokio::test]
async fn responses_are_read_and_the_connection_is_reused() {
    let (address, opened) = serve(|method, uri| test_response(200, &format!("{{\"at\": \"{method} {uri}\"}}"))).await;
    let api = plain_client(address);
    for _ in 0..5 {
        let call = ApiRequest::get("/api/v1/pods").query("labelSelector", "a=b,c in (d)").query("continue", "");
        let got = api.json(call).await.expect("a response");
        assert_eq!(got["at"], "GET /api/v1/pods?labelSelector=a%3Db%2Cc%20in%20%28d%29");
    }
    assert_eq!(opened.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn status_errors_carry_the_server_message() {
    let (address, _) = serve(|_, uri| match uri {
        "/missing" => test_response(404, r#"{"kind":"Status","reason":"NotFound","message":"pods \"a\" not found"}"#),
        "/text" => test_response(500, "broken\n"),
        _ => test_response(503, ""),
    })
    .await;
    let api = plain_client(address);
    let refused = async |path: &str| api.json(ApiRequest::get(path)).await.expect_err("refused");
    let missing = refused("/missing").await;
    assert_eq!(missing.to_string(), "Error from server (NotFound): pods \"a\" not found");
    assert!(has_status(&missing, 404));
    assert_eq!(refused("/text").await.to_string(), "Error from server: broken (status 500)");
    assert!(refused("/empty").await.to_string().contains("503 Service Unavailable"));
    assert!(api.find(ApiRequest::get("/missing")).await.expect("404 is no error").is_none());
}

#[tokio::test]
async fn connection_errors_name_the_address() {
    let api = plain_client("127.0.0.1:1".parse().expect("an address"));
    let error = format!("{:#}", api.json(ApiRequest::get("/")).await.expect_err("refused"));
    assert!(error.starts_with("cannot reach the server at http://127.0.0.1:1: "), "{error}");
}

#[tokio::test]
async fn client_fails_over_when_a_server_is_down_or_unavailable() {
    let (well, _) = serve(|method, _| test_response(200, &format!(r#"{{"method":"{method}"}}"#))).await;
    static REFUSED: AtomicUsize = AtomicUsize::new(0);
    let (unavailable, _) = serve(|_, _| {
        REFUSED.fetch_add(1, Ordering::SeqCst);
        test_response(503, r#"{"message":"no quorum"}"#)
    })
    .await;
    let servers = |first: &str, others: &[SocketAddr]| kubeconfig::ResolvedConfig {
        server: first.to_owned(),
        other_servers: others.iter().map(|other| format!("http://{other}")).collect(),
        ..kubeconfig::ResolvedConfig::default()
    };
    let three = api(servers("http://127.0.0.1:1", &[unavailable, well]));
    for call in [ApiRequest::get("/x"), ApiRequest::delete("/x", &Value::Null).idempotent()] {
        assert!(three.json(call).await.is_ok());
    }
    assert_eq!(REFUSED.load(Ordering::SeqCst), 1, "the client stays with the healthy server");
    let message =
        api(servers(&format!("http://{unavailable}"), &[well])).json(ApiRequest::post("/ask", &Value::Null)).await;
    assert!(has_status(&message.expect_err("a retry could deliver it twice"), 503));
    let gone = api(servers("http://127.0.0.1:1", &["127.0.0.1:2".parse().expect("an address")]));
    let error = format!("{:#}", gone.json(ApiRequest::get("/x")).await.expect_err("no server listens"));
    assert!(error.starts_with("none of the 2 servers is reachable: cannot reach the server at http://127.0.0.1:1: "));
}

/// Accepts requests one after the other and drops the responses to all but the last. Returns their
/// idempotency keys.
async fn drop_responses(listener: TcpListener, lost: usize) -> Vec<String> {
    let mut names = Vec::new();
    while names.len() <= lost {
        let (mut stream, _) = listener.accept().await.expect("a client connects");
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(tokio::io::AsyncReadExt::read_u8(&mut stream).await.expect("a whole head"));
        }
        let head = String::from_utf8(head).expect("text");
        let name = head.lines().find_map(|line| line.strip_prefix("steersman-request: "));
        names.push(name.unwrap_or_default().to_owned());
        if names.len() > lost {
            let response = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
            tokio::io::AsyncWriteExt::write_all(&mut stream, response).await.expect("the client reads");
        }
    }
    names
}

#[tokio::test]
async fn only_idempotent_writes_are_retried_after_a_lost_response() {
    let serving = async |lost: usize| {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        (plain_client(listener.local_addr().expect("bound")), tokio::spawn(drop_responses(listener, lost)))
    };
    let (api, names) = serving(2).await;
    api.json(ApiRequest::patch("/x", MERGE_PATCH, &Value::Null).idempotent())
        .await
        .expect("the third attempt succeeds");
    let names = names.await.expect("no panic");
    let again = format!("{} again ", names[0]);
    assert!(
        names[0].len() == 16 && names.len() == 3 && names[1..].iter().all(|name| name.starts_with(&again)),
        "{names:?}"
    );

    let (api, names) = serving(1).await;
    api.json(ApiRequest::post("/ask", &Value::Null)).await.expect_err("it may have been delivered");
    names.abort();
}

/// Refuses one request, and returns its lines that ask for impersonation, sorted.
async fn refuse_impersonation(listener: &TcpListener) -> Vec<String> {
    let (mut stream, _) = listener.accept().await.expect("a client connects");
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(tokio::io::AsyncReadExt::read_u8(&mut stream).await.expect("a whole head").into());
    }
    let response = b"HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
    tokio::io::AsyncWriteExt::write_all(&mut stream, response).await.expect("the client reads");
    let mut lines: Vec<_> = head.lines().filter(|line| line.starts_with("impersonate-")).map(str::to_owned).collect();
    lines.sort();
    lines
}

#[tokio::test]
async fn requests_and_websockets_impersonate_the_user_of_the_kubeconfig() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let text = serde_json::json!({
        "current-context": "x",
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": format!("http://{}", listener.local_addr().expect("bound"))}}],
        "users": [{"name": "u", "user": {"as": "ann", "as-uid": "7", "as-groups": ["dev", "ops"],
            "as-user-extra": {"example.com/team": ["a", "b"]}}}],
    });
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join("kubeconfig");
    std::fs::write(&path, text.to_string()).expect("written");
    let api = Api::new(&ClientFlags::of_file(path)).expect("a good kubeconfig");
    let expected = [
        "impersonate-extra-example.com%2fteam: a",
        "impersonate-extra-example.com%2fteam: b",
        "impersonate-group: dev",
        "impersonate-group: ops",
        "impersonate-uid: 7",
        "impersonate-user: ann",
    ];

    let call = ApiRequest::get("/x");
    let (response, lines) = tokio::join!(api.json(call.clone()), refuse_impersonation(&listener));
    assert!(response.is_err_and(|error| has_status(&error, 403)));
    assert_eq!(lines, expected);
    let (channels, lines) = tokio::join!(api.channels(&call, "v5.channel.k8s.io"), refuse_impersonation(&listener));
    assert!(channels.is_err_and(|error| has_status(&error, 403)));
    assert_eq!(lines, expected);
}

#[tokio::test]
async fn lines_are_complete_and_the_last_needs_no_line_feed() {
    let (address, _) = serve(|_, _| test_response(200, "one\n\ntwo")).await;
    let mut lines = plain_client(address).lines(ApiRequest::get("/log")).await.expect("a response");
    let mut got = Vec::new();
    while let Some(line) = lines.next().await.expect("readable") {
        got.push(String::from_utf8(line).expect("text"));
    }
    assert_eq!(got, ["one", "", "two"]);
}

#[tokio::test]
async fn lists_are_read_in_chunks_and_watches_resume() {
    let (address, _) = serve(|_, uri| match uri {
        "/x?limit=500" => {
            test_response(200, r#"{"kind":"PodList","apiVersion":"v1","metadata":{"continue":"n"},"items":[{}]}"#)
        }
        "/x?limit=500&continue=n" => {
            test_response(200, r#"{"kind":"PodList","apiVersion":"v1","items":[{"kind":"Odd"}]}"#)
        }
        "/x?watch=true&allowWatchBookmarks=true&resourceVersion=5" => test_response(
            200,
            "{\"type\":\"ADDED\",\"object\":{\"metadata\":{\"resourceVersion\":\"6\"}}}\n\
             {\"type\":\"BOOKMARK\",\"object\":{\"metadata\":{\"resourceVersion\":\"9\"}}}\n",
        ),
        "/x?watch=true&allowWatchBookmarks=true&resourceVersion=9" => test_response(
            200,
            "{\"type\":\"ERROR\",\"object\":{\"code\":410,\"reason\":\"Expired\",\"message\":\"too old\"}}\n",
        ),
        _ => test_response(400, uri),
    })
    .await;
    let api = plain_client(address);
    let list = api.list(&ApiRequest::get("/x")).await.expect("listed");
    let kinds: Vec<_> = list.iter().map(|item| item["kind"].as_str().expect("a kind")).collect();
    assert_eq!(kinds, ["Pod", "Odd"]);
    let mut watch = api.watch(ApiRequest::get("/x"), "5");
    assert_eq!(watch.next().await.expect("an event").0, "ADDED");
    let error = watch.next().await.expect_err("compacted");
    assert!(has_status(&error, 410), "{error}");
}

#[tokio::test]
async fn client_certificate_is_presented_and_server_is_verified() {
    let (address, authority) = serve_tls().await;
    let access = |certified: &rcgen::CertifiedKey<rcgen::KeyPair>| kubeconfig::ResolvedConfig {
        server: format!("https://{address}"),
        ca_certificate: Some(authority.clone().into_bytes()),
        certificate: Some(certified.cert.pem().into_bytes()),
        key: Some(certified.signing_key.serialize_pem().into_bytes()),
        ..kubeconfig::ResolvedConfig::default()
    };
    let client = rcgen::generate_simple_self_signed(vec!["client".to_owned()]).expect("a certificate");
    let good = api(access(&client));
    assert_eq!(good.json(ApiRequest::get("/")).await.expect("a response")["certificates"], 1);
    let mut stranger = access(&client);
    stranger.ca_certificate = Some(client.cert.pem().into_bytes());
    let error = format!("{:#}", api(stranger).json(ApiRequest::get("/")).await.expect_err("not trusted"));
    assert!(error.contains("certificate"), "{error}");
}

/// Serves TLS with its own certificate. Responds with the number of client certificates presented.
async fn serve_tls() -> (SocketAddr, String) {
    use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};
    let own = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).expect("a certificate");
    let key = PrivateKeyDer::from_pem_slice(own.signing_key.serialize_pem().as_bytes()).expect("a key");
    let chain = vec![CertificateDer::from_pem_slice(own.cert.pem().as_bytes()).expect("a certificate")];
    let provider = steersman_network::tls::provider();
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_client_cert_verifier(Arc::new(AnyClient))
        .with_single_cert(chain, key)
        .expect("a configuration");
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            if let Ok(stream) = acceptor.accept(stream).await {
                let shown = stream.get_ref().1.peer_certificates().map_or(0, <[_]>::len);
                let body = format!("{{\"certificates\": {shown}}}");
                tokio::spawn(handle(stream, Arc::new(move |_: &str, _: &str| test_response(200, &body))));
            }
        }
    });
    (address, own.cert.pem())
}

/// Accepts every client certificate whose key the client holds.
#[derive(Debug)]
struct AnyClient;

impl rustls::server::danger::ClientCertVerifier for AnyClient {
    fn root_hint_subjects(&self) -> &[rustls::DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &rustls_pki_types::CertificateDer<'_>,
        _: &[rustls_pki_types::CertificateDer<'_>],
        _: rustls_pki_types::UnixTime,
    ) -> Result<rustls::server::danger::ClientCertVerified, rustls::Error> {
        Ok(rustls::server::danger::ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &rustls_pki_types::CertificateDer<'_>,
        signed: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        let algorithms = steersman_network::tls::provider().signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signed, &algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &rustls_pki_types::CertificateDer<'_>,
        signed: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        let algorithms = steersman_network::tls::provider().signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signed, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        steersman_network::tls::provider().signature_verification_algorithms.supported_schemes()
    }
}
