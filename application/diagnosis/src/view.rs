//! The scene as checks see it. Each look at something that was not read yet notes a want.

use crate::finding::{Diagnosis, Finding, merge, named};
use crate::near;
use crate::reader::{Collection, Log};
use crate::scene::{Scene, Subject, Want};
use std::cell::{OnceCell, RefCell};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use steersman_application::network::policy::Policies;
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::ledger::Resources;
use steersman_domain::{Event, Key, Kind, Map, Object, ObjectMeta, Pod, Resource, Str, Time};
use steersman_kubernetes::human_duration;

/// The time that a step of a healthy cluster may take without any sign of progress.
pub(crate) const GRACE: Duration = Duration::from_secs(30);
/// The same for steps that wait for other systems, such as a registry or a cloud provider.
pub(crate) const LONG_GRACE: Duration = Duration::from_secs(300);

/// The objects of a namespace by a pair of words.
type Index<'a, T> = BTreeMap<(&'a str, &'a str), Vec<&'a T>>;
type Indexes<'a, T> = RefCell<BTreeMap<Str, Rc<Index<'a, T>>>>;

pub(crate) struct View<'a> {
    pub(crate) scene: &'a Scene,
    pub(crate) subject: &'a Subject,
    wants: RefCell<Vec<Want>>,
    unseen: RefCell<BTreeMap<String, &'a str>>,
    pub(crate) checked: RefCell<BTreeMap<Key, Vec<Finding>>>,
    /// The results of [`View::once`].
    shared: RefCell<BTreeMap<(Str, String), Vec<Finding>>>,
    /// The remedies for missing objects.
    advice: RefCell<BTreeMap<Key, String>>,
    events: Indexes<'a, Event>,
    labels: Indexes<'a, Pod>,
    /// The one log that stands for all containers of a controller that fail alike.
    samples: RefCell<BTreeMap<(Str, String), Log>>,
    pub(crate) policies: OnceCell<Policies>,
    /// The requests of the pods of each node.
    pub(crate) allocated: OnceCell<BTreeMap<&'a str, Resources>>,
    /// The workloads with a pod that is being deleted.
    pub(crate) shrinking: OnceCell<BTreeSet<Key>>,
}

/// Returns the time at which an event last happened.
pub(crate) fn last_seen(event: &Event) -> Time {
    let series = event.extra.get("series").and_then(|text| serde_json::from_str::<serde_json::Value>(text).ok());
    let repeated = series.and_then(|series| Time::parse(series["lastObservedTime"].as_str()?).ok());
    let first = event.event_time.map(|time| time.0).or(event.metadata.creation_timestamp);
    repeated.or(event.last_timestamp).or(first).unwrap_or_default()
}

impl<'a> View<'a> {
    pub(crate) fn new(scene: &'a Scene, subject: &'a Subject) -> Self {
        View {
            scene,
            subject,
            wants: RefCell::default(),
            unseen: RefCell::default(),
            checked: RefCell::default(),
            shared: RefCell::default(),
            advice: RefCell::default(),
            events: RefCell::default(),
            labels: RefCell::default(),
            samples: RefCell::default(),
            policies: OnceCell::new(),
            allocated: OnceCell::new(),
            shrinking: OnceCell::new(),
        }
    }

    /// Returns the diagnosis, and what would improve it: lists first, and then details of the worst findings first.
    pub(crate) fn diagnose(self) -> (Diagnosis, Vec<Want>) {
        let mut findings = merge(match self.subject {
            Subject::Cluster => self.check_all(""),
            Subject::Namespaces(all) => all.iter().flat_map(|namespace| self.check_all(namespace)).collect(),
            Subject::Object(object) => self.check(object),
        });
        findings.sort_by_key(|finding| (finding.severity, Reverse(finding.affected.len())));
        findings.iter_mut().for_each(|finding| finding.change = self.change(&finding.suspects).unwrap_or_default());
        let mut unseen: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        self.unseen.take().into_iter().for_each(|(kind, reason)| unseen.entry(reason).or_default().push(kind));
        let unseen = unseen.into_iter().map(|(reason, kinds)| format!("{}: {reason}", kinds.join(", "))).collect();
        let mut wants = self.wants.take();
        let mut seen = BTreeSet::new();
        wants.retain(|want| seen.insert(want.clone()));
        wants.sort_by_key(|want| [matches!(want, Want::List(_)), !matches!(want, Want::History(_))].map(Reverse));
        (Diagnosis { findings, unseen }, wants)
    }

