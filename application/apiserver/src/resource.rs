//! Resources: the built-in and custom kinds in the versions in which they are served.

use crate::definitions::CustomKind;
use serde_json::Value;
use std::sync::{Arc, LazyLock};
use steersman_domain::dynamic::{Dynamic, DynamicKind, builtin};
use steersman_domain::object::DecodeError;
use steersman_domain::{Key, Kind, Object, Str};
use steersman_kubernetes::custom::Version;
use steersman_kubernetes::schema::{KINDS, Kind as WireKind};
use steersman_kubernetes::{FieldProblem, Gvk, check_fields};

/// A kind in one version.
#[derive(Debug)]
pub struct Resource {
    pub group: Str,
    pub version: Str,
    pub kind: Str,
    pub plural: Str,
    pub namespaced: bool,
    /// The kind under which objects are stored; `None` for requests such as reviews.
    pub stored_as: Option<Kind>,
    /// The dynamic kind, if `stored_as` is [`Kind::Dynamic`].
    pub dynamic: Option<DynamicKind>,
    pub origin: Origin,
}

/// The description of a resource.
#[derive(Debug)]
pub enum Origin {
    /// An index into [`KINDS`].
    Builtin(usize),
    /// A definition, and an index into its versions.
    Custom(Arc<CustomKind>, usize),
}

/// The built-in resources.
pub static BUILTIN: LazyLock<Vec<Arc<Resource>>> = LazyLock::new(|| {
    let with_path = KINDS.iter().enumerate().filter(|(_, wire)| !wire.plural.is_empty());
    with_path.map(|(index, wire)| Arc::new(Resource::of_builtin(index, wire))).collect()
});

/// Returns whether the server itself has a version of a group. That includes the APIs for metrics.
pub fn is_builtin(group: &str, version: &str) -> bool {
    matches!(
        (group, version),
        ("metrics.k8s.io" | "external.metrics.k8s.io", "v1beta1") | ("custom.metrics.k8s.io", "v1beta1" | "v1beta2")
    ) || KINDS.iter().any(|wire| wire.group == group && wire.version == version)
}

impl Resource {
    fn of_builtin(index: usize, wire: &'static WireKind) -> Resource {
        let typed = if wire.group == "events.k8s.io" { Some(Kind::Event) } else { Kind::find(wire.group, wire.kind) };
        let dynamic = builtin::find(wire.group, wire.kind).cloned();
        Resource {
            group: Str::new_static(wire.group),
            version: Str::new_static(wire.version),
            kind: Str::new_static(wire.kind),
            plural: Str::new_static(wire.plural),
            namespaced: wire.namespaced,
            stored_as: typed.filter(|kind| kind.info().served).or(dynamic.as_ref().map(|_| Kind::Dynamic)),
            dynamic,
            origin: Origin::Builtin(index),
        }
    }

    /// Returns the resource that stores a kind. `definitions` are those of the cluster.
    pub fn find(gvk: Gvk<'_>, definitions: impl IntoIterator<Item = Arc<CustomKind>>) -> Option<Arc<Resource>> {
        if let Some(builtin) = BUILTIN.iter().find(|resource| resource.gvk() == gvk && resource.stored_as.is_some()) {
            return Some(builtin.clone());
        }
        let mut in_group = definitions.into_iter().filter(|definition| definition.spec.group == gvk.group);
        in_group.find_map(|definition| Resource::of_definition(&definition).find(|it| it.gvk() == gvk)).map(Arc::new)
    }

    /// Returns the served versions of a definition.
    pub fn of_definition(definition: &Arc<CustomKind>) -> impl Iterator<Item = Resource> {
        definition.served().filter_map(|(index, version)| {
            let kind = definition.kind.clone()?;
            Some(Resource {
                group: kind.group.clone(),
                version: version.name.clone(),
                kind: kind.kind.clone(),
                plural: kind.plural.clone(),
                namespaced: kind.namespaced,
                stored_as: Some(Kind::Dynamic),
                dynamic: Some(kind),
                origin: Origin::Custom(definition.clone(), index),
            })
        })
    }

    pub fn gvk(&self) -> Gvk<'_> {
        Gvk::new(&self.group, &self.version, &self.kind)
    }

    /// Returns the row of a built-in resource in the table of kinds.
    pub fn builtin(&self) -> Option<&'static WireKind> {
        match self.origin {
            Origin::Builtin(index) => KINDS.get(index),
            Origin::Custom(..) => None,
        }
    }

    /// Returns the definition and the version of a custom resource.
    pub fn custom(&self) -> Option<(&CustomKind, &Version)> {
        match &self.origin {
            Origin::Builtin(_) => None,
            Origin::Custom(kind, index) => Some((kind, kind.spec.versions.get(*index)?)),
        }
    }

    pub fn custom_version(&self) -> Option<&Version> {
        self.custom().map(|(_, version)| version)
    }

    /// Returns whether this is a built-in dynamic kind.
    pub fn is(&self, kind: &DynamicKind) -> bool {
        self.dynamic.as_ref() == Some(kind)
    }

    pub fn list_kind(&self) -> String {
        self.custom().map_or_else(|| format!("{}List", self.kind), |(kind, _)| kind.spec.names.list_kind.to_string())
    }

    /// Returns the verbs in discovery.
    pub fn verbs(&self) -> &'static [&'static str] {
        let custom = &["delete", "deletecollection", "get", "list", "patch", "create", "update", "watch"];
        self.builtin().map_or(custom, WireKind::verbs)
    }

    /// Returns whether discovery lists a subresource.
    pub fn has_subresource(&self, name: &str) -> bool {
        match (self.custom_version(), name) {
            (Some(version), "status") => version.has_status(),
            (Some(version), "scale") => version.scale().is_some(),
            _ => self.builtin().is_some_and(|wire| wire.subresources.iter().any(|listed| listed.name == name)),
        }
    }

    /// Returns the unknown fields of an object, and values that cannot be decoded.
    pub fn check_fields(&self, value: &Value) -> Vec<FieldProblem> {
        let mut problems = check_fields(self.gvk(), value);
        problems.extend(self.custom_version().into_iter().flat_map(|version| version.unknown_fields(value)));
        problems
    }

    /// Returns the key of an object; the namespace is empty for cluster scope.
    pub fn key(&self, namespace: &str, name: &str) -> Key {
        match &self.dynamic {
            Some(kind) => kind.key(namespace, name),
            None => Key::new(self.stored_as.unwrap_or(Kind::Dynamic), namespace, name),
        }
    }

    /// Decodes JSON that has its defaults and, for a typed kind, is in the storage version.
    pub fn object(&self, value: Value) -> Result<Object, DecodeError> {
        let Some(kind) = &self.dynamic else { return Object::from_value(self.key("", "").kind, value) };
        let object = kind.object(value)?;
        let is_plain = self.custom_version().is_some_and(|version| !version.has_status());
        Ok(Dynamic::of(&object).filter(|_| is_plain).map(Dynamic::with_status_as_content).unwrap_or(object))
    }

    /// Returns the warning for requests to a deprecated version.
    pub fn deprecation(&self) -> Option<String> {
        let version = self.custom_version().filter(|version| version.deprecated)?;
        let default = || format!("{}/{} {} is deprecated", self.group, self.version, self.kind);
        Some(version.deprecation_warning.clone().unwrap_or_else(default))
    }
}
