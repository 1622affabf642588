//! Finds host names in the variables, arguments and ConfigMaps of a pod, and in the lines of its log.

use super::environment::Environment;
use crate::messages::word_after;
use crate::view::{ROOT_CERTIFICATE, View};
use std::collections::BTreeSet;
use steersman_domain::compose::variables::stored_at;
use steersman_domain::{ConfigMap, Container, Key, Kind, Pod};

/// The size up to which a value of a ConfigMap is searched. Larger ones are data, such as dashboards.
const MAX_FILE: usize = 64 * 1024;
/// The number of addresses of one pod that are followed.
const MAX_ADDRESSES: usize = 100;
/// The number of words of a command that are searched.
const MAX_WORDS: usize = 1000;
/// A longer value of a variable is no list of addresses. Any number of variables can refer to one large key.
const MAX_VALUE: usize = 1024;
/// A smaller number is a version, as in `redis:7`, or a count.
const MIN_PORT: u16 = 25;

/// The flags that stand between a host and its port.
const PORT_FLAGS: &[&str] = &["-p", "-P", "--port"];

/// A setting whose name ends with one of these words has an address as its value, even if that is a bare word.
const ADDRESS_SETTINGS: &[&str] =
    &["host", "hosts", "hostname", "addr", "address", "server", "servers", "endpoint", "brokers"];

/// A word that may be a host name or an IPv4 address, with the port that follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Address<'t> {
    pub(crate) host: &'t str,
    pub(crate) port: Option<u16>,
}

impl<'t> Address<'t> {
    fn parse(word: &'t str) -> Option<Self> {
        let mut parts = word.split(':').map(|part| part.trim_end_matches('.'));
        let address = Address { host: parts.next()?, port: parts.next().and_then(|port| port.parse().ok()) };
        let is_name = address.host.starts_with(|first: char| first.is_ascii_lowercase());
        (is_name || address.is_ip()).then_some(address)
    }

    pub(crate) fn is_ip(self) -> bool {
        self.host.parse::<std::net::Ipv4Addr>().is_ok()
    }
}

fn is_separator(letter: char) -> bool {
    !letter.is_ascii_alphanumeric() && !".:-_".contains(letter)
}

/// Returns every word of a text that has the form of an address. Most ordinary words have that form too.
pub(crate) fn possible_addresses(text: &str) -> impl Iterator<Item = Address<'_>> {
    text.split(is_separator).filter_map(Address::parse)
}

/// Returns the words of a text that are clearly addresses: they have a port, are the host of a URL, or end with `.svc`.
pub(crate) fn evident_addresses(text: &str) -> Vec<Address<'_>> {
    let mut addresses = Vec::new();
    let mut position = 0;
    for piece in text.split_inclusive(is_separator) {
        let before = &text[..position];
        position += piece.len();
        // A word before @ is a user with a password, and one before $ or { is completed by a variable.
        if piece.ends_with(['@', '$', '{']) {
            continue;
        }
        let Some(mut address) = Address::parse(piece.trim_end_matches(is_separator)) else { continue };
        if before.ends_with("http://") && !piece.contains(':') {
            address.port = Some(80);
        }
        let is_in_url = before.ends_with("://") || before.ends_with('@');
        let has_port = address.port.is_some_and(|port| port >= MIN_PORT) && !before.ends_with('/');
        if is_in_url || has_port || address.is_ip() || address.host.split('.').skip(2).any(|label| label == "svc") {
            addresses.push(address);
        }
    }
    addresses
}

/// Returns the port that a line reports, as in `db:5432` or `port 5432`.
pub(crate) fn port_in(line: &str) -> Option<u16> {
    let of_address = evident_addresses(line).into_iter().find_map(|address| address.port);
    let after = |phrase: &str| word_after(line, phrase)?.trim_end_matches(['.', ')', '?']).parse().ok();
    of_address.or_else(|| ["port ", "port=", "::1:", "::1]:"].into_iter().find_map(after))
}

/// Returns the addresses in the value of a variable, a flag or a key.
fn in_setting<'t>(name: &str, value: &'t str) -> Vec<Address<'t>> {
    let name = name.trim_end_matches([' ', '"']).to_lowercase();
    let is_bare = !value.trim().contains([' ', '/', '@', '$', '\n']);
    if is_bare && ADDRESS_SETTINGS.iter().any(|ending| name.ends_with(ending)) {
        return possible_addresses(value).collect();
    }
    evident_addresses(value)
}

/// Returns the addresses in an argument, a script or a file of settings.
fn in_text(text: &str) -> Vec<Address<'_>> {
    let mut addresses = Vec::new();
    for line in text.lines().filter(|line| !line.trim_start().starts_with('#')) {
        addresses.extend(evident_addresses(line));
        if let Some((name, value)) = line.split_once('=').or_else(|| line.split_once(": ")) {
            addresses.extend(in_setting(name, value));
        }
    }
    addresses
}

/// Returns the addresses in the variables, the commands and the arguments of a pod's containers.
fn addresses_in_spec(pod: &Pod) -> Vec<Address<'_>> {
    let mut addresses = Vec::new();
    for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
        for variable in &container.env {
            addresses.extend(in_setting(&variable.name, &variable.value));
        }
        for argument in container.command.iter().chain(&container.args) {
            addresses.extend(in_text(argument));
        }
    }
    distinct(addresses)
}

