//! A cluster whose three servers and whose agents are of two releases.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use steersman_tests::agent::{Agent, token};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary, free_port};
use steersman_tests::wait::eventually;

/// Timeout far above the usual duration of any step.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The release of `steer` that a process runs.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Release {
    /// The one that `STEERSMAN_RELEASED` names.
    Old,
    /// That of this tree.
    New,
}

impl Release {
    pub(crate) fn binary(self) -> PathBuf {
        match self {
            Release::Old => std::env::var_os("STEERSMAN_RELEASED").expect("run `cargo xtask released`").into(),
            Release::New => binary().to_path_buf(),
        }
    }
}

/// Three servers of one group, named `server-0` to `server-2`, and nodes that joined.
pub(crate) struct Cluster {
    agents: BTreeMap<String, Agent>,
    /// `None` while one is replaced.
    servers: [Option<SteerUp>; 3],
}

impl Cluster {
    /// Starts a server and has two others join it.
    pub(crate) fn start(releases: [Release; 3]) -> Self {
        let first = server(releases[0], 0, Options::default());
        let join = |number: usize| {
            let join_token = steer(Release::New, &first, &["cluster", "add", "--token-only"]).expect("a token");
            server(releases[number], number, Options::with(&["--join", first.url(), "--token", join_token.trim()]))
        };
        let second = join(1);
        let third = join(2);
        let cluster = Self { agents: BTreeMap::new(), servers: [Some(first), Some(second), Some(third)] };
        cluster.wait_for_voters();
        cluster
    }

    pub(crate) fn servers(&self) -> impl Iterator<Item = &SteerUp> {
        self.servers.iter().flatten()
    }

    pub(crate) fn server(&self, number: usize) -> &SteerUp {
        self.servers[number].as_ref().expect("it runs")
    }

    fn urls(&self) -> String {
        self.servers().map(SteerUp::url).collect::<Vec<_>>().join(",")
    }

    /// Waits until the cluster tolerates the loss of any server.
    fn wait_for_voters(&self) {
        for server in self.servers() {
            let kubectl = server.kubectl();
            eventually(TIMEOUT, "two voters follow a leader", || {
                let seen = kubectl.run(&["get", "--raw", "/apis/steersman.io/v1/servers"]);
                let complete =
                    seen.stdout.matches("\"role\":\"voter\"").count() == 2 && seen.stdout.contains("\"leader\"");
                if complete { Ok(()) } else { Err(seen.to_string()) }
            });
        }
    }

    pub(crate) fn add_node(&mut self, name: &str, release: Release) {
        let agent = Agent::start_binary(&release.binary(), &self.urls(), &token(self.server(0)), name);
        self.agents.insert(name.to_owned(), agent);
        self.wait_for_node(name);
    }

    /// Returns the data directory of a node's agent.
    pub(crate) fn node_data(&self, name: &str) -> &Path {
        self.agents[name].data()
    }

    fn wait_for_node(&self, name: &str) {
        let path = "{.status.conditions[?(@.type==\"Ready\")].status}";
        self.server(0).kubectl().wait_for(TIMEOUT, &format!("node/{name}"), path, "True");
    }

    /// Transfers the leadership to a server.
    pub(crate) fn transfer_leadership(&self, number: usize) {
        let name = format!("server-{number}");
        eventually(TIMEOUT, &format!("{name} leads"), || {
            steer(Release::New, self.server(0), &["cluster", "transfer-leader", &name])
        });
    }

    /// Stops a server and starts one of this release on its data.
    pub(crate) fn replace_server(&mut self, number: usize, release: Release) {
        let mut old = self.servers[number].take().expect("it runs");
        let data = Some(old.data());
        let listen = Some(old.url().trim_start_matches("https://").to_owned());
        let status = old.stop(Signal::TERM);
        assert!(status.success(), "{status}: {}", old.output());
        self.servers[number] = Some(server(release, number, Options { data, listen, ..Options::default() }));
        self.wait_for_voters();
    }

