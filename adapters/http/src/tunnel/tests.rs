//! Tests of client and server over loopback.

use super::*;
use crate::auth::pki::{Authority, Identity};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::AbortHandle;

fn target(pod: &str) -> TunnelTarget {
    TunnelTarget {
        pod: pod.into(),
        address: "127.72.0.2:8080".parse().expect("an address"),
        datagrams: false,
        origin: Origin::Unknown,
    }
}

fn authority() -> Authority {
    let directory = tempfile::tempdir().expect("a directory");
    Authority::open(directory.path()).expect("made")
}

fn keys(authority: &Authority, identity: &Identity) -> Arc<TunnelKeys> {
    Arc::new(TunnelKeys::new(authority.certificate(), identity).expect("keys"))
}

fn node(authority: &Authority, name: &str) -> Arc<TunnelKeys> {
    keys(authority, &authority.node(&[name]).expect("issued"))
}

/// Starts a node that echoes for pod `echo`, aborts the stream for pod `break`, and rejects others.
async fn serve(keys: Arc<TunnelKeys>) -> (SocketAddr, AbortHandle) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let serving = serve_tunnel(listener, keys, async |call: Call| match call.target().pod.as_str() {
        "echo" => {
            let (mut read, mut write) = tokio::io::split(call.accept().expect("the client waits"));
            tokio::io::copy(&mut read, &mut write).await.expect("the client ends in order");
            write.shutdown().await.expect("the client reads");
        }
        "break" => {
            let mut stream = call.accept().expect("the client waits");
            stream.read_u8().await.expect("the client sends a byte");
            stream.write_all(b"half an ans").await.expect("the client reads");
            // The stream is dropped without shutdown.
        }
        other => {
            let reason = format!("no pod {other} here");
            call.refuse(&reason);
        }
    });
    (address, tokio::spawn(serving).abort_handle())
}

#[tokio::test]
async fn bytes_arrive_intact_and_eof_differs_from_reset() {
    let authority = authority();
    let (address, _serving) = serve(node(&authority, "b")).await;
    let client = TunnelClient::new(node(&authority, "a"));
    let stream = client.open("b", address, &target("echo")).await.expect("opened");
    let sent: Vec<u8> = (0..3_000_000_u32).map(|i| (i % 251) as u8).collect();
    let (mut read, mut write) = tokio::io::split(stream);
    let mut back = Vec::new();
    let (written, got) = tokio::join!(
        async {
            write.write_all(&sent).await?;
            write.shutdown().await
        },
        read.read_to_end(&mut back)
    );
    written.expect("all is taken");
    got.expect("an end, not a break");
    assert!(back == sent);

    let mut stream = client.open("b", address, &target("break")).await.expect("opened");
    stream.write_all(b"?").await.expect("taken");
    let broken = stream.read_to_end(&mut Vec::new()).await.expect_err("a break, not an end");
    assert_eq!(broken.kind(), std::io::ErrorKind::ConnectionReset);

    let refused = client.open("b", address, &target("other")).await.expect_err("refused");
    assert_eq!(refused, OpenFailure::Refused("no pod other here".into()));
}

#[tokio::test]
async fn both_ends_must_be_nodes_of_the_cluster() {
    let ours = authority();
    let theirs = authority();
    let (address, _serving) = serve(node(&ours, "b")).await;
    let open = async |keys| TunnelClient::new(keys).open("b", address, &target("echo")).await.map(drop);
    open(node(&ours, "a")).await.expect("a node");
    for (peer, keys) in [
        ("a node of another cluster", node(&theirs, "a")),
        ("an administrator", keys(&ours, &ours.client("admin", "system:masters").expect("issued"))),
    ] {
        assert!(matches!(open(keys).await, Err(OpenFailure::Unreachable(_))), "{peer} was accepted");
    }
    let wrong = TunnelClient::new(node(&ours, "a")).open("c", address, &target("echo")).await.expect_err("not c");
    assert!(matches!(wrong, OpenFailure::Unreachable(_)), "{wrong}");
}

#[tokio::test]
async fn the_client_reconnects_to_a_restarted_node() {
    let authority = authority();
    let (address, serving) = serve(node(&authority, "b")).await;
    let client = TunnelClient::new(node(&authority, "a"));
    let mut held = client.open("b", address, &target("echo")).await.expect("opened");
    serving.abort();
    let broken = held.read(&mut [0]).await.expect_err("broken off");
    assert_eq!(broken.kind(), std::io::ErrorKind::ConnectionReset);
    let (address, _serving) = serve(node(&authority, "b")).await;
    client.open("b", address, &target("echo")).await.expect("opened again");
}
