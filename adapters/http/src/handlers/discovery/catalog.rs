//! The groups, versions and resources of a server, in the two formats of discovery.

use crate::handlers::{components, metrics, reported};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use steersman_apiserver::definitions::CustomKind;
use steersman_apiserver::informer::Objects;
use steersman_apiserver::resource::{BUILTIN, Resource};
use steersman_domain::{KubernetesVersion, Str};
use steersman_kubernetes::Gvk;
use steersman_kubernetes::custom::version_priority;

/// The first groups and their versions. Clients resolve an ambiguous name to the earliest group.
const FIRST_GROUPS: &[(&str, &[&str])] = &[
    ("", &["v1"]),
    ("apps", &["v1"]),
    ("authentication.k8s.io", &["v1"]),
    ("authorization.k8s.io", &["v1"]),
    ("autoscaling", &["v2", "v1"]),
    ("batch", &["v1"]),
    (reported::CUSTOM_GROUP, reported::CUSTOM_VERSIONS),
    ("events.k8s.io", &["v1"]),
    (reported::EXTERNAL_GROUP, &[reported::EXTERNAL_VERSION]),
    (metrics::GROUP, &[metrics::VERSION]),
    ("policy", &["v1", "v1beta1"]),
];
const GET_PUT_PATCH: &[&str] = &["get", "patch", "update"];

/// An API group with its versions, the preferred one first.
pub(super) struct Group {
    pub(super) name: Str,
    pub(super) versions: Vec<(Str, Vec<Listed>)>,
    /// Versions of aggregated servers that are unavailable.
    stale: Vec<Str>,
}

/// A resource or a subresource in discovery.
#[derive(Default)]
pub(super) struct Listed {
    pub(super) name: Str,
    singular: Str,
    /// Group, version and kind of its objects.
    kind: [Str; 3],
    namespaced: bool,
    verbs: Vec<Str>,
    short_names: Vec<Str>,
    categories: Vec<Str>,
    /// Changes when objects of a custom kind are stored in another version.
    storage_hash: Option<String>,
    subresources: Vec<Listed>,
}

fn texts(list: &[&'static str]) -> Vec<Str> {
    list.iter().copied().map(Str::new_static).collect()
}

impl Listed {
    fn new(name: &str, gvk: Gvk<'_>, verbs: &[&'static str]) -> Listed {
        let kind = [gvk.group, gvk.version, gvk.kind].map(Str::from);
        Listed { name: name.into(), kind, verbs: texts(verbs), ..Listed::default() }
    }

    /// Returns `None` for a built-in resource that the `served` version of Kubernetes lacks.
    fn of(resource: &Resource, served: KubernetesVersion) -> Option<Listed> {
        let mut listed = Listed {
            namespaced: resource.namespaced,
            ..Listed::new(&resource.plural, resource.gvk(), resource.verbs())
        };
        if let Some(wire) = resource.builtin() {
            let wire = wire.served_in(served)?;
            listed.singular = wire.singular.into();
            (listed.short_names, listed.categories) = (texts(wire.short_names), texts(wire.categories));
            let all = wire.subresources.iter();
            listed.subresources =
                all.map(|s| Listed::new(s.name, Gvk::new(s.group, s.version, s.kind), s.verbs)).collect();
        }
        if let Some((kind, _)) = resource.custom() {
            let names = kind.accepted.clone();
            (listed.singular, listed.short_names, listed.categories) =
                (names.singular, names.short_names, names.categories);
            listed.storage_hash = kind.spec.storage_version().map(|version| {
                let Gvk { group, kind, .. } = resource.gvk();
                STANDARD.encode(&Sha256::digest(format!("{group}/{}/{kind}", version.name))[..8])
            });
            let all = [("status", resource.gvk()), ("scale", steersman_apiserver::write::scale::SCALE)].into_iter();
            let present = all.filter(|(name, _)| resource.has_subresource(name));
            listed.subresources = present.map(|(name, gvk)| Listed::new(name, gvk, GET_PUT_PATCH)).collect();
        }
        Some(listed)
    }

    fn with_aliases(&self, mut entry: Value) -> Value {
        for (field, names) in [("shortNames", &self.short_names), ("categories", &self.categories)] {
            if !names.is_empty() {
                entry[field] = json!(names);
            }
        }
        entry
    }

    /// Returns the entries of an `APIResourceList`.
    pub(super) fn entries(&self) -> impl Iterator<Item = Value> {
        let entry = |name: String, listed: &Listed| {
            json!({"name": name, "singularName": listed.singular, "namespaced": self.namespaced, "kind": listed.kind[2],
                "verbs": listed.verbs})
        };
        let mut own = self.with_aliases(entry(self.name.to_string(), self));
        self.storage_hash.iter().for_each(|hash| own["storageVersionHash"] = json!(hash));
        std::iter::once(own).chain(self.subresources.iter().map(move |subresource| {
            let mut entry = entry(format!("{}/{}", self.name, subresource.name), subresource);
            if subresource.kind[..2] != self.kind[..2] {
                (entry["group"], entry["version"]) = (json!(subresource.kind[0]), json!(subresource.kind[1]));
            }
            entry
        }))
    }

    fn aggregated(&self) -> Value {
        let kind =
            |listed: &Listed| json!({"group": listed.kind[0], "version": listed.kind[1], "kind": listed.kind[2]});
        let mut entry = json!({"resource": self.name, "singularResource": self.singular, "verbs": self.verbs,
            "responseKind": kind(self), "scope": if self.namespaced { "Namespaced" } else { "Cluster" }});
        if !self.subresources.is_empty() {
            let subresource = |s: &Listed| json!({"subresource": s.name, "verbs": s.verbs, "responseKind": kind(s)});
            entry["subresources"] = self.subresources.iter().map(subresource).collect();
        }
        self.with_aliases(entry)
    }
}

