//! Mistakes in the files, and their messages.

use super::{WEB, load_shop, load_web};

/// Keys of the service `web` from line 4 on, and the message after `compose.yaml:`.
const IN_A_SERVICE: &[(&str, &str)] = &[
    ("enviroment: {}", r#"4: unknown Compose key "enviroment": did you mean `environment`?"#),
    ("healthcheck:\n  intervall: 1s", r#"5: unknown Compose key "intervall": did you mean `interval`?"#),
    ("database: {}", r#"4: unknown Compose key "database": check its indentation, or remove it"#),
    (r#""\e[2J": 1"#, r#"4: unknown Compose key "\u{1b}[2J""#),
    ("image: again", r#"4: the key "image" is also on line 3"#),
    ("user: !secret x", r#"4: the tag "!secret" is unknown"#),
    ("user: {{ name }}", "4: not valid YAML: a key must be a name"),
    ("user: *nobody", "4: not valid YAML: "),
    ("labels: &own {again: *own}", "4: not valid YAML: an alias cannot refer to the anchor that contains it"),
    ("<<: text", r#"4: "<<" must be the alias of a mapping"#),
    ("user: ${WHO", "4: a `${` must begin ${NAME}"),
    ("user: ${WHO:=me}", "4: a `${` must begin ${NAME}"),
    ("user: ${WHO:?ask Ann}", r#"4: the variable "WHO" has no value ("ask Ann"): set it in .env"#),
    ("volumes:\n  - ${DATA}:/data", r#"5: the variable "DATA" has no value: set it in .env"#),
    ("command: echo 'open", "4: a quote is not closed"),
    ("ports: 80", r#"4: "ports" must be a list, with a dash and a space before each entry, not 80"#),
    ("ports: ['80:70000']", r#"4: "ports" must be like 80, 8080:80"#),
    ("ports: ['1-2:1-3']", r#"4: "ports" must be like 80, 8080:80"#),
    ("ports: ['localhost:80:80']", r#"4: "host_ip" must be an IP address, not "localhost""#),
    ("ports: [80/http]", r#"4: "protocol" must be tcp, udp or sctp, not "http""#),
    ("ports: [{published: 80}]", r#"4: "ports" needs the key `target`"#),
    ("environment:\n  - MODE: test", r#"5: "environment" must be a list of NAME=VALUE, or a mapping without dashes"#),
    ("environment: ['KEY = secret']", r#"4: "environment" must be a list of NAME=VALUE with a name directly before"#),
    ("volumes: [./data]", r#"4: "target" must be an absolute path in the container, not "./data""#),
    (r"volumes: ['C:\data:/data']", r#"4: "volumes" must be a Linux path"#),
    ("volumes: ['~/a:/a']", r#"4: "source" must be a path without ~, as HOME is unset"#),
    ("volumes: ['data:/data']", r#"4: "data" is not defined: add it to the top-level `volumes`"#),
    ("volumes: [/run]\ntmpfs: /run", r#"5: the mount point "/run" is used twice"#),
    ("networks: [back]", r#"4: "back" is not defined: add it to the top-level `networks`"#),
    ("secrets: [token]", r#"4: "token" is not defined: add it to the top-level `secrets`"#),
    ("links: [database]", r#"4: "database" is not defined: add it to the top-level `services`"#),
    ("depends_on: [web]", "4: `depends_on` forms a cycle (web -> web)"),
    ("extends: base", r#"4: "base" is not defined: add it to the top-level `services`"#),
    ("extends: web", "4: `extends` forms a cycle (web of compose.yaml -> web of compose.yaml)"),
    ("env_file: web.env", "4: cannot read web.env: "),
    ("restart: false", r#"4: "restart" must be "no", always"#),
    ("mem_limit: much", r#"4: "mem_limit" must be a size such as 512m or 1.5g, not "much""#),
    ("stop_grace_period: 30", r#"4: "stop_grace_period" must be a duration such as 30s or 1m30s, not 30"#),
    ("healthcheck: {test: [curl, localhost]}", r#"4: "test" must be a script, or [CMD"#),
    ("scale: 2\ncontainer_name: web", "5: `container_name` contradicts `scale`"),
    ("scale: 2\ndeploy: {replicas: 3}", "4: `scale` contradicts `deploy.replicas`"),
    ("network_mode: host\nnetworks: [default]", "4: `network_mode` contradicts `networks`"),
    ("develop: {watch: [{path: ., action: sync}]}", r#"4: "watch" needs the key `target`"#),
    ("profiles: [debug]", "1: every service has a profile, and none is active"),
];

/// Whole files, and the message after `compose.yaml:`.
const IN_A_FILE: &[(&str, &str)] = &[
    ("# Nothing yet.\n", "1: there are no services"),
    ("web:\n  image: nginx\n", "1: there are no services"),
    ("- web\n", "1: there are no services"),
    ("services:\n\tweb:\n\t\timage: nginx\n", "2: the line is indented with a tab"),
    ("services:\n  web:\n    image: nginx\n\tuser: shop\n", "4: the line is indented with a tab"),
    ("services:\n  web:\n", r#"2: the service "web" has no image"#),
    ("services:\n  web:\n    image: $IMAGE\n", r#"3: the variable "IMAGE" has no value"#),
    ("services:\n  my web: {image: a}\n", r#"2: "services" must be named with letters"#),
    ("services:\n  a: {image: a}\nvolume: {}\n", r#"3: unknown Compose key "volume": did you mean `volumes`?"#),
    ("include: [compose.yaml]\n", "1: `include` forms a cycle (compose.yaml -> compose.yaml)"),
    ("include: ['oci://example.org/shop']\n", "1: only local files are read"),
    (
        "services:\n  a: {image: a, depends_on: [b]}\n  b: {image: b, profiles: [debug]}\n",
        r#"2: the service "b" is not active"#,
    ),
    (
        "services:\n  a: {image: a, links: [b]}\n  b: {image: b, depends_on: [c]}\n  c: {image: c, depends_on: [b]}\n",
        "3: `depends_on` forms a cycle (b -> c -> b)",
    ),
    (
        "services:\n  a: {image: a, container_name: one}\n  b: {image: b, container_name: one}\n",
        r#"3: the container name "one" is used twice"#,
    ),
    (
        "services:\n  a: {image: a, secrets: [token]}\nsecrets:\n  token: {environment: TOKEN}\n",
        r#"4: the variable "TOKEN" has no value"#,
    ),
];

#[track_caller]
fn assert_begins(message: &str, start: &str) {
    assert!(message.starts_with(start), "the message\n{message}\ndoes not begin with\n{start}");
}

#[test]
fn a_mistake_is_reported_with_its_file_and_line() {
    for (keys, message) in IN_A_SERVICE {
        assert_begins(&load_web(keys).expect_err(keys).to_string(), &format!("compose.yaml:{message}"));
    }
    for &(file, message) in IN_A_FILE {
        let error = load_shop(&[("compose.yaml", file)]).expect_err(file);
        assert_begins(&error.to_string(), &format!("compose.yaml:{message}"));
    }
}

#[test]
fn a_mistake_in_a_file_of_variables_is_reported_without_its_text() {
    for (variables, start) in [
        ("A='one\ntwo'\n\nthe secret\n", ".env:4: the line is not an assignment"),
        ("# Comment\nA=\"secret\n", ".env:2: a quote is not closed"),
        ("A=${secret\n", ".env:1: a `${` must begin"),
    ] {
        let message = load_shop(&[("compose.yaml", WEB), (".env", variables)]).unwrap_err().to_string();
        assert_begins(&message, start);
        assert!(!message.contains("secret"), "{message}");
    }
}

#[test]
fn only_a_missing_file_gets_the_advice_to_create_it() {
    for key in ["env_file", "label_file"] {
        let compose = format!("{WEB}    {key}: web.env\n");
        let missing = load_shop(&[("compose.yaml", compose.as_str())]).unwrap_err().to_string();
        assert!(missing.ends_with("create the file, or correct the path"), "{missing}");
        let files = [("compose.yaml", compose.as_str()), ("web.env", "A\0=\0b\0")];
        let utf16 = load_shop(&files).unwrap_err().to_string();
        assert!(utf16.ends_with("save it as UTF-8"), "{utf16}");
    }
}

#[test]
fn a_project_needs_a_file_and_a_valid_name() {
    assert_begins(&load_shop(&[]).unwrap_err().to_string(), "there is no readable compose.yaml");
    let error = load_shop(&[("compose.yaml", WEB), (".env", "COMPOSE_PROJECT_NAME=My Shop\n")]).unwrap_err();
    assert_begins(&error.to_string(), r#""My Shop" is not a valid project name"#);
}

#[test]
fn files_that_would_exhaust_memory_or_stack_are_refused() {
    let mut doubling = vec!["x-0: &a0 [a]".to_owned()];
    for level in 1..40 {
        let below = level - 1;
        doubling.push(format!("x-{level}: &a{level} [*a{below}, *a{below}]"));
    }
    let nested = format!("x-a: {}{}", "[".repeat(100), "]".repeat(100));
    for keys in [doubling.join("\n"), nested] {
        let message = load_web(&keys).unwrap_err().to_string();
        assert!(message.contains("nested too deeply, or its aliases expand too many times"), "{message}");
    }

    let defaults = format!("user: {}{}", "${A:-".repeat(10_000), "}".repeat(10_000));
    assert_begins(&load_web(&defaults).unwrap_err().to_string(), "compose.yaml:4: a `${` must begin");
}
