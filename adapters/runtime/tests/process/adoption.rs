//! Pods outlive their agent.

use crate::fixture::{Fixture, Pod, SpecExt as _, event, is_running, sandbox, until};
use std::time::Duration;
use steersman_domain::ports::{LogQuery, Runtime, RuntimeError, RuntimeEvent};

#[tokio::test]
async fn a_new_agent_adopts_running_containers_and_reads_exits() {
    let mut fixture = Fixture::new().await;
    let (uid, ip, pid) = {
        let pod = fixture.pod("kept").await;
        let pid = pod.start(&pod.spec("trap 'exit 5' TERM; echo up; while :; do sleep 0.02; done")).await.pid;
        pod.logged("up").await;
        let other = pod.spec("while [ ! -e go ]; do sleep 0.01; done; exit 42").with_name("side");
        pod.start(&other).await;
        (pod.uid.clone(), pod.ip, pid.unwrap())
    };
    // The second container ends while no agent is running.
    fixture.close();
    let dir = fixture.pod_dir(&uid);
    std::fs::write(dir.join("work/side/go"), "").unwrap();
    let record = dir.join("containers/side/0/exit.json");
    until("the record of an exit", || async { if record.exists() { Ok(()) } else { Err(String::new()) } }).await;
    fixture.reopen().await;
    let all = fixture.runtime().sandboxes().await.unwrap();
    assert_eq!(all.len(), 1);
    assert_eq!((all[0].ip, &all[0].spec), (ip, &sandbox(&uid, "kept")));
    let shown: Vec<_> =
        all[0].containers.iter().map(|c| (c.name.as_str(), c.pid, c.exit.as_ref().map(|e| e.exit_code))).collect();
    assert_eq!(shown, [("app", Some(pid), None), ("side", None, Some(42))]);
    assert_ne!(fixture.pod("new").await.ip, ip, "its address stays taken");
    let mut events = fixture.runtime().events().await;
    let exit = fixture.runtime().stop_container(&uid, "app", Duration::from_secs(20)).await.unwrap();
    assert_eq!(exit.exit_code, 5, "the real exit code: {exit:?}");
    let received = event(&mut events, |_| true).await;
    assert!(matches!(&received, RuntimeEvent::Exited { container, .. } if container.name == "app"), "{received:?}");
}

#[tokio::test]
async fn a_container_that_ended_while_its_agent_was_away_keeps_its_log() {
    let mut fixture = Fixture::new().await;
    let (uid, ip) = {
        let pod = fixture.pod("log").await;
        pod.run(&pod.spec("echo words; exit 9")).await;
        (pod.uid, pod.ip)
    };
    fixture.reopen().await;
    let pod = Pod { fixture: &fixture, uid, ip };
    assert_eq!(pod.exit("app").await.exit_code, 9);
    assert_eq!(pod.log(LogQuery::default()).await.unwrap(), "words\n");
}

#[tokio::test]
async fn a_shim_without_a_program_does_not_outlive_its_agent_for_long() {
    let mut fixture = Fixture::new().await;
    let (uid, ip) = {
        let pod = fixture.pod("rests").await;
        pod.run(&pod.spec("echo words; exit 9")).await;
        (pod.uid, pod.ip)
    };
    let shim = fixture.shim_pid(&uid);
    fixture.close();
    until("the end of the shim", || async { if is_running(shim) { Err(shim.to_string()) } else { Ok(()) } }).await;
    fixture.reopen().await;
    let pod = Pod { fixture: &fixture, uid: uid.clone(), ip };
    assert_eq!(pod.exit("app").await.exit_code, 9);
    let again = pod.spec("exit 3").with_attempt(1);
    let early = fixture.runtime().start_container(&again).await;
    assert!(matches!(early, Err(RuntimeError::NotFound(_))), "{early:?}");
    assert_eq!(fixture.pod("rests").await.ip, ip);
    assert_eq!(pod.log(LogQuery::default()).await.unwrap(), "words\n");
    assert_eq!(pod.run(&again).await.exit_code, 3, "another shim runs it");
    assert_ne!(fixture.shim_pid(&uid), shim);
}

#[tokio::test]
async fn a_killed_shim_ends_its_containers_and_can_be_replaced() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("lost").await;
    let main = pod.start(&pod.spec("while :; do sleep 0.05; done")).await.pid.unwrap();
    let mut events = fixture.runtime().events().await;
    kill_shim(&pod);
    let lost = event(&mut events, |e| matches!(e, RuntimeEvent::SandboxLost { .. })).await;
    assert!(matches!(&lost, RuntimeEvent::SandboxLost { pod: p, .. } if *p == pod.uid));
    let exit = pod.exit("app").await;
    assert!(exit.message.contains("the exit status of the container is unknown"), "{exit:?}");
    ended(main).await;
    // The same pod continues with a new shim.
    assert_eq!(fixture.runtime().run_sandbox(&sandbox(&pod.uid, "lost")).await.unwrap(), pod.ip);
    let again = pod.run(&pod.spec("exit 6").with_attempt(1)).await;
    assert_eq!(again.exit_code, 6);
}

#[tokio::test]
async fn a_pod_that_starts_anew_leaves_an_address_that_is_no_longer_its_own() {
    let mut fixture = Fixture::new().await;
    let Pod { uid, ip, .. } = fixture.pod("moves").await;
    fixture.runtime().reset_sandbox(&uid).await.unwrap();
    // Another cluster on the host gets the range meanwhile.
    let other = Fixture::with(|config| config.pod_subnet = fixture.config.pod_subnet).await;
    assert_eq!(other.pod("takes").await.ip, ip);
    assert_ne!(fixture.pod("moves").await.ip, ip);

    fixture.runtime().reset_sandbox(&uid).await.unwrap();
    fixture.config.pod_subnet = Fixture::new().await.config.pod_subnet;
    fixture.reopen().await;
    assert_eq!(fixture.pod("moves").await.ip.octets()[..3], fixture.config.pod_subnet.octets()[..3]);
}

