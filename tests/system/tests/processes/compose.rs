//! The commands for Compose files, on a simulated node: no image is needed to see which objects and pods change.

use super::TIMEOUT;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use steersman_tests::process;
use steersman_tests::steer::binary;
use steersman_tests::wait::until;

const SHOP: &str = "name: shop
services:
  web:
    image: web:1
    environment: {GREETING: '${GREETING:-hello}'}
    mem_limit: 64m
    networks: [front, back]
    x-steersman: {host: shop.localhost, port: 8000}
  db:
    image: db:1
    hostname: db
    volumes: ['data:/data']
    secrets: [db_password]
    networks: [back]
  migrate:
    image: web:1
    deploy: {mode: replicated-job}
    networks: [back]
  debug:
    image: tools:1
    profiles: [debug]
    networks: [back]
networks: {front: {}, back: {internal: true}}
volumes: {data: {}}
secrets: {db_password: {file: password.txt}}
";

const SIMULATED: &str = "--listen 127.0.0.1:0 --nodes 0 --simulated-nodes 1 --default-runtime simulated";

/// A user in a folder with a Compose file. Whatever still runs in that user's home at the end is killed.
struct User(tempfile::TempDir);

impl User {
    fn new(compose: &str) -> Self {
        let user = User(tempfile::tempdir().expect("a folder"));
        std::fs::create_dir(user.folder()).expect("created");
        user.write("compose.yaml", compose);
        user.write("password.txt", "secret");
        user
    }

    fn home(&self) -> &Path {
        self.0.path()
    }

    fn folder(&self) -> PathBuf {
        self.home().join("my shop")
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.folder().join(name), text).expect("written");
    }

    fn run(&self, line: &str) -> Output {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).current_dir(self.folder()).stdin(Stdio::null());
        command.env_clear().env("HOME", self.home()).env("PATH", std::env::var_os("PATH").expect("set"));
        command.output().expect("steer starts")
    }

    /// Returns the standard output, and then the standard error, of a command that has to succeed.
    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let output = self.run(line);
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "steer {line}: {text}");
        text
    }

    /// Returns the lines of an apply for the objects that it has changed.
    #[track_caller]
    fn changes(&self, line: &str) -> Vec<String> {
        let is_change = |line: &&str| [" created", " configured", " deleted"].iter().any(|end| line.ends_with(end));
        self.ok(line).lines().filter(is_change).map(str::to_owned).collect()
    }

    #[track_caller]
    fn up(&self, flags: &str) -> String {
        self.ok(&format!("up {flags} {SIMULATED}"))
    }

    /// Returns the output of a start that leaves the cluster running, but fails to apply something.
    #[track_caller]
    fn incomplete_up(&self, flags: &str) -> String {
        let output = self.run(&format!("up {flags} {SIMULATED}"));
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.code() == Some(1) && text.contains("not everything was applied"), "{text}");
        text
    }
}

impl Drop for User {
    fn drop(&mut self) {
        process::kill_all_using(self.home());
    }
}

#[test]
fn a_second_apply_changes_only_what_changed_and_keeps_volumes() {
    let user = User::new(SHOP);
    user.up("--detach --no-compose");
    assert!(user.ok("apply -f . --dry-run").contains("`steer why -n shop` lists any VOLUME"));
    let created = user.changes("apply -f . --profile debug");
    for object in ["namespace/shop", "statefulset.apps/db", "deployment.apps/debug", "ingress.networking.k8s.io/web"] {
        assert!(created.contains(&format!("{object} created")), "{object}: {created:?}");
    }
    assert_eq!(user.changes("apply -f compose.yaml"), [""; 0], "an inactive service stays");

    user.write("converted.txt", &String::from_utf8(user.run("convert").stdout).expect("UTF-8"));
    let specs = || {
        ["statefulset db", "job migrate", "deployment web"].map(|workload| {
            let printed = user.run(&format!("get {workload} -n shop -o json")).stdout;
            let mut spec = serde_json::from_slice::<serde_json::Value>(&printed).expect("JSON")["spec"].take();
            // Only an apply salts the checksum of a secret, and notices that these nodes cannot read images.
            let annotations = spec["template"]["metadata"]["annotations"].as_object_mut().expect("annotations");
            annotations.remove("steersman.io/checksum");
            annotations.remove("steersman.io/requires-volumes");
            spec
        })
    };
    let before = specs();
    let with_notes = ["secret/db-password", "statefulset.apps/db", "job.batch/migrate", "deployment.apps/web"]
        .map(|it| format!("{it} configured"));
    assert_eq!(user.changes("apply -f converted.txt"), with_notes, "only an apply notes its files on the workloads");
    assert_eq!(specs(), before);
    assert_eq!(user.changes("apply -f ."), with_notes);

    user.write(".env", "GREETING=hi\r\n");
    let changes = user.changes("apply -f .");
    assert!(changes[0].starts_with("secret/web.variables.") && changes[0].ends_with(" created"), "{changes:?}");
    assert_eq!(changes[1..], ["deployment.apps/web configured"]);

    user.write("compose.yaml", &SHOP.replace("web:1", "web:2"));
    let replaced = ["job.batch/migrate deleted", "job.batch/migrate created", "deployment.apps/web configured"];
    assert_eq!(user.changes("apply -f ."), replaced);

    let pods = || user.ok("get pods -n shop");
    until(TIMEOUT, "the database has a pod", || pods().contains("db-0"), pods);
    user.write("compose.yaml", &SHOP.replace("web:1", "web:2").replace("  db:\n", "  store:\n"));
    let renamed = user.changes("apply -f .");
    assert_eq!(renamed[0], "statefulset.apps/db deleted", "before its successor gets the volume");
    assert!(renamed.contains(&"statefulset.apps/store created".to_owned()), "{renamed:?}");
    assert!(renamed.contains(&"service/db deleted".to_owned()) && !pods().contains("db-0"), "{renamed:?}");

    user.write("compose.yaml", "name: shop\nservices:\n  web: {image: 'web:2'}\n");
    let output = user.ok("apply -f .");
    assert!(
        output.contains("secret/db-password deleted") && output.contains("deployment.apps/debug deleted"),
        "{output}"
    );
    assert!(output.contains("no service uses the volume data any longer. Its files are kept"), "{output}");
    user.ok("delete -f .");
    let left = user.ok("get deployments,statefulsets,jobs,services,networkpolicies,ingresses,pvc -n shop -o name");
    assert_eq!(left, "persistentvolumeclaim/data\n");
    user.ok("down");
}

