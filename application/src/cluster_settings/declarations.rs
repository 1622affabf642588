//! The values that servers have been started with, for one setting.

use super::{SECRET_TYPE, Setting};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use steersman_domain::{Secret, Str};

const DATA_KEY: &str = "declarations";

/// The flags of one server.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// The name of the server.
    pub server: Str,
    /// The description of the value, without credentials.
    pub summary: String,
    /// The value with its credentials, in the format of its adapter.
    pub value: String,
}

impl std::fmt::Debug for Declaration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Declaration").field("server", &self.server).finish_non_exhaustive()
    }
}

/// At most one declaration for each server, in the order of their last changes. So no clock decides which is the latest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declarations(Vec<Declaration>);

impl Declarations {
    /// Reads the Secret of a setting. A damaged one counts as empty, so that the servers write it again.
    pub fn of(secret: &Secret) -> Self {
        let json = secret.data.get(DATA_KEY).and_then(|encoded| STANDARD.decode(encoded.as_bytes()).ok());
        Declarations(json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default())
    }

    /// Writes them into the Secret of a setting, which may be a new one.
    pub fn write_to(&self, setting: Setting, secret: &mut Secret) {
        let key = setting.secret_key();
        secret.metadata.namespace = key.namespace;
        secret.metadata.name = key.name;
        secret.kind = SECRET_TYPE.into();
        let json = serde_json::to_vec(&self.0).expect("they have only texts");
        secret.data.insert(DATA_KEY, STANDARD.encode(json).into());
    }

    /// Returns the declaration that holds for the servers without flags.
    pub fn latest(&self) -> Option<&Declaration> {
        self.0.last()
    }

    /// Returns whether a server has a declaration.
    pub fn has(&self, server: &str) -> bool {
        self.0.iter().any(|declaration| declaration.server == server)
    }

    /// Adds the flags of a server. A restart with the same flags changes nothing.
    ///
    /// The declaration of a removed server stays, so that its replacement needs no flags. It ends here, once a member
    /// has flags of its own.
    pub fn declare(&mut self, own: Declaration, members: &BTreeSet<Str>) {
        self.0.retain(|known| *known == own || known.server != own.server && members.contains(&known.server));
        if !self.has(&own.server) {
            self.0.push(own);
        }
    }

    /// Removes the declaration of a server that runs without the flags.
    pub fn withdraw(&mut self, server: &str) {
        self.0.retain(|known| known.server != server);
    }
}
