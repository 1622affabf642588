//! Resources and addresses of this machine: the capacity that local nodes share, and their system
//! information.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;
use steersman_application::eviction::EvictionSettings;
use steersman_domain::NodeSystemInfo;
use steersman_domain::ledger::Resources;

/// Maximum number of pods per node, the Kubernetes default.
const DEFAULT_MAX_PODS: i64 = 110;
/// Minimum memory reserved for the control plane and the system, in bytes.
const RESERVED_MEMORY: i64 = 128 << 20;
/// Divisor for the minimum reserved part of the file system: a tenth, which a kubelet keeps free, too.
const RESERVED_STORAGE: i64 = 10;

/// Returns the capacity and the reserved resources of one of `nodes` equal parts of this machine.
/// `disk` is a directory on the file system that pods write to.
pub(crate) fn share_of_machine(
    nodes: u16,
    disk: &Path,
    max_pods: Option<u16>,
    eviction: &EvictionSettings,
) -> (Resources, Resources) {
    let nodes = i64::from(nodes.max(1));
    let cores = std::thread::available_parallelism().map_or(1, |n| i64::try_from(n.get()).unwrap_or(1));
    let memory = meminfo("MemTotal:").unwrap_or(1 << 30) / nodes;
    let storage_bytes = i64::try_from(steersman_system::disk_size(disk).unwrap_or(0)).unwrap_or(i64::MAX) / nodes;
    let capacity = Resources {
        cpu_milli: cores * 1000 / nodes,
        memory_bytes: memory / 4096 * 4096,
        storage_bytes,
        pods: max_pods.map_or(DEFAULT_MAX_PODS, i64::from),
        ..Resources::default()
    };
    let machine = Resources { memory_bytes: memory * nodes, storage_bytes: storage_bytes * nodes, ..capacity.clone() };
    let configured = eviction.reserved(&machine);
    let reserved = Resources {
        cpu_milli: configured.cpu_milli / nodes,
        memory_bytes: (configured.memory_bytes / nodes).max(RESERVED_MEMORY.min(memory / 10)),
        storage_bytes: (configured.storage_bytes / nodes).max(storage_bytes / RESERVED_STORAGE),
        ..Resources::default()
    };
    (capacity, reserved)
}

/// Returns a value of `/proc/meminfo` in bytes.
fn meminfo(name: &str) -> Option<i64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.trim().strip_suffix(" kB")?.trim().parse::<i64>().ok().map(|kb| kb * 1024)
}

