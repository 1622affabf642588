//! Behavior of simulated containers: from a script, overridden by annotations of the pod.

use std::fmt::Display;
use std::time::Duration;
use steersman_domain::ports::{ContainerSpec, RuntimeError};
use steersman_domain::{Map, Quantity, Str, spans};

/// On a pod: how long simulated containers run before they exit on their own, such as `90s` or `1h30m`.
pub const RUN_FOR: &str = "steersman.io/simulated-run-for";
/// On a pod: the exit code of simulated containers that exit on their own. Default: 0.
pub const EXIT_CODE: &str = "steersman.io/simulated-exit-code";
/// On a pod: how long simulated containers take to open their ports after starting.
pub const READY_AFTER: &str = "steersman.io/simulated-ready-after";
/// On a pod: how long simulated containers take to exit after SIGTERM.
pub const STOP_AFTER: &str = "steersman.io/simulated-stop-after";

/// On a pod: how long simulated containers run before they start failing their liveness probes.
pub const UNWELL_AFTER: &str = "steersman.io/simulated-unwell-after";

/// On a pod: the CPU usage of each simulated container, such as `250m` or `1.5`.
pub const CPU: &str = "steersman.io/simulated-cpu";
/// On a pod: the memory usage of each simulated container, such as `64Mi`.
pub const MEMORY: &str = "steersman.io/simulated-memory";

/// Behavior of one attempt of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SimulatedLife {
    /// Time from the start until declared ports accept connections.
    pub ports_open_after: Duration,
    /// Time from the start until probes fail; `None`: never.
    pub unwell_after: Option<Duration>,
    /// Time until the container exits by itself, and its exit code.
    pub exit: Option<(Duration, i32)>,
    /// Time from SIGTERM to the exit. If it exceeds the grace period, the container is killed.
    pub ends_in: Duration,
    /// Exit code after SIGTERM.
    pub term_code: i32,
    /// Cpu usage in millicores.
    pub cpu_milli: u64,
    /// Memory usage in bytes.
    pub memory_bytes: u64,
}

/// Values from the annotations of a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AnnotatedBehavior {
    exit: Option<(Duration, i32)>,
    ready_after: Option<Duration>,
    stop_after: Option<Duration>,
    unhealthy_after: Option<Duration>,
    cpu_milli: Option<u64>,
    memory_bytes: Option<u64>,
}

fn quantity(text: &str, read: impl Fn(&Quantity) -> i64) -> Result<u64, String> {
    let quantity = Quantity::parse(text).map_err(|error| format!("{text:?} is not a quantity: {error}"))?;
    u64::try_from(read(&quantity)).map_err(|_| format!("{text:?} is negative"))
}

/// Parses the value of an annotation.
fn value<T, E: Display>(
    annotations: &Map<Str>,
    key: &str,
    read: impl Fn(&str) -> Result<T, E>,
) -> Result<Option<T>, RuntimeError> {
    let Some(text) = annotations.get(key) else { return Ok(None) };
    read(text).map(Some).map_err(|error| RuntimeError::Refused(format!("the annotation {key}: {error}")))
}

fn exit_code(text: &str) -> Result<i32, String> {
    text.parse::<u8>().map(i32::from).map_err(|_| format!("{text:?} is not an exit code: use a number from 0 to 255"))
}

impl AnnotatedBehavior {
    /// Parses the annotations.
    pub(crate) fn read(annotations: &Map<Str>) -> Result<Self, RuntimeError> {
        let run_for = value(annotations, RUN_FOR, spans::read)?;
        let code = value(annotations, EXIT_CODE, exit_code)?;
        if code.is_some() && run_for.is_none() {
            let message = format!("the annotation {EXIT_CODE} requires {RUN_FOR}, which sets when containers exit");
            return Err(RuntimeError::Refused(message));
        }
        Ok(AnnotatedBehavior {
            exit: run_for.map(|after| (after, code.unwrap_or(0))),
            ready_after: value(annotations, READY_AFTER, spans::read)?,
            stop_after: value(annotations, STOP_AFTER, spans::read)?,
            unhealthy_after: value(annotations, UNWELL_AFTER, spans::read)?,
            cpu_milli: value(annotations, CPU, |text| quantity(text, Quantity::milli))?,
            memory_bytes: value(annotations, MEMORY, |text| quantity(text, Quantity::value))?,
        })
    }

    /// Applies the annotations to the behavior from the script. An init container without an end
    /// exits at once.
    pub(crate) fn override_behavior(&self, behavior: SimulatedLife, spec: &ContainerSpec) -> SimulatedLife {
        let exit = if spec.init { behavior.exit.or(Some((Duration::ZERO, 0))) } else { self.exit.or(behavior.exit) };
        SimulatedLife {
            exit,
            ports_open_after: self.ready_after.unwrap_or(behavior.ports_open_after),
            ends_in: self.stop_after.unwrap_or(behavior.ends_in),
            unwell_after: self.unhealthy_after.or(behavior.unwell_after),
            cpu_milli: self.cpu_milli.unwrap_or(behavior.cpu_milli),
            memory_bytes: self.memory_bytes.unwrap_or(behavior.memory_bytes),
            ..behavior
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(annotations: &[(&str, &str)]) -> Result<AnnotatedBehavior, String> {
        let map = annotations.iter().map(|(key, value)| (Str::from(*key), Str::from(*value))).collect();
        AnnotatedBehavior::read(&map).map_err(|error| error.to_string())
    }

    #[test]
    fn annotations_are_read() {
        let secs = Duration::from_secs;
        assert_eq!(read(&[]), Ok(AnnotatedBehavior::default()));
        let all = read(&[
            (RUN_FOR, "1m30s"),
            (EXIT_CODE, "3"),
            (READY_AFTER, "5s"),
            (STOP_AFTER, "2"),
            (UNWELL_AFTER, "7s"),
            (CPU, "250m"),
            (MEMORY, "64Mi"),
        ]);
        let wanted = AnnotatedBehavior {
            exit: Some((secs(90), 3)),
            ready_after: Some(secs(5)),
            stop_after: Some(secs(2)),
            unhealthy_after: Some(secs(7)),
            cpu_milli: Some(250),
            memory_bytes: Some(64 << 20),
        };
        assert_eq!(all, Ok(wanted));
        assert_eq!(read(&[(RUN_FOR, "10")]).map(|read| read.exit), Ok(Some((secs(10), 0))));
    }

    #[test]
    fn invalid_annotation_is_rejected_by_name() {
        for (annotations, expected) in [
            (&[(RUN_FOR, "soon")][..], "simulated-run-for: invalid duration \"soon\""),
            (&[(RUN_FOR, "1s"), (EXIT_CODE, "256")], "simulated-exit-code: \"256\" is not an exit code"),
            (&[(EXIT_CODE, "1")], "requires steersman.io/simulated-run-for"),
            (&[(READY_AFTER, "-1s")], "simulated-ready-after"),
            (&[(STOP_AFTER, "")], "simulated-stop-after"),
            (&[(CPU, "much")], "simulated-cpu: \"much\" is not a quantity"),
            (&[(MEMORY, "-1")], "simulated-memory: \"-1\" is negative"),
        ] {
            let error = read(annotations).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }
}
