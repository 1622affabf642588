//! Sign-in with npm's `oidc-provider`, and the tokens of service accounts in a foreign verifier.

use super::{TIMEOUT, has, ok, tool};
use std::path::Path;
use std::process::Command;
use steersman_http::pki::Authority;
use steersman_tests::kubectl::{Kubectl, Output, Running, binaries};
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, free_port};
use steersman_tests::tree::root;
use steersman_tests::wait::until;

fn node(args: &[&str]) -> Command {
    let modules =
        std::env::var_os("STEERSMAN_OIDC_MODULES").expect("run `cargo xtask test --all`, which fetches oidc-provider");
    let mut command = Command::new(tool("node"));
    command.arg(root().join("tests/system/tests/clients/oidc/provider.cjs")).args(args).env("NODE_PATH", modules);
    command
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Runs kubectl with nothing but a token.
fn with_token(up: &SteerUp, token: &str, args: &[&str]) -> Output {
    let authority = text(&up.data().path().join("ca.crt"));
    let server = ["--server", up.url(), "--certificate-authority", &authority, "--token", token.trim()];
    Kubectl::new(&binaries()[0], "/dev/null".as_ref()).run(&[&server[..], args].concat())
}

#[test]
fn people_sign_in_by_flags_or_a_file_also_after_the_provider_has_changed_its_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, content: &str| {
        std::fs::write(dir.path().join(name), content).expect("written");
        text(&dir.path().join(name))
    };
    let authority = Authority::generate().expect("a CA");
    let identity = authority.server(&[], &[[127, 0, 0, 1].into()]).expect("a certificate");
    let files = [write("tls.crt", &identity.certificate), write("tls.key", &identity.key)];
    let port = free_port().to_string();
    let url = format!("https://127.0.0.1:{port}");
    let start_provider = || {
        let provider = Running::start(node(&["serve", &port, &files[0], &files[1]]));
        provider.wait_for_output(TIMEOUT, " .\n");
        let printed = provider.stdout();
        let tokens: Vec<String> =
            printed.rsplit("tokens: ").next().expect("a line").split(' ').map(Into::into).collect();
        (provider, tokens)
    };
    let flags = format!(
        "--nodes=0 --oidc-issuer-url={url} --oidc-client-id=cluster --oidc-username-claim=email \
         --oidc-groups-claim=groups --oidc-groups-prefix=id: --oidc-ca-file={}",
        write("ca.crt", authority.certificate())
    );
    // The provider is not running yet.
    let up = SteerUp::start_with(Options::with(&flags.split_whitespace().collect::<Vec<_>>()));
    up.kubectl().ok(&["create", "rolebinding", "dev", "--clusterrole=view", "--group=id:dev"]);
    let is_admitted = |up: &SteerUp, token: &str| with_token(up, token, &["get", "pods"]).status == Some(0);
    let (provider, first) = start_provider();
    until(TIMEOUT, "the token is accepted", || is_admitted(&up, &first[0]), || up.output());
    has(&with_token(&up, &first[0], &["get", "secrets"]).stderr, "User \"ann@example.com\" cannot list");
    has(&with_token(&up, &first[1], &["get", "pods"]).stderr, "logged in");

    drop(provider);
    assert!(is_admitted(&up, &first[0]), "known keys outlast the provider");
    let (_provider, second) = start_provider();
    until(TIMEOUT, "the new key is fetched", || is_admitted(&up, &second[0]), || up.output());
    assert!(!is_admitted(&up, &first[0]), "the provider has withdrawn that key");

    let file = serde_json::json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
        "jwt": [{"issuer": {"url": url, "audiences": ["other"], "certificateAuthority": authority.certificate()},
            "claimMappings": {"username": {"expression": "'user-' + claims.sub"}}}]});
    let up = SteerUp::start_with(Options::with(&[
        "--nodes=0",
        "--authentication-config",
        &write("a.yaml", &file.to_string()),
    ]));
    let refusal = || with_token(&up, &second[1], &["get", "pods"]).stderr;
    until(TIMEOUT, "the token names a user", || refusal().contains("User \"user-7\" cannot list"), refusal);
}

#[test]
fn others_verify_the_tokens_of_service_accounts_through_a_rotation_of_the_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let [rsa, public, ec] = ["rsa.key", "rsa.pub", "ec.key"].map(|name| text(&dir.path().join(name)));
    for args in [
        &["genrsa", "-traditional", "-out", &rsa, "2048"][..],
        &["rsa", "-in", &rsa, "-pubout", "-out", &public],
        &["ecparam", "-name", "prime256v1", "-genkey", "-out", &ec],
    ] {
        let mut openssl = Command::new(tool("openssl"));
        openssl.args(args);
        ok(openssl);
    }
    let own = "--service-account-issuer=https://cluster.example";
    let signing = "--service-account-signing-key-file";
    let mut data = None;
    let mut tokens = Vec::new();
    for (flags, verified, valid) in [
        (&[][..], "ES256 https://kubernetes.default.svc.cluster.local", &[true][..]),
        (&[own, signing, &rsa], "RS256 https://cluster.example", &[true, true]),
        (
            &[own, signing, &ec, "--service-account-key-file", &public],
            "ES256 https://cluster.example",
            &[true, true, true],
        ),
        (&[own, signing, &ec], "ES256 https://cluster.example", &[true, false, true, true]),
    ] {
        let mut up = SteerUp::start_with(Options { data, ..Options::with(&[&["--nodes=0"], flags].concat()) });
        up.kubectl().wait_for(TIMEOUT, "serviceaccount/default", "{.metadata.name}", "default");
        let token = up.kubectl().ok(&["create", "token", "default"]);
        let mut verify = node(&["verify", up.url(), token.trim()]);
        verify.env("NODE_EXTRA_CA_CERTS", up.data().path().join("ca.crt"));
        assert_eq!(ok(verify), format!("{verified} system:serviceaccount:default:default\n"));
        tokens.push(token);
        let is_valid = |token: &String| with_token(&up, token, &["get", "--raw=/api"]).status == Some(0);
        assert_eq!(tokens.iter().map(is_valid).collect::<Vec<_>>(), valid, "{flags:?}");
        data = Some(up.data());
        up.stop(Signal::TERM);
    }
}
