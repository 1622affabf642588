//! The scene as the checks see it.
//!
//! A check asks the view for objects, events and logs as if everything had been read. If something has not been read
//! yet, the view answers as if there were nothing, and notes a want. So an empty answer proves nothing by itself: a
//! check that reports an absence uses [`View::missing`] or [`View::knows`].

mod budget;
mod events;
mod index;
mod inside;
mod masks;
mod objects;
mod owners;
mod pods;
mod selectors;

use crate::finding::Finding;
use crate::reader::Log;
use crate::scene::{Scene, Subject, Want};
use index::Indexes;
use pods::Symptom;
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use steersman_application::hiding::Mask;
use steersman_application::network::policy::Policies;
use steersman_domain::ledger::Resources;
use steersman_domain::{Event, Key, Object, Pod, Service, Time};
use steersman_kubernetes::human_duration;

pub(crate) use events::last_seen;
pub(crate) use owners::controller_key;
pub(crate) use pods::Run;

/// The time that a step of a healthy cluster may take without any sign of progress.
pub(crate) const GRACE: Duration = Duration::from_secs(30);
/// The time that a step may take if it waits for another system, such as a registry or a cloud provider.
pub(crate) const LONG_GRACE: Duration = Duration::from_secs(300);

/// The ConfigMap with its own certificate that the cluster mounts into every pod. No user edits it.
pub(crate) const ROOT_CERTIFICATE: &str = "kube-root-ca.crt";

/// The number of notes of one diagnosis.
const MAX_NOTES: usize = 10;

/// The state of one run of the checks. Most fields are caches, without which a large cluster would take quadratic time.
pub(crate) struct View<'a> {
    pub(crate) scene: &'a Scene,
    pub(crate) subject: &'a Subject,
    wants: RefCell<Vec<Want>>,
    /// The kinds, logs and measurements that a check has needed and could not get, each with the reason.
    unseen: RefCell<BTreeMap<String, &'a str>>,
    /// The workloads of which a diagnosis without a named object lacks a detail, by that detail and the reason.
    shallow: RefCell<BTreeMap<(&'static str, &'a str), BTreeSet<String>>>,
    notes: RefCell<BTreeSet<String>>,
    /// The faults of ready pods that are too young to count.
    pub(crate) unsettled: RefCell<BTreeSet<String>>,
    /// For a release: the published TCP ports of each workload, with whether all examined pods listen on them.
    pub(crate) published_ports: RefCell<BTreeMap<(Key, u16), bool>>,
    /// The work that was done for each namespace.
    steps: RefCell<budget::Steps>,
    /// The confidential values of each pod and each namespace.
    masks: RefCell<BTreeMap<Key, Rc<Mask>>>,
    /// The findings of each object that has been checked.
    pub(crate) checked: RefCell<BTreeMap<Key, Vec<Finding>>>,
    /// The results of [`View::once_per_controller`].
    shared_findings: RefCell<BTreeMap<Symptom, Vec<Finding>>>,
    /// The one log that is read for all containers of a controller that fail alike.
    sample_logs: RefCell<BTreeMap<Symptom, Log>>,
    /// The remedy for each missing object.
    remedies: RefCell<BTreeMap<Key, String>>,
    /// Events by the kind and the name of the object that they are about.
    events: Indexes<'a, Event>,
    /// Pods by the key and the value of each of their labels.
    labels: Indexes<'a, Pod>,
    /// Workloads by each label of their pods.
    workloads: Indexes<'a, Object>,
    /// Services by one entry of their selectors.
    services: Indexes<'a, Service>,
    /// Pods by the ConfigMap and the key of each of their confidential variables.
    passwords: Indexes<'a, Pod>,
    /// The NetworkPolicies, with their selectors resolved to addresses.
    pub(crate) policies: OnceCell<Policies>,
    /// The sum of the requests of the pods on each node.
    pub(crate) allocated: OnceCell<BTreeMap<&'a str, Resources>>,
    /// The workloads with a pod that is being deleted.
    pub(crate) shrinking: OnceCell<BTreeSet<Key>>,
    /// The number of pods on each node whose deletion is overdue.
    pub(crate) overdue: OnceCell<BTreeMap<&'a str, usize>>,
}