#[test]
fn up_applies_the_compose_file_of_its_folder_and_a_restart_does_not() {
    let user = User::new("services:\n  db: {image: 'postgres:15'}\n");
    let output = user.up("--detach --wait");
    assert!(output.contains("statefulset.apps/db created") && output.contains("steer get pods -n my"), "{output}");

    user.write("compose.yaml", "services:\n  cache: {image: 'redis:7'}\n");
    let output = user.ok("restart");
    assert!(!output.contains("Compose") && output.contains("next: steer apply -f FILE"), "{output}");
    user.ok("down");
}

#[test]
fn a_file_that_cannot_run_starts_nothing_and_names_every_line() {
    let user = User::new(
        "services:
  proxy:
    image: traefik
    volumes: ['/var/run/docker.sock:/var/run/docker.sock']
    platform: windows/amd64
",
    );
    for line in ["up -f . --listen 127.0.0.1:0", "up --strict --listen 127.0.0.1:0", "apply -f .", "convert"] {
        let output = user.run(line);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && output.stdout.is_empty(), "{line}: {stderr}");
        assert!(stderr.contains("error: compose.yaml:4: ") && stderr.contains("error: compose.yaml:5: "), "{stderr}");
    }
    assert!(!user.home().join(".local/state/steersman").exists());
}

const SETTINGS: &str = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n";

/// A definition, and an object of its kind.
const WIDGET: &str = "apiVersion: example.com/v1
kind: Widget
metadata: {name: first}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  names: {kind: Widget, plural: widgets}
  scope: Namespaced
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
";

#[test]
fn a_directory_is_its_project_and_its_manifests() {
    let user = User::new("name: shop\nservices:\n  web: {image: 'web:1'}\n");
    user.write("settings.yaml", SETTINGS);
    user.write("widget.yaml", WIDGET);
    user.write("kind.yaml", "apiVersion: kind.x-k8s.io/v1alpha4\nkind: Cluster\n");
    let output = user.up("--detach --wait -f .");
    for line in ["deployment.apps/web created", "configmap/settings created", "widget.example.com/first created"] {
        assert!(output.contains(line), "{line}: {output}");
    }
    assert!(output.contains("Warning: skipping ./kind.yaml: "), "{output}");

    user.write("refused.yaml", "apiVersion: v1\nkind: [\n");
    for line in ["apply -f .", "delete -f ."] {
        assert_eq!(user.run(line).status.code(), Some(1), "{line} with a malformed manifest");
    }
    user.ok("get deployment web -n shop");
    user.write("refused.yaml", &SETTINGS.replace("settings", "No_Name"));
    assert_eq!(user.run("apply -f .").status.code(), Some(1), "the cluster refuses an object");
    user.write("refused.yaml", &SETTINGS.replace("settings", "never-applied"));
    let claim = "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: uploads}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n";
    user.write("claim.yaml", claim);
    user.ok("apply -f claim.yaml");

    let deleted = user.changes("delete -f .");
    for object in ["web", "settings", "first"] {
        assert!(deleted.iter().any(|line| line.contains(object)), "{object}: {deleted:?}");
    }
    user.ok("get pvc uploads");
    user.ok("get crd widgets.example.com");
    user.ok("down");
}

