//! All that is known for a diagnosis.

use crate::edit::Edit;
use crate::logs::Digest;
use crate::reader::{Collection, Log, Predecessor, Reader, Usage};
use crate::traffic::Traffic;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::gateway::{ENTRY_TYPE, Entry, Problem};
use steersman_application::hiding::masked_values;
use steersman_application::snapshot::Snapshot;
use steersman_application::trends::Trend;
use steersman_domain::inspection::{Inspection, Query};
use steersman_domain::{Key, Object, Pod, Resource as _, Str, Time};

/// The scope of a diagnosis.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Subject {
    /// Everything.
    Cluster,
    /// The objects of some namespaces.
    Namespaces(Vec<Str>),
    /// An object, and all that it depends on. States that are intended, such as a suspended CronJob, are reported too.
    Object(Object),
    /// An object for which a command waits. Unlike for [`Subject::Object`], ready pods count as healthy: while an
    /// application starts, its parts log errors about each other.
    Awaited(Object),
    /// Some objects, such as those that a label selector matches. Each is examined as it is in its namespace.
    Selection(Vec<Object>),
}

impl Subject {
    pub(crate) fn object(&self) -> Option<&Object> {
        match self {
            Subject::Object(object) | Subject::Awaited(object) => Some(object),
            Subject::Cluster | Subject::Namespaces(_) | Subject::Selection(_) => None,
        }
    }
}

/// Something that a check has looked for, and that the scene lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Want {
    /// The objects of a collection.
    List(Collection),
    /// The last lines of a container.
    Log(Log),
    /// The last lines of the same container in the pod before.
    EarlierLog(Predecessor),
    /// Whether a pod accepts connections on a port.
    Port(PodPort),
    /// The sockets or some files of a pod.
    Inspection(Key, Query),
    /// The latest state of a pod that was found with a closed port.
    Latest(Key),
    /// The CPU and memory that a pod uses.
    Usage(Key),
    /// The recent requests through some Services, Ingresses or routes.
    Traffic(Vec<Key>),
    /// The recent requests through all routes of a Namespace.
    NamespaceTraffic(Key),
    /// The last week of a workload.
    Trend(Key),
    /// The recorded changes of an object.
    History(Key),
    /// The objects of a collection that have changed since a time.
    Changed(Collection, Time),
}

impl Want {
    /// Returns the namespace against whose budget the read counts.
    pub(crate) fn namespace(&self) -> &str {
        match self {
            Want::List(collection) | Want::Changed(collection, _) => collection.namespace(),
            Want::Log(Log { pod: key, .. })
            | Want::EarlierLog(Predecessor { pod: key, .. })
            | Want::Port(PodPort { pod: key, .. })
            | Want::Inspection(key, _)
            | Want::Latest(key)
            | Want::Usage(key)
            | Want::NamespaceTraffic(key)
            | Want::Trend(key)
            | Want::History(key) => key.namespace.as_str(),
            Want::Traffic(_) => "",
        }
    }

    /// Returns whether the read is subject to the limits of a diagnosis. Lists are not, because a pod's Secrets are
    /// needed to hide their values. Neither is a pod's latest state, which only follows a read that was counted.
    pub(crate) fn is_limited(&self) -> bool {
        !matches!(self, Want::List(_) | Want::Latest(_))
    }
}

/// A want with the result of its read. A failure is a result too, so that the same want does not come up again.
pub(crate) enum Answer {
    List(Collection, Result<Vec<Object>, String>),
    Log(Log, Option<String>),
    EarlierLog(Predecessor, Option<String>),
    Port(PodPort, Option<bool>),
    Inspection(Key, Query, Option<Box<Inspection>>),
    Latest(Key, Option<Arc<Pod>>),
    Usage(Key, Option<Usage>),
    Traffic(Traffic),
    NamespaceTraffic(Key, Traffic),
    Trend(Key, Option<Trend>),
    History(Key, Vec<Edit>),
    Changed(Collection, Time, Vec<Key>),
}

impl Answer {
    pub(crate) async fn read(reader: &(impl Reader + ?Sized), listed: &Snapshot, want: Want) -> Self {
        match want {
            Want::List(collection) => Answer::List(collection.clone(), reader.list(&collection).await),
            Want::Log(log) => Answer::Log(log.clone(), reader.log(&log).await),
            Want::EarlierLog(pod) => Answer::EarlierLog(pod.clone(), reader.earlier_log(&pod).await),
            Want::Port(port) => Answer::Port(port.clone(), reader.is_listening(&port.pod, port.number).await),
            Want::Inspection(pod, query) => {
                let inspection = reader.inspect(&pod, &query).await;
                Answer::Inspection(pod, query, inspection.map(Box::new))
            }
            Want::Latest(key) => match listed.get::<Pod>(&key.namespace, &key.name) {
                Some(pod) => Answer::Latest(key, reader.latest(pod).await),
                None => Answer::Latest(key, None),
            },
            Want::Usage(pod) => Answer::Usage(pod.clone(), reader.usage(&pod).await),
            Want::Trend(workload) => Answer::Trend(workload.clone(), reader.trend(&workload).await),
            Want::Traffic(entrances) => Answer::Traffic(reader.traffic(&entrances).await),
            Want::NamespaceTraffic(key) => Answer::NamespaceTraffic(key.clone(), reader.traffic(&[key]).await),
            Want::History(key) => Answer::History(key.clone(), reader.history(&key).await),
            Want::Changed(collection, since) => {
                let keys = reader.changed(&collection, since).await;
                Answer::Changed(collection, since, keys)
            }
        }
    }
}

