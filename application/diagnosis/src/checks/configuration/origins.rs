//! Leads the words of a message back to the setting from which they come. This needs no earlier version that has worked.

use crate::cost::COMPARISON;
use crate::facts::addresses::{evident_addresses, port_in, possible_addresses};
use crate::facts::configured::{Configuration, File, Setting, has_word, volume_of};
use crate::facts::observed::Observed;
use crate::logs::lines::is_failed_connection;
use crate::messages::{last_quoted, mentions};
use crate::near;
use crate::view::View;
use serde::de::IgnoredAny;
use std::net::Ipv4Addr;
use std::path::Path;

/// A shorter word occurs in a setting by chance.
const MIN_WORD: usize = 3;
/// The number of files or variables that a clause names. With more, it says nothing. The last-resort hints (empty
/// variables, unmounted volumes and configuration files) are given only if there are fewer than this.
const MAX_NAMED: usize = 3;
/// The number of volumes or mounts of a pod that are compared with each other.
const MAX_VOLUMES: usize = 100;

/// The phrases by which a program misses a key of its settings.
const NO_KEY: &[&str] = &["keyerror", "missing", "required", "no section", "no option", "no such key", "reading '"];
/// The phrases of database clients for a server on the same machine.
pub(super) const LOCAL_SOCKET: &[&str] = &["server on socket", "through socket"];
/// The phrases for an address that the pod does not have.
const FOREIGN_ADDRESS: &[&str] = &["cannot assign requested address", "eaddrnotavail", "failed listening"];
/// The phrases of TLS libraries for a server that speaks plain text, and the settings that ask for TLS.
const NO_TLS: &[&str] = &[
    "wrong version number",
    "http response to https client",
    "does not look like a tls handshake",
    "record layer failure",
    "plaintext connection",
    "does not support ssl",
];
const ASKS_FOR_TLS: &[&str] = &["https://", "rediss://", "amqps://", "sslmode=require", "sslmode=verify"];
/// The phrases for a lack of memory, and for a child process that the kernel has killed.
const NO_MEMORY: &[&str] = &["out of memory", "outofmemory", "memoryerror", "signal 9", "sigkill"];

fn is_separator(letter: char) -> bool {
    !letter.is_alphanumeric() && !"_-".contains(letter)
}

/// Returns the name that a line of a file of settings gives to its value or its section.
fn key_of(line: &str) -> &str {
    line.split(is_separator).find(|word| !word.is_empty()).unwrap_or_default()
}

/// Returns a clause that says where the subject of a message is set.
pub(super) fn origin(
    view: &View<'_>,
    container: Observed<'_>,
    given: &Configuration<'_>,
    line: &str,
) -> Option<String> {
    let lines: usize = given.files.iter().map(|file| file.text.lines().count()).sum();
    if mentions(line, NO_KEY) || requested(line).is_some() {
        view.spend(&container.pod.metadata.namespace, lines * COMPARISON);
    }
    if !view.has_budget(&container.pod.metadata.namespace) {
        return None;
    }
    if is_failed_connection(line) {
        return called_address(container, given, line).or_else(|| named_file(container, given, line));
    }
    if mentions(line, LOCAL_SOCKET) {
        return Some("a client falls back to this socket in its own container when no host is configured".to_owned());
    }
    absent_key(given, line)
        .or_else(|| needless_tls(given, line))
        .or_else(|| memory_limit(container, line))
        .or_else(|| similar_path(given, line))
        .or_else(|| foreign_address(container, given, line))
        .or_else(|| invalid_json(given, line))
        .or_else(|| named_file(container, given, line))
        .or_else(|| {
            let word = last_quoted(line)?;
            Some(format!("{word} is in {}", public(given.with_word(word))?.place))
        })
}

