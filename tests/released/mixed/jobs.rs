//! Three hosts that are upgraded one at a time while they submit and run background jobs.

use crate::cluster::{Release, TIMEOUT};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use steersman_tests::postgres::Postgres;
use steersman_tests::steer::free_port;
use steersman_tests::wait::eventually;

/// Three instances of `job_host.rs`, named `host-0` to `host-2`. They shut down when the pipes to them are dropped.
struct Hosts {
    running: BTreeMap<usize, Child>,
    ports: [u16; 3],
    store: String,
    dir: tempfile::TempDir,
}

impl Hosts {
    fn new(store: &str) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        Self { running: BTreeMap::new(), ports: [(); 3].map(|()| free_port()), store: store.to_owned(), dir }
    }

    fn program(release: Release) -> PathBuf {
        match release {
            Release::Old => release.binary().with_file_name("job_host"),
            Release::New => release.binary().with_file_name("examples/job_host"),
        }
    }

    /// Starts a host, and waits until the cluster has accepted a job from it.
    fn start(&mut self, number: usize, release: Release, join: &[&str]) {
        let mut command = Command::new(Self::program(release));
        command.arg(self.dir.path()).arg(format!("host-{number}")).arg(&self.store);
        command.arg(format!("127.0.0.1:{}", self.ports[number])).args(join).stdin(Stdio::piped());
        self.running.insert(number, command.spawn().expect("the host starts"));
        self.wait_for_new_line(&format!("accepted {}-", self.running[&number].id()));
    }

    /// Copies the first host's certificate authority, which all servers on one database must share.
    fn share_authority(&self, number: usize) {
        let [from, to] = [0, number].map(|number| self.dir.path().join(format!("host-{number}")));
        std::fs::create_dir(&to).expect("the data directory is created");
        for file in ["ca.crt", "ca.key"] {
            std::fs::copy(from.join(file), to.join(file)).expect("the file is copied");
        }
    }

    fn upgrade(&mut self, number: usize) {
        let status = self.running.remove(&number).expect("the host is running").wait().expect("the host exits");
        assert!(status.success(), "host-{number}: {status}");
        self.start(number, Release::New, &[]);
    }

    /// Runs a `steer cluster` command until it succeeds, and returns its output.
    fn steer_cluster(&self, arguments: &[&str]) -> String {
        let mut command = Command::new(Release::New.binary());
        command.arg("cluster").args(arguments).arg("--kubeconfig").arg(self.dir.path().join("host-0/kubeconfig"));
        eventually(TIMEOUT, &format!("steer cluster {arguments:?} succeeds"), || {
            let output = command.output().expect("steer starts");
            let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
            if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
        })
    }

    fn ledger(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("ledger")).unwrap_or_default()
    }

    fn wait_for_new_line(&self, prefix: &str) {
        let count = || self.ledger().lines().filter(|line| line.starts_with(prefix)).count();
        let before = count();
        eventually(TIMEOUT, &format!("another line starts with {prefix:?}"), || {
            if count() > before { Ok(()) } else { Err(self.ledger()) }
        });
    }

    /// Waits until the next job that each host submits has run.
    fn assert_jobs_run(&self) {
        for host in self.running.values() {
            let prefix = format!("accepted {}-", host.id());
            self.wait_for_new_line(&prefix);
            let ledger = self.ledger();
            let text = ledger.lines().rfind(|line| line.starts_with(&prefix)).and_then(|line| line.split(' ').nth(1));
            let wanted = format!("ran {} ", text.expect("the line has the job's text"));
            eventually(TIMEOUT, &wanted, || {
                let ledger = self.ledger();
                if ledger.contains(&wanted) { Ok(()) } else { Err(ledger) }
            });
        }
    }

    /// Checks that every accepted job has its result, and that no job ran twice. Then shuts the hosts down.
    fn finish(mut self) {
        let host = self.running.get_mut(&0).expect("the host is running");
        host.stdin.as_mut().expect("a pipe").write_all(b"\n").expect("the host is running");
        eventually(TIMEOUT, "every result is checked", || {
            let ledger = self.ledger();
            if ledger.contains("all checked") { Ok(()) } else { Err(ledger) }
        });
        let ledger = self.ledger();
        let mut runs = BTreeMap::<&str, usize>::new();
        for text in ledger.lines().filter_map(|line| line.strip_prefix("ran ")?.split(' ').next()) {
            *runs.entry(text).or_default() += 1;
        }
        println!("   {} jobs ran", runs.len());
        runs.retain(|_, count| *count > 1);
        assert!(runs.is_empty(), "these jobs ran more than once: {runs:?}");
        for host in self.running.values_mut() {
            host.kill().and_then(|()| host.wait()).expect("the host exits");
        }
    }
}

pub(crate) fn jobs_on_postgres_survive_a_rolling_upgrade() {
    let postgres = Postgres::start();
    let mut hosts = Hosts::new(&postgres.url("public"));
    hosts.start(0, Release::Old, &[]);
    for number in [1, 2] {
        hosts.share_authority(number);
        hosts.start(number, Release::Old, &[]);
    }
    // The first host is the leader, so an old leader serves the new hosts until the last step.
    for number in [2, 1, 0] {
        hosts.assert_jobs_run();
        hosts.upgrade(number);
    }
    hosts.assert_jobs_run();
    hosts.finish();
}

pub(crate) fn jobs_on_raft_survive_a_rolling_upgrade() {
    let mut hosts = Hosts::new("raft");
    hosts.start(0, Release::Old, &[]);
    let url = format!("https://127.0.0.1:{}", hosts.ports[0]);
    for number in [1, 2] {
        let token = hosts.steer_cluster(&["add", "--token-only"]);
        hosts.start(number, Release::Old, &[&url, token.trim()]);
    }
    hosts.assert_jobs_run();
    hosts.upgrade(2);
    for leader in ["host-0", "host-2", "host-1"] {
        hosts.steer_cluster(&["transfer-leader", leader]);
        hosts.assert_jobs_run();
    }
    for number in [1, 0] {
        hosts.upgrade(number);
        hosts.assert_jobs_run();
    }
    hosts.finish();
}
