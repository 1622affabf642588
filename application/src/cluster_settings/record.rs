//! The settings that each server uses, and the problems that follow from them.

use super::{Declarations, NAMESPACE, Setting, select};
use crate::client::Selection;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::{ConfigMap, Key, Kind, Str};

const NAME: &str = "steersman-settings";
const DATA_KEY: &str = "servers";

/// Returns the key of the record. It exists while a server uses a setting.
pub fn record_key() -> Key {
    Key::new(Kind::ConfigMap, NAMESPACE, NAME)
}

/// Selects the record.
pub fn record_selection() -> Selection {
    select(Kind::ConfigMap, "metadata.name", NAME)
}

/// A program, a credential or a file that a server would need as the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lack {
    /// The failure, without credentials.
    pub cause: String,
    /// A sentence with the remedy.
    pub remedy: String,
}

/// A setting on one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The server that was started with the flags.
    pub from: Str,
    /// The description of the value, without credentials.
    pub summary: String,
    /// The reason why this server cannot act on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lack: Option<Lack>,
}

/// The settings of one server by their names, so that those of a later release are kept.
pub type Usages = BTreeMap<String, Usage>;

/// One value of a setting.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct InUse<'a> {
    /// The servers that were started with it.
    pub sources: BTreeSet<&'a str>,
    /// The servers that use it.
    pub users: Vec<&'a str>,
}

/// A reason why a setting would not go on unchanged after an election.
#[derive(Debug, PartialEq, Eq)]
pub struct Problem {
    /// The setting.
    pub setting: Setting,
    /// The server that lacks something; `None` if servers have different flags.
    pub server: Option<Str>,
    /// The description, which names the servers.
    pub cause: String,
    /// A sentence with the remedy.
    pub remedy: String,
}

/// The settings of all servers, by the names of the servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record(BTreeMap<Str, Usages>);

impl Record {
    /// Reads the record. A damaged one counts as empty, so that the servers write it again.
    pub fn of(map: &ConfigMap) -> Self {
        Record(map.data.get(DATA_KEY).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default())
    }

    /// Writes the record into its ConfigMap, which may be a new one.
    pub fn write_to(&self, map: &mut ConfigMap) {
        map.metadata.namespace = NAMESPACE.into();
        map.metadata.name = NAME.into();
        map.data.insert(DATA_KEY, serde_json::to_string(&self.0).expect("it has only texts").into());
    }

    /// Returns whether no server uses any setting.
    pub fn is_empty(&self) -> bool {
        self.0.values().all(Usages::is_empty)
    }

    /// Returns whether a server has reported its settings. Servers of earlier releases never do.
    pub fn has_server(&self, server: &str) -> bool {
        self.0.contains_key(server)
    }

    /// Sets the settings of a server, and forgets the servers that have left.
    pub fn report(&mut self, server: &Str, usages: Usages, members: &BTreeSet<Str>) {
        self.0.retain(|name, _| members.contains(name));
        self.0.insert(server.clone(), usages);
    }

    /// Forgets the uses of withdrawn declarations, which a stopped server cannot do itself.
    pub fn forget_withdrawn(&mut self, setting: Setting, declarations: &Declarations) {
        for (server, usages) in &mut self.0 {
            if usages.get(setting.name()).is_some_and(|usage| usage.from != *server && !declarations.has(&usage.from)) {
                usages.remove(setting.name());
            }
        }
    }

    fn usages(&self, setting: Setting) -> impl Iterator<Item = (&Str, &Usage)> {
        self.0.iter().filter_map(move |(server, usages)| Some((server, usages.get(setting.name())?)))
    }

    /// Returns the values of a setting by their summaries.
    pub fn in_use(&self, setting: Setting) -> BTreeMap<&str, InUse<'_>> {
        let mut values = BTreeMap::<&str, InUse<'_>>::new();
        for (server, usage) in self.usages(setting) {
            let value = values.entry(usage.summary.as_str()).or_default();
            value.sources.insert(usage.from.as_str());
            value.users.push(server.as_str());
        }
        values
    }

    /// Returns the problems of all settings.
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for setting in Setting::ALL {
            for (server, usage) in self.usages(setting) {
                let Some(Lack { cause, remedy }) = &usage.lack else { continue };
                let cause = format!("server {server} cannot use the setting for {}: {cause}", setting.name());
                problems.push(Problem { setting, server: Some(server.clone()), cause, remedy: remedy.clone() });
            }
            problems.extend(self.difference(setting));
        }
        problems
    }

    /// Compares only the servers with flags of their own. The others follow within a moment, or at their next start.
    fn difference(&self, setting: Setting) -> Option<Problem> {
        let own: Vec<_> = self.usages(setting).filter(|(server, usage)| usage.from == **server).collect();
        let (_, first) = own.first()?;
        if own.iter().all(|(_, usage)| usage.summary == first.summary) {
            return None;
        }
        let servers: Vec<&str> = own.iter().map(|(server, _)| server.as_str()).collect();
        let cause = format!(
            "servers {} have different flags for {}, so the value in effect depends on which server is the leader",
            servers.join(", "),
            setting.name()
        );
        let remedy =
            format!("Give these servers the same values, or restart all but one of them without {}.", setting.flag());
        Some(Problem { setting, server: None, cause, remedy })
    }
}
