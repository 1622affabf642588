//! The flags by which servers and mirrors report their findings.

use anyhow::ensure;
use clap::builder::{StringValueParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, Args, Command};
use std::ffi::OsStr;
use std::time::Duration;
use steersman::http::{AlertLabel, FindingsSettings, FindingsWebhook};

/// Parses a webhook. Its error does not repeat the text, since a URL with a slip is still a secret.
#[derive(Clone)]
struct WebhookParser;

impl TypedValueParser for WebhookParser {
    type Value = FindingsWebhook;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, text: &OsStr) -> Result<FindingsWebhook, clap::Error> {
        let parser = StringValueParser::new().try_map(|text| text.parse::<FindingsWebhook>());
        parser.parse_ref(command, arg, text).map_err(|mut error| {
            error.insert(ContextKind::InvalidValue, ContextValue::String("…".to_owned()));
            error
        })
    }
}

#[derive(Debug, Args)]
pub(crate) struct FindingsFlags {
    /// Comma-separated URLs to send `steer why` findings to. Use `http://HOST:9093/api/v2/alerts` for Alertmanager, or
    /// an incoming webhook URL prefixed with `slack+`, `mattermost+`, `discord+` or `ntfy+`
    #[arg(long, value_name = "URLS", value_delimiter = ',', hide_env_values = true, value_parser = WebhookParser)]
    findings_webhook: Vec<FindingsWebhook>,
    /// Comma-separated labels to add to those alerts, such as `cluster=production`
    #[arg(long, value_name = "LABELS", value_delimiter = ',')]
    findings_labels: Vec<AlertLabel>,
    /// Seconds between diagnosis runs for those alerts and for /metrics
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = super::settings::seconds::<1, 3600>)]
    findings_interval: u64,
}

impl FindingsFlags {
    /// Returns the settings.
    ///
    /// # Errors
    /// When there are labels, but no alerts.
    pub(crate) fn settings(&self) -> anyhow::Result<FindingsSettings> {
        ensure!(
            self.findings_labels.is_empty() || !self.findings_webhook.is_empty(),
            "--findings-labels needs --findings-webhook"
        );
        let mut settings = FindingsSettings::default();
        settings.interval = Duration::from_secs(self.findings_interval);
        settings.webhooks.clone_from(&self.findings_webhook);
        settings.labels.clone_from(&self.findings_labels);
        Ok(settings)
    }
}
