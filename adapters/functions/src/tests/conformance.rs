//! The conformance suites of runtimes, messengers and health monitors, for functions.

use super::*;
use std::sync::Mutex;
use steersman_domain::ports::Runtime;
use steersman_domain::testing::{health, messenger, meter, runtime};
use tokio::net::{TcpListener, TcpSocket};

async fn fixture() -> Fixture {
    let fixture = Fixture::new().await;
    let register = |done: Result<(), RegisterError>| done.expect("free");
    register(fixture.registry.register("stays", async |ctx: Context, (): ()| ctx.stopping().await));
    register(fixture.registry.register("ends", async |_: Context, (): ()| Err::<(), &str>("on request")));
    register(fixture.registry.register("echo", async |mut ctx: Context, (): ()| {
        ctx.answer_each(|value: serde_json::Value| async move { Ok::<_, String>(value) }).await;
    }));
    fixture
}

#[tokio::test]
async fn the_runtime_of_functions_conforms() {
    let worlds = Mutex::new(Vec::new());
    let open = async || -> Arc<dyn Runtime> {
        let fixture = fixture().await;
        let runtime: Arc<dyn Runtime> = Arc::new(fixture.runtime.clone());
        worlds.lock().expect("no holder panics").push(fixture);
        runtime
    };
    let programs = runtime::Programs { stays: spec("", "stays", None), ends: spec("", "ends", None), code: 1 };
    runtime::conformance(open, &RealClock(Instant::now()), &programs).await;
}

#[tokio::test]
async fn the_switchboard_conforms() {
    let fixture = fixture().await;
    fixture.start("echo", "echo", None).await.expect("starts");
    fixture.start("silent", "stays", None).await.expect("starts");
    let recipients = messenger::TestRecipients { echo: to("echo"), silent: to("silent"), nobody: to("nobody") };
    messenger::conformance(&fixture.board, &RealClock(Instant::now()), &recipients).await;
    meter::conformance(&fixture.board);
    meter::conformance(&fixture.runtime);
}

#[tokio::test]
async fn network_probes_conform() {
    let fixture = fixture().await;
    fixture.start("a", "stays", None).await.expect("starts");
    let open = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    // Bound, so that no parallel test listens on its port.
    let closed = TcpSocket::new_v4().expect("a socket");
    closed.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("a port");
    let port = open.local_addr().expect("bound").port();
    let probe = |action: HealthAction| HealthCheck {
        pod: "a".into(),
        container: "main".into(),
        ip: Ipv4Addr::LOCALHOST,
        action,
        timeout: Duration::from_millis(300),
    };
    let tcp = |port: u16| probe(HealthAction::Tcp { host: "".into(), port });
    // Accepts connections and never responds.
    let tls = false;
    let host = "".into();
    let headers = Vec::new();
    let patients = health::ProbeTargets {
        well: vec![tcp(port)],
        unwell: vec![tcp(closed.local_addr().expect("bound").port())],
        silent: vec![probe(HealthAction::Http { tls, host, port, path: "/".into(), headers })],
        by_network: true,
    };
    health::conformance(&fixture.runtime, &RealClock(Instant::now()), &patients).await;
}
