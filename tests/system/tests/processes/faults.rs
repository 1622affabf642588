//! Fault test with three servers and four nodes on separate hosts. Servers are killed, paused and
//! partitioned, disks are slow or full, and clocks change. Clients read and write all the time, and
//! their responses are checked for linearizability, as in the simulator. The pods must not be
//! affected. `STEERSMAN_FAULTS=60 cargo xtask test --suite processes --filter faults` injects more faults, and
//! `STEERSMAN_FAULTS_SEED=N` changes their order. After a failure, the data and output of the
//! servers stay in a directory that the message names.

use super::TIMEOUT;
use super::durability::client;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};
use steersman_application::client::{ApiError, Client, Part, WriteOptions};
use steersman_domain::{ConfigMap, Key, Kind, ObjectMeta, Resource as _, Revision};
use steersman_http::RemoteClient;
use steersman_simulator::register::{ClientOp, OpResult, Record};
use steersman_tests::agent::{Agent, token};
use steersman_tests::disk::Disk;
use steersman_tests::netns::Lan;
use steersman_tests::process::{Signal, signal};
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::{eventually, until};

const SERVERS: usize = 3;
/// Host of the clients.
const CLIENT_HOST: usize = SERVERS;
/// First host with a node.
const FIRST_NODE_HOST: usize = CLIENT_HOST + 1;
/// Number of nodes, each with a pod.
const NODE_COUNT: usize = 4;
/// Number of faults in a short run: each of them once.
const FAULTS: u64 = 10;
/// Duration of a fault that need not be detected.
const FAULT_DURATION: Duration = Duration::from_secs(3);
/// Duration of a pause that the server does not know about.
const PAUSE_DURATION: Duration = Duration::from_secs(30);
/// Number of objects shared by all clients.
const OBJECTS: u64 = 4;
/// Seconds for which the same objects are used, since the history of each is checked as a whole.
const EPOCH: u64 = 20;

/// SplitMix64, so that the seed determines the run.
struct Rng(u64);

impl Rng {
    fn below(&mut self, max: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % max
    }
}

fn map(name: &str, value: u64, revision: Revision) -> ConfigMap {
    let metadata = ObjectMeta {
        name: name.into(),
        namespace: "default".into(),
        resource_version: revision,
        ..ObjectMeta::default()
    };
    ConfigMap { metadata, data: [("value", value.to_string().into())].into_iter().collect(), ..ConfigMap::default() }
}

/// Outcome of a request.
enum Outcome {
    Completed(OpResult),
    /// Definitely not applied, without information about the object.
    NotApplied,
    /// The outcome is unknown.
    Unknown,
}

/// Sends a request to a server.
async fn execute(client: &RemoteClient, name: &str, op: ClientOp) -> Outcome {
    let options = WriteOptions::default();
    let response = match op {
        ClientOp::Create(value) => {
            client.create(ConfigMap::into_object(map(name, value, Revision(0)).into()), &options).await
        }
        ClientOp::Replace(at, value) => {
            client.update(ConfigMap::into_object(map(name, value, at).into()), Part::Main, &options).await
        }
        _ => client.get(&Key::new(Kind::ConfigMap, "default", name)).await,
    };
    match (op, response) {
        (ClientOp::Read, Ok(stored)) => {
            let value = stored.typed::<ConfigMap>().and_then(|map| map.data.get("value")?.parse().ok());
            Outcome::Completed(OpResult::Found(Some((value.expect("each has a number"), stored.revision))))
        }
        (ClientOp::Read, Err(ApiError::NotFound(_))) => Outcome::Completed(OpResult::Found(None)),
        (_, Ok(stored)) => Outcome::Completed(OpResult::Done(stored.revision)),
        (_, Err(ApiError::AlreadyExists(_))) => Outcome::Completed(OpResult::Exists),
        (_, Err(ApiError::NotFound(_))) => Outcome::Completed(OpResult::Missing),
        (_, Err(ApiError::Conflict { .. })) => Outcome::NotApplied,
        (_, Err(_)) => Outcome::Unknown,
    }
}

