//! `steer check`: tests what a cluster needs of this host. It starts a node for a moment, so that it reports what a real
//! one would find.

use anyhow::Context as _;
use clap::Args;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman::domain::{Condition, Node, Protocol, Time};
use steersman::{Cluster, NetworkSettings, Storage, WaitError};
use steersman_cli::errors::AlreadyPrinted;
use steersman_cli::{local, out};
use steersman_domain::meta::condition;
use steersman_domain::network_policy::{POD_NETWORK, ROUTER_UNAVAILABLE};
use steersman_network::ufw::{self, Ufw};
use steersman_serving::listen_address;
use steersman_serving::stop;

/// The first kernel that can set the attributes of a whole tree of mounts, which containers need.
const MIN_KERNEL: [u32; 2] = [5, 12];
/// The free bytes below which a node evicts pods by default, at the most.
const MIN_FREE_BYTES: u64 = 2 << 30;
/// A time before this release: 1 December 2026.
const EARLIEST: Time = Time::from_secs(1_796_083_200);
/// The wait for a node's conditions, which normally take milliseconds.
const NODE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time by which warnings may delay a start. A server that waits for a quorum prints none.
const START_DELAY: Duration = Duration::from_secs(2);
/// The conditions that containers depend on, with their subjects. Only the first is essential.
const CONDITIONS: [(&str, &str); 5] = [
    ("Containers", "namespaces"),
    ("ContainerUsers", "subordinate IDs"),
    ("ContainerNetwork", "tun device"),
    ("ResourceLimits", "cgroups"),
    (POD_NETWORK, "nftables"),
];

/// The arguments of `check`.
#[derive(Debug, Args)]
pub(crate) struct Check {
    /// Data directory that the cluster will use. Default: $XDG_STATE_HOME/steersman
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Address that the API will listen on
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:6443", value_parser = listen_address)]
    listen: SocketAddr,
}

/// The result of one test: what is there, or what is missing and the remedy.
#[derive(Debug, PartialEq)]
enum Verdict {
    Ok(String),
    Warning(String),
    Error(String),
}

fn kernel(release: &str) -> Verdict {
    let numbers = release.split(|it: char| !it.is_ascii_digit()).take(2).map(|number| number.parse().unwrap_or(0));
    match numbers.ge(MIN_KERNEL) {
        true => Verdict::Ok(format!("Linux {release}")),
        // Distributions add the feature to older ones, and the namespaces are tried anyway.
        false => Verdict::Warning(format!("Linux {release} may be too old for containers: install 5.12 or newer")),
    }
}

fn port(address: SocketAddr, gap: fn(String) -> Verdict, remedy: &str) -> Verdict {
    match TcpListener::bind(address) {
        Ok(_) => Verdict::Ok(format!("{address} is free")),
        Err(error) => gap(format!("{address}: {error}; {remedy}")),
    }
}

/// Reports the ports that ufw keeps closed. Without root, its rules cannot be read.
fn firewall(api: SocketAddr) -> Option<Verdict> {
    let rules = Ufw::read().ok()??;
    let mut ports = vec![80, 443];
    if !api.ip().is_loopback() {
        ports.extend([api.port(), steersman_data_path::DEFAULT_PORT]);
    }
    ports.retain(|port| rules.blocks(Protocol::Tcp, *port));
    if ports.is_empty() {
        return Some(Verdict::Ok("ufw allows the cluster's ports".into()));
    }
    let command = ufw::allow_command(ports.into_iter().map(|port| (Protocol::Tcp, port)));
    Some(Verdict::Warning(format!("ufw blocks ports that other machines need: to open them, run `{command}`")))
}

fn clock(now: Time, is_synchronized: bool) -> Verdict {
    match () {
        () if now < EARLIEST => Verdict::Warning(format!(
            "the clock says {now}, which is earlier than this version of steer was released: correct the clock, or \
             certificates will appear invalid"
        )),
        () if is_synchronized => Verdict::Ok("synchronized".into()),
        () => Verdict::Warning(
            "not synchronized: if the cluster has several hosts, run chrony or systemd-timesyncd".into(),
        ),
    }
}

fn disk(dir: &Path, free: u64) -> Verdict {
    let text = format!("{} MiB are free in {}", free >> 20, dir.display());
    match free < MIN_FREE_BYTES {
        true => Verdict::Warning(format!("{text}, so pods may be evicted: free up space, or set --data-dir")),
        false => Verdict::Ok(text),
    }
}

/// Waits until a node has reported after a time, also on its network, and returns its conditions.
async fn conditions(cluster: &Cluster, name: &str, after: Time) -> Result<Vec<Condition>, WaitError> {
    let has_all = |node: &Node| {
        let all = &node.status.conditions;
        condition(all, "Ready").is_some_and(|it| it.last_heartbeat_time >= Some(after))
            && condition(all, POD_NETWORK).is_some()
    };
    let node = cluster.wait_for(("", name), NODE_TIMEOUT, |node| node.is_some_and(has_all)).await?;
    Ok(node.map(|node| node.status.conditions.clone()).unwrap_or_default())
}

