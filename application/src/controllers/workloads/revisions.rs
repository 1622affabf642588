//! Revisions of a template as `ControllerRevision` objects, for `kubectl rollout history` and
//! `undo`. Each contains the template as a patch of its owner. Source of the format: Kubernetes
//! `pkg/controller/history`.

use super::awaited_jobs::COMPLETED_JOBS;
use super::deployment::revision::hash;
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::Outcome;
use crate::controllers::ownership::controller_reference;
use crate::snapshot::Snapshot;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::{ControllerRevision, Object, PodTemplateSpec, REVISION_HASH, Resource, Shared, Str, object};

/// A template with its revision name.
#[derive(Clone, Debug)]
pub(crate) struct Revision {
    /// Name of the object: `OWNER-HASH`.
    pub(crate) name: Str,
    pub(crate) hash: Str,
    pub(crate) template: Shared<PodTemplateSpec>,
}

/// The revisions of an owner.
#[derive(Debug)]
pub(crate) struct Revisions {
    /// Revision of the current template.
    pub(crate) update: Revision,
    /// All other revisions, oldest first.
    others: Vec<Arc<ControllerRevision>>,
    /// Number of name collisions with other templates.
    pub(crate) collisions: Option<i32>,
}

impl Revisions {
    /// Finds or creates the revision of the current template, and adds the writes to the outcome.
    pub(crate) fn of<T: Resource>(
        owner: &T,
        template: &Shared<PodTemplateSpec>,
        collisions: Option<i32>,
        snapshot: &Snapshot,
        outcome: &mut Outcome,
    ) -> Self {
        let mut all: Vec<Arc<ControllerRevision>> =
            snapshot.controlled::<ControllerRevision>(&owner.meta().uid).cloned().collect();
        all.sort_by(|a, b| (a.revision, &a.metadata.name).cmp(&(b.revision, &b.metadata.name)));
        let last = all.last().map_or(0, |revision| revision.revision);
        let known = all.iter().rposition(|revision| template_of(revision).is_some_and(|t| t == **template));
        if let Some(at) = known {
            let found = all.remove(at);
            if found.revision < last && !owner.meta().is_deleting() {
                let mut renumbered = ControllerRevision::clone(&found);
                renumbered.revision = last + 1;
                outcome.why.push(format!(
                    "revision {} matches the current template: reusing it as the latest revision",
                    found.metadata.name
                ));
                outcome.writes.push(Write::Update(Object::ControllerRevision(Arc::new(renumbered)), Part::Main));
            }
            return Revisions { update: named(owner, &found, template), others: all, collisions };
        }
        let (created, collisions) = new_revision(owner, template, last + 1, collisions, snapshot);
        let update = named(owner, &created, template);
        if !owner.meta().is_deleting() {
            outcome.why.push(format!("new template: revision {}", created.metadata.name));
            outcome.writes.push(Write::Create(Object::ControllerRevision(Arc::new(created))));
        }
        Revisions { update, others: all, collisions }
    }

    /// Returns a revision by object name.
    pub(crate) fn named(&self, name: &str) -> Option<Revision> {
        if self.update.name == name {
            return Some(self.update.clone());
        }
        let found = self.others.iter().find(|revision| revision.metadata.name == name)?;
        let template = Arc::new(template_of(found)?);
        let hash = found.metadata.labels.get(REVISION_HASH).cloned().unwrap_or_default();
        Some(Revision { name: found.metadata.name.clone(), hash, template })
    }

    /// Returns the earlier revisions from the latest back to the one with this name.
    pub(super) fn back_to(&self, name: &str) -> impl Iterator<Item = Revision> {
        let first = self.others.iter().position(|revision| revision.metadata.name == name).unwrap_or(self.others.len());
        self.others[first..].iter().rev().filter_map(|revision| self.named(&revision.metadata.name))
    }

    /// Deletes the oldest unused revisions above the limit. `live` contains names or hashes in use.
    pub(crate) fn prune(&self, limit: Option<i32>, live: &BTreeSet<Str>, outcome: &mut Outcome) {
        let is_live = |revision: &ControllerRevision| {
            let hash = revision.metadata.labels.get(REVISION_HASH);
            live.contains(&revision.metadata.name) || hash.is_some_and(|hash| live.contains(hash))
        };
        let unused: Vec<_> = self.others.iter().filter(|revision| !is_live(revision)).collect();
        let surplus = unused.len().saturating_sub(usize::try_from(limit.unwrap_or(10)).unwrap_or(0));
        for revision in unused.into_iter().take(surplus) {
            let options = DeleteOptions { uid: Some(revision.metadata.uid.clone()), ..DeleteOptions::default() };
            outcome.writes.push(Write::Delete(revision.key(), options));
        }
    }
}

