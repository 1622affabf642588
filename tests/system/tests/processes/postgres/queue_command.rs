//! `steer queue`, `kubectl` and `steer why` on a server that shares its database with a host program.

use crate::TIMEOUT;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use steersman::Cluster;
use steersman::jobs::JobType;
use steersman_tests::postgres::Postgres;
use steersman_tests::steer::{Options, SteerUp, binary};

const MAIL: JobType<String> = JobType::new("mail").retries(0);

#[test]
fn an_operator_sees_and_repairs_a_queue() {
    let postgres = Postgres::start();
    let url = postgres.url("public");
    let keys = postgres.keys().display().to_string();
    let up = SteerUp::start_with(Options::with(&["--store", &url, "--encryption-keys", &keys]));
    let k = up.kubectl();
    let steer = k.with_program(binary());

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let builder = Cluster::builder().storage(url.parse().expect("a URL")).encryption_keys(postgres.keys());
    let host = runtime.block_on(builder.server_name("app").node_name("app").start()).expect("it starts");
    let is_down = Arc::new(AtomicBool::new(true));
    let outage = is_down.clone();
    let send = async move |_, _| if outage.load(Ordering::SeqCst) { Err("\u{1b}[2Jno\nroute".into()) } else { Ok(()) };
    host.functions().register_job(MAIL, send).expect("the name is free");
    let jobs = runtime.block_on(host.jobs(MAIL).submit_all((0..250).map(|to| format!("to-{to}")))).expect("accepted");

    k.wait_for(TIMEOUT, "jobqueue/mail", "{.status.failed}", "250");
    k.wait_for_output(TIMEOUT, &["get", "jobqueues"], &["FAILED", "mail", "250"]);
    let why = steer.run(&["why"]).stdout;
    assert!(why.contains("250 jobs failed and will not be retried") && !why.contains('\u{1b}'), "{why}");
    assert!(k.ok(&["get", "--raw", "/metrics"]).contains(r#"queue="mail",state="failed"} 250"#));
    let table = steer.run(&["queue", "jobs", "mail"]);
    assert!(
        table.stdout.lines().count() == 51 && !table.stdout.contains('\u{1b}') && table.stderr.contains("--limit"),
        "{table}"
    );
    let all: serde_json::Value =
        serde_json::from_str(&steer.ok(&["queue", "jobs", "mail", "--limit=999", "-ojson"])).unwrap();
    assert_eq!(all.as_array().map(Vec::len), Some(250));

    steer.fails(&["queue", "pause", "mial"], &["not found"]);
    steer.fails(&["queue", "delete", "mail", jobs[0].id(), "nothing"], &["no job with the ID nothing"]);
    k.ok(&["create", "rolebinding", "ann", "--clusterrole=view", "--user=ann"]);
    let path = "/apis/steersman.io/v1/namespaces/default/queuedjobs/mail";
    k.ok(&["--as=ann", "get", "--raw", &format!("{path}?phase=Failed")]);
    k.fails_with(&["--as=ann", "create", "--raw", path, "-f", "-"], r#"{"action": "pause"}"#, &["cannot update"]);
    k.fails(&["--as=bob", "get", "--raw", &format!("{path}?phase=Failed")], &["cannot get"]);

    is_down.store(false, Ordering::SeqCst);
    steer.ok(&["queue", "pause", "mail"]);
    steer.ok(&["queue", "limit", "mail", "3"]);
    assert_eq!(steer.ok(&["queue", "retry", "mail", "--failed"]).trim(), "retried 249 jobs");
    k.wait_for(TIMEOUT, "jobqueue/mail", "{.status.waiting} {.status.paused} {.status.concurrency}", "249 true 3");
    steer.ok(&["queue", "resume", "jobqueue/mail"]);
    k.wait_for(TIMEOUT, "jobqueue/mail", "{.status.succeeded} {.status.failed}", "249 0");
    runtime.block_on(host.stop());
}
