//! Start, exit, exec and errors.

use crate::fixture::{Fixture, SpecExt as _, TIMEOUT, event, is_running, program, sandbox, until};
use std::time::{Duration, Instant};
use steersman_domain::Uid;
use steersman_domain::ports::{LogQuery, Runtime, RuntimeError, RuntimeEvent, TerminationMessage};

#[tokio::test]
async fn exits_are_delivered_once_to_every_subscription() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("codes").await;
    let mut first = fixture.runtime().events().await;
    let mut second = fixture.runtime().events().await;
    let exit = pod.run(&pod.spec("exit 3")).await;
    assert_eq!((exit.exit_code, exit.signal, exit.oom_killed), (3, 0, false));
    assert!(exit.started_at_micros > 0 && exit.finished_at_micros >= exit.started_at_micros);
    let killed = pod.run(&pod.spec("kill -9 $$").with_attempt(1)).await;
    assert_eq!((killed.exit_code, killed.signal), (137, 9));
    for events in [&mut first, &mut second] {
        let mut seen = Vec::new();
        for _ in 0..2 {
            if let RuntimeEvent::Exited { container, .. } = event(events, |_| true).await {
                seen.push((container.attempt, container.exit.unwrap().exit_code));
            }
        }
        assert_eq!(seen, [(0, 3), (1, 137)]);
        let more = tokio::time::timeout(Duration::from_millis(50), events.next()).await;
        assert!(more.is_err(), "delivered twice: {more:?}");
    }
}

#[tokio::test]
async fn repeating_a_start_changes_nothing() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("again").await;
    assert_eq!(fixture.runtime().run_sandbox(&sandbox(&pod.uid, "again")).await.unwrap(), pod.ip);
    let spec = pod.spec("sleep 60");
    let first = pod.start(&spec).await;
    assert_eq!(pod.start(&spec).await, first);
    let other = fixture.runtime().start_container(&spec.with_attempt(1)).await;
    assert!(matches!(&other, Err(RuntimeError::Unavailable(m)) if m.contains("attempt 0")), "{other:?}");
}

#[tokio::test]
async fn sigterm_ends_a_cooperative_container_at_once() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("willing").await;
    let pid = pod.start(&pod.spec("trap 'echo bye; exit 7' TERM; echo up; while :; do sleep 0.01; done")).await.pid;
    pod.logged("up").await;
    let begun = Instant::now();
    let exit = fixture.runtime().stop_container(&pod.uid, "app", Duration::from_secs(60)).await.unwrap();
    assert_eq!((exit.exit_code, exit.signal), (7, 0));
    assert!(begun.elapsed() < Duration::from_secs(10));
    assert!(!is_running(pid.unwrap()));
    assert!(pod.log(LogQuery::default()).await.unwrap().ends_with("bye\n"));
    let again = fixture.runtime().stop_container(&pod.uid, "app", Duration::ZERO).await.unwrap();
    assert_eq!(again, exit);
}

#[tokio::test]
async fn remaining_processes_get_sigterm_and_the_rest_of_the_grace_period() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("server").await;
    // The shell exits at SIGTERM and leaves the server, which needs some time for its shutdown.
    let server = "trap 'sleep 0.2; echo saved; exit' TERM; echo up; while :; do sleep 0.01; done";
    pod.start(&pod.spec(&format!("cd /; (exec sh -c \"{server}\"); echo over"))).await;
    pod.logged("up").await;
    let begun = Instant::now();
    let exit = fixture.runtime().stop_container(&pod.uid, "app", Duration::from_secs(60)).await.unwrap();
    assert_eq!((exit.exit_code, exit.signal), (143, 15));
    // Some shells print a message when their children are terminated, too.
    let text = pod.log(LogQuery::default()).await.unwrap();
    assert!(text.ends_with("saved\n") && !text.contains("over"), "{text}");
    assert!(begun.elapsed() < Duration::from_secs(30), "the stop returns before the deadline");
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_termination_message_is_left_without_a_trace_on_the_host() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("message").await;
    let host = || std::fs::read("/dev/termination-log").unwrap_or_default();
    let before = host();
    let end = async |attempt: u32, script: &str| {
        let mut spec = pod.spec(script).with_attempt(attempt);
        spec.termination_message = TerminationMessage { path: "/dev/termination-log".into(), log_on_error: true };
        fixture.runtime().start_container(&spec).await.unwrap();
        until("the end", || async {
            let exit = pod.record("app").await.filter(|c| c.attempt == attempt).and_then(|c| c.exit);
            exit.map(|exit| exit.message.to_string()).ok_or_else(|| "it runs".to_owned())
        })
        .await
    };
    assert_eq!(end(0, "echo no money left > /dev/termination-log; exit 1").await, "no money left\n");
    assert_eq!(end(1, "echo the last words; exit 1").await, "the last words\n");
    assert_eq!(end(2, "echo the last words").await, "");
    assert_eq!(host(), before);
}

