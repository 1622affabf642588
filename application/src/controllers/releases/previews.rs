//! The controller of previews. A user who may only edit one namespace cannot create another, so this controller creates
//! it, gives it the roles and the limits of the project's namespace, and deletes it at its end date.

use super::preview_isolation;
use crate::client::{Part, Write};
use crate::controllers::cluster::cleanup::delete;
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::releases::{PREVIEW, PREVIEW_OF, PreviewSpec, PreviewStatus, preview_namespace};
use crate::snapshot::Snapshot;
use serde_json::json;
use std::sync::Arc;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::{ROLE, ROLE_BINDING};
use steersman_domain::ports::Change;
use steersman_domain::sent_images::IMAGE_QUOTA;
use steersman_domain::views::{spec_of, status_of};
use steersman_domain::{Key, Kind, Namespace, Object, ObjectMeta, ResourceQuotaStatus, Str, names};

/// The previews of one namespace. Each gets a copy of its quotas, so this bounds what a tenant can take.
const MAX_PREVIEWS: usize = 5;
const NAME_LABEL: &str = "kubernetes.io/metadata.name";

/// The controller. Its keys are Previews, also those that only a namespace still stands for.
#[derive(Debug)]
pub(in crate::controllers) struct Previews;

/// The reason why a preview gets no namespace.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("{0} is not a valid namespace name: choose a shorter name of lower-case letters, digits and hyphens")]
    Name(String),
    #[error("namespace {0} already exists and is not a preview: choose another name")]
    Taken(String),
    #[error("a preview cannot have previews of its own")]
    Nested,
    #[error(
        "a namespace can have at most {MAX_PREVIEWS} previews, including those that are still being deleted: delete one, or wait"
    )]
    TooMany,
}

/// Returns the key of the Preview to which a namespace belongs.
fn preview_of(namespace: &ObjectMeta) -> Option<Key> {
    let project = namespace.labels.get(PREVIEW_OF)?;
    Some(PREVIEW.key(project, namespace.name.strip_prefix(&preview_namespace(project, ""))?))
}

fn is_copied(key: &Key) -> bool {
    matches!(key.kind, Kind::ResourceQuota | Kind::LimitRange)
        || key.is_dynamic() && (ROLE.contains(key) || ROLE_BINDING.contains(key))
}

/// Returns the limits and the roles of a namespace. The limits come first, so that they hold before any user has access.
fn rules_in<'a>(namespace: &'a str, snapshot: &'a Snapshot) -> impl Iterator<Item = &'a Object> {
    let limits = snapshot.objects_in(Kind::ResourceQuota, namespace);
    let limits = limits.chain(snapshot.objects_in(Kind::LimitRange, namespace));
    limits.chain(snapshot.dynamic_in(&ROLE, namespace)).chain(snapshot.dynamic_in(&ROLE_BINDING, namespace))
}

impl Reconciler for Previews {
    fn name(&self) -> &'static str {
        "preview-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        let (Change::Put { after: stored, .. } | Change::Delete { before: stored, .. }) = change;
        let (namespace, own) = if key.kind == Kind::Namespace {
            (key.name.as_str(), preview_of(stored.object.meta()))
        } else if key.is_dynamic() && PREVIEW.contains(key) {
            (key.namespace.as_str(), Some(key.clone()))
        } else if is_copied(key) || preview_isolation::is_policy(key) {
            let namespace = snapshot.get::<Namespace>("", &key.namespace);
            (key.namespace.as_str(), namespace.and_then(|namespace| preview_of(&namespace.metadata)))
        } else {
            return Vec::new();
        };
        // When a preview's namespace is gone, another preview of the project can take its place.
        let freed = own.as_ref().filter(|_| key.kind == Kind::Namespace).map(|own| Str::from(own.namespace.as_str()));
        let waiting = freed.iter().flat_map(|project| snapshot.dynamic_in(&PREVIEW, project));
        snapshot.dynamic_in(&PREVIEW, namespace).chain(waiting).map(Object::key).chain(own).collect()
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let of_namespaces = snapshot.all::<Namespace>().filter_map(|namespace| preview_of(&namespace.metadata));
        snapshot.dynamic(&PREVIEW).map(Object::key).chain(of_namespaces).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let name = preview_namespace(&key.namespace, &key.name);
        let Some(preview) = snapshot.object(key).filter(|preview| !preview.meta().is_deleting()) else {
            let namespace = snapshot.object(&Key::cluster(Kind::Namespace, &name));
            let left = namespace.filter(|it| preview_of(it.meta()).as_ref() == Some(key) && !it.meta().is_deleting());
            outcome.writes.extend(left.map(delete));
            return outcome;
        };
        match spec_of::<PreviewSpec>(preview).expires_at {
            Some(end) if end <= now.time => {
                outcome.writes.push(delete(preview));
                return outcome;
            }
            Some(end) => outcome.requeue_after(end.since(now.time)),
            None => {}
        }
        let status = match provide(key, &name, snapshot, &mut outcome) {
            Ok(is_ready) => PreviewStatus { namespace: is_ready.then_some(name), refusal: None },
            Err(refusal) => PreviewStatus { namespace: None, refusal: Some(refusal.to_string()) },
        };
        if status != status_of(preview) {
            let changed = Dynamic::of(preview).map(|preview| preview.with_status(&json!(status)));
            outcome.writes.extend(changed.map(|preview| Write::Update(preview, Part::Status)));
        }
        outcome
    }
}

