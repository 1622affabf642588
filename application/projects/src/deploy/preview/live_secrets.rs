//! Refuses a preview that would get secret values of the live project.
//!
//! The names of files such as `db.env` or `db_password.txt` do not say which environment they are for, and a pipeline's
//! shell has no name at all. So their values are compared with those that the live project uses.

use crate::api::{ApiClient, ApiRequest, path_of};
use crate::errors::{Error, Result};
use crate::files::object_kind;
use crate::host::Host;
use crate::project::services::Workloads;
use crate::shell::shell_quote;
use crate::sources::{Compose, Sources};
use crate::typed;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use steersman_application::hiding::{MIN_VALUE, confidential_part, secret_values};
use steersman_application::pod::config::expand;
use steersman_compose::PROJECT_LABEL;
use steersman_domain::{Kind, Secret};

/// The variables that describe the user or the locale.
const ORDINARY_NAMES: [&str; 6] = ["HOME", "LANG", "LC_ALL", "PWD", "TZ", "USER"];
/// The length up to which a plain word or number, such as `production` or `5432`, is a setting rather than a key.
const MAX_SETTING_BYTES: usize = 12;

type Values = BTreeSet<Vec<u8>>;

/// The names of the values that a preview would share with the live project, by their origin.
#[derive(Default)]
struct SharedValues {
    files: BTreeMap<PathBuf, BTreeSet<String>>,
    shell: BTreeSet<String>,
}

/// Fails if a secret value of the namespace `production` would reach the preview, other than from its own variables
/// files or the `shared_files`.
pub(super) async fn check(
    api: &ApiClient,
    production: &str,
    sources: &Sources,
    shared_files: &[PathBuf],
) -> Result<()> {
    let host = &api.host;
    let sent: Values = sources.documents().iter().flat_map(|document| values_of(&document.object)).collect();
    if sent.is_empty() {
        return Ok(());
    }
    let common = &live_values(api, production).await? & &sent;
    let real_path = |path: &Path| host.workspace.canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let is_shared = |file: &Path| shared_files.iter().any(|shared| real_path(shared) == real_path(file));
    let mut found = SharedValues::default();
    if let Some(compose) = &sources.compose {
        found.add_variables(host, compose, &common, is_shared);
        found.add_secret_files(host, compose, &common);
    }
    for document in sources.manifests.iter().filter(|document| object_kind(&document.object).1 == "Secret") {
        for (key, value) in secret_values(&typed::resource::<Secret>(&document.object)) {
            if common.contains(value.as_bytes()) && !is_setting(&key, &value, &[]) {
                found.files.entry(host.absolute(document.file())?).or_default().insert(key);
            }
        }
    }
    found.files.retain(|file, _| !is_shared(file));
    host.combine_errors(found.refusals(host))
}

/// Returns the values in a Secret's manifest. Any other object has none.
fn values_of(object: &Value) -> Values {
    if object_kind(object).1 == "Secret" { decoded(&typed::resource::<Secret>(object)) } else { Values::new() }
}

fn decoded(secret: &Secret) -> Values {
    let encoded = secret.data.iter().filter_map(|(_, value)| STANDARD.decode(value.as_bytes()).ok());
    let plain = secret.string_data.iter().map(|(_, value)| value.as_bytes().to_vec());
    encoded.chain(plain).filter(|value| !value.is_empty()).collect()
}

/// Returns the values in a namespace's Secrets, and those that its services have in their pod templates. A preview needs
/// the same certificates and registry credentials, so only Secrets of the default type count.
async fn live_values(api: &ApiClient, namespace: &str) -> Result<Values> {
    let call = ApiRequest::get(path_of(Kind::Secret, Some(namespace))).query("fieldSelector", "type=Opaque");
    let mut values: Values =
        api.list(&call).await?.iter().flat_map(|it| decoded(&typed::resource::<Secret>(it))).collect();
    for service in Workloads::list(api, Some(namespace), PROJECT_LABEL).await?.into_services(Vec::new()) {
        let variables = service.container().into_iter().flat_map(|container| &container.env);
        values.extend(variables.map(|variable| expand(&variable.value, |_| None::<&str>).into_bytes()));
    }
    Ok(values)
}

