//! Containers, compared with containerd and runc in one run: starts, memory and pulls.
//!
//! `cargo bench -p steersman-runtime --bench containers`, as root, with the programs of Debian's
//! `containerd`, `runc`, `docker-registry` and `busybox-static` in `PATH`. `STEERSMAN_BIN` names a
//! `steer` to use as the shim.
//!
//! Each pod of Steersman gets its network. `ctr` creates only an empty network namespace.

#![allow(clippy::print_stdout, reason = "a benchmark prints its results")]

mod peers;

use peers::{Peers, run};
use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::process::Command;
use std::time::{Duration, Instant};
use steersman_domain::ports::{ContainerSpec, ImageStore as _, PullRequest, Runtime as _, SandboxSpec};
use steersman_runtime::{ImageSettings, LocalImages, ProcessConfig, ProcessRuntime};
use tokio::task::JoinSet;

const SINGLE_STARTS: usize = 30;
const PODS: usize = 100;
const ROUNDS: usize = 3;
/// Files of the host fill four layers of this size.
const LAYER_BYTES: u64 = 125_000_000;
const COMMAND: [&str; 3] = ["/busybox", "sleep", "600"];

fn shim() -> Vec<OsString> {
    let program = std::env::var_os("STEERSMAN_BIN").unwrap_or_else(|| env!("CARGO_BIN_EXE_steersman-shim").into());
    vec![program, "__shim".into()]
}

/// Prints the medians of pairs of durations, and their ratio.
fn report(what: &str, pairs: Vec<[Duration; 2]>) {
    let [ours, theirs] = [0, 1].map(|side| {
        let mut times: Vec<Duration> = pairs.iter().map(|pair| pair[side]).collect();
        times.sort_unstable();
        times[times.len() / 2].as_secs_f64() * 1e3
    });
    println!("{what}: {ours:.1} ms, containerd {theirs:.1} ms, {:.1} times as fast", theirs / ours);
}

/// Measures work that starts on a quiet host.
async fn timed(work: impl Future<Output = ()>) -> Duration {
    rustix::fs::sync();
    tokio::time::sleep(Duration::from_millis(100)).await;
    let start = Instant::now();
    work.await;
    start.elapsed()
}

/// Starts a pod, and returns the ID of its process.
async fn start(runtime: ProcessRuntime, image: String, name: String) -> u32 {
    let sandbox = SandboxSpec::new(name.as_str().into(), "default", &name);
    runtime.run_sandbox(&sandbox).await.expect("a sandbox");
    let mut spec = ContainerSpec::new(sandbox.uid, "main", &image);
    spec.command = COMMAND.map(String::from).into();
    runtime.start_container(&spec).await.expect("a container").pid.expect("it runs")
}

fn field_kib(pid: &str, file: &str, name: &str) -> f64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/{file}")).expect("the process runs");
    text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok()).expect("the field")
}

/// Starts so many pods at once on each side, in several rounds.
async fn starts(runtime: &ProcessRuntime, peers: &Peers, image: &str, count: usize, rounds: usize) {
    let mut pairs = Vec::new();
    let mut memory = 0.0;
    for round in 0..rounds {
        let names: Vec<_> = (0..count).map(|n| format!("p{count}-{round}-{n}")).collect();
        let mut pids = Vec::new();
        let all = names.iter().map(|name| start(runtime.clone(), image.to_owned(), name.clone()));
        let ours = timed(async { pids = JoinSet::from_iter(all).join_all().await }).await;
        let shims = pids.iter().map(|pid| field_kib(&pid.to_string(), "status", "PPid:").to_string());
        memory = shims.map(|shim| field_kib(&shim, "smaps_rollup", "Pss:")).sum::<f64>() / 1024.0 / count as f64;
        for name in &names {
            runtime.remove_sandbox(&name.as_str().into()).await.expect("removed");
        }
        let theirs = timed(async {
            let spawn = |name: &String| {
                peers.ctr(&["run", "--detach", "--null-io", "--seccomp", image, name]).args(COMMAND).spawn()
            };
            let children: Vec<_> = names.iter().map(|name| spawn(name).expect("ctr")).collect();
            children.into_iter().for_each(|mut child| assert!(child.wait().expect("ctr").success()));
        });
        pairs.push([ours, theirs.await]);
        peers.clear();
    }
    report(&format!("start of {count}"), pairs);
    if count > 1 {
        println!("memory: {memory:.2} MiB for the shim of each of {count} pods");
    }
}

/// Returns commands that write layers with the programs, libraries and documents of the host.
fn large_layers() -> Vec<String> {
    let files = "find /usr/bin /usr/share /usr/lib -type f -size -20M -printf '%s %p\\n' | sort -k2";
    let layer = |index: u64| {
        let from = index * LAYER_BYTES;
        let to = (index + 1) * LAYER_BYTES;
        format!(
            "{files} | awk '{{ sum += $1; sub(/^[0-9]+ /, \"\") }} sum > {from} && sum <= {to}' | tar c --hard-dereference -T - 2> /dev/null"
        )
    };
    (0..4).map(layer).collect()
}

async fn pulls(images: &LocalImages, peers: &Peers) {
    let name = peers.publish("large", &large_layers());
    let request = PullRequest::new(name.parse().expect("a name"));
    let mut pairs = Vec::new();
    for _ in 0..ROUNDS {
        let ours = timed(async { drop(images.pull(&request, &|_| {}).await.expect("a pull")) }).await;
        let theirs = timed(async { drop(run(&mut peers.ctr(&["images", "pull", "--plain-http", &name]))) }).await;
        pairs.push([ours, theirs]);
        let size = run(Command::new("sh")
            .args(["-c", "find . | wc -l; du -sbB1000000 | cut -f1"])
            .current_dir(images.directory().join("layers")));
        println!(
            "pull: {ours:.1?} and {theirs:.1?} for (entries, MB) {:?}",
            size.split_whitespace().collect::<Vec<_>>()
        );
        images.remove(&request.reference).await.expect("removed");
        run(&mut peers.ctr(&["images", "remove", "--sync", &name]));
    }
    report("pull", pairs);
}

#[tokio::main]
async fn main() {
    let part = std::env::args().skip(1).find(|arg| !arg.starts_with('-'));
    let dir = tempfile::tempdir().expect("a directory");
    let peers = Peers::start(dir.path());
    let mut settings = ImageSettings::default();
    settings.collection_threshold = 100;
    let images = LocalImages::open(dir.path(), settings, shim()).expect("a store");
    if part.as_deref().is_none_or(|part| part == "pull") {
        pulls(&images, &peers).await;
    }
    if part.as_deref().is_none_or(|part| part == "start") {
        let image = peers.publish("small", &["tar ch -C \"$(dirname \"$(command -v busybox)\")\" busybox".to_owned()]);
        images.pull(&PullRequest::new(image.parse().expect("a name")), &|_| {}).await.expect("a pull");
        run(&mut peers.ctr(&["images", "pull", "--plain-http", &image]));
        let config = ProcessConfig::new(dir.path().join("node"), Ipv4Addr::new(10, 223, 200, 0), shim());
        let runtime = ProcessRuntime::open_for_containers(config, images).await.expect("a runtime");
        starts(&runtime, &peers, &image, 1, SINGLE_STARTS).await;
        starts(&runtime, &peers, &image, PODS, ROUNDS).await;
    }
}
