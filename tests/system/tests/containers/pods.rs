//! The fields of pods in containers, and their life.

use crate::catalog::{busybox, registry};
use crate::image::{Layer, zstd};
use crate::network::{server, service};
use crate::registry::{Registry, Response};
use crate::{
    TIMEOUT, apply, cluster, get_until, has, options, pod, shell, shell_until, start, try_shell, wait_for_status,
    waiting_message,
};
use serde_json::{Value, json};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::eventually;
use steersman_tests::wait::until;
use tar::EntryType;

fn once(name: &str, container: Value) -> Value {
    pod(name, json!({"restartPolicy": "Never"}), container)
}

/// Returns the state of a pod's first container after its end.
fn ended(k: &Kubectl, name: &str) -> Value {
    let status = wait_for_status(k, name, |status| status["phase"] == "Succeeded" || status["phase"] == "Failed");
    status["containerStatuses"][0]["state"]["terminated"].clone()
}

#[test]
#[ignore = "needs root"]
fn the_image_gives_the_defaults() {
    let (_up, k) = cluster();
    let show =
        Layer::new().file("show", "#!/bin/sh\necho \"$@\" $(id -un) $(id -G) $HOME $PWD $A $B $PORT > /dev/stdout\n");
    let run = json!({"Entrypoint": ["/show", "entry"], "Cmd": ["cmd"], "User": "app", "WorkingDir": "/made", "Env": ["A=1", "B=2"]});
    let image = registry().push("defaults:1", &busybox().with(show).running(run));
    let empty = registry().push("empty:1", &busybox().running(json!({})));
    let cases = [
        (
            "image",
            json!({"command": null, "ports": [{"containerPort": 80}]}),
            "entry cmd app 70 71 /home/app /made 1 2",
        ),
        (
            "args",
            json!({"command": null, "args": ["$(B)"], "env": [{"name": "B", "value": "3"}]}),
            "entry 3 app 70 71 /home/app /made 1 3",
        ),
        (
            "command",
            json!({"command": ["/show"], "workingDir": "/tmp", "securityContext": {"runAsUser": 0}}),
            "root 0 /root /tmp 1 2",
        ),
    ];
    for (name, mut container, expected) in cases {
        container["image"] = json!(image);
        apply(&k, &[once(name, container)]);
        assert_eq!((ended(&k, name)["exitCode"].clone(), k.ok(&["logs", name]).trim()), (json!(0), expected));
    }
    has(
        &k.json(&["get", "pod", "image"])["status"]["containerStatuses"][0]["imageID"].to_string(),
        "/defaults@sha256:",
    );
    let message = json!({"command": ["sh", "-c", "echo gave up > /dev/termination-log; exit 3"], "securityContext": {"runAsUser": 5}});
    apply(
        &k,
        &[
            once("message", message),
            once("missing", json!({"command": ["/nothing"]})),
            once("none", json!({"image": empty, "command": null})),
        ],
    );
    assert_eq!((&ended(&k, "message")["message"], &ended(&k, "message")["exitCode"]), (&json!("gave up\n"), &json!(3)));
    has(&ended(&k, "missing")["message"].to_string(), "not found in the image");
    has(&waiting_message(&k, "none", "CreateContainerConfigError"), "neither an entrypoint nor a command");
    let mut process = once("process", json!({"image": "none", "command": ["steer", "version", "--client"]}));
    k.fails_with(&["create", "-f", "-"], &process.to_string(), &["image: Required value"]);
    process["spec"]["runtimeClassName"] = json!("process");
    apply(&k, &[process]);
    has(&ended(&k, "process")["containerID"].to_string(), "process://");
}

/// Checks whiteouts and attributes. Files of other users need more than one ID.
pub(crate) fn check_layers(k: &Kubectl) {
    let lower = Layer::new().file("a/gone", "").file("a/kept", "old").file("b/hidden", "").file("tmp/x", "");
    let upper =
        Layer::new().file("a/.wh.gone", "").file("a/kept", "new").file("b/.wh..wh..opq", "").file("b/shown", "");
    let upper =
        upper.entry(EntryType::Regular, "tool", 0o4750, 70, b"x").entry(EntryType::Link, "same", 0o4750, 70, b"tool");
    let upper =
        upper.entry(EntryType::Fifo, "pipe", 0o600, 0, b"").entry(EntryType::Char, "dev/console", 0o600, 0, b"");
    let deep = (0..120)
        .fold(busybox().with(lower), |image, n| image.with(Layer::new().file(&format!("deep/{}", n % 100), "")));
    let image = registry().push("layers:1", &deep.with_packed(upper, zstd));
    start(k, &[pod("layers", json!({}), json!({"image": image})), pod("twin", json!({}), json!({"image": image}))]);
    let script = "echo $(ls a b) $(cat a/kept) $(ls deep | wc -l) $(stat -c '%a %u %h %Y' same) $(stat -c %F pipe) $(stat -c %a tmp); echo changed > a/kept";
    for name in ["layers", "twin"] {
        assert_eq!(shell(k, name, script), "a: kept b: shown new 100 4750 70 2 1000000000 fifo 1777");
    }
}