/// Leaves out a confidential setting, since its place would tell a part of its value.
fn public(setting: Option<Setting<'_>>) -> Option<Setting<'_>> {
    setting.filter(|setting| !setting.is_secret)
}

/// Finds the address of a failed connection by its port, since a message mostly has the host as a number.
fn called_address(container: Observed<'_>, given: &Configuration<'_>, line: &str) -> Option<String> {
    let port = port_in(line)?;
    let Setting { place, text, .. } = public(given.with_word(&port.to_string()))?;
    let Some(address) = evident_addresses(text).into_iter().find(|address| address.port == Some(port)) else {
        return Some(format!("the port {port} is in {place}"));
    };
    let is_own = evident_addresses(line).iter().any(|address| container.pod.status.pod_ip == address.host);
    let destination = if is_own { ", and points to its own pod" } else { "" };
    Some(format!("the address {}:{port} is in {place}{destination}", address.host))
}

fn absent_key(given: &Configuration<'_>, line: &str) -> Option<String> {
    let key = last_quoted(line).filter(|key| mentions(line, NO_KEY) && !key.contains(is_separator))?;
    let files = Vec::from_iter(given.files.iter().filter(|file| !file.is_secret() && file.has_keys()));
    if files.iter().flat_map(|file| file.text.lines()).any(|text| key_of(text) == key) {
        return None;
    }
    for file in &files {
        let mut lines = file.text.lines().enumerate();
        if let Some((index, text)) = lines.find(|(_, text)| near::is_typo(key, key_of(text))) {
            return Some(format!("line {} of {} has {} instead of {key}", index + 1, file.title(), key_of(text)));
        }
    }
    // The settings may ask for a key of something else.
    if given.with_word(key).is_some() {
        return None;
    }
    let titles = Vec::from_iter(files.iter().map(|file| file.title()));
    (1..=MAX_NAMED).contains(&titles.len()).then(|| format!("there is no key {key} in {}", titles.join(" or ")))
}

/// Returns the first part of the path of a request, such as `api` for `GET /api/cart`.
fn requested(line: &str) -> Option<&str> {
    let (_, path) =
        ["GET /", "POST /", "\"url\":\"/", "\"path\":\"/"].into_iter().find_map(|it| line.split_once(it))?;
    path.split(is_separator).next().filter(|part| part.len() >= MIN_WORD)
}

/// Finds a path in the settings that is nearly that of a request, if they do not have the path itself.
fn similar_path(given: &Configuration<'_>, line: &str) -> Option<String> {
    let wanted =
        requested(line).filter(|wanted| given.find(|text| first_parts(text).any(|it| it == *wanted)).is_none())?;
    let Setting { place, text, .. } = public(given.find(|text| first_parts(text).any(|it| near::is_typo(wanted, it))))?;
    Some(format!("{place} has /{} instead of /{wanted}", first_parts(text).find(|it| near::is_typo(wanted, it))?))
}

/// Returns the first parts of the absolute paths in a setting.
fn first_parts(text: &str) -> impl Iterator<Item = &str> {
    let paths = text.split([' ', '"', '\'', '=']).filter_map(|word| word.strip_prefix('/'));
    paths.filter_map(|path| path.split(is_separator).next()).take(MAX_NAMED)
}

/// Finds an address to listen on that is neither a wildcard nor the pod's.
fn foreign_address(container: Observed<'_>, given: &Configuration<'_>, line: &str) -> Option<String> {
    if !mentions(line, FOREIGN_ADDRESS) {
        return None;
    }
    let setting = match unbindable_address(container, line) {
        Some(address) => given.with_word(&address.to_string()),
        None => given.find(|text| unbindable_address(container, text).is_some()),
    };
    let Setting { place, text, .. } = public(setting)?;
    Some(format!("{place} has {}, which is not an address of its pod", unbindable_address(container, text)?))
}

fn needless_tls(given: &Configuration<'_>, line: &str) -> Option<String> {
    if !mentions(line, NO_TLS) {
        return None;
    }
    let place = public(given.find(|text| mentions(text, ASKS_FOR_TLS)))?.place;
    Some(format!("{place} asks for TLS, but the server does not use it"))
}

fn memory_limit(container: Observed<'_>, line: &str) -> Option<String> {
    let limit = container.spec.resources.limits.get("memory")?;
    mentions(line, NO_MEMORY).then(|| format!("its memory limit of {limit} may be too low"))
}

fn invalid_json(given: &Configuration<'_>, line: &str) -> Option<String> {
    if !mentions(line, &["json", "invalid character"]) {
        return None;
    }
    given.files.iter().filter(|file| file.path.ends_with(".json")).find_map(|file| {
        let error = serde_json::from_str::<IgnoredAny>(file.text).err()?;
        Some(format!("{} is not valid JSON at line {}", file.title(), error.line()))
    })
}

/// Names the source of a mounted file that a message is about.
fn named_file(container: Observed<'_>, given: &Configuration<'_>, line: &str) -> Option<String> {
    if let Some(file) = given.files.iter().find(|file| has_word(line, &file.path)) {
        return Some(format!("that file is {}", file.title()));
    }
    container.spec.volume_mounts.iter().find_map(|mount| {
        let is_file = Path::new(mount.mount_path.as_str()).extension().is_some();
        if !is_file || !has_word(line, &mount.mount_path) {
            return None;
        }
        Some(format!("that file is the host path {}", volume_of(container.pod, mount)?.host_path.as_ref()?.path))
    })
}

/// Returns a clause that names the files with a container's settings, if there are few.
pub(super) fn files_of_settings(container: Observed<'_>, given: &Configuration<'_>) -> Option<String> {
    // A Secret of one line is a password.
    let files = given.files.iter().filter(|file| !file.is_secret() || file.text.trim().contains('\n'));
    let mut titles = Vec::from_iter(files.filter(|file| file.has_keys()).map(File::title));
    let mounts = container.spec.volume_mounts.iter().take(MAX_VOLUMES);
    for mount in mounts.filter(|mount| mount.read_only && mount.mount_path.starts_with("/etc/")) {
        let source = volume_of(container.pod, mount).and_then(|volume| volume.host_path.as_ref());
        titles.extend(source.map(|source| format!("the host path {}", source.path)));
    }
    (1..MAX_NAMED).contains(&titles.len()).then(|| format!("the program's settings include {}", titles.join(" and ")))
}

/// Returns clauses about settings that have no effect, and were probably meant to have one.
pub(super) fn oddities(container: Observed<'_>, given: &Configuration<'_>) -> Vec<String> {
    let empty = given.environment.variables().filter(|variable| variable.value == Some(""));
    let empty = empty.map(|variable| format!("the variable {} is empty", variable.title()));
    let spec = &container.pod.spec;
    let mounts = Vec::from_iter(spec.init_containers.iter().chain(&spec.containers).flat_map(|it| &it.volume_mounts));
    let volumes = spec.volumes.iter().take(MAX_VOLUMES).filter(|volume| volume.persistent_volume_claim.is_none());
    let unmounted = volumes.filter(|volume| mounts.iter().all(|mount| mount.name != volume.name));
    let unmounted = unmounted.map(|volume| format!("no container mounts the volume {}", volume.name));
    // Charts have many such settings for features that are turned off.
    let clauses = Vec::from_iter(empty.chain(unmounted).take(MAX_NAMED));
    if clauses.len() < MAX_NAMED { clauses } else { Vec::new() }
}

/// Returns the first IP address in a text that a container cannot bind.
fn unbindable_address(container: Observed<'_>, text: &str) -> Option<Ipv4Addr> {
    let addresses = possible_addresses(text).filter(|address| container.pod.status.pod_ip != address.host);
    let mut addresses = addresses.filter_map(|address| address.host.parse::<Ipv4Addr>().ok());
    addresses.find(|address| !address.is_unspecified() && !address.is_loopback())
}
