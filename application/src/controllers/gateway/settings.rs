//! Compiles the ConfigMap with the settings of all gateways. Its keys are those of ingress-nginx.
//!
//! The result is an entry without rules, so every host gets the settings in the same way as it gets routes.

use super::annotations::{flag, list};
use super::certificates::Loaded;
use super::view::View;
use crate::gateway::{
    AddressRanges, ClusterSettings, ENTRY_NAMESPACE, Entry, HostCertificate, Options, Problem, SETTINGS, parse_range,
};
use std::sync::Arc;
use steersman_domain::{ConfigMap, Str};

/// The key that names the Secret with the default certificate.
pub(super) const DEFAULT_CERTIFICATE: &str = "default-ssl-certificate";
/// The key with the addresses of the trusted proxies.
const TRUSTED_PROXIES: &str = "proxy-real-ip-cidr";
/// The ranges of trusted proxies. Each request is compared with all of them.
const MAX_TRUSTED_RANGES: usize = 2000;
/// The ignored keys that are reported, each by an Event.
const MAX_PROBLEMS: usize = 100;
/// The length of the name of a header.
const MAX_NAME_BYTES: usize = 256;

/// The reason why a key has no effect.
#[derive(Debug, thiserror::Error)]
enum Ignored {
    #[error("Steersman does not support it")]
    Unknown,
    #[error("its value must be {0}")]
    Invalid(&'static str),
    #[error("{0:?} is not an IP address or CIDR range, so no proxy is trusted")]
    InvalidRange(String),
    #[error("it has more than {MAX_TRUSTED_RANGES} ranges, so no proxy is trusted")]
    TooManyRanges,
    #[error("no proxy is trusted: list the addresses of your proxies in the key {TRUSTED_PROXIES}")]
    NoProxies,
    #[error("it needs use-forwarded-headers or use-proxy-protocol")]
    UnusedProxies,
    #[error("it needs use-forwarded-headers")]
    UnusedHeader,
    #[error("the certificate is too large (about 1 MiB): remove anything that is not part of its chain")]
    TooLarge,
}

impl Ignored {
    fn problem(&self, key: &str) -> Problem {
        Problem::new("SettingIgnored", format!("the key {key} is ignored: {self}"))
    }
}

pub(super) fn reconcile(view: &mut View<'_>) {
    let Some(config_map) = view.get::<ConfigMap>(ENTRY_NAMESPACE, SETTINGS) else {
        view.withdraw();
        return;
    };
    let mut entry = Entry { source: view.source.clone(), ..Entry::default() };
    let mut settings = ClusterSettings::default();
    for (key, value) in config_map.data.iter() {
        if let Err(ignored) = set(&mut settings, key, value.trim())
            && entry.problems.len() < MAX_PROBLEMS
        {
            entry.problems.push(ignored.problem(key));
        }
    }
    entry.problems.extend(keys_without_effect(&settings));

    let Loaded { pair, problem, .. } = view.default_certificate().unwrap_or_default();
    if let Some(message) = problem {
        entry.problems.push(Problem::new("InvalidCertificate", message));
    }
    if pair.is_some() {
        entry.certificates.push(HostCertificate { hosts: vec![Str::default()], pair, is_declared: false });
    }
    let options = Options { cluster: Some(Arc::new(settings)), ..Options::default() };
    if !entry.has_room_for(&options) {
        entry.certificates.clear();
        entry.problems.push(Ignored::TooLarge.problem(DEFAULT_CERTIFICATE));
    }
    view.publish_with(&entry, &options, &[]);
}

impl View<'_> {
    /// Loads the default certificate, if the settings name one.
    pub(super) fn default_certificate(&mut self) -> Option<Loaded> {
        let config_map = self.get::<ConfigMap>(ENTRY_NAMESPACE, SETTINGS)?;
        let (namespace, name) = secret_name(config_map.data.get(DEFAULT_CERTIFICATE)?.trim()).ok()?;
        Some(self.load_certificate(namespace, name))
    }
}

fn set(settings: &mut ClusterSettings, key: &str, value: &str) -> Result<(), Ignored> {
    match key {
        TRUSTED_PROXIES => settings.trusted_proxies = ranges(value)?,
        "use-forwarded-headers" => settings.uses_forwarded_headers = switch(value)?,
        "use-proxy-protocol" => settings.uses_proxy_protocol = switch(value)?,
        "forwarded-for-header" => settings.forwarded_for_header = header_name(value)?,
        "compute-full-forwarded-for" => settings.sends_all_addresses = switch(value)?,
        "enable-underscores-in-headers" => settings.drops_underscores = !switch(value)?,
        "limit-req-status-code" => settings.rate_status = error_status(value)?,
        "limit-conn-status-code" => settings.in_flight_status = error_status(value)?,
        DEFAULT_CERTIFICATE => _ = secret_name(value)?,
        _ => return Err(Ignored::Unknown),
    }
    Ok(())
}

/// Returns a problem for each valid key that has no effect without another one.
fn keys_without_effect(settings: &ClusterSettings) -> Vec<Problem> {
    let has_proxies = !settings.trusted_proxies.0.is_empty();
    let uses_headers = settings.uses_forwarded_headers;
    let has_own_header = settings.forwarded_for_header != ClusterSettings::default().forwarded_for_header;
    let mut problems = Vec::new();
    for (key, is_ignored, reason) in [
        ("use-forwarded-headers", uses_headers && !has_proxies, Ignored::NoProxies),
        ("use-proxy-protocol", settings.uses_proxy_protocol && !has_proxies, Ignored::NoProxies),
        (TRUSTED_PROXIES, has_proxies && !uses_headers && !settings.uses_proxy_protocol, Ignored::UnusedProxies),
        ("forwarded-for-header", has_own_header && !uses_headers, Ignored::UnusedHeader),
        ("compute-full-forwarded-for", settings.sends_all_addresses && !uses_headers, Ignored::UnusedHeader),
    ] {
        if is_ignored {
            problems.push(reason.problem(key));
        }
    }
    problems
}

fn switch(text: &str) -> Result<bool, Ignored> {
    flag(text).ok_or(Ignored::Invalid("true or false"))
}

fn error_status(text: &str) -> Result<u16, Ignored> {
    let status = text.parse::<u16>().ok().filter(|status| (400..600).contains(status));
    status.ok_or(Ignored::Invalid("a status from 400 to 599"))
}

fn header_name(text: &str) -> Result<Str, Ignored> {
    let is_valid = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_');
    if !is_valid || text.is_empty() || text.len() > MAX_NAME_BYTES {
        return Err(Ignored::Invalid("a header name"));
    }
    Ok(text.to_ascii_lowercase().into())
}

/// Splits the form `NAMESPACE/NAME`.
fn secret_name(text: &str) -> Result<(&str, &str), Ignored> {
    match text.split_once('/') {
        Some((namespace, name)) if !name.is_empty() && text.len() <= 2 * MAX_NAME_BYTES => Ok((namespace, name)),
        _ => Err(Ignored::Invalid("the NAMESPACE/NAME of a Secret")),
    }
}

/// Parses a list of ranges. The list of a CDN is often pasted with one range on each line.
fn ranges(text: &str) -> Result<AddressRanges, Ignored> {
    let mut ranges = Vec::new();
    for item in text.split_whitespace().flat_map(list) {
        if ranges.len() == MAX_TRUSTED_RANGES {
            return Err(Ignored::TooManyRanges);
        }
        ranges.push(parse_range(item).ok_or_else(|| Ignored::InvalidRange(format!("{item:.60}")))?);
    }
    Ok(AddressRanges(ranges))
}
