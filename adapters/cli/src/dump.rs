//! Dumps of a cluster: the output of `kubectl get -o yaml` or `-o json`, and of `kubectl cluster-info dump`.

mod contents;
mod definitions;

use crate::out;
use anyhow::{Context as _, bail, ensure};
use async_trait::async_trait;
use contents::Contents;
use definitions::GroupKind;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use steersman_application::snapshot::Snapshot;
use steersman_diagnosis::{Collection, Log, Reader};
use steersman_domain::dynamic::{DynamicKind, builtin};
use steersman_domain::{Key, Kind, Object, Time};
use steersman_projects::files::{self, Document};

/// The fields with times of the past.
const TIMES: [&str; 7] = [
    "creationTimestamp",
    "lastTimestamp",
    "lastTransitionTime",
    "lastHeartbeatTime",
    "renewTime",
    "startedAt",
    "finishedAt",
];

/// The objects and logs of a dump.
#[derive(Debug, Default)]
pub struct Dump {
    /// The latest time in it.
    pub time: Time,
    snapshot: Snapshot,
    /// The groups and kinds of which it has objects.
    kinds: BTreeMap<[String; 2], Collection>,
    /// The kinds with their namespaces.
    listed: BTreeSet<Collection>,
    /// The logs by `CONTAINER of pod NAMESPACE/NAME`.
    logs: BTreeMap<String, String>,
}

fn latest(value: &Value) -> Option<Time> {
    match value {
        Value::Array(items) => items.iter().filter_map(latest).max(),
        Value::Object(fields) => {
            let own = |(name, field): (&String, &Value)| match field.as_str() {
                Some(text) => TIMES.contains(&name.as_str()).then(|| Time::parse(text).ok())?,
                None => latest(field),
            };
            fields.iter().filter_map(own).max()
        }
        _ => None,
    }
}

/// Returns the objects of dumps or manifests.
///
/// # Errors
/// When one cannot be read, or has something else than objects.
pub fn documents(sources: &[PathBuf], recursive: bool) -> anyhow::Result<Vec<Document>> {
    let contents = Contents::read(sources, recursive)?;
    let is_dump = contents.documents.iter().any(|it| it.object["metadata"]["resourceVersion"].is_string());
    if is_dump {
        contents.print_skipped();
    } else {
        // Among manifests, a file without objects is a mistake.
        crate::errors::combine_errors(contents.skipped)?;
    }
    Ok(contents.documents)
}

/// Returns the objects in the text of a dump.
///
/// # Errors
/// When it has something else than objects and logs.
pub fn objects(origin: &str, text: &str) -> anyhow::Result<Vec<Value>> {
    let mut contents = Contents::default();
    contents.add_text(origin, text)?;
    Ok(contents.documents.into_iter().map(|document| document.object).collect())
}

/// Refuses a misspelt kind. The diagnosis would pass over its content.
fn check_spelling(GroupKind { group, kind }: &GroupKind, json: &Value) -> anyhow::Result<()> {
    let is_list = json["items"].is_array() && json["metadata"]["name"].is_null();
    ensure!(!is_list, "unknown kind {kind}, so its items were skipped: use List");
    let letters = kind.trim_matches(|char: char| !char.is_alphanumeric()).to_lowercase();
    for known in GroupKind::builtins().filter(|known| known.group == *group) {
        if known.kind.eq_ignore_ascii_case(&letters) || known.guessed_plural() == letters {
            bail!("unknown kind {kind}: use {}", known.kind);
        }
    }
    Ok(())
}

impl Dump {
    /// Reads files, directories or standard input.
    ///
    /// # Errors
    /// When one cannot be read, or none has an object of a known kind.
    pub fn read(sources: &[PathBuf]) -> anyhow::Result<Self> {
        let contents = Contents::read(sources, true)?;
        contents.print_skipped();
        let Contents { mut documents, logs, .. } = contents;
        let plurals = definitions::complete(&mut documents);
        let mut dump = Dump { logs, ..Dump::default() };
        let mut has_known = false;
        let mut unknown = BTreeSet::new();
        for Document { origin, object } in &documents {
            let names = GroupKind::of(object);
            let plural = plurals.get(&names).map(String::as_str);
            let is_known = names.is_builtin() || plural.is_some();
            has_known |= is_known;
            if !is_known {
                check_spelling(&names, object).with_context(|| format!("in {origin}"))?;
                let (api_version, kind) = files::object_kind(object);
                unknown.insert(format!("{kind} of {api_version}"));
            }
            // An object of an unknown kind can still be examined by its name.
            if is_known || object["metadata"]["name"].is_string() {
                dump.add(&names, plural, object).with_context(|| format!("in {origin}"))?;
            }
        }
        let unknown = Vec::from_iter(unknown).join(", ");
        ensure!(has_known, "no objects of a known kind were found, only {unknown}: check kind and apiVersion");
        if !unknown.is_empty() {
            out::eprintln(format!("note: these kinds are unknown and were not checked: {unknown}"));
        }
        Ok(dump)
    }

