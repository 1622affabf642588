//! Conformance suites for adapters. Our adapters pass them, and adapters with one fault each fail,
//! which proves that the suites detect faults.

use crate::node_agent::{SimulatedConfig, SimulatedLife, SimulatedRuntime, Unmeasured};
use crate::scheduler::SchedulerMeter;
use crate::virtual_time::{Executor, Order, SeededRng, VirtualClock};
use parking_lot::Mutex;
use std::future::Future;
use std::net::Ipv4Addr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use steersman_domain::ports::*;
use steersman_domain::testing::{self, ManualClock, SeededEntropy};
use steersman_domain::{Condition, Str, Time, Uid};

/// Runs a test in virtual time. Returns its panic message as an error.
fn run_suite<F: Future<Output = ()>>(suite: impl FnOnce(VirtualClock, Arc<dyn Spawner>) -> F) -> Result<(), String> {
    let mut executor = Executor::new(Order::Arrival);
    let clock = executor.clock().clone();
    let spawner = Arc::new(executor.spawner());
    let run = catch_unwind(AssertUnwindSafe(|| executor.run(suite(clock, spawner)).map_err(|error| error.to_string())));
    run.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        Err(text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default())
    })
}

#[track_caller]
fn assert_fails(found: Result<(), String>, expected: &str) {
    let error = found.expect_err(expected);
    assert!(error.contains(expected), "unexpected failure of the suite: {error}");
}

fn programs() -> testing::runtime::Programs {
    let program = |image: &str| ContainerSpec::new(Uid::default(), "", image);
    testing::runtime::Programs { stays: program("stays"), ends: program("ends"), code: 3 }
}

fn simulated(clock: &VirtualClock, spawner: &Arc<dyn Spawner>) -> SimulatedRuntime {
    let script = |spec: &ContainerSpec| SimulatedLife {
        exit: (spec.image == "ends").then_some((Duration::from_secs(1), 3)),
        cpu_milli: 100,
        ..SimulatedLife::default()
    };
    let config = SimulatedConfig { script: Arc::new(script), ..SimulatedConfig::default() };
    SimulatedRuntime::new(config, Arc::new(clock.clone()), spawner.clone())
}

/// A fault of a runtime.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// A repeated sandbox request returns another address.
    Address,
    /// A repeated start returns another attempt.
    Start,
    /// Exits are not reported.
    Silence,
    /// Exit records are lost.
    Forgets,
    /// A released pod keeps running.
    Release,
    /// Pods without an extended deadline keep running.
    Lease,
    /// Usage counters decrease.
    Usage,
}

struct Faulty {
    inner: SimulatedRuntime,
    fault: Fault,
    calls: AtomicU64,
}

impl Faulty {
    fn count(&self) -> u64 {
        self.calls.fetch_add(1, Ordering::Relaxed)
    }
}

#[async_trait::async_trait]
impl MetricsSource for Faulty {
    async fn usage(&self) -> Vec<PodReading> {
        let mut readings = self.inner.usage().await;
        if self.fault == Fault::Usage {
            let less = 1_000_000_000 - self.count();
            readings.iter_mut().flat_map(|pod| &mut pod.containers).for_each(|c| c.cpu_nanos = less);
        }
        readings
    }
}

#[async_trait::async_trait]
impl HealthMonitor for Faulty {
    async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
        self.inner.check(check).await
    }
}