impl SharedValues {
    fn add_variables(&mut self, host: &Host, compose: &Compose, common: &Values, is_shared: impl Fn(&Path) -> bool) {
        let project = &compose.project;
        let services: Vec<&str> = project.services.keys().map(String::as_str).collect();
        let is_live =
            |name: &str, value: &str| common.contains(value.as_bytes()) && !is_setting(name, value, &services);
        let (chosen, others): (Vec<_>, Vec<_>) = project
            .variable_sources
            .values
            .iter()
            .partition(|(file, _)| project.variable_files.is_own(file) || is_shared(file));
        let chosen: BTreeSet<&String> = chosen.into_iter().flat_map(|(_, all)| all).map(|(_, value)| value).collect();
        let mut in_files = chosen.clone();
        for (file, variables) in others {
            for (name, value) in
                variables.iter().filter(|(name, value)| is_live(name, value) && !chosen.contains(value))
            {
                self.files.entry(file.clone()).or_default().insert(name.clone());
                in_files.insert(value);
            }
        }
        for (name, value) in host.workspace.variables() {
            if let (Ok(name), Ok(value)) = (name.into_string(), value.into_string())
                && is_live(&name, &value)
                && !in_files.contains(&value)
            {
                self.shell.insert(name);
            }
        }
    }

    fn add_secret_files(&mut self, host: &Host, compose: &Compose, common: &Values) {
        let project = &compose.project;
        // The secrets of builds stay on this machine.
        for mount in project.services.values().flat_map(|service| &service.secrets) {
            if let Some(file) = project.secrets.get(&mount.source).and_then(|secret| secret.file.as_ref())
                && !project.variable_files.is_own(file)
                && host.workspace.read(file).is_ok_and(|content| common.contains(&content))
            {
                self.files.entry(file.clone()).or_default().insert(mount.source.clone());
            }
        }
    }

    fn refusals(self, host: &Host) -> Vec<Error> {
        let listed = |names: BTreeSet<String>| Vec::from_iter(names).join(", ");
        let mut refusals = Vec::new();
        for (file, names) in self.files {
            let file = host.relative(&file);
            refusals.push(Error::Refused(format!(
                "{file} would give the preview the live project's {}. Use another file for previews, or allow this one \
                 with `--share-file {}`",
                listed(names),
                shell_quote(&file)
            )));
        }
        if !self.shell.is_empty() {
            refusals.push(Error::Refused(format!(
                "your shell would give the preview the live project's {}. Set the preview's values in .env.preview. To \
                 share a value, write `NAME=${{NAME}}` there",
                listed(self.shell)
            )));
        }
        refusals
    }
}

/// Returns whether a value is plainly neither a credential nor the address of something that the live project uses.
/// The names of `services` resolve to the preview's own services.
fn is_setting(name: &str, value: &str, services: &[&str]) -> bool {
    if value.len() < MIN_VALUE || ORDINARY_NAMES.contains(&name) {
        return true;
    }
    let is_word =
        value.bytes().all(|byte| byte.is_ascii_alphabetic()) || value.bytes().all(|byte| byte.is_ascii_digit());
    let is_path = value.starts_with('/') && !value.contains(char::is_uppercase);
    let address = value.split_once("://").map_or(value, |(_, rest)| rest);
    let is_internal =
        !address.contains(['@', '?']) && address.split([':', '/']).next().is_some_and(|it| services.contains(&it));
    let is_switch = value.to_ascii_lowercase().parse::<bool>().is_ok();
    is_switch
        || confidential_part(name, value).is_none()
            && (is_word && value.len() <= MAX_SETTING_BYTES || is_path || is_internal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_settings_may_be_shared() {
        let settings = "MODE=production PORT=5432 TZ=Europe/Berlin CACHE=redis://cache:6379/0 HOST=cache \
                        USE_TOKEN=true KEY_FILE=/run/secrets/key";
        let others = "DATABASE_URL=postgres://prod PASSWORD=hunter STRIPE_SK=sk_live_1 HOST=db.example.com \
                      CACHE=redis://cache:secret@cache CACHE=redis://cache/?auth=1";
        for (list, expected) in [(settings, true), (others, false)] {
            for (name, value) in list.split_whitespace().filter_map(|variable| variable.split_once('=')) {
                assert_eq!(is_setting(name, value, &["cache"]), expected, "{name}={value}");
            }
        }
    }
}
