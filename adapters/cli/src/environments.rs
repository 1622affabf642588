//! A project's named environments, and the credentials that this user has stored for them (ADR 0071).

use crate::host::builder::BUILT_IN;
use crate::{host, ssh};
use anyhow::{Context as _, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use steersman_application::controllers::fnv64;
use steersman_domain::names;
use steersman_files::{Durability, Replacement, follow_links};
use steersman_projects::Environment;
use toml::de::{DeTable, DeValue};
use toml_edit::{Array, DocumentMut, Item, Value};

/// The file that defines the environments. It belongs in the project's repository.
pub(crate) const FILE: &str = "steersman-environments.toml";

/// Returns the file in the working directory or its nearest parent that has one.
pub(crate) fn nearest_file() -> anyhow::Result<Option<PathBuf>> {
    let current = std::env::current_dir().context("cannot find the current directory")?;
    Ok(current.ancestors().map(|directory| directory.join(FILE)).find(|path| path.exists()))
}

/// Returns the environments in a file, sorted by name.
pub(crate) fn read(path: &Path) -> anyhow::Result<Vec<Environment>> {
    parse(&host::read_text(path)?).with_context(|| format!("in {}", path.display()))
}

/// Returns the project's environments, sorted by name.
pub(crate) fn all() -> anyhow::Result<Vec<Environment>> {
    Ok(nearest_file()?.as_deref().map(read).transpose()?.unwrap_or_default())
}

/// Returns the names of the project's environments. Only a command that selects one reports mistakes in the file.
pub(crate) fn known_names() -> BTreeSet<String> {
    all().into_iter().flatten().map(|environment| environment.name).collect()
}

/// Parses the value of `--environment`.
pub(crate) fn find(name: &str) -> Result<Environment, String> {
    lookup(name).map_err(|error| format!("{error:#}"))
}

fn lookup(name: &str) -> anyhow::Result<Environment> {
    let remedy = format!(
        "create it with `steer environment init {name} USER@HOST`, or `steer environment add {name} KUBECONFIG`"
    );
    let Some(path) = nearest_file()? else { bail!("there is no {FILE} in this directory or its parents: {remedy}") };
    let all = read(&path)?;
    let known = all.iter().map(|environment| environment.name.as_str()).collect::<Vec<_>>().join(", ");
    match all.into_iter().find(|environment| environment.name == name) {
        Some(environment) => Ok(environment),
        None if known.is_empty() => bail!("{} defines no environments: {remedy}", path.display()),
        None => bail!("{} defines only {known}", path.display()),
    }
}

fn parse(text: &str) -> anyhow::Result<Vec<Environment>> {
    let mut all = Vec::new();
    for (name, value) in DeTable::parse(text)?.get_ref() {
        let name: &str = name.get_ref();
        let DeValue::Table(table) = value.get_ref() else {
            bail!("{name} is outside any environment: put it below a heading such as [production]");
        };
        all.push(environment(name, table).with_context(|| format!("environment {name}"))?);
    }
    all.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(all)
}

fn environment(name: &str, table: &DeTable<'_>) -> anyhow::Result<Environment> {
    let mut environment = Environment { name: name.to_owned(), ..Environment::default() };
    for (key, value) in table {
        let key: &str = key.get_ref();
        match (key, value.get_ref()) {
            ("server", DeValue::String(url)) => environment.server = url.to_string(),
            ("namespace", DeValue::String(namespace)) => environment.namespace = namespace.to_string(),
            ("variables", DeValue::Table(table)) => environment.variables = variables(table)?,
            ("servers", list) => environment.servers = parse_list(key, list, ssh::parse_destination)?,
            ("nodes", list) => environment.nodes = parse_list(key, list, ssh::parse_destination)?,
            ("addresses", list) => environment.addresses = parse_list(key, list, parse_address)?,
            ("builder", DeValue::String(name)) if name == BUILT_IN => environment.builds_in_cluster = true,
            ("builder", _) => bail!("builder must be {BUILT_IN:?}: remove it to use the builder on your machine"),
            ("server" | "namespace", _) => bail!("{key} must be a string in quotes"),
            ("variables", _) => bail!("variables must be a table, such as {{ HOST = \"shop.example.com\" }}"),
            _ => bail!(
                "unknown key {key}: the keys are server, namespace, variables, servers, nodes, addresses and builder"
            ),
        }
    }
    check(&environment)?;
    Ok(environment)
}

fn parse_list<T>(key: &str, list: &DeValue<'_>, parse: fn(&str) -> Result<T, String>) -> anyhow::Result<Vec<T>> {
    let invalid = || format!("{key} must be a list of strings in quotes");
    let items = list.as_array().with_context(invalid)?.iter();
    items.map(|item| parse(item.get_ref().as_str().with_context(invalid)?).map_err(anyhow::Error::msg)).collect()
}

fn parse_address(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_| format!("{text:?} is not an IP address"))
}