impl<'a> View<'a> {
    pub(crate) fn new(scene: &'a Scene, subject: &'a Subject) -> Self {
        View {
            scene,
            subject,
            wants: RefCell::default(),
            unseen: RefCell::default(),
            shallow: RefCell::default(),
            notes: RefCell::default(),
            unsettled: RefCell::default(),
            published_ports: RefCell::default(),
            steps: RefCell::default(),
            masks: RefCell::default(),
            checked: RefCell::default(),
            shared_findings: RefCell::default(),
            sample_logs: RefCell::default(),
            remedies: RefCell::default(),
            events: Indexes::new(),
            labels: Indexes::new(),
            workloads: Indexes::new(),
            services: Indexes::new(),
            passwords: Indexes::new(),
            policies: OnceCell::new(),
            allocated: OnceCell::new(),
            shrinking: OnceCell::new(),
            overdue: OnceCell::new(),
        }
    }

    /// Notes something to read before the next run of the checks.
    pub(crate) fn want(&self, want: Want) {
        let mut wants = self.wants.borrow_mut();
        // The pods of a workload ask for the same thing one after the other, so this keeps the list short.
        if wants.last() != Some(&want) {
            wants.push(want);
        }
    }

    /// Returns the result of a read, and asks for that read if the scene lacks it.
    pub(crate) fn answer<K: Ord, V>(&self, answers: &'a BTreeMap<K, V>, key: K, want: fn(K) -> Want) -> Option<&'a V> {
        let answer = answers.get(&key);
        if answer.is_none() {
            self.want(want(key));
        }
        answer
    }

    /// Returns the wants in the order in which they were noted. A want can occur several times.
    pub(crate) fn into_wants(self) -> Vec<Want> {
        self.wants.into_inner()
    }

    /// Notes something that the checks have not looked at.
    pub(crate) fn skip(&self, what: String, reason: &'a str) {
        self.unseen.borrow_mut().insert(what, reason);
    }

    /// Notes a detail of a workload with ready pods that the checks have not looked at, such as its `logs`. Without a
    /// named object that is a note, so that the diagnosis of a healthy cluster has nothing unseen.
    pub(crate) fn skip_detail(&self, detail: &'static str, workload: &str, reason: &'a str) {
        if self.is_named() {
            self.skip(format!("the {detail} of {workload}"), reason);
        } else {
            self.shallow.borrow_mut().entry((detail, reason)).or_default().insert(workload.to_owned());
        }
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        let all = self.notes.borrow();
        let mut notes: Vec<String> = all.iter().take(MAX_NOTES).cloned().collect();
        if all.len() > MAX_NOTES {
            notes.push(format!("{} more; specify a namespace or a workload", all.len() - MAX_NOTES));
        }
        for ((detail, reason), workloads) in self.shallow.borrow().iter() {
            let whose = match Vec::from_iter(workloads)[..] {
                [only] => only.clone(),
                _ => format!("{} workloads", workloads.len()),
            };
            notes.push(format!("the {detail} of {whose} were not checked: {reason}"));
        }
        notes
    }

    /// Returns all that the checks have needed and could not read, with one line for each reason.
    pub(crate) fn unseen(&self) -> Vec<String> {
        let mut by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (kind, reason) in self.unseen.borrow().iter() {
            by_reason.entry(*reason).or_default().push(kind.clone());
        }
        by_reason.into_iter().map(|(reason, kinds)| format!("{}: {reason}", kinds.join(", "))).collect()
    }

    /// Returns whether the user has named an object, as opposed to the cluster or some namespaces.
    pub(crate) fn is_named(&self) -> bool {
        self.subject.object().is_some()
    }

    /// Returns whether the user has asked for this very object.
    pub(crate) fn is_subject(&self, key: &Key) -> bool {
        self.subject.object().is_some_and(|object| object.key() == *key)
    }

    /// Returns whether at least `age` has passed since a time. An unknown time counts as recent.
    pub(crate) fn is_older(&self, time: Option<Time>, age: Duration) -> bool {
        time.is_some_and(|time| self.scene.now.since(time) >= age)
    }

    /// Returns how long ago a time was, such as `5m`.
    pub(crate) fn age(&self, time: Option<Time>) -> String {
        let seconds = time.map_or(0, |time| self.scene.now.since(time).as_secs());
        human_duration(seconds.try_into().unwrap_or(0))
    }
}
