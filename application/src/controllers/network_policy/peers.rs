//! Resolves the selectors in the rules of NetworkPolicies to EndpointSlices.

use crate::client::{Part, Write};
use crate::controllers::endpoints::delete_slice;
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::network::pod_ranges::assigned_range;
use crate::network::policy::{Members, PeerSlice, Policy, Query, SLICE_NAMESPACE, TooLarge};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::ports::Change;
use steersman_domain::{EndpointSlice, Key, Kind, Namespace, Node, Object, Pod, Resource as _, Str};

/// The most endpoints that the API accepts in one slice.
const SLICE_LIMIT: usize = 1000;

/// The controller. Its keys are the namespaces with policies.
#[derive(Debug, Default)]
pub(crate) struct PolicyPeers {
    /// The queries of each namespace at its last reconciliation. They select the changes that matter.
    queries: BTreeMap<Str, Vec<Query>>,
    /// The parsed policies of each namespace, by name. Every new pod address causes a reconciliation, and a Compose
    /// project has a policy for each service.
    parsed: BTreeMap<Str, BTreeMap<Str, (Object, Policy)>>,
}

impl PolicyPeers {
    fn affected(&self, by: impl Fn(&Query) -> bool) -> Vec<Key> {
        self.queries.iter().filter(|(_, queries)| queries.iter().any(&by)).map(|(name, _)| key_of(name)).collect()
    }
}

fn key_of(namespace: &str) -> Key {
    Key::new(Kind::Namespace, "", namespace)
}

impl Reconciler for PolicyPeers {
    fn name(&self) -> &'static str {
        "network-policy-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let (before, after) = match change {
            Change::Put { before, after } => (before.as_ref(), Some(after)),
            Change::Delete { before, .. } => (Some(before), None),
        };
        let key = change.key();
        match key.kind {
            Kind::Pod if !self.queries.is_empty() => {
                let [old, new] = [before, after].map(|state| state?.typed::<Pod>());
                let is_same = |old: &Arc<Pod>, new: &Arc<Pod>| {
                    old.status.pod_ip == new.status.pod_ip
                        && old.is_terminal() == new.is_terminal()
                        && old.metadata.labels == new.metadata.labels
                };
                if old.zip(new).is_some_and(|(old, new)| is_same(old, new)) {
                    return Vec::new();
                }
                let namespace = snapshot.get::<Namespace>("", &key.namespace);
                self.affected(|query| {
                    namespace.is_some_and(|namespace| query.covers(namespace))
                        && old.and_then(|pod| query.member(pod)) != new.and_then(|pod| query.member(pod))
                })
            }
            Kind::Namespace => {
                let [old, new] = [before, after].map(|state| state?.typed::<Namespace>());
                self.affected(|query| {
                    old.is_some_and(|old| query.covers(old)) != new.is_some_and(|new| query.covers(new))
                })
            }
            Kind::Node => {
                let [old, new] = [before, after].map(|state| assigned_range(state?.typed::<Node>()?));
                self.affected(|query| old != new && query.selects_gateway())
            }
            Kind::EndpointSlice => {
                let slices = [before, after].into_iter().filter_map(|state| state?.typed::<EndpointSlice>());
                slices.filter_map(|slice| PeerSlice::namespace_of(slice)).map(|name| key_of(name)).collect()
            }
            _ if key.is_dynamic() && NETWORK_POLICY.contains(key) => vec![key_of(&key.namespace)],
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let slices = snapshot.in_namespace::<EndpointSlice>(SLICE_NAMESPACE);
        let policies = snapshot.dynamic(&NETWORK_POLICY).map(|policy| &policy.meta().namespace);
        let namespaces: BTreeSet<&Str> =
            slices.filter_map(|slice| PeerSlice::namespace_of(slice)).chain(policies).collect();
        namespaces.into_iter().map(|name| key_of(name)).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, _: Moment) -> Outcome {
        let mut earlier = self.parsed.remove(&key.name).unwrap_or_default();
        let mut policies = BTreeMap::new();
        let mut notes = Vec::new();
        for object in snapshot.dynamic_in(&NETWORK_POLICY, &key.name) {
            let name = &object.meta().name;
            let unchanged = earlier.remove(name).filter(|(known, _)| known == object);
            let Some(policy) = unchanged.map(|(_, policy)| policy).or_else(|| Policy::of(object)) else { continue };
            notes.extend(policy.too_large.map(|too_large| set_aside(object, too_large)));
            policies.insert(name.clone(), (object.clone(), policy));
        }
        let queries: BTreeMap<&Str, &Query> =
            policies.values().flat_map(|(_, policy)| policy.queries()).map(|query| (&query.id, query)).collect();
        let wanted = queries.values().map(|query| (query.id.clone(), query.resolve(snapshot))).collect();
        match queries.is_empty() {
            true => self.queries.remove(&key.name),
            false => self.queries.insert(key.name.clone(), queries.into_values().cloned().collect()),
        };
        if !policies.is_empty() {
            self.parsed.insert(key.name.clone(), policies);
        }
        Outcome { writes: plan(snapshot, &key.name, wanted), notes, ..Outcome::default() }
    }
}

