//! The variables of a container, with the values that they get from ConfigMaps and Secrets. No finding may show a value.

use crate::cost::BYTES_PER_STEP;
use crate::finding::named;
use crate::view::View;
use std::collections::BTreeMap;
use steersman_domain::{Container, Key, Kind, Object, Pod};

/// The number of variables of a container that are looked at.
pub(crate) const MAX_VARIABLES: usize = 500;
/// The size of their values. Any number of variables can refer to one large key.
const MAX_BYTES: usize = 128 * 1024;
/// A shorter value occurs in a message by chance.
pub(crate) const MIN_QUOTED: usize = 4;

pub(crate) struct Variable<'a> {
    pub(crate) name: String,
    /// This is `None` for a value that is binary or too large, comes from a field of the pod, or cannot be read.
    pub(crate) value: Option<&'a str>,
    /// The ConfigMap or the Secret that has the value.
    pub(crate) source: Option<Key>,
}

impl Variable<'_> {
    /// Returns its name with its source, such as `DB_PASSWORD from secret/db`.
    pub(crate) fn title(&self) -> String {
        match &self.source {
            Some(source) => format!("{} from {}", self.name, named(source)),
            None => self.name.clone(),
        }
    }

    pub(crate) fn is_from_secret(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.kind == Kind::Secret)
    }
}

pub(crate) struct Environment<'a> {
    by_name: BTreeMap<String, Variable<'a>>,
    /// The definitions that a later one with the same name has replaced.
    hidden: Vec<Variable<'a>>,
    /// False if the container may have further variables, or values that the user may not read.
    pub(crate) is_complete: bool,
}

/// Returns the keys and the values of a ConfigMap or a Secret, or `None` if it is absent or cannot be read.
pub(crate) fn entries<'a>(view: &View<'a>, source: &Key) -> Option<Vec<(&'a str, &'a str)>> {
    let entries: Vec<(&str, &str)> = match view.peek(source)? {
        Object::ConfigMap(map) => map.data.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
        _ => view.secret_values(source).iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
    };
    view.spend(&source.namespace, entries.len());
    Some(entries)
}

/// Returns the entries of a source, and clears `is_complete` if they cannot be read.
fn read<'a>(view: &View<'a>, source: &Key, is_complete: &mut bool) -> Vec<(&'a str, &'a str)> {
    let entries = if view.has_budget(&source.namespace) { entries(view, source) } else { None };
    *is_complete &= entries.is_some();
    entries.unwrap_or_default()
}

/// Drops the values that do not fit into [`MAX_BYTES`]. Returns whether all fit.
fn limit_size(variables: &mut [Variable<'_>]) -> bool {
    let mut room = MAX_BYTES;
    let mut do_all_fit = true;
    for variable in variables {
        match room.checked_sub(variable.value.map_or(0, str::len)) {
            Some(left) => room = left,
            None => {
                variable.value = None;
                do_all_fit = false;
            }
        }
    }
    do_all_fit
}

impl<'a> Environment<'a> {
    pub(crate) fn of(view: &'a View<'_>, pod: &Pod, container: &'a Container) -> Self {
        let namespace = &pod.metadata.namespace;
        let mut all = Vec::new();
        let mut is_complete = true;
        for from in &container.env_from {
            for (kind, source) in [(Kind::ConfigMap, &from.config_map_ref), (Kind::Secret, &from.secret_ref)] {
                let Some(source) = source else { continue };
                let source = Key::new(kind, namespace, &source.name);
                for (key, value) in
                    read(view, &source, &mut is_complete).into_iter().take(MAX_VARIABLES.saturating_sub(all.len()))
                {
                    let name = format!("{}{key}", from.prefix);
                    all.push(Variable { name, value: Some(value), source: Some(source.clone()) });
                }
            }
        }
        for own in container.env.iter().take(MAX_VARIABLES.saturating_sub(all.len())) {
            let mut variable = Variable { name: own.name.to_string(), value: Some(own.value.as_str()), source: None };
            if let Some(from) = &own.value_from {
                variable.value = None;
                for (kind, source) in
                    [(Kind::ConfigMap, &from.config_map_key_ref), (Kind::Secret, &from.secret_key_ref)]
                {
                    let Some(selector) = source else { continue };
                    let source = Key::new(kind, namespace, &selector.name);
                    variable.value = read(view, &source, &mut is_complete)
                        .into_iter()
                        .find(|(key, _)| selector.key == *key)
                        .map(|it| it.1);
                    variable.source = Some(source);
                }
            }
            all.push(variable);
        }
        let is_complete = limit_size(&mut all) && is_complete && all.len() < MAX_VARIABLES;
        let bytes: usize = all.iter().filter_map(|variable| variable.value).map(str::len).sum();
        view.spend(namespace, bytes / BYTES_PER_STEP);
        let mut by_name = BTreeMap::new();
        let hidden = all.into_iter().filter_map(|variable| by_name.insert(variable.name.clone(), variable)).collect();
        Environment { by_name, hidden, is_complete }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Variable<'a>> {
        self.by_name.get(name)
    }

    /// Returns the variables that have effect.
    pub(crate) fn variables(&self) -> impl Iterator<Item = &Variable<'a>> {
        self.by_name.values()
    }

    /// Returns the earlier definition that a variable hides, if that has another value.
    pub(crate) fn hidden_by(&self, variable: &Variable<'_>) -> Option<&Variable<'a>> {
        self.hidden.iter().find(|other| other.name == variable.name && other.value != variable.value)
    }
}
