//! Plays each procedure of "When something is lost" as it is printed, on two hosts and with PostgreSQL under writes.

use crate::backups::Repository;
use crate::{TIMEOUT, catalog, has, shell, try_shell};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::Arc;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::Hosts;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::tree::root;
use steersman_tests::wait::{eventually, until};
use tempfile::{NamedTempFile, TempDir};

const DATA: &str = "/var/lib/postgresql/data";
const RESTORE_AND_START: &str = "steer up ";

/// Returns a block of commands in a section of the guide.
fn printed(heading: &str, number: usize) -> String {
    let guide = std::fs::read_to_string(root().join("docs/guides/when-something-is-lost.md")).unwrap();
    let section = guide.split("\n## ").find(|section| section.lines().next() == Some(heading)).unwrap();
    section.split("```sh\n").nth(number + 1).unwrap().split("```").next().unwrap().to_owned()
}

/// The server `a` on the first host, and the agent `b` on the second.
struct Site<'a> {
    hosts: &'a Hosts,
    repository: Repository,
    image: NamedTempFile,
    server: Option<SteerUp>,
    agent: Option<Agent>,
}

impl Site<'_> {
    fn up(&self) -> &SteerUp {
        self.server.as_ref().unwrap()
    }

    fn kubectl(&self) -> Kubectl {
        self.up().kubectl().in_namespace("shop")
    }

    fn run(&self, script: &str) -> String {
        self.repository.shell(self.up(), script)
    }

    fn start_server(&mut self, args: &[&str], data: Option<Arc<TempDir>>) {
        let listen = Some(SocketAddr::new(self.hosts.address(0), 6443).to_string());
        let args = [&["--dashboard", "off", "--node-name", "a"], args].concat();
        self.server = Some(self.repository.start(Options { listen, data, ..Options::with(&args) }));
    }

    fn load_image(&self) {
        self.run(&format!("steer image load {}", self.image.path().display()));
    }

    fn join_agent(&mut self, token: &str) {
        self.agent = Some(self.hosts.on(1, || Agent::start(self.up(), token, "b")));
        self.up().kubectl().wait_for(TIMEOUT, "node/b", r#"{.status.conditions[?(@.type=="Ready")].status}"#, "True");
    }

    fn replace_server(&mut self) {
        self.server.take().unwrap().stop(Signal::KILL);
        let command = printed("The server", 0);
        self.start_server(
            &command.strip_prefix(RESTORE_AND_START).unwrap().split_whitespace().collect::<Vec<_>>(),
            None,
        );
    }

    /// Waits until the database commits, and returns the number of its rows. None of them may be missing.
    fn commits(&self) -> u64 {
        let k = self.kubectl();
        let query = "psql -U postgres -At -c 'select count(*), max(id) from t'";
        let mut first = None;
        eventually(TIMEOUT * 2, "the database commits", || {
            let output = try_shell(&k, "db-0", query);
            let (count, highest) = output.stdout.trim().split_once('|').ok_or_else(|| output.to_string())?;
            let count: u64 = count.parse().unwrap();
            assert!(count == 0 || highest == count.to_string(), "{output}");
            if count > *first.get_or_insert(count) { Ok(count) } else { Err(format!("{count} rows")) }
        })
    }

    /// Commits a row that only this moment has, after which the others go on.
    fn mark(&self, name: &str) {
        self.commits();
        shell(&self.kubectl(), "db-0", &format!("psql -U postgres -c \"insert into marks values ('{name}')\""));
    }

    /// Waits until the database runs on a node with these marks, and commits again.
    #[track_caller]
    fn expect(&self, node: &str, marks: &str) {
        let k = self.kubectl();
        let query = "psql -U postgres -At -c \"select string_agg(name, ' ') from marks\"";
        let found = || try_shell(&k, "db-0", query).stdout.trim().to_owned();
        let state = || format!("{:?}\n{}", found(), self.run("steer why -n shop || true"));
        until(TIMEOUT * 2, &format!("the database has {marks}"), || found() == marks, state);
        self.commits();
        assert_eq!(k.ok(&["get", "pod", "db-0", "--output=jsonpath={.spec.nodeName}"]), node);
    }

    fn deploy(&self) {
        let insert = "psql -h 127.0.0.1 -U postgres -q -c 'create table if not exists marks (name text)' \
            -c 'create table if not exists t (id int)' -c 'insert into t select count(*) + 1 from t'";
        let database = json!({"name": "postgres", "image": "postgres:15", "imagePullPolicy": "Never",
            "env": [{"name": "POSTGRES_PASSWORD", "value": "example"}],
            "volumeMounts": [{"name": "data", "mountPath": DATA}]});
        let writer = json!({"name": "writer", "image": "postgres:15", "imagePullPolicy": "Never",
            "command": ["sh", "-c", format!("while sleep 0.3; do {insert}; done")]});
        let pod = json!({"terminationGracePeriodSeconds": 1, "containers": [database, writer]});
        let claim = json!({"metadata": {"name": "data", "annotations": {"steersman.io/max-pause": "60s"}},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
        let labels = json!({"app": "db"});
        let spec = json!({"selector": {"matchLabels": labels}, "volumeClaimTemplates": [claim],
            "template": {"metadata": {"labels": labels}, "spec": pod}});
        self.run("kubectl create namespace shop; kubectl cordon a");
        let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": spec});
        crate::apply(&self.kubectl(), &[set]);
        self.mark("saved");
        shell(&self.kubectl(), "db-0", &format!("echo kept > {DATA}/note"));
        has(&self.run("kubectl uncordon a; steer backup repository save"), "1 of 1 volumes saved");
    }

    fn lose_a_file(&self) {
        self.mark("discarded");
        shell(&self.kubectl(), "db-0", &format!("rm {DATA}/note"));
        let output = self.run(&printed("A file", 0));
        let note = std::fs::read_to_string(format!("{}/note", output.lines().last().unwrap()));
        assert_eq!(note.unwrap(), "kept\n");
        self.run("kubectl delete pvc earlier -n shop");
        self.expect("b", "saved discarded");
        has(&self.run(&printed("A file", 1)), "nothing has changed, since this was a dry run");
        self.expect("b", "saved");
        let why = || self.run("steer why node/b || true");
        until(TIMEOUT, "the former files are a finding", || why().contains(".before-restore-1"), why);
    }

    fn lose_the_namespace(&self) {
        self.run("kubectl delete namespace shop");
        self.run(&printed("A claim or a namespace", 0));
        self.expect("b", "saved");
    }

    fn lose_the_server(&mut self) {
        self.run("steer backup repository save");
        self.mark("unsaved");
        let before = self.commits();
        self.replace_server();
        let skipped = ["get", "events", "--field-selector=reason=RestoreSkipped"];
        self.kubectl().wait_for_output(TIMEOUT, &skipped, &["node b has its files"]);
        self.expect("b", "saved unsaved");
        assert!(self.commits() > before);
    }

    fn lose_everything(&mut self) {
        self.agent = None;
        self.replace_server();
        self.load_image();
        let output = self.run(&printed("Everything", 0));
        self.join_agent(output.lines().last().unwrap().split_whitespace().last().unwrap());
        self.expect("b", "saved");
    }

    fn lose_a_node(&mut self) {
        self.mark("replicated");
        self.run("kubectl annotate pvc data-db-0 -n shop steersman.io/standby=1h");
        let has_standby = r#"{.status.conditions[?(@.type=="Standby")].status}"#;
        self.kubectl().wait_for(TIMEOUT, "pvc/data-db-0", has_standby, "True");
        self.agent = None;
        self.run(&printed("A node", 0));
        self.expect("a", "saved replicated");

        self.join_agent(&steersman_tests::agent::token(self.up()));
        self.run("kubectl annotate pvc data-db-0 -n shop steersman.io/standby-");
        self.run("steer volume move data-db-0 -n shop --to b");
        self.expect("b", "saved replicated");
        self.run("steer backup repository save");
        self.mark("lost");
        self.agent = None;
        self.run(&printed("A node", 1));
        self.expect("a", "saved replicated");
    }

    fn lose_two_of_three_servers(&mut self) {
        let join = |port: u16| {
            let token = self.run("steer cluster add --token-only 2>/dev/null");
            let args = ["--nodes", "0", "--dashboard", "off", "--join", self.up().url(), "--token", token.trim()];
            let listen = Some(SocketAddr::new(self.hosts.address(1), port).to_string());
            self.hosts.on(1, || SteerUp::start_with(Options { listen, ..Options::with(&args) }))
        };
        let mut others = [join(6444), join(6445)];
        let status = || self.run("steer cluster status");
        until(TIMEOUT, "all vote", || status().contains("voters: 3"), status);
        self.mark("late");
        self.run("kubectl create configmap last");
        let mut survivor = self.server.take().unwrap();
        for server in [&mut survivor].into_iter().chain(&mut others) {
            server.stop(Signal::KILL);
        }
        has(&self.repository.shell(&survivor, &printed("Two of three servers", 0)), "it will continue without");
        self.start_server(&[], Some(survivor.data()));
        self.run("kubectl get configmap last");
        self.expect("a", "saved replicated late");
    }
}

#[test]
#[ignore = "needs root"]
fn each_procedure_of_the_guide_brings_postgres_back() {
    let hosts = Hosts::new("lost");
    let image = NamedTempFile::new().unwrap();
    std::fs::write(&image, catalog::postgres().docker_archive(&["postgres:15"])).unwrap();
    hosts.on(0, || {
        let mut site = Site { hosts: &hosts, repository: Repository::new(), image, server: None, agent: None };
        site.start_server(&[], None);
        site.load_image();
        site.join_agent(&steersman_tests::agent::token(site.up()));
        site.deploy();
        site.lose_a_file();
        site.lose_the_namespace();
        site.lose_the_server();
        site.lose_everything();
        site.lose_a_node();
        site.lose_two_of_three_servers();
    });
}

/// Only the namespace has this image, as after a deploy from a laptop.
const RELEASED_SHOP: &str = r#"
name: shop
x-app: &app {image: "shop-app:1", volumes: ["data:/data"], stop_grace_period: 0s}
services:
  migrate: {<<: *app, command: "sh -c 'echo run >> /data/migrations'"}
  web:
    <<: *app
    command: sleep 600
    environment: {VERSION: "${VERSION}"}
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: }
"#;

#[test]
#[ignore = "needs root"]
fn the_guide_brings_a_deployed_project_back_with_its_releases_and_images() {
    let repository = Repository::new();
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("compose.yaml"), RELEASED_SHOP).unwrap();
    std::fs::write(folder.path().join("app.tar"), catalog::busybox().docker_archive(&["shop-app:1"])).unwrap();
    let run = |up: &SteerUp, script: &str| repository.shell(up, &format!("cd {}\n{script}", folder.path().display()));
    let expect = |up: &SteerUp, namespace: &str, version: &str| {
        let k = up.kubectl().in_namespace(namespace);
        let found = || try_shell(&k, "web-0", "echo $VERSION; cat /data/migrations").stdout;
        let state = || format!("{:?}\n{}", found(), run(up, "steer why || true"));
        until(TIMEOUT * 2, "the version runs, and was migrated once", || found() == format!("{version}\nrun\n"), state);
    };

    let mut up = repository.start(crate::options(&["--node-name", "a"]));
    run(
        &up,
        "steer image load -n shop app.tar; VERSION=1 steer deploy --observe 0; VERSION=2 steer deploy --observe 0",
    );
    let saved = run(&up, "steer backup repository save");
    assert!(!saved.contains("not included"), "{saved}");
    run(&up, "steer backup restore -n shop --as shop-copy");
    expect(&up, "shop-copy", "2");
    run(&up, "kubectl delete namespace shop shop-copy");

    run(&up, &printed("A claim or a namespace", 0));
    expect(&up, "shop", "2");
    has(&run(&up, "VERSION=3 steer deploy --observe 0"), "release shop-3 succeeded");
    expect(&up, "shop", "3");
    has(&run(&up, "steer releases"), "shop      1        Succeeded   steersman-admin");

    run(&up, "steer backup repository save");
    up.stop(Signal::TERM);
    let command = printed("The server", 0);
    let args: Vec<&str> = command.strip_prefix(RESTORE_AND_START).unwrap().split_whitespace().collect();
    let up = repository.start(crate::options(&args));
    expect(&up, "shop", "3");
    run(&up, "steer rollback 1");
    expect(&up, "shop", "1");
}
