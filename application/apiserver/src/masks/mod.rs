//! Hides the values of Secrets in logs, Events and statuses, for the readers who cannot know those values themselves.
//!
//! A viewer knows no value, and no user knows a value that a Secret no longer has. The server reads both with its own
//! rights: from the Secrets and from their history. It keeps no other copy, so that a deleted Secret is gone in the end.
//!
//! This guards against accidents, and is no boundary: the same user may read the log or the object as it is.

mod messages;

use crate::ApiServer;
use crate::access::attributes::{Attributes, Decision};
use crate::access::user::User;
use crate::status::Failure;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_application::hiding::{Mask, confidential_variables, decoded, unmasked_keys};
use steersman_diagnosis::Collection;
use steersman_domain::ports::{Change, Scope};
use steersman_domain::{Key, Kind, Pod, Secret, Stored, Str};
use steersman_driver::api::{Api, PageQuery};

/// The size of the values that are decoded for a mask, both of the current and of the replaced ones. The shortest ones
/// come first, since passwords are short.
const MAX_BYTES: usize = 256 * 1024;

/// The values to hide in the log of one pod.
#[derive(Default)]
pub struct LogMask {
    secrets: Mask,
    /// The passwords in the spec of a deleted pod, which the reader can no longer look up.
    literals: Mask,
}

impl LogMask {
    /// Returns some whole lines of the log without the values. Bytes that are no UTF-8 stay as they are.
    pub fn apply(&self, lines: &[u8]) -> Vec<u8> {
        let mut hidden = Vec::with_capacity(lines.len());
        for chunk in lines.utf8_chunks() {
            let text = self.secrets.hide_whole_values(chunk.valid());
            hidden.extend_from_slice(self.literals.hide_whole_values(&text).as_bytes());
            hidden.extend_from_slice(chunk.invalid());
        }
        hidden
    }
}

/// The values that a mask has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    /// A reader who may list Secrets gets their current values, since a diagnosis needs those and hides them itself.
    Unknown,
    /// No diagnosis reads the text, or none knows whose values the text has.
    All,
}

/// The masks for the response to one request.
pub struct Masks<'a> {
    server: &'a ApiServer,
    /// `None` for the host program, which may read everything.
    user: Option<&'a User>,
    /// The changes of Secrets in the history, by their namespaces. They are read at the first need.
    changes: Option<BTreeMap<Str, Vec<Change>>>,
    of_namespaces: BTreeMap<(Str, Extent), Mask>,
}

impl<'a> Masks<'a> {
    /// Creates the masks for a user, or else for the host program. It reads nothing yet.
    pub fn new(server: &'a ApiServer, user: Option<&'a User>) -> Self {
        Masks { server, user, changes: None, of_namespaces: BTreeMap::new() }
    }

    /// Returns the mask for a pod's log. `uid` selects among pods that reused the name. We no longer know which Secrets
    /// a deleted pod used, so we mask every Secret in its namespace, plus the `passwords` that the node stored with the log.
    pub async fn of_log(&mut self, key: &Key, uid: Option<&str>, passwords: &[Str]) -> Result<LogMask, Failure> {
        let api = self.server.api();
        let stored = api.get_local(key).await.ok();
        let pod = stored.as_ref().and_then(|stored| stored.typed::<Pod>());
        let pod = pod.filter(|pod| uid.is_none_or(|uid| pod.metadata.uid.0 == uid));
        let used: Option<BTreeSet<Str>> = pod.map(|pod| {
            pod.references().into_iter().filter(|key| key.kind == Kind::Secret).map(|key| key.name).collect()
        });
        if used.as_ref().is_some_and(BTreeSet::is_empty) {
            return Ok(LogMask::default());
        }
        let secrets = self.read(&key.namespace, used.as_ref(), Extent::Unknown).await?;
        let literals = if pod.is_none() { deleted_literals(api, key, passwords).await? } else { Mask::default() };
        if secrets.is_empty() && literals.is_empty() {
            return Ok(LogMask::default());
        }
        let services = list(api, Kind::Service, &key.namespace).await?;
        let services: BTreeSet<&str> = services.iter().map(|stored| stored.key.name.as_str()).collect();
        // The name of a Service is known to all, and a remedy has to name it.
        let is_public = |value: &str| services.contains(value);
        Ok(LogMask { secrets: secrets.except(is_public), literals: literals.except(is_public) })
    }

