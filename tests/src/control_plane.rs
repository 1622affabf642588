//! A kube-apiserver on loopback with its own etcd, without nodes.

use crate::exchanges::{self, Normalizer, Request};
use crate::kubectl::Kubectl;
use crate::steer::free_port;
use crate::wait::eventually;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Enough for programs that are built without optimization, on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(180);

/// The bearer token of the administrator.
pub const TOKEN: &str = "comparison";

/// The running servers. Dropping it stops them.
#[derive(Debug)]
pub struct ControlPlane {
    /// The administrator's kubeconfig.
    pub kubeconfig: PathBuf,
    kubectl: Kubectl,
    port: u16,
    servers: Vec<Child>,
    data: tempfile::TempDir,
}

impl ControlPlane {
    /// Starts the programs in `bin` and waits until the API serves. It also needs `curl` and `openssl` on `PATH`.
    #[must_use]
    pub fn start(bin: &Path) -> Self {
        let data = tempfile::tempdir().expect("a temporary folder");
        let clients = free_port();
        let peers = free_port();
        let port = free_port();
        let etcd = format!("http://127.0.0.1:{clients}");
        let peer = format!("http://127.0.0.1:{peers}");
        let mut servers = vec![start(
            bin,
            data.path(),
            "etcd",
            &[
                ("data-dir", "etcd"),
                ("listen-client-urls", &etcd),
                ("advertise-client-urls", &etcd),
                ("listen-peer-urls", &peer),
                ("initial-advertise-peer-urls", &peer),
                ("initial-cluster", &format!("default={peer}")),
            ],
        )];
        signing_key(data.path());
        std::fs::write(data.path().join("tokens.csv"), format!("{TOKEN},admin,1,system:masters\n")).expect("written");
        servers.push(start(
            bin,
            data.path(),
            "kube-apiserver",
            &[
                ("etcd-servers", &etcd),
                ("bind-address", "127.0.0.1"),
                // Nothing connects to it. Without the flag, the server needs a default route to start.
                ("advertise-address", "192.0.2.1"),
                ("secure-port", &port.to_string()),
                ("cert-dir", "certificates"),
                ("service-account-issuer", "https://kubernetes.default.svc"),
                ("service-account-key-file", "sa.key"),
                ("service-account-signing-key-file", "sa.key"),
                ("token-auth-file", "tokens.csv"),
                ("authorization-mode", "RBAC"),
                ("allow-privileged", "true"),
                ("service-cluster-ip-range", "10.96.0.0/16"),
                // Service accounts and their tokens need controllers, which do not run here.
                ("disable-admission-plugins", "ServiceAccount"),
            ],
        ));
        let kubeconfig = data.path().join("kubeconfig");
        std::fs::write(&kubeconfig, kubeconfig_yaml(port)).expect("written");
        let kubectl = Kubectl::new(&bin.join("kubectl"), &kubeconfig);
        let started = Self { kubeconfig, kubectl, port, servers, data };
        eventually(START_TIMEOUT, "kube-apiserver has the namespace default", || {
            let output = started.kubectl.run(&["get", "namespace", "default"]);
            if output.status == Some(0) { Ok(()) } else { Err(output.to_string()) }
        });
        started
    }

    /// Starts the scheduler and the controllers of workloads, with rate limits that do not slow them.
    pub fn start_controllers(&mut self, bin: &Path) {
        let kubeconfig = self.kubeconfig.to_string_lossy();
        let flags = [
            ("kubeconfig", &*kubeconfig),
            ("leader-elect", "false"),
            ("secure-port", "0"),
            ("kube-api-qps", "10000"),
            ("kube-api-burst", "10000"),
        ];
        let controllers = [&flags[..], &[("controllers", "deployment,replicaset,endpoint,endpointslice")]].concat();
        self.servers.push(start(bin, self.data.path(), "kube-scheduler", &flags));
        self.servers.push(start(bin, self.data.path(), "kube-controller-manager", &controllers));
    }

    /// Returns the address of the API, and the file with its certificate and that of its CA.
    #[must_use]
    pub fn endpoint(&self) -> (String, PathBuf) {
        (format!("127.0.0.1:{}", self.port), self.data.path().join("certificates/apiserver.crt"))
    }

    /// Returns the file that defines [`TOKEN`], in the format of `--token-auth-file`.
    #[must_use]
    pub fn token_file(&self) -> PathBuf {
        self.data.path().join("tokens.csv")
    }

