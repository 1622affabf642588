//! The Secret of an entry. Agents of other releases read it, so its format only gains fields.

use super::SETTINGS;
use super::entry::{ENTRY_NAMESPACE, Entry, Source};
use super::limits::has_too_many_patterns;
use super::options::Options;
use crate::client::Selection;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest as _, Sha256};
use steersman_domain::dynamic::DynamicKind;
use steersman_domain::dynamic::builtin::{INGRESS, INGRESS_CLASS};
use steersman_domain::ports::Scope;
use steersman_domain::selector::{FieldRequirement, FieldSelector};
pub use steersman_domain::views::gateway_api::GATEWAY_GROUP;
use steersman_domain::{Key, Kind, Secret, Str};

/// The Secret type that servers use to distribute routes to each node's gateway.
pub const ENTRY_TYPE: &str = "steersman.io/gateway-entry";
const DATA_KEY: &str = "entry";
const OPTIONS_KEY: &str = "options";
/// On a gateway entry Secret: the Ingress, route or other object that the entry was generated from.
const SOURCE: &str = "steersman.io/source";
/// On a gateway entry Secret: the hostnames that its Ingress has claimed, which other namespaces cannot use.
const HOSTS: &str = "steersman.io/hosts";
/// The longest name of a source that appears in the name of its Secret. A longer name would leave no room for the
/// namespace and the kind, and is replaced by its hash.
const MAX_NAME: usize = 150;

/// Selects the Secrets of all entries.
pub fn all_entries() -> Selection {
    let of_type = FieldRequirement { path: "type".into(), value: ENTRY_TYPE.into(), equal: true };
    let scope = Scope::namespaced(Kind::Secret, ENTRY_NAMESPACE);
    Selection { scope, fields: FieldSelector(vec![of_type]), ..Selection::default() }
}

/// Returns a kind of Ingresses or of the Gateway API.
pub(crate) fn kind_of(kind: &str) -> DynamicKind {
    let plural = match kind {
        "Ingress" => return INGRESS.clone(),
        "IngressClass" => return INGRESS_CLASS.clone(),
        "GatewayClass" => "gatewayclasses".to_owned(),
        "BackendTLSPolicy" => "backendtlspolicies".to_owned(),
        _ => kind.to_lowercase() + "s",
    };
    DynamicKind {
        group: GATEWAY_GROUP.into(),
        kind: kind.into(),
        plural: plural.into(),
        namespaced: kind != "GatewayClass",
    }
}

impl Source {
    /// Returns the ConfigMap with the settings of all gateways.
    pub fn of_settings() -> Self {
        Source { kind: "ConfigMap".into(), namespace: ENTRY_NAMESPACE.into(), name: SETTINGS.into() }
    }

    /// Returns the key of the object.
    pub fn key(&self) -> Key {
        if self.kind == "ConfigMap" {
            return Key::new(Kind::ConfigMap, &self.namespace, &self.name);
        }
        kind_of(&self.kind).key(&self.namespace, &self.name)
    }

    /// Returns the key of the Secret with its entry. The keys of one namespace are adjacent.
    pub fn entry_key(&self) -> Key {
        let name = if self.name.len() > MAX_NAME {
            format!("{:x}", Sha256::digest(self.name.as_bytes()))
        } else {
            self.name.to_string()
        };
        let name = format!("gateway.{}.{}.{name}", self.namespace, self.kind.to_lowercase());
        Key::new(Kind::Secret, ENTRY_NAMESPACE, &name)
    }

    /// Parses the form `KIND/NAMESPACE/NAME`.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, rest) = text.split_once('/')?;
        let (namespace, name) = rest.split_once('/')?;
        Some(Source { kind: kind.into(), namespace: namespace.into(), name: name.into() })
    }
}

/// Returns the source of the entry in a Secret, if it has one.
pub(crate) fn source_of(secret: &Secret) -> Option<Source> {
    if secret.kind != ENTRY_TYPE || secret.metadata.namespace != ENTRY_NAMESPACE {
        return None;
    }
    Source::parse(secret.metadata.annotations.get(SOURCE)?)
}

/// Returns the host names that the source of an entry owns.
pub(crate) fn owned_hosts(secret: &Secret) -> impl Iterator<Item = &str> {
    secret.metadata.annotations.get(HOSTS).into_iter().flat_map(|hosts| hosts.split(','))
}

impl Entry {
    /// Decodes the entry in a Secret.
    ///
    /// # Errors
    /// When it has none, one with features of a later release, or one that would take too much memory. Earlier
    /// releases have stored such entries, and the controller replaces them.
    pub fn decode(secret: &Secret) -> Result<Self, String> {
        let encoded = secret.data.get(DATA_KEY).ok_or("the Secret does not contain a route")?;
        let json = STANDARD.decode(encoded.as_bytes()).map_err(|error| error.to_string())?;
        let json = String::from_utf8(json).map_err(|error| error.to_string())?;
        if has_too_many_patterns(&json) {
            return Err("the stored route has too many regular expressions".into());
        }
        let entry: Entry = serde_json::from_str(&json).map_err(|error| error.to_string())?;
        if !entry.fits_into_table() {
            return Err("the stored route has too many combinations of listeners, host names and matches".into());
        }
        Ok(entry)
    }

    /// Returns the Secret of the entry.
    pub fn encode(&self, owned_hosts: &[Str]) -> Secret {
        let mut secret = Secret { kind: ENTRY_TYPE.into(), ..Secret::default() };
        let key = self.source.entry_key();
        secret.metadata.namespace = key.namespace;
        secret.metadata.name = key.name;
        secret.metadata.annotations.insert(SOURCE, self.source.to_string().into());
        if !owned_hosts.is_empty() {
            secret.metadata.annotations.insert(HOSTS, owned_hosts.join(",").into());
        }
        let json = serde_json::to_vec(self).expect("an entry has only text keys");
        secret.data.insert(DATA_KEY, STANDARD.encode(json).into());
        secret
    }
}

impl Options {
    /// Decodes the options in the Secret of an entry.
    ///
    /// # Errors
    /// When they are malformed.
    pub fn decode(secret: &Secret) -> Result<Self, String> {
        let Some(encoded) = secret.data.get(OPTIONS_KEY) else { return Ok(Options::default()) };
        let json = STANDARD.decode(encoded.as_bytes()).map_err(|error| error.to_string())?;
        serde_json::from_slice(&json).map_err(|error| error.to_string())
    }

    /// Adds the options to the Secret of an entry, unless they are the defaults.
    pub(crate) fn store_in(&self, secret: &mut Secret) {
        if *self != Options::default() {
            let json = serde_json::to_vec(self).expect("options have only text keys");
            secret.data.insert(OPTIONS_KEY, STANDARD.encode(json).into());
        }
    }
}
