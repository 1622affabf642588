//! Benchmark of process pods: the time of each step of their life, the memory of the shim, binds
//! with and without rewriting, and log throughput. Run it with `cargo bench -p steersman-runtime
//! --bench process`. Results as root differ, since only root
//! has cgroups and mounts.

#![allow(clippy::print_stdout, clippy::unwrap_used)]

#[cfg(target_os = "linux")]
#[allow(dead_code, reason = "shared with the tests, which use all of it")]
#[path = "../tests/process/fixture.rs"]
mod fixture;

fn main() {
    #[cfg(target_os = "linux")]
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(figures::print());
    #[cfg(not(target_os = "linux"))]
    println!("process pods run on Linux only");
}

#[cfg(target_os = "linux")]
mod figures {
    use crate::fixture::{Fixture, Pod, SpecExt as _, event, program};
    use std::net::Ipv4Addr;
    use std::time::{Duration, Instant};
    use steersman_domain::ports::Runtime;

    /// Number of pods to measure, one after the other. The result is the median of each step.
    const PODS: usize = 40;
    const LOG_BYTES: u32 = 400_000_000;

    pub(super) async fn print() {
        let fixture = Fixture::new().await;
        // The detection of the host's capabilities runs once, and is not part of a pod's life.
        fixture.runtime().conditions().await;
        steps(&fixture).await;
        let pod = fixture.pod("figures").await;
        for (name, ip) in [("to all addresses, rewritten", Ipv4Addr::UNSPECIFIED), ("to the pod's address", pod.ip)] {
            println!("{:<36} {:>9} µs", format!("bind {name}"), bind(&pod, ip).await);
        }
        log(&pod).await;
    }

    async fn steps(fixture: &Fixture) {
        let mut events = fixture.runtime().events().await;
        let mut times: [Vec<Duration>; 4] = Default::default();
        for number in 0..PODS {
            let mut begun = Instant::now();
            let mut lap = |step: usize| {
                times[step].push(begun.elapsed());
                begun = Instant::now();
            };
            let pod = fixture.pod(&format!("figure-{number}")).await;
            lap(0);
            let pid = pod.start(&pod.spec("exec sleep 60")).await.pid.unwrap();
            lap(1);
            let pid = rustix::process::Pid::from_raw(i32::try_from(pid).unwrap()).unwrap();
            rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
            event(&mut events, |_| true).await;
            lap(2);
            fixture.runtime().remove_sandbox(&pod.uid).await.unwrap();
            lap(3);
        }
        let steps = ["pod made", "container started", "exit reported after a kill", "pod removed"];
        for (name, mut times) in steps.into_iter().zip(times) {
            times.sort_unstable();
            println!("{name:<36} {:>9.2} ms", times[PODS / 2].as_secs_f64() * 1e3);
        }
        let pod = fixture.pod("memory").await;
        pod.start(&pod.spec("exec sleep 60")).await;
        println!("{}", shim_memory(fixture.shim_pid(&pod.uid)));
    }

    /// Returns the resident memory of a shim with one container, in total and without shared pages.
    fn shim_memory(shim: u32) -> String {
        let text = std::fs::read_to_string(format!("/proc/{shim}/smaps_rollup")).unwrap();
        let sum = |start: &str| -> u64 {
            let lines = text.lines().filter(|line| line.starts_with(start));
            lines.map(|line| line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap()).sum()
        };
        format!("{:<36} {:>9} kB, {} kB private", "shim resident", sum("Rss:"), sum("Private_"))
    }

    /// Returns the duration of one bind in microseconds, as the calling program measures it.
    async fn bind(pod: &Pod<'_>, ip: Ipv4Addr) -> String {
        let command = vec![program().to_str().unwrap().to_owned(), "cost".to_owned(), ip.to_string()];
        let name = format!("bind-{}", u8::from(ip.is_unspecified()));
        pod.output(&pod.spec("").with_name(&name).with_command(command)).await
    }

    async fn log(pod: &Pod<'_>) {
        let script = format!("yes 0123456789012345678901234567890 | head -c {LOG_BYTES}");
        let begun = Instant::now();
        pod.run(&pod.spec(&script).with_name("loud")).await;
        let rate = f64::from(LOG_BYTES) / 1e6 / begun.elapsed().as_secs_f64();
        println!("{:<36} {rate:>9.0} MB/s", "log taken");
    }
}