#[tokio::test]
async fn a_container_that_ignores_term_is_killed_at_the_deadline_with_all_it_started() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("stubborn").await;
    // The grandchild leaves its session and parent, as daemons do.
    let script = "trap '' TERM; (setsid sh -c 'trap \"\" TERM; echo daemon $$; while :; do sleep 1; done' &) ; \
                  while :; do sleep 0.05; done";
    let main = pod.start(&pod.spec(script)).await.pid.unwrap();
    let text = pod.logged("daemon ").await;
    let daemon: u32 = text.trim().rsplit(' ').next().unwrap().parse().unwrap();
    assert!(is_running(daemon));
    let begun = Instant::now();
    let exit = fixture.runtime().stop_container(&pod.uid, "app", Duration::from_millis(300)).await.unwrap();
    assert!(begun.elapsed() >= Duration::from_millis(300), "{:?}", begun.elapsed());
    assert_eq!((exit.exit_code, exit.signal), (137, 9));
    assert!(!is_running(main) && !is_running(daemon), "something is left");
}

#[tokio::test]
async fn a_second_stop_brings_the_deadline_forward() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("hurry").await;
    pod.start(&pod.spec("trap '' TERM; echo up; while :; do sleep 0.05; done")).await;
    pod.logged("up").await;
    let slow = fixture.runtime().stop_container(&pod.uid, "app", Duration::from_secs(600));
    let fast = async {
        tokio::task::yield_now().await;
        fixture.runtime().stop_container(&pod.uid, "app", Duration::from_millis(50)).await
    };
    let (slow, fast) = tokio::time::timeout(TIMEOUT, async { tokio::join!(slow, fast) }).await.unwrap();
    assert_eq!(slow.unwrap(), fast.unwrap());
}

#[tokio::test]
async fn orphans_end_with_their_container() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("orphan").await;
    let text = pod.output(&pod.spec("(setsid sleep 300 & echo $!) ; exit 0")).await;
    let orphan: u32 = text.trim().parse().unwrap();
    assert!(!is_running(orphan));
}

#[tokio::test]
async fn exec_failures_report_the_cause() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("cannot").await;
    let dir = fixture.dir.path();
    std::fs::write(dir.join("plain"), "#!/bin/sh\n").unwrap();
    std::fs::write(dir.join("orphan"), "#!/no/such/interpreter\n").unwrap();
    std::fs::write(dir.join("nonsense"), "nonsense").unwrap();
    for name in ["orphan", "nonsense"] {
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
        std::fs::set_permissions(dir.join(name), mode).unwrap();
    }
    let path = |name: &str| dir.join(name).to_str().unwrap().to_owned();
    let cases = [
        (
            "no-such-program".to_owned(),
            127,
            "exec: \"no-such-program\": no such file or directory: program not found in the container's PATH",
        ),
        (
            "/no/such/file".to_owned(),
            127,
            "exec: \"/no/such/file\": no such file or directory: program not found on this node",
        ),
        (path("plain"), 126, "permission denied"),
        (path("orphan"), 127, "interpreter"),
        (path("nonsense"), 126, "not a program"),
    ];
    for (attempt, (program, code, expected)) in (0..).zip(cases) {
        let spec = pod.spec("").with_command(vec![program]).with_attempt(attempt);
        match fixture.runtime().start_container(&spec).await {
            Err(RuntimeError::CannotRun { message, exit_code, .. }) => {
                assert_eq!(exit_code, code, "{message}");
                assert!(message.contains(expected), "{message}");
            }
            other => panic!("{other:?}"),
        }
    }
    let spec = pod.spec("true").with_working_dir("/no/such/dir").with_attempt(9);
    let error = fixture.runtime().start_container(&spec).await.unwrap_err();
    assert!(error.to_string().contains("working directory /no/such/dir: no such file or directory"), "{error}");
    assert_eq!(pod.record("app").await, None, "a failed start leaves no record");
    assert_eq!(pod.run(&pod.spec("exit 0")).await.exit_code, 0);
}