    pub(crate) fn want(&self, want: Want) {
        let mut wants = self.wants.borrow_mut();
        if wants.last() != Some(&want) {
            wants.push(want);
        }
    }

    /// Returns whether the user has asked for this very object.
    pub(crate) fn is_subject(&self, key: &Key) -> bool {
        matches!(self.subject, Subject::Object(object) if object.key() == *key)
    }

    pub(crate) fn is_older(&self, time: Option<Time>, age: Duration) -> bool {
        time.is_some_and(|time| self.scene.now.since(time) >= age)
    }

    /// Returns the time that has passed, such as `5m`.
    pub(crate) fn age(&self, time: Option<Time>) -> String {
        human_duration(time.map_or(0, |time| self.scene.now.since(time).as_secs().try_into().unwrap_or(0)))
    }

    /// Returns whether the scene has all objects of a collection.
    pub(crate) fn knows(&self, collection: &Collection) -> bool {
        let whole = collection.within("");
        let listed = &self.scene.listed;
        // Few namespaces need their configuration looked at, and it is large.
        let is_wide = *self.subject == Subject::Cluster && !matches!(whole.key().kind, Kind::Secret | Kind::ConfigMap);
        match (listed.get(&whole), listed.get(collection)) {
            (Some(Ok(())), _) | (_, Some(Ok(()))) => return true,
            (_, Some(Err(reason))) => _ = self.unseen.borrow_mut().insert(whole.names().plural.into(), reason),
            (None, None) if is_wide => self.want(Want::List(whole)),
            (_, None) => self.want(Want::List(collection.clone())),
        }
        false
    }

