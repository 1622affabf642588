//! The interval of diagnoses, and the receivers of alerts.

use super::labels::LABELS;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, Uri};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

/// The settings by which a server reports its findings. Their serialized form has the passwords of the webhooks.
// Servers of other releases read that form, so the fields keep their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FindingsSettings {
    /// The shortest time between two diagnoses for metrics and webhooks. Default: 30 seconds. Less than a second counts
    /// as a second.
    pub interval: Duration,
    /// The receivers of alerts. Default: none.
    pub webhooks: Vec<FindingsWebhook>,
    /// Further labels of all alerts, such as the name of the cluster.
    pub labels: Vec<AlertLabel>,
}

impl Default for FindingsSettings {
    fn default() -> Self {
        FindingsSettings { interval: Duration::from_secs(30), webhooks: Vec::new(), labels: Vec::new() }
    }
}

impl FindingsSettings {
    /// Describes the settings without the accounts and the paths of the webhooks, which may be secrets.
    #[doc(hidden)]
    pub fn summary(&self) -> String {
        let receivers: Vec<&str> = self.webhooks.iter().map(FindingsWebhook::receiver).collect();
        let mut parts = vec![receivers.join(" "), format!("interval {} s", self.interval.as_secs())];
        parts.extend(self.labels.iter().map(|label| format!("label {}={}", label.name, label.value)));
        parts.join(", ")
    }

    /// Returns the receivers on the host of the sender, each as `HOST:PORT`.
    #[doc(hidden)]
    pub fn loopback_receivers(&self) -> Vec<String> {
        self.webhooks.iter().filter_map(FindingsWebhook::loopback_address).collect()
    }
}

/// The text of a webhook or a label is malformed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidFindingsSetting {
    /// It is no URL with `http` or `https`.
    #[error("write a URL such as http://alertmanager:9093/api/v2/alerts")]
    Url,
    /// It is no name with a value.
    #[error("write NAME=VALUE, with a name of letters, digits and underscores that begins with a letter")]
    Label,
    /// The label has the name of a built-in one.
    #[error("every alert has the label {0} already: choose another name")]
    ReservedLabel(String),
}

/// A URL that takes alerts as Alertmanager does, such as `http://USER:PASSWORD@alertmanager:9093/api/v2/alerts`. That
/// path is the default of a URL without one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FindingsWebhook {
    /// The URL without the account.
    pub(super) url: Uri,
    pub(super) authorization: Option<HeaderValue>,
}

impl FindingsWebhook {
    /// Returns the host and the port. The path of a URL may be a secret.
    pub(super) fn receiver(&self) -> &str {
        self.url.authority().map_or("", |authority| authority.as_str())
    }

    fn loopback_address(&self) -> Option<String> {
        let host = self.url.host()?;
        let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
        let port = self.url.port_u16().unwrap_or(if self.url.scheme_str() == Some("https") { 443 } else { 80 });
        (host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())).then(|| format!("{host}:{port}"))
    }

    /// Returns the account for the text of a URL, with the final `@`.
    fn account(&self) -> Option<String> {
        let encoded = self.authorization.as_ref()?.as_bytes().strip_prefix(b"Basic ")?;
        let credentials = STANDARD.decode(encoded).ok()?;
        Some(format!("{}@", percent_encode(&credentials, NON_ALPHANUMERIC)).replace("%3A", ":"))
    }

    fn parse(text: &str) -> Option<Self> {
        let url: Uri = text.parse().ok()?;
        let scheme = url.scheme_str().filter(|scheme| ["http", "https"].contains(scheme))?;
        let host = url.host().filter(|host| !host.is_empty())?;
        let authority = url.authority()?.as_str();
        let (account, address) = authority.rsplit_once('@').unwrap_or(("", authority));
        // `Uri` takes a port that is out of range for none.
        if address != host && url.port_u16().is_none() {
            return None;
        }
        let has_path = text.split_once("://")?.1 != authority;
        let target = if has_path { url.path_and_query()?.as_str() } else { "/api/v2/alerts" };
        let url = format!("{scheme}://{address}{target}").parse().ok()?;
        Some(FindingsWebhook { url, authorization: basic_authorization(account) })
    }
}

fn basic_authorization(account: &str) -> Option<HeaderValue> {
    if account.is_empty() {
        return None;
    }
    let mut credentials: Vec<u8> = percent_decode_str(account).collect();
    if !account.contains(':') {
        credentials.push(b':');
    }
    let mut value = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(credentials))).ok()?;
    value.set_sensitive(true);
    Some(value)
}

impl FromStr for FindingsWebhook {
    type Err = InvalidFindingsSetting;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text).ok_or(InvalidFindingsSetting::Url)
    }
}

impl Serialize for FindingsWebhook {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let before_host = format!("://{}", self.account().unwrap_or_default());
        serializer.serialize_str(&self.url.to_string().replacen("://", &before_host, 1))
    }
}

impl<'de> Deserialize<'de> for FindingsWebhook {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// A label of alerts, written as `NAME=VALUE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertLabel {
    pub(super) name: String,
    pub(super) value: String,
}

impl FromStr for AlertLabel {
    type Err = InvalidFindingsSetting;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, value) = text.split_once('=').ok_or(InvalidFindingsSetting::Label)?;
        let is_name = name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        if !is_name || value.is_empty() {
            return Err(InvalidFindingsSetting::Label);
        }
        if name == "alertname" || LABELS.contains(&name) {
            return Err(InvalidFindingsSetting::ReservedLabel(name.to_owned()));
        }
        Ok(AlertLabel { name: name.to_owned(), value: value.to_owned() })
    }
}
