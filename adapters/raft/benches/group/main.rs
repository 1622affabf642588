//! Benchmarks of three members in one process, with their logs on the local disk and in-process
//! calls as the network. They measure throughput compared with plain openraft on the same log,
//! recovery times, and throughput compared with etcd. Run all with `cargo bench -p steersman-raft
//! --features testing --bench group`, or some with `-- rate | latency | leader | behind | start |
//! image | etcd`.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod etcd;
mod recovery;

use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_domain::ports::{Store as _, Txn};
use steersman_domain::{ConfigMap, ObjectMeta, Resource as _, Time};
use steersman_raft::testing::{Bare, LocalNetwork, host};
use steersman_raft::{Disk, LocalDisk, Member, MemberId, Peer, Settings, Timing};

/// The allocator of `steer`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const CLIENTS: usize = 64;
const ROUND_DURATION: Duration = Duration::from_secs(4);

fn main() {
    let wanted: Vec<String> = std::env::args().skip(1).filter(|argument| !argument.starts_with("--")).collect();
    let is_wanted = |part: &str| wanted.is_empty() || wanted.iter().any(|wanted| wanted == part);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.expect("a runtime").block_on(async {
        if is_wanted("rate") {
            compare_with_bare(CLIENTS).await;
        }
        if is_wanted("latency") {
            compare_with_bare(1).await;
        }
        if is_wanted("leader") {
            recovery::leader_failover().await;
        }
        if is_wanted("behind") {
            recovery::follower_catch_up().await;
        }
        if is_wanted("start") {
            recovery::restart().await;
        }
        if is_wanted("image") {
            recovery::snapshot().await;
        }
        if is_wanted("etcd") {
            etcd::compare().await;
        }
    });
}

/// Returns a temporary directory on the local disk. The system's default may be in memory.
fn directory() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory")
}

/// Returns a transaction that creates a 1 kB object.
fn create(name: &str) -> Txn {
    let metadata = ObjectMeta { name: name.into(), namespace: "default".into(), ..ObjectMeta::default() };
    let data = [("text", "x".repeat(900).as_str().into())].into_iter().collect();
    let map = ConfigMap { metadata, data, ..ConfigMap::default() };
    Txn::create(map.key(), ConfigMap::into_object(Arc::new(map)), Time::from_secs(1_700_000_000))
}

/// Three members with their disks and network.
struct Group {
    directory: PathBuf,
    network: LocalNetwork,
    timing: Timing,
    members: Vec<Member>,
}

fn peer(id: MemberId) -> Peer {
    Peer { name: format!("server-{id}").as_str().into(), address: "".into() }
}

impl Group {
    async fn bootstrap(directory: PathBuf, timing: Timing) -> Self {
        let mut group = Group { directory, network: LocalNetwork::default(), timing, members: Vec::new() };
        for id in 1..=3 {
            group.start(id).await;
        }
        group.members[0].bootstrap((1..=3).map(|id| (id, peer(id))).collect()).await.expect("new");
        for member in &group.members {
            member.fresh().await.expect("a leader is elected");
        }
        group
    }

    /// Starts a member with its existing files.
    async fn start(&mut self, id: MemberId) -> Member {
        let disk = Arc::new(LocalDisk::open(&self.directory.join(id.to_string())).expect("free"));
        let host = host(id);
        let peers = Arc::new(self.network.clone());
        let timing = self.timing;
        let settings = Settings { id, peer: peer(id), disk, keys: None, host, peers, timing };
        let member = Member::open(settings).await.expect("whole");
        self.network.join(id, member.clone());
        self.members.push(member.clone());
        member
    }

    /// Stops a member.
    async fn stop(&mut self, id: MemberId) {
        self.network.leave(id);
        let gone = self.members.extract_if(.., |member| member.id() == id);
        for member in gone.collect::<Vec<_>>() {
            member.close().await;
        }
    }

    async fn leader(&self) -> Member {
        loop {
            if let Some(leader) = self.members[0].status().await.leader {
                let found = self.members.iter().find(|member| member.id() == leader);
                return found.expect("it is one of them").clone();
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    async fn close(mut self) {
        for id in 1..=3 {
            self.stop(id).await;
        }
    }
}

/// Sorted latencies of many calls, and the total duration.
struct Latencies(Vec<Duration>, Duration);

impl Latencies {
    fn per_second(&self) -> f64 {
        self.0.len() as f64 / self.1.as_secs_f64()
    }

    /// Returns a latency percentile in milliseconds.
    fn percentile(&self, percent: usize) -> f64 {
        self.0.get(self.0.len() * percent / 100).or(self.0.last()).map_or(0.0, Duration::as_secs_f64) * 1e3
    }
}

/// Runs concurrent clients, each of which calls sequentially, for a fixed time.
async fn clients<F: Future<Output = ()> + Send + 'static>(
    count: usize,
    call: impl Fn(usize, usize) -> F + Clone + Send + Sync + 'static,
) -> Latencies {
    let begin = Instant::now();
    let clients = (0..count).map(|client| {
        let call = call.clone();
        tokio::spawn(async move {
            let mut latencies = Vec::new();
            for number in 0.. {
                let call_start = Instant::now();
                if call_start.duration_since(begin) > ROUND_DURATION {
                    break;
                }
                call(client, number).await;
                latencies.push(call_start.elapsed());
            }
            latencies
        })
    });
    let mut latencies = Vec::new();
    for client in clients.collect::<Vec<_>>() {
        latencies.extend(client.await.expect("it does not panic"));
    }
    latencies.sort_unstable();
    Latencies(latencies, begin.elapsed())
}

async fn members(count: usize, round: usize) -> Latencies {
    let directory = directory();
    let group = Group::bootstrap(directory.path().into(), Timing::default()).await;
    let leader = group.leader().await;
    let latencies = clients(count, move |client, number| {
        let leader = leader.clone();
        async move {
            let written = leader.commit(vec![create(&format!("{round}-{client}-{number}"))]).await;
            assert!(written.expect("written").iter().all(Result::is_ok));
        }
    });
    let latencies = latencies.await;
    group.close().await;
    latencies
}

async fn bare(count: usize) -> Latencies {
    let directory = directory();
    let disks = (1..=3).map(|id: u64| {
        let disk = LocalDisk::open(&directory.path().join(id.to_string())).expect("free");
        (host(id), Arc::new(disk) as Arc<dyn Disk>)
    });
    let leader = Arc::new(Bare::bootstrap(disks.collect()).await);
    // Same size as the commands of members.
    let text: Arc<str> = format!("{{\"note\":[\"{}\"]}}", "x".repeat(1150)).into();
    let latencies = {
        let leader = leader.clone();
        clients(count, move |_, _| {
            let leader = leader.clone();
            let text = text.clone();
            async move { leader.write(text.as_bytes()).await }
        })
    };
    let latencies = latencies.await;
    Arc::into_inner(leader).expect("clients have ended").close().await;
    latencies
}

/// Alternates between members and plain openraft.
async fn compare_with_bare(count: usize) {
    for round in 0..3 {
        let bare = bare(count).await;
        let members = members(count, round).await;
        println!(
            "{count} clients: {:.0} commits/s, p50 {:.2} ms, p99 {:.2} ms; plain openraft {:.0}/s, {:.2} ms, {:.2} \
                ms; {:.2} of its rate, {:.2} of its p50",
            members.per_second(),
            members.percentile(50),
            members.percentile(99),
            bare.per_second(),
            bare.percentile(50),
            bare.percentile(99),
            members.per_second() / bare.per_second(),
            members.percentile(50) / bare.percentile(50),
        );
    }
}