#[async_trait::async_trait]
impl Runtime for Faulty {
    fn handler(&self) -> &'static str {
        self.inner.handler()
    }
    async fn conditions(&self) -> Vec<Condition> {
        self.inner.conditions().await
    }
    async fn run_sandbox(&self, spec: &SandboxSpec) -> Result<Ipv4Addr, RuntimeError> {
        let ip = self.inner.run_sandbox(spec).await?;
        let other = Ipv4Addr::from(u32::from(ip) + 1000 * u32::try_from(self.count()).expect("few"));
        Ok(if self.fault == Fault::Address { other } else { ip })
    }
    async fn sandboxes(&self) -> Result<Vec<SandboxRecord>, RuntimeError> {
        let mut all = self.inner.sandboxes().await?;
        if self.fault == Fault::Forgets {
            all.iter_mut().for_each(|sandbox| sandbox.containers.retain(|c| c.exit.is_none()));
        }
        Ok(all)
    }
    async fn prepare_volume(&self, pod: &Uid, name: &str, content: &VolumeContent) -> Result<(), RuntimeError> {
        self.inner.prepare_volume(pod, name, content).await
    }
    async fn start_container(&self, spec: &ContainerSpec) -> Result<ContainerRecord, RuntimeError> {
        let mut record = self.inner.start_container(spec).await?;
        if self.fault == Fault::Start {
            record.id = format!("{}-{}", record.id, self.count()).into();
        }
        Ok(record)
    }
    async fn stop_container(&self, pod: &Uid, name: &str, grace: Duration) -> Result<ExitRecord, RuntimeError> {
        self.inner.stop_container(pod, name, grace).await
    }
    async fn run_on(&self, pod: &Uid, within: Duration, grace: Duration) -> Result<(), RuntimeError> {
        if self.fault == Fault::Lease { Ok(()) } else { self.inner.run_on(pod, within, grace).await }
    }
    async fn exec(
        &self,
        pod: &Uid,
        name: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<ExecOutput, RuntimeError> {
        self.inner.exec(pod, name, command, timeout).await
    }
    async fn ports_open(&self, pod: &Uid, ports: &[u16]) -> Result<(), RuntimeError> {
        self.inner.ports_open(pod, ports).await
    }
    async fn logs(&self, query: LogQuery) -> Result<Box<dyn LogStream>, RuntimeError> {
        self.inner.logs(query).await
    }
    async fn release_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        if self.fault == Fault::Release { Ok(()) } else { self.inner.release_sandbox(pod).await }
    }
    async fn remove_sandbox(&self, pod: &Uid) -> Result<(), RuntimeError> {
        self.inner.remove_sandbox(pod).await
    }
    async fn events(&self) -> Box<dyn RuntimeEvents> {
        if self.fault == Fault::Silence {
            let mut silence = MockRuntimeEvents::new();
            silence.expect_next().returning(|| None);
            return Box::new(silence);
        }
        self.inner.events().await
    }
}

#[test]
fn the_simulated_runtime_conforms_and_faulty_ones_do_not() {
    let found = run_suite(async |clock, spawner| {
        let open = async || -> Arc<dyn Runtime> { Arc::new(simulated(&clock, &spawner)) as Arc<dyn Runtime> };
        testing::runtime::conformance(open, &clock, &programs()).await;
    });
    assert_eq!(found, Ok(()));
    for (fault, expected) in [
        (Fault::Address, "a retry returns the same result"),
        (Fault::Start, "a retry starts no second container"),
        (Fault::Silence, "the event stream stays open"),
        (Fault::Forgets, "of a container the latest attempt is listed"),
        (Fault::Release, "the sandbox is listed as released"),
        (Fault::Lease, "timed out after 30 s"),
        (Fault::Usage, "processor time went back"),
    ] {
        let found = run_suite(async move |clock, spawner| {
            let open = async || -> Arc<dyn Runtime> {
                let inner = simulated(&clock, &spawner);
                Arc::new(Faulty { inner, fault, calls: AtomicU64::new(0) }) as Arc<dyn Runtime>
            };
            testing::runtime::conformance(open, &clock, &programs()).await;
        });
        assert_fails(found, expected);
    }
}

fn health_check(container: &str) -> HealthCheck {
    HealthCheck {
        pod: "a".into(),
        container: container.into(),
        ip: Ipv4Addr::LOCALHOST,
        action: HealthAction::Tcp { host: Str::default(), port: 80 },
        timeout: Duration::from_secs(1),
    }
}

