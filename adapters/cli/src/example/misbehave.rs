//! Workloads that misbehave on purpose: they crash, use memory or CPU, or ignore SIGTERM.

use clap::Args;
use std::hint::black_box;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The smallest page size in use. Writing one byte per page makes all the memory resident.
const PAGE: usize = 4096;
const MIB: usize = 1 << 20;

/// The arguments of `crash`.
#[derive(Debug, Args)]
pub struct Crash {
    /// Seconds to wait before exiting
    #[arg(long, value_name = "SECONDS", value_parser = super::seconds)]
    after: Duration,
    /// Exit code
    #[arg(long, default_value_t = 1)]
    code: u8,
}

/// The arguments of `eat-memory`.
#[derive(Debug, Args)]
pub struct EatMemory {
    /// Total MiB to allocate
    #[arg(long, value_name = "MIB")]
    mb: usize,
    /// MiB to allocate per step
    #[arg(long, value_name = "MIB", default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    step_mb: u16,
    /// Milliseconds between steps
    #[arg(long, value_name = "MS", default_value_t = 100)]
    interval_ms: u64,
    /// Hold the memory until stopped, instead of exiting
    #[arg(long)]
    hold: bool,
}

/// The arguments of `burn-cpu`.
#[derive(Debug, Args)]
pub struct BurnCpu {
    /// Number of threads
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1024))]
    threads: u16,
    /// Seconds to run for. Default: run until stopped
    #[arg(long, value_name = "SECONDS", value_parser = super::seconds)]
    seconds: Option<Duration>,
}

/// Sleeps, then exits with the code.
pub(super) fn crash(crash: &Crash) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "exiting with code {} after {:?}", crash.code, crash.after)?;
    std::thread::sleep(crash.after);
    writeln!(out, "exiting with code {}", crash.code)?;
    Ok(ExitCode::from(crash.code))
}

/// Allocates memory in steps and writes to each of its pages.
pub(super) fn eat_memory(eat: &EatMemory) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout().lock();
    let mut blocks: Vec<Vec<u8>> = Vec::new();
    let mut left = eat.mb;
    while left > 0 {
        let step = left.min(usize::from(eat.step_mb));
        blocks.push(allocate(step)?);
        left -= step;
        writeln!(out, "allocated {} of {} MiB", eat.mb - left, eat.mb)?;
        if left > 0 {
            std::thread::sleep(Duration::from_millis(eat.interval_ms));
        }
    }
    if eat.hold {
        loop {
            std::thread::park();
        }
    }
    black_box(&blocks);
    Ok(ExitCode::SUCCESS)
}

/// Allocates memory and writes to every page.
fn allocate(mib: usize) -> anyhow::Result<Vec<u8>> {
    let bytes = mib.checked_mul(MIB).ok_or_else(|| anyhow::anyhow!("{mib} MiB exceed the address space"))?;
    let mut block = Vec::new();
    block.try_reserve_exact(bytes)?;
    block.resize(bytes, 0_u8);
    for byte in block.iter_mut().step_by(PAGE) {
        *byte = 1;
    }
    Ok(black_box(block))
}

/// Runs busy loops on the given number of threads.
pub(super) fn burn_cpu(burn: &BurnCpu) -> anyhow::Result<ExitCode> {
    writeln!(std::io::stdout().lock(), "burning cpu on {} threads", burn.threads)?;
    let end = burn.seconds.and_then(|seconds| Instant::now().checked_add(seconds));
    std::thread::scope(|scope| {
        for _ in 1..burn.threads {
            scope.spawn(|| spin(end));
        }
        spin(end);
    });
    Ok(ExitCode::SUCCESS)
}

fn spin(end: Option<Instant>) {
    let mut value = 1_u64;
    while end.is_none_or(|end| Instant::now() < end) {
        // Enough iterations that checking the clock costs little.
        for _ in 0..100_000 {
            value = black_box(value.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        }
    }
}

/// Runs until killed and reports every SIGTERM.
pub(super) fn ignore_sigterm() -> anyhow::Result<ExitCode> {
    super::runtime()?.block_on(async {
        let mut sigterm = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        let mut out = std::io::stdout();
        writeln!(out, "running; only SIGKILL ends this")?;
        loop {
            sigterm.recv().await;
            writeln!(out, "ignoring SIGTERM")?;
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_is_written() {
        let block = allocate(2).expect("two MiB");
        assert_eq!(block.len(), 2 * MIB);
        assert!(block.chunks(PAGE).all(|page| page[0] == 1));
        assert!(allocate(usize::MAX).is_err());
    }

    #[test]
    fn a_crash_ends_with_its_code() {
        let code = crash(&Crash { after: Duration::ZERO, code: 7 }).expect("it runs");
        assert_eq!(format!("{code:?}"), format!("{:?}", ExitCode::from(7)));
    }

    #[test]
    fn burning_ends_in_time() {
        let begin = Instant::now();
        let seconds = Some(Duration::from_millis(20));
        burn_cpu(&BurnCpu { threads: 2, seconds }).expect("it runs");
        assert!(begin.elapsed() >= Duration::from_millis(20));
    }
}
