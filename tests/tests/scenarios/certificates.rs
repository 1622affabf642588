//! Pods that get their certificates from the cluster's own signer, or from another one.

use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman::Snapshot;
use steersman::simulation::{SimulatedCluster, Simulation, size};
use steersman_application::client::{Client as _, Part, WriteOptions};
use steersman_domain::certificates::{CLUSTER_SIGNER, PemBlock, PodRequest};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::{CLUSTER_TRUST_BUNDLE, POD_CERTIFICATE_REQUEST};
use steersman_domain::{Event, Object, Pod};

const OTHER_SIGNER: &str = "example.com/other";
const MINUTE: Duration = Duration::from_secs(60);
/// Less than the pause after which a node tries again, so that only a watch can be that fast.
const AT_ONCE: Duration = Duration::from_secs(10);

fn play(scenario: impl AsyncFnOnce(&SimulatedCluster) + Send) {
    let mut simulation = Simulation::builder().nodes(1, size(2, 4)).start().expect("it starts");
    simulation.run(scenario).expect("it ends");
}

fn certificate_of(signer: &str) -> Value {
    json!({"podCertificate": {"signerName": signer, "keyType": "ECDSAP256", "credentialBundlePath": "pod.pem",
        "maxExpirationSeconds": 3600}})
}

fn bundles_of(signer: &str) -> Value {
    json!({"clusterTrustBundle": {"signerName": signer, "labelSelector": {}, "path": "ca.pem"}})
}

