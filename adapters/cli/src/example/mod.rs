//! `steer example`: small built-in workloads, for the examples in `docs/examples` and for
//! experiments. They serve, crash, use much memory or CPU, start slowly or ignore signals. They do
//! not depend on the orchestrator.

mod http;
mod misbehave;
mod upstream;
mod write;

use clap::{Args, Subcommand};
use std::process::ExitCode;
use std::time::Duration;

/// The built-in workloads.
#[derive(Debug, Subcommand)]
pub enum Example {
    /// Serve HTTP responses that include the pod name and a version
    Http(http::Serve),
    /// Wait, then start serving like `http`
    SlowStart(SlowStart),
    /// Exit with a given code after a delay
    Crash(misbehave::Crash),
    /// Allocate memory in steps and write to all of it
    EatMemory(misbehave::EatMemory),
    /// Keep CPUs busy
    BurnCpu(misbehave::BurnCpu),
    /// Report every SIGTERM and keep running
    IgnoreSigterm,
    /// Print numbered lines
    Print(write::Print),
    /// Print the arguments
    Echo(write::Echo),
    /// Print the environment, sorted by name
    Env(write::Env),
}

/// The arguments of `slow-start`.
#[derive(Debug, Args)]
pub struct SlowStart {
    /// Seconds to wait before listening
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    delay: Duration,
    #[command(flatten)]
    serve: http::Serve,
}

/// Runs a workload until it ends.
///
/// # Errors
/// When it cannot do its work, such as listen on its port.
pub fn run(example: Example) -> anyhow::Result<ExitCode> {
    match example {
        Example::Http(serve) => http::run(serve),
        Example::SlowStart(SlowStart { delay, serve }) => {
            std::thread::sleep(delay);
            http::run(serve)
        }
        Example::Crash(crash) => misbehave::crash(&crash),
        Example::EatMemory(eat) => misbehave::eat_memory(&eat),
        Example::BurnCpu(burn) => misbehave::burn_cpu(&burn),
        Example::IgnoreSigterm => misbehave::ignore_sigterm(),
        Example::Print(print) => write::print(&print),
        Example::Echo(echo) => write::echo(&echo),
        Example::Env(env) => write::env(&env),
    }
}

/// Parses a number of seconds such as `2` or `0.5`.
fn seconds(text: &str) -> Result<Duration, String> {
    let number: f64 = text.parse().map_err(|_| "write seconds as a number, such as 2 or 0.5".to_owned())?;
    Duration::try_from_secs_f64(number).map_err(|_| "seconds must be 0 or more, and less than 10^19".to_owned())
}

/// Creates a single-threaded runtime, which keeps the workload cheap.
fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_are_numbers_from_zero_on() {
        assert_eq!(seconds("2"), Ok(Duration::from_secs(2)));
        assert_eq!(seconds("0.25"), Ok(Duration::from_millis(250)));
        for bad in ["", "soon", "-1", "NaN", "inf", "1e300"] {
            assert!(seconds(bad).is_err(), "{bad:?}");
        }
    }
}
