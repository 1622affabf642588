//! Deploys marked values, and searches for them everywhere that they must not be.

use super::project::Project;
use crate::registry::{Registry, Response};
use crate::{TIMEOUT, has, options};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::Stdio;
use steersman_tests::steer::SteerUp;
use steersman_tests::wait::until;

/// The health checks and the hook work only if they receive the same value as the container's own variable.
const SHOP: &str = r#"
name: shop
x-app: &app {image: "busybox:1", stop_grace_period: 0s}
services:
  migrate: {<<: *app, command: [test, "${LICENCE}", "!=", ""]}
  web:
    <<: *app
    command: [sh, -c, 'echo "$$0" > /argument; exec sleep 600', "${LICENCE}"]
    env_file: ${SETTINGS}
    environment: {OWN: "${LICENCE}", DSN: "db://ann:${LICENCE}@db/$$(x)"}
    labels: {auth: "ann:${LICENCE}"}
    configs: [rc]
    healthcheck: {test: 'test "${LICENCE}" = "$$OWN"', interval: 1s}
    post_start: [{command: [touch, "/${LICENCE}"]}]
    x-steersman: {schedules: {report: {cron: "0 3 1 1 *", command: "echo ${LICENCE}"}}}
    depends_on: {migrate: {condition: service_completed_successfully}}
configs: {rc: {content: "licence ${LICENCE}"}}
"#;
const MARK: &str = "MARKED";
const KINDS: &str = "pods,deployments,replicasets,statefulsets,controllerrevisions,jobs,cronjobs,services,configmaps,\
                     events,releases";

/// Writes a file of variables, and a file of the service's own that it names.
fn set_variables(project: &Project, file: &str, prefix: &str) {
    let name = prefix.to_lowercase();
    project.write(file, &format!("LICENCE={prefix}-licence\nSETTINGS=settings/{name}"));
    project.write(&format!("settings/{name}"), &format!("STRIPE_SK={prefix}-stripe"));
}

