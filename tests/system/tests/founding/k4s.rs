//! k4s, workers addressed by name: each section of its documentation, user errors, and the Python
//! package.

mod embedded;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;
use steersman_tests::agent::Agent;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;

/// Timeout for operations that take about a second on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The cluster shared by the tests in this file.
fn cluster() -> &'static SteerUp {
    static CLUSTER: OnceLock<SteerUp> = OnceLock::new();
    CLUSTER.get_or_init(|| SteerUp::start_with(Options::default()))
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// A namespace of a cluster.
struct TestNamespace<'a> {
    cluster: &'a SteerUp,
    name: &'static str,
}

impl<'a> TestNamespace<'a> {
    fn new(name: &'static str) -> Self {
        Self::in_cluster(cluster(), name)
    }

    fn in_cluster(cluster: &'a SteerUp, name: &'static str) -> Self {
        let ns = TestNamespace { cluster, name };
        ns.ok(&["apply", "-f", "-"], &format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}}}"));
        ns
    }

    /// Runs `steer` with these arguments and this input. Returns whether it succeeded, with its
    /// output.
    fn run(&self, words: &[&str], input: &str) -> (bool, String) {
        let mut command = Command::new(binary());
        command.args(words).args(["-n", self.name, "--kubeconfig"]).arg(self.cluster.kubeconfig());
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("steer starts");
        // A command that reads no input closes it.
        let _unread = child.stdin.take().expect("it is piped").write_all(input.as_bytes());
        let output = child.wait_with_output().expect("steer ends");
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).expect("text"))
    }

    #[track_caller]
    fn ok(&self, words: &[&str], input: &str) -> String {
        let (is_well, text) = self.run(words, input);
        assert!(is_well, "{words:?}: {text}");
        text.trim().to_owned()
    }

    #[track_caller]
    fn fails(&self, words: &[&str], input: &str, expected: &str) {
        let (is_well, text) = self.run(words, input);
        assert!(!is_well && text.contains(expected), "{words:?}: no {expected:?} in {text}");
    }

    /// Sends requests until the worker has started and returns this response.
    fn wait_for_reply(&self, to: &str, value: &str, expected: &str) {
        eventually(TIMEOUT, &format!("{to} answers {expected}"), || match self.run(&["ask", to, value], "") {
            (true, text) if text.trim() == expected => Ok(()),
            (_, text) => Err(text),
        });
    }

    /// Waits until a worker has printed this text.
    fn wait_for_log(&self, pod: &str, expected: &str) {
        eventually(TIMEOUT, expected, || match self.run(&["logs", pod], "") {
            (true, text) if text.contains(expected) => Ok(()),
            (_, text) => Err(text),
        });
    }
}

/// Returns the YAML of a section of the guide.
fn yaml(section: &str) -> String {
    let guide = std::fs::read_to_string(root().join("docs/guides/k4s.md")).expect("the guide");
    let section = guide.split("\n## ").find(|text| text.starts_with(section)).expect("the section");
    let block = section.split_once("```yaml\n").map(|(_, rest)| rest.split_once("```").expect("an end").0);
    let python = || section.split("\"\"\"").nth(1);
    block.or_else(python).expect("a document").to_owned()
}

#[test]
fn resource_types() {
    let ns = TestNamespace::new("k4s-types");
    let applied = ns.ok(&["apply", "-f", "-"], &yaml("Resource types"));
    let expected = "container/my-worker created: function workers/echo_worker\n\
                    replicaset/my-replicaset created: function workers/echo_worker\n\
                    service/my-service created: messages to containers by name";
    assert_eq!(applied, expected);
    ns.wait_for_reply("service/my-service", "there", "HELLO: there");
    ns.wait_for_reply("my-replicaset-2", "two", "HELLO: two");
    let again = ns.ok(&["apply", "-f", "-"], &yaml("Resource types"));
    assert_eq!(again, expected.replace("created", "unchanged"));
    ns.ok(&["delete", "-f", "-"], &yaml("Resource types"));
    eventually(TIMEOUT, "all pods are gone", || {
        let pods = ns.ok(&["get", "pods", "-o", "name"], "");
        if pods.contains("my-") { Err(pods) } else { Ok(()) }
    });
}

#[test]
fn example_2_a_scalable_service() {
    let ns = TestNamespace::new("k4s-scalable");
    ns.ok(&["apply", "-f", "-"], &yaml("Example 2"));
    ns.wait_for_reply("service/processors", "message", "MESSAGE");
    ns.wait_for_reply("processor-rs-4", "last", "LAST");
}