    /// Returns the objects of the kind and the namespace of a key.
    pub(crate) fn objects(&self, like: &Key) -> Vec<&'a Object> {
        let collection = Collection::of(like);
        self.knows(&collection);
        collection.select(&self.scene.snapshot)
    }

    /// Returns the objects of a namespace, or all if it is empty.
    pub(crate) fn all<T: Resource>(&self, namespace: &str) -> Vec<&'a T> {
        let objects = self.objects(&Key::new(T::KIND, namespace, ""));
        objects.into_iter().filter_map(|object| Some(&**T::from_object(object)?)).collect()
    }

    pub(crate) fn dynamic(&self, kind: &DynamicKind, namespace: &str) -> Vec<&'a Object> {
        self.objects(&kind.key(namespace, ""))
    }

    pub(crate) fn object(&self, key: &Key) -> Option<&'a Object> {
        self.scene.snapshot.object(key).or_else(|| {
            self.knows(&Collection::of(key));
            None
        })
    }

    pub(crate) fn get<T: Resource>(&self, namespace: &str, name: &str) -> Option<&'a T> {
        Some(T::from_object(self.object(&Key::new(T::KIND, namespace, name))?)?)
    }

    /// Returns the objects of a kind that an object controls.
    pub(crate) fn controlled<T: Resource>(&self, owner: &ObjectMeta) -> Vec<&'a T> {
        self.knows(&Collection::of(&Key::new(T::KIND, &owner.namespace, "")));
        self.scene.snapshot.controlled::<T>(&owner.uid).map(|object| &**object).collect()
    }

    /// Returns a finding if an object certainly does not exist. `need` completes "does not exist, but …".
    pub(crate) fn missing(&self, key: &Key, need: &str) -> Option<Finding> {
        if self.object(key).is_some() || !self.knows(&Collection::of(key)) {
            return None;
        }
        let advise = || match near::name(key.object_name(), self.objects(key).into_iter().map(|it| &*it.meta().name)) {
            Some(other) => format!("Did you mean {other}? Correct the name, or create {}.", named(key)),
            None => format!("Create {}, or correct the name.", named(key)),
        };
        let remedy = self.advice.borrow_mut().entry(key.clone()).or_insert_with(advise).clone();
        let finding = Finding::error(key, "NotFound", format!("it does not exist, but {need}"));
        Some(finding.remedy(remedy).suspect(key, ""))
    }

    fn index<T: Resource, I: Iterator<Item = (&'a str, &'a str)>>(
        &self,
        indexes: &Indexes<'a, T>,
        namespace: &str,
        keys: impl Fn(&'a T) -> I,
    ) -> Rc<Index<'a, T>> {
        let build = || {
            let mut index = Index::new();
            for object in self.all::<T>(namespace) {
                keys(object).for_each(|key| index.entry(key).or_default().push(object));
            }
            Rc::new(index)
        };
        indexes.borrow_mut().entry(namespace.into()).or_insert_with(build).clone()
    }

    /// Returns the warnings about an object of a namespace, newest first.
    pub(crate) fn warnings(&self, kind: &str, meta: &ObjectMeta) -> Vec<&'a Event> {
        let about = |event: &'a Event| [(&*event.involved_object.kind, &*event.involved_object.name)].into_iter();
        let index = self.index(&self.events, &meta.namespace, about);
        let mut events: Vec<&'a Event> = lookup(&index, kind, &meta.name);
        let is_of_it = |event: &Event| event.involved_object.uid == meta.uid || event.involved_object.uid.0.is_empty();
        events.retain(|event| event.kind == "Warning" && is_of_it(event));
        events.sort_by_key(|event| Reverse(last_seen(event)));
        events
    }

    /// Returns the pods with some labels that have not ended.
    pub(crate) fn selected(&self, namespace: &str, selector: &Map<Str>) -> Vec<&'a Pod> {
        let labels = |pod: &'a Pod| pod.metadata.labels.iter().map(|(key, value)| (&**key, &**value));
        let index = self.index(&self.labels, namespace, labels);
        let count = |(key, value): &(&Str, &Str)| index.as_ref().get(&(&***key, &***value)).map_or(0, Vec::len);
        let rarest = selector.iter().min_by_key(count);
        let mut pods = rarest.map(|(key, value)| lookup(&index, key, value)).unwrap_or_default();
        pods.retain(|pod| !pod.is_terminal() && has_labels(&pod.metadata.labels, selector));
        pods
    }

    /// Shares a result between the pods of a controller with the same symptom, if it is costly.
    pub(crate) fn once(&self, pod: &Pod, symptom: &str, find: impl FnOnce() -> Vec<Finding>) -> Vec<Finding> {
        let Some(owner) = pod.metadata.controller().filter(|owner| owner.kind != "DaemonSet") else { return find() };
        let id = (owner.uid.0.clone(), symptom.to_owned());
        let known = self.shared.borrow().get(&id).cloned();
        known.unwrap_or_else(|| {
            let found = find();
            self.shared.borrow_mut().insert(id, found.clone());
            found
        })
    }

    /// Returns the last lines of a container, or of one of a pod with the same controller and `symptom`.
    pub(crate) fn log(&self, pod: &Pod, container: &Str, previous: bool, symptom: &str) -> Vec<&'a str> {
        let owner = pod.metadata.controller().map_or(&pod.metadata.uid, |owner| &owner.uid);
        let mut samples = self.samples.borrow_mut();
        let own = || Log { pod: pod.key(), container: container.clone(), previous };
        let log = samples.entry((owner.0.clone(), format!("{container} {symptom}"))).or_insert_with(own);
        let text = self.scene.logs.get(log).map(String::as_str).unwrap_or_else(|| {
            self.want(Want::Log(log.clone()));
            ""
        });
        text.lines().filter(|line| !line.trim().is_empty()).collect()
    }
}

fn lookup<'a, T>(index: &Index<'a, T>, first: &str, second: &str) -> Vec<&'a T> {
    let shorter: &BTreeMap<(&str, &str), Vec<&'a T>> = index;
    shorter.get(&(first, second)).cloned().unwrap_or_default()
}

pub(crate) fn has_labels(labels: &Map<Str>, selector: &Map<Str>) -> bool {
    selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}
