//! The end of a pod that clients are connected to.

use crate::{TIMEOUT, cluster, pod, start};
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use steersman_tests::wait::{eventually, until};

fn echo(stream: &mut TcpStream) -> std::io::Result<()> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"x")?;
    stream.read_exact(&mut [0])
}

#[test]
#[ignore = "needs root"]
fn an_idle_connection_delays_no_signal_and_stays_open() {
    let (_up, k) = cluster();
    let script = "trap 'echo TERM' TERM; nc -ll -p 7000 -e cat & wait; wait";
    let spec = json!({"selector": {"app": "db"}, "ports": [{"port": 7000}]});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "db"}, "spec": spec});
    start(
        &k,
        &[service, pod("db", json!({"terminationGracePeriodSeconds": 1800}), json!({"command": ["sh", "-c", script]}))],
    );
    let address = k.service_address("db", 7000);
    let mut stream = eventually(TIMEOUT, "an echo", || {
        TcpStream::connect(address).and_then(|mut stream| echo(&mut stream).map(|()| stream)).map_err(|e| e.to_string())
    });
    k.ok(&["delete", "pod", "db", "--wait=false"]);
    let logs = || k.ok(&["logs", "db"]);
    until(TIMEOUT, "SIGTERM", || logs().contains("TERM"), logs);
    echo(&mut stream).unwrap();
    k.ok(&["delete", "pod", "db", "--grace-period=1"]);
}