/// Returns all the output of a command that succeeds.
#[track_caller]
fn printed(project: &Project, line: &str) -> String {
    let output = project.run(line, &[], "");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Returns an administrator's answers from `steer mcp`.
fn ask_mcp(project: &Project, calls: &[Value]) -> String {
    let mut server = project.command("mcp").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut input = server.stdin.take().unwrap();
    let mut answers = BufReader::new(server.stdout.take().unwrap()).lines();
    let client =
        json!({"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "t", "version": "1"}});
    writeln!(input, "{}", json!({"jsonrpc": "2.0", "id": 0, "method": "initialize", "params": client})).unwrap();
    answers.next().unwrap().unwrap();
    writeln!(input, "{}", json!({"jsonrpc": "2.0", "method": "notifications/initialized"})).unwrap();
    let mut all = String::new();
    for (call, id) in calls.iter().zip(1..) {
        writeln!(input, "{}", json!({"jsonrpc": "2.0", "id": id, "method": "tools/call", "params": call})).unwrap();
        let answer = answers.next().unwrap().unwrap();
        assert!(answer.contains(r#""isError":false"#), "{call}: {answer}");
        all += &answer;
    }
    drop(input);
    server.wait().unwrap();
    all
}

/// Returns the content of all files in a folder.
fn content(path: &Path) -> String {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| content(&entry.unwrap().path())).collect(),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned(),
    }
}

/// Returns the texts that would give a value away: the mark, the salts, and the values in base64.
fn traces(project: &Project) -> Vec<String> {
    let listed: Value =
        serde_json::from_str(&project.ok("get secrets -n shop -l steersman.io/project -o json")).unwrap();
    let mut traces = vec![MARK.to_owned()];
    for secret in listed["items"].as_array().unwrap() {
        let salt = &secret["metadata"]["annotations"]["steersman.io/checksum-salt"];
        // A config's template has no values, so the preview has the same one.
        let data = secret["data"].as_object().unwrap().iter().filter(|(key, _)| *key != ".template");
        let texts = data.map(|(_, value)| value).chain([salt]);
        traces.extend(texts.filter_map(Value::as_str).map(str::to_owned));
    }
    traces
}

#[test]
#[ignore = "needs root"]
fn the_values_of_variables_reach_the_containers_and_nobody_else() {
    let receiver = Registry::start();
    receiver.filter(|_, _| Response::ok(""));
    let webhook = format!("--findings-webhook=http://{}/api/v2/alerts", receiver.host());
    let up = SteerUp::start_with(options(&["--findings-interval=1", &webhook]));
    let project = Project::new(&up, SHOP);
    let mut output = String::new();
    for prefix in ["MARKED-1", "MARKED-2"] {
        set_variables(&project, ".env", prefix);
        output += &printed(&project, "deploy --observe 0");
    }
    let script = "echo $STRIPE_SK $DSN $(cat /argument /rc) /MARKED*";
    let expected = "MARKED-2-stripe db://ann:MARKED-2-licence@db/$(x) MARKED-2-licence licence MARKED-2-licence \
                    /MARKED-2-licence\n";
    let found =
        || String::from_utf8(project.run("exec -n shop deployment/web -- sh -c", &[script], "").stdout).unwrap();
    until(TIMEOUT, "the container has its values", || found() == expected, found);
    let inspected = project.ok("docker inspect shop-web-1");
    for part in ["\"STRIPE_SK=MARKED-2-stripe\"", "\"auth\": \"ann:MARKED-2-licence\"", "\"MARKED-2-licence\""] {
        has(&inspected, part);
    }
    assert!(!inspected.contains("STEER_VAR"), "{inspected}");
    let variables = project.ok("compose run -T -e EXTRA=MARKED-extra migrate env");
    ["EXTRA=MARKED-extra", "LICENCE=MARKED-2-licence"].iter().for_each(|line| has(&variables, line));
    set_variables(&project, ".env.preview", "trial");
    output += &printed(&project, "deploy --observe 0 --preview a");

    // This program quotes its values as it fails.
    project.write("compose.yaml", &SHOP.replace(r#"[test, "${LICENCE}", "!=", ""]"#, r#"[ls, "/${LICENCE}"]"#));
    let failure = project.error("deploy --observe 0");
    has(&failure, "ls: /***: No such file");
    let received = RefCell::new(String::new());
    let alerts = || {
        received.borrow_mut().extend(receiver.take_requests().into_iter().map(|request| request.body));
        received.borrow().clone()
    };
    until(TIMEOUT, "the alert arrives", || alerts().contains("ReleaseFailed"), alerts);

    project.write("viewer", &project.ok("access grant viewer --role view -n shop"));
    let as_viewer =
        [format!("get {KINDS} -o yaml"), "history deployment/web".to_owned(), "releases -o wide".to_owned()];
    let viewed = as_viewer.map(|line| printed(&project, &format!("{line} -n shop --kubeconfig viewer"))).concat();
    has(&viewed, "STRIPE_SK");
    let why = project.run("why -n shop --kubeconfig viewer", &[], "");
    let calls = [("get", "deployment/web"), ("get", "secret/rc.config"), ("history", "deployment/web")]
        .map(|(tool, object)| json!({"name": tool, "arguments": {"resource": object, "namespace": "shop"}}));
    let store = content(&up.data().path().join("raft"));
    assert!(store.contains("STRIPE_SK"), "the store's files are readable");
    let places = [
        ("the output of deploy", output + &failure + &printed(&project, "releases -n shop --diff 1")),
        ("a viewer's objects", viewed),
        ("a viewer's diagnosis", String::from_utf8(why.stdout).unwrap()),
        ("MCP", ask_mcp(&project, &calls)),
        ("the alerts", alerts()),
        ("the store", store),
        ("the preview", project.ok(&format!("get {KINDS},secrets -n shop-preview-a -o yaml"))),
        ("the preview's container", project.ok("exec -n shop-preview-a deployment/web -- env")),
    ];
    for trace in traces(&project) {
        for (place, text) in &places {
            let line = text.lines().find(|line| line.contains(&trace));
            assert_eq!(line.map(|line| format!("{line:.2000}")), None, "{trace} is in {place}");
        }
    }

    project.ok("rollout undo deployment/web -n shop --to-revision 1 --restore-secrets");
    let stripe = || project.run("exec -n shop deployment/web -- sh -c", &["echo $STRIPE_SK"], "").stdout;
    until(TIMEOUT, "the first revision has its own value", || stripe() == b"MARKED-1-stripe\n", String::new);
}
