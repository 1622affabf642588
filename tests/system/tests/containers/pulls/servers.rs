//! Registries in the network of a company: their certificates, their failures, and connections to them.

use super::{BASIC, Fixture};
use crate::has;
use crate::image::{Image, Layer};
use crate::registry::{Registry, Response};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use serde_json::json;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use steersman_domain::ports::ImageError;
use steersman_tests::steer::{Options, SteerUp};

fn require_token(registry: &Registry, service: impl Fn(&str, &str) -> Response + Send + Sync + 'static) {
    let challenge = format!("www-authenticate: Bearer realm=\"http://{}/token\"", registry.host());
    registry.filter(move |request, response| match request.header("authorization") {
        account if request.path.starts_with("/token") => service(&request.method, account),
        "Bearer reader" => response,
        "Bearer stranger" => Response::error(404, "name unknown"),
        _ => Response::error(401, "").header(&challenge),
    });
}

fn token(name: &str) -> Response {
    Response::ok(json!({"token": name}).to_string())
}

#[tokio::test]
async fn a_request_is_repeated_after_an_error_of_the_server() {
    let f = Fixture::new();
    let seen = Mutex::new(BTreeSet::new());
    f.registry.filter(move |request, response| match seen.lock().unwrap().insert(request.path.clone()) {
        true => Response::error(503, "try again"),
        false => response,
    });
    f.pull(&f.name, &[]).await.unwrap();

    f.registry.filter(|_, _| Response::error(503, "down").header("retry-after: 0"));
    f.registry.take_requests();
    has(&f.pull(&format!("{}0", f.name), &[]).await.unwrap_err().to_string(), "503 Service Unavailable: down");
    assert_eq!(f.registry.take_requests().len(), 4);
}

#[tokio::test]
async fn an_account_that_cannot_see_the_image_is_not_the_last() {
    let f = Fixture::new();
    require_token(&f.registry, |_, account| match account {
        BASIC => token("reader"),
        "" => token("nobody"),
        _ => token("stranger"),
    });
    let error = f.pull(&f.name, &[("bob", "other")]).await.unwrap_err();
    assert!(matches!(error, ImageError::NotFound(_)), "{error}");
    f.pull(&f.name, &[("bob", "other"), ("ada", "secret")]).await.unwrap();
}

#[tokio::test]
async fn a_stale_identity_token_does_not_block_a_public_image() {
    let f = Fixture::new();
    require_token(&f.registry, |method, _| match method {
        "POST" => Response::error(400, "invalid_grant"),
        _ => token("reader"),
    });
    f.pull(&f.name, &[("<token>", "stale")]).await.unwrap();
}

#[tokio::test]
async fn connections_are_used_again() {
    let f = Fixture::new();
    require_token(&f.registry, |_, _| token("reader"));
    f.pull(&f.name, &[]).await.unwrap();
    let requests = f.registry.take_requests();
    assert_eq!(requests.len(), 6, "challenge, token, index, manifest, configuration, layer");
    assert!(requests.iter().all(|request| request.connection == requests[0].connection), "{requests:?}");

    // The server closes each one without a notice.
    f.registry.filter(|_, response| Response { cut_at: Some(usize::MAX), ..response });
    let image = (0..7).fold(Image::default(), |image, number| image.with(Layer::new().file("n", [number])));
    f.pull(&f.registry.push("many:1", &image), &[]).await.unwrap();
}

/// Writes `NAME.crt` and `NAME.key` for `localhost`, signed by `ca.crt` unless that is the name.
fn issue(dir: &Path, name: &str, curve: &str, hash: &str) {
    let tools =
        std::env::var_os("STEERSMAN_CLIENT_TOOLS").expect("run `cargo xtask test --all`, which fetches OpenSSL");
    let signed = "-CA ca.crt -CAkey ca.key -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE";
    let args = format!(
        "req -config /dev/null -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:{curve} -{hash} -subj /CN={name} \
        -keyout {name}.key -out {name}.crt {}",
        if name == "ca" { "-addext basicConstraints=CA:TRUE" } else { signed }
    );
    let output = Command::new(Path::new(&tools).join("openssl")).args(args.split(' ')).current_dir(dir).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Starts a server under a new authority, whose files are in `dir`.
fn tls_server(dir: &Path, curve: &str, hash: &str, verifies_clients: bool) -> Registry {
    fs::create_dir_all(dir).unwrap();
    issue(dir, "ca", curve, hash);
    issue(dir, "server", "P-256", hash);
    let provider = steersman_network::tls::provider();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(dir.join("ca.crt")).unwrap()).unwrap();
    let clients = match verifies_clients {
        true => WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build().unwrap(),
        false => WebPkiClientVerifier::no_client_auth(),
    };
    let tls = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let certificate = CertificateDer::from_pem_file(dir.join("server.crt")).unwrap();
    // A webhook whose own certificate is trusted needs no signature.
    fs::remove_file(dir.join("server.crt")).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.join("server.key")).unwrap();
    let tls = tls.with_client_cert_verifier(clients).with_single_cert(vec![certificate], key).unwrap();
    Registry::start_with(Some(Arc::new(tls)))
}