#[test]
#[ignore = "needs root"]
fn layers_are_stacked_and_changes_stay_in_their_container() {
    let (_up, k) = cluster();
    check_layers(&k);
}

/// Checks all types of volumes, for a user without an account.
pub(crate) fn check_volumes(k: &Kubectl) {
    let config =
        |text: &str| json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"key": text}});
    let secret =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"word": "hush"}});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "p"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}});
    let downward =
        json!({"downwardAPI": {"items": [{"path": "deep/name", "fieldRef": {"fieldPath": "metadata.name"}}]}});
    let volumes = json!([{"name": "config", "configMap": {"name": "c"}}, {"name": "empty", "emptyDir": {}},
        {"name": "secret", "secret": {"secretName": "s", "defaultMode": 0o400}}, {"name": "claim", "persistentVolumeClaim": {"claimName": "p"}},
        {"name": "memory", "emptyDir": {"medium": "Memory", "sizeLimit": "2Mi"}}, {"name": "projected", "projected": {"sources": [downward]}},
        {"name": "file", "hostPath": {"path": "/etc/os-release", "type": "File"}}]);
    let mut mounts: Vec<Value> = ["config", "secret", "claim", "memory", "projected", "file"]
        .map(|name| json!({"name": name, "mountPath": name}))
        .into();
    mounts.push(json!({"name": "empty", "mountPath": "/tmp", "subPath": "tmp-dir"}));
    mounts.push(json!({"name": "config", "mountPath": "/etc/app/key.conf", "subPath": "key"}));
    let init = json!({"name": "init", "image": "busybox:1", "command": ["sh", "-c", "echo first > /memory/order"], "volumeMounts": mounts});
    let spec =
        json!({"volumes": volumes, "initContainers": [init], "securityContext": {"runAsUser": 1001, "fsGroup": 2002}});
    let container = json!({"volumeMounts": mounts, "securityContext": {"readOnlyRootFilesystem": true}});
    start(k, &[config("one"), secret, claim, pod("volumes", spec, container)]);
    let script = "mkdir /tmp/d /claim/d; touch /tmp/d/x /claim/d/x; grep -q ID= /file; echo $(cat /config/key /etc/app/key.conf /secret/word \
        /memory/order /projected/deep/name) $(stat -c %g /claim/d/x /tmp/d/x) $(df -k /memory | awk 'END { print $2 }')";
    assert_eq!(shell(k, "volumes", &format!("set -e; {script}")), "oneonehushfirst volumes 2002 2002 2048");
    apply(k, &[config("two")]);
    shell_until(k, "volumes", "cat /config/key", "two");
    k.ok(&["delete", "pod/volumes", "pvc/p"]);
    until(
        TIMEOUT,
        "the volume is removed",
        || k.ok(&["get", "pv", "--output", "name"]).is_empty(),
        || k.ok(&["describe", "pv"]),
    );
}

#[test]
#[ignore = "needs root"]
fn volumes_are_mounted() {
    let (_up, k) = cluster();
    check_volumes(&k);
}

