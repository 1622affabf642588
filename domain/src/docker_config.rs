//! Registry credentials in Docker's `config.json` format, which pull secrets also use.

use crate::ImageReference;
use crate::ports::{IDENTITY_TOKEN_USER, RegistryCredential, registry_key_matches};
use base64::Engine as _;
use serde::Deserialize;
use std::collections::BTreeMap;

/// The parts of the file that concern registries.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DockerConfig {
    auths: Option<BTreeMap<String, Entry>>,
    creds_store: Option<String>,
    cred_helpers: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    /// `username:password` in Base64.
    auth: String,
    username: String,
    password: String,
    identitytoken: String,
}

impl std::fmt::Debug for DockerConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DockerConfig").finish_non_exhaustive()
    }
}

impl DockerConfig {
    /// Parses a `config.json`, or the older `.dockercfg`, which has only the entries.
    ///
    /// # Errors
    /// Returns the position of the invalid JSON. The message never includes the file's content.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
        if bytes.trim_ascii().is_empty() {
            return Ok(DockerConfig::default());
        }
        let mut config: DockerConfig = serde_json::from_slice(bytes).map_err(|error| {
            format!("invalid Docker configuration at line {}, column {}", error.line(), error.column())
        })?;
        config.auths = config.auths.or_else(|| serde_json::from_slice(bytes).ok());
        Ok(config)
    }

    /// Returns the credentials for an image, most specific first.
    pub fn credentials(&self, reference: &ImageReference) -> Vec<RegistryCredential> {
        let entries = self.auths.iter().flatten().rev().filter(|(key, _)| registry_key_matches(key, reference));
        entries.filter_map(|(_, entry)| entry.credential()).collect()
    }

    /// Returns the name of the credential helper for an image, without `docker-credential-`.
    pub fn helper(&self, reference: &ImageReference) -> Option<&str> {
        let specific = self.cred_helpers.iter().flatten().find(|(key, _)| registry_key_matches(key, reference));
        specific.map(|(_, helper)| helper.as_str()).or(self.creds_store.as_deref()).filter(|name| !name.is_empty())
    }
}

impl Entry {
    fn credential(&self) -> Option<RegistryCredential> {
        let encoded: String = self.auth.chars().filter(|c| *c != '=' && !c.is_whitespace()).collect();
        let decoded = base64::engine::general_purpose::STANDARD_NO_PAD.decode(encoded).unwrap_or_default();
        let decoded = String::from_utf8_lossy(&decoded);
        let (username, password) = match decoded.split_once(':') {
            _ if !self.identitytoken.is_empty() => (IDENTITY_TOKEN_USER, self.identitytoken.as_str()),
            // `echo user:password | base64` includes a trailing newline.
            Some((username, password)) => (username, password.trim_end_matches(['\r', '\n'])),
            None => (self.username.as_str(), self.password.as_str()),
        };
        (!password.is_empty()).then(|| RegistryCredential { username: username.into(), password: password.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accounts(text: &str) -> Vec<String> {
        let found = DockerConfig::parse(text.as_bytes()).unwrap().credentials(&"example.com/team/app".parse().unwrap());
        found.iter().map(|account| format!("{}/{}", account.username, account.password)).collect()
    }

    #[test]
    fn all_spellings_of_an_account_are_read() {
        for text in [
            r#"{"auths": {"example.com": {"auth": "YTpiOmM="}}, "credHelpers": null}"#,
            "\u{feff}{\"auths\": {\"https://example.com/v2/\": {\"auth\": \"YTpiOmMK\"}}}\r\n",
            r#"{"auths": {"example.com": {"username": "a", "password": "b:c"}, "other.com": {"auth": "eDp5"}}}"#,
            r#"{"example.com": {"auth": "YTpiOmM", "email": ""}}"#,
        ] {
            assert_eq!(accounts(text), ["a/b:c"], "{text}");
        }
        assert_eq!(accounts(r#"{"auths": {"example.com": {"auth": "eDo=", "identitytoken": "t"}}}"#), ["<token>/t"]);
        assert_eq!(accounts(r#"{"auths": {"example.com": {}}}"#), [""; 0]);
        assert_eq!(accounts(" "), [""; 0]);
    }

    #[test]
    fn the_longer_path_comes_first() {
        let text = r#"{"auths": {"example.com": {"auth": "eDp5"}, "example.com/team": {"auth": "YTpi"}}}"#;
        assert_eq!(accounts(text), ["a/b", "x/y"]);
    }

    #[test]
    fn the_helper_of_a_registry_overrides_the_store() {
        let config =
            DockerConfig::parse(br#"{"credsStore": "pass", "credHelpers": {"example.com": "cloud"}}"#).unwrap();
        let helper = |image: &str| config.helper(&image.parse().unwrap());
        assert_eq!((helper("example.com/app"), helper("nginx")), (Some("cloud"), Some("pass")));
    }

    #[test]
    fn errors_do_not_quote_the_file() {
        assert!(!DockerConfig::parse(br#"{"auths": "hidden"}"#).unwrap_err().contains("hidden"));
    }
}
