//! The ConfigMap that records when a node joined, and whether its certificates are revoked.

use steersman_domain::ConfigMap;

/// The key whose value is `true` from a node's revocation until a machine joins under its name again.
pub const REVOKED: &str = "revoked";

/// Returns whether a node's registration says that it is revoked.
pub fn is_revoked(registration: &ConfigMap) -> bool {
    registration.data.get(REVOKED).is_some_and(|value| value == "true")
}
