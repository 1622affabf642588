//! Certificates of nodes that were replaced or revoked.

use crate::fixture::object;
use crate::remote::TestServer;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, Selection, WriteOptions};
use steersman_application::image_sharing::{TRUST_LABEL, TRUSTED};
use steersman_domain::network_policy::Origin;
use steersman_domain::ports::Scope;
use steersman_domain::{Key, Kind, MicroTime};
use steersman_http::auth::pki::Identity;
use steersman_http::tunnel::{Call, TunnelClient, TunnelKeys, TunnelTarget, serve_tunnel};
use steersman_http::{
    ClientError, Joins, RemoteClient, RemoteConfig, claim_for_server, create_join_token, join_cluster,
};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(60);

async fn join(served: &TestServer, name: &str) -> Result<Identity, ClientError> {
    let token = create_join_token(&served.env.api, &served.authority, (Joins::Node, TIMEOUT)).await.expect("a token");
    Ok(join_cluster(&served.server, &token, name).await?.identity.expect("a certificate"))
}

fn client(served: &TestServer, identity: &Identity) -> RemoteClient {
    let authority = served.authority.certificate().to_owned();
    let config =
        RemoteConfig { server: served.server.clone(), authority, identity: Some(identity.clone()), token: None };
    RemoteClient::new(&config).expect("a client")
}

async fn register(client: &RemoteClient) -> Result<(), ApiError> {
    let node = json!({"metadata": {"name": "n1"}, "status": {"nodeInfo": {"kubeletVersion": "1"}}});
    client.create(object(Kind::Node, node), &WriteOptions::default()).await.map(drop)
}

async fn revoke(served: &TestServer, name: &str) -> serde_json::Value {
    served.env.request("POST", &format!("/apis/steersman.io/v1/nodes/{name}/revoke"), json!({})).await.json()
}

#[track_caller]
fn refused<T: std::fmt::Debug>(result: Result<T, ApiError>, reason: &str) {
    assert!(matches!(&result, Err(ApiError::Unauthorized(message)) if message.contains(reason)), "{result:?}");
}

/// Sets the clock of the API to that of the certificates, and beyond by some minutes.
fn pass_real_time(served: &TestServer, minutes: u64) {
    let real = std::time::UNIX_EPOCH.elapsed().expect("after 1970") + Duration::from_secs(60 * minutes);
    served.env.clock.advance(real - Duration::from_secs(served.env.api.now().secs().unsigned_abs()));
}

#[tokio::test]
async fn a_certificate_ends_when_another_machine_takes_the_name() {
    let served = TestServer::new().await;
    let key = Key::cluster(Kind::Node, "n1");
    let first = client(&served, &join(&served, "n1").await.expect("joins"));
    register(&first).await.expect("registers");
    assert!(join(&served, "n1").await.expect_err("taken").to_string().contains("already joined"));
    served.env.delete(&key).await.expect("deleted");
    register(&first).await.expect("a node that was only deleted registers again");
    let renewed = client(&served, &first.renew().await.expect("renewed"));
    renewed.get(&key).await.expect("the same registration");

    let services = Selection { scope: Scope::kind(Kind::Service), ..Selection::default() };
    let revision = first.list(&services).await.expect("listed").revision;
    let mut watch = first.watch(&services, revision).await.expect("watches");
    served.env.delete(&key).await.expect("deleted");
    let second = client(&served, &join(&served, "n1").await.expect("joins"));
    timeout(TIMEOUT, watch.next()).await.expect("the watch ends").expect_err("without a change");
    for old in [&first, &renewed] {
        refused(register(old).await, "another machine joined as n1");
        refused(old.renew().await, "another machine joined as n1");
    }
    register(&second).await.expect("registers");
    served.env.delete(&key).await.expect("deleted");
    refused(register(&first).await, "another machine joined as n1");
    served.stop().await;
}

#[tokio::test]
async fn certificates_of_earlier_releases_work_until_they_are_revoked() {
    let served = TestServer::new().await;
    let old = client(&served, &served.authority.node(&["n1"]).expect("issued"));
    register(&old).await.expect("registers");
    let renewed = client(&served, &old.renew().await.expect("renewed"));
    pass_real_time(&served, 1);
    assert_eq!(revoke(&served, "n1").await, json!({"nodeExists": true}));
    refused(old.renew().await, "n1 was revoked");
    refused(renewed.renew().await, "n1 was revoked");
    let next = join(&served, "n1").await.expect("the name of a revoked node is free");
    client(&served, &next).renew().await.expect("accepted");
    assert!(join(&served, "n1").await.is_err(), "it is taken again");
    served.stop().await;
}

#[tokio::test]
async fn a_certificate_that_an_earlier_release_has_renewed_stays_valid() {
    let served = TestServer::new().await;
    join(&served, "n1").await.expect("joins");
    // Issued later, since the clock of the API is in the past, and without a registration.
    register(&client(&served, &served.authority.node(&["n1"]).expect("issued"))).await.expect("registers");
    served.stop().await;
}

