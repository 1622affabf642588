//! ClusterTrustBundles and PodCertificateRequests: their certificates, and the rights of nodes and signers.

use crate::fixture::{PODS, TestEnv, TestResponse};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_domain::Time;
use steersman_domain::ports::Clock as _;
use steersman_http::User;
use steersman_http::pki::Authority;

const BUNDLES: &str = "/apis/certificates.k8s.io/v1/clustertrustbundles";
const REQUESTS: &str = "/apis/certificates.k8s.io/v1/namespaces/default/podcertificaterequests";
const SIGNER: &str = "example.com/mine";

fn ann() -> User {
    User::new("ann", &[])
}

fn node(name: &str) -> User {
    User::new(&format!("system:node:{name}"), &["system:nodes"])
}

/// Gives ann a verb on a resource of the group `certificates.k8s.io`.
async fn grant(env: &TestEnv, verb: &str, resource: &str, names: &[&str]) {
    const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
    let rule =
        json!({"apiGroups": ["certificates.k8s.io"], "verbs": [verb], "resources": [resource], "resourceNames": names});
    let mut role = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": verb}});
    let mut binding = role.clone();
    role["kind"] = json!("ClusterRole");
    role["rules"] = json!([rule]);
    binding["kind"] = json!("ClusterRoleBinding");
    binding["roleRef"] = json!({"kind": "ClusterRole", "name": verb});
    binding["subjects"] = json!([{"kind": "User", "name": "ann"}]);
    env.post(&format!("{RBAC}/clusterroles"), &role).await.expect(201);
    env.post(&format!("{RBAC}/clusterrolebindings"), &binding).await.expect(201);
}

async fn post_as(env: &TestEnv, user: User, path: &str, object: &Value) -> TestResponse {
    env.request_as(user, Method::POST, path).body("application/json", object.to_string()).send().await
}

async fn get_as(env: &TestEnv, user: User, path: &str) -> u16 {
    env.request_as(user, Method::GET, path).send().await.code.as_u16()
}

fn bundle(name: &str, signer: &str, certificates: &str) -> Value {
    json!({"apiVersion": "certificates.k8s.io/v1", "kind": "ClusterTrustBundle", "metadata": {"name": name},
        "spec": {"signerName": signer, "trustBundle": certificates}})
}

#[tokio::test]
async fn a_trust_bundle_consists_of_distinct_authorities() {
    let env = TestEnv::new().await;
    let authority = Authority::generate().expect("a key");
    let root = authority.certificate();
    let leaf = authority.server(&["a"], &[]).expect("issued");
    for (certificates, expected) in [
        ("no PEM".to_owned(), "at least one trust anchor must be provided"),
        (format!("{root}{}", leaf.key), "entry 1 has bad block type: PRIVATE KEY"),
        (leaf.certificate.clone(), "entry 0 does not have the CA bit set"),
        ("-----BEGIN CERTIFICATE-----\nYQ==\n-----END CERTIFICATE-----".to_owned(), "entry 0 does not parse as X.509"),
        (root.repeat(2), "duplicate trust anchor (indices [0 1])"),
    ] {
        let message = env.post(BUNDLES, &bundle("a", "", &certificates)).await.failure(422, "Invalid");
        assert!(message.ends_with(expected), "{message}");
    }
    env.post(BUNDLES, &bundle("a", "", &format!("a comment\n{root}"))).await.expect(201);
}

#[tokio::test]
async fn the_bundle_of_a_signer_needs_the_verb_attest_and_nodes_and_accounts_read_it() {
    let env = TestEnv::new().await;
    let authority = Authority::generate().expect("a key");
    let of_signer = bundle("example.com:mine:a", SIGNER, authority.certificate());
    grant(&env, "create", "clustertrustbundles", &[]).await;
    post_as(&env, ann(), BUNDLES, &bundle("a", "", authority.certificate())).await.expect(201);
    let message = post_as(&env, ann(), BUNDLES, &of_signer).await.failure(403, "Forbidden");
    assert!(message.ends_with("not permitted to attest for signerName \"example.com/mine\""), "{message}");
    grant(&env, "attest", "signers", &["example.com/*"]).await;
    post_as(&env, ann(), BUNDLES, &of_signer).await.expect(201);

    let selected = format!("{BUNDLES}?fieldSelector=spec.signerName%3Dexample.com%2Fmine");
    let list = env.request_as(node("n1"), Method::GET, &selected).send().await.expect(200);
    assert_eq!(list["items"].as_array().map(Vec::len), Some(1));
    let account = User::new("system:serviceaccount:default:robot", &["system:serviceaccounts"]);
    assert_eq!(get_as(&env, account, BUNDLES).await, 200);
    post_as(&env, node("n1"), BUNDLES, &bundle("b", "", authority.certificate())).await.failure(403, "Forbidden");
}

