//! Keeps a Compose service's current secrets when its workload returns to an earlier revision.
//!
//! In Kubernetes, all revisions usually read the same Secret, so an undo leaves passwords alone. A Compose service has a
//! Secret for each revision, and its earlier pod template would bring rotated passwords back.

use super::kept_values::{Keep, RevertedValues};
use crate::api::{ApiClient, ApiRequest, path_of};
use crate::errors::{Error, Result, WithContext as _};
use crate::manifest::{self, TEMPLATE};
use crate::variables::secrets_of_record;
use serde_json::{Value, json};
use steersman_application::releases::{Entry, Record, Reference, content};
use steersman_domain::Kind;

/// The undo of one workload.
#[derive(Clone, Copy)]
pub struct Undo<'a> {
    pub api: &'a ApiClient,
    pub namespace: &'a str,
    /// The workload's kind, such as `Deployment`.
    pub kind: &'a str,
    pub name: &'a str,
}

impl Undo<'_> {
    /// Puts the secrets of the `current` pod template into an `earlier` one. Returns the note that lists those secrets, if
    /// any have changed. The template of a plain manifest stays as it is.
    ///
    /// # Errors
    /// When the Secrets cannot be read, or the templates differ only in secrets.
    pub async fn keep_secrets(self, current: &Value, earlier: &mut Value) -> Result<Option<String>> {
        let mut live = self.record(current);
        if secrets_of_record(&live).is_empty() {
            return Ok(None);
        }
        let workload = self.reference();
        let remedy = format!(
            "To get the old values back, run `steer rollout undo {workload} -n {}` with --restore-secrets",
            self.namespace
        );
        let mut target = self.record(earlier);
        for record in [&mut live, &mut target] {
            self.add_secrets(record).await.with_context(|| format!("cannot keep the current secrets. {remedy}"))?;
        }
        let keep = Keep { secrets: true, ..Keep::default() };
        let reverted = RevertedValues::find(&live, &target);
        reverted.keep(&mut target, keep);
        let edited = target.objects.into_iter().find(|entry| entry.reference == workload).map(|entry| entry.manifest);
        let edited = edited.unwrap_or_default();
        *earlier = edited.pointer(TEMPLATE).cloned().unwrap_or_default();

        let kept = Vec::from_iter(reverted.secrets(keep).kept).join(", ");
        if kept.is_empty() {
            return Ok(None);
        }
        if manifest::template(&edited) == manifest::template(&live.objects[0].manifest) {
            return Err(Error::Refused(format!(
                "nothing was rolled back: that revision differs only in secrets, which keep their current values \
                 because the old ones may have been revoked: {kept}. {remedy}"
            )));
        }
        Ok(Some(format!("note: these secrets keep their current values: {kept}. {remedy}")))
    }

    /// Returns the lines that describe the change from the `current` pod template to an `earlier` one.
    pub(crate) fn changes(self, current: &Value, earlier: &Value) -> Vec<String> {
        super::diff::of_rollback(&self.record(current), &self.record(earlier))
    }

    fn reference(self) -> Reference {
        Reference { kind: self.kind.to_owned(), name: self.name.to_owned() }
    }

    fn record(self, template: &Value) -> Record {
        let manifest = json!({"spec": {"template": template}});
        Record { objects: vec![Entry { reference: self.reference(), stage: 0, manifest }], ..Record::default() }
    }

    /// Adds the variables Secrets that a record's workload reads.
    async fn add_secrets(self, record: &mut Record) -> Result<()> {
        for reference in secrets_of_record(record) {
            let path = format!("{}/{}", path_of(Kind::Secret, Some(self.namespace)), reference.name);
            let secret = self.api.find(ApiRequest::get(path)).await?;
            record.objects.extend(secret.map(|secret| Entry { reference, stage: 0, manifest: content(secret) }));
        }
        Ok(())
    }
}