    /// Reads the values of some Secrets of a namespace, or of all.
    async fn read(&mut self, namespace: &str, names: Option<&BTreeSet<Str>>, extent: Extent) -> Result<Mask, Failure> {
        let changes = self.changes(namespace).await?.iter().filter(|change| is_wanted(&change.key().name, names));
        let replaced: Vec<Str> = changes.flat_map(replaced_by).collect();
        let knows_current = extent == Extent::Unknown && self.may_list_secrets(namespace).await?;
        if knows_current && replaced.is_empty() {
            return Ok(Mask::default());
        }
        let stored = list(self.server.api(), Kind::Secret, namespace).await?;
        let secrets = stored.iter().filter(|it| is_wanted(&it.key.name, names)).filter_map(|it| it.typed::<Secret>());
        let mut current = shortest(secrets.flat_map(|secret| masked_data(secret)).map(|(_, value)| value).collect());
        let mut replaced = shortest(replaced.iter().collect());
        if knows_current {
            replaced.retain(|value| !current.contains(value));
            // With a hole in the place of an earlier value, the reader would not recognize the rest of a current one.
            let earlier = Mask::new(replaced.iter().map(String::as_str));
            current.retain(|value| earlier.hide_whole_values(value) != *value);
        }
        Ok(Mask::new(current.iter().chain(&replaced).map(String::as_str)))
    }

    /// Returns the changes of the Secrets of a namespace that the history has.
    async fn changes(&mut self, namespace: &str) -> Result<&[Change], ApiError> {
        let api = self.server.api();
        if self.changes.is_none() {
            let mut by_namespace: BTreeMap<Str, Vec<Change>> = BTreeMap::new();
            for change in api.retained_changes(Scope::kind(Kind::Secret)).await? {
                by_namespace.entry(change.key().namespace.clone()).or_default().push(change);
            }
            self.changes = Some(by_namespace);
        }
        Ok(self.changes.as_ref().and_then(|changes| changes.get(namespace)).map_or(&[], Vec::as_slice))
    }

    async fn may_list_secrets(&self, namespace: &str) -> Result<bool, Failure> {
        let Some(user) = self.user else { return Ok(true) };
        let attributes = Attributes { verb: "list", resource: "secrets", namespace, ..Attributes::default() };
        Ok(matches!(self.server.decide(user, &attributes).await?, Decision::Allowed(_)))
    }
}

/// Returns the passwords in a deleted pod's spec. Some logs are stored without them, so this also searches the history.
async fn deleted_literals(api: &Api, key: &Key, stored: &[Str]) -> Result<Mask, ApiError> {
    let changes = api.retained_changes(Scope::around(key)).await?;
    let deleted = changes.iter().filter_map(|change| match change {
        Change::Delete { before, .. } if before.key == *key => before.typed::<Pod>(),
        Change::Delete { .. } | Change::Put { .. } => None,
    });
    Ok(Mask::new(deleted.flat_map(|pod| confidential_variables(&pod.spec)).chain(stored.iter().map(Str::as_str))))
}

/// Returns whether a Secret is among `names`, where `None` selects all Secrets.
fn is_wanted(name: &Str, names: Option<&BTreeSet<Str>>) -> bool {
    names.is_none_or(|names| names.contains(name))
}

/// Returns the entries of a Secret that must be masked, in base64.
fn masked_data(secret: &Secret) -> impl Iterator<Item = (&Str, &Str)> {
    let unmasked = unmasked_keys(secret);
    secret.data.iter().filter(move |(key, _)| !unmasked.contains(key.as_str()))
}

/// Returns the values that a change of a Secret has overwritten or deleted. A container keeps those of its start.
fn replaced_by(change: &Change) -> Vec<Str> {
    let (before, after) = match change {
        Change::Put { before, after } => (before.as_ref(), after.typed::<Secret>()),
        Change::Delete { before, .. } => (Some(before), None),
    };
    let Some(before) = before.and_then(|stored| stored.typed::<Secret>()) else { return Vec::new() };
    let replaced =
        masked_data(before).filter(|(key, value)| after.is_none_or(|after| after.data.get(key) != Some(value)));
    replaced.map(|(_, value)| value.clone()).collect()
}

/// Decodes the shortest of some values in base64.
fn shortest(mut values: Vec<&Str>) -> BTreeSet<String> {
    values.sort_by_key(|value| value.len());
    let mut bytes = 0;
    let fitting = values.into_iter().take_while(|value| {
        bytes += value.len();
        bytes <= MAX_BYTES
    });
    fitting.filter_map(|value| decoded(value)).collect()
}

async fn list(api: &Api, kind: Kind, namespace: &str) -> Result<Vec<Arc<Stored>>, ApiError> {
    let query = PageQuery { after: None, limit: 0, at: None, cached: true };
    Ok(api.list_page(&Collection::of(&Key::new(kind, namespace, "")).selection(), &query).await?.items)
}
