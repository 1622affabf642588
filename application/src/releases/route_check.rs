//! The response to the dry run of a release's routes.

use serde::{Deserialize, Serialize};
use steersman_domain::Str;

/// The preflight results for a release's Ingresses and routes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RouteCheck {
    /// The reason why the release would be refused, unless it skips the site checks.
    pub objection: Option<String>,
    /// The sites that the release would stop serving. It is refused if one of them has visitors.
    pub dropped_sites: Vec<DroppedSite>,
}

/// A hostname and a path that a release would stop serving.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DroppedSite {
    /// Its URL.
    pub url: String,
    /// The hostname in the URL.
    pub host: Str,
    /// The hostname as the rule has it, which may be a wildcard or empty.
    pub rule_host: Str,
    /// The name of the Ingress that serves it now.
    pub ingress: Str,
    /// Its Service, as `NAMESPACE/NAME`.
    pub service: String,
}