/// Adds or updates an environment in the project's file. Its variables and the user's comments stay as they are.
pub(crate) fn save(environment: &Environment) -> anyhow::Result<()> {
    let path = nearest_file()?.unwrap_or_else(|| FILE.into());
    let earlier = if path.exists() { host::read_text(&path)? } else { String::new() };
    let text = edited_with_siblings(&earlier, environment).with_context(|| format!("in {}", path.display()))?;
    let file = Replacement::new(&follow_links(&path), Durability::Content).with_default_permissions();
    file.write(text.as_bytes()).with_context(|| format!("cannot write {}", path.display()))
}

/// Also gives the cluster's new machines to the other environments on it.
fn edited_with_siblings(text: &str, environment: &Environment) -> anyhow::Result<String> {
    let (own, mut siblings): (Vec<_>, Vec<_>) = parse(text)?.into_iter().partition(|it| it.name == environment.name);
    siblings
        .retain(|other| own.iter().any(|own| !own.servers.is_empty() && is_same_server(&own.server, &other.server)));
    let mut text = edited(text, environment)?;
    for Environment { name, namespace, builds_in_cluster, .. } in siblings {
        text = edited(&text, &Environment { name, namespace, builds_in_cluster, ..environment.clone() })?;
    }
    Ok(text)
}

fn edited(text: &str, environment: &Environment) -> anyhow::Result<String> {
    let Environment { name, server, namespace, servers, nodes, addresses, .. } = environment;
    let old = parse(text)?.into_iter().find(|old| old.name == *name);
    // Appending the heading as text puts it below any comments at the end of the file.
    let separator = if text.trim().is_empty() { "" } else { "\n\n" };
    let text = if old.is_some() { text.to_owned() } else { format!("{}{separator}[{name}]\n", text.trim_end()) };
    let old = old.unwrap_or_default();
    let mut document: DocumentMut = text.parse()?;
    let mut set = |key: &str, has_changed: bool, value: Value| {
        if has_changed {
            document[name][key] = Item::Value(value);
        }
    };
    set("server", old.server != *server, server.into());
    set("namespace", old.namespace != *namespace, namespace.into());
    set("servers", old.servers != *servers, Array::from_iter(servers).into());
    set("nodes", old.nodes != *nodes, Array::from_iter(nodes).into());
    set("addresses", old.addresses != *addresses, Array::from_iter(addresses.iter().map(ToString::to_string)).into());
    set("builder", environment.builds_in_cluster && !old.builds_in_cluster, BUILT_IN.into());
    Ok(document.to_string())
}

fn variables(table: &DeTable<'_>) -> anyhow::Result<BTreeMap<String, String>> {
    let mut variables = BTreeMap::new();
    for (name, value) in table {
        let name = name.get_ref().to_string();
        let text = match value.get_ref() {
            DeValue::String(text) => text.to_string(),
            DeValue::Integer(number) => number.to_string(),
            DeValue::Boolean(flag) => flag.to_string(),
            _ => bail!("the variable {name} must be a string in quotes"),
        };
        variables.insert(name, text);
    }
    Ok(variables)
}

/// Checks an environment's name and namespace, which become part of file names.
pub(crate) fn check_names(environment: &Environment) -> anyhow::Result<()> {
    let Environment { name, namespace, .. } = environment;
    ensure!(names::label(name).is_ok(), "{name:?} is not a valid name: use lower-case letters, digits and hyphens");
    ensure!(names::label(namespace).is_ok(), "namespace must be the name of a namespace, such as \"shop\"");
    Ok(())
}

pub(crate) fn check(environment: &Environment) -> anyhow::Result<()> {
    let server = &environment.server;
    let is_url =
        server.contains("://") && server.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\".contains(&byte));
    ensure!(is_url, "server must be the URL of the cluster's API, such as \"https://192.0.2.1:6443\"");
    check_names(environment)
}

