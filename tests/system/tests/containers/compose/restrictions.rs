//! The keys that restrict a service, tried from inside its container.

use super::project::Project;
use crate::{cluster, has};

const PROFILE: &str = r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["mkdir", "mkdirat", "setresuid"], "action": "SCMP_ACT_ERRNO"}]}"#;

const COMPOSE_FILE: &str = r#"name: shop
services:
  web:
    image: busybox:1
    command: sh -c 'echo private; touch /x/started; exec sleep 600'
    user: "70:71"
    stop_grace_period: 0s
    security_opt: [seccomp=./profile.json]
    pids_limit: 10
    ulimits: {nofile: {soft: 100, hard: 200}}
    tmpfs: ["/x:mode=700,uid=70,gid=71,size=8m", "/programs:exec"]
    secrets: [{source: token, uid: "70", mode: 0400}]
    logging: {driver: none}
secrets:
  token: {file: ./token}
"#;

#[test]
#[ignore = "needs root"]
fn the_keys_that_restrict_a_service_are_enforced() {
    let (up, _) = cluster();
    let project = Project::new(&up, COMPOSE_FILE);
    project.write("profile.json", PROFILE);
    project.write("token", "hunter2");
    project.ok("compose up -d");
    let run =
        |directory: &str| format!("printf '#!/bin/sh' > {directory}/a; chmod +x {directory}/a; {directory}/a; echo $?");
    for (script, expected) in [
        ("ls /x", "started"),
        ("mkdir /x/d 2>&1 | grep -c 'not permitted'", "1"),
        ("grep -h ^Seccomp: /proc/1/status | cut -f2", "2"),
        ("grep -h ^CapPrm: /proc/1/status /proc/self/status | cut -f2 | uniq", "0000000000000000"),
        ("cat /sys/fs/cgroup/pids.max /sys/fs/cgroup/pids/pids.max", "10"),
        ("echo $(ulimit -Sn) $(ulimit -Hn)", "100 200"),
        ("stat -c '%a %u %g' /x", "700 70 71"),
        (run("/x").as_str(), "126"),
        (run("/programs").as_str(), "0"),
        ("stat -c '%a %u' /run/secrets/token; cat /run/secrets/token", "400 70\nhunter2"),
    ] {
        project.wait_in("web", script, expected);
    }
    assert_eq!(project.ok("compose logs web"), "");

    project.write("compose.yaml", &COMPOSE_FILE.replace("pids_limit: 10", "runtime: runsc"));
    has(&project.error("compose up -d"), "compose.yaml:9: runtime is not supported");
}
