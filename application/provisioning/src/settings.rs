//! A machine's `steersman.toml`. Changes keep the other settings and the comments.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use toml_edit::{Array, DocumentMut, Item, TableLike, TomlError, Value};

pub(crate) const PATH: &str = "/etc/steersman/steersman.toml";
const AGENT_TABLE: &str = "agent";
const DEFAULT_LISTEN: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 6443);

/// The part that a machine plays in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It stores the cluster's objects, and also runs pods.
    Server,
    /// It only runs pods.
    Node,
}

impl Role {
    pub(crate) fn unit(self) -> &'static str {
        match self {
            Role::Server => "steersman",
            Role::Node => "steersman-agent",
        }
    }

    /// Returns the setting for the address at which the other machines reach this one.
    pub(crate) fn address_key(self) -> &'static str {
        match self {
            Role::Server => "advertise-address",
            Role::Node => "node-ip",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Role::Server { "server" } else { "node" })
    }
}

/// The settings for one role. A node's are in the `[agent]` table.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    document: DocumentMut,
    pub(crate) role: Role,
}

impl Settings {
    pub(crate) fn parse(text: &str, role: Role) -> Result<Self, TomlError> {
        Ok(Settings { document: text.parse()?, role })
    }

    fn item(&self, key: &str) -> Option<&Item> {
        match self.role {
            Role::Server => self.document.get(key),
            Role::Node => self.document.get(AGENT_TABLE)?.get(key),
        }
    }

    fn table(&mut self) -> &mut dyn TableLike {
        if self.role == Role::Server {
            return self.document.as_table_mut();
        }
        let table = &mut self.document[AGENT_TABLE];
        if !table.is_table_like() {
            *table = toml_edit::table();
        }
        table.as_table_like_mut().expect("it was just made a table")
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.item(key)?.as_str()
    }

    pub(crate) fn is_true(&self, key: &str) -> bool {
        self.item(key).and_then(Item::as_bool) == Some(true)
    }

    /// Returns a repeatable setting, which can also be one string with commas.
    pub(crate) fn list(&self, key: &str) -> Vec<String> {
        let items = self.item(key).and_then(Item::as_array).into_iter().flatten().filter_map(Value::as_str);
        items.chain(self.get(key)).flat_map(|text| text.split(',')).map(str::to_owned).collect()
    }

    pub(crate) fn set(&mut self, key: &str, value: impl ToString) {
        let value = value.to_string();
        if self.get(key) != Some(&value) {
            self.put(key, value.into());
        }
    }

    pub(crate) fn set_default(&mut self, key: &str, value: impl ToString) {
        if self.item(key).is_none() {
            self.set(key, value);
        }
    }

    pub(crate) fn add(&mut self, key: &str, value: impl ToString) {
        let value = value.to_string();
        let mut list = self.list(key);
        if !list.contains(&value) {
            list.push(value);
            self.put(key, Array::from_iter(list).into());
        }
    }

    /// Replaces only the value, because the comment above a line belongs to its key.
    fn put(&mut self, key: &str, value: Value) {
        *self.table().entry(key).or_insert(Item::None) = Item::Value(value);
    }

    pub(crate) fn remove(&mut self, key: &str) {
        self.table().remove(key);
    }

    /// Returns the address that a server's API listens on.
    pub(crate) fn listen(&self) -> SocketAddr {
        self.get("listen").and_then(|text| text.parse().ok()).unwrap_or(DEFAULT_LISTEN)
    }

    /// Makes a server's API listen on all addresses, unless it is already reachable from other machines.
    pub(crate) fn listen_on_network(&mut self) {
        if self.listen().ip().is_loopback() {
            self.set("listen", SocketAddr::from((Ipv4Addr::UNSPECIFIED, self.listen().port())));
        }
    }

    /// Returns the settings that differ from those in `old`, for a plan.
    pub(crate) fn changes_from(&self, old: &Settings) -> Vec<String> {
        let keys = |settings: &Settings| Vec::from_iter(settings.clone().table().iter().map(|(key, _)| key.to_owned()));
        let mut changes = Vec::new();
        for key in keys(self).into_iter().filter(|key| self.list(key) != old.list(key)) {
            changes.push(format!("{key} = {}", self.list(&key).join(",")));
        }
        changes.extend(keys(old).into_iter().filter(|key| self.item(key).is_none()).map(|key| format!("no {key}")));
        changes
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.document.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "# Ours.\ntls-san = 'a,b'\nmax-pods = 200\n\n[agent]\nmax-pods = 50\n";

    #[test]
    fn changes_keep_comments_and_stay_in_their_roles_table() {
        let old = Settings::parse(FILE, Role::Server).unwrap();
        let mut server = old.clone();
        server.add("tls-san", "b");
        assert_eq!(server.to_string(), FILE);
        server.add("tls-san", "c");
        server.listen_on_network();
        server.remove("max-pods");
        assert_eq!(server.changes_from(&old), ["tls-san = a,b,c", "listen = 0.0.0.0:6443", "no max-pods"]);
        let mut node = Settings::parse(&server.to_string(), Role::Node).unwrap();
        node.set("node-name", "b");
        let expected = "# Ours.\ntls-san = [\"a\", \"b\", \"c\"]\nlisten = \"0.0.0.0:6443\"\n\n\
            [agent]\nmax-pods = 50\nnode-name = \"b\"\n";
        assert_eq!(node.to_string(), expected);
    }

    #[test]
    fn user_text_stays_one_value() {
        let mut settings = Settings::parse("", Role::Node).unwrap();
        settings.set("node-name", "a\"\nlisten = \"b");
        let read = Settings::parse(&settings.to_string(), Role::Node).unwrap();
        assert_eq!((read.get("node-name"), read.get("listen")), (Some("a\"\nlisten = \"b"), None));
    }
}