/// Returns the addresses in the command of a container, also in the forms `nc -z db 5432`,
/// `pg_isready -h db -p 5432` and `/dev/tcp/db/5432`. The name of a variable stands for its value.
pub(crate) fn in_command<'t>(container: &'t Container, environment: &Environment<'t>) -> Vec<Address<'t>> {
    let value_of = |word: &str| environment.get(word).filter(|variable| !variable.is_from_secret())?.value;
    let mut addresses = Vec::new();
    let mut words = Vec::new();
    for argument in container.command.iter().chain(&container.args) {
        addresses.extend(evident_addresses(argument));
        // The colon of `$HOST:$PORT` is no part of a name.
        let of_argument = argument.split(is_separator).map(|word| word.trim_matches(':'));
        words.extend(of_argument.filter(|word| !word.is_empty()).take(MAX_WORDS));
    }
    words.truncate(MAX_WORDS);
    words.retain(|word| !PORT_FLAGS.contains(word));
    for word in &mut words {
        if let Some(value) = value_of(word).filter(|value| value.len() <= MAX_VALUE) {
            addresses.extend(evident_addresses(value));
            *word = value;
        }
    }
    for pair in words.windows(2) {
        if let (Some(Address { host, port: None }), Ok(port @ MIN_PORT..)) = (Address::parse(pair[0]), pair[1].parse())
        {
            addresses.push(Address { host, port: Some(port) });
        }
    }
    distinct(addresses)
}

fn distinct(addresses: Vec<Address<'_>>) -> Vec<Address<'_>> {
    let mut seen = BTreeSet::new();
    addresses.into_iter().filter(|address| !address.is_ip() && seen.insert(*address)).take(MAX_ADDRESSES).collect()
}

/// Returns the addresses in the values that a pod gets from Compose variables. Those values are secret, so only hosts
/// whose names everyone knows count: localhost and the namespace's Services.
fn addresses_in_stored_variables<'t>(view: &'t View<'_>, pod: &Pod) -> Vec<Address<'t>> {
    let namespace = &pod.metadata.namespace;
    let mut addresses = Vec::new();
    for variable in pod.spec.containers.iter().flat_map(|container| &container.env) {
        if let Some(selector) = stored_at(variable)
            && view.has_budget(namespace)
            && let values = view.secret_values(&Key::new(Kind::Secret, namespace, &selector.name))
            && let Some((_, value)) = values.iter().find(|(key, _)| selector.key == key.as_str())
            && value.len() <= MAX_VALUE
        {
            view.spend(namespace, value.len());
            addresses.extend(in_setting(&variable.name, value));
        }
    }
    addresses.retain(|it| it.host == "localhost" || view.peek(&Key::new(Kind::Service, namespace, it.host)).is_some());
    addresses
}

/// Returns the addresses in the spec of a pod, and in the values that it gets from ConfigMaps and Compose variables.
pub(crate) fn configured_addresses<'t>(view: &'t View<'_>, pod: &'t Pod) -> Vec<Address<'t>> {
    let namespace = &pod.metadata.namespace;
    let mut addresses = addresses_in_spec(pod);
    addresses.extend(addresses_in_stored_variables(view, pod));
    let mounted = pod.volume_references().into_iter().filter(|key| key.kind == Kind::ConfigMap);
    let mut whole_maps: BTreeSet<_> = mounted.map(|key| key.name).collect();
    for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
        let sources = container.env_from.iter().filter_map(|from| from.config_map_ref.as_ref());
        whole_maps.extend(sources.map(|source| source.name.clone()));
        for variable in &container.env {
            if let Some(source) = variable.value_from.as_ref().and_then(|from| from.config_map_key_ref.as_ref())
                && let Some(map) = view.get::<ConfigMap>(namespace, &source.name)
                && let Some(value) = map.data.get(&source.key)
                && value.len() <= MAX_VALUE
                && view.has_budget(namespace)
            {
                view.spend(namespace, value.len());
                addresses.extend(in_setting(&variable.name, value));
            }
        }
    }
    whole_maps.remove(ROOT_CERTIFICATE);
    for map in whole_maps.iter().filter_map(|name| view.get::<ConfigMap>(namespace, name)) {
        for (key, value) in map.data.iter().filter(|(_, value)| value.len() <= MAX_FILE) {
            if !view.has_budget(namespace) {
                break;
            }
            view.spend(namespace, value.len());
            addresses.extend(in_text(value));
            if !value.contains('\n') {
                addresses.extend(in_setting(key, value));
            }
        }
    }
    distinct(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_told_from_users_images_comments_and_templates() {
        let text = "url: postgres://shop:1234@db:5432/orders\n\"host\": \"cache\",\n# old: http://legacy\n\
                    image: redis:7\nwget http://api/ http://shard-$N\n--peer=ledger.own.svc\nserver_mode: web";
        let found: Vec<_> = distinct(in_text(text)).into_iter().map(|address| (address.host, address.port)).collect();
        assert_eq!(found, [("db", Some(5432)), ("cache", None), ("api", Some(80)), ("ledger.own.svc", None)]);
    }
}
