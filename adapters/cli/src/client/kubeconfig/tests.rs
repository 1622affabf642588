use super::*;

const GOOD: &str = "
current-context: here
clusters:
- name: c
  cluster: {server: 'https://127.0.0.1:6443', certificate-authority-data: aGVsbG8=}
users:
- name: u
  user: {client-certificate-data: Y2VydA==, client-key-data: a2V5}
contexts:
- name: here
  context: {cluster: c, user: u}
- name: there
  context: {cluster: c, user: u, namespace: shop}
- name: lost
  context: {cluster: gone, user: u}
";

#[test]
fn fields_without_a_value_are_empty() {
    let text = GOOD.replace("{client-certificate-data: Y2VydA==, client-key-data: a2V5}", "");
    let access = parse(&text).and_then(|file| file.resolve(None)).expect("a user without credentials");
    assert!(access.certificate.is_none() && access.token.is_none());
}

fn failed(text: &str) -> String {
    match parse(text).and_then(|file| file.resolve(None)) {
        Ok(access) => panic!("{access:?}"),
        Err(error) => format!("{error:#}"),
    }
}

#[test]
fn a_context_gives_server_credentials_and_namespace() {
    let access = parse(GOOD).expect("good").resolve(None).expect("good");
    assert_eq!((access.server.as_str(), access.namespace.as_str()), ("https://127.0.0.1:6443", "default"));
    assert_eq!(access.ca_certificate.as_deref(), Some(b"hello".as_slice()));
    assert_eq!(access.certificate.as_deref(), Some(b"cert".as_slice()));
    assert_eq!(access.key.as_deref(), Some(b"key".as_slice()));
    assert_eq!(access.other_servers, Vec::<String>::new());
    let three = "aGVsbG8=, extensions: [{name: minikube, extension: 5}, {name: steersman.io/servers, extension: {servers: ['https://b:1']}}]";
    let access = parse(&GOOD.replace("aGVsbG8=", three)).expect("good").resolve(None).expect("good");
    assert_eq!(access.other_servers, ["https://b:1"]);
    let wrapped = GOOD.replace("client-key-data: a2V5", "client-key-data: \"a2\\n  V5\\n\"");
    assert_eq!(parse(&wrapped).expect("good").resolve(None).expect("good").key.as_deref(), Some(b"key".as_slice()));
    let there = parse(GOOD).expect("good").resolve(Some("there")).expect("good");
    assert_eq!(there.namespace, "shop");
}

#[test]
fn a_plugin_gives_the_credentials() {
    let with = |exec: serde_json::Value| {
        GOOD.replace("{client-certificate-data: Y2VydA==, client-key-data: a2V5}", &format!("{{exec: {exec}}}"))
    };
    let script = r#"case $KUBERNETES_EXEC_INFO in *127.0.0.1:6443*) echo "{\"status\": {\"token\": \"$WORD\"}}"; esac"#;
    let plugin = |has_cluster: bool| {
        with(serde_json::json!({"command": "sh", "args": ["-c", script], "env": [{"name": "WORD", "value": "sesame"}],
            "provideClusterInfo": has_cluster, "interactiveMode": "Never"}))
    };
    let access = parse(&plugin(true)).and_then(|file| file.resolve(None)).expect("a token");
    assert_eq!(access.token.as_deref(), Some("sesame"));
    assert!(failed(&plugin(false)).contains("did not print an ExecCredential"));
    assert!(failed(&with(serde_json::json!({"command": "false"}))).contains("plugin false failed"));
    assert!(
        failed(&with(serde_json::json!({"command": "./absent", "installHint": "Install it."}))).contains("Install it.")
    );
}