async fn create_pod(cluster: &SimulatedCluster, sources: &[Value]) {
    let container = json!({"name": "main", "image": "web", "volumeMounts": [{"name": "tls", "mountPath": "/tls"}]});
    let spec = json!({"containers": [container], "volumes": [{"name": "tls", "projected": {"sources": sources}}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec});
    cluster.apply(&pod.to_string()).await.expect("valid");
}

fn is_ready(snapshot: &Snapshot) -> bool {
    snapshot.get::<Pod>("default", "web").is_some_and(|pod| pod.is_ready())
}

fn requests(snapshot: &Snapshot) -> Vec<Object> {
    snapshot.dynamic(&POD_CERTIFICATE_REQUEST).cloned().collect()
}

/// Returns the messages of the events with a reason.
fn events(cluster: &SimulatedCluster, reason: &str) -> String {
    let snapshot = cluster.snapshot();
    snapshot.all::<Event>().filter(|event| event.reason == reason).map(|event| event.message.as_str()).collect()
}

fn unanswered(snapshot: &Snapshot) -> Option<Object> {
    requests(snapshot).into_iter().find(|object| PodRequest::of(object).is_some_and(|it| it.status.verdict().is_none()))
}

/// Answers the next request as another signer does.
async fn answer(cluster: &SimulatedCluster, verdict: &str) {
    let seen = cluster.until("the node asks", MINUTE * 40, |snapshot| unanswered(snapshot).is_some()).await;
    let request = unanswered(&seen.expect("a request")).expect("a request");
    let now = cluster.clock().now();
    let condition =
        json!({"type": verdict, "status": "True", "reason": "Test", "message": "by policy", "lastTransitionTime": now});
    let status = match verdict {
        "Issued" => json!({"conditions": [condition], "certificateChain": PemBlock::certificate(b"pod").to_string(),
            "notBefore": now, "beginRefreshAt": now.after(MINUTE * 30), "notAfter": now.after(MINUTE * 60)}),
        _ => json!({"conditions": [condition]}),
    };
    let answered = Dynamic::of(&request).expect("dynamic").with_status(&status);
    cluster.api().update(answered, Part::Status, &WriteOptions::default()).await.expect("a valid status");
}

#[test]
fn the_signer_of_the_cluster_issues_and_renews_with_nothing_installed() {
    play(async |cluster| {
        create_pod(cluster, &[certificate_of(CLUSTER_SIGNER), bundles_of(CLUSTER_SIGNER)]).await;
        cluster.until("the pod runs", MINUTE, is_ready).await.expect("it has its files");
        assert!(!events(cluster, "FailedMount").contains("has not answered"), "the usual wait is no warning");

        // A certificate of an hour is due after 28 minutes.
        let mut seen = BTreeSet::new();
        for _ in 0..14 {
            let present = requests(&cluster.snapshot());
            assert!(present.len() <= 1, "old requests are removed");
            seen.extend(present.iter().map(|request| request.meta().uid.clone()));
            cluster.sleep(MINUTE * 5).await;
        }
        assert_eq!(seen.len(), 3);
        assert!(is_ready(&cluster.snapshot()));
    });
}

#[test]
fn a_pod_waits_for_another_signer_and_asks_again_after_a_denial() {
    play(async |cluster| {
        create_pod(cluster, &[certificate_of(OTHER_SIGNER)]).await;
        cluster.sleep(MINUTE).await;
        assert!(events(cluster, "FailedMount").contains("the signer example.com/other has not answered"));
        assert_eq!(requests(&cluster.snapshot()).len(), 1);

        answer(cluster, "Denied").await;
        cluster.sleep(MINUTE).await;
        assert!(events(cluster, "FailedMount").contains("with Denied: by policy"));
        assert!(!is_ready(&cluster.snapshot()));

        answer(cluster, "Issued").await;
        cluster.until("the pod runs", AT_ONCE, is_ready).await.expect("it has its files");
    });
}

#[test]
fn a_pod_with_a_type_of_key_that_nodes_lack_waits_and_learns_the_others() {
    for key_type in ["RSA3072", "RSA4096", "ECDSAP521"] {
        play(async |cluster| {
            let mut source = certificate_of(CLUSTER_SIGNER);
            source["podCertificate"]["keyType"] = key_type.into();
            create_pod(cluster, &[source]).await;
            cluster.sleep(MINUTE).await;
            let reason = events(cluster, "FailedMount");
            assert!(reason.contains(&format!("keys of type {key_type}: set keyType to one of")), "{reason}");
            assert!(!is_ready(&cluster.snapshot()));
            assert_eq!(requests(&cluster.snapshot()).len(), 0);
        });
    }
}

#[test]
fn a_pod_keeps_running_while_its_certificate_is_not_renewed() {
    play(async |cluster| {
        create_pod(cluster, &[certificate_of(OTHER_SIGNER)]).await;
        answer(cluster, "Issued").await;
        cluster.sleep(MINUTE * 35).await;
        assert_ne!(events(cluster, "CertificateOverdueForRefresh"), "");
        assert_eq!(events(cluster, "CertificateExpired"), "");
        cluster.sleep(MINUTE * 30).await;
        assert_ne!(events(cluster, "CertificateExpired"), "");
        assert!(is_ready(&cluster.snapshot()));
    });
}

#[test]
fn a_pod_starts_as_soon_as_its_trust_bundle_exists() {
    play(async |cluster| {
        create_pod(cluster, &[bundles_of(OTHER_SIGNER)]).await;
        cluster.sleep(MINUTE).await;
        assert!(events(cluster, "FailedMount").contains("no ClusterTrustBundle for signer example.com/other"));
        assert!(!is_ready(&cluster.snapshot()));

        let spec = json!({"signerName": OTHER_SIGNER, "trustBundle": PemBlock::certificate(b"root").to_string()});
        let metadata = json!({"name": "example.com:other:a"});
        let bundle = json!({"apiVersion": "certificates.k8s.io/v1", "metadata": metadata, "spec": spec});
        let bundle = CLUSTER_TRUST_BUNDLE.object(bundle).expect("an object");
        cluster.api().create(bundle, &WriteOptions::default()).await.expect("valid");
        cluster.until("the pod runs", AT_ONCE, is_ready).await.expect("it has its file");
    });
}
