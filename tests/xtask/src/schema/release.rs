//! The API types of one release of Kubernetes, from its Go modules.

use super::messages::{self, Message, MessageField};
use super::structs::{self, StructField};
use crate::run::capture;
use anyhow::{Context as _, Result};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A type in one release.
pub(super) struct Type {
    pub(super) docs: String,
    pub(super) fields: Vec<Field>,
}

/// A field of a [`Type`].
pub(super) struct Field {
    /// Empty if the fields of its type are inlined in JSON.
    pub(super) json: String,
    pub(super) number: u32,
    /// `[` for a list, `{` for a map with string keys, else empty.
    pub(super) shape: &'static str,
    /// A scalar of the table, or the name of another type.
    pub(super) base: String,
    pub(super) is_required: bool,
    pub(super) flags: Vec<String>,
    pub(super) docs: String,
}

impl Field {
    /// Returns the name by which the field is found in other releases.
    pub(super) fn identity(&self) -> &str {
        if self.json.is_empty() { &self.base } else { &self.json }
    }
}

/// Returns those of the `roots` that a release has and all types that they refer to, by names such as `core.v1.Pod`.
///
/// # Errors
/// When a module is not available or has an unexpected structure.
pub(super) fn read<'a>(minor: u16, patch: u16, roots: impl Iterator<Item = &'a str>) -> Result<BTreeMap<String, Type>> {
    let mut sources = Sources::default();
    let modules = Modules::download(&format!("v0.{minor}.{patch}"))?;
    let mut pending: Vec<String> = Vec::new();
    for root in roots {
        sources.add_package_of(root, &modules)?;
        if sources.messages.contains_key(root) {
            pending.push(root.to_owned());
        }
    }
    let mut types = BTreeMap::new();
    while let Some(name) = pending.pop() {
        if types.contains_key(&name) {
            continue;
        }
        let found = sources.describe(&name, &modules).with_context(|| format!("cannot read {name} of 1.{minor}"))?;
        pending.extend(found.fields.iter().map(|field| field.base.clone()).filter(|base| base.contains('.')));
        types.insert(name, found);
    }
    Ok(types)
}

/// The directories of the modules of one release.
struct Modules {
    api: PathBuf,
    machinery: PathBuf,
    extensions: PathBuf,
    aggregator: PathBuf,
}

impl Modules {
    fn download(version: &str) -> Result<Self> {
        let go = crate::go::toolchain()?.join("go");
        Ok(Modules {
            api: download(&go, "api", version)?,
            machinery: download(&go, "apimachinery", version)?,
            extensions: download(&go, "apiextensions-apiserver", version)?,
            aggregator: download(&go, "kube-aggregator", version)?,
        })
    }

    /// Returns the directory of a package, such as `core.v1`.
    fn package(&self, name: &str) -> PathBuf {
        let path = name.replace('.', "/");
        match name.split('.').next() {
            Some("meta") => self.machinery.join("pkg/apis").join(path),
            Some("apiextensions") => self.extensions.join("pkg/apis").join(path),
            Some("apiregistration") => self.aggregator.join("pkg/apis").join(path),
            _ => self.api.join(path),
        }
    }
}

/// Returns the directory of a module of `k8s.io` in Go's cache.
fn download(go: &Path, module: &str, version: &str) -> Result<PathBuf> {
    let module = format!("k8s.io/{module}@{version}");
    let mut command = Command::new(go);
    command.args(["mod", "download", "-json", &module]).env_remove("GOROOT").current_dir(crate::run::root()?);
    let output: serde_json::Value = serde_json::from_str(&capture(&mut command)?)?;
    Ok(output["Dir"].as_str().with_context(|| format!("go names no directory for {module}"))?.into())
}

/// The packages that have been read so far.
#[derive(Default)]
struct Sources {
    packages: Vec<String>,
    /// By the name with its package.
    messages: BTreeMap<String, Message>,
    /// By the name of the struct with its package, and the field number.
    struct_fields: BTreeMap<(String, u32), StructField>,
}

impl Sources {
    /// Reads the package of a type, unless the release lacks it.
    fn add_package_of(&mut self, type_name: &str, modules: &Modules) -> Result<()> {
        let Some((package, _)) = type_name.rsplit_once('.') else { return Ok(()) };
        let dir = modules.package(package);
        if self.packages.iter().any(|known| known == package) || !dir.is_dir() {
            return Ok(());
        }
        self.packages.push(package.to_owned());
        for entry in std::fs::read_dir(&dir).with_context(|| format!("cannot list {}", dir.display()))? {
            let path = entry?.path();
            let text = || std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()));
            if path.ends_with("generated.proto") {
                for message in messages::parse(&text()?, package) {
                    self.messages.insert(format!("{package}.{}", message.name), message);
                }
            } else if path.extension().is_some_and(|extension| extension == "go") && !path.ends_with("generated.pb.go")
            {
                for ((name, number), field) in structs::parse(&text()?) {
                    self.struct_fields.insert((format!("{package}.{name}"), number), field);
                }
            }
        }
        Ok(())
    }

    /// Joins the message and the struct of a type.
    fn describe(&mut self, name: &str, modules: &Modules) -> Result<Type> {
        let message = self.messages.get(name).context("it has no protobuf message")?;
        let bases: Vec<String> = message.fields.iter().map(|field| table_type(&field.base).to_owned()).collect();
        for base in bases {
            self.add_package_of(&base, modules)?;
        }
        let message = &self.messages[name];
        let mut fields = Vec::new();
        for field in &message.fields {
            let in_go = self.struct_fields.get(&(name.to_owned(), field.number));
            fields.push(self.field(field, in_go.with_context(|| format!("its struct has no field {}", field.number))?));
        }
        Ok(Type { docs: message.comment.text.clone(), fields })
    }

    fn field(&self, field: &MessageField, in_go: &StructField) -> Field {
        let comment = &field.comment;
        let is_inlined = in_go.json.is_empty();
        let base = table_type(&field.base);
        let mut flags = field.flags();
        let inner = self.messages.get(&field.base);
        let is_atomic = inner.is_some_and(|inner| inner.comment.marker("structType").any(|value| value == "atomic"));
        if is_atomic && !is_inlined && !comment.has_marker("structType") {
            flags.push("atomicmap".to_owned());
        }
        if in_go.is_pointer && matches!(base, "bool" | "int32" | "int64") {
            flags.push("pointer".to_owned());
        }
        // The rule of Kubernetes' generator of OpenAPI.
        let is_required = comment.has_marker("required") || !(comment.has_marker("optional") || in_go.omits_empty);
        Field {
            json: in_go.json.clone(),
            number: field.number,
            shape: field.shape,
            base: base.to_owned(),
            is_required: is_required && !is_inlined,
            flags,
            docs: comment.text.clone(),
        }
    }
}

/// Returns a type of protobuf in the notation of the table, where some messages are scalars.
fn table_type(base: &str) -> &str {
    match base {
        "meta.v1.Time" => "time",
        "meta.v1.MicroTime" => "microtime",
        "api.resource.Quantity" => "quantity",
        "util.intstr.IntOrString" => "intstr",
        "pkg.runtime.RawExtension" | "meta.v1.FieldsV1" => "raw",
        // Their JSON has another structure than their messages; the protobuf decoder converts them.
        _ if matches!(base.rsplit('.').next(), Some("AttestationValue" | "ExtraValue" | "JSONSchemaProps")) => "raw",
        _ => base,
    }
}