#[test]
fn an_invalid_compose_file_that_no_argument_names_fails_the_command_but_not_the_cluster() {
    let user = User::new("services:\n  app: {image: 'app:${TAG:?}'}\n");
    user.write("settings.yaml", SETTINGS);
    let output = user.incomplete_up("--detach");
    assert!(output.contains("TAG") && output.contains("the cluster starts without the Compose file"), "{output}");
    assert!(output.contains("skipping ./settings.yaml"), "{output}");
    user.ok("down");

    let output = user.incomplete_up("--detach -f .");
    assert!(output.contains("the cluster starts without the Compose file"), "{output}");
    user.ok("get configmap settings");
    user.ok("down");
}

#[test]
fn a_start_leaves_a_released_project_alone() {
    let file = |image: &str| format!("name: shop\nservices: {{web: {{image: '{image}', stop_grace_period: 0s}}}}\n");
    let user = User::new(&file("web:released"));
    user.up("--detach --no-compose");
    user.ok("deploy --observe 0");
    user.write("compose.yaml", &file("web:local"));
    let assert_released = || {
        let web = user.ok("get deployment web -n shop -o yaml");
        assert!(web.contains("web:released") && !web.contains("web:local"), "{web}");
    };

    // The first round finds the cluster running, and the second starts it.
    for restarts in [false, true] {
        for (line, code) in [("up --detach", 0), ("up --detach -f compose.yaml", 1)] {
            if restarts {
                user.ok("down");
            }
            let output = user.run(line);
            let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            assert!(output.status.code() == Some(code) && text.contains("runs release shop-1"), "{line}: {text}");
            assert_released();
        }
    }
    user.ok("apply -f compose.yaml --allow-released");
    assert!(user.ok("get deployment web -n shop -o yaml").contains("web:local"));
    user.ok("down");
}

#[test]
fn a_start_in_the_background_shows_what_the_cluster_refuses() {
    let user = User::new("name: shop\nservices:\n  web: {image: 'web:1'}\n");
    user.write("refused.yaml", &SETTINGS.replace("settings", "No_Name"));
    let output = user.incomplete_up("--detach -f .");
    assert!(output.contains("deployment.apps/web created") && output.contains("No_Name"), "{output}");
    user.ok("down");

    let strict = user.run("up --detach --strict -f .");
    let output = String::from_utf8_lossy(&[strict.stdout, strict.stderr].concat()).into_owned();
    assert!(strict.status.code() == Some(1) && output.contains("No_Name"), "{output}");
}

#[test]
fn schedules_are_suspended_while_their_service_is_stopped() {
    let service =
        "{image: 'web:1', stop_grace_period: 0s, x-steersman: {schedules: {tidy: {cron: '0 3 1 1 *', command: tidy}}}}";
    let user = User::new(&format!("name: shop\nservices: {{db: {service}, web: {service}}}\n"));
    user.up("--detach --no-compose");
    let suspended_after = |line: &str| {
        user.ok(line);
        let table = user.ok("get cronjobs -n shop");
        let rows = table.lines().filter(|row| row.contains(" True "));
        Vec::from_iter(rows.filter_map(|row| row.split('-').next())).join(" ")
    };
    assert_eq!(suspended_after("compose create"), "db web");
    assert_eq!(suspended_after("compose start"), "");
    for start in ["compose start web", "compose restart web", "compose up -d web", "apply -f ."] {
        assert_eq!(suspended_after("compose stop web"), "web");
        assert_eq!(suspended_after(start), "", "{start}");
    }
    assert_eq!(suspended_after("compose kill"), "db web");
    assert_eq!(suspended_after("compose up -d db"), "web");
    assert_eq!(suspended_after("deploy --observe 0"), "");
    user.ok("down");
}

#[test]
fn a_second_file_and_a_second_project_take_nothing_from_the_first() {
    let volume = "volumes: {data: {name: certs}}\n";
    let user = User::new(&format!("name: my_app\nservices: {{db: {{image: 'db:1', volumes: ['data:/d']}}}}\n{volume}"));
    user.up("--detach");
    assert!(user.up("--detach").contains("statefulset.apps/db unchanged"), "the cluster that runs takes the project");

    user.write("other.yml", "name: my_app\nservices: {web: {image: 'web:1'}}\n");
    assert_eq!(
        user.changes("apply -f other.yml"),
        ["service/web", "networkpolicy.networking.k8s.io/service-web", "deployment.apps/web"]
            .map(|it| format!("{it} created"))
    );

    let services = "services: {cache: {image: 'cache:1', volumes: ['data:/d']}}\n";
    user.write("other.yml", &format!("name: my-app\n{services}{volume}"));
    let refused = user.run("apply -f other.yml");
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && message.contains("the project my_app"), "{message}");

    user.write("other.yml", &format!("name: blog\n{services}{volume}"));
    let claims = || user.ok("get pvc -n my-app");
    until(TIMEOUT, "the claim has a volume", || claims().contains("Bound"), claims);
    let refused = user.run("apply -f other.yml");
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && message.contains("in use by db in the project my_app"), "{message}");
    assert!(
        user.ok("apply -f other.yml -n default")
            .contains("the volume certs is separate from the volume of the same name in the namespace my-app")
    );
    user.ok("down");
}
