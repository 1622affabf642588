//! The interval of diagnoses, and the receivers of alerts.

use super::labels::LABELS;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, Uri};
use percent_encoding::percent_decode_str;
use std::str::FromStr;
use std::time::Duration;

/// The settings by which a server reports its findings.
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// A label of alerts, written as `NAME=VALUE`.
#[derive(Clone, Debug, PartialEq, Eq)]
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
