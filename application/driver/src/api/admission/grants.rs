//! Keeps the user of a namespace grant away from the hosts.
//!
//! `steer access grant` labels the namespace with a Pod Security level, which covers every writer. The rules here keep the
//! user from changing that label, and stand in for it in a namespace that has none.

use super::pod_security::{host_endpoint, keeps_programs};
use crate::api::Api;
use crate::api::write::batch::WriteBatch;
use serde_json::Value;
use steersman_application::client::ApiError;
use steersman_application::grants::{HOST_ACCESS, is_confined_to};
use steersman_application::pod_security::{ENFORCE, Standard, Subject};
use steersman_application::releases::{ACCESS_NAMESPACE, PREVIEW_OF};
use steersman_domain::{Key, Kind, Object, ObjectMeta, Str};

impl WriteBatch<'_> {
    /// Refuses a write that would give host access to the grant with this service account, unless the grant allows that.
    pub(super) async fn check_grant(
        &mut self,
        account: &Key,
        new: &Object,
        old: Option<&Object>,
    ) -> Result<(), ApiError> {
        if !Api::has_pod_security(&new.key()) {
            return Ok(());
        }
        let name = if new.kind() == Kind::Namespace { &new.meta().name } else { &new.meta().namespace };
        let Some(grant) = self.get_cached(account).await? else { return Ok(()) };
        let Some(namespace) = self.get_cached(&Key::cluster(Kind::Namespace, name)).await? else { return Ok(()) };
        let namespace = namespace.object.meta();
        let settings = &self.api.pod_security;
        if !is_confined_to(grant.object.meta(), namespace) || settings.exempts_namespace(name) {
            return Ok(());
        }
        let has_level =
            namespace.labels.contains_key(ENFORCE) || !settings.labelled(namespace).0.enforce.is_privileged();
        let risk = match new {
            Object::Namespace(_) if level_labels(new.meta()).eq(level_labels(namespace)) => None,
            Object::Namespace(_) => Some("changes the namespace's Pod Security level".to_owned()),
            _ if has_level || keeps_programs(new, old) => None,
            _ => match host_endpoint(new, old) {
                Some(risk) => Some(risk),
                None => self.added_violations(new, old).await?,
            },
        };
        let Some(risk) = risk else { return Ok(()) };
        let user = &account.name;
        let message = format!(
            "{risk}. The grant {user} does not allow host access. To allow it, an administrator can run `kubectl annotate \
             serviceaccount {user} -n {ACCESS_NAMESPACE} {HOST_ACCESS}=true`"
        );
        Err(ApiError::Forbidden { key: new.key(), message })
    }

    /// Describes the violations of `baseline` that a write adds. A workload keeps the host access that it already has, so
    /// its pipeline can still update it.
    async fn added_violations(&self, new: &Object, old: Option<&Object>) -> Result<Option<String>, ApiError> {
        let Some(new) = self.api.subject(new).await? else { return Ok(None) };
        let old = match old {
            Some(old) => self.api.subject(old).await?,
            None => None,
        };
        // A violation includes the names of the `hostPath` volumes, but not their paths.
        let old = old.filter(|old| host_paths(&new).all(|path| host_paths(old).any(|kept| kept == path)));
        let kept = old.as_ref().map(violations).unwrap_or_default();
        let mut added = violations(&new);
        added.retain(|violation| !kept.contains(violation));
        Ok((!added.is_empty())
            .then(|| format!("violates PodSecurity \"{}\": {}", Standard::BASELINE, added.join(", "))))
    }
}

fn violations(subject: &Subject) -> Vec<String> {
    subject.violations(Standard::BASELINE).iter().map(ToString::to_string).collect()
}

fn host_paths(subject: &Subject) -> impl Iterator<Item = &Value> {
    let volumes = subject.template.pointer("/spec/volumes").and_then(Value::as_array);
    volumes.into_iter().flatten().filter_map(|volume| volume.pointer("/hostPath/path"))
}

/// Returns the labels that decide which level a namespace enforces. A preview inherits the level of its project.
fn level_labels(namespace: &ObjectMeta) -> impl Iterator<Item = (&Str, &Str)> {
    namespace.labels.iter().filter(|(name, _)| name.starts_with(ENFORCE) || name.as_str() == PREVIEW_OF)
}
