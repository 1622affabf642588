//! The field table: for every field of every served type, its JSON type, list type, merge keys,
//! default, protobuf number, description, and whether it has an effect in Steersman.
//!
//! It has the types and fields of all [versions](KubernetesVersion), and knows which of them have each.
//!
//! The table is embedded text, parsed on first use (about 2,700 lines). It has eight files.
//! `cargo xtask generate schema` generates `types.tsv`. `defaults.tsv`, `neutral.tsv`, `values.tsv`,
//! `acted.txt`, `quiet.txt`, `warned.txt`, `pointers.txt` and `always.txt` are maintained by hand. The table
//! drives everything else in this crate. It contains no rules for values beyond their type.

mod kinds;
mod load;
mod minors;

pub use kinds::{KINDS, Kind, Subresource, kind_of, selectable_fields};
use minors::{Lifetime, Minors};
use serde_json::Value;
use std::sync::LazyLock;
use steersman_domain::KubernetesVersion;

/// A borrowed group, version and kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Gvk<'a> {
    /// Group, such as `apps`; empty for the core group.
    pub group: &'a str,
    /// Version, such as `v1`.
    pub version: &'a str,
    /// Kind, such as `Deployment`.
    pub kind: &'a str,
}

impl<'a> Gvk<'a> {
    /// Creates a name. The core group is the empty string.
    #[must_use]
    pub const fn new(group: &'a str, version: &'a str, kind: &'a str) -> Self {
        Self { group, version, kind }
    }

    /// Parses an `apiVersion` such as `apps/v1` or `v1`.
    #[must_use]
    pub fn from_api_version(api_version: &'a str, kind: &'a str) -> Self {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        Self { group, version, kind }
    }

    /// Returns `apiVersion` and `kind` of an object, or empty strings if they are missing.
    #[must_use]
    pub fn of(object: &'a Value) -> Self {
        let text = |field: &str| object.get(field).and_then(Value::as_str).unwrap_or_default();
        Self::from_api_version(text("apiVersion"), text("kind"))
    }

    /// Returns `apps/v1`, or `v1` for the core group.
    #[must_use]
    pub fn api_version(&self) -> String {
        if self.group.is_empty() { self.version.to_owned() } else { format!("{}/{}", self.group, self.version) }
    }
}

/// Index of a type in the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TypeId(pub(crate) u16);

/// Type of a field's values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Base {
    /// A string.
    String,
    /// A 32-bit integer.
    Int32,
    /// A 64-bit integer.
    Int64,
    /// A boolean.
    Bool,
    /// Bytes, as base64 in JSON.
    Bytes,
    /// A quantity such as `100m` or `1Gi`; a number is also accepted.
    Quantity,
    /// An integer, or a string such as `25%` or a port name.
    IntOrString,
    /// An RFC 3339 time in seconds.
    Time,
    /// An RFC 3339 time in microseconds.
    MicroTime,
    /// Any JSON.
    Raw,
    /// An object of a type in the table.
    Object(TypeId),
}

/// Cardinality of a field: one value, a list or a map.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// One value.
    One,
    /// A list.
    List(ListKind),
    /// A map with string keys.
    Map,
}

/// List type for server-side apply (`x-kubernetes-list-type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListKind {
    /// One owner for the whole list.
    Atomic,
    /// An owner per distinct value.
    Set,
    /// An owner per element, identified by its [`Field::keys`].
    Map,
}

/// List handling of strategic merge patches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListMerge {
    /// The patch replaces the list.
    Replace,
    /// Elements with the same value in this field are merged.
    By(&'static str),
    /// The union of both lists of scalars.
    Union,
}

/// A field of a type.
#[derive(Debug, Clone)]
pub struct Field {
    /// JSON name.
    pub name: &'static str,
    /// Type of a single value.
    pub base: Base,
    /// One value, a list, or a map.
    pub shape: Shape,
    /// True if some version of Kubernetes requires the field.
    pub required: bool,
    /// True if it is on the wire even if it is empty, as are required fields and objects
    /// that are not pointers in Go.
    pub always: bool,
    /// True if zero or `false` differs from absence.
    pub pointer: bool,
    /// True if the field has an effect in Steersman. Otherwise it is only stored.
    pub acted: bool,
    /// List handling of strategic merge patches.
    pub merge: ListMerge,
    /// True if a strategic merge patch may use `$retainKeys`.
    pub retain_keys: bool,
    /// True if server-side apply treats the object, the map, or each object of the list as atomic.
    pub atomic: bool,
    /// Key fields of a [`ListKind::Map`].
    pub keys: Vec<&'static str>,
    /// Default that Kubernetes sets.
    pub default: Option<Value>,
    /// Another value, besides the default, that is equivalent to absence.
    pub neutral: Option<Value>,
    /// True if the field gets no warning although it is carried, because nodes handle it or no user would miss it.
    pub quiet: bool,
    /// Allowed values of a string field; empty if all are.
    pub values: Vec<String>,
    /// First sentences of Kubernetes' description.
    pub docs: &'static str,
}

