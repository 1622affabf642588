//! Fields that another server of the cluster does not know yet.
//!
//! During an update, a server of an earlier release drops such fields when a client writes the object through it. It
//! restores those in `spec`, but by their position, so an inserted volume would take the field of its neighbour. No
//! server therefore accepts a new field until all servers know it. New kinds need no such care: an earlier release
//! replicates their objects, and responds with 404.

use serde_json::Value;
use std::sync::{Mutex, PoisonError};
use steersman_domain::KubernetesVersion;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_kubernetes::{Gvk, remove_absent_fields};

/// Releases up to 0.1.2 report Kubernetes 1.34, and know the fields of 1.35.
const OLDEST_FIELD_TABLE: u16 = 35;

/// The latest version of Kubernetes whose fields all servers know.
#[derive(Debug, Default)]
pub(crate) struct CommonVersion(Mutex<KubernetesVersion>);

impl CommonVersion {
    /// Takes the minor version that each other server reports, or `None` for one that is silent.
    pub(crate) fn record(&self, minors: &[Option<u16>]) {
        let oldest = minors.iter().flatten().min().map_or(u16::MAX, |minor| OLDEST_FIELD_TABLE.max(*minor));
        let found = KubernetesVersion::all().find(|version| version.minor() >= oldest).unwrap_or_default();
        let mut common = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // A silent server may return with the release that it had.
        *common = if minors.contains(&None) { found.min(*common) } else { found };
    }

    /// Returns an error for each field of a written object that some server lacks, unless the `stored` one has it.
    pub(crate) fn check(&self, gvk: Gvk<'_>, written: &Value, stored: impl FnOnce() -> Value) -> Vec<FieldError> {
        let common = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if common == KubernetesVersion::LATEST {
            return Vec::new();
        }
        let mut added = remove_absent_fields(gvk, &mut written.clone(), common);
        if !added.is_empty() {
            let existing = remove_absent_fields(gvk, &mut stored(), common);
            added.retain(|problem| !existing.contains(problem));
        }
        let detail = "a server of this cluster runs an earlier release of steer, which would lose this field: \
                      update or remove that server first";
        added.into_iter().map(|problem| FieldError::new(FieldErrorKind::Forbidden, problem.path, detail)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const POD: Gvk<'static> = Gvk::new("", "v1", "Pod");

    fn pod() -> Value {
        json!({"spec": {"workloadRef": {"name": "a"}, "volumes": [{"name": "v", "emptyDir": {"mode": 448}}]}})
    }

    fn refused(common: &CommonVersion, stored: Value) -> Vec<String> {
        common.check(POD, &pod(), || stored).into_iter().map(|error| error.path).collect()
    }

    #[test]
    fn a_new_field_waits_for_the_last_server() {
        let common = CommonVersion::default();
        let latest = Some(KubernetesVersion::LATEST.minor());
        for (minors, is_refused) in [
            (vec![], false),
            (vec![latest, None], false),
            (vec![latest, Some(34)], true),
            (vec![latest, None], true),
            (vec![latest, Some(99)], false),
        ] {
            common.record(&minors);
            let expected = if is_refused { vec!["spec.volumes[0].emptyDir.mode"] } else { vec![] };
            assert_eq!(refused(&common, Value::Null), expected, "{minors:?}");
        }
    }

    #[test]
    fn an_object_that_has_a_new_field_can_be_written_after_a_rollback() {
        let common = CommonVersion::default();
        common.record(&[Some(34)]);
        assert_eq!(refused(&common, pod()), Vec::<String>::new());
    }
}