#[tokio::test]
async fn commands_run_beside_a_container() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("exec").await;
    let mut spec = pod.spec("sleep 60");
    spec.env.push(("COLOUR".into(), "blue".into()));
    pod.start(&spec).await;
    let exec = async |script: &str, timeout: Duration| {
        let command = ["sh".to_owned(), "-c".to_owned(), script.to_owned()];
        fixture.runtime().exec(&pod.uid, "app", &command, timeout).await
    };
    let got = exec("echo $COLOUR; echo oh >&2; exit 4", TIMEOUT).await.unwrap();
    assert_eq!(got.exit_code, 4);
    let text = String::from_utf8(got.output).unwrap();
    assert!(text.contains("blue\n") && text.contains("oh\n"), "{text}");
    let much = exec("head -c 100000 /dev/zero", TIMEOUT).await.unwrap();
    assert_eq!((much.exit_code, much.output.len()), (0, 10 * 1024));
    // Long enough for the shell to start in an emulated machine.
    let late = exec("echo $$ > late.pid; sleep 300", Duration::from_secs(2)).await;
    assert!(matches!(&late, Err(RuntimeError::Unavailable(m)) if m.contains("2000 ms")), "{late:?}");
    let pid = exec("cat late.pid", TIMEOUT).await.unwrap().output;
    let pid: u32 = String::from_utf8(pid).unwrap().trim().parse().unwrap();
    until("the end of a late command", || async { if is_running(pid) { Err(pid.to_string()) } else { Ok(()) } }).await;
    let missing = fixture.runtime().exec(&pod.uid, "app", &["nothing-here".to_owned()], TIMEOUT).await;
    assert!(matches!(missing, Err(RuntimeError::CannotRun { exit_code: 127, .. })), "{missing:?}");
    let missing = fixture.runtime().exec(&pod.uid, "other", &["true".to_owned()], TIMEOUT).await;
    assert!(matches!(missing, Err(RuntimeError::NotFound(_))), "{missing:?}");
}

#[tokio::test]
async fn removing_a_pod_leaves_nothing() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("gone").await;
    let pid = pod.start(&pod.spec("trap '' TERM; sleep 300 & wait")).await.pid.unwrap();
    let shim = fixture.shim_pid(&pod.uid);
    let mut events = fixture.runtime().events().await;
    fixture.runtime().remove_sandbox(&pod.uid).await.unwrap();
    assert!(!is_running(pid) && !is_running(shim));
    assert!(!fixture.pod_dir(&pod.uid).exists());
    assert!(fixture.runtime().sandboxes().await.unwrap().is_empty());
    fixture.runtime().remove_sandbox(&pod.uid).await.unwrap();
    let received = event(&mut events, |_| true).await;
    assert!(matches!(received, RuntimeEvent::Exited { .. }), "{received:?}");
    let unknown = fixture.runtime().start_container(&pod.spec("true")).await;
    assert!(matches!(unknown, Err(RuntimeError::NotFound(_))), "{unknown:?}");
}

#[tokio::test]
async fn addresses_are_unique_and_not_reused_at_once() {
    let fixture = Fixture::new().await;
    let one = fixture.pod("one").await;
    let two = fixture.pod("two").await;
    assert_ne!(one.ip, two.ip);
    fixture.runtime().remove_sandbox(&one.uid).await.unwrap();
    let three = fixture.pod("three").await;
    assert!(three.ip != one.ip && three.ip != two.ip);
}

#[tokio::test]
async fn a_uid_cannot_leave_the_data_directory() {
    let fixture = Fixture::new().await;
    let got = fixture.runtime().run_sandbox(&sandbox(&Uid("../../x".into()), "x")).await;
    assert!(matches!(got, Err(RuntimeError::Refused(_))), "{got:?}");
}

#[tokio::test]
#[ignore = "needs root"]
async fn orphans_leave_no_zombies_with_a_program_that_is_process_1() {
    let mut command = tokio::process::Command::new("unshare");
    command.args(["--pid", "--fork", "--mount-proc", "--kill-child"]).arg(program()).arg("orphans").kill_on_drop(true);
    let ended = tokio::time::timeout(TIMEOUT, command.output()).await.expect("no zombie stays").unwrap();
    assert_eq!((ended.status.code(), ended.stdout.as_slice()), (Some(0), b"none is left\n".as_slice()), "{ended:?}");
}