/// Creates a pod on the node n1, and returns the request that this node makes for it.
async fn request_of_a_pod(env: &TestEnv, key: &KeyPair) -> Value {
    let node = env.post("/api/v1/nodes", &json!({"metadata": {"name": "n1"}})).await.expect(201);
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    let account = env.post(accounts, &json!({"metadata": {"name": "robot"}})).await.expect(201);
    let source = json!({"podCertificate": {"signerName": SIGNER, "keyType": "ECDSAP256", "keyPath": "key"}});
    let spec = json!({"nodeName": "n1", "serviceAccountName": "robot",
        "containers": [{"name": "c", "command": ["true"]}],
        "volumes": [{"name": "v", "projected": {"sources": [source]}}]});
    let pod = env.post(PODS, &json!({"metadata": {"name": "p"}, "spec": spec})).await.expect(201);
    let stub = CertificateParams::default().serialize_request(key).expect("a request");
    let spec = json!({"signerName": SIGNER, "podName": "p", "podUID": pod["metadata"]["uid"], "nodeName": "n1",
        "nodeUID": node["metadata"]["uid"], "serviceAccountName": "robot",
        "serviceAccountUID": account["metadata"]["uid"], "stubPKCS10Request": STANDARD.encode(stub.der())});
    json!({"apiVersion": "certificates.k8s.io/v1", "kind": "PodCertificateRequest", "metadata": {"name": "r"},
        "spec": spec})
}

#[tokio::test]
async fn a_node_asks_only_for_what_its_own_pods_mount() {
    let env = TestEnv::new().await;
    let request = request_of_a_pod(&env, &KeyPair::generate().expect("a key")).await;
    for (asker, field, value, expected) in [
        ("n2", "nodeName", "n1", "not the requesting node"),
        ("n2", "nodeName", "n2", "is not running on node"),
        ("n1", "serviceAccountName", "admin", "has the service account"),
        ("n1", "podUID", "1", "spec.podUID does not match"),
        ("n1", "nodeUID", "1", "spec.nodeUID does not match"),
        ("n1", "serviceAccountUID", "1", "spec.serviceAccountUID does not match"),
        ("n1", "signerName", "example.com/other", "does not mount a podCertificate projected volume"),
    ] {
        let mut changed = request.clone();
        changed["spec"][field] = json!(value);
        let message = post_as(&env, node(asker), REQUESTS, &changed).await.failure(403, "Forbidden");
        assert!(message.contains(expected), "{message}");
    }
    let mut malformed = request.clone();
    malformed["spec"]["stubPKCS10Request"] = json!("YQ==");
    post_as(&env, node("n1"), REQUESTS, &malformed).await.failure(422, "Invalid");

    let created = post_as(&env, node("n1"), REQUESTS, &request).await.expect(201);
    assert_eq!((&created["spec"]["maxExpirationSeconds"], &created["status"]), (&json!(86_400), &json!({})));
    for (reader, path, expected) in [
        ("n1", "/r", 200),
        ("n2", "/r", 403),
        ("n1", "?fieldSelector=spec.nodeName%3Dn1", 200),
        ("n2", "?fieldSelector=spec.nodeName%3Dn1", 403),
        ("n1", "", 403),
    ] {
        assert_eq!(get_as(&env, node(reader), &format!("{REQUESTS}{path}")).await, expected, "{reader} {path}");
    }
    answer(&env, node("n1"), &json!({})).await.failure(403, "Forbidden");
}

async fn answer(env: &TestEnv, user: User, status: &Value) -> TestResponse {
    let request = env.request_as(user, Method::PATCH, &format!("{REQUESTS}/r/status"));
    request.body("application/merge-patch+json", json!({"status": status}).to_string()).send().await
}

/// Returns the status with a certificate of one hour for a key.
fn issued(key: &KeyPair, from: Time) -> Value {
    let hour = Duration::from_secs(3600);
    let mut params = CertificateParams::default();
    params.not_before = date_time_ymd(1970, 1, 1) + Duration::from_secs(from.secs().unsigned_abs());
    params.not_after = params.not_before + hour;
    let condition = json!({"type": "Issued", "status": "True", "reason": "Test", "lastTransitionTime": from});
    json!({"conditions": [condition], "certificateChain": params.self_signed(key).expect("signed").pem(),
        "notBefore": from, "beginRefreshAt": from.after(hour / 2), "notAfter": from.after(hour)})
}

#[tokio::test]
async fn only_the_signer_answers_and_only_with_a_certificate_for_the_key() {
    let env = TestEnv::new().await;
    let key = KeyPair::generate().expect("a key");
    env.post(REQUESTS, &request_of_a_pod(&env, &key).await).await.expect(201);
    let now = env.clock.now();
    let good = issued(&key, now);
    grant(&env, "patch", "podcertificaterequests/status", &[]).await;
    let message = answer(&env, ann(), &good).await.failure(422, "Invalid");
    assert!(message.contains("is not permitted to \"sign\""), "{message}");

    grant(&env, "sign", "signers", &[SIGNER]).await;
    let mut longer = good.clone();
    longer["notAfter"] = json!(now.after(Duration::from_secs(7200)));
    for (status, expected) in [
        (issued(&KeyPair::generate().expect("a key"), now), "was not issued to the requested public key"),
        (issued(&key, now.after(Duration::from_secs(300))), "within 5 minutes"),
        (longer, "must be set to the NotAfter time"),
    ] {
        let message = answer(&env, ann(), &status).await.failure(422, "Invalid");
        assert!(message.contains(expected), "{message}");
    }
    assert_eq!(answer(&env, ann(), &good).await.expect(200)["status"]["certificateChain"], good["certificateChain"]);
    let message = answer(&env, ann(), &json!({"certificateChain": "other"})).await.failure(422, "Invalid");
    assert!(message.contains("immutable after"), "{message}");
}
