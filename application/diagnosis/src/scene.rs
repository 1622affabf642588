//! All that is known for a diagnosis.

use crate::edit::Edit;
use crate::reader::{Collection, Log, Reader, Usage};
use crate::traffic::Traffic;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::gateway::{ENTRY_TYPE, Entry, Problem};
use steersman_application::snapshot::Snapshot;
use steersman_domain::{Key, Object, Str, Time};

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
}

impl Subject {
    pub(crate) fn object(&self) -> Option<&Object> {
        match self {
            Subject::Object(object) | Subject::Awaited(object) => Some(object),
            Subject::Cluster | Subject::Namespaces(_) => None,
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
    /// Whether a pod accepts connections on a port.
    Port(PodPort),
    /// The CPU and memory that a pod uses.
    Usage(Key),
    /// The recent requests through some Services, Ingresses or routes.
    Traffic(Vec<Key>),
    /// The recorded changes of an object.
    History(Key),
}

/// A TCP port of a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PodPort {
    pub(crate) pod: Key,
    pub(crate) number: u16,
}

/// All that has been read for a diagnosis so far.
#[derive(Debug, Default)]
pub(crate) struct Scene {
    pub(crate) now: Time,
    pub(crate) snapshot: Snapshot,
    /// The collections that were asked for. An error is the reason why the reader could not list one.
    pub(crate) listed: BTreeMap<Collection, Result<(), String>>,
    /// The problems that Steersman's gateway reports for each Ingress.
    pub(crate) problems: BTreeMap<Key, Vec<Problem>>,
    /// The text of each log, or `None` if the reader cannot get it.
    pub(crate) logs: BTreeMap<Log, Option<String>>,
    /// The usage of each pod, or `None` if it is not measured.
    pub(crate) usages: BTreeMap<Key, Option<Usage>>,
    /// The requests that reach the subject.
    pub(crate) traffic: Option<Traffic>,
    /// Whether each port accepts connections, or `None` if the reader cannot tell.
    pub(crate) ports: BTreeMap<PodPort, Option<bool>>,
    /// The changes of each object, oldest first.
    pub(crate) edits: BTreeMap<Key, Vec<Edit>>,
}

impl Scene {
    /// Adds an object. Of a Secret it keeps only the keys, so that no finding can show a value.
    pub(crate) fn put(&mut self, mut object: Object) {
        if let Object::Secret(secret) = &mut object {
            // The gateway keeps its routing table in Secrets, so their problems are taken out before the values go.
            if secret.kind == ENTRY_TYPE
                && let Ok(entry) = Entry::decode(secret)
                && entry.source.kind == "Ingress"
            {
                self.problems.insert(entry.source.key(), entry.problems);
            }
            let secret = Arc::make_mut(secret);
            for value in secret.data.values_mut().chain(secret.string_data.values_mut()) {
                *value = Str::default();
            }
        }
        self.snapshot.insert(&object.key(), &object);
    }

    /// Reads what a check wants. A failure is recorded too, so that the same want does not come up again.
    pub(crate) async fn read(&mut self, reader: &(impl Reader + ?Sized), want: Want) {
        match want {
            Want::List(collection) => match reader.list(&collection).await {
                Ok(objects) => {
                    for object in objects {
                        self.put(object);
                    }
                    self.listed.insert(collection, Ok(()));
                }
                Err(reason) => {
                    self.listed.insert(collection, Err(reason));
                }
            },
            Want::Log(log) => {
                let text = reader.log(&log).await;
                self.logs.insert(log, text);
            }
            Want::Port(port) => {
                let is_listening = reader.is_listening(&port.pod, port.number).await;
                self.ports.insert(port, is_listening);
            }
            Want::Usage(pod) => {
                let usage = reader.usage(&pod).await;
                self.usages.insert(pod, usage);
            }
            Want::Traffic(entrances) => self.traffic = Some(reader.traffic(&entrances).await),
            Want::History(key) => {
                let edits = reader.history(&key).await;
                self.edits.insert(key, edits);
            }
        }
    }
}
