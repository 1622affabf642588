//! Turns the merged tree into the structs of the model. This file has the top level.

mod build;
mod deploy;
mod mounts;
mod service;

use super::error::LoadError;
use super::fields::Fields;
use super::node::{Map, Node, Value};
use super::scalars;
use crate::model::{FileObject, Network, Project, Volume};
pub(crate) use service::ServiceDraft;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A project before its services are selected by profile.
pub(crate) struct Draft {
    /// The project without services, name and directory.
    pub(crate) project: Project,
    pub(crate) services: BTreeMap<String, ServiceDraft>,
}

pub(crate) fn project(tree: &Node) -> Result<Draft, LoadError> {
    let mut fields = Fields::new(tree)?;
    if fields.entries("services")?.is_empty() {
        return Err(LoadError::NoServices { place: tree.place.clone() });
    }
    for section in ["services", "volumes", "secrets", "configs"] {
        check_names(section, fields.entries(section)?)?;
    }
    // `discover` has chosen the name, and `combine` has followed `include`.
    fields.text("name")?;
    fields.node("include");
    fields.allow(&["version", "models"]);
    let services = fields.named("services", service::service)?;
    let project = Project {
        networks: fields.named("networks", network)?,
        volumes: fields.named("volumes", volume)?,
        secrets: fields.named("secrets", secret)?,
        configs: fields.named("configs", config)?,
        extensions: fields.extensions(),
        other_keys: fields.take_other_keys(),
        keys: fields.keys(),
        ..Project::default()
    };
    fields.finish()?;
    Ok(Draft { project, services })
}

fn check_names(section: &str, entries: &Map) -> Result<(), LoadError> {
    for (name, node) in entries {
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
            let name = node.child(section, Value::Text(name.clone()));
            return Err(name.invalid("named with letters, digits, `.`, `_` and `-`"));
        }
    }
    Ok(())
}

/// The keys `name` and `external` of a top-level entry.
struct Identity {
    /// Empty if the entry has the default name.
    name: String,
    external: bool,
}

fn identity(fields: &mut Fields<'_>) -> Result<Identity, LoadError> {
    let name = fields.text("name")?;
    if fields.node("external").and_then(Node::as_map).is_none() {
        return Ok(Identity { name: name.unwrap_or_default(), external: fields.flag("external")? });
    }
    // Older files have the name below `external`.
    let inner = fields.nested("external", |external| external.text("name"))?.flatten();
    if name.is_some() && inner.is_some() && name != inner {
        fields.exclusive("name", "external")?;
    }
    Ok(Identity { name: name.or(inner).unwrap_or_default(), external: true })
}

fn network(fields: &mut Fields<'_>) -> Result<Network, LoadError> {
    let Identity { name, external } = identity(fields)?;
    fields.allow(&["attachable", "driver_opts", "enable_ipv4", "enable_ipv6", "ipam"]);
    Ok(Network {
        name,
        external,
        internal: fields.flag("internal")?,
        driver: fields.text("driver")?,
        labels: fields.pairs("labels")?,
        other_keys: fields.take_other_keys(),
        keys: fields.keys(),
    })
}

fn volume(fields: &mut Fields<'_>) -> Result<Volume, LoadError> {
    let Identity { name, external } = identity(fields)?;
    if external {
        fields.exclusive("driver", "external")?;
        fields.exclusive("driver_opts", "external")?;
    }
    Ok(Volume {
        name,
        external,
        driver: fields.text("driver")?,
        driver_opts: fields.pairs("driver_opts")?,
        labels: fields.pairs("labels")?,
        extensions: fields.extensions(),
        keys: fields.keys(),
    })
}

fn secret(fields: &mut Fields<'_>) -> Result<FileObject, LoadError> {
    fields.allow(&["driver", "driver_opts"]);
    file_object(fields, None)
}

fn config(fields: &mut Fields<'_>) -> Result<FileObject, LoadError> {
    fields.exclusive("content", "file")?;
    fields.exclusive("content", "environment")?;
    let content = fields.get("content", scalars::text)?;
    file_object(fields, content)
}

fn file_object(fields: &mut Fields<'_>, content: Option<String>) -> Result<FileObject, LoadError> {
    let Identity { name, external } = identity(fields)?;
    fields.exclusive("environment", "file")?;
    fields.allow(&["template_driver"]);
    // `expand` has made a mapping of the variable's name and its value.
    let variable = fields.entries("environment")?.values().next();
    Ok(FileObject {
        name,
        external,
        file: fields.text("file")?.map(PathBuf::from),
        environment: variable.map(|variable| variable.key.clone()),
        content: variable.and_then(Node::as_text).map(str::to_owned).or(content),
        template: variable.or(fields.mapping().get("content")).map(Node::to_template).unwrap_or_default(),
        labels: fields.pairs("labels")?,
        other_keys: fields.take_other_keys(),
        keys: fields.keys(),
    })
}
