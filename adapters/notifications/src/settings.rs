//! The interval of diagnoses, and the receivers of alerts.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, Uri};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;
use steersman_alerts::LABELS;
use steersman_alerts::chat::Chat;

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
        let receivers: Vec<String> = self.webhooks.iter().map(FindingsWebhook::receiver).collect();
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
    /// It is no URL with `http` or `https`, names an unknown chat, or lacks the path of a chat's webhook.
    #[error(
        "expected a URL such as http://alertmanager:9093/api/v2/alerts, or a full chat webhook URL prefixed with \
         slack+, mattermost+, discord+ or ntfy+"
    )]
    Url,
    /// It is no name with a value.
    #[error("write NAME=VALUE, with a name of letters, digits and underscores that begins with a letter")]
    Label,
    /// The label has the name of a built-in one.
    #[error("the label {0} is already set on every alert: choose another name")]
    ReservedLabel(String),
}

/// A receiver of findings.
///
/// A plain URL takes alerts as Alertmanager does, such as `http://USER:PASSWORD@alertmanager:9093/api/v2/alerts`. That
/// path is the default of a URL without one. After `slack+`, `mattermost+`, `discord+` or `ntfy+`, the URL is an
/// incoming webhook of that service, such as `ntfy+https://ntfy.example/TOPIC`.
#[derive(Clone, PartialEq, Eq)]
pub struct FindingsWebhook {
    /// The URL without the account.
    pub(crate) url: Uri,
    pub(crate) authorization: Option<HeaderValue>,
    /// `None` for Alertmanager.
    pub(crate) chat: Option<Chat>,
}

impl fmt::Debug for FindingsWebhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FindingsWebhook").field("receiver", &self.receiver()).finish_non_exhaustive()
    }
}

impl FindingsWebhook {
    fn prefix(&self) -> &'static str {
        self.chat.map_or("", Chat::prefix)
    }

    /// Returns the kind of chat, the host and the port. The path of a URL may be a secret.
    pub(crate) fn receiver(&self) -> String {
        format!("{}{}", self.prefix(), self.url.authority().map_or("", |authority| authority.as_str()))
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
        let chat = Chat::ALL.into_iter().find(|chat| text.starts_with(chat.prefix()));
        let text = text.strip_prefix(chat.map_or("", Chat::prefix))?;
        let url: Uri = text.parse().ok()?;
        if chat.is_some() && url.path() == "/" {
            return None;
        }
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
        Some(FindingsWebhook { url, authorization: basic_authorization(account), chat })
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
        let url = self.url.to_string().replacen("://", &before_host, 1);
        serializer.serialize_str(&format!("{}{url}", self.prefix()))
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
    name: String,
    value: String,
}

impl AlertLabel {
    pub(crate) fn name_and_value(&self) -> (&str, &str) {
        (&self.name, &self.value)
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kind_of_a_webhook_is_shared_and_its_path_is_not_shown() {
        let webhooks = vec!["ntfy+https://:secret@ntfy.example/secret".parse().expect("a webhook")];
        let settings = FindingsSettings { webhooks, ..FindingsSettings::default() };
        let shared = serde_json::to_string(&settings).expect("JSON");
        assert_eq!(serde_json::from_str::<FindingsSettings>(&shared).expect("settings"), settings);
        assert_eq!(settings.summary(), "ntfy+ntfy.example, interval 30 s");
        assert!(!format!("{settings:?}").contains("secret"));
        for text in ["ntfy+https://ntfy.example", "teams+https://a.example/b", "slack+slack+https://a.example/b"] {
            assert_eq!(text.parse::<FindingsWebhook>(), Err(InvalidFindingsSetting::Url), "{text}");
        }
    }
}
