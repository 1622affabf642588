//! Sessions and one-time links. A session is a pair of random secrets, a link a random key. The server
//! stores only their hashes, so a leaked file or memory dump gives no access.

use crate::credentials::{Credentials, random_secret};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use steersman_http::User;
use steersman_http::pki::write_private;

/// Lifetime of a session: a working day.
pub(crate) const SESSION_LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// Lifetime of a one-time link.
const LINK_LIFETIME: Duration = Duration::from_secs(3600);
/// Maximum sessions, and maximum links. Beyond it, the entry that expires first is evicted.
const MAX_ENTRIES: usize = 1000;

/// A signed-in user, or a user who can sign in with a link.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Entry {
    user: String,
    groups: Vec<String>,
    /// Unix time in seconds.
    expires: u64,
    /// True if the session is persisted. Sessions created from a token are not: after a restart the
    /// token may no longer be valid.
    #[serde(skip, default = "persistent")]
    persistent: bool,
    #[serde(skip)]
    token: Option<BoundToken>,
}

/// The token with which a session ends. It is never saved or printed.
#[derive(Clone)]
pub(crate) struct BoundToken {
    pub(crate) value: String,
    /// True if the user asked for a read-only session.
    pub(crate) is_read_only: bool,
}

impl std::fmt::Debug for BoundToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("BoundToken")
    }
}

fn persistent() -> bool {
    true
}

/// Sessions or links, keyed by the hashes of their secrets.
type Entries = BTreeMap<String, Entry>;

/// Sessions and one-time links of one server's dashboard.
#[derive(Debug, Default)]
pub struct Sessions {
    sessions: Mutex<Entries>,
    links: Mutex<Entries>,
    /// File that persists sessions across restarts.
    file: Option<PathBuf>,
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_secs())
}

fn hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}

fn add(entries: &mut Entries, secret: &str, user: &User, expires: u64, persistent: bool) {
    let now = now();
    entries.retain(|_, entry| entry.expires > now);
    if entries.len() >= MAX_ENTRIES {
        let first = entries.iter().min_by_key(|(_, entry)| entry.expires).map(|(key, _)| key.clone());
        first.map(|key| entries.remove(&key));
    }
    entries.insert(
        hash(secret),
        Entry { user: user.name.to_string(), groups: user.groups.to_vec(), expires, persistent, token: None },
    );
}

fn user(entry: &Entry) -> Option<User> {
    let groups: Vec<&str> = entry.groups.iter().map(String::as_str).collect();
    (entry.expires > now()).then(|| User::new(&entry.user, &groups))
}

impl Sessions {
    /// Returns sessions that are persisted in a file, and loads the file if it exists.
    pub fn with_file(file: PathBuf) -> Self {
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        // If the file is unreadable, users sign in again.
        let sessions = Mutex::new(serde_json::from_str(&text).unwrap_or_default());
        Sessions { sessions, links: Mutex::default(), file: Some(file) }
    }

    /// Returns the key of a link that signs a user in once, within an hour.
    ///
    /// # Errors
    /// If the system has no random numbers.
    pub fn create_link(&self, user: &User) -> Result<String, getrandom::Error> {
        let key = random_secret()?;
        add(&mut self.links.lock(), &key, user, now() + LINK_LIFETIME.as_secs(), false);
        Ok(key)
    }

    /// Returns the user of a link and invalidates the link.
    pub(crate) fn take_link(&self, key: &str) -> Option<User> {
        let entry = self.links.lock().remove(&hash(key))?;
        user(&entry)
    }

    /// Signs a user in and returns the secrets of the session. `persistent` allows the session to be
    /// persisted.
    pub(crate) fn sign_in(&self, user: &User, persistent: bool) -> Result<Credentials, getrandom::Error> {
        let credentials = Credentials::generate()?;
        let mut sessions = self.sessions.lock();
        add(&mut sessions, &credentials.joined(), user, now() + SESSION_LIFETIME.as_secs(), persistent);
        self.save(&sessions);
        Ok(credentials)
    }

    /// Returns the user of a session.
    pub(crate) fn find(&self, credentials: &Credentials) -> Option<User> {
        self.sessions.lock().get(&hash(&credentials.joined())).and_then(user)
    }

    /// Lets a session end with a token.
    pub(crate) fn bind(&self, credentials: &Credentials, token: BoundToken) {
        if let Some(entry) = self.sessions.lock().get_mut(&hash(&credentials.joined())) {
            entry.token = Some(token);
        }
    }

    /// Returns the token with which a session ends, if any.
    pub(crate) fn token(&self, credentials: &Credentials) -> Option<BoundToken> {
        self.sessions.lock().get(&hash(&credentials.joined()))?.token.clone()
    }

    /// Ends a session.
    pub(crate) fn sign_out(&self, credentials: &Credentials) {
        let mut sessions = self.sessions.lock();
        if sessions.remove(&hash(&credentials.joined())).is_some() {
            self.save(&sessions);
        }
    }

    fn save(&self, sessions: &Entries) {
        let Some(file) = &self.file else { return };
        let sessions: BTreeMap<_, _> = sessions.iter().filter(|(_, entry)| entry.persistent).collect();
        let json = serde_json::to_string(&sessions).map_err(|error| error.to_string());
        if let Err(error) = json.and_then(|text| write_private(file, &text).map_err(|error| error.to_string())) {
            tracing::warn!(%error, "failed to save dashboard sessions: users will have to sign in again after a \
                restart");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ann() -> User {
        User::viewer("ann")
    }

    #[test]
    fn a_link_signs_in_once() {
        let sessions = Sessions::default();
        let key = sessions.create_link(&ann()).expect("random numbers");
        assert!(sessions.take_link("other").is_none());
        assert_eq!(sessions.take_link(&key), Some(ann()));
        assert_eq!(sessions.take_link(&key), None);
    }

    #[test]
    fn a_session_ends_on_expiry_or_sign_out() {
        let sessions = Sessions::default();
        let session = sessions.sign_in(&ann(), true).expect("random numbers");
        assert_eq!(sessions.find(&session), Some(ann()));
        sessions.sign_out(&session);
        assert_eq!(sessions.find(&session), None);
        let session = sessions.sign_in(&ann(), true).expect("random numbers");
        sessions.sessions.lock().values_mut().for_each(|entry| entry.expires = now());
        assert_eq!(sessions.find(&session), None);
    }

    #[test]
    fn sessions_outlive_the_process_without_their_secrets() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("sessions.json");
        let before = Sessions::with_file(file.clone());
        let by_token = before.sign_in(&ann(), false).expect("random numbers");
        let session = before.sign_in(&ann(), true).expect("random numbers");
        assert_eq!(before.find(&by_token), Some(ann()));
        assert_eq!(Sessions::with_file(file.clone()).find(&by_token), None, "its token may be withdrawn");
        assert!(!std::fs::read_to_string(&file).expect("written").contains(&session.cookie));
        assert_eq!(Sessions::with_file(file.clone()).find(&session), Some(ann()));
        std::fs::write(&file, "broken").expect("written");
        assert_eq!(Sessions::with_file(file).find(&session), None);
    }

    #[test]
    fn the_oldest_entry_is_evicted_at_the_limit() {
        let mut entries = Entries::new();
        add(&mut entries, "first", &ann(), now() + 10, true);
        for index in 0..MAX_ENTRIES {
            add(&mut entries, &index.to_string(), &ann(), now() + 20, true);
        }
        assert_eq!((entries.len(), entries.contains_key(&hash("first"))), (MAX_ENTRIES, false));
    }
}