    /// Replaces the agent of a node, whose pods run on.
    pub(crate) fn replace_agent(&mut self, node: &str, release: Release) {
        let agent = self.agents.remove(node).expect("the node joined");
        self.agents.insert(node.to_owned(), agent.replace_binary(&release.binary(), &self.urls()));
        self.wait_for_node(node);
    }

    /// Checks writes, reads and tokens through every server, and pod logs with clients of both releases.
    pub(crate) fn check(&self, label: &str) {
        let clients: Vec<Kubectl> = self.servers().map(SteerUp::kubectl).collect();
        for (number, writer) in clients.iter().enumerate() {
            let map = format!("{label}-by-{number}");
            writer.ok(&["create", "configmap", &map, "--from-literal", "from=here"]);
            for reader in &clients {
                reader.wait_for(TIMEOUT, &format!("configmap/{map}"), "{.data.from}", "here");
            }
        }
        check_tokens(&clients);
        for (node, writer) in self.agents.keys().zip(clients.iter().cycle()) {
            let pod = format!("{label}-on-{node}");
            start_pod(writer, &pod, node);
            for server in self.servers() {
                for release in [Release::Old, Release::New] {
                    let wanted = format!("pod {pod}\n");
                    eventually(TIMEOUT, &format!("{release:?} steer reads the log of {pod}"), || {
                        let read = steer(release, server, &["logs", &pod])?;
                        if read == wanted { Ok(()) } else { Err(read) }
                    });
                }
            }
            writer.ok(&["delete", "pod", &pod, "--wait=false"]);
            for reader in &clients {
                let gone = || reader.run(&["get", "pod", &pod, "--ignore-not-found"]);
                eventually(TIMEOUT, "the pod is gone", || {
                    let seen = gone();
                    if seen.status == Some(0) && seen.stdout.is_empty() { Ok(()) } else { Err(seen.to_string()) }
                });
            }
        }
    }
}

/// Checks that each server accepts the tokens of all.
fn check_tokens(clients: &[Kubectl]) {
    let post = |client: &Kubectl, path: &str, kind: &str, spec: Value| {
        let body = json!({"apiVersion": "authentication.k8s.io/v1", "kind": kind, "spec": spec});
        let output = client.run_with(&["create", "--raw", path, "--filename", "-"], &body.to_string(), &[]);
        serde_json::from_str::<Value>(&output.stdout).map_err(|_| output.to_string())
    };
    for (issuer, reader) in clients.iter().flat_map(|issuer| clients.iter().map(move |reader| (issuer, reader))) {
        eventually(TIMEOUT, "a token of one server is valid at another", || {
            let path = "/api/v1/namespaces/default/serviceaccounts/default/token";
            let token = json!({"token": post(issuer, path, "TokenRequest", json!({}))?["status"]["token"]});
            let review = post(reader, "/apis/authentication.k8s.io/v1/tokenreviews", "TokenReview", token)?;
            if review["status"]["authenticated"] == true { Ok(()) } else { Err(review["status"].to_string()) }
        });
    }
}

fn server(release: Release, number: usize, options: Options) -> SteerUp {
    let name = format!("server-{number}");
    let base_args = ["--nodes", "0", "--server-name", &name, "--default-runtime", "process"].map(str::to_owned);
    let listen = Some(options.listen.unwrap_or_else(|| format!("127.0.0.1:{}", free_port())));
    let args = base_args.into_iter().chain(options.args).collect();
    SteerUp::start_binary(&release.binary(), Options { args, listen, ..options })
}

/// Returns the output or the error of a client command of a release.
pub(crate) fn steer(release: Release, server: &SteerUp, args: &[&str]) -> Result<String, String> {
    let run = |binary: &Path| Command::new(binary).args(args).arg("--kubeconfig").arg(server.kubeconfig()).output();
    let output = run(&release.binary()).expect("steer starts");
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

fn start_pod(kubectl: &Kubectl, name: &str, node: &str) {
    let script = format!("echo pod {name}; exec sleep 1000");
    let container = json!({"name": "main", "command": ["sh", "-c", script]});
    let spec = json!({"nodeName": node, "terminationGracePeriodSeconds": 1, "containers": [container]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
    kubectl.ok_with(&["apply", "--filename", "-"], &pod.to_string());
}
