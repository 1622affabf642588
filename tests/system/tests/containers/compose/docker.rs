//! The `docker` and `docker-compose` shims, as a project's scripts call them.

use super::project::Project;
use crate::{TIMEOUT, cluster, has};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use steersman_tests::steer::SteerUp;
use steersman_tests::wait::until;

const SHOP: &str = r#"
name: shop
services:
  db:
    image: busybox:1
    command: sh -c 'echo open; exec sleep 600'
    stop_grace_period: 0s
    labels: {tier: data}
    volumes: [db_data:/data]
volumes: {db_data: {}}
"#;

/// Runs a script that finds only the shims in its `PATH`, and returns its output.
#[track_caller]
fn script(up: &SteerUp, project: &Project, text: &str) -> String {
    let mut shell = Command::new("/bin/sh");
    shell.env_clear().env("PATH", project.path()).env("HOME", project.path()).current_dir(project.path());
    shell.env("STEER_DOCKER_KUBECONFIG", up.kubeconfig());
    let output = shell.args(["-ec", text]).output().unwrap();
    assert!(output.status.success(), "{text}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
}

#[test]
#[ignore = "needs root"]
fn scripts_reach_a_projects_containers_and_volumes_by_their_docker_names() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    project.ok("shims install --dir .");
    let run = |text: &str| script(&up, &project, text);
    run("docker info; docker version; docker-compose up -d");
    assert_eq!(run("docker ps --filter label=tier=data --format '{{.Names}} {{.State}}'"), "shop-db-1 running");
    assert_eq!(run("docker ps -q --filter name=^web"), "");
    let described = "docker inspect -f '{{.Name}} {{range .Mounts}}{{.Name}}{{end}}' $(docker compose ps -q db)";
    assert_eq!(run(described), "/shop-db-1 shop_db_data");
    assert_eq!(run("echo row | docker exec -i shop-db-1 tee /data/table"), "row");
    run("docker cp shop-db-1:/data/table copy");
    assert_eq!(project.read("copy"), "row\n");
    assert_eq!(run("until [ \"$(docker logs shop-db-1)\" ]; do :; done; docker logs shop-db-1"), "open");

    assert_eq!(
        run("docker run --rm -v shop_db_data:/from -e A='$B' busybox:1 sh -c 'cat /from/table; echo $A'"),
        "row\n$B"
    );
    assert_eq!(run("docker run --rm --volumes-from shop-db-1:ro busybox:1 cat /data/table"), "row");
    assert_eq!(run("docker run --rm busybox:1 sh -c 'exit 7' || echo $?"), "7");
    assert_eq!(run("docker ps -a --format '{{.Names}}'"), "shop-db-1");
    has(&project.error("docker volume rm shop_db_data"), "in use by shop-db-1");
    assert_eq!(
        run("docker compose down; docker volume rm $(docker volume ls -q); docker volume ls -q"),
        "shop_db_data"
    );
    has(&project.error("docker pull busybox"), "steer image pull");
}

#[test]
#[ignore = "needs root"]
fn scripts_stop_and_remove_containers() {
    let (up, k) = cluster();
    let project = Project::new(&up, SHOP);
    project.ok("shims install --dir .");
    let run = |text: &str| script(&up, &project, text);
    run("docker compose up -d; docker compose run --rm --rm db true");
    run("docker run -d --rm --name box -e A=secret -l entry=web,websecure -v shop_db_data:/d busybox:1 sleep 600");
    let listed =
        "docker ps -f name=box -f ancestor=docker.io/library/busybox:1 --format '{{.Label \"entry\"}} {{.Mounts}}'";
    assert_eq!(run(listed), "web,websecure shop_db_data");
    has(&project.error("docker rm box"), "because it is running");
    for verb in ["start", "restart"] {
        has(&run(&format!("cd /; ! docker compose -p shop {verb} box 2>&1")), "cannot start again with its files");
    }
    assert_eq!(run("docker stop -t 0 box"), "box");
    let objects = || k.ok(&["get", "jobs,pods,secrets,networkpolicies,pvc", "-n", "shop", "-o", "name"]);
    until(TIMEOUT, "--rm removes the container", || !objects().contains("box"), objects);

    has(&project.error("docker stop missing shop-db-1"), "No such container: missing");
    assert_eq!(run("docker ps -a --format '{{.Names}} {{.State}}'"), "shop-db-1 exited");
    assert_eq!(run("docker rm -v shop-db-1; docker rm -f missing; docker ps -aq"), "shop-db-1");
    assert_eq!(run("docker volume ls -q"), "shop_db_data");

    run("docker compose up -d --scale db=2");
    has(&project.error("docker rm -f shop-db-2"), "they would be replaced");
    assert_eq!(run("docker rm -f shop-db-2 shop-db-1; docker ps -aq"), "shop-db-2\nshop-db-1");
}

