//! Chooses the devices for the request of a container. Pure.

use super::inventory::Offer;
use serde::{Deserialize, Serialize};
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
    let mut candidates: Vec<&Offer> = offers.iter().filter(|offer| offer.resource == resource).collect();
    // The sort is stable, so equal devices are used in the order of the settings.
    candidates.sort_by_cached_key(|offer| (load(offer, before) == 0, -load(offer, taken)));
    let mut shares = Vec::new();
    let mut left = amount;
    while left > 0 {
        let position = candidates.iter().position(|offer| load(offer, taken) + part(offer, left) <= WHOLE)?;
        let offer = candidates.remove(position);
        shares.push(Share { resource: resource.into(), device: offer.device.clone(), millionths: part(offer, left) });
        left -= i64::from(offer.count);
    }
    Some(shares)
}

fn load(offer: &Offer, shares: &[Share]) -> i64 {
    shares.iter().filter(|share| share.device == offer.device).map(|share| share.millionths).sum()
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
    fn a_restarted_container_keeps_its_device() {
        let first = choose(&offers(), "gpu", 1, &[], &[]).unwrap();
        let second = choose(&offers(), "gpu", 1, &first, &[]).unwrap();
        assert_eq!(choose(&offers(), "gpu", 1, &[], &second), Some(second));
    }
}