/// Checks what the containers of a pod share, and terminals.
pub(crate) fn check_sharing(k: &Kubectl) {
    let sidecar = json!([{"name": "side", "image": "busybox:1", "restartPolicy": "Always", "command": ["sh", "-c", "echo hi > /dev/shm/m; exec sleep 601"]}]);
    let tracing = json!({"securityContext": {"capabilities": {"add": ["SYS_PTRACE"]}}});
    let sysctls = json!({"sysctls": [{"name": "net.ipv4.tcp_keepalive_time", "value": "77"}]});
    let shared = pod("shared", json!({"initContainers": sidecar, "shareProcessNamespace": true}), tracing);
    start(k, &[pod("apart", json!({"initContainers": sidecar, "securityContext": sysctls}), json!({})), shared]);
    shell_until(k, "apart", "cat /dev/shm/m", "hi");
    assert_eq!(shell(k, "apart", "cat /proc/sys/net/ipv4/tcp_keepalive_time; ps | grep -c '[s]leep 60'"), "77\n1");
    shell_until(k, "shared", "ps | grep -c '[s]leep 60'", "2");
    assert_eq!(try_shell(k, "shared", "ls -A /proc/1/root/ /proc/1/cwd/ | grep -v '^/proc' | xargs").stdout.trim(), "");

    let output = k.in_terminal("kubectl exec -it apart -c main -- sh -c 'tty; echo $TERM'", &[]);
    has(&output.stdout, "/dev/pts/0\r\nxterm");
    k.ok(&[
        "debug",
        "apart",
        "--image=busybox:1",
        "--target=main",
        "--container=debug",
        "--",
        "cat",
        "/proc/1/cmdline",
    ]);
    until(
        TIMEOUT,
        "the debugger sees its target",
        || k.run(&["logs", "apart", "-c", "debug"]).stdout == "sleep\x00600\0",
        || k.ok(&["describe", "pod", "apart"]),
    );
}

#[test]
#[ignore = "needs root"]
fn containers_share_their_pod() {
    let (_up, k) = cluster();
    let dir = tempfile::tempdir().unwrap();
    check_sharing(&k);
    let sent = dir.path().join("sent");
    let received = dir.path().join("received");
    std::fs::write(&sent, "there and back").unwrap();
    k.ok(&["cp", "-c", "main", sent.to_str().unwrap(), "apart:/tmp/file"]);
    k.ok(&["cp", "-c", "main", "apart:/tmp/file", received.to_str().unwrap()]);
    assert_eq!(std::fs::read_to_string(received).unwrap(), "there and back");
    start(
        &k,
        &[pod(
            "input",
            json!({}),
            json!({"command": ["sh", "-c", "read word; echo got $word"], "stdin": true, "stdinOnce": true}),
        )],
    );
    has(&k.ok_with(&["attach", "-i", "input"], "it\n"), "got it");
}

/// Checks that the kernel would kill by QoS class, and the shims last.
pub(crate) fn check_oom_scores(k: &Kubectl) {
    let resources = |name: &str, resources: Value| pod(name, json!({"hostPID": true}), json!({"resources": resources}));
    let guaranteed = resources("guaranteed", json!({"limits": {"cpu": "100m", "memory": "20Mi"}}));
    let burstable = resources("burstable", json!({"requests": {"memory": "1Ki"}}));
    start(k, &[guaranteed, burstable, resources("best-effort", json!({}))]);
    let score = |name, process| shell(k, name, &format!("cat /proc/{process}/oom_score_adj")).parse::<i32>().unwrap();
    for (name, wanted) in [("guaranteed", -997), ("burstable", 999), ("best-effort", 1000)] {
        // Without CAP_SYS_RESOURCE, the shim keeps the score of the test.
        let shim = score(name, "$PPID");
        assert_eq!(score(name, "self"), wanted.max(shim + 2).min(1000), "{name}");
    }
}

#[test]
#[ignore = "needs root"]
fn limits_and_probes_apply() {
    let (_up, k) = cluster();
    check_oom_scores(&k);
    let limited = |script: &str| json!({"command": ["sh", "-c", script], "resources": {"limits": {"memory": "20Mi"}}});
    let probe = json!({"exec": {"command": ["test", "!", "-e", "/sick"]}, "periodSeconds": 1, "failureThreshold": 1, "timeoutSeconds": 10});
    let reading =
        "cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2> /dev/null > /dev/termination-log";
    let mut reader = limited(reading);
    reader["securityContext"] = json!({"runAsUser": 1000});
    apply(&k, &[once("greedy", limited("exec tail /dev/zero")), once("reader", reader)]);
    start(&k, &[pod("probed", json!({}), json!({"livenessProbe": probe}))]);
    assert_eq!(
        (&ended(&k, "greedy")["reason"], &ended(&k, "reader")["message"]),
        (&json!("OOMKilled"), &json!("20971520\n"))
    );
    shell(&k, "probed", "touch /sick");
    wait_for_status(&k, "probed", |status| {
        status["containerStatuses"][0]["restartCount"] == 1 && status["containerStatuses"][0]["ready"] == true
    });
    shell(&k, "probed", "test ! -e /sick");
}

