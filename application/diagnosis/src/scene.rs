//! All that is known for a diagnosis.

use crate::edit::Edit;
use crate::reader::{Collection, Log, Reader};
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
}

/// Something that a check has looked for, and the scene lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Want {
    List(Collection),
    Log(Log),
    Port(Key, u16),
    History(Key),
}

#[derive(Debug, Default)]
pub(crate) struct Scene {
    pub(crate) now: Time,
    pub(crate) snapshot: Snapshot,
    pub(crate) listed: BTreeMap<Collection, Result<(), String>>,
    /// The problems that Steersman's gateway reports for Ingresses.
    pub(crate) problems: BTreeMap<Key, Vec<Problem>>,
    pub(crate) logs: BTreeMap<Log, String>,
    pub(crate) ports: BTreeMap<(Key, u16), Option<bool>>,
    pub(crate) edits: BTreeMap<Key, Vec<Edit>>,
}

impl Scene {
    /// Adds an object. Of a Secret it keeps only the keys, so that no finding can show a value.
    pub(crate) fn put(&mut self, mut object: Object) {
        if let Object::Secret(secret) = &mut object {
            let entry = (secret.kind == ENTRY_TYPE).then(|| Entry::decode(secret).ok()).flatten();
            self.problems
                .extend(entry.filter(|it| it.source.kind == "Ingress").map(|it| (it.source.key(), it.problems)));
            let secret = Arc::make_mut(secret);
            secret.data.values_mut().chain(secret.string_data.values_mut()).for_each(|value| *value = Str::default());
        }
        self.snapshot.insert(&object.key(), &object);
    }

    pub(crate) async fn read(&mut self, reader: &(impl Reader + ?Sized), want: Want) {
        match want {
            Want::List(collection) => {
                let listed = reader.list(&collection).await;
                let listed = listed.map(|objects| objects.into_iter().for_each(|object| self.put(object)));
                self.listed.insert(collection, listed);
            }
            Want::Log(log) => _ = self.logs.insert(log.clone(), reader.log(&log).await),
            Want::Port(pod, port) => _ = self.ports.insert((pod.clone(), port), reader.is_listening(&pod, port).await),
            Want::History(key) => _ = self.edits.insert(key.clone(), reader.history(&key).await),
        }
    }
}
