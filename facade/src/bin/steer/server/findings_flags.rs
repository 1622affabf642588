//! The flags by which servers and mirrors report their findings.

use anyhow::ensure;
use clap::Args;
use std::time::Duration;
use steersman::http::{AlertLabel, FindingsSettings, FindingsWebhook};

#[derive(Debug, Args)]
pub(crate) struct FindingsFlags {
    /// Send the findings of `steer why` as alerts to these URLs, separated by commas, such as
    /// `http://HOST:9093/api/v2/alerts` of Alertmanager
    #[arg(long, value_name = "URLS", value_delimiter = ',', hide_env_values = true)]
    findings_webhook: Vec<FindingsWebhook>,
    /// Further labels of those alerts, separated by commas, such as `cluster=production`
    #[arg(long, value_name = "LABELS", value_delimiter = ',')]
    findings_labels: Vec<AlertLabel>,
    /// Seconds between two diagnoses for those alerts and for /metrics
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