#[test]
fn faulty_health_monitors_and_metrics_sources_are_detected() {
    let targets = testing::health::ProbeTargets {
        well: vec![health_check("main")],
        unwell: vec![health_check("nobody")],
        silent: Vec::new(),
        by_network: false,
    };
    let check_monitor = |monitor: fn(&HealthCheck) -> Result<(), Unhealthy>| {
        let targets = &targets;
        run_suite(async move |clock, _| {
            let mut faulty = MockHealthMonitor::new();
            faulty.expect_check().returning(monitor);
            testing::health::conformance(&faulty, &clock, targets).await;
        })
    };
    assert_fails(check_monitor(|_| Ok(())), "an unhealthy target passed its check");
    assert_fails(check_monitor(|_| Err(Unhealthy("no".into()))), "a healthy target failed its check");
    let mute = |check: &HealthCheck| if check.container == "main" { Ok(()) } else { Err(Unhealthy(" ".into())) };
    assert_fails(check_monitor(mute), "the error message is empty");
    let honest = |check: &HealthCheck| match (check.pod.as_str(), check.container.as_str()) {
        ("a", "main") => Ok(()),
        _ => Err(Unhealthy("it is not there".into())),
    };
    assert_eq!(check_monitor(honest), Ok(()));

    let runs: [(Uid, Str); 1] = [("a".into(), "main".into())];
    let measured = run_suite(async |clock, _| testing::metrics::conformance(&Unmeasured, &clock, &runs).await);
    assert_fails(measured, "no reading for container main of pod a");
    assert_eq!(run_suite(async |clock, _| testing::metrics::conformance(&Unmeasured, &clock, &[]).await), Ok(()));
}

/// A clock that does not sleep.
struct NoSleepClock(VirtualClock);

#[async_trait::async_trait]
impl Clock for NoSleepClock {
    fn now(&self) -> Time {
        self.0.now()
    }
    fn monotonic(&self) -> Duration {
        self.0.monotonic()
    }
    async fn sleep(&self, _: Duration) {}
}

/// A spawner whose tasks cannot be aborted.
struct NoAbortSpawner(Arc<dyn Spawner>);

impl Spawner for NoAbortSpawner {
    fn spawn(&self, name: &'static str, task: Task) -> SpawnHandle {
        self.0.spawn(name, task).detach();
        SpawnHandle::new(|| {})
    }
}

#[test]
fn clock_entropy_and_spawner_conform_and_faulty_ones_do_not() {
    assert_eq!(run_suite(async |clock, _| testing::clock::conformance(&clock, |_| {}).await), Ok(()));
    let manual = ManualClock::default();
    let by_hand = run_suite(async |_, _| testing::clock::conformance(&manual, |by| manual.advance(by)).await);
    assert_eq!(by_hand, Ok(()));
    let sleepless = run_suite(async |clock, _| testing::clock::conformance(&NoSleepClock(clock), |_| {}).await);
    assert_fails(sleepless, "a sleep was over before any time had passed");

    let conforms = run_suite(async |clock, spawner| testing::spawner::conformance(&*spawner, &clock).await);
    assert_eq!(conforms, Ok(()));
    let careless =
        run_suite(async |clock, spawner| testing::spawner::conformance(&NoAbortSpawner(spawner), &clock).await);
    assert_fails(careless, "a task whose handle is dropped must end");

    testing::randomness::conformance(&SeededEntropy::new(7));
    testing::randomness::conformance(&SeededRng::of(7, 0));
    let mut loaded = MockEntropy::new();
    loaded.expect_random().return_const(4_u64);
    assert_fails(run_suite(async move |_, _| testing::randomness::conformance(&loaded)), "a number came twice");
}

#[test]
fn decreasing_counter_is_detected() {
    testing::meter::conformance(&SchedulerMeter::default());
    struct DecreasingCounter(AtomicU64);
    impl Meter for DecreasingCounter {
        fn read(&self, page: &mut dyn Page) {
            let left = self.0.fetch_sub(1, Ordering::Relaxed);
            page.family(&Family::counter("asked", "Questions."), &mut |series| series.put(&[], Value::Count(left)));
        }
    }
    assert_fails(
        run_suite(async |_, _| testing::meter::conformance(&DecreasingCounter(AtomicU64::new(9)))),
        "went back from [9.0] to [8.0]",
    );
}

#[test]
fn messenger_that_mixes_up_replies_is_detected() {
    let recipients = testing::messenger::TestRecipients {
        echo: Recipient::pod("d", "echo"),
        silent: Recipient::pod("d", "silent"),
        nobody: Recipient::pod("d", "nobody"),
    };
    let last = Mutex::new(serde_json::Value::Null);
    let found = run_suite(async move |clock, _| {
        let mut late = MockMessenger::new();
        late.expect_ask().returning(move |_, value, _| Ok(std::mem::replace(&mut *last.lock(), value)));
        testing::messenger::conformance(&late, &clock, &recipients).await;
    });
    assert_fails(found, "the echo differs from the request");
}
