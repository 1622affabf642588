//! The `HEALTHCHECK`, the ports and the volumes of an image. The check is Docker's addition to the OCI specification.

use super::any_case::AnyCase;
use super::manifest::RunConfig;
use serde::Deserialize;
use std::time::Duration;
use steersman_domain::ports::ImageDetails;
use steersman_domain::{ExecAction, Probe, Str};

const NANOS_PER_SECOND: u64 = 1_000_000_000;
/// Docker's default for both the interval and the timeout.
const DEFAULT_SECONDS: i32 = 30;
const DEFAULT_RETRIES: i32 = 3;

/// Durations are in nanoseconds. A 0 stands for the default.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct HealthCheck {
    test: Vec<Str>,
    interval: u64,
    timeout: u64,
    #[serde(rename = "startperiod")]
    start_period: u64,
    retries: i32,
}

pub(super) fn of(config: &RunConfig) -> ImageDetails {
    let mut details = ImageDetails::default();
    details.check = probe(config);
    details.start_period = Duration::from_nanos(health_check(config).unwrap_or_default().start_period);
    details.volumes = config.volumes.iter().flatten().map(|(path, _)| Str::from(path.as_str())).collect();
    if let Some(serde_json::Value::Object(ports)) = &config.exposed_ports {
        // A port without a protocol is one of TCP.
        details.ports = ports.keys().filter_map(|port| port.trim_end_matches("/tcp").parse().ok()).collect();
    }
    details
}

fn health_check(config: &RunConfig) -> Option<HealthCheck> {
    Some(AnyCase::deserialize(config.healthcheck.as_ref()?).ok()?.0)
}

/// Returns the health check as a probe. `None`: there is none, it is disabled, or it has a form that Docker ignores.
fn probe(config: &RunConfig) -> Option<Probe> {
    let check = health_check(config)?;
    let (form, words) = check.test.split_first().filter(|(_, words)| !words.is_empty())?;
    let mut command = match form.as_str() {
        "CMD" => Vec::new(),
        "CMD-SHELL" => shell(config),
        _ => return None,
    };
    command.extend_from_slice(words);
    Some(Probe {
        exec: Some(ExecAction { command, ..ExecAction::default() }),
        period_seconds: seconds(check.interval),
        timeout_seconds: seconds(check.timeout),
        failure_threshold: if check.retries > 0 { check.retries } else { DEFAULT_RETRIES },
        ..Probe::default()
    })
}

fn shell(config: &RunConfig) -> Vec<Str> {
    let own = config.shell.as_ref().and_then(|shell| Vec::<Str>::deserialize(shell).ok());
    own.filter(|words| !words.is_empty()).unwrap_or_else(|| vec!["/bin/sh".into(), "-c".into()])
}

fn seconds(nanos: u64) -> i32 {
    if nanos == 0 { DEFAULT_SECONDS } else { i32::try_from(nanos.div_ceil(NANOS_PER_SECOND)).unwrap_or(i32::MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_exposed_ports_of_tcp_count() {
        let config = json!({"ExposedPorts": {"53/udp": {}, "5432/tcp": {}, "80": {}}});
        assert_eq!(of(&AnyCase::deserialize(&config).unwrap().0).ports, [5432, 80]);
    }

    #[test]
    fn checks_are_read_as_docker_runs_them() {
        let by_shell = json!({"Test": ["CMD-SHELL", "a || b"], "Interval": 1_500_000_000_u64, "Retries": 5});
        for (config, expected) in [
            (json!({"Healthcheck": {"Test": ["CMD", "check", "-q"]}}), Some("check|-q 30 30 3")),
            (json!({"HealthCheck": {"test": ["CMD", "check"], "RETRIES": 1}}), Some("check 30 30 1")),
            (json!({"Healthcheck": by_shell}), Some("/bin/sh|-c|a || b 2 30 5")),
            (json!({"Healthcheck": by_shell, "Shell": ["bash", "-ec"]}), Some("bash|-ec|a || b 2 30 5")),
            (json!({"Healthcheck": {"Test": ["NONE"]}}), None),
            (json!({"Healthcheck": "unreadable", "Shell": 1}), None),
            (json!({"Healthcheck": null}), None),
            (json!({}), None),
        ] {
            let found = probe(&AnyCase::deserialize(&config).unwrap().0).map(|probe| {
                let command = probe.exec.unwrap().command.join("|");
                format!("{command} {} {} {}", probe.period_seconds, probe.timeout_seconds, probe.failure_threshold)
            });
            assert_eq!(found.as_deref(), expected, "{config}");
        }
    }
}