/// Target of a protobuf field number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wire {
    /// Index of a field of this type.
    Field(u16),
    /// A message whose fields are inlined in JSON.
    Inline(TypeId),
}

/// A type in the table.
#[derive(Debug, Clone)]
pub struct Type {
    /// Name, such as `core.v1.PodSpec`.
    pub name: &'static str,
    /// First sentences of Kubernetes' description.
    pub docs: &'static str,
    /// Ordered by name, including inlined fields.
    pub fields: Vec<Field>,
    /// Ordered by field number.
    pub(crate) wire: Vec<(u32, Wire)>,
    /// The versions of Kubernetes that have the type.
    pub(crate) minors: Minors,
    /// One for each of the `fields`.
    pub(crate) lifetimes: Vec<Lifetime>,
}

impl Type {
    /// Returns the field with a JSON name.
    #[must_use]
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.position(name).map(|at| &self.fields[at])
    }

    /// Returns the index of the field with a JSON name.
    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.fields.binary_search_by(|f| f.name.cmp(name)).ok()
    }

    /// Returns the fields that a version of Kubernetes has.
    pub(crate) fn fields_in(&self, version: KubernetesVersion) -> impl Iterator<Item = &Field> {
        let all = self.fields.iter().zip(&self.lifetimes);
        all.filter(move |(_, lifetime)| lifetime.present.contains(version)).map(|(field, _)| field)
    }

    /// Returns whether a version of Kubernetes requires a field that it has.
    pub(crate) fn requires(&self, name: &str, version: KubernetesVersion) -> bool {
        self.position(name).is_some_and(|at| self.lifetimes[at].required.contains(version))
    }

    /// Returns the OpenAPI name, such as `io.k8s.api.core.v1.PodSpec`.
    #[must_use]
    pub fn openapi_name(&self) -> String {
        let module = match self.name.split('.').next() {
            Some("meta") => "apimachinery.pkg.apis",
            Some("apiextensions") => "apiextensions-apiserver.pkg.apis",
            Some("apiregistration") => "kube-aggregator.pkg.apis",
            _ => "api",
        };
        format!("io.k8s.{module}.{}", self.name)
    }
}

/// The field table.
#[derive(Debug)]
pub struct Schema {
    /// Ordered by name.
    pub types: Vec<Type>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let texts = load::Sources {
        types: include_str!("schema/types.tsv"),
        defaults: include_str!("schema/defaults.tsv"),
        neutral: include_str!("schema/neutral.tsv"),
        values: include_str!("schema/values.tsv"),
        acted: include_str!("schema/acted.txt"),
        quiet: include_str!("schema/quiet.txt"),
        pointers: include_str!("schema/pointers.txt"),
        always: include_str!("schema/always.txt"),
    };
    load::load(&texts).expect("a test proves that the embedded field table is valid")
});

/// Returns the table, parsed at the first call.
#[must_use]
pub fn schema() -> &'static Schema {
    &SCHEMA
}

impl Schema {
    /// Returns a type by its index.
    #[must_use]
    pub fn get(&self, id: TypeId) -> &Type {
        &self.types[usize::from(id.0)]
    }

