//! The conformance suite of the port `HostNetwork`, on the data path of this process.
//!
//! A data path in a process of its own needs `steer` as its program. The suite `processes` tests that one.

use crate::TIMEOUT;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use steersman::Cluster;
use steersman_data_path::{NetworkSettings, PathConfig, PathPorts};
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::{Str, Uid};
use steersman_driver::host_network::HostNetwork;
use steersman_http::auth::pki::Authority;
use steersman_http::tunnel::TunnelKeys;
use tokio::net::TcpStream;
use tokio::time::timeout;

const NODES: [&str; 2] = ["east", "west"];

/// Checks a network that was started for `NODES` on `address`, and shuts it down.
async fn conformance(network: &dyn HostNetwork, address: Ipv4Addr) {
    let ports = network.ports();
    assert_eq!(ports.keys().map(Str::as_str).collect::<Vec<_>>(), NODES, "each node has a port");
    for port in ports.values() {
        TcpStream::connect((address, *port)).await.expect("the port of a node accepts connections");
    }
    steersman_domain::testing::meter::conformance(&*network.meter());

    let unknown = Uid::from("no-such-pod");
    let traffic = network.traffic();
    let calls = async {
        traffic.endpoint_down(&unknown).await;
        traffic.endpoint_up(&unknown).await;
        traffic.drain(&unknown, Duration::from_secs(3600)).await;
    };
    timeout(TIMEOUT, calls).await.expect("a pod without connections is drained before its deadline");

    let revoked = network.revoked();
    timeout(TIMEOUT, network.shutdown()).await.expect("the shutdown ends");
    for port in ports.values() {
        assert!(TcpStream::connect((address, *port)).await.is_err(), "the port {port} is open after the shutdown");
    }
    assert!(timeout(Duration::ZERO, revoked).await.is_err(), "a shutdown is no revocation");
    timeout(TIMEOUT, network.shutdown()).await.expect("a second shutdown ends too");
}

async fn start(cluster: &Cluster, data_dir: &Path, address: Ipv4Addr) -> Box<dyn HostNetwork> {
    let authority = Authority::generate().expect("an authority");
    let identity = authority.node(&NODES).expect("a certificate");
    let config = PathConfig {
        nodes: NODES.iter().map(|&node| (node.into(), 0)).collect(),
        address: address.into(),
        server_name: None,
        loopback_api_port: None,
        settings: NetworkSettings::default(),
        cluster_cidr: ClusterCidr::default(),
        block: 0,
        stand_ins: (Ipv4Addr::new(127, 0, 83, 16), 16),
        data_dir: data_dir.into(),
        shim: Vec::new(),
        fingerprint: authority.fingerprint(),
    };
    let ports = PathPorts {
        keys: Arc::new(TunnelKeys::new(authority.certificate(), &identity).expect("keys")),
        pages: BTreeMap::new(),
        client: cluster.client(),
        clock: cluster.clock(),
        entropy: Arc::new(steersman_system::OsEntropy),
    };
    steersman_data_path::start(config, ports).await.expect("the network starts")
}

#[tokio::test]
async fn data_path_in_this_process_conforms() {
    // No other test listens on this address, so none takes a port that the shutdown has closed.
    let address = Ipv4Addr::new(127, 0, 83, 1);
    let cluster = Cluster::builder().nodes(0).start().await.expect("a cluster");
    let data_dir = tempfile::tempdir().expect("a directory");
    conformance(&*start(&cluster, data_dir.path(), address).await, address).await;
    cluster.stop().await;
}
