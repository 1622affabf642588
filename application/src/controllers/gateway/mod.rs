//! The controller of Ingresses and of the Gateway API. It compiles each object to an entry of the routing table
//! ([`crate::gateway`]), and writes its status.
//!
//! | Object | Module |
//! |---|---|
//! | Ingress, and the Service of all of them | `ingress`, `annotations` |
//! | GatewayClass, Gateway, ListenerSet | `class`, `gateways`, `listeners` |
//! | HTTPRoute, GRPCRoute, TLSRoute | `routes`, `rules` |
//! | BackendTLSPolicy | `backends` |
//!
//! They read through a [`View`], which records their topics. A change triggers the objects that have read its topic.

mod annotations;
mod backends;
mod certificates;
mod class;
mod frontend;
mod gateways;
mod ingress;
mod listeners;
mod routes;
mod rules;
mod status;
#[cfg(test)]
mod tests;
mod view;

use super::cluster::api_access::ApiBoard;
use super::{Moment, Outcome, Reconciler};
use crate::gateway::{ENTRY_NAMESPACE, kind_of, source_of};
use crate::snapshot::Snapshot;
use crate::snapshot::links::links;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Object, Secret, Str};
use view::{KINDS, View};

/// The pause for each route of a Gateway before they are counted again. Counting one takes a tenth of it.
const RECOUNT_PAUSE: Duration = Duration::from_micros(100);

/// The controller.
#[derive(Debug, Default)]
pub(crate) struct Gateways {
    board: Arc<ApiBoard>,
    /// The topics that each key has read, and the reverse.
    topics: BTreeMap<Key, Vec<Str>>,
    readers: BTreeMap<Str, BTreeSet<Key>>,
    /// For the parents of many routes: the generation, and the time until which only another one is reconciled.
    pauses: BTreeMap<Key, (i64, Duration)>,
}

impl Gateways {
    pub(crate) fn new(board: Arc<ApiBoard>) -> Self {
        Gateways { board, ..Gateways::default() }
    }

    fn readers_of(&self, topic: &str) -> impl Iterator<Item = &Key> + use<'_> {
        self.readers.get(topic).into_iter().flatten()
    }

    fn remember(&mut self, key: &Key, topics: BTreeSet<Str>) {
        for topic in self.topics.remove(key).unwrap_or_default() {
            if self.readers.get_mut(&topic).is_some_and(|readers| readers.remove(key) && readers.is_empty()) {
                self.readers.remove(&topic);
            }
        }
        let mut shared = Vec::with_capacity(topics.len());
        for topic in topics {
            let readers = self.readers.entry(topic);
            shared.push(readers.key().clone());
            readers.or_default().insert(key.clone());
        }
        if !shared.is_empty() {
            self.topics.insert(key.clone(), shared);
        }
    }
}

/// Returns whether the controller writes the status of objects with such a key.
fn is_reconciled(key: &Key) -> bool {
    let names = key.kind_names();
    key.is_dynamic() && KINDS.contains(&names.kind) && kind_of(names.kind).contains(key)
}

/// Returns whether two states of an object are equal to those that read it.
fn reads_the_same(before: &Object, after: &Object) -> bool {
    match (before, after, Dynamic::of(before).zip(Dynamic::of(after))) {
        (Object::Node(before), Object::Node(after), _) => before.status.addresses == after.status.addresses,
        (.., Some((old, new))) if matches!(old.kind(), "CustomResourceDefinition") => old.status() == new.status(),
        (.., Some((old, new))) => {
            old.content() == new.content() && before.meta().annotations == after.meta().annotations
        }
        _ => false,
    }
}

impl Reconciler for Gateways {
    fn name(&self) -> &'static str {
        "gateway-controller"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        let key = change.key();
        let is_read = matches!(key.kind, Kind::Service | Kind::Secret | Kind::ConfigMap | Kind::Namespace | Kind::Node);
        if !is_read && !key.is_dynamic() && key.kind != Kind::HorizontalPodAutoscaler {
            return Vec::new();
        }
        let (before, after) = match change {
            Change::Put { before, after } => (before.as_ref().map(|it| &it.object), Some(&after.object)),
            Change::Delete { before, .. } => (Some(&before.object), None),
        };
        let source = [after, before].into_iter().find_map(|object| match object? {
            Object::Secret(secret) => source_of(secret).filter(|source| KINDS.contains(&&*source.kind)),
            _ => None,
        });
        let mut keys = BTreeSet::from_iter(
            source.iter().map(|source| source.key()).chain(is_reconciled(key).then(|| key.clone())),
        );
        let kind = key.kind_names().kind;
        let namespace = key.object_namespace();
        if before.zip(after).is_none_or(|(before, after)| !reads_the_same(before, after)) {
            let topics = [format!("{kind}/{namespace}/{}", key.object_name()), format!("{kind}/{namespace}/")];
            keys.extend(topics.iter().flat_map(|topic| self.readers_of(topic)).cloned());
        }
        let old = links(key, before);
        let new = links(key, after);
        let changed: Vec<&Str> = match [before, after].map(|object| object.and_then(Dynamic::of).map(Dynamic::status)) {
            // Its status follows. Until then, nothing delays its entry.
            [None, Some(None)] => Vec::new(),
            [old_status, new_status] if old_status != new_status => old.union(&new).collect(),
            _ => old.symmetric_difference(&new).collect(),
        };
        for link in changed {
            let owner = source.as_ref().filter(|_| link.starts_with("hosts/")).map(|source| &*source.namespace);
            keys.extend(self.readers_of(link).filter(|key| Some(key.object_namespace()) != owner).cloned());
        }
        keys.into_iter().collect()
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let objects = KINDS.iter().flat_map(|kind| snapshot.dynamic(&kind_of(kind))).map(Object::key);
        let sources = snapshot.in_namespace::<Secret>(ENTRY_NAMESPACE).filter_map(|secret| source_of(secret));
        let sources = sources.filter(|source| KINDS.contains(&&*source.kind)).map(|source| source.key());
        let keys: BTreeSet<Key> = objects.chain(sources).chain([frontend::of_ingresses(), class::built_in()]).collect();
        keys.into_iter().collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let generation = snapshot.object(key).map(|object| object.meta().generation);
        if let Some((paused, until)) = self.pauses.remove(key)
            && Some(paused) == generation
            && now.monotonic < until
        {
            self.pauses.insert(key.clone(), (paused, until));
            return Outcome { requeue_after: Some(until - now.monotonic), ..Outcome::default() };
        }
        let mut view = View::new(snapshot, key, now.time, self.board.certificates());
        match key.kind_names().kind {
            "Service" => frontend::reconcile_ingress_service(&mut view),
            "Ingress" => ingress::reconcile(&mut view),
            "GatewayClass" => class::reconcile(&mut view),
            "Gateway" | "ListenerSet" => gateways::reconcile(&mut view),
            "BackendTLSPolicy" => backends::reconcile_policy(&mut view),
            _ => routes::reconcile(&mut view),
        }
        let routes = snapshot.linked(&format!("routes/{}", view.source)).map_or(0, imbl::OrdSet::len);
        if let Some(generation) = generation.filter(|_| routes > 100) {
            let pause = RECOUNT_PAUSE.saturating_mul(routes.try_into().unwrap_or(u32::MAX));
            self.pauses.insert(key.clone(), (generation, now.monotonic + pause));
        }
        self.remember(key, view.topics);
        view.outcome
    }
}
