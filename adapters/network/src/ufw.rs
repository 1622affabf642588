//! The ufw firewall, read and changed through `iptables`, which ufw itself uses.
//!
//! Before it looks at the administrator's rules, ufw drops every packet whose destination the host does not have. A load
//! balancer's address is such a destination, so it needs an exemption from that one check. The exemption opens no port.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use steersman_domain::Protocol;

const NOT_LOCAL_CHAIN: &str = "ufw-not-local";
/// The seconds to wait while another program changes the rules.
const LOCK_WAIT: &str = "--wait=2";

/// The filter table of a host on which ufw is active.
#[derive(Debug)]
pub struct Ufw {
    accepts_by_default: bool,
    chains: BTreeMap<String, Vec<Rule>>,
}

/// A rule's options and their values, without the negated ones.
#[derive(Debug)]
struct Rule(BTreeMap<String, String>);

impl Rule {
    fn parse<'a>(mut words: impl Iterator<Item = &'a str> + Clone) -> Self {
        let mut options = BTreeMap::new();
        while let Some(word) = words.next() {
            if word == "!" {
                words.next();
            } else if word.starts_with('-') {
                options.insert(word.to_owned(), words.clone().next().unwrap_or_default().trim_matches('"').to_owned());
            }
        }
        Rule(options)
    }

    fn get(&self, option: &str) -> Option<&str> {
        self.0.get(option).map(String::as_str)
    }

    /// Returns false only if the rule cannot match a new connection from another machine.
    fn may_match(&self, protocol: Protocol, port: u16) -> bool {
        let name = protocol.to_string();
        let has_port = |list: &str| list.split(',').any(|range| contains(range, port).unwrap_or(true));
        self.get("-i") != Some("lo")
            && self.get("-p").is_none_or(|wanted| wanted.eq_ignore_ascii_case(&name))
            && self.get("--dport").or(self.get("--dports")).is_none_or(has_port)
            && self.get("--ctstate").or(self.get("--state")).is_none_or(|states| states.contains("NEW"))
    }
}

/// Returns whether a range such as `80` or `6000:6007` contains a port.
fn contains(range: &str, port: u16) -> Option<bool> {
    let (first, last) = range.split_once(':').unwrap_or((range, range));
    Some((first.parse().ok()?..=last.parse().ok()?).contains(&port))
}