fn named<T: Resource>(owner: &T, revision: &ControllerRevision, template: &Shared<PodTemplateSpec>) -> Revision {
    let name = revision.metadata.name.clone();
    let hash = revision.metadata.labels.get(REVISION_HASH).cloned();
    let prefix = format!("{}-", owner.meta().name);
    let hash = hash.unwrap_or_else(|| name.strip_prefix(&prefix).unwrap_or(&name).into());
    Revision { name, hash, template: template.clone() }
}

/// Creates a revision with a free name.
fn new_revision<T: Resource>(
    owner: &T,
    template: &Shared<PodTemplateSpec>,
    number: i64,
    mut collisions: Option<i32>,
    snapshot: &Snapshot,
) -> (ControllerRevision, Option<i32>) {
    let meta = owner.meta();
    loop {
        let hash = hash(template, collisions);
        let name = Str::from(format!("{}-{hash}", meta.name));
        if snapshot.get::<ControllerRevision>(&meta.namespace, &name).is_some() {
            collisions = Some(collisions.unwrap_or(0) + 1);
            continue;
        }
        let mut revision = ControllerRevision { revision: number, ..ControllerRevision::default() };
        revision.metadata.name = name;
        revision.metadata.namespace = meta.namespace.clone();
        revision.metadata.labels = template.metadata.labels.clone();
        revision.metadata.labels.insert(REVISION_HASH, hash.into());
        revision.metadata.annotations = meta.annotations.clone();
        revision.metadata.annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
        // `rollout undo` copies the annotations of a revision to its owner.
        revision.metadata.annotations.remove(COMPLETED_JOBS);
        revision.metadata.owner_references = vec![controller_reference(owner)];
        // A template has only string keys, so serialization cannot fail.
        if let Ok(raw) = serde_json::value::to_raw_value(&patch_of(template)) {
            revision.extra.insert("data", raw);
        }
        return (revision, collisions);
    }
}

/// Returns the patch that restores the template. It is byte-identical to the patch that `kubectl`
/// computes, which then detects that there is nothing to undo. Keys are sorted, and structures that
/// Go never omits are present, even if empty.
fn patch_of(template: &PodTemplateSpec) -> Value {
    let text = serde_json::to_vec(template).unwrap_or_default();
    let mut template: Value = serde_json::from_slice(&text).unwrap_or_default();
    let spec = &mut template["spec"];
    for list in ["containers", "initContainers"] {
        for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            ensure_object(container, "resources");
        }
    }
    for volume in spec.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(claim) = volume.pointer_mut("/ephemeral/volumeClaimTemplate") {
            ensure_object(claim, "metadata");
            ensure_object(&mut claim["spec"], "resources");
        }
    }
    ensure_object(&mut template, "metadata");
    template["$patch"] = json!("replace");
    json!({"spec": {"template": template}})
}

/// Ensures that an object has a field that is an object.
fn ensure_object(structure: &mut Value, field: &str) {
    if structure[field].is_null() {
        structure[field] = json!({});
    }
}

/// Returns the template of a revision.
fn template_of(revision: &ControllerRevision) -> Option<PodTemplateSpec> {
    let mut data: Value = serde_json::from_str(revision.extra.get("data")?).ok()?;
    let mut template = data.get_mut("spec")?.get_mut("template")?.take();
    template.as_object_mut()?.remove("$patch");
    object::from_value(&template).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_data_equals_the_patch_of_kubectl() {
        let template = json!({"metadata": {"labels": {"app": "d"}}, "spec": {"restartPolicy": "Always",
            "containers": [{"name": "main", "image": "i", "env": [{"name": "B", "value": "1"}]}]}});
        let template: PodTemplateSpec = serde_json::from_value(template).expect("a template");
        let expected = concat!(
            r#"{"spec":{"template":{"$patch":"replace","metadata":{"labels":{"app":"d"}},"spec":{"containers":"#,
            r#"[{"env":[{"name":"B","value":"1"}],"image":"i","name":"main","resources":{}}],"restartPolicy":"Always"}}}}"#
        );
        assert_eq!(patch_of(&template).to_string(), expected);
    }
}
