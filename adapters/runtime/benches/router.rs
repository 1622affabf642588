//! Benchmark of the router's rules for 5,000 Services of 10 endpoints. Run it as root with `cargo bench -p
//! steersman-runtime --bench router`.

#![allow(clippy::print_stdout, clippy::unwrap_used)]

use std::net::{Ipv4Addr, SocketAddrV4};
use std::process::Command;
use std::time::{Duration, Instant};
use steersman_domain::Protocol;
use steersman_network::router::{RoutedPort, Router};

const SERVICES: u32 = 5000;
const ENDPOINTS: u32 = 10;

/// Sets a Service. `last` selects its last endpoint.
fn set(router: &Router, number: u32, last: u32) {
    let at = |first: Ipv4Addr, offset: u32| SocketAddrV4::new((first.to_bits() + offset).into(), 80);
    let pods = (1..ENDPOINTS).chain([last]).map(|pod| at(Ipv4Addr::new(10, 216, 0, 0), number * ENDPOINTS + pod));
    let port = RoutedPort {
        is_translated: true,
        protocol: Protocol::Tcp,
        address: at(Ipv4Addr::new(127, 64, 0, 1), number),
        ready: pods.collect(),
        terminating: Vec::new(),
    };
    router.set_service(&format!("default/service-{number}"), vec![port]).unwrap();
}

fn report(name: &str, rounds: u32, work: impl Fn(u32)) {
    let time = |round| {
        let start = Instant::now();
        work(round);
        start.elapsed()
    };
    let mut times: Vec<Duration> = (0..rounds).map(time).collect();
    times.sort();
    println!("{name:<24} {:.2?} (median of {rounds})", times[times.len() / 2]);
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    // The router adds routes to its host, so that is a network namespace.
    if std::env::args().all(|argument| argument != "inside") {
        let inside = ["--net", "sh", "-c", r#"ip link set lo up && exec "$0" inside"#];
        let status = Command::new("unshare").args(inside).arg(std::env::current_exe().unwrap()).status();
        return assert!(status.unwrap().success());
    }
    let dir = tempfile::tempdir().unwrap();
    let holder =
        steersman_runtime::hold_router(dir.path(), &[env!("CARGO_BIN_EXE_steersman-shim").into(), "__shim".into()]);
    let router = Router::open(holder.unwrap(), 0).unwrap();
    (0..SERVICES).for_each(|number| set(&router, number, 0));
    report("load of all Services", 5, |_| router.load().unwrap());
    report("a new Service", 101, |round| set(&router, SERVICES + round, 0));
    report("a replaced endpoint", 101, |round| set(&router, round, ENDPOINTS));
}