/// The keys and the values of each Secret. They are kept apart from the objects, so that no check shows one by mistake.
#[derive(Default)]
pub(crate) struct SecretValues(pub(crate) BTreeMap<Key, Vec<(String, String)>>);

/// A TCP port of a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PodPort {
    pub(crate) pod: Key,
    pub(crate) number: u16,
}

/// All that has been read for a diagnosis so far.
#[derive(Default)]
pub(crate) struct Scene {
    pub(crate) now: Time,
    pub(crate) snapshot: Snapshot,
    /// The collections that were asked for. An error is the reason why the reader could not list one.
    pub(crate) listed: BTreeMap<Collection, Result<(), String>>,
    /// The problems that Steersman's gateway reports for each Ingress.
    pub(crate) problems: BTreeMap<Key, Vec<Problem>>,
    pub(crate) secrets: SecretValues,
    /// The failures in the recent log of each running container, or `None` if the reader cannot get that log.
    pub(crate) digests: BTreeMap<Log, Option<Digest>>,
    /// The same for the pods before them.
    pub(crate) earlier_digests: BTreeMap<Predecessor, Option<Digest>>,
    /// The text of each other log, or `None` if the reader cannot get it.
    pub(crate) logs: BTreeMap<Log, Option<String>>,
    /// The usage of each pod, or `None` if it is not measured.
    pub(crate) usages: BTreeMap<Key, Option<Usage>>,
    /// The requests that reach the subject.
    pub(crate) traffic: Option<Traffic>,
    /// The requests that reach each Namespace, if the subject is only a part of it.
    pub(crate) namespace_traffic: BTreeMap<Key, Traffic>,
    /// The last week of each workload, or `None` if it is not recorded.
    pub(crate) trends: BTreeMap<Key, Option<Trend>>,
    /// Whether each port accepts connections, or `None` if the reader cannot tell.
    pub(crate) ports: BTreeMap<PodPort, Option<bool>>,
    /// The answers of the nodes about their pods, or `None` where a node gives none.
    pub(crate) inspections: BTreeMap<(Key, Query), Option<Inspection>>,
    /// The pods that were read again after their ports, or `None` for a pod that is gone.
    pub(crate) latest: BTreeMap<Key, Option<Arc<Pod>>>,
    /// The changes of each object, oldest first.
    pub(crate) edits: BTreeMap<Key, Vec<Edit>>,
    /// The objects of a collection that have changed since a time, the last one at the end.
    pub(crate) changed: BTreeMap<(Collection, Time), Vec<Key>>,
}

impl Scene {
    /// Adds an object. A Secret keeps only its keys.
    pub(crate) fn put(&mut self, mut object: Object) {
        if let Object::Secret(secret) = &mut object {
            // The gateway keeps its routing table in Secrets, so their problems are taken out before the values go.
            if secret.kind == ENTRY_TYPE
                && let Ok(entry) = Entry::decode(secret)
                && entry.source.kind == "Ingress"
            {
                self.problems.insert(entry.source.key(), entry.problems);
            }
            self.secrets.0.insert(secret.key(), masked_values(secret));
            let secret = Arc::make_mut(secret);
            for value in secret.data.values_mut().chain(secret.string_data.values_mut()) {
                *value = Str::default();
            }
        }
        self.snapshot.insert(&object.key(), &object);
    }

    pub(crate) fn add(&mut self, answer: Answer) {
        match answer {
            Answer::List(collection, objects) => {
                let listed = objects.map(|objects| objects.into_iter().for_each(|object| self.put(object)));
                self.listed.insert(collection, listed);
            }
            Answer::Log(log, text) => {
                // A kubelet gives this text with the status 200 for a container that it has already removed.
                let text = text.filter(|text| !text.starts_with("unable to retrieve container logs"));
                if log.is_recent() {
                    self.digests.insert(log, text.as_deref().map(Digest::of));
                } else {
                    self.logs.insert(log, text);
                }
            }
            Answer::EarlierLog(pod, text) => _ = self.earlier_digests.insert(pod, text.as_deref().map(Digest::of)),
            Answer::Port(port, is_listening) => _ = self.ports.insert(port, is_listening),
            Answer::Inspection(pod, query, answer) => _ = self.inspections.insert((pod, query), answer.map(|it| *it)),
            Answer::Latest(key, pod) => _ = self.latest.insert(key, pod),
            Answer::Usage(pod, usage) => _ = self.usages.insert(pod, usage),
            Answer::Trend(workload, trend) => _ = self.trends.insert(workload, trend),
            Answer::Traffic(traffic) => self.traffic = Some(traffic),
            Answer::NamespaceTraffic(namespace, traffic) => _ = self.namespace_traffic.insert(namespace, traffic),
            Answer::History(key, edits) => {
                _ = self.edits.insert(key, edits.into_iter().map(Edit::by_variable).collect())
            }
            Answer::Changed(collection, since, keys) => _ = self.changed.insert((collection, since), keys),
        }
    }
}
