//! DNS configuration and host name of a pod's containers. Pure: derived from the pod and the
//! address of the cluster DNS. Source: Kubernetes "DNS for Services and Pods" and
//! `pkg/kubelet/network/dns`.

use steersman_domain::ports::{DnsSettings, HostDnsSettings, Resolver};
use steersman_domain::{CLUSTER_DOMAIN, MAX_HOST_NAME_BYTES, Pod, Str, compose};

/// Returns whether the pod uses the cluster DNS.
pub fn uses_cluster_dns(pod: &Pod) -> bool {
    !matches!(pod.spec.dns_policy.as_str(), "Default" | "None")
}

/// Returns whether a pod in containers uses the cluster DNS. On the host's network, it must say so.
pub fn containers_use_cluster_dns(pod: &Pod) -> bool {
    uses_cluster_dns(pod) && (!pod.spec.host_network() || pod.spec.dns_policy == "ClusterFirstWithHostNet")
}

/// Returns the resolver configuration of a pod. `dns`: address of the cluster DNS, if there is one.
pub fn dns_settings(pod: &Pod, dns: Option<&str>) -> DnsSettings {
    let namespace = &pod.metadata.namespace;
    let (first, host) = match dns.filter(|_| uses_cluster_dns(pod)) {
        Some(address) => {
            let searches =
                [format!("{namespace}.svc.{CLUSTER_DOMAIN}"), format!("svc.{CLUSTER_DOMAIN}"), CLUSTER_DOMAIN.into()];
            let first = Resolver {
                nameservers: vec![address.into()],
                searches: searches.map(Str::from).into(),
                // Service names have up to four dots and must still be tried with the search
                // domains.
                options: vec!["ndots:5".into()],
            };
            (first, HostDnsSettings::Searches)
        }
        None if pod.spec.dns_policy == "None" => (Resolver::default(), HostDnsSettings::Nothing),
        None => (Resolver::default(), HostDnsSettings::All),
    };
    DnsSettings {
        first,
        host,
        last: pod_resolver(pod),
        full_name: full_name(pod).unwrap_or_default().into(),
        hosts: hosts(pod),
    }
}

fn full_name(pod: &Pod) -> Option<String> {
    match pod.metadata.annotations.get(compose::DOMAIN_NAME) {
        Some(domain) if compose::is_host_name(domain) => Some(format!("{}.{domain}", pod.hostname())),
        Some(_) | None => pod.full_name(),
    }
}

/// Returns the entries of `/etc/hosts`. The pod's own aliases have an empty address, which the runtime fills in. A
/// program can then listen on them, which it could not at the address that the DNS has for them.
fn hosts(pod: &Pod) -> Vec<(Str, Vec<Str>)> {
    let mut hosts: Vec<_> = pod.spec.host_aliases.iter().map(|a| (a.ip.clone(), a.hostnames.clone())).collect();
    for (name, address) in
        compose::items(&pod.metadata, compose::EXTRA_HOSTS).into_iter().filter_map(compose::extra_host)
    {
        hosts.push((address.to_string().into(), vec![name.into()]));
    }
    let aliases = compose::items(&pod.metadata, compose::ALIASES);
    if !aliases.is_empty() {
        hosts.push((Str::default(), aliases.into_iter().map(Str::from).collect()));
    }
    hosts
}

/// Returns the resolver configuration from the pod's `dnsConfig`.
fn pod_resolver(pod: &Pod) -> Resolver {
    let Some(config) = &pod.spec.dns_config else { return Resolver::default() };
    let options = config.options.iter().map(|option| match &option.value {
        Some(value) if !value.is_empty() => format!("{}:{value}", option.name).into(),
        Some(_) | None => option.name.clone(),
    });
    Resolver { nameservers: config.nameservers.clone(), searches: config.searches.clone(), options: options.collect() }
}