impl Group {
    /// Returns an `APIGroup` without its own kind.
    pub(super) fn summary(&self) -> Value {
        let version = |name: &Str| json!({"groupVersion": format!("{}/{name}", self.name), "version": name});
        let versions: Vec<Value> = self.versions.iter().map(|(name, _)| version(name)).collect();
        json!({"name": self.name, "preferredVersion": versions.first(), "versions": versions})
    }

    /// Returns an `APIGroupDiscovery`. It omits an empty version beside others, such as the
    /// `policy/v1beta1` that kubectl 1.20 needs: controller-runtime would reject the whole group.
    pub(super) fn aggregated(&self) -> Value {
        let has_resources = self.versions.iter().any(|(_, resources)| !resources.is_empty());
        let is_listed =
            |name: &Str, resources: &[Listed]| !has_resources || !resources.is_empty() || self.stale.contains(name);
        let versions = self.versions.iter().filter(|(name, resources)| is_listed(name, resources)).map(|(name, resources)| {
            json!({"version": name, "freshness": if self.stale.contains(name) { "Stale" } else { "Current" }, "resources": resources.iter().map(Listed::aggregated).collect::<Value>()})
        });
        json!({"metadata": {"name": self.name, "creationTimestamp": null}, "versions": versions.collect::<Value>()})
    }
}

/// The groups of a server while they are collected.
#[derive(Default)]
pub(super) struct Catalog(Vec<Group>);

impl Catalog {
    /// Collects the built-in and custom resources of the groups that are `wanted`.
    pub(super) fn new(
        served: KubernetesVersion,
        definitions: &Objects<CustomKind>,
        wanted: &dyn Fn(&str) -> bool,
    ) -> Catalog {
        let mut catalog = Catalog::default();
        for (group, versions) in FIRST_GROUPS.iter().filter(|(group, _)| wanted(group)) {
            for version in *versions {
                let computed = match (*group, *version) {
                    (metrics::GROUP, metrics::VERSION) => &metrics::RESOURCES[..],
                    ("", "v1") => &[components::RESOURCE],
                    _ => &[],
                };
                catalog.resources(group, version).extend(computed.iter().map(|(plural, kind, namespaced)| Listed {
                    namespaced: *namespaced,
                    ..Listed::new(plural, Gvk::new(group, version, kind), &["get", "list"])
                }));
            }
        }
        let mut custom: Vec<&Arc<CustomKind>> = definitions.values().filter(|kind| wanted(&kind.spec.group)).collect();
        custom.sort_by_key(|kind| &kind.spec.group);
        let custom = custom.into_iter().flat_map(Resource::of_definition).map(Arc::new);
        for resource in BUILTIN.iter().filter(|resource| wanted(&resource.group)).cloned().chain(custom) {
            if let Some(listed) = Listed::of(&resource, served) {
                catalog.resources(&resource.group, &resource.version).push(listed);
            }
        }
        catalog
    }

    /// Returns a group, which is added if it is new.
    fn group(&mut self, name: &str) -> &mut Group {
        let index = self.0.iter().rposition(|group| group.name == name).unwrap_or_else(|| {
            self.0.push(Group { name: name.into(), versions: Vec::new(), stale: Vec::new() });
            self.0.len() - 1
        });
        &mut self.0[index]
    }

    /// Returns the resources of a version, which is added if it is new.
    fn resources(&mut self, group: &str, version: &str) -> &mut Vec<Listed> {
        let versions = &mut self.group(group).versions;
        let found = versions.binary_search_by_key(&version_priority(version), |(name, _)| version_priority(name));
        let index = found.unwrap_or_else(|index| {
            versions.insert(index, (version.into(), Vec::new()));
            index
        });
        &mut versions[index].1
    }

    pub(super) fn contains(&self, group: &str, version: &str) -> bool {
        self.0.iter().any(|known| known.name == group && known.versions.iter().any(|(name, _)| name == version))
    }

    /// Adds the `APIResourceList` of an aggregated server, or `None` for one that is unavailable.
    pub(super) fn add_remote(&mut self, group: &str, version: &str, list: Option<&Value>) {
        self.group(group).stale.extend(list.is_none().then(|| version.into()));
        let resources = self.resources(group, version);
        for entry in list.and_then(|list| list["resources"].as_array()).into_iter().flatten() {
            let text = |field: &str, default: &str| Str::from(entry[field].as_str().unwrap_or(default));
            let texts = |field: &str| serde_json::from_value(entry[field].clone()).unwrap_or_default();
            let listed = Listed {
                name: text("name", ""),
                singular: text("singularName", ""),
                storage_hash: None,
                kind: [text("group", group), text("version", version), text("kind", "")],
                namespaced: entry["namespaced"] == true,
                verbs: texts("verbs"),
                short_names: texts("shortNames"),
                categories: texts("categories"),
                subresources: Vec::new(),
            };
            let (parent, name) = listed.name.split_once('/').unwrap_or_default();
            match resources.iter_mut().rfind(|resource| resource.name == parent) {
                Some(parent) => parent.subresources.push(Listed { name: name.into(), ..listed }),
                None => resources.push(listed),
            }
        }
    }

    /// Returns the groups in the order in which they were added.
    pub(super) fn into_groups(self) -> Vec<Group> {
        self.0
    }
}
