//! The built-in builder, with a stand-in for BuildKit's official image.

use crate::catalog::{buildkit, busybox, packaged, programs, registry};
use crate::compose::project::Project;
use crate::{TIMEOUT, has, options, pod, rootless};
use serde_json::json;
use std::process::Command;
use std::sync::Once;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::SteerUp;
use steersman_tests::wait::eventually;

const COMPOSE_FILE: &str = "
name: shop
services:
  web:
    build: {context: app, args: {GREETING: hello}, secrets: [token], additional_contexts: {assets: assets}}
    stop_grace_period: 0s
secrets:
  token: {file: token}
";
const DOCKERFILE: &str = r#"FROM busybox:1 AS build
ARG GREETING
COPY . /src
RUN --mount=type=cache,target=/cache --mount=type=secret,id=token \
    echo build >> /cache/log && echo $GREETING $(cat /src/page /run/secrets/token) $(wc -l < /cache/log) > /result
FROM busybox:1
COPY --from=build --chown=70:70 /result /
COPY --from=assets logo /
CMD ["sleep", "600"]
"#;

fn publish_builder() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| _ = registry().push("library/buildkit:1", &buildkit()));
}

fn shop(up: &SteerUp) -> Project {
    let project = Project::new(up, COMPOSE_FILE);
    let files = [("app/Dockerfile", DOCKERFILE), ("app/page", "tea"), ("assets/logo", "logo"), ("token", "+secret")];
    files.into_iter().for_each(|(name, text)| project.write(name, text));
    project.write("app/large", &"x".repeat(3_000_000));
    project
}

/// Returns the progress messages of a command that succeeds.
#[track_caller]
fn progress(project: &Project, line: &str) -> String {
    let output = project.run(line, &[], "");
    let messages = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{line}: {messages}");
    messages
}

fn check_only_changes_are_sent(project: &Project) {
    has(&progress(project, "compose up -d"), " MB");
    project.wait_in("web", "cat /result /logo; stat -c %u /result; ls /run/secrets", "hello tea+secret 1\nlogo70");
    has(&progress(project, "compose build"), "image shop-web unchanged");
    project.write("app/page", "coffee");
    let messages = progress(project, "compose up -d --build");
    assert!(!messages.contains(" MB"), "{messages}");
    project.wait_in("web", "cat /result", "hello coffee+secret 2");
}

fn check_a_failed_build_changes_nothing(project: &Project) {
    project.write("app/Dockerfile", "FROM busybox:1\nRUN echo out of $((6 * 7)) teas && exit 3\n");
    let error = project.error("compose up -d --build");
    has(&error, "out of 42 teas");
    has(&error, "exit code: 3");
    project.write("app/Dockerfile", "FROM missing:1\n");
    has(&project.error("compose build"), "cannot pull docker.io/library/missing:1");
    project.wait_in("web", "cat /result", "hello coffee+secret 2");
}

fn check_docker_build_with_a_loaded_base_and_ssh(up: &SteerUp, project: &Project) {
    let base = busybox().with(programs(&["usr/bin/ssh-add"]));
    std::fs::write(project.path().join("base.tar"), base.docker_archive(&["base:1"])).unwrap();
    project.ok(&format!("image load --data-dir {} base.tar", up.data().path().display()));
    for name in ["ssh-add", "ssh-agent"] {
        std::os::unix::fs::symlink(packaged(&format!("usr/bin/{name}")), project.path().join(name)).unwrap();
    }
    let mut keygen = Command::new(packaged("usr/bin/ssh-keygen"));
    keygen.args(["-q", "-t", "ed25519", "-N", "", "-C", "deploy-key", "-f", "key"]).current_dir(project.path());
    assert!(keygen.status().unwrap().success());
    project.write("tool/Dockerfile", "FROM base:1\nRUN --mount=type=ssh ssh-add -l > /keys\n");
    project.ok("docker build -t tool:1 --ssh default=key tool");
    has(&project.ok("docker run --rm tool:1 cat /keys"), "deploy-key");
}

fn wait_until_idle(k: &Kubectl) {
    eventually(TIMEOUT, "the builder has stopped", || {
        let phases =
            k.run(&["get", "pods", "-n", "steersman-builds", "-o", "jsonpath={.items[*].status.phase}"]).stdout;
        if phases == "Succeeded" { Ok(()) } else { Err(phases) }
    });
}