/// Adds the writes that the namespace of a preview still needs. Returns whether it is ready.
fn provide(key: &Key, name: &str, snapshot: &Snapshot, outcome: &mut Outcome) -> Result<bool, Refusal> {
    let Some(project) = snapshot.get::<Namespace>("", &key.namespace) else { return Ok(false) };
    // Pod Security and admission policies select namespaces by their labels, so a preview must have them too.
    let mut labels = project.metadata.labels.clone();
    labels.insert(NAME_LABEL, name.into());
    labels.insert(PREVIEW_OF, project.metadata.name.clone());
    let quota = project.metadata.annotations.get(IMAGE_QUOTA);
    let Some(namespace) = snapshot.get::<Namespace>("", name) else {
        check_new(key, name, project, snapshot)?;
        let annotations = quota.iter().map(|quota| (IMAGE_QUOTA, Str::clone(quota))).collect();
        let metadata = ObjectMeta { name: name.into(), labels, annotations, ..ObjectMeta::default() };
        outcome.writes.push(Write::Create(Object::Namespace(Arc::new(Namespace { metadata, ..Namespace::default() }))));
        return Ok(false);
    };
    if preview_of(&namespace.metadata).as_ref() != Some(key) {
        return Err(Refusal::Taken(name.to_owned()));
    }
    if namespace.is_terminating() {
        outcome.why.push("the namespace of an earlier preview with this name is still terminating".to_owned());
        return Ok(false);
    }
    let mut changed = Namespace::clone(namespace);
    // A label that outlived its original could keep granting network access, or a weaker Pod Security level.
    changed.metadata.labels = labels;
    match quota {
        Some(quota) => changed.metadata.annotations.insert(IMAGE_QUOTA, quota.clone()),
        None => changed.metadata.annotations.remove(IMAGE_QUOTA),
    };
    if changed != **namespace {
        outcome.writes.push(Write::Update(Object::Namespace(Arc::new(changed)), Part::Main));
    }
    let is_isolated = preview_isolation::provide(&project.metadata.name, name, snapshot, outcome);
    preview_isolation::copy_policies(&project.metadata.name, name, snapshot, outcome);
    copy_rules(&project.metadata.name, name, snapshot, outcome);
    Ok(is_isolated && outcome.writes.is_empty())
}

fn check_new(key: &Key, name: &str, project: &Namespace, snapshot: &Snapshot) -> Result<(), Refusal> {
    if names::label(name).is_err() {
        return Err(Refusal::Name(name.to_owned()));
    }
    if project.metadata.labels.contains_key(PREVIEW_OF) {
        return Err(Refusal::Nested);
    }
    // Those with a namespace keep their places, and the oldest of the others take the rest.
    let mut previews: Vec<&Object> = snapshot.dynamic_in(&PREVIEW, &project.metadata.name).collect();
    previews.sort_by_cached_key(|preview| {
        let name = preview_namespace(&project.metadata.name, &preview.meta().name);
        (snapshot.get::<Namespace>("", &name).is_none(), preview.meta().creation_timestamp)
    });
    // The namespace of a deleted preview still holds pods and volumes until it is gone, which a finalizer can delay.
    let deleted = snapshot.all::<Namespace>().filter_map(|namespace| preview_of(&namespace.metadata));
    let deleted = deleted.filter(|other| other.namespace == key.namespace && snapshot.object(other).is_none());
    let places = MAX_PREVIEWS.saturating_sub(deleted.count());
    if previews.iter().take(places).any(|preview| preview.key() == *key) { Ok(()) } else { Err(Refusal::TooMany) }
}

/// Keeps the copies equal to their originals, so that a revoked grant ends in the previews too.
fn copy_rules(project: &Str, namespace: &str, snapshot: &Snapshot, outcome: &mut Outcome) {
    let wanted: Vec<Object> = rules_in(project, snapshot).map(|rule| copy_of(rule, project, namespace)).collect();
    for live in rules_in(namespace, snapshot).filter(|live| is_copy(live) && !live.meta().is_deleting()) {
        // The role of a binding cannot be changed, so an outdated copy is deleted and created again.
        if !wanted.contains(&copy_of(live, project, namespace)) {
            outcome.writes.push(delete(live));
        }
    }
    let missing = wanted.into_iter().filter(|copy| snapshot.object(&copy.key()).is_none());
    outcome.writes.extend(missing.map(Write::Create));
}

/// Returns whether an object was copied into a preview from its project.
fn is_copy(object: &Object) -> bool {
    object.meta().labels.contains_key(PREVIEW_OF)
}

fn copy_of(rule: &Object, project: &Str, namespace: &str) -> Object {
    let mut copy = rule.clone();
    let name = rule.meta().name.clone();
    *copy.meta_mut() = ObjectMeta { name, namespace: namespace.into(), ..ObjectMeta::default() };
    copy.meta_mut().labels.insert(PREVIEW_OF, project.clone());
    if let Object::ResourceQuota(quota) = &mut copy {
        Arc::make_mut(quota).status = ResourceQuotaStatus::default();
    }
    copy
}
