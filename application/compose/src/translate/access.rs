//! The keys of `x-steersman` that protect a site: a password, and a list of allowed client addresses.

use super::names;
use super::object::named;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::net::IpAddr;
use steersman_domain::Secret;

/// The default of `htpasswd -B`. The hash is stored in a Secret, where the project's other passwords are in plain text.
const BCRYPT_COST: u32 = 5;
/// bcrypt ignores the rest of a longer password.
const MAX_PASSWORD_BYTES: usize = 71;

/// The reason why a site's protection cannot be used. No message includes the password.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidAccess {
    #[error("username and password must be set together")]
    Incomplete,
    #[error("username must not be empty, start with #, or contain a colon or white space")]
    Username,
    #[error("password is empty: if it comes from a variable, set that variable")]
    EmptyPassword,
    #[error("password is longer than {MAX_PASSWORD_BYTES} bytes")]
    LongPassword,
    #[error("allow_from {0:?} is not an IP address or a range such as 192.0.2.0/24")]
    Range(String),
}

/// The credentials that visitors have to enter.
pub(super) struct Login {
    username: String,
    password: String,
}

impl Login {
    pub(super) fn new(username: Option<String>, password: Option<String>) -> Result<Option<Self>, InvalidAccess> {
        let (username, password) = match (username, password) {
            (None, None) => return Ok(None),
            (Some(username), Some(password)) => (username, password),
            _ => return Err(InvalidAccess::Incomplete),
        };
        let is_special = |letter: char| letter == ':' || letter.is_whitespace() || letter.is_control();
        if username.is_empty() || username.starts_with('#') || username.contains(is_special) {
            return Err(InvalidAccess::Username);
        }
        match password.len() {
            0 => Err(InvalidAccess::EmptyPassword),
            1..=MAX_PASSWORD_BYTES => Ok(Some(Login { username, password })),
            _ => Err(InvalidAccess::LongPassword),
        }
    }

    /// Returns a Secret with an `htpasswd` file. The hash's salt comes from the project's, so that an unchanged password
    /// does not count as a change.
    pub(super) fn secret(&self, name: &str, project_salt: &str) -> Secret {
        let digits = names::checksum(&format!("{project_salt}\n{name}"));
        let salt = digits.as_bytes().try_into().expect("a checksum has 16 digits");
        let hash = bcrypt::hash_with_salt(&self.password, BCRYPT_COST, salt).expect("the cost is in range");
        let mut secret = Secret { metadata: named(name), ..Secret::default() };
        secret.data.insert("auth", STANDARD.encode(format!("{}:{hash}\n", self.username)).into());
        secret
    }
}

/// Checks a list of addresses and CIDR ranges. An entry can hold several, separated by commas, as a variable would.
pub(super) fn ranges(entries: &[String]) -> Result<Vec<String>, InvalidAccess> {
    let all = entries.iter().flat_map(|entry| entry.split(',')).map(|range| range.trim().to_owned());
    all.map(|range| if is_range(&range) { Ok(range) } else { Err(InvalidAccess::Range(range)) }).collect()
}

fn is_range(text: &str) -> bool {
    let (address, length) = text.split_once('/').unwrap_or((text, "0"));
    let Ok(address) = address.parse::<IpAddr>() else { return false };
    length.parse::<u8>().is_ok_and(|length| length <= if address.is_ipv4() { 32 } else { 128 })
}