#[test]
fn registries_and_webhooks_trust_the_directories_of_the_system() {
    const CASES: [(&str, &str, &str); 3] = [
        ("P-384", "sha384", "404"),
        ("P-384", "sha512", "signed with ECDSA with SHA-512, which is not supported"),
        ("P-521", "sha256", "signed with ECDSA with a P-521 key, which is not supported"),
    ];
    let f = Fixture::new();
    let trusted = f.dir.path().join("trusted");
    let environment = vec![("SSL_CERT_DIR", format!("/absent:{}", trusted.display()).into())];
    let up =
        SteerUp::start_with(Options { environment: environment.clone(), ..Options::with(&["--dashboard", "off"]) });
    let k = up.kubectl();
    for (curve, hash, expected) in CASES {
        let server = tls_server(&trusted, curve, hash, false);
        let name = format!("{}/absent:1", server.host());
        has(&f.pull_by_command(&name, &environment), expected);

        let rule =
            json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]});
        let hook = json!({"name": "a.example.com", "clientConfig": {"url": format!("https://{}/", server.host())},
            "rules": [rule], "sideEffects": "None", "admissionReviewVersions": ["v1"]});
        let configuration = json!({"apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration", "metadata": {"name": "a"}, "webhooks": [hook]});
        crate::apply(&k, &[configuration]);
        steersman_tests::wait::eventually(crate::TIMEOUT, expected, || {
            let output = k.run(&["create", "secret", "generic", "a", "--dry-run=server"]);
            if output.stderr.contains(expected) { Ok(()) } else { Err(output.to_string()) }
        });
    }
}

#[tokio::test]
async fn the_client_certificate_of_a_registry_is_sent() {
    let f = Fixture::new();
    let issued = f.dir.path().join("issued");
    let registry = tls_server(&issued, "P-256", "sha256", true);
    let name = registry.push("app:1", &f.image);
    let directory = f.dir.path().join("certs.d").join(registry.host());
    fs::create_dir_all(&directory).unwrap();
    fs::copy(issued.join("ca.crt"), directory.join("ca.crt")).unwrap();
    f.failure(&name).await;
    issue(&issued, "client", "P-256", "sha256");
    fs::copy(issued.join("client.crt"), directory.join("client.cert")).unwrap();
    let error = f.failure(&name).await;
    has(&error, "failed to read the private key for");
    has(&error, "client.cert from");
    fs::copy(issued.join("client.key"), directory.join("client.key")).unwrap();
    f.pull(&name, &[]).await.unwrap();
}

#[tokio::test]
async fn a_token_service_on_plain_http_serves_public_images_and_gets_no_password() {
    let f = Fixture::new();
    let issued = f.dir.path().join("issued");
    let registry = tls_server(&issued, "P-256", "sha256", false);
    let name = registry.push("app:1", &f.image);
    let directory = f.dir.path().join("certs.d").join(registry.host());
    fs::create_dir_all(&directory).unwrap();
    fs::copy(issued.join("ca.crt"), directory.join("ca.crt")).unwrap();

    let service = Registry::start();
    service.filter(|_, _| token("reader"));
    let challenge = format!("www-authenticate: Bearer realm=\"http://{}/token\"", service.host());
    registry.filter(move |request, response| match request.header("authorization") {
        "Bearer reader" => response,
        _ => Response::error(401, "").header(&challenge),
    });
    f.pull(&name, &[("ada", "secret")]).await.unwrap();
    let requests = service.take_requests();
    assert!(!requests.is_empty() && requests.iter().all(|request| request.header("authorization").is_empty()));

    // Behind a TLS proxy, the advertised service also answers over HTTPS.
    require_token(&registry, |_, account| token(if account == BASIC { "reader" } else { "nobody" }));
    f.pull(&registry.push("private:1", &f.image), &[("ada", "secret")]).await.unwrap();
}
