//! Fields that another server of the cluster does not know yet.
//!
//! During an update, a server of an earlier release drops such fields when a client writes the object through it. It
//! restores those in `spec`, but by their position, so an inserted volume would take the field of its neighbour. No
//! server therefore accepts a new field until all servers know it. New kinds are accepted at once: an earlier release
//! replicates their objects, does not see their collections, and responds with 404.

use crate::client::RemoteClient;
use crate::oldest_release::{ServerVersion, too_old};
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use steersman_application::client::ApiError;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{KubernetesVersion, Str};
use steersman_kubernetes::{Gvk, remove_absent_fields};

/// Releases up to 0.1.2 report Kubernetes 1.34, and know the fields of 1.35.
const OLDEST_FIELD_TABLE: u16 = 35;

/// The minor version of Kubernetes that each other server has last reported, by its name.
#[derive(Debug, Default)]
pub(crate) struct CommonVersion(Mutex<BTreeMap<Str, u16>>);

async fn version_of(name: Str, client: Result<RemoteClient, ApiError>) -> (Str, ServerVersion) {
    let Ok(client) = client else { return (name, ServerVersion::default()) };
    (name, client.server_version().await.unwrap_or_default())
}

impl CommonVersion {
    /// Asks all other servers for their versions. Fails if one of them runs an unsupported release.
    pub(crate) async fn ask(&self, servers: Vec<(Str, Result<RemoteClient, ApiError>)>) -> Result<(), ApiError> {
        let versions = join_all(servers.into_iter().map(|(name, client)| version_of(name, client))).await;
        self.record(versions.iter().map(|(name, version)| (name.clone(), version.kubernetes_minor())).collect());
        match versions.iter().find(|(_, version)| version.is_too_old()) {
            Some((name, _)) => Err(ApiError::BadRequest(too_old(&format!("server {name}")))),
            None => Ok(()),
        }
    }

    /// Takes the answer of each other server. One that is silent may return with the release that it had.
    fn record(&self, answers: Vec<(Str, Option<u16>)>) {
        let mut minors = self.0.lock();
        let before = std::mem::take(&mut *minors);
        for (name, answer) in answers {
            if let Some(minor) = answer.or(before.get(&name).copied()) {
                minors.insert(name, minor);
            }
        }
    }

    /// Returns the latest version whose fields all servers know.
    fn get(&self) -> KubernetesVersion {
        let oldest = self.0.lock().values().min().copied();
        let known = oldest.map_or(u16::MAX, |minor| minor.max(OLDEST_FIELD_TABLE));
        KubernetesVersion::all().find(|version| version.minor() >= known).unwrap_or_default()
    }

    /// Returns an error for each field of a written object that some server lacks, unless the `stored` one has it.
    pub(crate) fn check(&self, gvk: Gvk<'_>, written: &Value, stored: impl FnOnce() -> Value) -> Vec<FieldError> {
        let common = self.get();
        if common == KubernetesVersion::LATEST {
            return Vec::new();
        }
        let mut added = remove_absent_fields(gvk, &mut written.clone(), common);
        if !added.is_empty() {
            let existing = remove_absent_fields(gvk, &mut stored(), common);
            added.retain(|problem| !existing.contains(problem));
        }
        let detail = "a server in this cluster runs an earlier release of steer and would drop this field: update or \
                      remove that server first";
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
            // A silent server that is up to date holds nothing back.
            (vec![None, Some(34)], true),
            (vec![None, latest], false),
            // Neither does one that has been removed.
            (vec![latest, Some(34)], true),
            (vec![None], false),
        ] {
            common.record(["a", "b"].map(Str::from).into_iter().zip(minors.iter().copied()).collect());
            let expected = if is_refused { vec!["spec.volumes[0].emptyDir.mode"] } else { vec![] };
            assert_eq!(refused(&common, Value::Null), expected, "{minors:?}");
        }
    }

    #[test]
    fn an_object_that_has_a_new_field_can_be_written_after_a_rollback() {
        let common = CommonVersion::default();
        common.record(vec![("a".into(), Some(34))]);
        assert_eq!(refused(&common, pod()), Vec::<String>::new());
    }
}
