//! Served kinds: names, scope, short names, subresources and selectable fields.

mod access;
mod core_group;
mod extensions;
mod infrastructure;
mod kind;
mod workloads;

use super::Gvk;
pub use kind::{Kind, Subresource};

/// In the order of discovery. A group's preferred version comes before its others.
const FAMILIES: [&[Kind]; 5] =
    [core_group::KINDS, workloads::KINDS, access::KINDS, infrastructure::KINDS, extensions::KINDS];

const COUNT: usize = {
    let mut count = 0;
    let mut family = 0;
    while family < FAMILIES.len() {
        count += FAMILIES[family].len();
        family += 1;
    }
    count
};

/// All kinds that the latest version of Kubernetes serves; see [`Kind::served_in`].
pub const KINDS: &[Kind] = &{
    let mut all = [kind::CORE; COUNT];
    let mut filled = 0;
    let mut family = 0;
    while family < FAMILIES.len() {
        let mut at = 0;
        while at < FAMILIES[family].len() {
            all[filled + at] = FAMILIES[family][at];
            at += 1;
        }
        filled += at;
        family += 1;
    }
    all
};

/// Returns the served kind with this name.
#[must_use]
pub fn kind_of(gvk: Gvk<'_>) -> Option<&'static Kind> {
    KINDS.iter().find(|k| k.kind == gvk.kind && k.group == gvk.group && k.version == gvk.version)
}

/// Returns the fields by which selectors choose objects of a [dynamic](Kind::is_dynamic) kind,
/// besides `metadata.name` and `metadata.namespace`.
#[must_use]
pub fn selectable_fields(gvk: Gvk<'_>) -> &'static [&'static str] {
    match (gvk.group, gvk.kind) {
        ("", "ReplicationController") => &["status.replicas"],
        ("certificates.k8s.io", "CertificateSigningRequest" | "ClusterTrustBundle") => &["spec.signerName"],
        ("certificates.k8s.io", "PodCertificateRequest") => &["spec.nodeName", "spec.podName", "spec.signerName"],
        ("resource.k8s.io", "ResourceSlice") => &["spec.driver", "spec.nodeName", "spec.pool.name"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::dynamic::builtin;

    #[test]
    fn every_built_in_dynamic_kind_is_served_under_its_stored_names() {
        for stored in builtin::ALL {
            let served = KINDS.iter().find(|kind| stored.group == kind.group && stored.kind == kind.kind);
            let names = served.map(|kind| (kind.plural, kind.namespaced));
            assert_eq!(names, Some((&*stored.plural, stored.namespaced)), "{}", stored.kind);
        }
    }
}