/// Returns whether two URLs name the same API server.
pub(crate) fn is_same_server(one: &str, other: &str) -> bool {
    one.trim_end_matches('/').eq_ignore_ascii_case(other.trim_end_matches('/'))
}

/// Returns where this user's kubeconfig for an environment is stored. It depends on the server and the namespace rather
/// than the name, because many projects have an environment called `production`.
pub(crate) fn credentials_path(environment: &Environment) -> anyhow::Result<PathBuf> {
    user_file("credentials", environment, "kubeconfig")
}

/// Returns where this user's copy of the cluster's backup key is stored.
pub(crate) fn recovery_path(environment: &Environment) -> anyhow::Result<PathBuf> {
    user_file("recovery", environment, "toml")
}

fn user_file(directory: &str, environment: &Environment, extension: &str) -> anyhow::Result<PathBuf> {
    let configured = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let base = configured.or_else(|| Some(std::env::home_dir()?.join(".config")));
    let base = base.context("cannot find a directory for credentials: set HOME or XDG_CONFIG_HOME")?;
    let server = environment.server.trim_end_matches('/').to_ascii_lowercase();
    let name = format!("{}-{:016x}.{extension}", environment.namespace, fnv64(&[server.as_str()]));
    Ok(base.join("steersman").join(directory).join(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCTION: &str = "[production]\nserver = 'https://192.0.2.1:6443'\nnamespace = 'shop'\n";

    #[test]
    fn variables_of_any_simple_type_become_text() {
        let all = parse(&format!("{PRODUCTION}variables = {{ HOST = 'shop.example', WORKERS = 4, DEBUG = false }}"));
        let values: Vec<String> = all.expect("valid").remove(0).variables.into_values().collect();
        assert_eq!(values, ["false", "shop.example", "4"]);
    }

    #[test]
    fn environments_on_one_cluster_move_together() {
        let table =
            |name, host| format!("[{name}]\nserver = 'https://{host}'\nnamespace = '{name}'\nservers = ['{host}']\n");
        let text = table("a", "old") + &table("b", "old") + &table("c", "other");
        let old = parse(&text).expect("valid").remove(0);
        let moved = Environment { server: "https://new".into(), servers: vec!["new".into()], ..old };
        let all = parse(&edited_with_siblings(&text, &moved).expect("valid")).expect("valid");
        let places = Vec::from_iter(all.iter().map(|it| format!("{} {} {}", it.namespace, it.server, it.servers[0])));
        assert_eq!(places, ["a https://new new", "b https://new new", "c https://other other"]);
    }

    #[test]
    fn an_update_keeps_comments_variables_and_other_environments() {
        let text = format!("# Ours.\n{PRODUCTION}\n[production.variables]\nA = 1 # One.\n\n# The end.\n");
        let mut production = parse(&text).expect("valid").remove(0);
        assert_eq!(edited(&text, &production).expect("valid"), text);
        production.nodes.push("root@b".into());
        let staging = Environment { name: "staging".into(), variables: BTreeMap::new(), ..production.clone() };
        let text = edited(&edited(&text, &production).expect("valid"), &staging).expect("valid");
        assert_eq!(parse(&text).expect("valid"), [production, staging]);
        assert!(text.starts_with("# Ours.\n") && text.contains("A = 1 # One.\n\n# The end.\n\n[staging]\n"), "{text}");
    }

    #[test]
    fn mistakes_name_their_cause() {
        for (text, cause) in [
            (format!("{PRODUCTION}token = 'x'"), "unknown key token"),
            (format!("server = 'x'\n{PRODUCTION}"), "outside any environment"),
            (PRODUCTION.replace("production", "'../x'"), "is not a valid name"),
            (format!("{PRODUCTION}servers = ['-oProxyCommand=id']"), "is not an SSH destination"),
            (format!("{PRODUCTION}nodes = 'root@b'"), "nodes must be a list"),
            (format!("{PRODUCTION}addresses = ['shop.example']"), "is not an IP address"),
            (format!("{PRODUCTION}builder = 'docker'"), "builder must be"),
            (PRODUCTION.replace("https://", ""), "server must be the URL"),
            (PRODUCTION.replace("namespace = 'shop'", ""), "namespace must be"),
        ] {
            let error = format!("{:#}", parse(&text).expect_err(&text));
            assert!(error.contains(cause), "{error}");
        }
    }
}