#[test]
#[ignore = "needs root"]
fn a_project_is_built_without_an_installed_builder() {
    publish_builder();
    let up = SteerUp::start_with(options(&["--builder-image=buildkit:1", "--builder-idle-timeout=3"]));
    let project = shop(&up);
    check_only_changes_are_sent(&project);
    check_a_failed_build_changes_nothing(&project);
    check_docker_build_with_a_loaded_base_and_ssh(&up, &project);
    wait_until_idle(&up.kubectl());
    project.write("app/Dockerfile", DOCKERFILE);
    has(&progress(&project, "compose build"), "image shop-web unchanged");
}

/// Runs `steer compose up` as an ordinary user, after a shell command that prepares the host.
fn up_without_root(setup: &str, check: impl FnOnce(&Project, &str)) {
    publish_builder();
    let (up, _k, wrapper) = rootless::cluster(&format!("{setup}; export STEERSMAN_BUILDER_IMAGE=buildkit:1"));
    let project = shop(&up);
    let mut steer = Command::new(wrapper.path().join("steer"));
    steer.args(["compose", "up", "-d"]).env("STEER_BUILDER", "built-in").env("KUBECONFIG", up.kubeconfig());
    let output = steer.env("HOME", project.path()).env("CHECKOUT", project.path()).output().unwrap();
    check(&project, &String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "needs root"]
fn the_builder_needs_subordinate_ids_but_no_root() {
    up_without_root(rootless::RANGES, |project, messages| {
        has(messages, "image shop-web loaded");
        project.wait_in("web", "cat /result; stat -c %u /result", "hello tea+secret 1\n70");
    });
    up_without_root("true", |_, messages| has(messages, "give this user a range in /etc/subuid"));
}

/// Returns a project whose commands use a new grant for a namespace.
fn tenant(up: &SteerUp, namespace: &str, flags: &str) -> Project {
    let mut project = Project::new(up, &format!("name: {namespace}\nservices: {{web: {{build: .}}}}"));
    let grant = project.ok(&format!("access grant {namespace} --role edit --namespace {namespace}{flags}"));
    project.write("tenant/kubeconfig", &grant);
    project.use_kubeconfig(&project.path().join("tenant/kubeconfig"));
    project
}

fn build_step(project: &Project, step: &str) -> Result<String, String> {
    project.write("Dockerfile", &format!("FROM scratch\nCOPY busybox /bin/sh\nRUN {step}\n"));
    std::fs::copy(packaged("bin/busybox"), project.path().join("busybox")).unwrap();
    let output = project.run("compose build", &[], "");
    let messages = String::from_utf8(output.stderr).unwrap();
    if output.status.success() { Ok(messages) } else { Err(messages) }
}

#[test]
#[ignore = "needs root"]
fn a_tenant_needs_permission_and_its_builds_are_confined() {
    publish_builder();
    let up = SteerUp::start_with(options(&["--builder-image=buildkit:1"]));
    let k = up.kubectl();
    has(&build_step(&tenant(&up, "guests", ""), "true").unwrap_err(), "--allow-builds");
    let [first, second] = ["first", "second"].map(|namespace| tenant(&up, namespace, " --allow-builds"));
    let cache = "--mount=type=cache,target=/cache";
    build_step(&first, &format!("{cache} echo private > /cache/file")).unwrap();
    build_step(&first, &format!("{cache} test -e /cache/file")).unwrap();
    build_step(&second, &format!("{cache} test ! -e /cache/file")).unwrap();

    has(&build_step(&first, "--security=insecure true").unwrap_err(), "not allowed");
    has(&build_step(&first, "mount -t tmpfs none /bin").unwrap_err(), "permission denied");
    crate::start(&k, &[pod("site", json!({}), json!({"command": ["httpd", "-f"]}))]);
    let address = k.run(&["get", "pod", "site", "-o", "jsonpath={.status.podIP}"]).stdout;
    crate::shell_until(&k, "site", &format!("nc -w 2 {address} 80 -e true && echo open"), "open");
    build_step(&first, &format!("type nc && ! nc -w 2 {address} 80 -e true")).unwrap();
    has(&first.error("exec -n steersman-builds first -- true"), "forbidden");
    has(&first.error("compose -p second build"), "second");
}
