//! Finds host names in the variables and arguments of a pod, and in the lines of its log.

use super::messages::mentions;
use steersman_domain::Pod;

/// A word that may be a host name, with the port that follows it.
#[derive(Clone, Copy)]
pub(super) struct Address<'t> {
    pub(super) host: &'t str,
    pub(super) port: Option<u16>,
}

impl<'t> Address<'t> {
    fn parse(word: &'t str) -> Self {
        match word.split_once(':') {
            Some((host, port)) => Address { host, port: port.parse().ok() },
            None => Address { host: word, port: None },
        }
    }
}

/// Returns every word of a text that has the form of an address. Most ordinary words have that form too.
pub(super) fn possible_addresses(text: &str) -> impl Iterator<Item = Address<'_>> {
    text.split(|letter: char| !letter.is_ascii_alphanumeric() && !".:-".contains(letter))
        .map(Address::parse)
        .filter(|address| address.host.starts_with(|first: char| first.is_ascii_lowercase()))
}

/// Returns the words of a text that are clearly addresses: they have a port, or they are the host of a URL.
fn evident_addresses(text: &str) -> impl Iterator<Item = Address<'_>> {
    possible_addresses(text).filter(|address| {
        let host = address.host;
        address.port.is_some() || text.contains(&format!("//{host}")) || text.contains(&format!("@{host}"))
    })
}

/// Returns the addresses in the variables, the commands and the arguments of a pod's containers.
pub(super) fn configured_addresses(pod: &Pod) -> Vec<Address<'_>> {
    let mut addresses = Vec::new();
    for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
        for variable in &container.env {
            // In a variable with a name such as DB_HOST, a bare word is an address too.
            if mentions(&variable.name, &["host", "addr", "server"]) {
                addresses.extend(possible_addresses(&variable.value));
            } else {
                addresses.extend(evident_addresses(&variable.value));
            }
        }
        for argument in container.command.iter().chain(&container.args) {
            addresses.extend(evident_addresses(argument));
        }
    }
    addresses
}
