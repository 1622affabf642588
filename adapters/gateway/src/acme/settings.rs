//! The settings of the ACME client.

use super::dns::Dns;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use instant_acme::ExternalAccountKey;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::Path;

/// The authority, and the contact of the account. Its serialized form has the keys.
// Servers of other releases read that form, so the fields here and in the parts keep their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeSettings {
    pub(super) directory: String,
    pub(super) email: Option<String>,
    external_account: Option<ExternalAccount>,
    pub(super) dns: Option<Dns>,
}

impl AcmeSettings {
    /// Returns the settings for the URL of a directory. Using them accepts the authority's terms of service.
    pub fn new(directory: impl Into<String>) -> Self {
        AcmeSettings { directory: directory.into(), email: None, external_account: None, dns: None }
    }

    /// Sets the address to which the authority writes.
    #[must_use]
    pub fn email(self, email: Option<String>) -> Self {
        AcmeSettings { email, ..self }
    }

    pub(super) fn external_account_key(&self) -> Option<ExternalAccountKey> {
        self.external_account.as_ref().map(|account| ExternalAccountKey::new(account.id.clone(), &account.key))
    }

    /// Returns whether the administrator has given a name to a namespace. Such a name is proved by DNS-01.
    pub(super) fn is_dns_name(&self, namespace: &str, name: &str) -> bool {
        self.dns.as_ref().is_some_and(|dns| dns.allows(namespace, name))
    }

    /// Returns whether the authority is the production service of Let's Encrypt.
    pub(super) fn is_lets_encrypt(&self) -> bool {
        self.directory.starts_with("https://acme-v02.api.letsencrypt.org/")
    }
}

/// A customer of the authority, to which a new account is bound (RFC 8555, section 7.3.4).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct ExternalAccount {
    id: String,
    key: Vec<u8>,
}

impl fmt::Debug for ExternalAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExternalAccount").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The error for a text that is not the key of an external account. It never quotes the text.
#[derive(Debug, thiserror::Error)]
#[error("the file must contain only the HMAC key, encoded as base64url")]
#[non_exhaustive]
pub struct InvalidExternalKey;

/// Returns the URL of the directory in the settings.
pub fn directory(settings: &AcmeSettings) -> &str {
    &settings.directory
}

/// Describes the settings without their keys.
pub fn summary(settings: &AcmeSettings) -> String {
    let mut parts = vec![settings.directory.clone()];
    parts.extend(settings.email.as_ref().map(|email| format!("contact {email}")));
    parts.extend(settings.external_account.as_ref().map(|_| "with an external account".to_owned()));
    parts.extend(settings.dns.as_ref().map(Dns::summary));
    parts.join(", ")
}

/// Returns the program that writes the records of DNS-01, if the settings have one.
pub fn dns_program(settings: &AcmeSettings) -> Option<&Path> {
    settings.dns.as_ref()?.program()
}

/// Returns whether the settings let a namespace order a certificate for a wildcard.
pub fn allows_wildcard(settings: &AcmeSettings, namespace: &str, wildcard: &str) -> bool {
    settings.is_dns_name(namespace, wildcard)
}

/// Returns settings that bind a new account to a customer of the authority, by the ID and the text of an HMAC key.
///
/// # Errors
/// When the key is not base64url.
pub fn with_external_account(settings: AcmeSettings, id: &str, key: &str) -> Result<AcmeSettings, InvalidExternalKey> {
    match URL_SAFE_NO_PAD.decode(key.trim().trim_end_matches('=')) {
        Ok(key) if !key.is_empty() => {
            Ok(AcmeSettings { external_account: Some(ExternalAccount { id: id.to_owned(), key }), ..settings })
        }
        _ => Err(InvalidExternalKey),
    }
}

/// Returns settings that prove some names by DNS-01.
#[must_use]
pub fn with_dns(settings: AcmeSettings, dns: Dns) -> AcmeSettings {
    AcmeSettings { dns: Some(dns), ..settings }
}
