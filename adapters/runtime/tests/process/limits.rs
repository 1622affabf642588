//! Limits by cgroups.

use crate::fixture::{Fixture, Pod};
use steersman_domain::ports::{ContainerSpec, Limits, LogQuery, Runtime};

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

#[tokio::test]
#[ignore = "needs root"]
async fn a_container_over_its_memory_limit_is_reported_as_oom_killed() {
    let fixture = fixture_with_limits(&["memory"]).await;
    let pod = fixture.pod("memory").await;
    let limits = Limits { memory_limit_bytes: 24 << 20, ..Limits::default() };
    // The shell itself uses the memory.
    let script = "x=0123456789abcdef; while :; do x=$x$x; done";
    let exit = pod.run(&ContainerSpec { limits, ..pod.spec(script) }).await;
    assert!(exit.oom_killed, "{exit:?}");
    assert_eq!((exit.exit_code, exit.signal), (137, 9));
    let fine = pod.run(&ContainerSpec { limits, attempt: 1, ..pod.spec("exit 1") }).await;
    assert!(!fine.oom_killed, "{fine:?}");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_container_cannot_start_more_processes_than_its_limit() {
    let fixture = fixture_with_limits(&["pids"]).await;
    let pod = fixture.pod("pids").await;
    let limits = Limits { pids_limit: 4, ..Limits::default() };
    let script = "for i in 1 2 3 4 5 6 7 8; do sleep 30 & done; echo never";
    let exit = pod.run(&ContainerSpec { limits, ..pod.spec(script) }).await;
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
    let text = pod.output(&ContainerSpec { limits, ..pod.spec(script) }).await;
    let ticks: u64 = text.trim().parse().unwrap();
    assert!(ticks <= 40, "a tenth of 100 ticks was allowed, but {ticks} were used");
}

#[tokio::test]
#[ignore = "needs root"]
async fn cgroups_are_removed_with_their_containers() {
    let fixture = fixture_with_limits(&["memory", "pids", "cpu"]).await;
    let pod = fixture.pod("tidy").await;
    let limits = Limits { memory_limit_bytes: 64 << 20, pids_limit: 50, cpu_limit_milli: 500, cpu_request_milli: 100 };
    let groups = || {
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
        let trees = mounts.lines().filter(|l| l.split(' ').nth(2).is_some_and(|k| k.starts_with("cgroup")));
        let roots =
            trees.map(|l| std::path::Path::new(l.split(' ').nth(1).unwrap()).join(&fixture.config.cgroup_parent));
        roots.map(|r| r.join(format!("pod-{}", pod.uid))).filter(|p| p.exists()).count()
    };
    pod.start(&ContainerSpec { limits, ..pod.spec("sleep 60") }).await;
    assert!(groups() > 0);
    fixture.runtime().remove_sandbox(&pod.uid).await.unwrap();
    assert_eq!(groups(), 0);
}

#[tokio::test]
#[ignore = "needs root"]
async fn pod_weight_follows_the_requests_of_running_containers() {
    let fixture = fixture_with_limits(&["cpu"]).await;
    let weight = |pod: &Pod<'_>| {
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
        let trees = mounts.lines().filter(|l| l.split(' ').nth(2).is_some_and(|k| k.starts_with("cgroup")));
        let groups: Vec<_> = trees
            .map(|l| std::path::Path::new(l.split(' ').nth(1).unwrap()).join(&fixture.config.cgroup_parent))
            .map(|root| root.join(format!("pod-{}", pod.uid)))
            .collect();
        let files = groups.iter().flat_map(|group| ["cpu.shares", "cpu.weight"].map(|file| group.join(file)));
        files.filter_map(|file| std::fs::read_to_string(file).ok()).find_map(|text| text.trim().parse::<u64>().ok())
    };
    let requests = |cpu_request_milli| Limits { cpu_request_milli, ..Limits::default() };
    let large = fixture.pod("large").await;
    let small = fixture.pod("small").await;
    large.start(&ContainerSpec { limits: requests(500), ..large.spec("sleep 60") }).await;
    let second = ContainerSpec { limits: requests(400), name: "second".into(), ..large.spec("sleep 60") };
    large.start(&second).await;
    small.start(&ContainerSpec { limits: requests(100), ..small.spec("sleep 60") }).await;
    assert_eq!(weight(&large).unwrap() / weight(&small).unwrap(), 9);
    fixture.runtime().stop_container(&large.uid, "second", std::time::Duration::ZERO).await.unwrap();
    assert_eq!(weight(&large).unwrap() / weight(&small).unwrap(), 5);
}
