//! The conformance suite of runtimes, for processes.

use crate::fixture::Fixture;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use steersman_domain::Time;
use steersman_domain::ports::{Clock, ContainerSpec, Runtime};
use steersman_domain::testing::runtime::{Programs, conformance};
use steersman_runtime::process::UsageSource;

struct RealClock(Instant);

#[async_trait::async_trait]
impl Clock for RealClock {
    fn now(&self) -> Time {
        Time::from_micros(i64::try_from(self.0.elapsed().as_micros()).unwrap())
    }
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }
    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }
}

fn program(script: &str) -> ContainerSpec {
    let mut spec = ContainerSpec::new("".into(), "", "");
    spec.command = vec!["/bin/sh".into(), "-c".into(), script.into()];
    spec.env = vec![("PATH".into(), "/usr/bin:/bin".into())];
    spec
}

#[tokio::test]
async fn the_runtime_of_processes_conforms_however_it_measures() {
    for source in [UsageSource::Auto, UsageSource::Processes] {
        let worlds = Mutex::new(Vec::new());
        let open = async || -> Arc<dyn Runtime> {
            let fixture = Fixture::with(|config| config.usage_source = source).await;
            let runtime: Arc<dyn Runtime> = Arc::new(fixture.runtime().clone());
            worlds.lock().unwrap().push(fixture);
            runtime
        };
        let programs = Programs { stays: program("exec sleep 100"), ends: program("exit 3"), code: 3 };
        conformance(open, &RealClock(Instant::now()), &programs).await;
    }
}