    fn add(&mut self, names: &GroupKind, plural: Option<&str>, json: &Value) -> anyhow::Result<()> {
        let group = names.group.as_str();
        let kind = names.kind.as_str();
        let namespace = json["metadata"]["namespace"].as_str().unwrap_or_default();
        let plural = plural.or(builtin::find(group, kind).map(|it| &*it.plural));
        let plural = plural.map_or_else(|| names.guessed_plural(), str::to_owned);
        let dynamic = DynamicKind { group: group.into(), kind: kind.into(), plural: plural.into(), namespaced: true };
        let like = |namespace| {
            Collection::of(
                &Kind::find(group, kind).map_or(dynamic.key(namespace, ""), |kind| Key::new(kind, namespace, "")),
            )
        };
        let object = like(namespace).decode(json.clone())?;
        self.snapshot.insert(&object.key(), &object);
        self.time = self.time.max(latest(json).unwrap_or_default());
        self.kinds.insert([group.into(), kind.into()], like(""));
        self.listed.insert(like(namespace));
        Ok(())
    }

    /// Returns its kinds with their objects.
    pub(crate) fn collections(&self) -> impl Iterator<Item = (&Collection, Vec<&Object>)> {
        self.kinds.values().map(|all| (all, all.select(&self.snapshot)))
    }

    /// Returns the log with this path and query in the API.
    pub fn log_at(&self, path: &str, query: &str) -> Option<&str> {
        let (namespace, pod) = path.strip_prefix("/api/v1/namespaces/")?.strip_suffix("/log")?.split_once("/pods/")?;
        let container = query.split('&').find_map(|pair| pair.strip_prefix("container="));
        let end = format!("{} of pod {namespace}/{pod}", container.unwrap_or_default());
        let found = self
            .logs
            .get(&end)
            .or_else(|| Some(self.logs.iter().find(|(name, _)| container.is_none() && name.ends_with(&end))?.1));
        found.map(String::as_str)
    }

    /// Returns an object by the name of its type, as in `deploy/web`.
    ///
    /// # Errors
    /// When there is none, or several and no namespace was named.
    pub fn find(&self, kind: &str, namespace: Option<&str>, name: &str) -> anyhow::Result<Object> {
        let word = kind.split('.').next().unwrap_or_default().to_lowercase();
        let is_meant = |all: &&Collection| {
            all.names().plural == word
                || all.names().kind.eq_ignore_ascii_case(&word)
                || all.key().kind.info().short_names.contains(&word.as_str())
        };
        let mut found: Vec<&Object> =
            self.kinds.values().filter(is_meant).flat_map(|all| all.select(&self.snapshot)).collect();
        found.retain(|it| {
            it.meta().name == name && namespace.is_none_or(|own| ["", own].contains(&&*it.meta().namespace))
        });
        match found[..] {
            [one] => Ok(one.clone()),
            [] => bail!("the dump has no {kind}/{name}"),
            _ => bail!("the dump has {kind}/{name} in several namespaces: choose one with --namespace"),
        }
    }
}

#[async_trait]
impl Reader for Dump {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        // A namespace of which it has nothing was probably not dumped.
        let has_namespace = || self.listed.iter().any(|it| it.namespace() == collection.namespace());
        let names = collection.names();
        let has_kind = self.kinds.contains_key(&[names.group.into(), names.kind.into()]);
        match has_kind && (collection.namespace().is_empty() || has_namespace()) {
            true => self.snapshot.list(collection).await,
            false => Err("the dump has none".to_owned()),
        }
    }

    async fn log(&self, log: &Log) -> Option<String> {
        self.logs.get(&format!("{} of pod {}/{}", log.container, log.pod.namespace, log.pod.name)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_kind_is_refused_and_not_passed_over() {
        let read = |text: &str| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(file.path(), format!("apiVersion: v1\n{text}")).unwrap();
            Dump::read(&[file.path().to_owned()])
        };
        for (text, remedy) in [
            ("kind: LIST\nitems: []", "use List"),
            ("kind: List.\nitems: []", "use List"),
            ("kind: POD\nmetadata: {name: a}", "use Pod"),
        ] {
            let error = format!("{:#}", read(text).unwrap_err());
            assert!(error.ends_with(remedy), "{error}");
        }
        assert!(read("kind: Pod\nmetadata: {name: a}").is_ok());
    }
}
