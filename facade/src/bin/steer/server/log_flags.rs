//! The settings by which a node keeps the logs of ended pods.

use clap::Args;
use std::ffi::OsString;
use std::time::Duration;
use steersman::LogRetention;
use steersman::domain::Quantity;

/// The flags.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogFlags {
    /// How long a node keeps logs from deleted pods and previous container runs; 0 keeps none
    #[arg(long, value_name = "SPAN", default_value = "7d", value_parser = steersman_domain::spans::read)]
    pod_log_retention: Duration,
    /// Maximum disk space for those logs on each node
    #[arg(long, value_name = "SIZE", default_value = "1Gi", value_parser = size)]
    pod_log_retention_size: u64,
}

fn size(text: &str) -> Result<u64, String> {
    let bytes = Quantity::parse(text).ok().and_then(|quantity| u64::try_from(quantity.value()).ok());
    bytes.ok_or_else(|| format!("invalid size {text:?}: use a quantity such as 500Mi"))
}

impl LogFlags {
    /// Returns the settings.
    pub(crate) fn retention(&self) -> LogRetention {
        LogRetention::new(self.pod_log_retention, self.pod_log_retention_size)
    }

    /// Returns the flags that give another process these settings.
    pub(crate) fn to_flags(&self) -> [OsString; 2] {
        [
            format!("--pod-log-retention={}", self.pod_log_retention.as_secs()).into(),
            format!("--pod-log-retention-size={}", self.pod_log_retention_size).into(),
        ]
    }
}
