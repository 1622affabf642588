//! Servers that share a database and keep the lease of their leader in a real Redis.

use super::{TIMEOUT, keys};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use steersman::domain::ports::{Consensus, Member};
use steersman::domain::testing::consensus;
use steersman::{Cluster, Settings, SystemClock};
use steersman_store::{DatabaseGroup, SqlStore};
use steersman_tests::kubectl::Running;
use steersman_tests::postgres::Postgres;
use steersman_tests::unpacked::set_library_path;

/// A Redis without persistence on a Unix socket. Dropping it ends the server.
pub(super) struct Redis {
    dir: tempfile::TempDir,
    server: Option<Running>,
}

impl Redis {
    pub(super) fn start() -> Self {
        let mut redis = Redis { dir: tempfile::tempdir().expect("a folder"), server: None };
        redis.restart();
        redis
    }

    /// Starts it empty.
    fn restart(&mut self) {
        self.restart_with(&[]);
    }

    fn restart_with(&mut self, arguments: &[&str]) {
        self.server = None;
        let roots = std::env::var_os("STEERSMAN_IMAGE_PACKAGES").expect("run `cargo xtask test --all`");
        // Debian's `redis-server` is a link to this program, which acts by its name.
        let program = |root: &PathBuf| root.join("usr/bin/redis-check-rdb");
        let root = std::env::split_paths(&roots).find(|root| program(root).is_file()).expect("Debian's redis-tools");
        let link = self.dir.path().join("redis-server");
        let _exists = std::os::unix::fs::symlink(program(&root), &link);
        let mut command = Command::new(link);
        command
            .args(["--port", "0", "--save", "", "--unixsocket", "socket"])
            .args(arguments)
            .current_dir(self.dir.path());
        set_library_path(&mut command, &root);
        self.server.insert(Running::start(command)).wait_for_output(TIMEOUT, "to accept connections");
    }

    pub(super) fn url(&self) -> String {
        format!("redis+unix://{}/socket", self.dir.path().display())
    }

    /// Runs a command that responds with `OK`.
    fn run(&self, command: &str) {
        let mut socket = UnixStream::connect(self.dir.path().join("socket")).expect("it listens");
        write!(socket, "{command}\r\n").expect("sent");
        assert_eq!(BufReader::new(socket).lines().next().expect("a response").expect("read"), "+OK");
    }
}

async fn database(postgres: &Postgres, name: &str) -> String {
    let url = postgres.url(name);
    SqlStore::postgres(&url, keys(postgres)).await.expect("new").close().await;
    url
}

async fn join(url: &str, redis: &Redis, name: &str) -> Arc<dyn Consensus> {
    join_at(url, &redis.url(), name).await
}

async fn join_at(url: &str, redis: &str, name: &str) -> Arc<dyn Consensus> {
    let member = Member { name: name.into(), address: format!("https://{name}:6443").into() };
    let clock = Arc::new(SystemClock::new());
    Arc::new(DatabaseGroup::join_with_redis(url, redis, member, clock).await.expect("both respond"))
}

