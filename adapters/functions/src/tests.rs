//! Functions from start to end, on tokio and with the real clock. No test depends on timing.

mod conformance;
mod services;

use super::*;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use steersman_domain::AddressRange;
use steersman_domain::ports::{
    Clock, ContainerSpec, HealthAction, HealthCheck, HealthMonitor as _, LogQuery, MessageError, Messenger as _,
    Recipient, Runtime as _, RuntimeError, RuntimeEvent, RuntimeEvents, SandboxSpec, SpawnHandle, Spawner, Task,
};
use steersman_domain::testing::SeededEntropy;
use steersman_domain::{Time, Uid};

pub(crate) struct RealClock(pub(crate) Instant);

#[async_trait::async_trait]
impl Clock for RealClock {
    fn now(&self) -> Time {
        Time::from_micros(i64::try_from(self.0.elapsed().as_micros()).expect("a short test"))
    }
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }
    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }
}

pub(crate) struct TokioSpawner;

impl Spawner for TokioSpawner {
    fn spawn(&self, _: &'static str, task: Task) -> SpawnHandle {
        let handle = tokio::spawn(task).abort_handle();
        SpawnHandle::new(move || handle.abort())
    }
}

struct Fixture {
    registry: Registry,
    board: Switchboard,
    runtime: TaskRuntime,
    events: Box<dyn RuntimeEvents>,
}

impl Fixture {
    async fn new() -> Self {
        let clock: Arc<dyn Clock> = Arc::new(RealClock(Instant::now()));
        let entropy = Arc::new(SeededEntropy::new(1));
        let registry = Registry::new();
        let board = Switchboard::new(clock.clone(), entropy.clone(), Arc::new(TokioSpawner));
        let runtime = TaskRuntime::new(TaskConfig {
            registry: registry.clone(),
            switchboard: board.clone(),
            clock,
            entropy,
            spawner: Arc::new(TokioSpawner),
            host: Arc::new(7_u32),
            addresses: AddressRange { first: Ipv4Addr::new(127, 80, 0, 1), count: 3 },
            scratch: None,
            live: true,
        });
        let events = runtime.events().await;
        Fixture { registry, board, runtime, events }
    }

