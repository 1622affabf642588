//! The commands that the runtime carries out itself: `exec` with flags, `kill -s`, `top`, `pause` and `unpause`.

use super::project::Project;
use crate::{TIMEOUT, cluster, has};
use steersman_tests::wait::until;

const APP: &str = r#"
name: app
services:
  web:
    image: busybox:1
    user: "1000:1000"
    stop_grace_period: 0s
    command: sh -c 'trap "echo reloaded" HUP; echo started; while :; do sleep 0.05; done'
"#;

#[test]
#[ignore = "needs root"]
fn exec_runs_as_any_user_that_the_container_has_now() {
    let (up, _) = cluster();
    let project = Project::new(&up, APP);
    project.ok("compose up -d");
    let shell = |flags: &str, script: &str| {
        let output = project.run(&format!("compose exec {flags} web sh -c"), &[script], "");
        assert!(output.status.success(), "{flags}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
    };
    let identity = "echo $(id -u) $(id -G) $HOME";
    shell("-u 0", "mkdir -p /etc; echo dev:x:80:81::/home/dev:/bin/sh >>/etc/passwd; echo ops:x:201:dev >>/etc/group");
    assert_eq!(shell("-u dev", identity), "80 81 201 /home/dev");
    assert_eq!(shell("-u dev:ops", identity), "80 201 /home/dev");
    assert_eq!(shell("-u 1234", identity), "1234 0 /");
    assert_eq!(shell("-e A=1 -w /etc", "echo $A $PWD $(id -u)"), "1 /etc 1000");
    has(&project.error("compose exec -u nobody-here web id"), "no user \"nobody-here\"");
    assert_eq!(project.run("docker compose exec web missing", &[], "").status.code(), Some(127));

    project.ok("compose cp compose.yaml web:/etc/only-for-root");
    has(&shell("-e A=1", "cat /etc/only-for-root"), "name: app");
    shell("-d -u 0", "sleep 0.2; echo done >/detached");
    project.wait_in("web", "cat /detached", "done");
}

#[test]
#[ignore = "needs root"]
fn choosing_a_user_needs_the_right_to_create_such_a_pod() {
    let (up, _) = cluster();
    let k = up.kubectl();
    let mut project = Project::new(&up, APP);
    project.ok("compose up -d");
    k.ok(&["label", "namespace", "app", "pod-security.kubernetes.io/enforce=restricted"]);
    has(&project.error("compose exec -u 0 web id -u"), "violates PodSecurity");
    k.ok(&["label", "namespace", "app", "pod-security.kubernetes.io/enforce-"]);

    project.write("ann.kubeconfig", &project.ok("access grant ann --role view --namespace app"));
    k.ok(&["create", "role", "shell", "-n", "app", "--verb=create", "--resource=pods/exec"]);
    k.ok(&["create", "rolebinding", "shell", "-n", "app", "--role=shell", "--group=system:authenticated"]);
    project.use_kubeconfig(&project.path().join("ann.kubeconfig"));
    project.wait_in("web", "id -u", "1000");
    assert_eq!(project.ok("compose exec -u 1000:1000 web id -u"), "1000");
    has(&project.error("compose exec -u 0 web id -u"), "cannot create resource \"pods\"");
    has(&project.error("compose pause"), "cannot patch resource \"pods\"");
}

#[test]
#[ignore = "needs root"]
fn a_paused_container_handles_its_signals_once_it_is_unpaused() {
    let (up, _) = cluster();
    let project = Project::new(&up, APP);
    let logs = || project.ok("compose logs --no-log-prefix");
    project.ok("compose up -d");
    until(TIMEOUT, "the trap is set", || logs() == "started", logs);
    project.ok("compose pause");
    assert_eq!(project.ok("compose ps --format {{.State}}"), "paused");
    has(&project.error("compose exec web true"), "is paused");
    has(&project.error("compose up -d"), "steer compose unpause");
    project.ok("compose kill -s HUP");
    has(&project.ok("compose top"), "sh -c trap");
    assert_eq!(logs(), "started");

    project.ok("compose unpause");
    until(TIMEOUT, "the signal is handled", || logs() == "started\nreloaded", logs);
    for verb in ["pause", "stop", "start"] {
        project.ok(&format!("compose {verb}"));
    }
    assert_eq!(project.ok("compose ps --format {{.State}}"), "running");
}