/// Watches the members until `count` terms above `after` have had a leader. No term may have two, and
/// that of no member may fall. Returns the last one.
async fn watch_terms(members: &[Arc<dyn Consensus>], after: u64, count: usize) -> u64 {
    let deadline = Instant::now() + 4 * TIMEOUT;
    let mut leaders = std::collections::BTreeMap::new();
    let mut terms = vec![0; members.len()];
    while leaders.range(after + 1..).count() < count {
        assert!(Instant::now() < deadline, "the leaders by term: {leaders:?}");
        for (index, member) in members.iter().enumerate() {
            let leadership = member.leadership();
            assert!(std::mem::replace(&mut terms[index], leadership.term) <= leadership.term, "a term has fallen");
            if leadership.is_self {
                assert_eq!(*leaders.entry(leadership.term).or_insert(index), index, "two leaders in one term");
            }
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    leaders.into_keys().max().unwrap_or(after)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_consensus_on_redis_conforms() {
    let postgres = Postgres::start();
    let redis = Redis::start();
    let count = AtomicU32::new(0);
    consensus::conformance(async || {
        let url = database(&postgres, &format!("group_{}", count.fetch_add(1, Ordering::Relaxed))).await;
        vec![join(&url, &redis, "a").await, join(&url, &redis, "b").await, join(&url, &redis, "c").await]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_or_stale_redis_gives_no_term_twice() {
    let postgres = Postgres::start();
    let mut redis = Redis::start();
    let url = database(&postgres, "group").await;
    let first = join(&url, &redis, "a").await;
    let second = join(&url, &redis, "b").await;
    let term = watch_terms(&[first, second.clone()], 0, 1).await;
    redis.restart();
    let term = watch_terms(std::slice::from_ref(&second), term, 1).await;

    // It has never seen the lease, which the old primary still renews.
    let replica = Redis::start();
    let third = join(&url, &replica, "c").await;
    watch_terms(&[second, third], term, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_while_redis_is_down() {
    let postgres = Postgres::start();
    let mut redis = Redis::start();
    let url = database(&postgres, "group").await;
    let first = join(&url, &redis, "a").await;
    let term = watch_terms(std::slice::from_ref(&first), 0, 1).await;
    let second = join(&url, &redis, "b").await;
    redis.server = None;
    drop(first);
    watch_terms(&[second], term, 1).await;
}

/// Returns whether `next` leads within a time. `former` may never lead at the same moment.
async fn takes_over(next: &dyn Consensus, former: &dyn Consensus, time: Duration) -> bool {
    let deadline = Instant::now() + time;
    while Instant::now() < deadline {
        let leadership = next.leadership();
        if leadership.is_self {
            let other = former.leadership();
            assert!(!other.is_self || other.term > leadership.term, "both lead: {leadership:?} and {other:?}");
            return true;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    false
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_servers_never_lead_at_once_when_one_alone_loses_redis_and_regains_it() {
    let postgres = Postgres::start();
    let redis = Redis::start();
    redis.run("ACL SETUSER b on >secret ~* +@all");
    let url = database(&postgres, "group").await;
    let first = join(&url, &redis, "a").await;
    watch_terms(std::slice::from_ref(&first), 0, 1).await;
    let second = join_at(&url, &format!("{}?user=b&pass=secret", redis.url()), "b").await;

    redis.run("ACL SETUSER b -eval");
    assert!(takes_over(&*second, &*first, 4 * TIMEOUT).await);
    redis.run("ACL SETUSER b +eval");
    // If a busy machine makes the first server miss a renewal of the key, the second one rightly stays the leader.
    if !takes_over(&*first, &*second, TIMEOUT).await {
        assert!(takes_over(&*second, &*first, TIMEOUT).await, "nobody leads");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_changes_between_redis_and_its_database_by_a_setting() {
    let postgres = Postgres::start();
    let redis = Redis::start();
    for (number, redis) in [Some(redis.url()), None, Some(redis.url())].into_iter().enumerate() {
        let settings =
            serde_json::json!({"store": postgres.url("cluster"), "encryption-keys": postgres.keys(), "redis": redis});
        let settings: Settings = serde_json::from_value(settings).expect("valid");
        let cluster = Cluster::builder().settings(settings).nodes(0).start().await.expect("starts");
        let name = format!("space-{number}");
        cluster
            .apply(&format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}}}"))
            .await
            .expect("applied");
        let exists = |account: Option<&steersman::domain::ServiceAccount>| account.is_some();
        cluster.wait_for((&name, "default"), 2 * TIMEOUT, exists).await.expect("a controller has written");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn the_start_names_a_redis_that_is_down() {
    let dir = tempfile::tempdir().expect("a folder");
    let socket = dir.path().join("socket").display().to_string();
    let redis = format!("redis+unix://{socket}?pass=secret");
    let clock = Arc::new(SystemClock::new());
    let joined = DatabaseGroup::join_with_redis("postgres://127.0.0.1:1/none", &redis, Member::default(), clock).await;
    let error = joined.expect_err("down").to_string();
    assert!(error.contains(&format!("Redis at {socket}")) && error.contains("the `redis` setting"), "{error}");
    assert!(!error.contains("secret") && !error.contains("quorum"), "{error}");
}

#[tokio::test]
async fn redis_with_tls_needs_a_trusted_certificate() {
    let postgres = Postgres::start();
    let url = database(&postgres, "public").await;
    let mut redis = Redis { dir: tempfile::tempdir().expect("a folder"), server: None };
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
    let certificate = redis.dir.path().join("tls.crt");
    std::fs::write(&certificate, own.cert.pem()).expect("written");
    std::fs::write(redis.dir.path().join("tls.key"), own.signing_key.serialize_pem()).expect("written");
    let port = steersman_tests::steer::free_port().to_string();
    let files = ["--tls-cert-file", "tls.crt", "--tls-key-file", "tls.key", "--tls-auth-clients", "no"];
    redis.restart_with(&[&["--bind", "127.0.0.1", "--tls-port", &port], &files[..]].concat());

    let address = format!("rediss://127.0.0.1:{port}/0");
    let untrusted =
        DatabaseGroup::join_with_redis(&url, &address, Member::default(), Arc::new(SystemClock::new())).await;
    let error = untrusted.map(drop).expect_err("not trusted").to_string();
    assert!(error.contains("certificate"), "{error}");
    let member = join_at(&url, &format!("{address}?sslrootcert={}", certificate.display()), "a").await;
    watch_terms(&[member], 0, 1).await;
}