#[test]
#[ignore = "needs root"]
fn a_very_long_log_line_arrives_whole() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    project.ok("shims install --dir .");
    let print = "head -c 17000000 /dev/zero | tr \"\\0\" x; echo; echo end; exec sleep 600";
    script(&up, &project, &format!("docker run -d --name long busybox:1 sh -c '{print}'"));
    for command in ["docker logs long", "logs job/long -n docker"] {
        let lengths = || Vec::from_iter(project.ok(command).lines().map(str::len));
        until(TIMEOUT, command, || lengths() == [17_000_000, 3], || format!("{:?}", lengths()));
    }
}

#[test]
#[ignore = "needs root"]
fn run_passes_values_exactly_as_written() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    project.ok("shims install --dir .");
    project.write(
        "vars",
        "\u{feff}# comment\nA=pa$word\r\n  B=x #y\nC=\"quoted\"\nD=a$$b\nE= $(A) \nF=file\nG\nH=unset\n",
    );
    let line = r#"G='${g}' docker run --rm --env-file vars -e F=first -e 'F=$$ #f' -e H -l 'a=$b' busybox:1 \
        sh -c 'printf "[%s]" "$A" "$B" "$C" "$D" "$E" "$F" "$G" "${H-none}" "$0"' '$$ $(A) ${A}'"#;
    let expected = r#"[pa$word][x #y]["quoted"][a$$b][ $(A) ][$$ #f][${g}][none][$$ $(A) ${A}]"#;
    assert_eq!(script(&up, &project, line), expected);
}

#[test]
#[ignore = "needs root"]
fn the_shims_leave_other_clusters_engines_and_released_data_alone() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    project.ok("shims install --dir .");
    project.ok("deploy --observe 0");
    let run = |text: &str| script(&up, &project, text);
    // This user has no cluster, and so no containers.
    assert_eq!(run("KUBECONFIG=$STEER_DOCKER_KUBECONFIG STEER_DOCKER_KUBECONFIG= docker ps -q"), "");
    has(&run("! DOCKER_HOST=ssh://staging.invalid docker compose down -v 2>&1"), "DOCKER_HOST points Docker at");
    has(&run("! DOCKER_CONTEXT=staging docker volume rm shop_db_data 2>&1"), "DOCKER_CONTEXT=staging");

    for mount in ["-v shop_db_data:/data", "--mount src=shop_db_data,dst=/data", "--volumes-from shop-db-1"] {
        has(&run(&format!("! docker run --rm {mount} busybox:1 touch /data/refused 2>&1")), "add --allow-released");
    }
    run("docker run --rm --allow-released -v shop_db_data:/data busybox:1 touch /data/allowed");
    assert_eq!(run("docker run --rm -v shop_db_data:/data:ro busybox:1 ls /data"), "allowed");
}

#[test]
#[ignore = "needs root"]
fn an_external_volume_outlasts_its_project() {
    let (up, _) = cluster();
    let project = Project::new(&up, &SHOP.replace("{db_data: {}}", "{db_data: {external: true}}"));
    project.ok("docker volume create db_data");
    project.ok("compose run --rm db touch /data/kept");
    project.ok("compose down --volumes");
    assert_eq!(project.ok("docker run --rm -v db_data:/data busybox:1 ls /data"), "kept");
}

#[test]
#[ignore = "needs root"]
fn the_shims_never_replace_or_hide_docker() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    project.write("docker", "#!/bin/sh\n");
    std::fs::set_permissions(project.path().join("docker"), std::fs::Permissions::from_mode(0o755)).unwrap();
    has(&project.error("shims install --dir bin"), "steer shims install --plugin");
    assert!(!project.path().join("bin").exists());

    project.ok("shims install --plugin");
    let plugin = "./.docker/cli-plugins/docker-compose";
    has(&script(&up, &project, &format!("{plugin} docker-cli-plugin-metadata")), r#""Vendor":"Steersman""#);
    assert_eq!(script(&up, &project, &format!("{plugin} compose config --services")), "db");
    project.ok("shims uninstall --dir .");
    project.ok("shims uninstall --dir .docker/cli-plugins");
    assert!(!project.path().join(plugin).exists());
    assert_eq!(project.read("docker"), "#!/bin/sh\n");
}
