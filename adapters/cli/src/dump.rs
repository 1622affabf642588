//! Dumps of a cluster: the output of `kubectl get -o yaml` or `-o json`, and of `kubectl cluster-info dump`.

use crate::files::{self, Document};
use anyhow::{Context as _, bail, ensure};
use async_trait::async_trait;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use steersman_application::snapshot::Snapshot;
use steersman_diagnosis::{Collection, Log, Reader};
use steersman_domain::dynamic::{DynamicKind, builtin};
use steersman_domain::{Key, Kind, Object, Time};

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

/// Removes the logs that `cluster-info dump` writes between the objects.
fn take_logs(text: &str, logs: &mut BTreeMap<String, String>) -> String {
    let mut parts = text.split("==== START logs for container ");
    let mut rest = parts.next().unwrap_or_default().to_owned();
    for (name, part) in parts.filter_map(|part| part.split_once(" ====")) {
        let (log, after) = part.split_once(&format!("==== END logs for container {name} ====")).unwrap_or((part, ""));
        let start = log.rmatch_indices('\n').nth(Log::LINES as usize).map_or(0, |(at, _)| at);
        // The text of kubectl in place of a log.
        logs.extend((!log.trim_start().starts_with("Request log error")).then(|| (name.into(), log[start..].into())));
        rest += after;
    }
    rest
}

fn parse(sources: &[PathBuf], recursive: bool, logs: &mut BTreeMap<String, String>) -> anyhow::Result<Vec<Document>> {
    let mut documents = Vec::new();
    for (origin, text) in files::texts(sources, recursive, &["yaml", "yml", "json", "logs.txt"])? {
        let text = take_logs(&text, logs);
        // `cluster-info dump` writes one JSON document after the other.
        match serde_json::Deserializer::from_str(&text).into_iter().collect::<Result<Vec<Value>, _>>() {
            Ok(values) if values.len() != 1 => {
                values.into_iter().try_for_each(|value| files::flatten(origin.clone(), value, &mut documents))?;
            }
            _ => documents.extend(files::parse(&origin, &text)?),
        }
    }
    ensure!(
        !documents.is_empty(),
        "no objects in {}",
        sources.iter().map(|it| it.to_string_lossy()).collect::<Vec<_>>().join(", ")
    );
    Ok(documents)
}

/// Returns the objects of dumps or manifests.
///
/// # Errors
/// When one cannot be read, or has something else than objects.
pub fn documents(sources: &[PathBuf], recursive: bool) -> anyhow::Result<Vec<Document>> {
    parse(sources, recursive, &mut BTreeMap::new())
}

/// Refuses a misspelt kind. It would count as a custom resource, and the diagnosis would pass over its content.
fn check_spelling(group: &str, kind: &str, json: &Value) -> anyhow::Result<()> {
    let is_list = json["items"].is_array() && json["metadata"]["name"].is_null();
    ensure!(!is_list, "the kind {kind} is unknown, so its items are not read: write List");
    for known in Kind::ALL.iter().map(|known| known.info()) {
        if known.group == group && known.kind != kind && known.kind.eq_ignore_ascii_case(kind) {
            bail!("the kind {kind} is unknown: write {}", known.kind);
        }
    }
    Ok(())
}

impl Dump {
    /// Reads files, directories or standard input.
    ///
    /// # Errors
    /// When one cannot be read, or has something else than objects.
    pub fn read(sources: &[PathBuf]) -> anyhow::Result<Self> {
        let mut dump = Dump::default();
        let documents = parse(sources, true, &mut dump.logs)?;
        let definitions = documents.iter().filter(|it| files::is_definition(it)).map(|it| &it.object["spec"]);
        let plurals: BTreeMap<_, _> = definitions
            .map(|it| ([&it["group"], &it["names"]["kind"]].map(Value::as_str), &it["names"]["plural"]))
            .collect();
        for document in &documents {
            let (version, kind) = files::object_kind(&document.object);
            let group = version.rsplit_once('/').map_or("", |(group, _)| group);
            let plural = plurals.get(&[Some(group), Some(kind)]).and_then(|plural| plural.as_str());
            dump.add(group, kind, plural, &document.object).with_context(|| format!("in {}", document.origin))?;
        }
        Ok(dump)
    }

    fn add(&mut self, group: &str, kind: &str, plural: Option<&str>, json: &Value) -> anyhow::Result<()> {
        check_spelling(group, kind, json)?;
        let namespace = json["metadata"]["namespace"].as_str().unwrap_or_default();
        let plural = plural.or(builtin::find(group, kind).map(|it| &*it.plural));
        let plural = plural.map_or_else(|| format!("{}s", kind.to_lowercase()), str::to_owned);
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
            ("kind: LIST\nitems: []", "write List"),
            ("kind: List.\nitems: []", "write List"),
            ("kind: POD\nmetadata: {name: a}", "write Pod"),
        ] {
            let error = format!("{:#}", read(text).unwrap_err());
            assert!(error.ends_with(remedy), "{error}");
        }
        assert!(read("kind: Pod\nmetadata: {name: a}").is_ok());
    }
}
