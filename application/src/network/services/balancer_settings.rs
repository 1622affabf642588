//! The ConfigMap that configures the built-in load balancer.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use steersman_domain::network_policy::{AddressSet, parse_cidr};
use steersman_domain::{ConfigMap, Object};

/// The ConfigMap's namespace and name.
pub(crate) const BALANCER_SETTINGS: (&str, &str) = ("kube-system", "steersman-load-balancer");

#[derive(Debug)]
pub(crate) struct BalancerSettings {
    pub(crate) is_enabled: bool,
    /// The LAN addresses that Services can get.
    pub(crate) pool: AddressSet,
    /// Whether a Service gets a pool address without requesting one.
    pub(crate) auto_assign: bool,
    /// The pool address that is reserved for Ingresses.
    pub(crate) ingress_address: Option<Ipv4Addr>,
    /// Describes the first entry that has no effect.
    pub(crate) problem: Option<String>,
}

impl BalancerSettings {
    pub(crate) fn of(map: Option<&ConfigMap>) -> Self {
        let mut settings = BalancerSettings {
            is_enabled: true,
            pool: AddressSet::default(),
            auto_assign: true,
            ingress_address: None,
            problem: None,
        };
        for (key, value) in map.into_iter().flat_map(|map| map.data.iter()) {
            let problem = settings.set(key, value.trim()).err();
            settings.problem = settings.problem.take().or(problem);
        }
        if let Some(address) = settings.ingress_address.take_if(|address| !settings.pool.contains(*address)) {
            settings.problem.get_or_insert(format!("ingressAddress {address} is not in the pool: add it to addresses"));
        }
        settings
    }

    pub(crate) fn has_pool(&self) -> bool {
        self.is_enabled && self.pool.ranges().next().is_some()
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        match key {
            "enabled" => self.is_enabled = boolean(key, value)?,
            "autoAssign" => self.auto_assign = boolean(key, value)?,
            "ingressAddress" => self.ingress_address = Some(ingress_address(value)?),
            "addresses" => return self.set_pool(value),
            _ => {
                return Err(format!(
                    "the key {key:.64} has no effect: the settings are addresses, autoAssign, enabled and ingressAddress"
                ));
            }
        }
        Ok(())
    }

    /// Keeps the valid entries, even if it returns an error.
    fn set_pool(&mut self, list: &str) -> Result<(), String> {
        // A leading dash is left over from a YAML list, such as the one in MetalLB's IPAddressPool.
        let entries = list.split([',', '\n']).map(|entry| entry.trim().trim_start_matches("- "));
        let mut entries = entries.filter(|entry| !entry.is_empty());
        self.pool = entries.clone().filter_map(parse_range).collect();
        let Some(invalid) = entries.find(|entry| parse_range(entry).is_none()) else { return Ok(()) };
        Err(format!(
            "the entry \"{invalid:.64}\" in addresses is ignored: use IPv4 LAN addresses, such as 192.168.1.240, \
             192.168.1.240-192.168.1.250 or 192.168.1.240/28"
        ))
    }
}

fn ingress_address(value: &str) -> Result<Ipv4Addr, String> {
    value.parse().map_err(|_| format!("ingressAddress must be an IPv4 address, but is \"{value:.64}\""))
}

/// Returns a warning if an object is the load balancer's ConfigMap, and one of its entries has no effect.
pub fn balancer_settings_problem(object: &Object) -> Option<String> {
    let Object::ConfigMap(map) = object else { return None };
    if (map.metadata.namespace.as_str(), map.metadata.name.as_str()) != BALANCER_SETTINGS {
        return None;
    }
    BalancerSettings::of(Some(map)).problem
}

fn boolean(key: &str, value: &str) -> Result<bool, String> {
    value.parse().map_err(|_| format!("{key} is \"{value:.64}\", but must be \"true\" or \"false\": using \"true\""))
}

fn parse_range(entry: &str) -> Option<RangeInclusive<Ipv4Addr>> {
    let range = match entry.split_once('-') {
        Some((first, last)) => first.trim().parse().ok()?..=last.trim().parse().ok()?,
        None if entry.contains('/') => parse_cidr(entry)?,
        None => entry.parse().map(|address| address..=address).ok()?,
    };
    let first = range.start();
    let last = range.end();
    // No LAN spans two /8 networks, so such a range is a typo. It could also enclose the special ranges.
    let is_lan = first.octets()[0] == last.octets()[0] && (1..224).contains(&first.octets()[0]);
    if is_lan && first <= last && !first.is_loopback() && !first.is_link_local() { Some(range) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn settings(addresses: &str) -> BalancerSettings {
        BalancerSettings::of(Some(&serde_json::from_value(json!({"data": {"addresses": addresses}})).unwrap()))
    }

    #[test]
    fn a_pool_has_addresses_ranges_and_cidrs() {
        let settings = settings("192.0.2.1, 192.0.2.10 - 192.0.2.12,\r\n- 192.0.2.64/30\n");
        let ranges = settings.pool.ranges().map(|range| format!("{range:?}"));
        assert_eq!(
            Vec::from_iter(ranges),
            ["192.0.2.1..=192.0.2.1", "192.0.2.10..=192.0.2.12", "192.0.2.64..=192.0.2.67"]
        );
        assert_eq!(settings.problem, None);
    }

    #[test]
    fn an_invalid_entry_is_reported_and_the_others_still_count() {
        for entry in ["192.0.2.10-20", "192.0.2.9-192.0.2.8", "0.0.0.0/0", "127.64.0.1", "224.0.0.1", "2001:db8::/64"] {
            let settings = settings(&format!("{entry},192.0.2.1"));
            assert_eq!(settings.pool.ranges().count(), 1, "{entry}");
            assert!(settings.problem.unwrap().contains(entry), "{entry}");
        }
    }
}
