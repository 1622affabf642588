//! The files for name resolution in a pod's containers.

use crate::layout;
use crate::process::record::SandboxFile;
use crate::process::wire::MountPoint;
use std::fmt::Write as _;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use steersman_domain::Str;
use steersman_domain::container_network::{HOST_ALIAS, HOST_ALIAS_NAME, seen_from_container};
use steersman_domain::ports::{ContainerSpec, HostDnsSettings, Resolver, SandboxSpec};
use steersman_network::dns::nameserver;

/// File names in the pod's directory, and their paths in containers.
pub(super) const FILES: [(&str, &str); 2] = [(layout::HOSTS, "/etc/hosts"), (layout::RESOLV_CONF, "/etc/resolv.conf")];
/// Maximum number of name servers that the C library uses.
const MAX_NAMESERVERS: usize = 3;

/// The entries that a pod with its own network has in place of the host's.
const OWN_LOOPBACK: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost\tip6-localhost\tip6-loopback\n";

/// Writes the files of a pod that gets a new shim.
pub(super) fn write(dir: &Path, sandbox: &SandboxFile) -> io::Result<()> {
    // A missing file on the host counts as empty. A comment may have any encoding.
    let host = |path: &str| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
    let write = |name: &str, text: String| {
        fs::write(dir.join(name), text)
            .and_then(|()| fs::set_permissions(dir.join(name), fs::Permissions::from_mode(0o644)))
    };
    let spec = &sandbox.spec;
    let resolver = host("/etc/resolv.conf");
    let (others, resolver, hostname) = match (&sandbox.isolation, sandbox.is_on_host_network()) {
        (None, _) => (host("/etc/hosts"), resolver, None),
        (Some(_), true) => {
            let others = format!("127.0.0.1\t{HOST_ALIAS_NAME}\n{}", host("/etc/hosts"));
            (others, resolver, Some(host("/proc/sys/kernel/hostname")))
        }
        (Some(_), false) => {
            let others = format!("{OWN_LOOPBACK}{HOST_ALIAS}\t{HOST_ALIAS_NAME}\n");
            (others, reachable_servers(&resolver), Some(format!("{}\n", spec.hostname)))
        }
    };
    let mut entries = hosts(spec, sandbox.ip, &others);
    if sandbox.is_on_host_network() {
        // The kubelet's first line for such pods.
        entries = entries.replacen("hosts file.", "hosts file (host network).", 1);
    }
    write(layout::HOSTS, entries)?;
    write(layout::RESOLV_CONF, resolv_conf(spec, &resolver))?;
    hostname.map_or(Ok(()), |hostname| write(layout::HOSTNAME, hostname))
}

/// Returns the host's `resolv.conf` for a pod with its own network, which has only IPv4 and its own
/// loopback addresses.
fn reachable_servers(text: &str) -> String {
    let mut translated = String::new();
    for line in text.lines() {
        if let Some(IpAddr::V4(address)) = nameserver(line).map(|server| server.ip()) {
            let _ = writeln!(translated, "nameserver {}", seen_from_container(address));
        } else if !line.trim_start().starts_with("nameserver") {
            let _ = writeln!(translated, "{line}");
        }
    }
    translated
}

/// Returns the mounts of these files in an image, except those that the container's own mounts cover.
pub(super) fn container_mounts(dir: &Path, spec: &ContainerSpec) -> Vec<MountPoint> {
    let files = FILES.into_iter().chain([(layout::HOSTNAME, "/etc/hostname")]);
    let mount = |(name, path): (&str, &str)| MountPoint {
        read_only: spec.identity.read_only_root,
        ..MountPoint::new(dir.join(name), path.into())
    };
    files.map(mount).filter(|file| spec.mounts.iter().all(|mount| mount.path != file.target)).collect()
}

/// The pod's own names come first, so that they take precedence over the host's.
fn hosts(spec: &SandboxSpec, ip: Ipv4Addr, host: &str) -> String {
    // Scripts look for the kubelet's words.
    let mut text = "# Kubernetes-managed hosts file. Changes affect only the containers of this pod.\n".to_owned();
    // With `setHostnameAsFQDN`, the host name is the full name.
    let is_full = spec.hostname == spec.lookup.full_name;
    let short = spec.hostname.split_once('.').filter(|_| is_full).map_or(spec.hostname.as_str(), |(short, _)| short);
    let mut names: Vec<&str> = [&spec.lookup.full_name, short].into_iter().filter(|name| !name.is_empty()).collect();
    names.dedup();
    if !names.is_empty() {
        let _ = writeln!(text, "{ip}\t{}", names.join("\t"));
    }
    for (address, names) in &spec.lookup.hosts {
        let address = if address.is_empty() { ip.to_string() } else { address.to_string() };
        let _ = writeln!(text, "{address}\t{}", names.iter().map(Str::as_str).collect::<Vec<_>>().join("\t"));
    }
    text + host
}

