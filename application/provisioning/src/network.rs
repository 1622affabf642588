//! A machine's addresses, and who may connect to it.

use crate::facts::State;
use crate::machine::{Machine, Target};
use crate::plan::{Action, Plan, Script};
use crate::ports::Tunnel;
use crate::settings::{Role, Settings};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use steersman_projects::{Error, Host, Result};

pub(crate) const SITE_PORTS: [u16; 2] = [80, 443];
/// The port for pod traffic between machines.
pub(crate) const POD_PORT: u16 = 6450;
pub(crate) const ALLOW_KEY: &str = "api-allow-from";

/// The addresses of the machine that a command sets up.
#[derive(Clone, Debug)]
pub(crate) struct Addresses {
    pub(crate) public: Ipv4Addr,
    /// The address for traffic between the cluster's machines.
    pub(crate) cluster: IpAddr,
    /// The machine's own addresses that serve the sites besides `cluster`.
    further: Vec<IpAddr>,
}

impl Addresses {
    pub(crate) async fn find(host: &Host, machine: &Machine, target: &Target) -> Result<Self> {
        let public = match target.public_address {
            Some(address) => Some(address),
            None => {
                let resolved = host.workspace.resolve(machine.shell.hostname()).await.unwrap_or_default();
                resolved.into_iter().find_map(|address| match address {
                    IpAddr::V4(address) if !address.is_loopback() => Some(address),
                    IpAddr::V4(_) | IpAddr::V6(_) => None,
                })
            }
        };
        let public = public.ok_or_else(|| {
            let name = machine.shell.hostname();
            Error::Invalid(format!("cannot derive a public IPv4 address from {name}: add --public-address"))
        })?;
        Self::choose(machine, public, target.private_address)
    }

    pub(crate) fn choose(machine: &Machine, public: Ipv4Addr, private: Option<Ipv4Addr>) -> Result<Self> {
        let own = &machine.facts.addresses;
        let private = private.map(IpAddr::V4);
        if let Some(private) = private.filter(|address| !own.contains(address)) {
            return Err(Error::Invalid(format!("{} does not have the address {private}", machine.destination)));
        }
        let configured = machine.settings.get(machine.role().address_key()).and_then(|text| text.parse().ok());
        let cluster = match (configured, private) {
            (Some(configured), Some(private)) if !machine.is_new() && configured != private => {
                return Err(Error::Refused(format!(
                    "{} already uses {configured} within its cluster, so --private-address cannot change it",
                    machine.destination
                )));
            }
            (Some(configured), None) => configured,
            _ => private.unwrap_or(public.into()),
        };
        let is_global = |address: &IpAddr| matches!(address, IpAddr::V6(address) if !address.is_unique_local());
        let mut further =
            Vec::from_iter(own.iter().copied().filter(|address| *address == public && *address != cluster));
        further.extend(own.iter().copied().find(is_global));
        Ok(Addresses { public, cluster, further })
    }

    /// Returns the addresses that DNS records may point to.
    pub(crate) fn for_visitors(&self) -> Vec<IpAddr> {
        [self.public.into()].into_iter().chain(self.further.iter().copied().filter(IpAddr::is_ipv6)).collect()
    }

    /// Adds the addresses to a new machine's settings.
    pub(crate) fn configure(&self, settings: &mut Settings) {
        settings.set(settings.role.address_key(), self.cluster);
        if settings.role == Role::Server {
            settings.add("tls-san", self.public);
        }
    }

    pub(crate) fn announce<'a>(&self, plan: &mut Plan<'a>, machine: &'a Machine, node: &str) {
        if !self.further.is_empty() {
            let summary = format!("also serve the sites on {}", list(&self.further, " and "));
            plan.add(machine, summary, Action::Announce { node: node.to_owned(), addresses: self.further.clone() });
        }
    }

    pub(crate) fn check_ports<'a>(&self, plan: &mut Plan<'a>, machine: &'a Machine, ports: &[u16]) {
        let summary = format!("check from here that {} answers on ports {}", self.public, list(ports, ", "));
        plan.add(machine, summary, Action::CheckPublicPorts { address: self.public, ports: ports.to_vec() });
    }
}

pub(crate) fn list(items: &[impl ToString], separator: &str) -> String {
    Vec::from_iter(items.iter().map(ToString::to_string)).join(separator)
}

/// Appends the items that a list does not have yet.
pub(crate) fn merge<T: PartialEq>(list: &mut Vec<T>, items: impl IntoIterator<Item = T>) {
    for item in items {
        if !list.contains(&item) {
            list.push(item);
        }
    }
}

/// Returns the way to a server's API through the first of some destinations that works.
pub(crate) fn tunnel(destinations: Vec<String>, settings: &Settings) -> Tunnel {
    let listen = settings.listen();
    let address = if listen.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, listen.port()).into() } else { listen };
    Tunnel { destinations, address }
}

/// Returns whether a server accepts API connections from anywhere.
pub(crate) fn has_public_api(settings: &Settings) -> bool {
    !settings.listen().ip().is_loopback() && settings.list(ALLOW_KEY).is_empty()
}

/// Lets other machines connect to a server's API, without opening it to everyone else.
pub(crate) fn admit(settings: &mut Settings, clients: &[IpAddr]) {
    if !has_public_api(settings) {
        clients.iter().for_each(|client| settings.add(ALLOW_KEY, client));
        settings.listen_on_network();
    }
}

/// Adds a step that opens TCP ports, if the machine runs ufw. Without `sources`, they are opened to everyone.
pub(crate) fn open_ports<'a>(plan: &mut Plan<'a>, machine: &'a Machine, ports: &[u16], sources: &[IpAddr]) {
    if !machine.facts.is(State::Ufw) {
        return;
    }
    let ports = list(ports, ",");
    let sources = if sources.is_empty() { "any".to_owned() } else { list(sources, " ") };
    let script =
        format!("for source in {sources}; do ufw allow proto tcp from $source to any port {ports} >/dev/null; done");
    plan.script(
        machine,
        format!("allow TCP ports {ports} from {} in ufw", sources.replace(' ', ", ")),
        Script::new(script),
    );
}

/// Says what to change if the user's computer cannot connect to a port that something listens on.
pub(crate) fn explain_blocked(address: SocketAddr, error: &io::Error) -> String {
    let port = address.port();
    let cause = match error.kind() {
        io::ErrorKind::TimedOut => "does not answer, so a firewall is dropping connections".to_owned(),
        _ => format!("is closed ({error})"),
    };
    format!(
        "{address} {cause}: allow incoming TCP port {port} in your provider's firewall or security group, and in the \
         machine's own (`firewall-cmd --permanent --add-port={port}/tcp; firewall-cmd --reload` for firewalld)"
    )
}
