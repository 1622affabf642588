//! The definitions of the custom objects in a dump. `kubectl get KIND -o yaml` gives none, and without one neither a
//! diagnosis nor a mirror would list the kind.

use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::Kind;
use steersman_domain::dynamic::builtin;
use steersman_projects::files::{self, Document};

/// On a CustomResourceDefinition: `true` if the definition was missing from a dump and was inferred from objects of
/// that kind.
const INFERRED: &str = "steersman.io/inferred";

/// A kind with its API group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupKind {
    pub(super) group: String,
    pub(super) kind: String,
}

impl GroupKind {
    pub(super) fn of(object: &Value) -> Self {
        let (api_version, kind) = files::object_kind(object);
        let group = api_version.rsplit_once('/').map_or("", |(group, _)| group);
        GroupKind { group: group.into(), kind: kind.into() }
    }

    pub(super) fn builtins() -> impl Iterator<Item = GroupKind> {
        let typed = Kind::ALL.iter().map(|it| (it.info().group, it.info().kind));
        let dynamic = builtin::ALL.iter().map(|it| (&*it.group, &*it.kind));
        typed.chain(dynamic).map(|(group, kind)| GroupKind { group: group.into(), kind: kind.into() })
    }

    pub(super) fn is_builtin(&self) -> bool {
        Kind::find(&self.group, &self.kind).is_some() || builtin::find(&self.group, &self.kind).is_some()
    }

    /// Returns whether the group is not one of Kubernetes. The group of a definition must have a dot.
    fn is_custom(&self) -> bool {
        self.group.contains('.') && Self::builtins().all(|known| known.group != self.group)
    }

    /// Returns the plural by the rules of English, which most definitions follow.
    pub(super) fn guessed_plural(&self) -> String {
        let singular = self.kind.to_lowercase();
        match singular.strip_suffix('y') {
            Some(stem) if !stem.ends_with(['a', 'e', 'o', 'u']) => format!("{stem}ies"),
            _ if ["s", "x", "ch", "sh"].iter().any(|end| singular.ends_with(end)) => format!("{singular}es"),
            _ => format!("{singular}s"),
        }
    }
}

/// The parts of a definition that follow from the objects of its kind.
#[derive(Default)]
struct Usage {
    versions: BTreeSet<String>,
    is_namespaced: bool,
}

/// Gives each custom kind among the documents an established definition, and returns the plurals of these kinds.
pub(super) fn complete(documents: &mut Vec<Document>) -> BTreeMap<GroupKind, String> {
    let mut plurals = BTreeMap::new();
    let mut usages: BTreeMap<GroupKind, Usage> = BTreeMap::new();
    for document in documents.iter_mut() {
        if files::is_definition(document) {
            plurals.extend(defined_plural(&document.object));
            establish(&mut document.object);
        } else if document.object["metadata"]["name"].is_string() {
            let (api_version, _) = files::object_kind(&document.object);
            let usage = usages.entry(GroupKind::of(&document.object)).or_default();
            usage.versions.extend(api_version.rsplit('/').next().map(str::to_owned));
            usage.is_namespaced |= document.object["metadata"]["namespace"].as_str().is_some_and(|it| !it.is_empty());
        }
    }
    for (kind, usage) in usages {
        if kind.is_custom() && !plurals.contains_key(&kind) {
            let object = infer(&kind, &usage);
            plurals.extend(defined_plural(&object));
            documents.push(Document { origin: format!("the objects of the kind {}", kind.kind), object });
        }
    }
    plurals
}

fn defined_plural(definition: &Value) -> Option<(GroupKind, String)> {
    let spec = &definition["spec"];
    let kind = GroupKind { group: spec["group"].as_str()?.into(), kind: spec["names"]["kind"].as_str()?.into() };
    Some((kind, spec["names"]["plural"].as_str()?.into()))
}

/// Gives a definition that no server has seen, such as one from a chart, the status of a served one.
fn establish(definition: &mut Value) {
    if definition["status"]["conditions"].as_array().is_none_or(Vec::is_empty) {
        let conditions = ["NamesAccepted", "Established"].map(|name| json!({"type": name, "status": "True"}));
        definition["status"] = json!({"acceptedNames": definition["spec"]["names"], "conditions": conditions});
    }
}

fn infer(names: &GroupKind, usage: &Usage) -> Value {
    let GroupKind { group, kind } = names;
    let plural = names.guessed_plural();
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let mut versions = Vec::new();
    for name in &usage.versions {
        versions.push(json!({"name": name, "served": true, "storage": versions.is_empty(), "schema": schema}));
    }
    let mut definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{group}"), "annotations": {INFERRED: "true"}},
        "spec": {
            "group": group,
            "scope": if usage.is_namespaced { "Namespaced" } else { "Cluster" },
            "names": {"kind": kind, "listKind": format!("{kind}List"), "singular": kind.to_lowercase(), "plural": plural},
            "versions": versions,
        },
    });
    establish(&mut definition);
    definition
}