#[test]
fn impersonation_needs_a_user_that_fits_into_a_header() {
    let with = |fields: &str| GOOD.replace("client-key-data: a2V5", &format!("client-key-data: a2V5, {fields}"));
    for fields in ["as-groups: [dev]", "as-uid: '7'", "as-user-extra: {a: [b]}", "as: ' '"] {
        assert!(failed(&with(fields)).contains("user u: impersonation needs a user"), "{fields}");
    }
    assert!(failed(&with(r#"as: "a\nb""#)).contains("`as` has a control character"));
    for fields in ["as: '', as-groups: []", "as: null, as-groups: null, as-user-extra: null"] {
        let access = parse(&with(fields)).and_then(|file| file.resolve(None)).expect(fields);
        assert!(access.impersonation.is_empty(), "{fields}");
    }
}

#[test]
fn invalid_kubeconfigs_are_reported() {
    assert!(failed("").contains("no current-context"));
    assert!(failed("current-context: [1").contains("line 1"), "{}", failed("current-context: [1"));
    assert!(failed("clusters: 5").contains("line 1"));
    assert!(failed("current-context: x").contains("context \"x\" not found"));
    assert!(
        failed(&GOOD.replace("current-context: here", "current-context: lost")).contains("cluster \"gone\" not found")
    );
    assert!(failed(&GOOD.replace("- name: u", "- name: v")).contains("user \"u\" not found"));
    assert!(failed(&GOOD.replace("aGVsbG8=", "'%%'")).contains("certificate-authority-data is not base64"));
    assert!(failed(&GOOD.replace("client-key-data: a2V5", "username: me")).contains("only client certificates"));
    let insecure = GOOD.replace("certificate-authority-data: aGVsbG8=", "insecure-skip-tls-verify: true");
    assert!(parse(&insecure).and_then(|file| file.resolve(None)).expect("good").is_insecure);
}

#[test]
fn an_error_never_shows_a_key() {
    let error = failed(&GOOD.replace("client-key-data: a2V5", "client-key-data: {hidden: a2V5}"));
    assert!(!error.contains("a2V5"), "{error}");
}

#[test]
fn files_are_joined_and_paths_are_relative_to_them() {
    let dir = tempfile::tempdir().expect("a folder");
    let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).expect("written");
    write("ca.pem", "authority");
    write("one", "current-context: x\ncontexts: [{name: x, context: {cluster: c}}]");
    write("two", "current-context: y\nclusters: [{name: c, cluster: {server: s, certificate-authority: ca.pem}}]");
    let mut file = read(&dir.path().join("one")).expect("good");
    file.merge(read(&dir.path().join("two")).expect("good"));
    let access = file.resolve(None).expect("good");
    assert_eq!(access.ca_certificate.as_deref(), Some(b"authority".as_slice()));
    let missing = read(&dir.path().join("three")).expect_err("missing");
    assert!(missing.to_string().contains("steer up"), "{missing}");
}

/// Resolves a kubeconfig with these fields of its cluster and its user.
fn resolved(cluster: serde_json::Value, user: serde_json::Value) -> anyhow::Result<ResolvedConfig> {
    let file = serde_json::json!({
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": user}],
    });
    parse(&file.to_string())?.resolve(Some("x"))
}

#[test]
fn a_readable_token_file_wins_over_a_token() {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::write(dir.path().join("full"), "fresh\n").expect("written");
    std::fs::write(dir.path().join("empty"), "\n").expect("written");
    let token = |token: &str, file: &str| {
        let user = serde_json::json!({"token": token, "tokenFile": dir.path().join(file)});
        resolved(serde_json::json!({}), user).map(|access| access.token.expect("a token"))
    };
    for (file, expected) in [("full", "fresh"), ("empty", "stale"), ("absent", "stale")] {
        assert_eq!(token("stale", file).expect(file), expected);
    }
    assert!(format!("{:#}", token("", "empty").expect_err("no token")).contains("is empty"));
    assert!(format!("{:#}", token("", "absent").expect_err("no token")).contains("cannot read"));
}

#[test]
fn empty_texts_are_like_absent_fields() {
    let cluster = serde_json::json!({"proxy-url": "", "tls-server-name": "", "certificate-authority": ""});
    let exec = serde_json::json!({"command": "echo", "args": [r#"{"status": {"token": "sesame"}}"#]});
    let user = serde_json::json!({"token": "", "tokenFile": "", "username": "", "client-certificate": "",
        "client-key": "", "exec": exec});
    let access = resolved(cluster, user).expect("good");
    assert_eq!(access.token.as_deref(), Some("sesame"));
    assert!(access.tls_server_name.is_none() && access.ca_certificate.is_none() && access.certificate.is_none());
}

#[test]
fn a_certificate_makes_the_plugin_needless() {
    let user = serde_json::json!({"client-certificate-data": "Y2VydA==", "client-key-data": "a2V5",
        "exec": {"command": "false"}});
    let access = resolved(serde_json::json!({}), user).expect("the plugin does not run");
    assert_eq!(access.certificate.as_deref(), Some(b"cert".as_slice()));
}

#[test]
fn a_plugin_gets_the_settings_of_its_cluster() {
    let cluster = serde_json::json!({"insecure-skip-tls-verify": true,
        "extensions": [{"name": PLUGIN_CONFIG, "extension": {"audience": "shop"}}]});
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join("info");
    let script = r#"printf %s "$KUBERNETES_EXEC_INFO" > "$0"; echo '{"status": {"token": "t"}}'"#;
    let exec = serde_json::json!({"command": "sh", "args": ["-c", script, path], "provideClusterInfo": true});
    resolved(cluster, serde_json::json!({"exec": exec})).expect("a token");
    let info: serde_json::Value = serde_json::from_slice(&std::fs::read(path).expect("written")).expect("JSON");
    assert_eq!(info["spec"]["cluster"]["config"], serde_json::json!({"audience": "shop"}));
    assert_eq!(info["spec"]["cluster"]["insecure-skip-tls-verify"], true);
}

#[test]
fn opaque_tokens_are_told_apart_by_their_files_and_plugins_by_their_settings() {
    let dir = tempfile::tempdir().expect("a directory");
    let fingerprint = |file: &str, user: &str| {
        let path = dir.path().join(file);
        let text = GOOD.replace("{client-certificate-data: Y2VydA==, client-key-data: a2V5}", user);
        std::fs::write(&path, text).expect("written");
        user_fingerprint(&ClientFlags::of_file(path)).expect("a good kubeconfig")
    };
    assert_ne!(fingerprint("a", "{token: first}"), fingerprint("b", "{token: second}"));
    assert_eq!(fingerprint("a", "{token: first}"), fingerprint("a", "{token: renewed}"));
    let admin = "{exec: {command: login, args: [admin]}}";
    assert_eq!(fingerprint("a", admin), fingerprint("b", admin));
    assert_ne!(fingerprint("a", admin), fingerprint("a", "{exec: {command: login, args: [guest]}}"));
}
