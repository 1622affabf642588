//! Builds the environment of a container from the pod and the objects it refers to. Pure.
//! Precedence as in Kubernetes: node defaults, then services, then `envFrom`, then `env`.

use super::dns::host_name;
use super::downward;
use super::error::ConfigError;
use super::expand::expand_within;
use super::service_env::{service_env, variable_part};
use super::sources::{Sources, config_values, decode_base64, secret_values};
use super::variables::{Origin, ValueKind, Variables};
use crate::pod::roles::find_container;
use crate::sandbox::Budget;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use steersman_domain::ledger::Resources;
use steersman_domain::{
    Container, EnvVarSource, ObjectFieldSelector, Pod, Protocol, ResourceFieldSelector, Str, names,
};

/// Sources of a container's environment.
#[derive(Clone, Copy, Debug)]
pub struct EnvInput<'a> {
    /// The pod.
    pub pod: &'a Pod,
    /// The container.
    pub container: &'a Container,
    /// Address of the pod.
    pub pod_ip: Ipv4Addr,
    /// Addresses of the node.
    pub host_ips: &'a [Str],
    /// Host and port of the API as seen by pods.
    pub api_server: Option<(&'a str, u16)>,
    /// Default for limits that are not set.
    pub allocatable: &'a Resources,
    /// The objects that the container refers to.
    pub sources: &'a Sources,
    /// True if the container runs in an image, which brings its own defaults.
    pub has_image: bool,
}

/// The environment of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// In order: node defaults, services and `envFrom` by name, then `env` as written.
    pub variables: Vec<(String, String)>,
    /// Objects with keys that are invalid variable names: kind, name and the skipped keys.
    pub skipped: Vec<String>,
}

impl Environment {
    /// Returns the value of a variable.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.variables.iter().rev().find(|(n, _)| n == name).map(|(_, v)| v.as_str())
    }
}

/// Builds the environment of a container. Fails for a value that is not UTF-8.
pub fn environment(input: EnvInput<'_>) -> Result<Environment, ConfigError> {
    environment_for(input, ValueKind::Text, &mut Vec::new())
}

/// Builds the environment of a container for a runtime. Puts the values that are not UTF-8 into `binary`.
pub fn environment_for(
    input: EnvInput<'_>,
    kind: ValueKind,
    binary: &mut Vec<(String, Vec<u8>)>,
) -> Result<Environment, ConfigError> {
    let container = input.container;
    let mut defaults = node_defaults(input);
    defaults.extend(service_env(&input.sources.services));
    let budget = Budget::for_texts(input.pod);
    defaults.iter().try_for_each(|(name, value)| budget.take_text(name.len() + value.len()))?;
    let mut set = Variables::new(defaults);
    let mut skipped = Vec::new();
    env_from(input, &budget, &mut set, &mut skipped)?;
    let mut order: Vec<String> = Vec::with_capacity(container.env.len());
    for variable in &container.env {
        let mut origin = Origin { kind: "container", name: &container.name };
        let value = match &variable.value_from {
            Some(source) if variable.value.is_empty() => {
                let Some(value) = resolve(input, source)? else { continue };
                budget.take_text(value.len())?;
                origin = origin_of(source).unwrap_or(origin);
                value
            }
            Some(_) | None => {
                set.check_references(&variable.value)?;
                expand_within(&budget, &variable.value, |name| set.texts.get(name).map(String::as_str))?.into_bytes()
            }
        };
        set.set(variable.name.to_string(), value, origin);
        order.push(variable.name.to_string());
    }
    container.command.iter().chain(&container.args).try_for_each(|word| set.check_references(word))?;
    container.volume_mounts.iter().try_for_each(|mount| set.check_references(mount.sub_path_expr.as_str()))?;
    *binary = set.take_binary(kind)?;
    let mut texts = set.texts;
    // A name that is repeated has the place of its last definition.
    let mut explicit: Vec<(String, String)> = order.iter().rev().filter_map(|name| texts.remove_entry(name)).collect();
    explicit.reverse();
    let variables = texts.into_iter().chain(explicit).collect();
    Ok(Environment { variables, skipped })
}

fn origin_of(source: &EnvVarSource) -> Option<Origin<'_>> {
    let secret = source.secret_key_ref.as_ref().map(|key| Origin { kind: "Secret", name: &key.name });
    secret.or(source.config_map_key_ref.as_ref().map(|key| Origin { kind: "ConfigMap", name: &key.name }))
}

/// Returns the variables that tell a process where it runs. They would override those of an image.
fn process_defaults(input: EnvInput<'_>) -> BTreeMap<String, String> {
    let meta = &input.pod.metadata;
    let home_dir = if input.container.working_dir.is_empty() { "/" } else { &input.container.working_dir };
    let mut env: BTreeMap<String, String> = [
        ("HOME", home_dir.to_owned()),
        ("POD_IP", input.pod_ip.to_string()),
        ("POD_NAME", meta.name.to_string()),
        ("POD_NAMESPACE", meta.namespace.to_string()),
    ]
    .into_iter()
    .map(|(k, v)| (k.to_owned(), v))
    .collect();
    let tcp_first = input.container.ports.iter().find(|p| p.protocol == Protocol::Tcp);
    if let Some(first) = tcp_first.or(input.container.ports.first()) {
        env.insert("PORT".into(), first.container_port.to_string());
    }
    for port in input.container.ports.iter().filter(|p| !p.name.is_empty()) {
        env.insert(format!("PORT_{}", variable_part(&port.name)), port.container_port.to_string());
    }
    env
}

