//! The syntax of the `x-steersman` extension: a service's site and its scheduled commands.

use super::access::{self, InvalidAccess, Login};
use super::one_off::split_command;
use super::other_keys::EXTENSION;
use crate::load::scalars::{parse_bytes, parse_duration};
use crate::model::{Project, Protocol, Service};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use steersman_domain::cron::{Cron, time_zone};
use steersman_domain::names::subdomain;
use steersman_domain::views::ingress::is_check_path;

/// The most hostnames that one Let's Encrypt certificate can cover.
const MAX_HOSTS: usize = 100;
/// Every hostname gets a rule for every path, so this keeps an Ingress well below the gateway's size limit.
const MAX_PATHS: usize = 20;
/// Every rule stores its own copy of the allowlist.
const MAX_RANGES: usize = 100;
/// The keys that protect a site. Leaving one empty must not leave the site open.
const ACCESS_KEYS: [&str; 3] = ["username", "password", "allow_from"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a mapping such as {host: shop.localhost, port: 8000}")]
struct Written {
    #[serde(alias = "hosts")]
    host: Option<Texts>,
    port: Option<Scalar>,
    #[serde(alias = "paths")]
    path: Option<Texts>,
    redirect_from: Option<Texts>,
    timeout: Option<Scalar>,
    max_body_size: Option<Scalar>,
    check_path: Option<String>,
    username: Option<Scalar>,
    password: Option<Scalar>,
    allow_from: Option<Texts>,
    #[serde(default)]
    schedules: BTreeMap<String, WrittenSchedule>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a schedule such as {cron: \"0 3 * * *\", command: ./cleanup}")]
struct WrittenSchedule {
    cron: String,
    command: Texts,
    timezone: Option<String>,
    timeout: Option<Scalar>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string or a list of strings")]
enum Texts {
    One(String),
    Many(Vec<String>),
}

/// A number, which is a string if it has a unit or comes from a variable.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a whole number or a string")]
enum Scalar {
    Number(u64),
    Text(String),
}

impl Texts {
    fn into_list(self) -> Vec<String> {
        match self {
            Texts::One(text) => vec![text],
            Texts::Many(texts) => texts,
        }
    }
}

impl Scalar {
    fn into_text(self) -> String {
        match self {
            Scalar::Number(number) => number.to_string(),
            Scalar::Text(text) => text,
        }
    }
}

/// The reason why the extension cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum Invalid {
    #[error(transparent)]
    Form(#[from] serde_json::Error),
    #[error("{0:?} is not a valid host name")]
    Host(String),
    #[error("host is required")]
    NoHost,
    #[error("{key} must list between 1 and {limit} entries")]
    Count { key: &'static str, limit: usize },
    #[error("{0} is in both host and redirect_from, so it would redirect to itself")]
    RedirectLoop(String),
    #[error("port is not a number from 1 to 65535")]
    Port,
    #[error("port is required unless `ports` and `expose` list exactly one TCP port")]
    NoPort,
    #[error("check_path {0:?} is not a URL path such as /up")]
    CheckPath(String),
    #[error("path {0:?} is not a path prefix such as /api")]
    Path(String),
    #[error("timeout {0:?} is not a duration such as 90s or 5m")]
    Timeout(String),
    #[error("max_body_size {0:?} is not a size such as 512k or 20m")]
    BodySize(String),
    #[error(transparent)]
    Access(#[from] InvalidAccess),
    #[error("{0} has no value: set it, or remove the key")]
    Empty(&'static str),
    #[error("schedule {name} is invalid: {reason}")]
    Schedule { name: String, reason: String },
}

/// The checked content of the extension.
#[derive(Default)]
pub(super) struct Extension {
    pub(super) site: Option<Site>,
    pub(super) schedules: Vec<Schedule>,
}

/// The hostnames and paths that lead to a service.
pub(super) struct Site {
    /// At least one. Redirects lead to the first.
    pub(super) hosts: Vec<String>,
    /// The container port that speaks HTTP.
    pub(super) port: u16,
    /// The path prefixes, at least one.
    pub(super) paths: Vec<String>,
    pub(super) redirect_from: Vec<String>,
    pub(super) timeout_seconds: Option<u32>,
    pub(super) max_body_bytes: Option<u64>,
    /// The path that a release requests.
    pub(super) check_path: Option<String>,
    pub(super) login: Option<Login>,
    /// The client addresses and ranges that may visit. If it is empty, all may.
    pub(super) allow_from: Vec<String>,
}

/// A command that runs on a schedule, in a new container of the service.
pub(super) struct Schedule {
    pub(super) name: String,
    pub(super) cron: String,
    pub(super) timezone: Option<String>,
    pub(super) command: Vec<String>,
    /// The time after which a run is stopped.
    pub(super) timeout_seconds: Option<u32>,
}

impl Extension {
    /// Reads a service's extension. A service without one has no site and no schedules.
    pub(super) fn of(service: &Service) -> Result<Self, Invalid> {
        let Some(extension) = service.extensions.get(EXTENSION) else { return Ok(Self::default()) };
        let mut written = Written::deserialize(&extension.value)?;
        if let Some(key) = ACCESS_KEYS.into_iter().find(|key| extension.value.get(key).is_some_and(|it| it.is_null())) {
            return Err(Invalid::Empty(key));
        }
        let mut schedules = Vec::new();
        for (name, schedule) in std::mem::take(&mut written.schedules) {
            schedules.push(Schedule::new(&name, schedule).map_err(|reason| Invalid::Schedule { name, reason })?);
        }
        let keys = extension.value.as_object().map_or(0, serde_json::Map::len);
        let has_only_schedules = keys == 1 && extension.value.get("schedules").is_some();
        let site = if has_only_schedules { None } else { Some(Site::new(written, service)?) };
        Ok(Extension { site, schedules })
    }
}

impl Site {
    fn new(written: Written, service: &Service) -> Result<Self, Invalid> {
        let hosts = hostnames("host", written.host.ok_or(Invalid::NoHost)?)?;
        let redirect_from = written.redirect_from.map_or(Ok(Vec::new()), |hosts| hostnames("redirect_from", hosts))?;
        if let Some(host) = redirect_from.iter().find(|host| hosts.contains(host)) {
            return Err(Invalid::RedirectLoop(host.clone()));
        }
        let port = match written.port {
            Some(port) => port.into_text().parse().ok().filter(|port| *port > 0).ok_or(Invalid::Port)?,
            None => only_port(service).ok_or(Invalid::NoPort)?,
        };
        if let Some(path) = written.check_path.as_ref().filter(|path| !is_check_path(path)) {
            return Err(Invalid::CheckPath(path.clone()));
        }
        let allow_from = written.allow_from.map(|ranges| limited("allow_from", ranges, MAX_RANGES)).transpose()?;
        Ok(Site {
            login: Login::new(written.username.map(Scalar::into_text), written.password.map(Scalar::into_text))?,
            allow_from: access::ranges(&allow_from.unwrap_or_default())?,
            hosts,
            port,
            paths: written.path.map_or_else(|| Ok(vec!["/".to_owned()]), prefixes)?,
            redirect_from,
            timeout_seconds: written.timeout.map(seconds).transpose()?,
            max_body_bytes: written.max_body_size.map(bytes).transpose()?,
            check_path: written.check_path,
        })
    }

    /// Returns whether the service gets the requests that no longer prefix matches.
    pub(super) fn serves_root(&self) -> bool {
        self.paths.iter().any(|path| path == "/")
    }
}

impl Schedule {
    fn new(name: &str, written: WrittenSchedule) -> Result<Self, String> {
        Cron::parse(&written.cron).map_err(|error| error.to_string())?;
        if let Some(zone) = &written.timezone {
            time_zone(zone)?;
        }
        let command = match written.command {
            Texts::One(line) => split_command(&line).map_err(|error| error.to_string())?,
            Texts::Many(words) => words,
        };
        if command.is_empty() {
            return Err("its command is empty".to_owned());
        }
        let timeout_seconds = written.timeout.map(seconds).transpose().map_err(|error| error.to_string())?;
        Ok(Schedule { name: name.to_owned(), cron: written.cron, timezone: written.timezone, command, timeout_seconds })
    }
}

/// Returns the service whose Ingress holds the certificate for each hostname, so that services that split a hostname by
/// path do not each order one. The service that serves `/` comes first.
pub(super) fn certificate_holders(project: &Project) -> BTreeMap<String, &str> {
    let mut sites = Vec::new();
    for (key, service) in &project.services {
        sites.extend(Extension::of(service).unwrap_or_default().site.map(|site| (key.as_str(), site)));
    }
    sites.sort_by_key(|(_, site)| !site.serves_root());
    let mut holders = BTreeMap::new();
    for (key, site) in sites {
        for host in site.hosts {
            holders.entry(host).or_insert(key);
        }
    }
    holders
}

fn limited(key: &'static str, written: Texts, limit: usize) -> Result<Vec<String>, Invalid> {
    let list = written.into_list();
    if (1..=limit).contains(&list.len()) { Ok(list) } else { Err(Invalid::Count { key, limit }) }
}

fn hostnames(key: &'static str, written: Texts) -> Result<Vec<String>, Invalid> {
    let mut hosts = Vec::new();
    for name in limited(key, written, MAX_HOSTS)? {
        let host = name.to_ascii_lowercase();
        if subdomain(&host).is_err() || host.parse::<IpAddr>().is_ok() {
            return Err(Invalid::Host(name));
        }
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    Ok(hosts)
}

fn prefixes(written: Texts) -> Result<Vec<String>, Invalid> {
    let paths = limited("path", written, MAX_PATHS)?;
    match paths.iter().find(|path| !is_check_path(path) || path.contains(['?', '*'])) {
        Some(path) => Err(Invalid::Path(path.clone())),
        None => Ok(paths),
    }
}

/// Parses a duration, or a number of seconds.
fn seconds(written: Scalar) -> Result<u32, Invalid> {
    let text = written.into_text();
    let duration = text.parse().map(Duration::from_secs).ok().or_else(|| parse_duration(&text));
    let seconds = duration.and_then(|duration| u32::try_from(duration.as_millis().div_ceil(1000)).ok());
    seconds.filter(|seconds| *seconds > 0).ok_or(Invalid::Timeout(text))
}

fn bytes(written: Scalar) -> Result<u64, Invalid> {
    let text = written.into_text();
    parse_bytes(&text).ok_or(Invalid::BodySize(text))
}

fn only_port(service: &Service) -> Option<u16> {
    let published = service.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
    let mut ports: BTreeSet<u16> = published.map(|port| port.target).collect();
    ports.extend(service.expose.iter().filter_map(|port| port.trim_end_matches("/tcp").parse::<u16>().ok()));
    if ports.len() == 1 { ports.pop_first().filter(|port| *port > 0) } else { None }
}
