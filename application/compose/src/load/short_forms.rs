//! The long forms of ports, mounts, devices and the other keys with a short syntax of their own.
//!
//! Each function replaces the value of a node, and leaves a long form as it is.

use super::budget::Budget;
use super::error::LoadError;
use super::node::{Map, Node, Value};
use super::reader::join;
use super::scalars::parse_port_range;
use crate::model::{Template, Warning};
use std::path::Path;

const PORT: &str = "like 80, 8080:80, 127.0.0.1:8080:80/udp or 8000-8009:9000-9009";
const MOUNT: &str = "like NAME:/path, ./folder:/path:ro or /path";

/// Expands a list of ports. A range of target ports becomes one entry for each port.
pub(crate) fn ports(list: &mut Node, budget: &mut Budget) -> Result<(), LoadError> {
    let Value::List(items) = &mut list.value else { return Ok(()) };
    for item in std::mem::take(items) {
        let Some(text) = item.as_text() else {
            items.push(item);
            continue;
        };
        for entry in port_entries(text, &item).ok_or_else(|| item.invalid(PORT))? {
            budget.charge_tree(&entry, &item.place)?;
            items.push(entry);
        }
    }
    Ok(())
}

/// Parses `[[IP:]PUBLISHED:]TARGET[/PROTOCOL]`.
fn port_entries<'a>(text: &'a str, item: &'a Node) -> Option<impl Iterator<Item = Node> + use<'a>> {
    let (addresses, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let mut parts = addresses.rsplitn(3, ':');
    let targets = parse_port_range(parts.next()?)?;
    let published = parts.next().unwrap_or_default();
    let host_ip = parts.next().unwrap_or_default().trim_matches(['[', ']']);
    let host_ports = if published.is_empty() { None } else { Some(parse_port_range(published)?) };

    let is_single = targets.first == targets.last;
    if host_ports.is_some_and(|host| !is_single && host.last - host.first != targets.last - targets.first) {
        return None;
    }
    Some((targets.first..=targets.last).map(move |target| {
        let mut entry = item.empty_map();
        entry.set_text("target", &target.to_string());
        entry.set_text("protocol", &protocol.to_lowercase());
        if !host_ip.is_empty() {
            entry.set_text("host_ip", host_ip);
        }
        match host_ports {
            None => {}
            Some(_) if is_single => entry.set_text("published", published),
            Some(host) => entry.set_text("published", &(host.first + (target - targets.first)).to_string()),
        }
        entry
    }))
}

/// Expands `[SOURCE:]TARGET[:OPTIONS]`, and cleans the target of either form.
pub(crate) fn mount(node: &mut Node, warnings: &mut Vec<Warning>) -> Result<(), LoadError> {
    if let Some(text) = node.as_text() {
        node.value = long_mount(text, node, warnings)?.value;
    }
    for target in node.select("target") {
        let Some(path) = target.as_text().filter(|path| path.starts_with('/')) else {
            return Err(target.invalid("an absolute path in the container"));
        };
        target.value = Value::Text(join(Path::new("/"), path).to_string_lossy().into_owned());
    }
    Ok(())
}

fn long_mount(text: &str, node: &Node, warnings: &mut Vec<Warning>) -> Result<Node, LoadError> {
    if text.contains(":\\") || text.starts_with(".\\") {
        return Err(node.invalid("a Linux path, such as ./folder:/path"));
    }
    let parts: Vec<&str> = text.split(':').collect();
    if parts.len() > 3 || parts.contains(&"") {
        return Err(node.invalid(MOUNT));
    }
    let mut mount = node.empty_map();
    let mut bind = node.empty_map();
    let mut volume = node.empty_map();
    mount.set_text("type", "volume");
    if let [source, target, ..] = parts[..] {
        mount.set_text("source", source);
        mount.set_text("target", target);
        if source.starts_with(['.', '/', '~']) {
            mount.set_text("type", "bind");
            bind.set("create_host_path", Value::Bool(true));
        }
    } else {
        mount.set_text("target", text);
    }
    for option in parts.get(2).copied().unwrap_or("rw").split(',') {
        match option {
            "ro" => mount.set("read_only", Value::Bool(true)),
            "rw" => {}
            "nocopy" => volume.set("nocopy", Value::Bool(true)),
            "z" | "Z" => bind.set_text("selinux", option),
            "private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave" => bind.set_text("propagation", option),
            "cached" | "consistent" | "delegated" => mount.set_text("consistency", option),
            _ => warnings.push(Warning::UnknownMountOption { place: node.place.clone(), option: option.to_owned() }),
        }
    }
    for (key, options) in [("bind", bind), ("volume", volume)] {
        if options.as_map().is_some_and(|map| !map.is_empty()) {
            mount.set(key, options.value);
        }
    }
    Ok(mount)
}

/// Expands `SOURCE[:TARGET][:PERMISSIONS]`, and gives either form its target.
pub(crate) fn device(node: &mut Node) -> Result<(), LoadError> {
    if let Some(text) = node.as_text() {
        let parts: Vec<&str> = text.split(':').collect();
        let keys: &[&str] = match parts[..] {
            [_, second] if !second.starts_with('/') => &["source", "permissions"],
            [_] | [_, _] | [_, _, _] => &["source", "target", "permissions"],
            _ => return Err(node.invalid("like /dev/ttyUSB0 or /dev/sda:/dev/xvda:r")),
        };
        let mut device = node.empty_map();
        for (key, part) in keys.iter().zip(parts) {
            device.set_text(key, part);
        }
        node.value = device.value;
    }
    if node.get("target").is_none() {
        let source = node.text_of("source").unwrap_or_default().to_owned();
        node.set_text("target", &source);
    }
    Ok(())
}

/// Expands `extra_hosts` to a list of addresses for each name.
pub(crate) fn hosts(node: &mut Node) -> Result<(), LoadError> {
    let mut hosts = Map::new();
    match &node.value {
        Value::List(items) => {
            for item in items {
                let text = item.as_text().unwrap_or_default();
                let pair = text.split_once('=').or(text.split_once(':'));
                let (host, addresses) = pair.ok_or_else(|| item.invalid("a list of NAME=ADDRESS"))?;
                add_addresses(&mut hosts, host, addresses, item);
            }
        }
        Value::Map(map) => {
            for (host, entry) in map {
                if let Some(addresses) = entry.as_text() {
                    add_addresses(&mut hosts, host, addresses, entry);
                } else {
                    hosts.insert(host.clone(), entry.clone());
                }
            }
        }
        _ => return Ok(()),
    }
    node.value = Value::Map(hosts);
    Ok(())
}

fn add_addresses(hosts: &mut Map, host: &str, addresses: &str, item: &Node) {
    let list = hosts.entry(host.to_owned()).or_insert_with(|| item.child(host, Value::List(Vec::new())));
    if let Value::List(items) = &mut list.value {
        for address in addresses.split(',') {
            items.push(item.child(host, Value::Text(address.trim_matches(['[', ']']).to_owned())));
        }
    }
}

/// Turns a list of names into a mapping without values.
pub(crate) fn names(node: &mut Node) -> Result<(), LoadError> {
    let Value::List(items) = &node.value else { return Ok(()) };
    let mut map = Map::new();
    for item in items {
        let name = item.as_text().ok_or_else(|| item.invalid("a list of names, or a mapping without dashes"))?;
        map.insert(name.to_owned(), item.child(name, Value::Null));
    }
    node.value = Value::Map(map);
    Ok(())
}

/// Expands a list of services. Its defaults are written out, since they replace the values of earlier files.
pub(crate) fn dependencies(node: &mut Node) -> Result<(), LoadError> {
    if matches!(node.value, Value::List(_)) {
        names(node)?;
        for dependency in node.children() {
            dependency.value = Value::Map(Map::new());
            dependency.set_text("condition", "service_started");
            dependency.set("required", Value::Bool(true));
        }
    }
    Ok(())
}

pub(crate) fn ulimit(node: &mut Node) {
    if node.as_text().is_some() {
        let limit = std::mem::replace(&mut node.value, Value::Map(Map::new()));
        node.set("soft", limit.clone());
        node.set("hard", limit);
    }
}

pub(crate) fn health_test(node: &mut Node) {
    if node.as_text().is_some() {
        let words = [Template::literal("CMD-SHELL"), node.to_template()].map(|word| node.text_child(&node.key, word));
        node.value = Value::List(Vec::from(words));
    }
}
