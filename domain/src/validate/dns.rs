//! Validation of a pod's DNS settings.

use super::path::{Errors, Path};
use crate::{MAX_HOST_NAME_BYTES, PodSpec, names};
use std::net::IpAddr;

/// Maximum DNS servers of a resolver, as in Kubernetes.
const MAX_NAMESERVERS: usize = 3;
const MAX_SEARCHES: usize = 32;
const MAX_SEARCH_CHARS: usize = 2048;
const POLICIES: &[&str] = &["ClusterFirst", "ClusterFirstWithHostNet", "Default", "None"];

pub(super) fn check(spec: &PodSpec, path: &Path<'_>, errors: &mut Errors) {
    if !spec.subdomain.is_empty() {
        errors.check_name(&path.field("subdomain"), &spec.subdomain, names::label(&spec.subdomain));
    }
    if errors.is_since(35) {
        errors.ratcheting(|errors| hostname_override(spec, &path.field("hostnameOverride"), errors));
    }
    if !spec.dns_policy.is_empty() {
        errors.one_of(&path.field("dnsPolicy"), &spec.dns_policy, POLICIES);
    }
    for (at, alias) in spec.host_aliases.iter().enumerate() {
        let path = path.field("hostAliases");
        let path = path.index(at);
        address(&path.field("ip"), &alias.ip, errors);
        for (at, name) in alias.hostnames.iter().enumerate() {
            errors.check_name(&path.field("hostnames").index(at), name, names::subdomain(name));
        }
    }
    let path = path.field("dnsConfig");
    let Some(config) = &spec.dns_config else {
        if spec.dns_policy == "None" {
            errors.required(&path, "must provide `dnsConfig` when `dnsPolicy` is None");
        }
        return;
    };
    let servers = path.field("nameservers");
    if config.nameservers.is_empty() && spec.dns_policy == "None" {
        errors.required(&servers, "must provide at least one DNS nameserver when `dnsPolicy` is None");
    }
    if config.nameservers.len() > MAX_NAMESERVERS {
        errors.invalid(&servers, &config.nameservers, format!("must not have more than {MAX_NAMESERVERS} nameservers"));
    }
    for (at, server) in config.nameservers.iter().enumerate() {
        address(&servers.index(at), server, errors);
    }
    let searches = path.field("searches");
    let chars = config.searches.iter().map(|s| s.len() + 1).sum::<usize>().saturating_sub(1);
    if config.searches.len() > MAX_SEARCHES || chars > MAX_SEARCH_CHARS {
        let max = format!(
            "must not have more than {MAX_SEARCHES} search paths, or more than {MAX_SEARCH_CHARS} characters \
                 in total"
        );
        errors.invalid(&searches, &config.searches, max);
    }
    for (at, search) in config.searches.iter().enumerate() {
        let name = search.strip_suffix('.').unwrap_or(search);
        // A single dot stands for the root domain.
        if search != "." {
            errors.check_name(&searches.index(at), search, search_domain(name));
        }
    }
    for (at, option) in config.options.iter().enumerate() {
        let options = path.field("options");
        if option.name.is_empty() {
            errors.required(&options.index(at), "must not be empty");
        }
        // All options share one line in `resolv.conf`, so white space would split an option in two.
        let written = option.name.chars().chain(option.value.iter().flat_map(|v| v.chars()));
        if written.clone().any(char::is_whitespace) {
            errors.invalid(&options.index(at), &option.name, "must not contain white space");
        }
    }
}

fn hostname_override(spec: &PodSpec, path: &Path<'_>, errors: &mut Errors) {
    let Some(name) = spec.hostname_override.get() else { return };
    if spec.set_hostname_as_fqdn == Some(true) {
        errors.forbidden(path, "may not be specified when setHostnameAsFQDN is true");
    }
    if spec.host_network() {
        errors.forbidden(path, "may not be specified when hostNetwork is true");
    }
    if name.len() > MAX_HOST_NAME_BYTES {
        errors.too_long(path, MAX_HOST_NAME_BYTES);
    }
    errors.check_name(path, name, names::subdomain(name));
}

/// Checks a search domain. It is a subdomain whose labels may contain underscores but not end with one, as in
/// `_sip._tcp`.
fn search_domain(name: &str) -> names::CheckResult {
    let plain = |label: &str| label.strip_prefix('_').unwrap_or(label).replace('_', "-");
    names::subdomain(&name.split('.').map(plain).collect::<Vec<_>>().join("."))
}

fn address(path: &Path<'_>, text: &str, errors: &mut Errors) {
    if text.parse::<IpAddr>().is_err() {
        errors.invalid(path, text, "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_domains_may_have_underscores() {
        assert_eq!(search_domain("_sip._tcp.abc_d.example.com"), Ok(()));
        for name in ["_", "__a", "a_.com", "_-a", "a b", "a..b"] {
            assert!(search_domain(name).is_err(), "{name}");
        }
    }
}