/// Reads and writes until the end, alternating between the servers.
async fn work(clients: Vec<Arc<RemoteClient>>, number: u64, record: Arc<Mutex<Record>>, stop: Arc<AtomicBool>) {
    let mut rng = Rng(number);
    let mut last = BTreeMap::<String, Revision>::new();
    let mut value = number << 32;
    while !stop.load(Ordering::Relaxed) {
        let epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_secs() / EPOCH;
        let name = format!("shared-{epoch}-{}", rng.below(OBJECTS));
        let known = last.get(&name).copied();
        value += 1;
        let input = match rng.below(3) {
            0 => known.map_or(ClientOp::Create(value), |known| ClientOp::Replace(known, value)),
            _ => ClientOp::Read,
        };
        let client = &clients[usize::try_from(rng.below(SERVERS as u64)).expect("a few")];
        let lock = || record.lock();
        let op_id = lock().invoke(&name, input);
        let result = tokio::time::timeout(Duration::from_secs(3), execute(client, &name, input)).await;
        match result {
            Ok(Outcome::Completed(result)) => {
                lock().complete(&name, op_id, result);
                if let OpResult::Done(revision) | OpResult::Found(Some((_, revision))) = result {
                    last.insert(name, revision);
                }
            }
            Ok(Outcome::NotApplied) => lock().fail(&name, op_id),
            Ok(Outcome::Unknown) | Err(_) => {}
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Environment of a server.
struct ServerEnv {
    disk: Disk,
    /// File with the clock offset: `+60s`.
    clock: PathBuf,
}

struct Group {
    lan: Arc<Lan>,
    envs: Vec<ServerEnv>,
    servers: Vec<Option<SteerUp>>,
    /// Data directories, including those of stopped servers.
    data: Vec<Arc<tempfile::TempDir>>,
    /// A client for each server, on the host of the clients.
    clients: Vec<Arc<RemoteClient>>,
    /// Requests and responses of the clients.
    record: Arc<Mutex<Record>>,
    /// Log of the injected faults, and output of stopped servers.
    log: String,
    started: Instant,
}

impl Group {
    fn options(lan: &Lan, env: &ServerEnv, server: usize, more: &[&str]) -> Options {
        let name = format!("server-{server}");
        let args = [&["--nodes", "0", "--server-name", &name][..], more].concat();
        let listen = SocketAddr::new(lan.address(server), 6443).to_string();
        let library = std::env::var_os("STEERSMAN_FAKETIME").expect("`cargo xtask test --all` provides libfaketime");
        let environment = vec![
            ("LD_PRELOAD", library),
            ("FAKETIME_TIMESTAMP_FILE", env.clock.clone().into()),
            ("FAKETIME_CACHE_DURATION", "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
        ];
        Options { listen: Some(listen), environment, ..Options::with(&args) }
    }

    /// Starts a new server.
    fn start(lan: &Lan, env: &ServerEnv, server: usize, more: &[&str]) -> SteerUp {
        let data = Arc::new(tempfile::tempdir_in(env.disk.path()).expect("enough space"));
        let options = Options { data: Some(data), ..Self::options(lan, env, server, more) };
        lan.on(server, || SteerUp::start_with(options))
    }

    fn new() -> Self {
        let lan = Arc::new(Lan::new("faults", FIRST_NODE_HOST + NODE_COUNT));
        let env = |_| {
            let disk = Disk::new(160);
            let clock = disk.path().join("clock");
            std::fs::write(&clock, "+0s").expect("enough space");
            ServerEnv { disk, clock }
        };
        let envs: Vec<ServerEnv> = (0..SERVERS).map(env).collect();
        let mut servers = vec![Some(Self::start(&lan, &envs[0], 0, &[]))];
        for (server, env) in envs.iter().enumerate().skip(1) {
            let like = servers[0].as_ref().expect("it runs");
            let token = lan.on(0, || super::servers::server_token(like));
            let join = ["--join", like.url(), "--token", &token];
            servers.push(Some(Self::start(&lan, env, server, &join)));
        }
        let clients = servers.iter().flatten().map(client).collect();
        let data = servers.iter().flatten().map(SteerUp::data).collect();
        let group = Group {
            lan,
            envs,
            servers,
            data,
            clients,
            record: Arc::default(),
            log: String::new(),
            started: Instant::now(),
        };
        until(
            TIMEOUT,
            "all have a vote",
            || group.status(0).matches("\"voter\"").count() == SERVERS - 1,
            || group.status(0),
        );
        group
    }

    /// Returns the cluster status from a server.
    fn status(&self, server: usize) -> String {
        let Some(up) = &self.servers[server] else { return String::new() };
        self.lan.on(server, || {
            up.kubectl().run(&["get", "--raw", "/apis/steersman.io/v1/servers", "--request-timeout=2s"]).stdout
        })
    }

    /// Returns the leader, as reported by one of these servers.
    fn leader(&self, of: &[usize]) -> Option<usize> {
        of.iter().find_map(|server| {
            let status: serde_json::Value = serde_json::from_str(&self.status(*server)).ok()?;
            let leader = status["servers"].as_array()?.iter().find(|server| server["role"] == "leader")?;
            leader["name"].as_str()?.strip_prefix("server-")?.parse().ok()
        })
    }

    /// Waits until one of these servers is the leader.
    fn wait_for_leader(&self, of: &[usize]) -> usize {
        eventually(TIMEOUT, "one of them leads", || match self.leader(of) {
            Some(leader) if of.contains(&leader) => Ok(leader),
            other => Err(format!("{other:?} of {of:?}")),
        })
    }

    fn kill(&mut self, servers: &[usize]) -> Vec<(usize, Arc<tempfile::TempDir>)> {
        let killed = servers.iter().map(|server| {
            let mut up = self.servers[*server].take().expect("it runs");
            let data = up.data();
            up.stop(Signal::KILL);
            self.log += &format!("server-{server} was killed; its output:\n{}\n", up.output());
            (*server, data)
        });
        killed.collect()
    }

    /// Restarts servers concurrently, since each waits for a quorum.
    fn restart(&mut self, killed: Vec<(usize, Arc<tempfile::TempDir>)>) {
        let lan = &self.lan;
        let envs = &self.envs;
        let start = |(server, data): (usize, Arc<tempfile::TempDir>)| {
            let options = Options { data: Some(data), ..Self::options(lan, &envs[server], server, &[]) };
            (server, lan.on(server, || SteerUp::start_with(options)))
        };
        let revived: Vec<_> = std::thread::scope(|scope| {
            let starting: Vec<_> = killed.into_iter().map(|one| scope.spawn(move || start(one))).collect();
            starting.into_iter().map(|started| started.join().expect("it starts again")).collect()
        });
        revived.into_iter().for_each(|(server, up)| self.servers[server] = Some(up));
    }

    /// Injects a fault, verifies its effect and repairs it.
    fn inject(&mut self, fault: u64, rng: &mut Rng) {
        let all: Vec<usize> = (0..SERVERS).collect();
        let leader = self.wait_for_leader(&all);
        let others: Vec<usize> = all.iter().copied().filter(|server| *server != leader).collect();
        let other = others[usize::try_from(rng.below(2)).expect("one of two")];
        self.log += &format!("{:?}: fault {fault}, led by server-{leader}\n", self.started.elapsed());
        match fault {
            0 => {
                let killed = self.kill(&[leader]);
                self.wait_for_leader(&others);
                self.restart(killed);
            }
            1 => {
                let killed = self.kill(&[other]);
                self.restart(killed);
            }
            2 => {
                let killed = self.kill(&all);
                self.restart(killed);
            }
            3 => {
                let pid = self.servers[leader].as_ref().expect("it runs").pid();
                assert!(signal(pid, Signal::STOP));
                let stopped = Instant::now();
                self.wait_for_leader(&others);
                std::thread::sleep(PAUSE_DURATION.saturating_sub(stopped.elapsed()));
                assert!(signal(pid, Signal::CONT));
            }
            // The leader is partitioned from both others, in one or both directions.
            4 | 5 => {
                let links: Vec<_> = others.iter().flat_map(|other| [(leader, *other), (*other, leader)]).collect();
                let links: Vec<_> = links.into_iter().filter(|(from, _)| fault == 4 || *from == leader).collect();
                links.iter().for_each(|(from, to)| self.lan.cut(*from, *to));
                self.wait_for_leader(&others);
                let lost: Vec<u64> = links.iter().map(|(from, to)| self.lan.heal(*from, *to)).collect();
                assert!(lost.iter().all(|lost| *lost > 0), "not all were cut: {lost:?} of {links:?}");
            }
            6 => {
                let disk = &self.envs[leader].disk;
                let pid = self.servers[leader].as_ref().expect("it runs").pid();
                let brake = disk.throttle(pid, 20);
                let each = brake.write_latency(disk);
                assert!(each > Duration::from_millis(20), "the disk is not slow: {each:?}");
                std::thread::sleep(FAULT_DURATION);
            }
            7 => {
                let ballast = self.envs[leader].disk.path().join("ballast");
                let mut file = std::fs::File::create(&ballast).expect("enough space");
                let full = (0..).find_map(|_| file.write_all(&[1; 1 << 16]).err()).expect("it ends by an error");
                assert_eq!(full.kind(), std::io::ErrorKind::StorageFull, "{full}");
                self.wait_for_leader(&others);
                std::fs::remove_file(ballast).expect("it is there");
            }
            // One hour ahead or behind.
            8 | 9 => {
                let sign = if fault == 8 { '+' } else { '-' };
                std::fs::write(&self.envs[leader].clock, format!("{sign}3600s")).expect("enough space");
                eventually(TIMEOUT, "its clock is wrong", || {
                    let off = self.clock_skew(leader, &format!("clock-{}", rng.below(u64::MAX)))?;
                    if off.abs() > 3500 { Ok(()) } else { Err(format!("by {off} s")) }
                });
                std::thread::sleep(FAULT_DURATION);
                std::fs::write(&self.envs[leader].clock, "+0s").expect("enough space");
            }
            other => panic!("there is no fault {other}"),
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let artifacts = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("faults-{}", std::process::id()));
        let keep = || {
            std::fs::create_dir_all(&artifacts)?;
            std::fs::write(artifacts.join("story.txt"), &self.log)?;
            let record = self.record.lock();
            std::fs::write(artifacts.join("clients.txt"), format!("{record:#?}"))?;
            for (server, up) in self.servers.iter().enumerate() {
                std::fs::write(
                    artifacts.join(format!("server-{server}.txt")),
                    up.as_ref().map_or_else(String::new, SteerUp::output),
                )?;
            }
            for (server, data) in self.data.iter().enumerate() {
                Command::new("cp").arg("-r").arg(data.path()).arg(artifacts.join(format!("data-{server}"))).status()?;
            }
            std::io::Result::Ok(())
        };
        eprintln!("--- data and output of the servers are in {}: {:?}", artifacts.display(), keep());
    }
}

impl Group {
    /// Returns the clock error of a server in seconds, measured by a new object.
    fn clock_skew(&self, server: usize, name: &str) -> Result<i64, String> {
        let client = client(self.servers[server].as_ref().expect("it runs"));
        let object = ConfigMap::into_object(map(name, 0, Revision(0)).into());
        self.lan.on(CLIENT_HOST, || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            let made = runtime.block_on(client.create(object, &WriteOptions::default()));
            let made = made.map_err(|error| error.to_string())?.object.meta().creation_timestamp;
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_secs();
            Ok(made.expect("each has one").secs() - i64::try_from(now).expect("before the end of time"))
        })
    }

    /// Joins the nodes and runs a pod on each.
    fn populate(&self) -> Vec<Agent> {
        let first = self.servers[0].as_ref().expect("it runs");
        let urls: Vec<&str> = self.servers.iter().flatten().map(SteerUp::url).collect();
        let join = |node: usize| {
            let token = self.lan.on(0, || token(first));
            self.lan.on(FIRST_NODE_HOST + node, || Agent::start_at(&urls.join(","), &token, &format!("node-{node}")))
        };
        let agents = (0..NODE_COUNT).map(join).collect();
        let set = r#"{"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "worker"}, "spec": {"selector":
            {"matchLabels": {"app": "worker"}}, "template": {"metadata": {"labels": {"app": "worker"}}, "spec": {"runtimeClassName": "process",
            "containers": [{"name": "main", "image": "none", "command": ["sleep", "100000"]}]}}}}"#;
        self.lan.on(0, || {
            let kubectl = first.kubectl();
            kubectl.ok_with(&["apply", "-f", "-"], set);
            kubectl.wait_for(TIMEOUT, "daemonset/worker", "{.status.numberReady}", &NODE_COUNT.to_string());
        });
        agents
    }

    /// Returns the pods of the nodes with their restart counts.
    fn pods(&self) -> String {
        let path = "jsonpath={range .items[*]}{.metadata.uid} {.spec.nodeName} {.status.phase} \
                    {.status.containerStatuses[0].restartCount} {.metadata.deletionTimestamp};{end}";
        let up = self.servers[0].as_ref().expect("it runs");
        self.lan.on(0, || up.kubectl().ok(&["get", "pods", "-l", "app=worker", "-o", path]))
    }
}

#[test]
#[ignore = "needs root"]
fn responses_are_linearizable_while_servers_fail() {
    let mut group = Group::new();
    let _agents = group.populate();
    let pods = group.pods();
    let record = group.record.clone();
    let stop = Arc::<AtomicBool>::default();
    let load = {
        let lan = group.lan.clone();
        let clients = group.clients.clone();
        let record = record.clone();
        let stop = stop.clone();
        std::thread::spawn(move || {
            lan.on(CLIENT_HOST, || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
                runtime.block_on(async {
                    let all =
                        (1..=4).map(|number| tokio::spawn(work(clients.clone(), number, record.clone(), stop.clone())));
                    for one in all.collect::<Vec<_>>() {
                        one.await.expect("a client ends well");
                    }
                });
            });
        })
    };
    let answers = || record.lock().responses();
    let number = |name| std::env::var(name).ok().and_then(|number| number.parse::<u64>().ok());
    let faults = number("STEERSMAN_FAULTS").unwrap_or(FAULTS);
    let seed = number("STEERSMAN_FAULTS_SEED");
    let mut rng = Rng(seed.unwrap_or(7));
    for number in 0..faults {
        // First each type once, then at random; with an explicit seed always at random.
        let fault = if seed.is_none() && number < FAULTS { number } else { rng.below(FAULTS) };
        group.inject(fault, &mut rng);
        let before = answers();
        until(
            TIMEOUT,
            "clients are answered again",
            || answers() > before + 100,
            || format!("fault {fault}: {}", answers()),
        );
    }
    stop.store(true, Ordering::Relaxed);
    load.join().expect("clients end well");
    let record = record.lock();
    assert_eq!(record.violations(), Vec::<String>::new());
    assert_eq!(group.pods(), pods, "the faults affected the pods");
    assert_eq!(pods.matches(" Running 0 ;").count(), NODE_COUNT, "{pods}");
}
