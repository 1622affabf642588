//! CertificateSigningRequests: the requester's identity, approval, and the signer of client
//! certificates.

use crate::fixture::{TestEnv, TestResponse};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_http::pki::{self, Authority};
use steersman_http::{ApiService, ServiceConfig, User};

const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const CLIENT: &str = "kubernetes.io/kube-apiserver-client";

async fn with_authority() -> TestEnv {
    let mut env = TestEnv::new().await;
    let authority = Some(Arc::new(Authority::generate().expect("a key")));
    env.service = ApiService::new(env.api.clone(), ServiceConfig { authority, ..ServiceConfig::default() });
    env
}

fn request(pem: &str, signer: &str) -> Value {
    json!({"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", "metadata": {"name": "jane"},
        "spec": {"request": STANDARD.encode(pem), "signerName": signer, "usages": ["client auth"],
            "expirationSeconds": 1000, "username": "forged"},
        "status": approval()})
}

fn approval() -> Value {
    json!({"conditions": [{"type": "Approved", "status": "True"}]})
}

async fn write_status(env: &TestEnv, user: User, subresource: &str, status: Value) -> TestResponse {
    let request = env.request_as(user, Method::PATCH, &format!("{REQUESTS}/jane{subresource}"));
    request.body("application/merge-patch+json", json!({"status": status}).to_string()).send().await
}

#[tokio::test]
async fn an_approved_request_gets_a_client_certificate() {
    let env = with_authority().await;
    let admin = || User::master("admin");
    let message = env.post(REQUESTS, &request(include_str!("master.csr"), CLIENT)).await.failure(403, "Forbidden");
    assert!(message.ends_with("with system:masters group is not allowed"), "{message}");
    let created = env.post(REQUESTS, &request(include_str!("jane.csr"), CLIENT)).await.expect(201);
    assert_ne!(created["spec"]["username"], "forged");
    assert_eq!(created["spec"]["groups"], json!(["system:masters", "system:authenticated"]));
    assert_eq!(created["status"], json!({}));
    for other in ["", "/status"] {
        assert_eq!(write_status(&env, admin(), other, approval()).await.expect(200)["status"], json!({}));
    }
    let preview = write_status(&env, admin(), "/approval?dryRun=All", approval()).await.expect(200);
    assert_eq!(preview["status"]["certificate"], Value::Null);

    let approved = write_status(&env, admin(), "/approval", approval()).await.expect(200);
    let decode = |text: &str| STANDARD.decode(text).expect("base64");
    let pem = String::from_utf8(decode(approved["status"]["certificate"].as_str().expect("issued"))).expect("PEM");
    let der = decode(&pem.lines().filter(|line| !line.starts_with('-')).collect::<String>());
    let peer = pki::peer(&der).expect("a user");
    assert_eq!((peer.user, peer.groups), ("jane".to_owned(), vec!["team".to_owned(), "guests".to_owned()]));
    let (from, until) = pki::validity(&pem).expect("valid");
    assert_eq!(until.since(from).as_secs(), 1100, "backdated by a tenth");
    write_status(&env, admin(), "/approval", json!({"conditions": []})).await.failure(422, "Invalid");
    write_status(&env, admin(), "/status", json!({"certificate": "YQ=="})).await.failure(422, "Invalid");
}

#[tokio::test]
async fn approving_and_signing_need_their_verbs_on_the_signer() {
    let env = with_authority().await;
    let ann = || User::new("ann", &[]);
    env.post(REQUESTS, &request(include_str!("jane.csr"), "example.com/mine")).await.expect(201);
    let rbac =
        |kind: &str| json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": kind, "metadata": {"name": "ann"}});
    let mut role = rbac("ClusterRole");
    let mut binding = rbac("ClusterRoleBinding");
    let rule = |verb: &str, resource: &str, names: &[&str]| json!({"apiGroups": ["certificates.k8s.io"], "verbs": [verb], "resources": [resource], "resourceNames": names});
    role["rules"] = json!([rule("patch", "*", &[])]);
    (binding["roleRef"], binding["subjects"]) =
        (json!({"kind": "ClusterRole", "name": "ann"}), json!([{"kind": "User", "name": "ann"}]));
    env.post(&format!("{RBAC}/clusterroles"), &role).await.expect(201);
    env.post(&format!("{RBAC}/clusterrolebindings"), &binding).await.expect(201);
    let message = write_status(&env, ann(), "/approval", approval()).await.failure(403, "Forbidden");
    assert!(message.ends_with("not permitted to approve requests with signerName \"example.com/mine\""), "{message}");

    role["rules"] = json!([rule("patch", "*", &[]), rule("approve", "signers", &["example.com/*"])]);
    env.put(&format!("{RBAC}/clusterroles/ann"), &role).await.expect(200);
    let approved = write_status(&env, ann(), "/approval", approval()).await.expect(200);
    assert_eq!(approved["status"]["certificate"], Value::Null, "another signer issues it");
    let issued = json!({"certificate": STANDARD.encode(Authority::generate().expect("a key").certificate())});
    write_status(&env, ann(), "/status", issued.clone()).await.failure(403, "Forbidden");
    write_status(&env, User::master("signer"), "/status", json!({"certificate": "YQ=="})).await.failure(422, "Invalid");
    write_status(&env, User::master("signer"), "/status", issued).await.expect(200);
}
