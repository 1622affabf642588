//! One reconciliation: the objects that it reads, and its writes.

use super::oversize;
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::{Note, Outcome};
use crate::gateway::{Certificates, Entry, Options, Problem, Source, kind_of};
use crate::snapshot::Snapshot;
use imbl::OrdSet;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::views::decode;
use steersman_domain::views::gateway_api::ReferenceGrantSpec;
use steersman_domain::{Key, Object, ObjectMeta, Resource, Secret, Str, Time};

/// The reasons that the Events about an Ingress or the settings can have. Any other problem gets the reason `Invalid`.
const EVENT_REASONS: [&str; 10] = [
    "AnnotationIgnored",
    "RouteDisabled",
    "HostConflict",
    "BackendNotFound",
    "InvalidCertificate",
    "InvalidPath",
    "AuthUnreachable",
    "RefNotPermitted",
    "SettingIgnored",
    oversize::REASON,
];

/// Returns the JSON of a status, or of a part of one.
pub(super) fn to_json(value: &impl Serialize) -> Value {
    serde_json::to_value(value).expect("a status has only text keys")
}

/// A dynamic object with its decoded spec.
#[derive(Clone)]
pub(super) struct Parsed<'a, S> {
    pub(super) source: Source,
    pub(super) meta: &'a ObjectMeta,
    pub(super) spec: S,
    object: &'a Dynamic,
}

impl<'a, S: DeserializeOwned + Default> Parsed<'a, S> {
    pub(super) fn of(object: &'a Object) -> Option<Self> {
        let meta = object.meta();
        let object = Dynamic::of(object)?;
        let content: Value = serde_json::from_str(object.content()).ok()?;
        let spec = content.get("spec").map(decode).unwrap_or_default();
        let source = Source { kind: object.kind().into(), namespace: meta.namespace.clone(), name: meta.name.clone() };
        Some(Parsed { source, meta, spec, object })
    }
}

impl<S> Parsed<'_, S> {
    /// Decodes the status that the object has now.
    pub(super) fn status<T: DeserializeOwned + Default>(&self) -> T {
        decode(&self.object.status_value())
    }

    /// Returns whether the object has exactly this status, without further fields.
    pub(super) fn has_status(&self, status: &impl Serialize) -> bool {
        self.object.status_value() == to_json(status)
    }

    /// Returns the key by which conflicts are decided: the older object wins, and then the first by namespace and name.
    pub(super) fn seniority(&self) -> (Option<Time>, &Source) {
        (self.meta.creation_timestamp, &self.source)
    }

    /// Returns an entry for the object that has no listeners or rules yet.
    pub(super) fn empty_entry(&self) -> Entry {
        let created = self.meta.creation_timestamp.map_or(0, Time::secs);
        Entry { source: self.source.clone(), created, ..Entry::default() }
    }
}

/// The snapshot as one reconciliation sees it. The view records what is read, and collects the writes.
pub(super) struct View<'a> {
    /// A direct read from the snapshot records no topic, so a change of that object triggers nothing.
    pub(super) snapshot: &'a Snapshot,
    /// The reconciled object.
    pub(super) source: Source,
    pub(super) now: Time,
    pub(super) certificates: Option<Arc<dyn Certificates>>,
    /// What was read: `KIND/NAMESPACE/NAME` for an object, `KIND/NAMESPACE/` for a list, `owners/HOST` for the
    /// Ingresses with a host name, or the name of a link of [`crate::snapshot::links`].
    pub(super) topics: BTreeSet<Str>,
    pub(super) outcome: Outcome,
    /// The decoded entry of the reconciled object. Each of its host names may ask for it.
    published: OnceCell<Arc<Entry>>,
}

impl<'a> View<'a> {
    pub(super) fn new(
        snapshot: &'a Snapshot,
        key: &Key,
        now: Time,
        certificates: Option<Arc<dyn Certificates>>,
    ) -> Self {
        let kind = key.kind_names().kind.into();
        let source = Source { kind, namespace: key.namespace.as_str().into(), name: key.name.as_str().into() };
        View {
            snapshot,
            source,
            now,
            certificates,
            topics: BTreeSet::new(),
            outcome: Outcome::default(),
            published: OnceCell::new(),
        }
    }

    /// Asks for another reconciliation when an object changes. An empty name stands for all objects of the namespace.
    pub(super) fn follow(&mut self, kind: &str, namespace: &str, name: &str) {
        self.topics.insert(format!("{kind}/{namespace}/{name}").into());
    }