#[test]
fn example_3_a_calculator() {
    let ns = TestNamespace::new("k4s-calculator");
    ns.ok(&["apply", "-f", "-"], &yaml("Example 3"));
    ns.wait_for_reply("service/calculator", r#"{"operation": "sum", "operands": [1, 2, 3, 4, 5]}"#, "15");
}

#[test]
fn example_4_a_pipeline() {
    let ns = TestNamespace::new("k4s-pipeline");
    ns.ok(&["apply", "-f", "-"], &yaml("Example 4"));
    ns.wait_for_log("aggregator", "\"count\":5");
}

#[test]
fn workers_in_any_language() {
    let ns = TestNamespace::new("k4s-language");
    let applied = ns.ok(&["apply", "-f", "-"], &yaml("Workers in any language"));
    assert_eq!(applied, "container/upper created: process python3");
    let others = "
kind: Service
metadata: {name: uppers}
spec: {selector: 'u*'}
---
kind: Container
metadata: {name: chain}
spec: {module: workers, function: processor_worker, parameters: {operation: reverse, forward_to: upper}}
";
    ns.ok(&["apply", "-f", "-"], others);
    ns.wait_for_reply("upper", "plain", "PLAIN");
    ns.wait_for_reply("service/uppers", "by name", "BY NAME");
    ns.wait_for_reply("chain", "on", "no");
    // A number has no upper(): the worker fails with the request and is restarted.
    ns.fails(&["ask", "upper", "7"], "", "without a response");
    ns.wait_for_reply("upper", "again", "AGAIN");
}

#[test]
fn mistakes_name_their_cause() {
    let ns = TestNamespace::new("k4s-mistakes");
    let container = |spec: &str| format!("kind: Container\nmetadata: {{name: a}}\nspec: {spec}\n");
    for (manifest, expected) in [
        (container("{module: workers, function: ecko_worker}"), "function workers/ecko_worker not found"),
        (container("{}"), "nothing to run"),
        ("kind: ReplicaSet\nmetadata: {name: a}\nspec: {container: b, replicas: x}".into(), "spec.replicas is \"x\""),
        ("kind: Container\nmetadata: [".into(), "is malformed"),
        ("kind: Pod\nmetadata: {name: a}".into(), "has no apiVersion"),
        ("kind: Service\nmetadata: {name: a}\nspec: {selector: {a: b}}".into(), "has no apiVersion"),
    ] {
        ns.fails(&["apply", "-f", "-"], &manifest, expected);
    }
    ns.ok(&["apply", "-f", "-"], "kind: Service\nmetadata: {name: lonely}\nspec: {selector: 'none-*'}");
    ns.fails(&["ask", "service/lonely", "x"], "", "lonely");
    ns.fails(&["send", "nobody", "x"], "", "nobody");
    eventually(TIMEOUT, "an event reports that it selects nothing", || {
        let events = ns.ok(&["events"], "");
        if events.contains("no pod matches this Service's selector") { Ok(()) } else { Err(events) }
    });
    ns.ok(&["apply", "-f", "-"], "kind: ReplicaSet\nmetadata: {name: early}\nspec: {container: late}");
    assert!(
        ns.ok(&["events"], "")
            .contains("container \"late\" not found: the replicas will be created once that container is applied")
    );
    ns.ok(
        &["apply", "-f", "-"],
        &container("{module: workers, function: echo_worker}").replace("name: a", "name: late"),
    );
    ns.wait_for_reply("early-0", "now", "ECHO: now");
}

#[test]
fn workers_on_other_hosts() {
    // Not the shared cluster: pods of other tests would end with this node.
    let up = SteerUp::start_with(Options::default());
    let ns = TestNamespace::in_cluster(&up, "k4s-hosts");
    let _agent = Agent::join(&up, "elsewhere");
    let manifest = yaml("Workers in any language")
        .replace("spec:\n", "spec:\n  nodeSelector: {kubernetes.io/hostname: elsewhere}\n");
    ns.ok(&["apply", "-f", "-"], &manifest);
    ns.wait_for_reply("upper", "far", "FAR");
    let near = "kind: Container\nmetadata: {name: near}\nspec: {module: workers, function: echo_worker}";
    ns.ok(&["apply", "-f", "-"], near);
    ns.wait_for_reply("near", "x", "ECHO: x");
    // A request to a function in this process and back.
    let caller = manifest.replace("name: upper", "name: caller").replace(
        "answer = {\"answer\": message[\"value\"].upper(), \"to\": message[\"id\"]}",
        "print(json.dumps({\"ask\": \"near\", \"value\": \"from afar\", \"id\": 1}), file=lines, flush=True); \
         answer = {\"answer\": json.loads(lines.readline())[\"answer\"], \"to\": message[\"id\"]}",
    );
    ns.ok(&["apply", "-f", "-"], &caller);
    ns.wait_for_reply("caller", "go", "ECHO: from afar");
}

#[test]
fn demos_in_rust() {
    for (words, expected) in [
        (
            &["demo", "k4s"][..],
            &[
                "Response: HELLO: test message",
                "Containers: echo-rs-0, echo-rs-1, echo-rs-2, echo-template",
                "Replicas: 5 (",
                "\"count\":3,\"messages\":[\"ONE\",\"TWO\",\"THREE\"]",
                "sum of [1, 2, 3, 4, 5]: 15",
                "product of [2, 3, 4]: 24",
                "average of [10, 20, 30, 40]: 25.0",
                "Resource exists: False",
                "ALL DEMOS COMPLETED",
            ][..],
        ),
        (
            &["demo", "k4s", "--example"],
            &["Sum result: 15", "Containers: 9 (", "ReplicaSets: 1 (calc-rs)", "Services: 1 (calculator)"],
        ),
    ] {
        let output = Command::new(binary()).args(words).stdin(Stdio::null()).output().expect("steer starts");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
        for expected in expected {
            assert!(text.contains(expected), "no {expected:?} in {text}");
        }
    }
}

/// Runs tests of the Python package, which starts its own cluster.
fn python(module: &str) {
    let mut command = Command::new("python3");
    command.args(["-m", "unittest", module]).current_dir(root().join("facade/python"));
    command.env("STEER", binary()).env("PYTHONDONTWRITEBYTECODE", "1").stdin(Stdio::null());
    if let Some(modules) = std::env::var_os("STEERSMAN_PYTHONPATH") {
        command.env("PYTHONPATH", modules);
    }
    let output = command.output().expect("python3 is there: it is needed for the workers in Python");
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
}

#[test]
fn package_in_python() {
    python("tests.test_mailbox");
    python("tests.test_k4s");
}

#[test]
fn test_clusters_in_python() {
    python("tests.test_testing");
}

#[test]
fn blocks_of_the_guide_in_python() {
    python("tests.test_guide");
}
