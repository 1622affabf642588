//! Bind mounts whose files go to the cluster.

use super::*;

const CONF: [(&str, &str); 2] = [("conf/a b.conf", "one"), ("conf/sites/b.conf", "two")];

fn options(carry: Carry, node: Option<&str>) -> Options {
    Options { carry, node: node.map(str::to_owned), ..Options::default() }
}

#[test]
fn a_folder_and_a_file_become_secrets_whose_names_follow_their_content() {
    let compose = web("volumes: ['./conf:/etc/app:ro', './conf/sites/b.conf:/b:ro', './conf:/again:ro']");
    let shop = translated(&compose, &CONF, &options(Carry::WithoutNode, None)).expect("translated");
    let spec = &shop.template("web")["spec"];
    let [folder, file] = [0, 1].map(|at| &spec["volumes"][at]["secret"]);
    let items = json!([
        {"key": "file-0", "path": "content/a b.conf", "mode": 0o644},
        {"key": "file-1", "path": "content/sites/b.conf", "mode": 0o644},
    ]);
    assert_eq!(folder["items"], items);
    assert_eq!(file["items"], json!([{"key": "file-0", "path": "content", "mode": 0o644}]));
    let secret = shop.get("Secret", folder["secretName"].as_str().unwrap());
    assert_eq!(secret["data"], json!({"file-0": "b25l", "file-1": "dHdv"}));
    let mount = json!({"name": "files-conf", "mountPath": "/again", "readOnly": true, "subPath": "content"});
    assert_eq!(spec["containers"][0]["volumeMounts"][2], mount);
    assert!(shop.warnings.is_empty() && shop.host_path.is_none() && !shop.uses_node, "{shop:?}");

    let changed =
        translated(&compose, &[("conf/a b.conf", "new"), CONF[1]], &options(Carry::WithoutNode, None)).unwrap();
    let volumes = &changed.template("web")["spec"]["volumes"];
    assert!(volumes[0]["secret"]["secretName"] != folder["secretName"] && volumes[1]["secret"] == *file);
}

#[test]
fn files_stay_on_a_node_unless_they_are_always_carried() {
    let earlier = Options { host_paths: ["/shop/conf".to_owned()].into(), ..Options::default() };
    for (options, source) in [
        (options(Carry::Never, None), "hostPath"),
        (options(Carry::WithoutNode, Some("here")), "hostPath"),
        (Options { carry: Carry::WithoutNode, ..earlier.clone() }, "hostPath"),
        (Options { carry: Carry::Always, ..earlier }, "secret"),
        (options(Carry::Always, Some("here")), "secret"),
    ] {
        let shop = translated(&web("volumes: ['./conf:/etc/app:ro']"), &CONF, &options).expect("translated");
        assert!(shop.template("web")["spec"]["volumes"][0][source].is_object(), "{options:?}");
    }
}

#[test]
fn any_other_mount_of_a_machine_without_a_node_gets_its_remedy() {
    let half = "x".repeat(600 * 1024);
    let names: Vec<String> = (0..500).map(|number| format!("many/{number}")).collect();
    let mut files = vec![CONF[0], CONF[1], ("large/a", half.as_str()), ("large/b", half.as_str())];
    files.extend(names.iter().map(|name| (name.as_str(), "")));
    for (volumes, expected) in [
        ("'./conf:/c'", "/shop/conf is writable: add `:ro`"),
        ("'./conf:/c:ro', './conf/sites:/s'", "/shop/conf is written to by a service: use a named volume"),
        ("'../other:/c:ro'", "/other is outside the project directory"),
        ("'./large:/c:ro'", "more than 1 MiB or 500 files: COPY it"),
        ("'./many:/c:ro'", "more than 1 MiB or 500 files: COPY it"),
        ("'./missing:/c:ro'", "cannot be read at /shop/missing"),
    ] {
        let compose = web(&format!("volumes: [{volumes}]"));
        let refusal = translated(&compose, &files, &options(Carry::Always, None)).expect_err(volumes).to_string();
        assert!(refusal.starts_with("compose.yaml:4: ") && refusal.contains(expected), "{refusal}");

        let warned = translated(&compose, &files, &options(Carry::WithoutNode, None)).expect(volumes);
        assert!(!warned.warnings.is_empty(), "{volumes}");
        assert_eq!(warned.template("web"), objects(&compose).template("web"));
        let on_node = translated(&compose, &files, &options(Carry::Always, Some("here"))).expect(volumes);
        assert_eq!(on_node.template("web")["spec"]["nodeSelector"]["kubernetes.io/hostname"], "here");
    }
}

#[test]
fn a_node_creates_only_the_paths_that_docker_would_create() {
    for (mount, kind) in [
        ("'./conf:/a'", Value::Null),
        ("{type: bind, source: ./conf, target: /a, bind: {create_host_path: true}}", Value::Null),
        ("{type: bind, source: /disk/data, target: /a, bind: {create_host_path: false}}", json!("Directory")),
        ("{type: bind, source: ./conf, target: /a}", json!("Directory")),
        ("{type: bind, source: ./conf/sites/b.conf, target: /a}", json!("File")),
    ] {
        let compose = web(&format!("volumes: [{mount}]"));
        let shop = translated(&compose, &CONF, &options(Carry::Never, Some("here"))).expect("translated");
        assert_eq!(shop.template("web")["spec"]["volumes"][0]["hostPath"]["type"], kind, "{mount}");
    }
}
