//! Chooses the devices for the request of a container. Pure.

use super::inventory::Offer;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use steersman_domain::Str;

/// A whole device. Shares are fractions of it, so that resources with different counts can offer the same device.
const WHOLE: i64 = 1_000_000;

/// The part of a device that a container has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::process) struct Share {
    pub(in crate::process) resource: Str,
    pub(in crate::process) device: String,
    millionths: i64,
}

impl Share {
    /// Returns the ID by which a device plugin knows the device.
    pub(in crate::process) fn plugin_id(&self) -> Option<&str> {
        self.device.strip_prefix(self.resource.as_str())?.strip_prefix('#')
    }
}

/// Returns the shares for an amount of a resource, or `None` if too little is free beside those that are `taken`.
///
/// An amount up to the count of a device lies on one device. That is the one that the container had `before`, or else
/// the fullest where it fits, so that whole devices stay free as the scheduler expects.
pub(in crate::process) fn choose(
    offers: &[Offer],
    resource: &str,
    amount: i64,
    taken: &[Share],
    before: &[Share],
) -> Option<Vec<Share>> {
    let taken = loads(taken);
    let before = loads(before);
    let load = |offer: &Offer| taken.get(offer.device.as_str()).copied().unwrap_or(0);
    let fits = |offer: &Offer, amount: i64| load(offer) + part(offer, amount) <= WHOLE;
    // Without the full devices, the search below usually ends at the first candidate. A plugin can offer 100,000.
    let mut candidates: Vec<&Offer> =
        offers.iter().filter(|offer| offer.resource == resource && fits(offer, 1)).collect();
    // The sort is stable, so equal devices are used in the order of the settings.
    candidates.sort_by_cached_key(|offer| (!before.contains_key(offer.device.as_str()), -load(offer)));
    let mut candidates = VecDeque::from(candidates);
    let mut shares = Vec::new();
    let mut left = amount;
    while left > 0 {
        let offer = candidates.remove(candidates.iter().position(|offer| fits(offer, left))?)?;
        shares.push(Share { resource: resource.into(), device: offer.device.clone(), millionths: part(offer, left) });
        left -= i64::from(offer.count);
    }
    Some(shares)
}

/// Returns the part of each device that some shares take.
fn loads(shares: &[Share]) -> BTreeMap<&str, i64> {
    let mut loads = BTreeMap::new();
    for share in shares {
        *loads.entry(share.device.as_str()).or_default() += share.millionths;
    }
    loads
}

/// Returns the part of a device that an amount takes.
fn part(offer: &Offer, amount: i64) -> i64 {
    let count = i64::from(offer.count);
    amount.min(count) * (WHOLE / count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::devices::Edits;

    /// Two GPUs, whole and in thousandths, and a device for three containers.
    fn offers() -> Vec<Offer> {
        let offer = |resource: &str, count, device: &str| Offer {
            resource: resource.into(),
            count,
            device: device.into(),
            edits: Edits::default(),
        };
        vec![
            offer("gpu", 1, "0"),
            offer("gpu", 1, "1"),
            offer("milli", 1000, "0"),
            offer("milli", 1000, "1"),
            offer("dri", 3, "d"),
        ]
    }

    /// Serves requests in turn, and returns the devices of each.
    fn serve(requests: &[(&str, i64)]) -> Vec<String> {
        let mut taken = Vec::new();
        let mut served = Vec::new();
        for (resource, amount) in requests {
            let shares = choose(&offers(), resource, *amount, &taken, &[]).unwrap_or_default();
            served.push(shares.iter().map(|share| share.device.as_str()).collect::<String>());
            taken.extend(shares);
        }
        served
    }

    #[test]
    fn no_device_is_given_beyond_its_count() {
        assert_eq!(serve(&[("gpu", 3), ("gpu", 2), ("gpu", 1), ("milli", 1)]), ["", "01", "", ""]);
        assert_eq!(serve(&[("dri", 1), ("dri", 2), ("dri", 1)]), ["d", "d", ""]);
    }

    #[test]
    fn a_share_lies_on_the_fullest_device_where_it_fits() {
        assert_eq!(serve(&[("milli", 600), ("milli", 400), ("gpu", 1)]), ["0", "0", "1"]);
        assert_eq!(serve(&[("milli", 600), ("milli", 700), ("milli", 500), ("milli", 300)]), ["0", "1", "", "1"]);
    }

    #[test]
    fn containers_get_distinct_devices_from_a_plugin_that_offers_80_000() {
        let offer =
            |id: u32| Offer { resource: "memory".into(), count: 1, device: id.to_string(), edits: Edits::default() };
        let offers: Vec<Offer> = (0..80_000).map(offer).collect();
        let first = choose(&offers, "memory", 8000, &[], &[]).unwrap();
        let second = choose(&offers, "memory", 8000, &first, &[]).unwrap();
        assert_eq!(loads(&[first, second].concat()).len(), 16_000);
    }

    #[test]
    fn a_restarted_container_keeps_its_device() {
        let first = choose(&offers(), "gpu", 1, &[], &[]).unwrap();
        let second = choose(&offers(), "gpu", 1, &first, &[]).unwrap();
        assert_eq!(choose(&offers(), "gpu", 1, &[], &second), Some(second));
    }
}