    /// Returns the ID of a type by its name, such as `core.v1.PodSpec`.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<TypeId> {
        let at = self.types.binary_search_by(|t| t.name.cmp(name)).ok()?;
        u16::try_from(at).ok().map(TypeId)
    }

    /// Returns the type of a served kind, or of `DeleteOptions` and `Status` in any group.
    #[must_use]
    pub fn of_kind(&self, gvk: Gvk<'_>) -> Option<TypeId> {
        match (kind_of(gvk), gvk.kind) {
            (Some(kind), _) => self.named(kind.type_name),
            (None, "DeleteOptions") => self.named("meta.v1.DeleteOptions"),
            (None, "Status") => self.named("meta.v1.Status"),
            (None, _) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(type_name: &str, name: &str) -> &'static Field {
        let id = schema().named(type_name).expect(type_name);
        schema().get(id).field(name).expect(name)
    }

    #[test]
    fn every_kind_has_a_type() {
        for kind in KINDS {
            assert!(schema().of_kind(Gvk::new(kind.group, kind.version, kind.kind)).is_some(), "{}", kind.kind);
        }
        assert!(schema().of_kind(Gvk::new("policy", "v1", "DeleteOptions")).is_some());
        assert!(schema().of_kind(Gvk::new("example.org", "v1", "Widget")).is_none());
    }

    #[test]
    fn fields_have_their_types_and_merge_rules() {
        let ports = field("core.v1.Container", "ports");
        assert_eq!(ports.shape, Shape::List(ListKind::Map));
        assert_eq!(ports.keys, ["containerPort", "protocol"]);
        assert_eq!(ports.merge, ListMerge::By("containerPort"));
        assert_eq!(field("core.v1.Container", "args").shape, Shape::List(ListKind::Atomic));
        assert_eq!(field("meta.v1.ObjectMeta", "finalizers").merge, ListMerge::Union);
        assert_eq!(field("meta.v1.ObjectMeta", "labels").shape, Shape::Map);
        assert_eq!(field("core.v1.ServicePort", "targetPort").base, Base::IntOrString);
        assert_eq!(field("core.v1.Secret", "data").base, Base::Bytes);
        assert!(field("core.v1.PodSpec", "volumes").retain_keys);
        assert!(field("core.v1.Container", "name").required);
    }

    #[test]
    fn inlined_fields_belong_to_their_type() {
        assert!(matches!(field("core.v1.Volume", "emptyDir").base, Base::Object(_)));
        assert!(matches!(field("core.v1.Probe", "httpGet").base, Base::Object(_)));
        assert_eq!(field("core.v1.ConfigMapKeySelector", "name").base, Base::String);
    }

    #[test]
    fn manually_maintained_files_are_merged() {
        assert_eq!(field("apps.v1.DeploymentSpec", "replicas").default, Some(Value::from(1)));
        assert!(field("apps.v1.DeploymentSpec", "replicas").pointer);
        assert!(!field("core.v1.PodSpec", "hostNetwork").pointer);
        assert!(field("core.v1.PodSpec", "nodeName").acted);
        assert!(!field("core.v1.PodSpec", "hostUsers").acted);
        assert!(field("core.v1.Pod", "apiVersion").acted);
    }

    #[test]
    fn a_field_that_a_type_gains_has_no_effect_until_it_is_listed() {
        assert!(field("core.v1.HTTPGetAction", "path").acted);
        assert!(!field("core.v1.HTTPGetAction", "protocol").acted);
    }

    #[test]
    fn every_carried_field_is_classified() {
        let mut warned = Vec::new();
        for line in include_str!("schema/warned.txt").lines().filter(|line| !line.starts_with('#')) {
            let (type_name, names) = line.split_once(' ').expect(line);
            warned.extend(names.split(' ').map(|name| format!("{type_name}.{name}")));
        }
        // Other types only occur inside a carried field or a status.
        let is_used = |ty: &&Type| ty.fields.iter().any(|it| it.acted && !["apiVersion", "kind"].contains(&it.name));
        let mut carried = Vec::new();
        for ty in schema().types.iter().filter(is_used) {
            let fields = ty.fields.iter().filter(|field| !field.acted && !field.quiet && field.name != "status");
            carried.extend(fields.map(|field| format!("{}.{}", ty.name, field.name)));
        }
        let unlisted: Vec<&String> = carried.iter().filter(|field| !warned.contains(field)).collect();
        assert!(unlisted.is_empty(), "enforce or refuse these fields, or list them in warned.txt: {unlisted:?}");
        let stale: Vec<&String> = warned.iter().filter(|field| !carried.contains(field)).collect();
        assert!(stale.is_empty(), "remove these fields from warned.txt: {stale:?}");
    }

    #[test]
    fn api_versions_split_and_join() {
        assert_eq!(Gvk::from_api_version("apps/v1", "Deployment"), Gvk::new("apps", "v1", "Deployment"));
        assert_eq!(Gvk::from_api_version("v1", "Pod").api_version(), "v1");
        assert_eq!(Gvk::new("apps", "v1", "Deployment").api_version(), "apps/v1");
    }
}