/// Prints the gaps of this host that affect containers, unless they were asked for.
pub(crate) async fn warn_of_gaps(cluster: &Cluster, started: Time) {
    let Some(name) = cluster.local_nodes().next() else { return };
    let all = tokio::time::timeout(START_DELAY, conditions(cluster, name, started)).await;
    let Ok(Ok(all)) = all else { return };
    let gaps = CONDITIONS.iter().filter_map(|(kind, _)| condition(&all, kind)).filter(|it| !it.is_true());
    for gap in gaps.filter(|it| it.kind != POD_NETWORK || it.reason == ROUTER_UNAVAILABLE) {
        out::eprintln(format!("warning: {}", gap.message));
    }
}

/// Starts a node in a new directory below `parent`, and returns its conditions.
async fn try_node(parent: &Path) -> anyhow::Result<Vec<Condition>> {
    let dir = tempfile::Builder::new().prefix("steer-check-").tempdir_in(parent);
    let dir = dir.context("set --data-dir to a directory that this user can write to")?;
    let mut network = NetworkSettings::default();
    network.is_routed = true;
    let builder = Cluster::builder().data_dir(dir.path()).storage(Storage::Memory).network(network).node_name("check");
    let cluster = builder.listen((Ipv4Addr::LOCALHOST, 0).into()).start().await?;
    let found = conditions(&cluster, "check", Time::default()).await;
    cluster.stop().await;
    Ok(found?)
}

impl Check {
    async fn verdicts(&self) -> anyhow::Result<Vec<(&'static str, Verdict)>> {
        let data_dir = local::data_dir(self.data_dir.clone())?;
        let parent = data_dir.ancestors().find(|dir| dir.exists()).unwrap_or(&data_dir);
        let release =
            std::fs::read_to_string("/proc/sys/kernel/osrelease").context("a cluster with pods needs Linux")?;
        let mut all = vec![("kernel", kernel(release.trim()))];
        match try_node(parent).await {
            Ok(found) => all.extend(CONDITIONS.iter().filter_map(|(kind, subject)| {
                let it = condition(&found, kind)?;
                let gap = if *kind == CONDITIONS[0].0 { Verdict::Error } else { Verdict::Warning };
                Some((
                    *subject,
                    if it.is_true() { Verdict::Ok(it.message.to_string()) } else { gap(it.message.to_string()) },
                ))
            })),
            Err(error) => all.push(("node", Verdict::Error(format!("{error:#}")))),
        }
        all.push(("port", port(self.listen, Verdict::Error, "stop the program that is using it, or set --listen")));
        let offset = if rustix::process::geteuid().is_root() { 0 } else { 10_000 };
        for number in [80, 443] {
            let address = (Ipv4Addr::UNSPECIFIED, number + offset).into();
            all.push((
                "port",
                port(address, Verdict::Warning, "to serve Ingresses on this port, stop the program that is using it"),
            ));
        }
        all.extend(firewall(self.listen).map(|verdict| ("firewall", verdict)));
        all.push(("clock", clock(Time::from_secs(out::now()), steersman_runtime::is_clock_synchronized())));
        let space = rustix::fs::statvfs(parent).with_context(|| format!("cannot read {}", parent.display()))?;
        all.push(("disk", disk(parent, space.f_bavail.saturating_mul(space.f_frsize))));
        Ok(all)
    }

    /// Prints one line for each test.
    ///
    /// # Errors
    /// [`AlreadyPrinted`] if a cluster with containers cannot run.
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        stop::block_on(async |_| {
            let mut errors = 0;
            for (subject, verdict) in self.verdicts().await? {
                errors += usize::from(matches!(verdict, Verdict::Error(_)));
                let (word, text) = match verdict {
                    Verdict::Ok(text) => ("ok", text),
                    Verdict::Warning(text) => ("warning", text),
                    Verdict::Error(text) => ("error", text),
                };
                out::println(format!("{word:<8} {subject:<16} {text}"))?;
            }
            if errors == 0 { Ok(()) } else { Err(AlreadyPrinted(errors).into()) }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_ok(verdict: Verdict) -> bool {
        matches!(verdict, Verdict::Ok(_))
    }

    #[test]
    fn old_kernels_wrong_clocks_and_small_disks_are_gaps() {
        let kernels = ["4.18.0-553.el8", "5.4.0", "5.12", "5.15.0-91-generic", "6.1.0"];
        assert_eq!(kernels.map(|release| is_ok(kernel(release))), [false, false, true, true, true]);
        let clocks = [clock(Time::default(), true), clock(EARLIEST, false), clock(EARLIEST, true)];
        assert_eq!(clocks.map(is_ok), [false, false, true]);
        assert_eq!([1 << 30, 4 << 30].map(|free| is_ok(disk(Path::new("/"), free))), [false, true]);
    }
}
