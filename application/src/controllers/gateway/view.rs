//! One reconciliation: the objects that it reads, and its writes.

use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::{Note, Outcome};
use crate::gateway::{Certificates, Entry, GATEWAY_GROUP, Problem, Source, kind_of};
use crate::snapshot::Snapshot;
use crate::snapshot::links::items;
use imbl::OrdSet;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::{Key, Object, ObjectMeta, Resource, Secret, Str, Time};

/// The kinds that are reconciled.
pub(super) const KINDS: [&str; 8] =
    ["Ingress", "GatewayClass", "Gateway", "ListenerSet", "HTTPRoute", "GRPCRoute", "TLSRoute", "BackendTLSPolicy"];

/// The reasons of problems that become Events. The others are conditions.
const EVENT_REASONS: [&str; 6] =
    ["AnnotationIgnored", "RouteDisabled", "HostConflict", "BackendNotFound", "InvalidCertificate", "InvalidPath"];

/// Returns a string; the empty one for other values.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the object that a reference names, with the default kind and namespace.
pub(super) fn referent(reference: &Value, kind: &str, namespace: &str) -> Source {
    Source {
        kind: reference["kind"].as_str().unwrap_or(kind).into(),
        namespace: reference["namespace"].as_str().unwrap_or(namespace).into(),
        name: text(&reference["name"]).into(),
    }
}

/// A dynamic object with its parsed spec.
#[derive(Clone)]
pub(super) struct Parsed<'a> {
    pub(super) source: Source,
    pub(super) meta: &'a ObjectMeta,
    pub(super) spec: Value,
    object: Dynamic<'a>,
}

impl<'a> Parsed<'a> {
    pub(super) fn of(object: &'a Object) -> Option<Self> {
        let meta = object.meta();
        let object = Dynamic::of(object)?;
        let spec = serde_json::from_str::<Value>(object.content()).ok()?.get_mut("spec").map(Value::take);
        let source = Source { kind: object.kind().into(), namespace: meta.namespace.clone(), name: meta.name.clone() };
        Some(Parsed { source, meta, spec: spec.unwrap_or_default(), object })
    }

    pub(super) fn status(&self) -> Value {
        self.object.status_value()
    }

    /// Returns the order in which conflicts are won.
    pub(super) fn age(&self) -> (Option<Time>, Source) {
        (self.meta.creation_timestamp, self.source.clone())
    }

    /// Returns its entry, still empty.
    pub(super) fn entry(&self) -> Entry {
        let created = self.meta.creation_timestamp.map_or(0, Time::secs);
        Entry { source: self.source.clone(), created, ..Entry::default() }
    }
}

pub(super) struct View<'a> {
    /// For reads that need no topic.
    pub(super) snapshot: &'a Snapshot,
    /// The reconciled object.
    pub(super) source: Source,
    pub(super) now: Time,
    pub(super) certificates: Option<Arc<dyn Certificates>>,
    /// `KIND/NAMESPACE/NAME` of each object that was read, without the name for a list, and the links.
    pub(super) topics: BTreeSet<Str>,
    pub(super) outcome: Outcome,
}

