//! Keeps ufw from dropping the packets for intercepted addresses, and finds the addresses that its rules block.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::Clock;
use steersman_network::router::InterceptedPort;
use steersman_network::ufw::{Ufw, allow_command};
use tokio::sync::watch;

/// `ufw reload` removes the exemptions without notice, so new connections fail for up to this long.
const INTERVAL: Duration = Duration::from_secs(3);

/// The cause and the remedy for each address that no client can reach.
pub(crate) type BlockedAddresses = BTreeMap<Ipv4Addr, String>;

pub(crate) struct Firewall {
    /// Marks this data directory's rules.
    pub(crate) owner: String,
    pub(crate) intercepted: watch::Receiver<BTreeSet<InterceptedPort>>,
    pub(crate) blocked: watch::Sender<BlockedAddresses>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl Firewall {
    /// Runs until the service loop ends. It does nothing while the host intercepts no address.
    pub(crate) async fn run(mut self) {
        if self.intercepted.wait_for(|ports| !ports.is_empty()).await.is_err() {
            return;
        }
        loop {
            let ports = self.intercepted.borrow_and_update().clone();
            let is_idle = ports.is_empty();
            let owner = self.owner.clone();
            match tokio::task::spawn_blocking(move || synchronize(&ports, &owner))
                .await
                .map_err(io::Error::from)
                .flatten()
            {
                Ok(blocked) => crate::publish(&self.blocked, blocked),
                Err(error) => tracing::debug!(%error, "cannot read the host's firewall rules"),
            }
            tokio::select! {
                changed = self.intercepted.changed() => if changed.is_err() { return },
                () = self.clock.sleep(INTERVAL), if !is_idle => {}
            }
        }
    }
}

fn synchronize(ports: &BTreeSet<InterceptedPort>, owner: &str) -> io::Result<BlockedAddresses> {
    let Some(ufw) = Ufw::read()? else { return Ok(BlockedAddresses::new()) };
    let mut by_address = BTreeMap::<Ipv4Addr, Vec<_>>::new();
    for port in ports {
        by_address.entry(*port.address.ip()).or_default().push((port.protocol, port.address.port()));
    }
    let exempted = ufw.treat_as_local(&by_address.keys().copied().collect(), owner);
    let mut blocked = BlockedAddresses::new();
    for (address, ports) in by_address {
        if let Err(error) = &exempted {
            let remedy = format!(
                "run `iptables -I ufw-not-local -d {address} -m comment --comment {owner} -j RETURN` on that node"
            );
            blocked
                .insert(address, format!("ufw drops its packets, and adding an exemption failed ({error}): {remedy}"));
        } else if ports.iter().all(|(protocol, port)| ufw.blocks(*protocol, *port)) {
            // If any port is open, the others may be closed on purpose.
            blocked.insert(address, format!("ufw blocks its ports: run `{}` on every node", allow_command(ports)));
        }
    }
    Ok(blocked)
}
