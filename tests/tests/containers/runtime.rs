//! The conformance suite of runtimes, for containers.

use crate::catalog::busybox;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use steersman::SystemClock;
use steersman_domain::ports::{ContainerSpec, Identity, Limits, Runtime};
use steersman_domain::testing::runtime::{Programs, conformance};
use steersman_runtime::{ProcessConfig, ProcessRuntime};
use steersman_tests::steer::binary;

fn program(script: &str) -> ContainerSpec {
    ContainerSpec {
        pod: "".into(),
        name: "".into(),
        attempt: 0,
        init: false,
        image: "busybox:1".into(),
        command: vec!["sh".into(), "-c".into(), script.into()],
        env: Vec::new(),
        working_dir: None,
        identity: Identity::default(),
        limits: Limits::default(),
        mounts: Vec::new(),
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_runtime_of_containers_conforms() {
    let (dir, count) = (tempfile::tempdir().unwrap(), AtomicU8::new(0));
    let images = crate::pulls::open(dir.path(), |_| {});
    images.load(&busybox().docker_archive(&["busybox:1"])[..], None).unwrap();
    let open = async || {
        let index = count.fetch_add(1, Ordering::Relaxed);
        let (subnet, shim) = (Ipv4Addr::new(10, 223, 255 - index, 0), vec![binary().into(), "__shim".into()]);
        let mut config = ProcessConfig::new(dir.path().join(index.to_string()), subnet, shim);
        config.cgroup_parent = format!("steersman/conformance-{index}");
        Arc::new(ProcessRuntime::open_for_containers(config, images.clone()).await.unwrap()) as Arc<dyn Runtime>
    };
    let stays = program("trap 'exit 0' TERM; while :; do sleep 0.05; done");
    conformance(open, &SystemClock::new(), &Programs { stays, ends: program("exit 3"), code: 3 }).await;
}