/// Returns the host name that containers see.
///
/// # Errors
/// If the pod sets `setHostnameAsFQDN` and its FQDN is too long.
pub fn host_name(pod: &Pod) -> Result<Str, String> {
    let fqdn = pod.full_name().filter(|_| pod.spec.set_hostname_as_fqdn == Some(true));
    match fqdn {
        Some(name) if name.len() > MAX_HOST_NAME_BYTES => Err(format!(
            "the FQDN {name:?} has {} characters, but host names are limited to {MAX_HOST_NAME_BYTES}: shorten hostname, \
                subdomain or namespace, or omit setHostnameAsFQDN",
            name.len()
        )),
        Some(name) => Ok(name.into()),
        None => Ok(pod.hostname()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pod(spec: Value) -> Pod {
        serde_json::from_value(json!({"metadata": {"name": "db-0", "namespace": "data"}, "spec": spec})).expect("a pod")
    }

    /// Formats nameservers, search domains and options.
    fn render(resolver: &Resolver) -> String {
        let parts = [&resolver.nameservers, &resolver.searches, &resolver.options];
        parts.map(|part| part.iter().map(Str::as_str).collect::<Vec<_>>().join(",")).join(" ")
    }

    #[test]
    fn dns_policy_selects_the_resolvers() {
        let cluster = "127.64.0.10 data.svc.cluster.local,svc.cluster.local,cluster.local ndots:5";
        let config = json!({"nameservers": ["1.1.1.1"], "searches": ["corp"], "options": [{"name": "ndots", "value": "2"}, {"name": "edns0"}]});
        let table = [
            (json!({}), Some("127.64.0.10"), cluster, HostDnsSettings::Searches, "  "),
            (
                json!({"dnsPolicy": "ClusterFirst", "dnsConfig": config}),
                Some("127.64.0.10"),
                cluster,
                HostDnsSettings::Searches,
                "1.1.1.1 corp ndots:2,edns0",
            ),
            (json!({"dnsPolicy": "ClusterFirst"}), None, "  ", HostDnsSettings::All, "  "),
            (json!({"dnsPolicy": "Default"}), Some("127.64.0.10"), "  ", HostDnsSettings::All, "  "),
            (
                json!({"dnsPolicy": "None", "dnsConfig": config}),
                Some("127.64.0.10"),
                "  ",
                HostDnsSettings::Nothing,
                "1.1.1.1 corp ndots:2,edns0",
            ),
        ];
        for (spec, dns, first, host, last) in table {
            let made = dns_settings(&pod(spec.clone()), dns);
            assert_eq!(
                (render(&made.first).as_str(), made.host, render(&made.last).as_str()),
                (first, host, last),
                "{spec}"
            );
        }
    }

    #[test]
    fn a_valid_override_replaces_the_host_name_and_the_fqdn() {
        let overridden = pod(json!({"hostname": "a", "subdomain": "db", "hostnameOverride": "b.example"}));
        assert_eq!(host_name(&overridden), Ok("b.example".into()));
        assert_eq!(dns_settings(&overridden, None).full_name, "");
        assert_eq!(host_name(&pod(json!({"hostnameOverride": "two words"}))), Ok("db-0".into()));
    }

    #[test]
    fn pod_has_an_fqdn_under_its_service() {
        let plain = pod(json!({"hostname": "a"}));
        assert_eq!((dns_settings(&plain, None).full_name.as_str(), host_name(&plain)), ("", Ok("a".into())));
        let named = pod(json!({"subdomain": "db"}));
        assert_eq!(dns_settings(&named, None).full_name, "db-0.db.data.svc.cluster.local");
        assert_eq!(host_name(&named), Ok("db-0".into()));
        let fqdn = pod(json!({"subdomain": "db", "setHostnameAsFQDN": true}));
        assert_eq!(host_name(&fqdn), Ok("db-0.db.data.svc.cluster.local".into()));
        let long = pod(json!({"subdomain": "a-rather-long-name-of-a-service-indeed", "setHostnameAsFQDN": true}));
        let error = host_name(&long).expect_err("too long");
        assert!(error.contains("limited to 64") && error.contains("omit setHostnameAsFQDN"), "{error}");
    }
}
