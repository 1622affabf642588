//! Keeps a rollback from opening up a site that has been protected since, for example with a password.

use super::history::History;
use crate::api::LAST_APPLIED;
use crate::errors::{Error, Result};
use crate::host::Host;
use crate::manifest::last_applied;
use crate::typed;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::releases::{Entry, Record, Reference};
use steersman_domain::Str;
use steersman_domain::object::from_value;
use steersman_domain::views::ingress::{AUTH_SECRET, IngressSpec, restricts_access};

/// The access annotations of an Ingress.
type Rules = BTreeMap<String, String>;

fn rules_of(ingress: &Value) -> Rules {
    let annotations = typed::metadata(ingress).annotations;
    let rules = annotations.iter().filter(|(name, _)| restricts_access(name));
    rules.map(|(name, value)| (name.to_string(), value.to_string())).collect()
}

fn hosts_of(ingress: &Value) -> BTreeSet<Str> {
    let spec: IngressSpec = from_value(&ingress["spec"]).unwrap_or_default();
    spec.rules.into_iter().map(|rule| rule.host).collect()
}

fn ingresses(record: &Record) -> impl Iterator<Item = &Entry> {
    record.objects.iter().filter(|entry| entry.reference.kind == "Ingress")
}

/// What a rollback does with access rules that the earlier release lacks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AccessChoice {
    /// Ask the user. If nobody can answer, keep the current rules.
    Ask,
    Keep,
    Restore,
}

/// The current access rules that a rollback would remove or change.
#[derive(Debug, Default)]
struct LostAccess {
    /// The current version of each Ingress that would get other rules.
    changed: BTreeMap<Reference, Value>,
    /// The protected Ingresses that would be deleted while another one keeps serving their hostname. Their rules cannot
    /// be kept, because their backends go away too.
    deleted: BTreeSet<Reference>,
}

impl LostAccess {
    /// Compares the `target` of a rollback with the `current` objects, including those that it deletes.
    fn find(current: &Record, target: &Record) -> Self {
        let wanted: BTreeMap<&Reference, &Value> = ingresses(target).map(|it| (&it.reference, &it.manifest)).collect();
        let mut lost = LostAccess::default();
        for Entry { reference, manifest, .. } in ingresses(current) {
            let rules = rules_of(manifest);
            let covers = |other: &Value| rules.iter().all(|(name, value)| rules_of(other).get(name) == Some(value));
            if let Some(old) = wanted.get(reference) {
                if !covers(old) {
                    lost.changed.insert(reference.clone(), manifest.clone());
                }
            } else if wanted.values().any(|other| !covers(other) && !hosts_of(other).is_disjoint(&hosts_of(manifest))) {
                lost.deleted.insert(reference.clone());
            }
        }
        lost
    }

    /// Returns all of these Ingresses, as a list for a message. It is empty if the rollback loses no rule.
    fn listed(&self) -> String {
        Vec::from_iter(self.changed.keys().chain(&self.deleted).map(Reference::to_string)).join(", ")
    }

    /// Writes the current rules into a rollback, and keeps their password Secrets. `running` is the current release.
    fn keep(&self, target: &mut Record, running: &Record) {
        for entry in &mut target.objects {
            let Some(current) = self.changed.get(&entry.reference) else { continue };
            // A rule that was added by hand stays out of the last applied manifest, or the next deploy would remove it.
            let mut applied = last_applied(&entry.manifest);
            if applied.is_object() {
                set_rules(&mut applied, rules_of(&last_applied(current)));
                entry.manifest["metadata"]["annotations"][LAST_APPLIED] = applied.to_string().into();
            }
            set_rules(&mut entry.manifest, rules_of(current));
        }
        for value in self.changed.values().filter_map(|current| rules_of(current).remove(AUTH_SECRET)) {
            let name = value.rsplit('/').next().unwrap_or_default().to_owned();
            let secret = Reference { kind: "Secret".to_owned(), name };
            if target.removed.contains(&secret) {
                target.removed.retain(|removed| *removed != secret);
                let entry = running.objects.iter().find(|entry| entry.reference == secret);
                target.objects.splice(..0, entry.map(|entry| Entry { stage: 0, ..entry.clone() }));
            }
        }
    }
}

fn set_rules(ingress: &mut Value, rules: Rules) {
    if let Some(Value::Object(annotations)) = ingress.pointer_mut("/metadata/annotations") {
        annotations.retain(|name, _| !restricts_access(name));
    }
    for (name, value) in rules {
        ingress["metadata"]["annotations"][name] = value.into();
    }
}

/// Returns the `live` objects of a rollback, together with the Ingresses that it deletes.
pub(super) async fn with_removed_ingresses(history: History<'_>, live: &Record, target: &Record) -> Result<Record> {
    let mut current = live.clone();
    for reference in target.removed.iter().filter(|reference| reference.kind == "Ingress") {
        let manifest = history.live(reference).await?;
        current.objects.extend(manifest.map(|manifest| Entry { reference: reference.clone(), stage: 0, manifest }));
    }
    Ok(current)
}

/// Keeps the `current` access rules in a rollback's `target`, unless the user wants the old ones. Returns the note that
/// says so, if there were any to keep. `running` is the current release.
pub(super) fn keep_access(
    host: &Host,
    current: &Record,
    running: &Record,
    target: &mut Record,
    choice: AccessChoice,
) -> Result<Option<String>> {
    let lost = LostAccess::find(current, target);
    let sites = lost.listed();
    if sites.is_empty() || choice == AccessChoice::Restore {
        return Ok(None);
    }
    let question = format!("The rollback would remove or change the access rules of {sites}.\nAllow that? [y/N] ");
    let answer = if choice == AccessChoice::Ask { host.output.ask(&question) } else { None };
    if answer.is_some_and(|answer| ["y", "yes"].contains(&answer.to_ascii_lowercase().as_str())) {
        return Ok(None);
    }
    if let Some(ingress) = lost.deleted.first() {
        return Err(Error::Refused(format!(
            "nothing was changed: the rollback would delete {ingress}, and its requests would go to a site without the \
             same access rules. To allow that, add --restore-access"
        )));
    }
    lost.keep(target, running);
    Ok(Some(format!(
        "these sites keep their current access rules: {sites}. To get the old rules back, repeat this command with \
         --restore-access"
    )))
}