fn resolv_conf(spec: &SandboxSpec, host: &str) -> String {
    let lookup = &spec.lookup;
    let mut host = parse_resolv_conf(host);
    match lookup.host {
        HostDnsSettings::All => {}
        HostDnsSettings::Searches => host = Resolver { searches: host.searches, ..Resolver::default() },
        HostDnsSettings::Nothing => host = Resolver::default(),
    }
    let parts = [&lookup.first, &host, &lookup.last];
    let mut text = String::new();
    for server in unique(parts.iter().flat_map(|p| &p.nameservers)).into_iter().take(MAX_NAMESERVERS) {
        let _ = writeln!(text, "nameserver {server}");
    }
    let searches = unique(parts.iter().flat_map(|p| &p.searches));
    if !searches.is_empty() {
        let _ = writeln!(text, "search {}", searches.join(" "));
    }
    let mut options: Vec<&str> = Vec::new();
    for option in parts.iter().flat_map(|p| &p.options) {
        let name = |option: &str| option.split(':').next().unwrap_or_default().to_owned();
        options.retain(|known| name(known) != name(option));
        options.push(option);
    }
    if !options.is_empty() {
        let _ = writeln!(text, "options {}", options.join(" "));
    }
    text
}

/// Removes duplicates, and keeps the first occurrence.
fn unique<'a>(texts: impl Iterator<Item = &'a Str>) -> Vec<&'a str> {
    let mut found: Vec<&str> = Vec::new();
    for text in texts {
        if !found.contains(&text.as_str()) {
            found.push(text);
        }
    }
    found
}

/// Parses a `resolv.conf`. The last `search` line wins, as in the C library.
fn parse_resolv_conf(text: &str) -> Resolver {
    let mut found = Resolver::default();
    for line in text.lines() {
        let mut words = line.split_ascii_whitespace();
        let keyword = words.next();
        let words = words.take_while(|word| !word.starts_with(['#', ';'])).map(Str::from);
        match keyword {
            Some("nameserver") => found.nameservers.extend(words.take(1)),
            // systemd-resolved writes a lone dot, on which musl gives up.
            Some("search") => found.searches = words.filter(|domain| *domain != ".").collect(),
            Some("domain") => found.searches = words.take(1).filter(|domain| *domain != ".").collect(),
            Some("options") => found.options.extend(words),
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::ports::DnsSettings;

    fn resolver(nameservers: &[&str], searches: &[&str], options: &[&str]) -> Resolver {
        let texts = |texts: &[&str]| texts.iter().map(|text| Str::from(*text)).collect();
        Resolver { nameservers: texts(nameservers), searches: texts(searches), options: texts(options) }
    }

    #[test]
    fn the_resolver_is_the_clusters_then_the_hosts_then_the_pods() {
        let host = "# made by dhcp\ndomain old\nsearch lan corp\nnameserver 10.0.0.1\nnameserver 10.0.0.2 \noptions timeout:1\n";
        let mut spec = SandboxSpec::default();
        assert_eq!(
            resolv_conf(&spec, host),
            "nameserver 10.0.0.1\nnameserver 10.0.0.2\nsearch lan corp\noptions timeout:1\n"
        );
        spec.lookup = DnsSettings {
            first: resolver(&["127.64.0.10"], &["d.svc.cluster.local", "corp"], &["ndots:5"]),
            host: HostDnsSettings::Searches,
            last: resolver(&["9.9.9.9"], &["more"], &["edns0", "ndots:2"]),
            ..DnsSettings::default()
        };
        let whole = "nameserver 127.64.0.10\nnameserver 9.9.9.9\nsearch d.svc.cluster.local corp lan more\noptions edns0 ndots:2\n";
        assert_eq!(resolv_conf(&spec, host), whole);
        spec.lookup.host = HostDnsSettings::Nothing;
        spec.lookup.first = Resolver::default();
        assert_eq!(resolv_conf(&spec, host), "nameserver 9.9.9.9\nsearch more\noptions edns0 ndots:2\n");
    }

    #[test]
    fn the_root_domain_of_the_host_is_not_searched() {
        assert_eq!(resolv_conf(&SandboxSpec::default(), "search .\n"), "");
        assert_eq!(resolv_conf(&SandboxSpec::default(), "search lan .\n"), "search lan\n");
    }

    #[test]
    fn a_resolver_on_the_loopback_of_the_host_stays_reachable() {
        let host = "nameserver 127.0.0.53\nnameserver fe80::1\nnameserver\t10.0.0.1 \nsearch lan";
        assert_eq!(reachable_servers(host), "nameserver 169.254.1.53\nnameserver 10.0.0.1\nsearch lan\n");
    }

    #[test]
    fn the_file_of_the_host_may_have_every_form_of_the_c_library() {
        assert_eq!(reachable_servers("nameserver 127.1 # local\n"), "nameserver 169.254.1.1\n");
        for host in ["search lan # from dhcp\n", "domain lan other\n", "search lan ;old\n"] {
            assert_eq!(resolv_conf(&SandboxSpec::default(), host), "search lan\n");
        }
    }

    #[test]
    fn the_pods_own_name_comes_before_the_hosts() {
        let mut spec = SandboxSpec::new("u".into(), "data", "db-0");
        spec.lookup.full_name = "db-0.db.data.svc.cluster.local".into();
        spec.lookup.hosts =
            vec![("10.1.1.1".into(), vec!["a".into(), "b".into()]), (Str::default(), vec!["c_1".into()])];
        let text = hosts(&spec, Ipv4Addr::new(127, 72, 0, 1), "127.0.0.1 localhost\n");
        let lines: Vec<&str> = text.lines().skip(1).collect();
        assert_eq!(
            lines,
            [
                "127.72.0.1\tdb-0.db.data.svc.cluster.local\tdb-0",
                "10.1.1.1\ta\tb",
                "127.72.0.1\tc_1",
                "127.0.0.1 localhost"
            ]
        );
    }
}
