//! Stores the values of variables and env files in Secrets. See [`steersman_domain::compose::variables`] for the layout.

use super::escape::literal;
use super::names;
use super::object::named;
use crate::model::{Project, Service, Template};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::collections::BTreeMap;
use steersman_domain::compose::variables::{HELPER_PREFIX, KEY_DIGITS, SALT, secret_name};
use steersman_domain::{Container, EnvVar, EnvVarSource, KeySelector, Map, Secret, Str};

/// In the Secret of a config: the key that holds its content with `$(NAME)` in place of each variable. A rollback uses
/// it to combine an earlier config with the current values.
pub const CONFIG_TEMPLATE_KEY: &str = ".template";
/// In the Secret of a config: the prefix of the keys that hold the values of its variables.
pub const CONFIG_VARIABLE_PREFIX: &str = "variable.";

/// Leaves room for the checksum in a Secret's key, which can have 253 characters.
const MAX_NAME_CHARS: usize = 200;

/// Returns a template in which the project's public variables count as literal text.
pub(super) fn secret_parts(project: &Project, template: &Template) -> Template {
    let mut result = Template::default();
    for piece in &template.pieces {
        let is_secret = |name: &&str| !project.public_variables.contains(&((*name).to_owned(), piece.text.clone()));
        result.push(&piece.text, piece.variable.as_deref().filter(is_secret));
    }
    result
}

/// The values that one container takes from its Secret.
pub(super) struct StoredValues<'a> {
    salt: &'a str,
    data: Map<Str>,
    /// The key behind each helper variable.
    helpers: BTreeMap<String, Str>,
}

impl<'a> StoredValues<'a> {
    pub(super) fn new(salt: &'a str) -> Self {
        StoredValues { salt, data: Map::default(), helpers: BTreeMap::new() }
    }

    /// Stores a value, and returns its key.
    fn store(&mut self, name: &str, value: &str) -> Str {
        let checksum = names::checksum(&format!("{}\n{name}={value}", self.salt));
        let key = Str::from(format!("{}.{}", identifier(name), &checksum[..KEY_DIGITS]));
        self.data.insert(key.clone(), STANDARD.encode(value).into());
        key
    }

    /// Stores a value, and returns the name of the helper variable that holds it.
    fn helper(&mut self, name: &str, value: &str) -> String {
        let key = self.store(name, value);
        let mut helper = format!("{HELPER_PREFIX}{}", identifier(name));
        // An included file can have its own value for a name.
        while self.helpers.get(&helper).is_some_and(|other| *other != key) {
            helper.push('_');
        }
        self.helpers.insert(helper.clone(), key);
        helper
    }

    /// Returns a container variable. Its reference is complete only after [`Self::finish`].
    pub(super) fn variable(&mut self, name: &str, value: &Template) -> EnvVar {
        if let [piece] = value.pieces.as_slice()
            && let Some(source) = &piece.variable
        {
            return reference(name, self.store(source, &piece.text));
        }
        EnvVar { name: name.into(), value: self.argument(value), ..EnvVar::default() }
    }

    /// Returns a text for a field in which the node expands `$(NAME)` and `$$`.
    pub(super) fn argument(&mut self, word: &Template) -> Str {
        if !word.has_variables() {
            return literal(&word.text());
        }
        join(word, escape_dollars, |name, value| format!("$({})", self.helper(name, value))).into()
    }

    /// Returns a text for a field without an escape syntax.
    pub(super) fn plain(&mut self, word: &Template) -> Str {
        join(word, str::to_owned, |name, value| format!("$({})", self.helper(name, value))).into()
    }

    /// Returns the command of a probe or a hook. Kubernetes does not expand Secrets there, so a shell script fills in its
    /// own values, which works on every node. For any other command, a Steersman node fills them in.
    pub(super) fn exec_command(&mut self, words: &[Template]) -> Vec<Str> {
        let is_script = matches!(words, [shell, flag, _, ..] if is_shell(&shell.text()) && flag.text() == "-c");
        let mut command = Vec::new();
        for (index, word) in words.iter().enumerate() {
            command.push(if is_script && index == 2 && word.has_variables() {
                // Compose pastes a value into the script before the shell parses it, and so does `eval`.
                let script = join(word, escape_for_quotes, |name, value| format!("${{{}}}", self.helper(name, value)));
                format!("eval \"{script}\"").into()
            } else {
                self.plain(word)
            });
        }
        command
    }