/// Returns the warning about a policy that was stored before its limits existed.
fn set_aside(policy: &Object, too_large: TooLarge) -> Note {
    let message = format!("{}. {}", too_large.consequence(), too_large.remedy());
    Note { about: policy.key(), uid: policy.meta().uid.clone(), is_warning: true, reason: TooLarge::REASON, message }
}

/// Returns the writes that give the slices of a namespace these members, by query. An address stays in
/// its slice: during a move, nodes would see it in neither.
fn plan(snapshot: &Snapshot, namespace: &Str, mut missing: BTreeMap<Str, Members>) -> Vec<Write> {
    let slices = snapshot.in_namespace::<EndpointSlice>(SLICE_NAMESPACE);
    let slices = slices.filter(|slice| PeerSlice::namespace_of(slice) == Some(namespace));
    let mut kept = Vec::new();
    for (slice, old) in slices.filter_map(|slice| Some(slice).zip(PeerSlice::read(slice))) {
        let mut new = old.clone();
        let mut wanted = missing.get_mut(&old.query).and_then(|members| members.get_mut(&old.port));
        new.addresses.retain(|address| wanted.as_mut().is_some_and(|wanted| wanted.remove(address)));
        kept.push((slice, old, new));
    }
    let mut writes = Vec::new();
    for (slice, old, mut new) in kept {
        if let Some(rest) = missing.get_mut(&old.query).and_then(|members| members.get_mut(&old.port)) {
            let room = SLICE_LIMIT.saturating_sub(new.addresses.len());
            new.addresses.extend(std::iter::from_fn(|| rest.pop_first()).take(room));
        }
        if new.addresses.is_empty() {
            writes.extend((!slice.metadata.is_deleting()).then(|| delete_slice(slice)));
        } else if new != old {
            let changed = new.written_to(EndpointSlice::clone(slice));
            writes.push(Write::Update(EndpointSlice::into_object(Arc::new(changed)), Part::Main));
        }
    }
    for (query, members) in missing {
        let names = (0_u32..).map(|index| Str::from(format!("policy-peers-{query}-{index}")));
        let mut names = names.filter(|name| snapshot.get::<EndpointSlice>(SLICE_NAMESPACE, name).is_none());
        for (port, addresses) in members {
            for (chunk, name) in Vec::from_iter(addresses).chunks(SLICE_LIMIT).zip(&mut names) {
                let addresses = chunk.iter().copied().collect();
                let content = PeerSlice { namespace: namespace.clone(), query: query.clone(), port, addresses };
                let mut slice = content.written_to(EndpointSlice::default());
                slice.metadata.name = name;
                writes.push(Write::Create(Object::EndpointSlice(Arc::new(slice))));
            }
        }
    }
    writes
}