#[tokio::test]
async fn a_single_start_is_not_repeated_when_its_record_is_lost() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("once").await;
    let mut spec = pod.spec("sleep 300");
    spec.starts_once = true;
    fixture.runtime().start_container(&spec).await.unwrap();
    fixture.runtime().reset_sandbox(&pod.uid).await.unwrap();
    fixture.pod("once").await;
    let again = fixture.runtime().start_container(&spec).await;
    assert!(matches!(again, Err(RuntimeError::CannotRun { exit_code: 137, .. })), "{again:?}");
}

/// If the shim is gone, only cgroups find processes that have left their session and parent. Only
/// root can create those.
#[tokio::test]
#[ignore = "needs root"]
async fn a_killed_shim_ends_orphans_too() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("strays").await;
    let main = pod.start(&pod.spec("(setsid sleep 300 & echo stray $!); while :; do sleep 0.05; done")).await;
    let text = pod.logged("stray ").await;
    let stray: u32 = text.trim().rsplit(' ').next().unwrap().parse().unwrap();
    assert!(is_running(stray));
    kill_shim(&pod);
    ended(main.pid.unwrap()).await;
    ended(stray).await;
}

fn kill_shim(pod: &Pod<'_>) {
    let shim = i32::try_from(pod.fixture.shim_pid(&pod.uid)).unwrap();
    let shim = rustix::process::Pid::from_raw(shim).unwrap();
    rustix::process::kill_process(shim, rustix::process::Signal::KILL).unwrap();
}

async fn ended(pid: u32) {
    until("the end of a process", || async { if is_running(pid) { Err(pid.to_string()) } else { Ok(()) } }).await;
}

#[tokio::test]
async fn damaged_records_do_not_keep_the_runtime_from_opening() {
    let mut fixture = Fixture::new().await;
    let pods = fixture.config.data_dir.join("pods");
    std::fs::create_dir_all(pods.join("half-made/containers")).unwrap();
    std::fs::create_dir_all(pods.join("damaged")).unwrap();
    std::fs::write(pods.join("damaged/sandbox.json"), "{").unwrap();
    fixture.reopen().await;
    assert!(fixture.runtime().sandboxes().await.unwrap().is_empty());
    assert!(!pods.join("half-made").exists() && pods.join("damaged").exists());
}

#[tokio::test]
async fn a_released_pod_keeps_its_records_and_frees_its_address() {
    let mut fixture = Fixture::new().await;
    let (uid, ip) = {
        let pod = fixture.pod("over").await;
        pod.run(&pod.spec("echo words; exit 9")).await;
        let shim = fixture.shim_pid(&pod.uid);
        for _ in 0..2 {
            fixture.runtime().release_sandbox(&pod.uid).await.unwrap();
        }
        assert!(!is_running(shim), "a released pod has no shim");
        assert!(!steersman_runtime::claimed_addresses().unwrap().contains(&pod.ip));
        (pod.uid.clone(), pod.ip)
    };
    fixture.close();
    // The next address in turn is the released one.
    let last = ip.octets()[3] - 1;
    std::fs::write(fixture.pod_dir(&uid).join("../../next-address"), last.to_string()).unwrap();
    fixture.reopen().await;
    let new = fixture.pod("new").await;
    assert_eq!(new.ip, ip);
    let record = fixture.runtime().sandboxes().await.unwrap().into_iter().find(|s| s.spec.uid == uid).unwrap();
    assert!(record.released && record.containers[0].exit.as_ref().is_some_and(|e| e.exit_code == 9), "{record:?}");
    let over = Pod { fixture: &fixture, uid: uid.clone(), ip };
    assert_eq!(over.log(LogQuery::default()).await.unwrap(), "words\n");
    let again = over.spec("exit 0").with_attempt(1);
    assert!(over.refused(&again).await.contains("has terminated: no more processes can be started in it"));
    fixture.runtime().remove_sandbox(&uid).await.unwrap();
    assert!(!fixture.pod_dir(&uid).exists());
    assert_ne!(fixture.pod("third").await.ip, ip, "the address is the new pod's");
    assert_eq!(new.output(&new.spec("echo up")).await, "up\n");
}

#[tokio::test]
async fn an_expired_lease_stops_the_pod_gracefully_without_an_agent() {
    let mut fixture = Fixture::new().await;
    let secs = Duration::from_secs;
    let (uid, ip, pid) = {
        let pod = fixture.pod("unique").await;
        // Set before anything runs, it also applies to later containers.
        fixture.runtime().run_on(&pod.uid, secs(60), secs(0)).await.unwrap();
        let pid = pod.start(&pod.spec("trap 'exit 5' TERM; echo up; while :; do sleep 0.02; done")).await.pid;
        pod.logged("up").await;
        (pod.uid.clone(), pod.ip, pid.unwrap())
    };
    fixture.runtime().run_on(&uid, Duration::from_millis(100) + secs(20), secs(20)).await.unwrap();
    fixture.close();
    until("its end", || async { if is_running(pid) { Err(pid.to_string()) } else { Ok(()) } }).await;
    fixture.reopen().await;
    let pod = Pod { fixture: &fixture, uid, ip };
    assert_eq!(pod.exit("app").await.exit_code, 5, "it exited on SIGTERM");
}
