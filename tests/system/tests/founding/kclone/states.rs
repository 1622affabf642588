//! Saved states and databases of this program, of the Python and the Go program, and invalid ones.

use super::{WorkDir, rows};

/// A state in the format of the Go program.
const GO: &str = r#"{"uidCounter": 4, "vipCounter": 1,
 "Nodes": {"a": {"Name": "a", "CPUCapacity": 4, "MemCapacity": 4096, "Labels": null, "CPUAllocated": 1, "MemAllocated": 128, "Ready": true, "Taints": null}},
 "Pods": {
  "pod-4": {"uid": "pod-4", "name": "big", "spec": {"Name": "big", "Image": "x", "CPURequest": 9, "MemRequest": 1, "Labels": {}, "RestartPolicy": "Always"},
   "status": {"Phase": "Failed", "NodeName": "", "Message": "no node fits", "Healthy": false, "RestartCount": 0}},
  "pod-2": {"uid": "pod-2", "name": "web-1", "spec": {"Name": "web-1", "Image": "nginx", "CPURequest": 1, "MemRequest": 128, "Labels": {"app": "web"}, "RestartPolicy": "Always"},
   "status": {"Phase": "Running", "NodeName": "a", "Message": "", "Healthy": true, "RestartCount": 0}}},
 "Services": {"web": {"Name": "web", "Selector": {"app": "web"}, "Port": 80, "TargetPort": 8080, "VirtualIP": "10.96.0.1", "Endpoints": ["pod-2"], "RRIndex": 1}},
 "Deployments": {"web": {"Name": "web", "Image": "nginx", "Replicas": 1, "Selector": {"app": "web"}, "Labels": {"app": "web"}, "CPURequest": 1, "MemRequest": 128}}}"#;

#[test]
fn a_saved_state_round_trips() {
    let dir = WorkDir::new();
    for line in [
        "node-add a --labels zone=b,disk=ssd",
        "deploy-create web --image nginx --replicas 2 --labels tier=x,app=web",
        "pod-create job --image busybox -- sleep 5",
        "service-create web",
        "service-route web",
    ] {
        dir.ok(line);
    }
    let tables =
        |db: &str| ["nodes", "pods --wide", "services", "status"].map(|what| dir.ok(&format!("--db {db} {what}")));
    for file in ["state.json", "state.db"] {
        assert_eq!(dir.ok(&format!("state-save {file}")), format!("Saved state to {file}\n"));
        assert_eq!(dir.ok(&format!("--db other.db state-load {file}")), format!("Loaded state from {file}\n"));
        assert_eq!(tables("other.db"), tables("golang_cluster.db"));
        assert_eq!(dir.ok("--db other.db service-route web"), "Service web routed to pod pod-2\n");
    }
    assert_eq!(dir.ok("--db other.db pod-create x --image x"), "Created pod pod-4 -> Running\n");
    let json = std::fs::read_to_string(dir.path("state.json")).expect("a file");
    for part in [
        "\"uid_counter\": 3",
        "\"vip_counter\": 1",
        "\"cpu_allocated\": 3",
        "\"rr_index\": 1",
        "\"restart_policy\": \"Always\"",
    ] {
        assert!(json.contains(part), "{part}: {json}");
    }
}

#[test]
fn states_of_the_go_program_are_read() {
    let dir = WorkDir::new();
    dir.write("go.json", &format!("\u{feff}{}", GO.replace('\n', "\r\n")));
    dir.ok("state-load go.json");
    let pods = dir.ok("pods");
    assert_eq!(rows(&pods)[0], ["pod-2", "web-1", "nginx", "Running", "a", "1", "128", "app=web"]);
    assert_eq!(rows(&pods)[1], ["pod-4", "big", "x", "Pending", "9", "1"], "pods that did not fit are pending");
    assert_eq!(dir.ok("service-create db"), "Created service db with VIP 10.96.0.2\n");
    assert_eq!(dir.ok("pod-create x --image x"), "Created pod pod-5 -> Running\n");
}

#[test]
fn an_invalid_state_file_is_reported_and_nothing_is_overwritten() {
    let dir = WorkDir::new();
    dir.ok("node-add a");
    dir.ok("state-save good.json");
    let good = std::fs::read_to_string(dir.path("good.json")).expect("a file");
    for (name, text, words) in [
        ("truncated.json", good[..good.len() / 2].to_owned(), &["invalid JSON", "line"][..]),
        ("empty.json", String::new(), &["invalid JSON"]),
        ("version.json", good.replacen('{', "{\"version\": 2,", 1), &["version 2"]),
        ("other.json", "{\"a\": 1}".to_owned(), &["uid_counter is missing"]),
        ("number.json", good.replace("4096", "\"much\""), &["nodes[0]", "mem_capacity", "much"]),
        ("list.json", "[]".to_owned(), &["expected an object"]),
        ("twice.json", GO.replace("\"pod-4\"", "\"pod-2\""), &["two pods have the UID pod-2"]),
        ("uid.json", GO.replace("\"pod-4\"", "\"four\""), &["pods[four]", "pod-NUMBER"]),
        (
            "text.db",
            "no database at all, only a text that is long enough to be read as one".to_owned(),
            &["not an SQLite database"],
        ),
    ] {
        dir.write(name, &text);
        dir.fails(&format!("state-load {name}"), 1, &[&[name][..], words].concat());
    }
    dir.fails("state-load missing.json", 1, &["missing.json"]);
    dir.fails("state-load missing.db", 1, &["missing.db not found"]);
    assert_eq!(rows(&dir.ok("nodes")), [["a", "0", "4", "0", "4096"]]);
    // Also with `--db`.
    let before = std::fs::read(dir.path("text.db")).expect("a file");
    for line in ["--db text.db nodes", "--db text.db node-add b", "state-save text.db", "control-loop text.db"] {
        let ended = dir.run(line);
        assert!(
            ended.code == Some(1) && ended.stderr.contains("text.db is not an SQLite database"),
            "{line}: {ended:?}"
        );
    }
    assert!(std::fs::read(dir.path("text.db")).expect("a file") == before);
    dir.fails("--db no/folder/my.db node-add b", 1, &["no/folder/my.db", "directory"]);
}
