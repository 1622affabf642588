//! GPUs in thousandths, so that whole devices and shares add up in reports.

use steersman_application::scheduling::{GPU, GPU_MILLI};
use steersman_core::domain::Resources;

/// One device in thousandths.
pub(crate) const MILLI_PER_GPU: i64 = 1000;

fn amount(resources: &Resources, name: &str) -> i64 {
    resources.extended.get(name).copied().unwrap_or(0)
}

/// Returns the total GPU request in thousandths.
fn total(resources: &Resources) -> i64 {
    amount(resources, GPU).saturating_mul(MILLI_PER_GPU).saturating_add(amount(resources, GPU_MILLI))
}

/// Converts the GPUs in a pod's request to thousandths.
pub(crate) fn request_in_milli(mut resources: Resources) -> Resources {
    let gpus = total(&resources);
    resources.extended.remove(GPU_MILLI);
    if gpus > 0 {
        resources.extended.insert(GPU, gpus);
    }
    resources
}

/// Converts the GPUs in a node's capacity to thousandths.
pub(crate) fn capacity_in_milli(mut resources: Resources) -> Resources {
    resources.extended.remove(GPU_MILLI);
    request_in_milli(resources)
}

/// Adds GPU fractions to the capacity of a node with GPUs.
pub(crate) fn with_fractions(mut resources: Resources) -> Resources {
    let gpus = amount(&resources, GPU);
    if gpus > 0 {
        resources.extended.insert(GPU_MILLI, gpus.saturating_mul(MILLI_PER_GPU));
    }
    resources
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gpus_are_counted_in_thousandths() {
        let of = |list: &[(&'static str, i64)]| Resources {
            extended: list.iter().map(|(name, amount)| (*name, *amount)).collect(),
            ..Resources::default()
        };
        assert_eq!(request_in_milli(of(&[(GPU, 2), (GPU_MILLI, 300)])), of(&[(GPU, 2300)]));
        assert_eq!(request_in_milli(of(&[("a/b", 2)])), of(&[("a/b", 2)]));
        assert_eq!(capacity_in_milli(with_fractions(of(&[(GPU, 2)]))), of(&[(GPU, 2000)]));
    }
}