    /// Adds the helper variables to the container and completes its references. Returns the Secret, if it needs one.
    pub(super) fn finish(self, service: &str, container: &mut Container) -> Option<Secret> {
        if self.data.is_empty() {
            return None;
        }
        let content = serde_json::to_string(&(self.salt, &self.data)).expect("these have only texts as keys");
        let name = secret_name(service, &names::checksum(&content));
        // A variable can refer only to those before it.
        container.env.splice(..0, self.helpers.into_iter().map(|(helper, key)| reference(&helper, key)));
        let selectors = container.env.iter_mut().filter_map(|it| it.value_from.as_mut()?.secret_key_ref.as_mut());
        for selector in selectors.filter(|selector| selector.name.is_empty()) {
            selector.name = name.as_str().into();
        }
        let mut secret = Secret { metadata: named(&name), data: self.data, immutable: Some(true), ..Secret::default() };
        if !self.salt.is_empty() {
            secret.metadata.annotations.insert(SALT, self.salt.into());
        }
        Some(secret)
    }
}

/// Adds or overrides variables in a container of the workload `name`. Returns the Secret that holds their values.
#[must_use]
pub fn add_secret_variables(
    container: &mut Container,
    name: &str,
    variables: &BTreeMap<String, String>,
    salt: &str,
) -> Option<Secret> {
    let mut stored = StoredValues::new(salt);
    container.env.retain(|variable| !variables.contains_key(variable.name.as_str()));
    for (variable, value) in variables {
        container.env.push(stored.variable(variable, &Template::variable(variable, value)));
    }
    stored.finish(name, container)
}

/// Returns the Secret for a config whose content has variables. `key` is the name of its file.
pub(super) fn config_secret(name: &str, key: &str, content: &Template) -> Secret {
    let mut data = Map::default();
    let template = join(content, escape_dollars, |name, value| {
        data.insert(format!("{CONFIG_VARIABLE_PREFIX}{}", identifier(name)), STANDARD.encode(value).into());
        format!("$({})", identifier(name))
    });
    data.insert(CONFIG_TEMPLATE_KEY, STANDARD.encode(template).into());
    data.insert(key, STANDARD.encode(content.text()).into());
    Secret { metadata: named(name), data, ..Secret::default() }
}

/// Returns a service's `deploy.labels`, with each secret value replaced by its variable's name. Proxies read password
/// hashes from these labels, but nothing in the cluster needs them.
pub(super) fn deploy_labels(project: &Project, service: &Service) -> BTreeMap<String, String> {
    let mut labels = service.deploy.labels.clone();
    for (name, template) in &service.templates.deploy_labels {
        if !name.starts_with("steersman.io/")
            && let Some(value) = labels.get_mut(name)
        {
            *value = join(&secret_parts(project, template), str::to_owned, |variable, _| format!("${{{variable}}}"));
        }
    }
    labels
}

/// Joins the pieces of a template. `refer` receives each variable's name and value.
fn join(template: &Template, escape: fn(&str) -> String, mut refer: impl FnMut(&str, &str) -> String) -> String {
    let mut text = String::new();
    for piece in &template.pieces {
        text += &match &piece.variable {
            Some(name) => refer(name, &piece.text),
            None => escape(&piece.text),
        };
    }
    text
}

fn reference(name: &str, key: Str) -> EnvVar {
    let selector = KeySelector { key, ..KeySelector::default() };
    let source = EnvVarSource { secret_key_ref: Some(selector), ..EnvVarSource::default() };
    EnvVar { name: name.into(), value_from: Some(source), ..EnvVar::default() }
}

/// Returns a name that is valid both as a shell variable and as a Secret's key.
fn identifier(name: &str) -> String {
    name.chars().take(MAX_NAME_CHARS).map(|it| if it.is_ascii_alphanumeric() { it } else { '_' }).collect()
}

fn is_shell(program: &str) -> bool {
    matches!(program.rsplit('/').next(), Some("sh" | "ash" | "bash" | "dash"))
}

fn escape_dollars(text: &str) -> String {
    text.replace('$', "$$")
}

/// Escapes text for a shell's double quotes.
fn escape_for_quotes(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$").replace('`', "\\`")
}
