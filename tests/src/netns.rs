//! Simulated hosts on one machine: network namespaces with a virtual cable between them. Needs root
//! and the programs `ip` and, to block traffic, `nft`.

use crate::unpacked::set_library_path;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Two hosts with their own loopback interfaces, connected by a virtual cable. Dropping it removes
/// them.
///
/// See [`Lan`] for more hosts.
#[derive(Debug)]
pub struct Hosts {
    names: [String; 2],
}

/// Changes or lists the devices and routes in the namespace of this thread.
///
/// # Panics
/// When `ip` fails.
pub fn ip(args: &[&str]) -> String {
    let output = Command::new("ip").args(args).stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|error| panic!("the program `ip` (package iproute2) is needed: {error}"));
    assert!(output.status.success(), "ip {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Changes or lists the packet filters in the namespace of this thread.
///
/// # Panics
/// When `nft` fails.
pub fn nft(args: &[&str]) -> String {
    let root = PathBuf::from(std::env::var_os("STEERSMAN_NFTABLES").unwrap_or_else(|| "/".into()));
    let mut command = Command::new(root.join("usr/sbin/nft"));
    set_library_path(&mut command, &root);
    let output = command.args(args).stdin(Stdio::null()).output();
    let output = output
        .unwrap_or_else(|error| panic!("there is no `nft` ({error}): run `cargo xtask test --all`, which fetches it"));
    assert!(output.status.success(), "nft {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

impl Hosts {
    /// Creates the hosts; `tag` makes their names unique per test.
    ///
    /// # Panics
    /// When the system does not allow it.
    #[must_use]
    pub fn new(tag: &str) -> Self {
        let names = ["a", "b"].map(|side| format!("steer-{tag}-{}-{side}", std::process::id()));
        let hosts = Hosts { names };
        let [a, b] = &hosts.names;
        for name in [a, b] {
            ip(&["netns", "add", name]);
            ip(&["-n", name, "link", "set", "lo", "up"]);
        }
        ip(&["-n", a, "link", "add", "cable", "type", "veth", "peer", "name", "cable", "netns", b]);
        for (side, name) in hosts.names.iter().enumerate() {
            ip(&["-n", name, "address", "add", &format!("{}/24", hosts.address(side)), "dev", "cable"]);
            ip(&["-n", name, "link", "set", "cable", "up"]);
        }
        hosts
    }

    /// Returns the address of host 0 or 1 on the cable.
    #[must_use]
    pub fn address(&self, side: usize) -> IpAddr {
        let last = u8::try_from(side + 1).expect("two hosts");
        IpAddr::V4(Ipv4Addr::new(10, 214, 7, last))
    }

    /// Connects or disconnects the cable.
    pub fn cable(&self, plugged: bool) {
        ip(&["-n", &self.names[0], "link", "set", "cable", if plugged { "up" } else { "down" }]);
    }

    /// Runs a closure on a host; processes that it starts stay there.
    ///
    /// # Panics
    /// When `run` panics, or the namespace cannot be entered.
    pub fn on<T: Send>(&self, side: usize, run: impl FnOnce() -> T + Send) -> T {
        in_namespace(&self.names[side], run)
    }
}

/// Runs a closure in a namespace.
fn in_namespace<T: Send>(name: &str, run: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let entered = scope.spawn(|| {
            let namespace = File::open(format!("/run/netns/{name}")).expect("the namespace is there");
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).expect("it can be entered");
            run()
        });
        entered.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for name in &self.names {
            // It may not have been created.
            let _removed = Command::new("ip").args(["netns", "delete", name]).stderr(Stdio::null()).status();
        }
    }
}

/// Hosts on a switch, where the traffic between any two hosts can be blocked. Dropping it removes
/// them.
#[derive(Debug)]
pub struct Lan {
    /// Namespaces of the switch and of the hosts.
    switch: String,
    hosts: Vec<String>,
}

impl Lan {
    /// Creates `count` hosts; `tag` makes their names unique per test.
    ///
    /// # Panics
    /// When the system does not allow it.
    #[must_use]
    pub fn new(tag: &str, count: usize) -> Self {
        let name = |suffix: &str| format!("steer-{tag}-{}-{suffix}", std::process::id());
        let lan = Lan { switch: name("switch"), hosts: (0..count).map(|host| name(&host.to_string())).collect() };
        ip(&["netns", "add", &lan.switch]);
        ip(&["-n", &lan.switch, "link", "add", "switch", "type", "bridge"]);
        ip(&["-n", &lan.switch, "link", "set", "switch", "up"]);
        for (number, host) in lan.hosts.iter().enumerate() {
            let port = format!("port-{number}");
            ip(&["netns", "add", host]);
            ip(&["-n", host, "link", "set", "lo", "up"]);
            ip(&["-n", host, "link", "add", "lan", "type", "veth", "peer", "name", &port, "netns", &lan.switch]);
            ip(&["-n", &lan.switch, "link", "set", &port, "master", "switch", "up"]);
            ip(&["-n", host, "address", "add", &format!("{}/24", lan.address(number)), "dev", "lan"]);
            ip(&["-n", host, "link", "set", "lan", "up"]);
        }
        lan
    }

    /// Returns the address of a host.
    #[must_use]
    pub fn address(&self, host: usize) -> IpAddr {
        let last = u8::try_from(host + 1).expect("a few hosts");
        IpAddr::V4(Ipv4Addr::new(10, 214, 8, last))
    }

    /// Connects a host to the switch with a second interface, which has this address.
    pub fn add_interface(&self, host: usize, name: &str, address: &str) {
        let port = format!("{name}-{host}");
        let host = &self.hosts[host];
        ip(&["-n", host, "link", "add", name, "type", "veth", "peer", "name", &port, "netns", &self.switch]);
        ip(&["-n", &self.switch, "link", "set", &port, "master", "switch", "up"]);
        ip(&["-n", host, "address", "add", &format!("{address}/24"), "dev", name, "metric", "600"]);
        ip(&["-n", host, "link", "set", name, "up"]);
    }

    /// Moves `client` off the switch to 10.214.9.2, behind `router`. The router's MTU towards it is 1,400, but the client
    /// does not know that, as with a VPN further along the path.
    ///
    /// # Panics
    /// When the system does not allow it.
    pub fn move_behind_tunnel(&self, client: usize, router: usize) {
        let gateway = self.address(router).to_string();
        for (number, host) in self.hosts.iter().enumerate() {
            if number != client && number != router {
                ip(&["-n", host, "route", "add", "10.214.9.0/24", "via", &gateway]);
            }
        }
        self.on(router, || std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")).expect("forwarding can be enabled");
        let [client, router] = [client, router].map(|host| &self.hosts[host]);
        ip(&["-n", client, "link", "delete", "lan"]);
        ip(&["-n", router, "link", "add", "tunnel", "type", "veth", "peer", "name", "tunnel", "netns", client]);
        for (host, address) in [(router, "10.214.9.1/24"), (client, "10.214.9.2/24")] {
            ip(&["-n", host, "address", "add", address, "dev", "tunnel"]);
            ip(&["-n", host, "link", "set", "tunnel", "up"]);
        }
        ip(&["-n", router, "route", "add", "10.214.9.2", "dev", "tunnel", "mtu", "lock", "1400"]);
        ip(&["-n", client, "route", "add", "10.214.8.0/24", "via", "10.214.9.1"]);
    }

    /// Silently drops all packets from one host to another.
    pub fn cut(&self, from: usize, to: usize) {
        let table = format!("from-{from}");
        let sender = self.address(from);
        let rules = format!(
            "table ip {table} {{ chain arriving {{ type filter hook input priority 0; ip saddr {sender} counter drop; }}; }}"
        );
        self.on(to, || nft(&[&rules]));
    }

    /// Reverts [`Lan::cut`] and returns the number of dropped packets.
    pub fn heal(&self, from: usize, to: usize) -> u64 {
        let table = format!("from-{from}");
        self.on(to, || {
            let rules = nft(&["list", "table", "ip", &table]);
            nft(&["delete", "table", "ip", &table]);
            let lost = rules.split_once("counter packets ").and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
            lost.unwrap_or_else(|| panic!("nothing was counted: {rules}"))
        })
    }

    /// As [`Hosts::on`].
    ///
    /// # Panics
    /// As there.
    pub fn on<T: Send>(&self, host: usize, run: impl FnOnce() -> T + Send) -> T {
        in_namespace(&self.hosts[host], run)
    }
}

impl Drop for Lan {
    fn drop(&mut self) {
        for name in self.hosts.iter().chain([&self.switch]) {
            // It may not have been created.
            let _removed = Command::new("ip").args(["netns", "delete", name]).stderr(Stdio::null()).status();
        }
    }
}

/// Hosts in private networks of their own, which reach each other only through NAT. No host reaches its own public
/// address, and nothing leads to the machine. Dropping it removes them.
#[derive(Debug)]
pub struct Internet {
    /// Namespaces of the router and of the hosts.
    router: String,
    hosts: Vec<String>,
}

impl Internet {
    /// Creates `count` hosts, which have no public address yet; `tag` makes their names unique per test.
    ///
    /// # Panics
    /// When the system does not allow it.
    #[must_use]
    pub fn new(tag: &str, count: usize) -> Self {
        let name = |suffix: &str| format!("steer-{tag}-{}-{suffix}", std::process::id());
        let all = Internet { router: name("router"), hosts: (0..count).map(|host| name(&host.to_string())).collect() };
        ip(&["netns", "add", &all.router]);
        in_namespace(&all.router, || {
            std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").expect("a namespace has its own setting");
            nft(&["table ip wall { chain passing { type filter hook forward priority 0; policy drop; \
                ct status dnat accept; }; }"]);
        });
        for (number, host) in all.hosts.iter().enumerate() {
            let port = format!("port-{number}");
            let private = all.private_address(number);
            let gateway = Ipv4Addr::from_bits(private.to_bits() - 1);
            ip(&["netns", "add", host]);
            ip(&["-n", host, "link", "set", "lo", "up"]);
            ip(&["-n", host, "link", "add", "uplink", "type", "veth", "peer", "name", &port, "netns", &all.router]);
            ip(&["-n", &all.router, "address", "add", &format!("{gateway}/24"), "dev", &port]);
            ip(&["-n", &all.router, "link", "set", &port, "up"]);
            ip(&["-n", host, "address", "add", &format!("{private}/24"), "dev", "uplink"]);
            ip(&["-n", host, "link", "set", "uplink", "up"]);
            ip(&["-n", host, "route", "add", "default", "via", &gateway.to_string()]);
        }
        all
    }

    /// Returns the only address that a host has itself.
    #[must_use]
    pub fn private_address(&self, host: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 213, u8::try_from(host).expect("a few hosts"), 2)
    }

    /// Puts a host behind one-to-one NAT, like a cloud machine. Its earlier public address leads nowhere.
    pub fn translate(&self, host: usize, public: Ipv4Addr) {
        let private = self.private_address(host);
        let arriving = format!("iifname != \"port-{host}\" ip daddr {public} dnat to {private};");
        self.set_nat(host, &arriving, &format!("ip saddr {private} snat to {public};"));
    }

    /// Puts a host behind a router that masquerades it, so that no other host can connect to it.
    pub fn masquerade(&self, host: usize, public: Ipv4Addr) {
        self.set_nat(host, "", &format!("ip saddr {} snat to {public} random;", self.private_address(host)));
    }

    fn set_nat(&self, host: usize, arriving: &str, leaving: &str) {
        let table = format!("table ip host-{host}");
        let rules = format!(
            "add {table}; flush {table}; {table} {{ \
                chain arriving {{ type nat hook prerouting priority -100; {arriving} }}; \
                chain leaving {{ type nat hook postrouting priority 100; {leaving} }}; }}"
        );
        in_namespace(&self.router, || nft(&[&rules]));
    }

    /// As [`Hosts::on`].
    ///
    /// # Panics
    /// As there.
    pub fn on<T: Send>(&self, host: usize, run: impl FnOnce() -> T + Send) -> T {
        in_namespace(&self.hosts[host], run)
    }
}

impl Drop for Internet {
    fn drop(&mut self) {
        for name in self.hosts.iter().chain([&self.router]) {
            // It may not have been created.
            let _removed = Command::new("ip").args(["netns", "delete", name]).stderr(Stdio::null()).status();
        }
    }
}