/// Returns the variables that the node adds.
fn node_defaults(input: EnvInput<'_>) -> BTreeMap<String, String> {
    let mut env = if input.has_image { BTreeMap::new() } else { process_defaults(input) };
    env.insert("HOSTNAME".into(), host_name(input.pod).unwrap_or_else(|_| input.pod.hostname()).to_string());
    if let Some((host, port)) = input.api_server {
        env.insert("KUBERNETES_SERVICE_HOST".into(), host.to_owned());
        env.insert("KUBERNETES_SERVICE_PORT".into(), port.to_string());
        env.insert("KUBERNETES_SERVICE_PORT_HTTPS".into(), port.to_string());
    }
    env
}

fn env_from(
    input: EnvInput<'_>,
    budget: &Budget,
    set: &mut Variables,
    skipped: &mut Vec<String>,
) -> Result<(), ConfigError> {
    let namespace = &input.pod.metadata.namespace;
    for from in &input.container.env_from {
        let (kind, name, data) = if let Some(reference) = &from.config_map_ref {
            let data = input.sources.config_map(namespace, &reference.name, reference.optional == Some(true))?;
            ("ConfigMap", &reference.name, data.map(config_values))
        } else if let Some(reference) = &from.secret_ref {
            let data = input.sources.secret(namespace, &reference.name, reference.optional == Some(true))?;
            ("Secret", &reference.name, data.map(secret_values).transpose()?)
        } else {
            continue;
        };
        let mut invalid = Vec::new();
        for (key, value) in data.into_iter().flatten() {
            let variable = format!("{}{key}", from.prefix);
            budget.take_text(variable.len() + value.len())?;
            if names::env_name(&variable).is_ok() {
                set.set(variable, value, Origin { kind, name });
            } else {
                invalid.push(variable);
            }
        }
        if !invalid.is_empty() {
            skipped.push(format!(
                "Keys [{}] from the EnvFrom {kind} {namespace}/{name} were skipped since they are considered invalid \
                 environment variable names.",
                invalid.join(", ")
            ));
        }
    }
    Ok(())
}

/// Resolves a reference; `None` if an optional one has no target.
fn resolve(input: EnvInput<'_>, source: &EnvVarSource) -> Result<Option<Vec<u8>>, ConfigError> {
    let namespace = &input.pod.metadata.namespace;
    if let Some(field) = &source.field_ref {
        return field_value(input, field).map(|text| Some(text.into_bytes()));
    }
    if let Some(field) = &source.resource_field_ref {
        return resource_value(input, field).map(|text| Some(text.into_bytes()));
    }
    if let Some(key) = &source.config_map_key_ref {
        let optional = key.optional == Some(true);
        let Some(map) = input.sources.config_map(namespace, &key.name, optional)? else { return Ok(None) };
        return match map.data.get(&key.key) {
            Some(value) => Ok(Some(value.as_bytes().to_vec())),
            None if optional => Ok(None),
            None => Err(ConfigError(format!("couldn't find key {} in ConfigMap {namespace}/{}", key.key, key.name))),
        };
    }
    if let Some(key) = &source.secret_key_ref {
        let optional = key.optional == Some(true);
        let Some(secret) = input.sources.secret(namespace, &key.name, optional)? else { return Ok(None) };
        return match secret.data.get(&key.key) {
            Some(value) => decode_base64("Secret", &key.name, &key.key, value).map(Some),
            None if optional => Ok(None),
            None => Err(ConfigError(format!("couldn't find key {} in Secret {namespace}/{}", key.key, key.name))),
        };
    }
    Err(ConfigError(
        "unsupported source of an environment variable: use fieldRef, resourceFieldRef, configMapKeyRef \
        or secretKeyRef"
            .into(),
    ))
}

fn field_value(input: EnvInput<'_>, field: &ObjectFieldSelector) -> Result<String, ConfigError> {
    let pod = input.pod;
    let path = field.field_path.as_str();
    if let Some(value) = downward::metadata_field(pod, path) {
        return Ok(value);
    }
    let first_host = || input.host_ips.first().map_or_else(String::new, ToString::to_string);
    Ok(match path {
        "spec.nodeName" => pod.spec.node_name.to_string(),
        "spec.serviceAccountName" => pod.spec.service_account_name.to_string(),
        "status.podIP" | "status.podIPs" => input.pod_ip.to_string(),
        "status.hostIP" => first_host(),
        "status.hostIPs" => input.host_ips.join(","),
        other => return Err(ConfigError(format!("unsupported fieldPath: {other}"))),
    })
}

fn resource_value(input: EnvInput<'_>, field: &ResourceFieldSelector) -> Result<String, ConfigError> {
    let container = if field.container_name.is_empty() {
        input.container
    } else {
        find_container(input.pod, &field.container_name)
            .ok_or_else(|| ConfigError(format!("container {} not found", field.container_name)))?
            .1
    };
    downward::resource_field(input.pod, container, field, input.allocatable)
}