fn run(program: &str, arguments: &[&str], input: &str) -> io::Result<String> {
    let mut path = std::env::var_os("PATH").unwrap_or("/usr/bin".into());
    path.push(":/usr/sbin:/sbin");
    let mut command = Command::new(program);
    command.arg(LOCK_WAIT).args(arguments).env("PATH", path);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let written = child.stdin.take().map_or(Ok(()), |mut stdin| stdin.write_all(input.as_bytes()));
    let output = child.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("{program}: {}", String::from_utf8_lossy(&output.stderr).trim())));
    }
    written.map(|()| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the command that opens some ports.
pub fn allow_command(ports: impl IntoIterator<Item = (Protocol, u16)>) -> String {
    let mut by_protocol = BTreeMap::<Protocol, Vec<String>>::new();
    for (protocol, port) in ports {
        by_protocol.entry(protocol).or_default().push(port.to_string());
    }
    let mut commands = Vec::new();
    for (protocol, ports) in by_protocol {
        // A rule takes at most 15 ports.
        for ports in ports.chunks(15) {
            commands.push(format!("ufw allow {}/{}", ports.join(","), protocol.to_string().to_lowercase()));
        }
    }
    commands.join(" && ")
}

impl Ufw {
    /// Reads the rules, if ufw is active. This needs root, and blocks.
    ///
    /// # Errors
    /// When `iptables` is installed, but fails.
    pub fn read() -> io::Result<Option<Self>> {
        match run("iptables", &["--list-rules"], "") {
            Ok(listing) => Ok(Self::parse(&listing)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn parse(listing: &str) -> Option<Self> {
        let mut chains = BTreeMap::<String, Vec<Rule>>::new();
        for line in listing.lines() {
            let mut words = line.split_whitespace();
            if let (Some("-A"), Some(chain)) = (words.next(), words.next()) {
                chains.entry(chain.to_owned()).or_default().push(Rule::parse(words));
            }
        }
        let accepts_by_default = listing.lines().any(|line| line == "-P INPUT ACCEPT");
        chains.contains_key(NOT_LOCAL_CHAIN).then_some(Ufw { accepts_by_default, chains })
    }

    /// Returns whether no other machine can connect to a port. A rule that admits only some clients counts as open.
    pub fn blocks(&self, protocol: Protocol, port: u16) -> bool {
        !self.accepts_by_default && !self.may_accept("INPUT", protocol, port)
    }

    /// The kernel rejects jumps that form a loop, so the recursion ends.
    fn may_accept(&self, chain: &str, protocol: Protocol, port: u16) -> bool {
        let matching = self.chains.get(chain).into_iter().flatten().filter(|rule| rule.may_match(protocol, port));
        let mut targets = matching.filter_map(|rule| rule.get("-j").or(rule.get("-g")));
        targets.any(|target| target == "ACCEPT" || self.may_accept(target, protocol, port))
    }

    /// Makes ufw treat exactly these addresses like the host's own. `owner` marks the rules. Blocks.
    ///
    /// # Errors
    /// When `iptables-restore` fails.
    pub fn treat_as_local(&self, addresses: &BTreeSet<Ipv4Addr>, owner: &str) -> io::Result<()> {
        let changes = self.changes(addresses, owner);
        if changes.is_empty() {
            return Ok(());
        }
        run("iptables-restore", &["--noflush"], &format!("*filter\n{changes}COMMIT\n")).map(drop)
    }

    fn changes(&self, wanted: &BTreeSet<Ipv4Addr>, owner: &str) -> String {
        let rules = self.chains.get(NOT_LOCAL_CHAIN).into_iter().flatten();
        let own = rules.filter(|rule| rule.get("--comment") == Some(owner));
        let present: BTreeSet<Ipv4Addr> =
            own.filter_map(|rule| rule.get("-d")?.strip_suffix("/32")?.parse().ok()).collect();
        let mut changes = String::new();
        for (action, addresses) in [("-D", &present - wanted), ("-I", wanted - &present)] {
            for address in addresses {
                let _infallible =
                    writeln!(changes, "{action} {NOT_LOCAL_CHAIN} -d {address} -m comment --comment {owner} -j RETURN");
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULTS: &str = "-P INPUT DROP
-A INPUT -j ufw-before-input
-A OUTPUT -j ACCEPT
-A ufw-before-input -i lo -j ACCEPT
-A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A ufw-before-input -p icmp -m icmp --icmp-type 8 -j ACCEPT
-A ufw-before-input -j ufw-not-local
-A ufw-before-input -j ufw-user-input
-A ufw-not-local -d 192.0.2.50/32 -m comment --comment steersman-0 -j RETURN
-A ufw-not-local -d 192.0.2.51/32 -m comment --comment \"steersman-0\" -j RETURN
-A ufw-not-local -d 192.0.2.60/32 -m comment --comment steersman-1 -j RETURN
-A ufw-not-local -j DROP
-A ufw-user-limit-accept -j ACCEPT
";

    #[test]
    fn a_port_is_blocked_only_if_no_rule_could_admit_it() {
        for (rule, is_blocked) in [
            ("-p tcp -m tcp --dport 22 -j ACCEPT", true),
            ("-p udp -m udp --dport 80 -j ACCEPT", true),
            ("-p tcp -m tcp --dport 80 -j DROP", true),
            ("-p tcp -m tcp --dport 80 -j ACCEPT", false),
            ("-p tcp -m multiport --dports 22,70:90 -j ACCEPT", false),
            ("-p tcp -m tcp --dport 80 -j ufw-user-limit-accept", false),
            ("-p tcp -m tcp ! --dport 22 -j ACCEPT", false),
            ("-s 192.0.2.0/24 -j ACCEPT", false),
        ] {
            let ufw = Ufw::parse(&format!("{DEFAULTS}-A ufw-user-input {rule}")).unwrap();
            assert_eq!(ufw.blocks(Protocol::Tcp, 80), is_blocked, "{rule}");
        }
        assert!(!Ufw::parse(&DEFAULTS.replace("INPUT DROP", "INPUT ACCEPT")).unwrap().blocks(Protocol::Tcp, 80));
        assert!(Ufw::parse("-P INPUT DROP\n-A INPUT -j ufw-before-input").is_none(), "ufw is disabled");
    }

    #[test]
    fn only_the_exemptions_of_one_owner_change() {
        let wanted = BTreeSet::from([51, 52].map(|last| Ipv4Addr::new(192, 0, 2, last)));
        let expected = "-D ufw-not-local -d 192.0.2.50 -m comment --comment steersman-0 -j RETURN\n\
            -I ufw-not-local -d 192.0.2.52 -m comment --comment steersman-0 -j RETURN\n";
        assert_eq!(Ufw::parse(DEFAULTS).unwrap().changes(&wanted, "steersman-0"), expected);
    }

    #[test]
    fn the_remedy_has_one_command_for_each_protocol() {
        let ports = [(Protocol::Tcp, 53), (Protocol::Udp, 53), (Protocol::Tcp, 80)];
        assert_eq!(allow_command(ports), "ufw allow 53,80/tcp && ufw allow 53/udp");
    }
}