impl<'a> View<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        key: &Key,
        now: Time,
        certificates: Option<Arc<dyn Certificates>>,
    ) -> Self {
        let kind = key.kind_names().kind.into();
        let source = Source { kind, namespace: key.object_namespace().into(), name: key.object_name().into() };
        View { snapshot, source, now, certificates, topics: BTreeSet::new(), outcome: Outcome::default() }
    }

    pub(super) fn follow(&mut self, kind: &str, namespace: &str, name: &str) {
        self.topics.insert(format!("{kind}/{namespace}/{name}").into());
    }

    /// Returns the reconciled object.
    pub(super) fn own(&self) -> Option<Parsed<'a>> {
        Parsed::of(self.snapshot.object(&self.source.key())?)
    }

    pub(super) fn get<T: Resource>(&mut self, namespace: &str, name: &str) -> Option<&'a Arc<T>> {
        self.follow(T::KIND.info().kind, namespace, name);
        self.snapshot.get(namespace, name)
    }

    pub(super) fn dynamic(&mut self, source: &Source) -> Option<Parsed<'a>> {
        self.follow(&source.kind, &source.namespace, &source.name);
        Parsed::of(self.snapshot.object(&source.key())?)
    }

    pub(super) fn list(&mut self, kind: &str, namespace: &str) -> Vec<Parsed<'a>> {
        self.follow(kind, namespace, "");
        self.snapshot.dynamic_in(&kind_of(kind), namespace).filter_map(Parsed::of).collect()
    }

    pub(super) fn linked(&mut self, link: String) -> OrdSet<Key> {
        let keys = self.snapshot.linked(&link).cloned().unwrap_or_default();
        self.topics.insert(link.into());
        keys
    }

    /// Returns the dynamic objects with a link. Changes of their links and statuses are followed.
    pub(super) fn linked_objects(&mut self, link: String) -> impl Iterator<Item = Parsed<'a>> + use<'a> {
        let snapshot = self.snapshot;
        self.linked(link).into_iter().filter_map(move |key| Parsed::of(snapshot.object(&key)?))
    }

    /// Checks that an object may refer to one of the core group: in its namespace, or by a ReferenceGrant.
    pub(super) fn check_grant(&mut self, from: &Source, to: &Source) -> Result<(), Problem> {
        let grants = |grant: &Parsed<'_>| {
            let is_from = |it: &Value| {
                it["group"] == GATEWAY_GROUP && it["kind"] == *from.kind && it["namespace"] == *from.namespace
            };
            let is_to = |it: &Value| {
                text(&it["group"]).is_empty()
                    && it["kind"] == *to.kind
                    && (it["name"].is_null() || it["name"] == *to.name)
            };
            items(&grant.spec["from"]).iter().any(is_from) && items(&grant.spec["to"]).iter().any(is_to)
        };
        if from.namespace == to.namespace || self.list("ReferenceGrant", &to.namespace).iter().any(grants) {
            return Ok(());
        }
        let message = format!("no ReferenceGrant in namespace {} lets {from} use {to}", to.namespace);
        Err(Problem::new("RefNotPermitted", message))
    }

    /// Reconciles again at a time, unless that has passed.
    pub(super) fn wake_at(&mut self, time: Time) {
        if time > self.now {
            self.outcome.requeue_after(time.since(self.now));
        }
    }

    /// Returns the Secret with the entry of the reconciled object.
    pub(super) fn published(&self) -> Option<&'a Arc<Secret>> {
        let key = self.source.entry_key();
        self.snapshot.get(&key.namespace, &key.name)
    }

    /// Replaces or removes the entry of the reconciled object. New problems of an Ingress become Events.
    pub(super) fn publish(&mut self, entry: Option<&Entry>, owned_hosts: &[Str]) {
        let old = self.published();
        let Some(entry) = entry else {
            let delete = old.map(|old| Write::Delete(old.key(), DeleteOptions::default()));
            return self.outcome.writes.extend(delete);
        };
        let mut new = entry.encode(owned_hosts);
        let write = match old {
            Some(old) if old.data == new.data && old.metadata.annotations == new.metadata.annotations => return,
            Some(old) => {
                new.metadata = ObjectMeta { annotations: new.metadata.annotations, ..old.metadata.clone() };
                Write::Update(Object::Secret(Arc::new(new)), Part::Main)
            }
            None => Write::Create(Object::Secret(Arc::new(new))),
        };
        let known = old.and_then(|old| Entry::decode(old).ok()).unwrap_or_default().problems;
        let about = self.source.key();
        let uid = self.snapshot.object(&about).map(|object| object.meta().uid.clone()).unwrap_or_default();
        for problem in entry.problems.iter().filter(|it| self.source.kind == "Ingress" && !known.contains(it)) {
            let reason = EVENT_REASONS.into_iter().find(|reason| problem.reason == *reason).unwrap_or("Invalid");
            let message = problem.message.clone();
            let note = Note { about: about.clone(), uid: uid.clone(), is_warning: true, reason, message };
            self.outcome.notes_of_writes.push((self.outcome.writes.len(), note));
        }
        self.outcome.writes.push(write);
    }

    /// Writes the status of an object if it changes.
    pub(super) fn set_status(&mut self, object: &Parsed<'_>, status: &Value) {
        if object.status() != *status {
            self.outcome.writes.push(Write::Update(object.object.with_status(status), Part::Status));
        }
    }
}
