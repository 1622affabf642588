//! Limits of a rollout: the maximum number of pods and the minimum number of available ones.

use steersman_domain::{Deployment, IntOrString, Str};

/// Default for both limits.
const DEFAULT_BOUND: IntOrString = IntOrString::Text(Str::new_static("25%"));

/// Returns whether the strategy is `RollingUpdate`.
pub(crate) fn is_rolling(deployment: &Deployment) -> bool {
    deployment.spec.strategy.kind != "Recreate"
}

/// Returns surge (rounded up) and unavailability (rounded down). If both are 0, one pod may be
/// unavailable, because otherwise no rollout could start.
fn fenceposts(deployment: &Deployment) -> (i32, i32) {
    let replicas = deployment.replicas();
    let rolling = deployment.spec.strategy.rolling_update.as_ref();
    let bound = |value: Option<&IntOrString>, up: bool| {
        value.unwrap_or(&DEFAULT_BOUND).scaled(replicas, up).unwrap_or(0).max(0)
    };
    let surge = bound(rolling.and_then(|r| r.max_surge.as_ref()), true);
    let unavailable = bound(rolling.and_then(|r| r.max_unavailable.as_ref()), false);
    (surge, if surge == 0 && unavailable == 0 { 1 } else { unavailable })
}

/// Returns how many pods may exist above the desired number.
pub(crate) fn max_surge(deployment: &Deployment) -> i32 {
    if is_rolling(deployment) { fenceposts(deployment).0 } else { 0 }
}

/// Returns how many of the desired pods may be unavailable.
pub(crate) fn max_unavailable(deployment: &Deployment) -> i32 {
    let replicas = deployment.replicas();
    if !is_rolling(deployment) || replicas == 0 { 0 } else { fenceposts(deployment).1.min(replicas) }
}

/// Returns the maximum number of pods.
pub(crate) fn max_total(deployment: &Deployment) -> i32 {
    deployment.replicas().saturating_add(max_surge(deployment))
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::RollingUpdateDeployment;

    #[test]
    fn bounds_round_and_never_block() {
        let text = |t: &str| Some(IntOrString::Text(t.into()));
        for (replicas, surge, unavailable, expected) in [
            (4, None, None, (1, 1)),
            (3, None, None, (1, 0)),
            (1, text("0%"), text("25%"), (0, 1)),
            (10, Some(IntOrString::Int(3)), text("200%"), (3, 10)),
            (0, None, None, (0, 0)),
        ] {
            let mut deployment = Deployment::default();
            deployment.spec.replicas = Some(replicas);
            deployment.spec.strategy.rolling_update = Some(RollingUpdateDeployment {
                max_surge: surge,
                max_unavailable: unavailable,
                ..RollingUpdateDeployment::default()
            });
            assert_eq!((max_surge(&deployment), max_unavailable(&deployment)), expected, "{replicas}");
            deployment.spec.strategy.kind = "Recreate".into();
            assert_eq!((max_surge(&deployment), max_unavailable(&deployment)), (0, 0));
        }
    }
}
