//! The key `healthcheck`.

use super::Pod;
use super::process::{exec, seconds};
use crate::model::Healthcheck;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::compose::HEALTH_CHECK;
use steersman_domain::{Probe, Shared};

/// Docker's defaults for a health check.
const CHECK_SECONDS: i32 = 30;
const CHECK_RETRIES: i32 = 3;

/// The settings of a check. As in Docker, zero means the default.
struct Timings {
    period: Option<i32>,
    timeout: Option<i32>,
    retries: Option<i32>,
}

impl Timings {
    fn of(check: &Healthcheck) -> Self {
        Timings {
            period: check.interval.map(seconds).and_then(positive),
            timeout: check.timeout.map(seconds).and_then(positive),
            retries: check.retries.map(i64::from).and_then(positive),
        }
    }
}

/// Returns a number if it is above zero, capped at what a probe's field can hold.
fn positive(number: i64) -> Option<i32> {
    (number > 0).then(|| i32::try_from(number).unwrap_or(i32::MAX))
}

impl Pod<'_> {
    pub(super) fn add_health_check(&mut self) {
        let check = self.service.healthcheck.clone().unwrap_or_default();
        let command = match check.test.split_first() {
            _ if check.disable => return,
            Some((kind, _)) if kind == "NONE" => return,
            // As in Docker, only the first word is the script, and the others are its parameters.
            Some((kind, words)) if kind == "CMD-SHELL" => Some([&["/bin/sh".into(), "-c".into()], words].concat()),
            Some((_, words)) => Some(words.to_vec()),
            None => None,
        };
        let Timings { period, timeout, retries } = Timings::of(&check);
        self.healthy_within = self.time_until_unhealthy(&check, command.is_some());
        let mut settings = BTreeMap::new();
        if let Some(command) = command {
            self.container.readiness_probe = Some(Shared::new(Probe {
                exec: Some(exec(&command)),
                period_seconds: period.unwrap_or(CHECK_SECONDS),
                timeout_seconds: timeout.unwrap_or(CHECK_SECONDS),
                failure_threshold: retries.unwrap_or(CHECK_RETRIES),
                ..Probe::default()
            }));
        } else {
            for (field, value) in
                [("periodSeconds", period), ("timeoutSeconds", timeout), ("failureThreshold", retries)]
            {
                settings.extend(value.map(|value| (field, value)));
            }
        }
        self.annotate(HEALTH_CHECK, &serde_json::json!(settings).to_string());
    }

    /// Returns the time after a start at which Docker calls a container unhealthy whose check has never passed.
    fn time_until_unhealthy(&self, check: &Healthcheck, has_command: bool) -> Option<Duration> {
        let of_image = self.options.images.get(self.key).and_then(|image| image.check);
        if !has_command && of_image.is_none() {
            return None;
        }
        let interval = check.interval.filter(|interval| !interval.is_zero()).or(of_image.map(|image| image.interval));
        let retries = check.retries.filter(|retries| *retries > 0).or(of_image.map(|image| image.retries));
        let start_period = check.start_period.or(of_image.map(|image| image.start_period)).unwrap_or_default();
        // Probes have whole seconds.
        let interval = Duration::from_secs(interval.map_or(CHECK_SECONDS.into(), seconds).unsigned_abs());
        Some(start_period.saturating_add(interval.saturating_mul(retries.unwrap_or(CHECK_RETRIES.unsigned_abs()))))
    }
}