    /// Returns the process IDs of all servers.
    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.servers.iter().map(Child::id)
    }

    /// Sends the requests of a script, and writes the responses beside it.
    pub fn record(&self, script: &Path) {
        let mut normalizer = Normalizer::default();
        let mut lines = String::new();
        for request in exchanges::parse(&std::fs::read_to_string(script).expect("the script is readable")) {
            let (code, body) = self.send(&request);
            if let (201, Some(name)) = (code, body["metadata"]["name"].as_str())
                && body["kind"] == "CustomResourceDefinition"
            {
                self.kubectl.ok(&["wait", "--for=condition=Established", "crd", name]);
            }
            lines.push_str(&format!("{}\n", normalizer.normalize(code, body)));
        }
        std::fs::write(script.with_extension("jsonl"), lines).expect("the recording is writable");
    }

    /// Records which [variations](crate::variations) of the objects in a file it accepts.
    ///
    /// # Panics
    /// When a file cannot be read or written.
    pub fn record_variations(&self, manifests: &Path) {
        let requests = crate::variations::requests(&std::fs::read_to_string(manifests).expect("the file is readable"));
        let accepted = requests.iter().filter(|(_, request)| self.send(request).0 == 201);
        let lines: String = accepted.map(|(description, _)| format!("{description}\n")).collect();
        std::fs::write(manifests.with_extension("accepted"), lines).expect("the recording is writable");
    }

    /// Returns the status and the body of the response.
    #[must_use]
    pub fn send(&self, request: &Request) -> (u16, Value) {
        let (code, body) = self.exchange(request);
        (code, serde_json::from_str(&body).unwrap_or_default())
    }

    /// Returns the events that a watch delivers within a second.
    #[must_use]
    pub fn watch(&self, uri: &str) -> Vec<Value> {
        let uri = format!("{uri}&timeoutSeconds=1");
        let request = Request { line: 0, method: "GET", uri, media_type: "application/json", body: String::new() };
        self.exchange(&request).1.lines().map(|line| serde_json::from_str(line).expect("an event")).collect()
    }

    fn exchange(&self, request: &Request) -> (u16, String) {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--insecure", "--noproxy", "*", "--write-out", "\n%{http_code}"]);
        curl.args(["--oauth2-bearer", TOKEN, "--request", request.method, "--data-raw", &request.body]);
        curl.arg("--header").arg(format!("Content-Type: {}", request.media_type));
        let output = curl.arg(format!("https://127.0.0.1:{}{}", self.port, request.uri)).output().expect("curl starts");
        let output = String::from_utf8_lossy(&output.stdout);
        let (body, code) = output.rsplit_once('\n').expect("a body and a status");
        // Without a response, as after a panic of the server, the status is 0.
        (code.parse().expect("a status"), body.to_owned())
    }
}

impl Drop for ControlPlane {
    fn drop(&mut self) {
        for server in self.servers.iter_mut().rev() {
            // An error means that it has already ended.
            let _ended = server.kill();
            let _waited = server.wait();
        }
    }
}

fn start(bin: &Path, dir: &Path, program: &str, flags: &[(&str, &str)]) -> Child {
    let log = std::fs::File::create(dir.join(format!("{program}.log"))).expect("a log");
    let mut command = Command::new(bin.join(program));
    command.args(flags.iter().map(|(name, value)| format!("--{name}={value}"))).current_dir(dir);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    command.spawn().unwrap_or_else(|error| panic!("cannot start {program}: {error}"))
}

/// Creates the signing key for service account tokens, which the server needs to start.
fn signing_key(dir: &Path) {
    let mut command = Command::new("openssl");
    command.args(["genrsa", "-out", "sa.key", "2048"]).current_dir(dir).stderr(Stdio::null());
    assert!(command.status().expect("openssl starts").success(), "openssl made no key");
}

fn kubeconfig_yaml(port: u16) -> String {
    format!(
        "apiVersion: v1
kind: Config
clusters: [{{name: kubernetes, cluster: {{server: 'https://127.0.0.1:{port}', insecure-skip-tls-verify: true}}}}]
users: [{{name: admin, user: {{token: {TOKEN}}}}}]
contexts: [{{name: kubernetes, context: {{cluster: kubernetes, user: admin}}}}]
current-context: kubernetes
"
    )
}