    /// Returns the reconciled object.
    pub(super) fn own<S: DeserializeOwned + Default>(&self) -> Option<Parsed<'a, S>> {
        Parsed::of(self.snapshot.object(&self.source.key())?)
    }

    pub(super) fn get<T: Resource>(&mut self, namespace: &str, name: &str) -> Option<&'a Arc<T>> {
        self.follow(T::KIND.info().kind, namespace, name);
        self.snapshot.get(namespace, name)
    }

    pub(super) fn dynamic<S: DeserializeOwned + Default>(&mut self, source: &Source) -> Option<Parsed<'a, S>> {
        self.follow(&source.kind, &source.namespace, &source.name);
        Parsed::of(self.snapshot.object(&source.key())?)
    }

    pub(super) fn list<S: DeserializeOwned + Default>(&mut self, kind: &str, namespace: &str) -> Vec<Parsed<'a, S>> {
        self.follow(kind, namespace, "");
        self.snapshot.dynamic_in(&kind_of(kind), namespace).filter_map(Parsed::of).collect()
    }

    /// Returns the keys of the objects that have a link.
    pub(super) fn linked(&mut self, link: String) -> OrdSet<Key> {
        let keys = self.snapshot.linked(&link).cloned().unwrap_or_default();
        self.topics.insert(link.into());
        keys
    }

    /// Returns the dynamic objects that have a link. Another reconciliation follows when an object gains or loses the
    /// link, or when the status of such an object changes.
    pub(super) fn linked_objects<S: DeserializeOwned + Default>(
        &mut self,
        link: String,
    ) -> impl Iterator<Item = Parsed<'a, S>> + use<'a, S> {
        let snapshot = self.snapshot;
        self.linked(link).into_iter().filter_map(move |key| Parsed::of(snapshot.object(&key)?))
    }

    /// Returns whether an autoscaler reads a metric of the reconciled object.
    pub(super) fn is_measured(&mut self) -> bool {
        !self.linked(format!("scalers/{}", self.source)).is_empty()
    }

    /// Checks that an object may refer to an object of the core group. Across namespaces, that needs a ReferenceGrant.
    pub(super) fn check_grant(&mut self, from: &Source, to: &Source) -> Result<(), Problem> {
        if from.namespace == to.namespace {
            return Ok(());
        }
        let grants = self.list::<ReferenceGrantSpec>("ReferenceGrant", &to.namespace);
        if grants.iter().any(|grant| {
            grant.spec.has_referrer(&from.kind, &from.namespace) && grant.spec.has_target(&to.kind, &to.name)
        }) {
            return Ok(());
        }
        let message = format!("no ReferenceGrant in namespace {} allows {from} to use {to}", to.namespace);
        Err(Problem::new("RefNotPermitted", message))
    }

    /// Asks for another reconciliation at a time, unless that time has passed.
    pub(super) fn wake_at(&mut self, time: Time) {
        if time > self.now {
            self.outcome.requeue_after(time.since(self.now));
        }
    }

    /// Returns the Secret with the entry of the reconciled object.
    pub(super) fn published_secret(&self) -> Option<&'a Arc<Secret>> {
        let key = self.source.entry_key();
        self.snapshot.get(&key.namespace, &key.name)
    }

    /// Returns the entry that the reconciled object has now. It is empty if the Secret is missing or unreadable.
    pub(super) fn published_entry(&self) -> Arc<Entry> {
        let entry = self.published.get_or_init(|| {
            Arc::new(self.published_secret().and_then(|secret| Entry::decode(secret).ok()).unwrap_or_default())
        });
        entry.clone()
    }

    /// Creates or replaces the entry of the reconciled object.
    pub(super) fn publish(&mut self, entry: &Entry, owned_hosts: &[Str]) {
        self.publish_with(entry, &Options::default(), owned_hosts);
    }

    /// Creates or replaces the entry of the reconciled object, and the options beside it.
    pub(super) fn publish_with(&mut self, entry: &Entry, options: &Options, owned_hosts: &[Str]) {
        let mut new = entry.encode(owned_hosts);
        options.store_in(&mut new);
        let write = match self.published_secret() {
            Some(old) if old.data == new.data && old.metadata.annotations == new.metadata.annotations => return,
            Some(old) => {
                new.metadata = ObjectMeta { annotations: new.metadata.annotations, ..old.metadata.clone() };
                Write::Update(Object::Secret(Arc::new(new)), Part::Main)
            }
            None => Write::Create(Object::Secret(Arc::new(new))),
        };
        // These kinds have no conditions in which their problems could appear. A disabled route gets an Event as well.
        let lacks_conditions = matches!(self.source.kind.as_str(), "Ingress" | "ConfigMap");
        if lacks_conditions || entry.problems.iter().any(|problem| problem.reason == oversize::REASON) {
            self.report_new_problems(entry, self.outcome.writes.len());
        }
        self.outcome.writes.push(write);
    }

    /// Adds an Event for each problem that the published entry does not have yet. The Events are recorded once the
    /// write with this index has succeeded.
    fn report_new_problems(&mut self, entry: &Entry, write_index: usize) {
        let published = self.published_entry();
        let about = self.source.key();
        let uid = self.snapshot.object(&about).map(|object| object.meta().uid.clone()).unwrap_or_default();
        // An Ingress can have a problem for each of thousands of host names.
        let known: BTreeSet<&str> = published.problems.iter().map(|problem| problem.message.as_str()).collect();
        for problem in entry.problems.iter().filter(|problem| !known.contains(problem.message.as_str())) {
            let reason = EVENT_REASONS.into_iter().find(|reason| problem.reason == *reason).unwrap_or("Invalid");
            let message = problem.message.clone();
            let note = Note { about: about.clone(), uid: uid.clone(), is_warning: true, reason, message };
            self.outcome.notes_of_writes.push((write_index, note));
        }
    }

    /// Deletes the entry of the reconciled object, if it has one.
    pub(super) fn withdraw(&mut self) {
        if let Some(secret) = self.published_secret() {
            self.outcome.writes.push(Write::Delete(secret.key(), DeleteOptions::default()));
        }
    }

    /// Writes the status of an object, unless the object has this status already.
    pub(super) fn set_status<S>(&mut self, object: &Parsed<'_, S>, status: &impl Serialize) {
        let status = to_json(status);
        if object.object.status_value() != status {
            self.outcome.writes.push(Write::Update(object.object.with_status(&status), Part::Status));
        }
    }
}