#[test]
#[ignore = "needs root"]
fn containers_survive_a_crash_of_the_cluster() {
    let (mut up, k) = cluster();
    start(&k, &[server("web", 0), service("web", json!([{"port": 8082, "targetPort": 80}]))]);
    shell(&k, "web", "echo before the crash > /tmp/index.html");
    up.stop(Signal::KILL);
    let up = SteerUp::start_with(Options { data: Some(up.data()), ..options(&[]) });
    let k = up.kubectl();
    get_until(k.service_address("web", 8082), "before the crash");
    shell_until(&k, "web", "wget -qO- web.default:8082", "before the crash");
    k.ok(&["delete", "pod", "web"]);
    let mounts = || std::fs::read_to_string("/proc/self/mounts").unwrap();
    until(TIMEOUT, "nothing is mounted", || !mounts().contains(up.data().path().to_str().unwrap()), mounts);
}

/// Returns the processes from which a cluster forks its shims.
fn templates(up: &SteerUp) -> Vec<u32> {
    let mut found = process::using_dir(up.data().path());
    found.retain(|pid| std::fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"steer-template\n"));
    found
}

#[test]
#[ignore = "needs root"]
fn a_killed_template_is_replaced_and_its_pods_go_on() {
    let (mut up, k) = cluster();
    let wait_for_end = |up: &SteerUp| {
        eventually(TIMEOUT, "the template's end", || templates(up).first().map_or(Ok(()), |pid| Err(pid.to_string())));
    };
    assert!(templates(&up).is_empty());
    start(&k, &[pod("first", json!({}), json!({})), pod("second", json!({}), json!({}))]);
    shell(&k, "first", "touch /kept");
    let [template] = templates(&up)[..] else { panic!("{:?}", templates(&up)) };
    assert!(process::signal(template, Signal::KILL));
    wait_for_end(&up);
    start(&k, &[pod("third", json!({}), json!({}))]);
    shell(&k, "first", "test -e /kept");
    assert_eq!(templates(&up).len(), 1);
    up.stop(Signal::KILL);
    wait_for_end(&up);
    let up = SteerUp::start_with(Options { data: Some(up.data()), ..options(&[]) });
    up.kubectl().ok(&["delete", "pods", "--all"]);
}

#[test]
#[ignore = "needs root"]
fn nodes_in_other_processes_share_images_and_use_the_secrets_of_the_account() {
    let private = Registry::start();
    let up = SteerUp::start_with(options(&["--nodes", "2", "--node-name", "n"]));
    let k = up.kubectl();
    let image = private.push("team/app:1", &busybox());
    private.filter(|request, response| match request.header("authorization") {
        "Basic YWRhOnNlY3JldA==" => response,
        _ => Response::error(401, "members only").header("www-authenticate: Basic"),
    });
    apply(&k, &[pod("denied", json!({"nodeName": "n-2"}), json!({"image": image, "imagePullPolicy": "Always"}))]);
    has(&waiting_message(&k, "denied", "ImagePullBackOff"), "members only");
    let server_flag = format!("--docker-server={}", private.host());
    k.ok(&[
        "create",
        "secret",
        "docker-registry",
        "key",
        &server_flag,
        "--docker-username=ada",
        "--docker-password=secret",
    ]);
    k.ok(&["patch", "serviceaccount", "default", "--patch", r#"{"imagePullSecrets": [{"name": "key"}]}"#]);
    let mut far = server("far", 0);
    (far["spec"]["nodeName"], far["spec"]["containers"][0]["image"]) = (json!("n-2"), json!(image));
    start(&k, &[far, service("far", json!([{"port": 8083, "targetPort": 80}]))]);
    start(&k, &[pod("near", json!({"nodeName": "n-1"}), json!({"image": image, "imagePullPolicy": "Never"}))]);
    shell_until(&k, "near", "wget -qO- far:8083", "far");
}

#[test]
#[ignore = "needs root"]
fn a_slow_pull_shows_its_progress_and_ends_with_its_pod() {
    let slow = Registry::start();
    let (up, k) = cluster();
    let image = slow.push("slow:1", &busybox());
    slow.filter(|_, response| match response.body.len() > 500_000 {
        true => Response { cut_at: Some(500_000), hangs: true, ..response },
        false => response,
    });
    apply(&k, &[pod("slow", json!({"terminationGracePeriodSeconds": 600}), json!({"image": image}))]);
    until(TIMEOUT, "steer up shows the progress", || up.output().contains("slow:1\": 0.6 of "), || up.output());
    k.ok(&["delete", "pod", "slow", "--timeout=20s"]);
}
