//! Limits by cgroups.

use crate::fixture::{Fixture, Pod, SpecExt as _};
use std::path::{Path, PathBuf};
use steersman_domain::ports::{Limits, LogQuery, ResizeSpec, Runtime};

/// Returns a world on a host where root can limit these resources.
async fn fixture_with_limits(resources: &[&str]) -> Fixture {
    let fixture = Fixture::new().await;
    let conditions = fixture.runtime().conditions().await;
    let limits = conditions.iter().find(|c| c.kind == "ResourceLimits").unwrap();
    for resource in resources {
        let missing = limits.status != "True" && limits.message.contains(&format!("{resource}:"));
        assert!(!missing, "run this where root may make control groups: {}", limits.message);
    }
    fixture
}

/// Returns the cgroups below that of the runtime, in all hierarchies.
fn groups_of(fixture: &Fixture) -> Vec<PathBuf> {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
    let trees = mounts.lines().filter(|l| l.split(' ').nth(2).is_some_and(|k| k.starts_with("cgroup")));
    let roots = trees.map(|l| Path::new(l.split(' ').nth(1).unwrap()).join(&fixture.config.cgroup_parent));
    let entries = roots.flat_map(|root| std::fs::read_dir(root).into_iter().flatten().flatten());
    entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect()
}

