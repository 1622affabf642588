//! The conformance suite of runtimes for containers, and the addresses of pods.

use crate::catalog::busybox;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use steersman::SystemClock;
use steersman_domain::ports::{ContainerSpec, Runtime, SandboxSpec};
use steersman_domain::testing::runtime::{Programs, conformance};
use steersman_runtime::{ProcessConfig, ProcessRuntime};
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::binary;
use steersman_tests::wait::until;

fn program(script: &str) -> ContainerSpec {
    let mut spec = ContainerSpec::new("".into(), "", "busybox:1");
    spec.command = vec!["sh".into(), "-c".into(), script.into()];
    spec
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_runtime_of_containers_conforms() {
    let dir = tempfile::tempdir().unwrap();
    let count = AtomicU8::new(0);
    let images = crate::pulls::open(dir.path(), |_| {});
    images.load(&busybox().docker_archive(&["busybox:1"])[..], None).unwrap();
    let open = async || {
        let index = count.fetch_add(1, Ordering::Relaxed);
        let subnet = Ipv4Addr::new(10, 223, 255 - index, 0);
        let shim = vec![binary().into(), "__shim".into()];
        let mut config = ProcessConfig::new(dir.path().join(index.to_string()), subnet, shim);
        config.cgroup_parent = format!("steersman/conformance-{index}");
        Arc::new(ProcessRuntime::open_for_containers(config, images.clone()).await.unwrap()) as Arc<dyn Runtime>
    };
    let stays = program("trap 'exit 0' TERM; while :; do sleep 0.05; done");
    conformance(open, &SystemClock::new(), &Programs { stays, ends: program("exit 3"), code: 3 }).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_pod_keeps_its_address_while_it_runs_and_then_moves_into_the_range_of_its_node() {
    let dir = tempfile::tempdir().unwrap();
    let shim = vec![binary().into(), "__shim".into()];
    let mut config = ProcessConfig::new(dir.path().join("node"), Ipv4Addr::new(10, 223, 100, 0), shim);
    config.cgroup_parent = "steersman/ranges".into();
    let runtime = ProcessRuntime::open_for_containers(config, crate::pulls::open(dir.path(), |_| {})).await.unwrap();
    let mut spec = SandboxSpec::new("moves".into(), "default", "moves");
    let old = runtime.run_sandbox(&spec).await.unwrap();
    spec.options.pod_range = Some(Ipv4Addr::new(10, 223, 101, 0));
    assert_eq!(runtime.run_sandbox(&spec).await.unwrap(), old);

    let record = std::fs::read(dir.path().join("node/pods/moves/shim.json")).unwrap();
    let pid = serde_json::from_slice::<serde_json::Value>(&record).unwrap()["pid"].to_string().parse().unwrap();
    assert!(process::signal(pid, Signal::KILL));
    until(crate::TIMEOUT, "the shim has ended", || !process::is_running(pid), String::new);
    let new = runtime.run_sandbox(&spec).await.unwrap();
    runtime.remove_sandbox(&spec.uid).await.unwrap();
    assert_eq!([old.octets()[2], new.octets()[2]], [100, 101]);
}