    async fn sandbox(&self, name: &str, annotations: &[(&'static str, &str)]) -> Result<Ipv4Addr, RuntimeError> {
        let mut spec = SandboxSpec::new(name.into(), "d", name);
        spec.service_account = "default".into();
        spec.labels = [("app", name.into())].into_iter().collect();
        spec.annotations = annotations.iter().map(|(key, value)| (*key, (*value).into())).collect();
        spec.main_container = "main".into();
        self.runtime.run_sandbox(&spec).await
    }

    async fn start(&self, pod: &str, function: &str, parameters: Option<&str>) -> Result<(), RuntimeError> {
        self.sandbox(pod, &[]).await?;
        self.runtime.start_container(&spec(pod, function, parameters)).await.map(drop)
    }

    /// Returns the exit code and message of the next run that ends.
    async fn exit(&mut self) -> (i32, String) {
        loop {
            match self.events.next().await.expect("the runtime is there") {
                RuntimeEvent::Exited { container, .. } => {
                    let exit = container.exit.expect("it ended");
                    return (exit.exit_code, exit.message.to_string());
                }
                RuntimeEvent::SandboxLost { .. } | RuntimeEvent::Warned { .. } => {}
            }
        }
    }

    async fn warning(&mut self) -> (&'static str, String) {
        loop {
            if let RuntimeEvent::Warned { reason, message, .. } = self.events.next().await.expect("there") {
                return (reason, message);
            }
        }
    }

    async fn log(&self, pod: &str) -> String {
        let query = LogQuery { pod: pod.into(), container: "main".into(), ..LogQuery::default() };
        let mut stream = self.runtime.logs(query).await.expect("a log");
        let mut text = String::new();
        while let Some(piece) = stream.next().await.expect("readable") {
            text.push_str(&String::from_utf8_lossy(&piece));
        }
        text
    }
}

fn spec(pod: &str, function: &str, parameters: Option<&str>) -> ContainerSpec {
    let mut spec = ContainerSpec::new(pod.into(), "main", function);
    spec.command = parameters.map(str::to_owned).into_iter().collect();
    spec.env = vec![("COLOUR".into(), "red".into())];
    spec
}

fn within() -> Duration {
    Duration::from_secs(20)
}

fn to(pod: &str) -> Recipient {
    Recipient::pod("d", pod)
}

#[tokio::test]
async fn a_function_gets_its_identity_and_its_result_sets_the_exit_code() {
    let mut fixture = Fixture::new().await;
    let report = async |ctx: Context, end: String| {
        let pod = ctx.pod().clone();
        let host = ctx.host::<u32>().copied();
        ctx.log(format!("{}/{} {} {:?} {:?}", pod.namespace, pod.name, pod.ip, ctx.env("COLOUR"), host));
        match end.as_str() {
            "well" => Ok(()),
            "panic" => panic!("on request"),
            other => Err(format!("it is {other}")),
        }
    };
    fixture.registry.register("test/report", report).expect("free");
    for (pod, end, expected) in [
        ("a", "\"well\"", (0, "")),
        ("b", "\"bad\"", (1, "it is bad")),
        ("c", "\"panic\"", (101, "panicked: on request")),
    ] {
        fixture.start(pod, "test/report", Some(end)).await.expect("starts");
        assert_eq!(fixture.exit().await, (expected.0, expected.1.to_owned()));
        let log = fixture.log(pod).await;
        assert!(log.starts_with(&format!("d/{pod} 127.80.0.")) && log.contains("Some(\"red\") Some(7)"), "{log}");
        assert!(log.trim_end().ends_with(expected.1), "{log}");
    }
}

#[tokio::test]
async fn start_errors_name_the_cause_and_the_remedy() {
    let fixture = Fixture::new().await;
    fixture.sandbox("p", &[]).await.expect("a sandbox");
    let refused = async |spec: &ContainerSpec| fixture.runtime.start_container(spec).await.expect_err("refused");
    let cannot = |error: RuntimeError| match error {
        RuntimeError::CannotRun { reason, message, exit_code } => (reason, message, exit_code),
        other => panic!("{other:?}"),
    };
    let none = "unknown function \"workers/echo\": this program has no functions";
    assert_eq!(cannot(refused(&spec("p", "workers/echo", None)).await), ("UnknownFunction", none.into(), 127));
    fixture.registry.register("workers/echo_worker", async |_: Context, _: u8| {}).expect("free");
    let near = "unknown function \"workers/echo_wroker\": did you mean \"workers/echo_worker\"?";
    assert_eq!(cannot(refused(&spec("p", "workers/echo_wroker", None)).await).1, near);
    let far = "unknown function \"sum\": the registered functions are workers/echo_worker";
    assert_eq!(cannot(refused(&spec("p", "sum", None)).await).1, far);
    let parameters = cannot(refused(&spec("p", "workers/echo_worker", Some("300"))).await);
    assert_eq!((parameters.0, parameters.2), ("InvalidParameters", 126));
    let expected = "invalid parameters for workers/echo_worker: invalid value: integer `300`, expected u8";
    assert!(parameters.1.starts_with(expected), "{}", parameters.1);
    let mut two = spec("p", "workers/echo_worker", Some("1"));
    two.command.push("2".into());
    assert!(refused(&two).await.to_string().contains("at most one argument, a JSON document"));
    let mut user = spec("p", "workers/echo_worker", Some("1"));
    user.identity.user = Some(7);
    assert!(refused(&user).await.to_string().contains("remove runAsUser"));
    fixture.sandbox("q", &[(MAILBOX, "none")]).await.expect("a sandbox");
    let mailbox = refused(&spec("q", "workers/echo_worker", Some("1"))).await.to_string();
    assert!(mailbox.contains("steersman.io/mailbox is \"none\": it must be an integer from 1 to"), "{mailbox}");
    assert_eq!(fixture.runtime.sandboxes().await.expect("known").len(), 2);
}

#[tokio::test]
async fn messages_are_answered_and_errors_come_back() {
    let fixture = Fixture::new().await;
    let double = async |mut ctx: Context, (): ()| {
        ctx.answer_each(|value: i64| async move { value.checked_mul(2).ok_or("too large") }).await;
    };
    fixture.registry.register("test/double", double).expect("free");
    fixture.start("p", "test/double", None).await.expect("starts");
    let ask = async |value: serde_json::Value| fixture.board.ask(&to("p"), value, within()).await;
    assert_eq!(ask(21.into()).await, Ok(42.into()));
    assert_eq!(ask(i64::MAX.into()).await, Err(MessageError::Refused("too large".into())));
    let form = ask("x".into()).await.expect_err("no number").to_string();
    assert!(form.starts_with("the message is not a valid i64: "), "{form}");
    assert_eq!(fixture.board.ask(&to("q"), 1.into(), within()).await, Err(MessageError::NotFound(to("q"))));
    // Between equal types, values are not converted to JSON.
    let address = fixture.board.address(&to("p"));
    assert_eq!(address.ask::<i64>(4_i64).await, Ok(8));
    let exit = fixture.runtime.stop_container(&"p".into(), "main", within()).await.expect("ends");
    assert_eq!(exit.exit_code, 0, "it ends when its mailbox closes");
    assert_eq!(ask(1.into()).await, Err(MessageError::NotReady(to("p"))));
}

#[tokio::test]
async fn a_panic_fails_the_pending_request() {
    let mut fixture = Fixture::new().await;
    let fragile = async |mut ctx: Context, (): ()| {
        let message = ctx.next().await.expect("a message");
        let (value, reply) = message.open::<String>().expect("a text");
        assert_eq!(value, "sun", "cannot bear it");
        reply.answer(value);
    };
    fixture.registry.register("test/fragile", fragile).expect("free");
    fixture.start("p", "test/fragile", None).await.expect("starts");
    let answer = fixture.board.ask(&to("p"), "rain".into(), within()).await;
    assert_eq!(answer, Err(MessageError::Panicked));
    let (code, message) = fixture.exit().await;
    assert!(code == 101 && message.contains("cannot bear it"), "{code} {message}");
}

#[tokio::test]
async fn sending_to_a_full_mailbox_waits_and_then_fails() {
    let fixture = Fixture::new().await;
    fixture.registry.register("test/deaf", async |ctx: Context, (): ()| ctx.stopping().await).expect("free");
    fixture.sandbox("p", &[(MAILBOX, "100")]).await.expect("a sandbox");
    fixture.runtime.start_container(&spec("p", "test/deaf", None)).await.expect("starts");
    let mut taken = 0;
    let mut full = 0;
    // Sends a hundred thousand messages: those that fit are accepted, all others are rejected, and
    // memory stays bounded.
    for _ in 0..100_000 {
        match fixture.board.address(&to("p")).within(Duration::ZERO).send(1).await {
            Ok(()) => taken += 1,
            Err(MessageError::Full { .. }) => full += 1,
            Err(other) => panic!("{other}"),
        }
    }
    assert_eq!((taken, full), (100, 99_900));
    let waited = fixture.board.send(&to("p"), 1.into(), Duration::from_millis(5)).await.expect_err("full").to_string();
    assert_eq!(waited, "the mailbox of pod d/p was full for 5 ms: the worker is too slow or stuck");
}

#[tokio::test]
async fn a_function_is_killed_after_its_grace_period() {
    let fixture = Fixture::new().await;
    fixture
        .registry
        .register("test/stubborn", async |_: Context, (): ()| std::future::pending::<()>().await)
        .expect("free");
    fixture.start("p", "test/stubborn", None).await.expect("starts");
    let exit = fixture.runtime.stop_container(&"p".into(), "main", Duration::from_millis(10)).await.expect("is killed");
    assert_eq!((exit.exit_code, exit.signal), (137, 9));
    fixture.runtime.remove_sandbox(&"p".into()).await.expect("goes");
    assert!(fixture.runtime.sandboxes().await.expect("known").is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_function_that_blocks_its_thread_is_reported_and_others_continue() {
    let mut fixture = Fixture::new().await;
    static RELEASED: AtomicBool = AtomicBool::new(false);
    let greedy = async |mut ctx: Context, (): ()| {
        if let Some(message) = ctx.next().await {
            let (_, reply) = message.open::<()>().expect("nothing");
            let deadline = Instant::now() + within();
            while !RELEASED.load(Ordering::Relaxed) && Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(10));
            }
            reply.answer(());
        }
    };
    fixture.registry.register("test/greedy", greedy).expect("free");
    fixture
        .registry
        .register("test/quick", async |mut ctx: Context, (): ()| {
            ctx.answer_each(|n: u8| async move { Ok::<u8, String>(n) }).await;
        })
        .expect("free");
    fixture.start("greedy", "test/greedy", None).await.expect("starts");
    fixture.start("quick", "test/quick", None).await.expect("starts");
    fixture.board.send(&to("greedy"), serde_json::Value::Null, within()).await.expect("taken");
    assert_eq!(fixture.board.ask(&to("quick"), 5.into(), within()).await, Ok(5.into()), "others go on");
    let (reason, message) = tokio::time::timeout(within(), fixture.warning()).await.expect("a warning");
    RELEASED.store(true, Ordering::Relaxed);
    assert_eq!(reason, "BlocksRuntime");
    assert!(message.contains("register_blocking"), "{message}");
}

#[tokio::test]
async fn a_hung_function_is_killed_and_a_waiting_one_is_not() {
    let mut fixture = Fixture::new().await;
    fixture
        .registry
        .register("test/hangs", async |_: Context, (): ()| std::future::pending::<()>().await)
        .expect("free");
    fixture
        .registry
        .register("test/waits", async |mut ctx: Context, (): ()| while ctx.next().await.is_some() {})
        .expect("free");
    for (pod, function) in [("w", "test/waits"), ("h", "test/hangs")] {
        fixture.sandbox(pod, &[(HANG_AFTER, "1")]).await.expect("a sandbox");
        fixture.runtime.start_container(&spec(pod, function, None)).await.expect("starts");
    }
    assert_eq!(fixture.exit().await, (137, "killed: no progress for 1 s (steersman.io/hang-after)".into()));
    assert_eq!(fixture.board.send(&to("w"), 1.into(), within()).await, Ok(()), "the other one waits for messages");
}

#[tokio::test]
async fn a_probe_goes_through_the_mailbox_and_back() {
    let fixture = Fixture::new().await;
    let seen = async |mut ctx: Context, (): ()| {
        while let Some(message) = ctx.next().await {
            message.open::<u32>().expect("a number").1.answer(1);
        }
    };
    fixture.registry.register("test/seen", seen).expect("free");
    fixture
        .registry
        .register("test/deaf", async |_: Context, (): ()| std::future::pending::<()>().await)
        .expect("free");
    fixture.start("a", "test/seen", None).await.expect("starts");
    fixture.sandbox("b", &[(MAILBOX, "1")]).await.expect("a free address");
    fixture.runtime.start_container(&spec("b", "test/deaf", None)).await.expect("starts");
    let probe = async |pod: &str, container: &str, command: &str| {
        let action = HealthAction::Exec(vec![command.into()]);
        let timeout = Duration::from_millis(100);
        let check =
            HealthCheck { pod: pod.into(), container: container.into(), ip: Ipv4Addr::LOCALHOST, action, timeout };
        fixture.runtime.check(&check).await.map_err(|error| error.0)
    };
    assert_eq!(probe("a", "main", "mailbox").await, Ok(()));
    assert_eq!(fixture.board.address(&to("a")).ask::<u32>(7_u32).await, Ok(1), "no ping shows");
    let reason =
        async |pod: &str, container: &str, command: &str| probe(pod, container, command).await.expect_err("unhealthy");
    assert!(reason("b", "main", "mailbox").await.contains("did not check its mailbox within 0.1 s"));
    assert!(reason("b", "main", "mailbox").await.contains("the mailbox is full (1 messages)"));
    assert!(reason("a", "main", "cat").await.contains("use exec with the command [\"mailbox\"]"));
    assert!(reason("a", "side", "mailbox").await.contains("only container main has a mailbox in this pod"));
    assert!(reason("c", "main", "mailbox").await.contains("not found in the runtime"));
}

#[tokio::test]
async fn blocking_functions_have_a_thread_of_their_own() {
    let mut fixture = Fixture::new().await;
    fixture
        .registry
        .register_blocking("test/sum", |mut ctx: Context, start: u64| {
            let mut sum = start;
            while let Some(message) = ctx.next_blocking() {
                let (value, reply) = message.open::<u64>().expect("a number");
                sum += value;
                reply.answer(sum);
            }
        })
        .expect("free");
    fixture.start("p", "test/sum", Some("100")).await.expect("starts");
    for (value, sum) in [(1, 101), (2, 103)] {
        assert_eq!(fixture.board.ask(&to("p"), value.into(), within()).await, Ok(sum.into()));
    }
    let exit = fixture.runtime.stop_container(&"p".into(), "main", within()).await.expect("ends");
    assert_eq!(exit.exit_code, 0);
    // A thread that ignores the stop signal is abandoned, with a warning.
    let (release, held) = std::sync::mpsc::channel::<()>();
    let held = std::sync::Mutex::new(held);
    fixture
        .registry
        .register_blocking("test/deaf", move |_: Context, (): ()| {
            let _ = held.lock().expect("one run").recv();
        })
        .expect("free");
    fixture.start("q", "test/deaf", None).await.expect("starts");
    let exit = fixture.runtime.stop_container(&"q".into(), "main", Duration::ZERO).await.expect("is given up");
    assert_eq!(exit.exit_code, 137);
    assert_eq!(fixture.warning().await.0, "ThreadAbandoned");
    drop(release);
}

#[tokio::test]
async fn volumes_are_accessed_by_name() {
    use steersman_domain::ports::VolumeContent;
    let fixture = Fixture::new().await;
    let shows = async |ctx: Context, (): ()| -> Result<(), String> {
        let directory = ctx.directory("data").ok_or("no directory")?;
        std::fs::write(directory.join("seen"), ctx.file("settings", "colour").ok_or("no file")?)
            .map_err(|error| error.to_string())?;
        let odd = (ctx.directory("settings"), ctx.file("data", "seen"), ctx.file("settings", "size"));
        if odd == (None, None, None) { Ok(()) } else { Err(format!("{odd:?}")) }
    };
    fixture.registry.register("shows", shows).expect("free");
    let pod = Uid::from("p");
    let dir = tempfile::tempdir().expect("a directory");
    let files = |colour: &str| VolumeContent::files(vec![("colour".into(), colour.into(), 0o644)], false);
    let data = VolumeContent::Persistent { path: dir.path().to_owned() };
    assert!(matches!(fixture.runtime.prepare_volume(&pod, "data", &data).await, Err(RuntimeError::NotFound(_))));
    fixture.sandbox("p", &[]).await.expect("made");
    for (name, content) in [("data", data), ("settings", files("red")), ("settings", files("blue"))] {
        fixture.runtime.prepare_volume(&pod, name, &content).await.expect("prepared");
    }
    let mut fixture = fixture;
    fixture.start("p", "shows", None).await.expect("started");
    assert_eq!(fixture.exit().await, (0, String::new()));
    assert_eq!(std::fs::read_to_string(dir.path().join("seen")).expect("written"), "blue");
    for (content, words) in [
        (VolumeContent::Empty { limit_bytes: 0, memory: false }, "an emptyDir volume requires a data directory"),
        (VolumeContent::Empty { limit_bytes: 0, memory: true }, "remove the medium of the emptyDir"),
        (VolumeContent::Persistent { path: dir.path().join("gone") }, "is not a directory on this node"),
    ] {
        let error = fixture.runtime.prepare_volume(&pod, "v", &content).await.expect_err(words);
        assert!(error.to_string().contains(words), "{error}");
    }
}