#[tokio::test]
async fn a_new_registration_counts_only_once_its_certificate_is_stored() {
    let served = TestServer::new().await;
    let identity = join(&served, "n1").await.expect("joins");
    let original = client(&served, &identity);
    let copy = client(&served, &identity);
    copy.register_again(|_| Err("the disk is full".into())).await.expect_err("not stored");
    original.renew().await.expect("still accepted");
    let show = |new: &Identity| copy.show(served.authority.certificate(), new).map_err(|error| error.to_string());
    copy.register_again(show).await.expect("registered");
    refused(original.register_again(|_| Ok(())).await, "another machine joined as n1");
    register(&copy).await.expect("accepted");
    revoke(&served, "n1").await;
    refused(copy.register_again(show).await, "n1 was revoked");
    served.stop().await;
}

#[tokio::test]
async fn a_server_takes_the_name_of_a_joined_machine_only_when_its_lease_has_expired() {
    let served = TestServer::new().await;
    let joined = client(&served, &join(&served, "n1").await.expect("joins"));
    let spec = json!({"leaseDurationSeconds": 40, "renewTime": MicroTime(served.env.api.now())});
    let lease = json!({"metadata": {"name": "n1", "namespace": "kube-node-lease"}, "spec": spec});
    joined.create(object(Kind::Lease, lease), &WriteOptions::default()).await.expect("created");
    let error = claim_for_server(&served.env.api, "n1").await.expect_err("in use");
    assert!(error.to_string().contains("--node-name"), "{error}");
    joined.renew().await.expect("still accepted");
    served.env.clock.advance(Duration::from_secs(41));
    claim_for_server(&served.env.api, "n1").await.expect("free");
    refused(joined.renew().await, "n1 was revoked");
    served.stop().await;
}

#[tokio::test]
async fn a_machine_does_not_inherit_the_trust_in_the_images_of_a_node() {
    let served = TestServer::new().await;
    let api = &served.env.api;
    // The second node has never had an agent, so its label is meant for the machine that joins.
    for (name, version, stays_trusted) in [("replaced", "1", false), ("prepared", "", true)] {
        let metadata = json!({"name": name, "labels": {TRUST_LABEL: TRUSTED}});
        let node = json!({"metadata": metadata, "status": {"nodeInfo": {"kubeletVersion": version}}});
        api.create(object(Kind::Node, node), &WriteOptions::default()).await.expect("created");
        revoke(&served, name).await;
        join(&served, name).await.expect("joins");
        let stored = api.get(&Key::cluster(Kind::Node, name)).await.expect("the node stays");
        assert_eq!(stored.object.meta().labels.contains_key(TRUST_LABEL), stays_trusted, "{name}");
    }
    served.stop().await;
}

#[tokio::test]
async fn the_node_of_a_server_is_neither_revoked_nor_replaced() {
    let served = TestServer::new().await;
    served.env.service.set_local_nodes(vec!["n1".into()]);
    assert!(join(&served, "n1").await.expect_err("taken").to_string().contains("part of a server"));
    assert!(revoke(&served, "n1").await["message"].to_string().contains("steer cluster remove"));
    assert_eq!(revoke(&served, "Not_A_Name").await["code"], 422);
    served.stop().await;
}

#[tokio::test]
async fn tunnels_from_and_to_a_revoked_node_are_closed_and_refused() {
    let served = TestServer::new().await;
    let target = TunnelTarget {
        pod: "p".into(),
        address: "127.72.0.2:80".parse().expect("valid"),
        datagrams: false,
        origin: Origin::Unknown,
    };
    let mut ends = Vec::new();
    for name in ["stays", "goes"] {
        let identity = join(&served, name).await.expect("joins");
        let keys = Arc::new(TunnelKeys::new(served.authority.certificate(), &identity).expect("keys"));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        tokio::spawn(serve_tunnel(listener, keys.clone(), async |call: Call| {
            let _open = call.accept();
            std::future::pending::<()>().await;
        }));
        ends.push((keys, address, client(&served, &identity)));
    }
    let [(stays, stays_at, api), (goes, goes_at, _)] = ends.try_into().expect("two");
    let directions =
        [(TunnelClient::new(stays.clone()), "goes", goes_at), (TunnelClient::new(goes), "stays", stays_at)];
    let mut streams = Vec::new();
    for (from, to, address) in &directions {
        streams.push(from.open(to, *address, &target).await.expect("opened"));
    }
    let clock = served.env.clock.clone();
    let following = tokio::spawn(async move { stays.follow_revocations(&api, &*clock).await });
    assert_eq!(revoke(&served, "goes").await, json!({"nodeExists": false}));
    for (mut stream, (from, to, address)) in streams.into_iter().zip(directions) {
        timeout(TIMEOUT, stream.read(&mut [0])).await.expect("closed").expect_err("broken off");
        from.open(to, address, &target).await.expect_err("refused");
    }
    following.abort();
    served.stop().await;
}