fn read_trimmed(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

pub(super) fn boot_id() -> String {
    read_trimmed("/proc/sys/kernel/random/boot_id")
}

/// Returns the host name, or `localhost` if there is none.
pub(crate) fn hostname() -> String {
    let name = read_trimmed("/proc/sys/kernel/hostname").to_lowercase();
    if steersman_domain::names::subdomain(&name).is_ok() { name } else { "localhost".into() }
}

/// Returns the default name of a node on this machine: the host name, changed if it is not a valid
/// node name.
pub(crate) fn node_name() -> String {
    valid_name(&read_trimmed("/proc/sys/kernel/hostname"))
}

/// Converts a host name to a valid node name. A changed name gets a hash as suffix, so that hosts
/// with similar names have different nodes.
pub(crate) fn valid_name(hostname: &str) -> String {
    let lower = hostname.to_lowercase();
    if steersman_domain::names::subdomain(&lower).is_ok() {
        return lower;
    }
    let labels = lower.split(|c: char| !c.is_ascii_alphanumeric()).filter(|label| !label.is_empty());
    let mut name = labels.collect::<Vec<_>>().join("-");
    // The kernel reports a missing host name as `(none)`.
    if name.is_empty() || name == "none" {
        return "localhost".into();
    }
    name.truncate(50);
    // FNV-1a gives the same value in every release.
    let number =
        hostname.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    format!("{}-{number:08x}", name.trim_end_matches('-'))
}

/// An address reserved for documentation (TEST-NET-1), which no host has. Its route is the default
/// route.
const TEST_NET_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// Returns the local address that the routing table selects to reach `to`. Sends nothing.
pub(crate) fn address_towards(to: SocketAddr) -> Option<IpAddr> {
    let from: SocketAddr = if to.is_ipv4() { "0.0.0.0:0".parse().ok()? } else { "[::]:0".parse().ok()? };
    let socket = UdpSocket::bind(from).ok()?;
    socket.connect(to).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Returns the address of the default route, or else the host's only one.
pub(crate) fn main_address() -> Option<IpAddr> {
    address_towards(SocketAddr::new(TEST_NET_ADDRESS, 9)).or_else(|| only_external(&addresses()))
}

/// Returns the IPv4 address beside those of loopback, unless there are several to choose from.
fn only_external(addresses: &[IpAddr]) -> Option<IpAddr> {
    let mut external = addresses.iter().copied().filter(|ip| ip.is_ipv4() && !ip.is_loopback());
    let first = external.next()?;
    external.next().is_none().then_some(first)
}

/// Returns all addresses of this host except link-local ones, from the routing tables.
pub(crate) fn addresses() -> Vec<IpAddr> {
    let v4 = fs::read_to_string("/proc/net/fib_trie");
    let v6 = fs::read_to_string("/proc/net/if_inet6");
    let mut addresses: Vec<IpAddr> = local_v4(&v4.unwrap_or_default()).into_iter().map(IpAddr::V4).collect();
    addresses.extend(local_v6(&v6.unwrap_or_default()).into_iter().map(IpAddr::V6));
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}

/// Returns the host's own addresses in `/proc/net/fib_trie`. Each is on the line before its `LOCAL`
/// entry.
fn local_v4(trie: &str) -> Vec<Ipv4Addr> {
    let lines = trie.lines().zip(trie.lines().skip(1));
    let local = lines.filter(|(_, entry)| entry.trim() == "/32 host LOCAL");
    local.filter_map(|(address, _)| address.trim().strip_prefix("|-- ")?.parse().ok()).collect()
}

/// Returns the addresses in `/proc/net/if_inet6`, except link-local ones.
fn local_v6(table: &str) -> Vec<Ipv6Addr> {
    let digits = table.lines().filter_map(|line| line.split_whitespace().next());
    let addresses = digits.filter_map(|digits| u128::from_str_radix(digits, 16).ok().map(Ipv6Addr::from));
    addresses.filter(|address| !address.is_unicast_link_local()).collect()
}

/// Returns the system information of a node.
pub(crate) fn system_info(version: &str) -> NodeSystemInfo {
    let os_release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let name = os_release.lines().find_map(|l| l.strip_prefix("PRETTY_NAME=")).unwrap_or("Linux");
    NodeSystemInfo {
        machine_id: read_trimmed("/etc/machine-id").into(),
        boot_id: boot_id().into(),
        kernel_version: read_trimmed("/proc/sys/kernel/osrelease").into(),
        os_image: name.trim_matches('"').into(),
        container_runtime_version: format!("steersman://{version}").into(),
        kubelet_version: format!("v{version}").into(),
        kube_proxy_version: format!("v{version}").into(),
        operating_system: std::env::consts::OS.into(),
        architecture: match std::env::consts::ARCH {
            "x86_64" => "amd64".into(),
            "aarch64" => "arm64".into(),
            other => other.into(),
        },
        ..NodeSystemInfo::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_addresses_of_the_host_are_read_from_its_tables() {
        let trie = "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 0.0.0.0\n        /0 universe UNICAST\n     +-- 10.1.0.0/16 2 0 2\n        |-- 10.1.0.0\n           \
                    /16 link UNICAST\n        |-- 10.1.0.7\n           /32 host LOCAL\n        |-- 10.1.255.255\n           /32 link BROADCAST\n";
        assert_eq!(local_v4(trie), [Ipv4Addr::new(10, 1, 0, 7)]);
        let table = "00000000000000000000000000000001 01 80 10 80       lo\nfe800000000000000000000000000001 02 40 20 80     eth0\n\
                     20010db8000000000000000000000005 02 40 00 80     eth0\n";
        assert_eq!(local_v6(table), [Ipv6Addr::LOCALHOST, "2001:db8::5".parse().expect("an address")]);
        assert!(addresses().contains(&IpAddr::V4(Ipv4Addr::LOCALHOST)));
    }

    #[test]
    fn an_address_is_taken_only_if_there_is_no_choice() {
        let [loopback, lan, bridge, v6] =
            ["127.0.0.1", "192.0.2.7", "172.17.0.1", "2001:db8::7"].map(|ip| ip.parse::<IpAddr>().expect("an address"));
        assert_eq!(only_external(&[loopback, lan, v6]), Some(lan));
        assert_eq!(only_external(&[loopback, lan, bridge]), None);
        assert_eq!(only_external(&[loopback]), None);
    }

    #[test]
    fn parts_add_up_to_no_more_than_the_machine() {
        let mut eviction = EvictionSettings::default();
        eviction.system_reserved.cpu_milli = 300;
        let part = |nodes| share_of_machine(nodes, Path::new("/"), None, &eviction);
        let (whole, _) = part(1);
        let (third, reserved) = part(3);
        assert!(whole.memory_bytes > 0 && whole.cpu_milli >= 1000);
        assert!(third.memory_bytes * 3 <= whole.memory_bytes && third.cpu_milli * 3 <= whole.cpu_milli);
        assert!(reserved.memory_bytes < third.memory_bytes && reserved.cpu_milli == 100);
        assert!(whole.storage_bytes > 0 && reserved.storage_bytes < third.storage_bytes);
        assert_eq!((whole.pods, super::share_of_machine(1, Path::new("/"), Some(200), &eviction).0.pods), (110, 200));
    }

    #[test]
    fn host_names_become_valid_and_stay_distinct() {
        assert_eq!(valid_name("Web-1.example"), "web-1.example");
        let one = valid_name("my_host");
        let other = valid_name("my.-host");
        assert!(one.starts_with("my-host-") && one != other, "{one} {other}");
        for odd in ["_", "-a-", "käse_brot", &"x_".repeat(90), "(none)", ""] {
            let name = valid_name(odd);
            assert!(steersman_domain::names::subdomain(&name).is_ok(), "{odd}: {name}");
        }
    }
}