/// Returns the first number in the cgroup of a pod, from the file that this host has.
fn setting(pod: &Pod<'_>, files: [&str; 2]) -> Option<u64> {
    let groups = groups_of(pod.fixture).into_iter().filter(|group| group.ends_with(format!("pod-{}", pod.uid)));
    let mut paths = groups.flat_map(|group| files.map(|file| group.join(file)));
    paths.find_map(|path| std::fs::read_to_string(path).ok()?.split_whitespace().next()?.parse().ok())
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_container_over_its_memory_limit_is_reported_as_oom_killed() {
    let fixture = fixture_with_limits(&["memory"]).await;
    let pod = fixture.pod("memory").await;
    let limits = Limits { memory_limit_bytes: 24 << 20, ..Limits::default() };
    // The shell itself uses the memory.
    let script = "x=0123456789abcdef; while :; do x=$x$x; done";
    let exit = pod.run(&pod.spec(script).with_limits(limits)).await;
    assert!(exit.oom_killed, "{exit:?}");
    assert_eq!((exit.exit_code, exit.signal), (137, 9));
    let fine = pod.run(&pod.spec("exit 1").with_limits(limits).with_attempt(1)).await;
    assert!(!fine.oom_killed, "{fine:?}");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_container_cannot_start_more_processes_than_its_limit() {
    let fixture = fixture_with_limits(&["pids"]).await;
    let pod = fixture.pod("pids").await;
    let limits = Limits { pids_limit: 4, ..Limits::default() };
    let script = "for i in 1 2 3 4 5 6 7 8; do sleep 30 & done; echo never";
    let exit = pod.run(&pod.spec(script).with_limits(limits)).await;
    let text = pod.log(LogQuery::default()).await.unwrap();
    assert!(exit.exit_code != 0 && text.contains("fork"), "{exit:?}: {text}");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_cpu_limit_throttles_a_busy_container() {
    let fixture = fixture_with_limits(&["cpu"]).await;
    let pod = fixture.pod("cpu").await;
    let limits = Limits { cpu_limit_milli: 100, cpu_request_milli: 50, ..Limits::default() };
    // One second of wall time at a tenth of a core.
    let script = "timeout 1 sh -c 'while :; do :; done'; cat /proc/$$/stat | cut -d' ' -f16";
    let text = pod.output(&pod.spec(script).with_limits(limits)).await;
    let ticks: u64 = text.trim().parse().unwrap();
    assert!(ticks <= 40, "a tenth of 100 ticks was allowed, but {ticks} were used");
}

#[tokio::test]
#[ignore = "needs root"]
async fn cgroups_are_removed_with_their_containers() {
    let fixture = fixture_with_limits(&["memory", "pids", "cpu"]).await;
    let pod = fixture.pod("tidy").await;
    let limits = Limits { memory_limit_bytes: 64 << 20, pids_limit: 50, cpu_limit_milli: 500, cpu_request_milli: 100 };
    pod.start(&pod.spec("sleep 60").with_limits(limits)).await;
    assert!(!groups_of(&fixture).is_empty());
    fixture.runtime().remove_sandbox(&pod.uid).await.unwrap();
    assert_eq!(groups_of(&fixture), Vec::<PathBuf>::new());
}

#[tokio::test]
#[ignore = "needs root"]
async fn pod_weight_follows_the_requests_of_running_containers() {
    let fixture = fixture_with_limits(&["cpu"]).await;
    let weight = |pod: &Pod<'_>| setting(pod, ["cpu.shares", "cpu.weight"]);
    let requests = |cpu_request_milli| Limits { cpu_request_milli, ..Limits::default() };
    let large = fixture.pod("large").await;
    let small = fixture.pod("small").await;
    large.start(&large.spec("sleep 60").with_limits(requests(500))).await;
    let second = large.spec("sleep 60").with_limits(requests(400)).with_name("second");
    large.start(&second).await;
    small.start(&small.spec("sleep 60").with_limits(requests(100))).await;
    assert_eq!(weight(&large).unwrap() / weight(&small).unwrap(), 9);
    fixture.runtime().stop_container(&large.uid, "second", std::time::Duration::ZERO).await.unwrap();
    assert_eq!(weight(&large).unwrap() / weight(&small).unwrap(), 5);
}

fn limited(cpu_milli: i64, mebibytes: i64) -> Limits {
    Limits { cpu_request_milli: 10, cpu_limit_milli: cpu_milli, memory_limit_bytes: mebibytes << 20, pids_limit: 0 }
}

async fn resize(pod: &Pod<'_>, name: &str, limits: Limits, pod_limits: Option<Limits>) {
    let mut spec = ResizeSpec::new(pod.uid.clone(), name, limits);
    spec.pod_limits = pod_limits;
    pod.fixture.runtime().resize_container(&spec).await.unwrap();
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_limits_of_a_pod_rise_and_sink_with_those_of_its_containers() {
    let fixture = fixture_with_limits(&["memory", "cpu"]).await;
    let runtime = fixture.runtime();
    let pod = fixture.pod("whole").await;
    let enforced = || {
        let quota = setting(&pod, ["cpu.cfs_quota_us", "cpu.max"]).unwrap();
        (quota / 100, setting(&pod, ["memory.limit_in_bytes", "memory.max"]).unwrap() >> 20)
    };
    for name in ["a", "b"] {
        let spec = pod.spec("sleep 60").with_name(name).with_limits(limited(500, 32));
        runtime.start_container(&spec.with_pod_limits(limited(1000, 64))).await.unwrap();
        assert_eq!(enforced(), (1000, 64));
    }
    resize(&pod, "a", limited(1500, 96), Some(limited(2000, 128))).await;
    assert_eq!(enforced(), (2000, 128));
    // Both shrink, one after the other.
    resize(&pod, "b", limited(100, 16), Some(limited(200, 32))).await;
    assert_eq!(enforced(), (1600, 112));
    resize(&pod, "a", limited(100, 16), Some(limited(200, 32))).await;
    assert_eq!(enforced(), (200, 32));
    // A caller that knows nothing of the pod's limits still gets those of the container.
    resize(&pod, "a", limited(900, 48), None).await;
    assert_eq!(enforced(), (1000, 64));
    runtime.stop_container(&pod.uid, "a", std::time::Duration::ZERO).await.unwrap();
    assert_eq!(enforced(), (200, 32));
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_containers_of_a_pod_may_together_have_more_cpu_than_their_node() {
    let fixture = fixture_with_limits(&["cpu"]).await;
    let pod = fixture.pod("wide").await;
    let limited_to = |name: &str, cpu_milli| pod.spec("sleep 60").with_name(name).with_limits(limited(cpu_milli, 0));
    pod.start(&limited_to("a", 600)).await;
    for node in groups_of(&fixture).iter().filter_map(|group| group.parent()) {
        for file in ["cpu.cfs_quota_us", "cpu.max"].map(|name| node.join(name)).iter().filter(|file| file.exists()) {
            std::fs::write(file, "100000").unwrap();
        }
    }
    let runtime = fixture.runtime();
    runtime.start_container(&limited_to("b", 100).with_pod_limits(limited(700, 0))).await.unwrap();
    resize(&pod, "b", limited(900, 0), Some(limited(1500, 0))).await;
    runtime.start_container(&limited_to("c", 900).with_pod_limits(limited(2400, 0))).await.unwrap();
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_memory_that_a_container_leaves_counts_for_its_pod() {
    let fixture = fixture_with_limits(&["memory"]).await;
    let runtime = fixture.runtime();
    let pod = fixture.pod("files").await;
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let fill = |name: &str| {
        pod.spec(&format!("exec head -c 12000000 /dev/zero > {}/{name}", memory.path().display())).with_name(name)
    };
    assert_eq!(pod.run(&fill("first")).await.exit_code, 0);
    assert!(runtime.memory_usage(&pod.uid).await.unwrap() >= 12_000_000);

    let idle = pod.spec("sleep 60").with_limits(limited(0, 8));
    let error = runtime.start_container(&idle.with_pod_limits(limited(0, 8))).await.unwrap_err();
    assert!(error.to_string().contains("below the pod's current usage"), "{error}");
    let done = pod.spec("true").with_limits(limited(0, 20));
    runtime.start_container(&done.with_pod_limits(limited(0, 20))).await.unwrap();
    runtime.stop_container(&pod.uid, "app", std::time::Duration::ZERO).await.unwrap();
    assert!(pod.run(&fill("second")).await.oom_killed);
}
