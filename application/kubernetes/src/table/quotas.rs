//! Tables of quotas and limit ranges.

use super::fields::{Metadata, View};
use super::{AGE, NAME, Printer, column};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use steersman_domain::Str;
use steersman_domain::views::{Verbatim, decode};

#[derive(Default, Deserialize)]
#[serde(default)]
struct QuotaStatus {
    hard: BTreeMap<Str, Verbatim>,
    used: BTreeMap<Str, Verbatim>,
}

pub(super) const RESOURCE_QUOTA: Printer = Printer {
    columns: &[
        NAME,
        column("Request", "Used and maximum amount of each resource, except limits."),
        column("Limit", "Used and maximum sum of container limits."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, status, .. } = decode::<View<IgnoredAny, QuotaStatus>>(object);
        let (limits, others) = used(&status);
        vec![metadata.name(), others.into(), limits.into(), metadata.age(now)]
    },
};

pub(super) const LIMIT_RANGE: Printer = Printer {
    columns: &[NAME, column("Created At", "Creation time of the object.")],
    cells: |object, _| {
        let metadata = Metadata::of(object);
        vec![metadata.name(), metadata.creation_timestamp]
    },
};

/// Returns `limits.cpu: 1/2, limits.memory: 64Mi/1Gi`, and the same for all other resources.
fn used(status: &QuotaStatus) -> (String, String) {
    let mut limits = Vec::new();
    let mut others = Vec::new();
    for (name, hard) in &status.hard {
        let used = status.used.get(name).and_then(Verbatim::as_str).unwrap_or("0");
        let list = if name.starts_with("limits.") { &mut limits } else { &mut others };
        list.push(format!("{name}: {used}/{}", hard.as_str().unwrap_or("0")));
    }
    (limits.join(", "), others.join(", "))
}
