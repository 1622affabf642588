//! Warnings and refusals.

use super::*;

#[test]
fn a_key_without_an_effect_gets_a_warning_with_its_line() {
    for (keys, words) in [
        ("logging: {driver: json-file}", "logging has no effect: the node keeps"),
        ("cpu_rt_runtime: 5000", "limit the CPU with `cpus`"),
        ("deploy: {placement: {constraints: [node.role==manager]}}", "nodeSelector"),
        ("deploy: {mode: global}", "DaemonSet"),
        ("networks: {default: {ipv4_address: 192.0.2.1}}", "the cluster chooses the addresses"),
        ("ulimits: {memlock: -1}", "cannot exceed the hard limit"),
        ("group_add: [video]", "the group video is not added"),
        ("gpus: [{count: 2}]", "the service gets one GPU"),
        ("dns: 192.0.2.1", "forwarders"),
        ("volumes: [/data]\n    build: .", "use a named volume"),
        ("volumes: [/data]\n    scale: 2", "use a named volume"),
        ("labels: {traefik.enable: 'true'}", "x-steersman"),
        ("sysctls: {vm.max_map_count: 1}", "would change the host"),
        ("sysctls: {kernel.msgmax: 1}", "--allowed-unsafe-sysctls"),
        ("x-steerman: {host: a.localhost}", "use the key x-steersman"),
    ] {
        let warnings: Vec<String> = objects(&web(keys)).warnings.iter().map(Problem::to_string).collect();
        let is_named = |warning: &String| warning.starts_with("compose.yaml:4: ") && warning.contains(words);
        assert!(warnings.len() == 1 && warnings.iter().all(is_named), "{keys}: {warnings:?}");
    }
}

#[test]
fn the_refusal_of_the_socket_has_the_keys_that_replace_the_labels_of_traefik() {
    let compose = "services:
  proxy: {image: traefik, volumes: ['/var/run/docker.sock:/var/run/docker.sock']}
  blog:
    image: blog
    labels:
      - traefik.http.routers.blog.rule=Host(`blog.example`) && PathPrefix(`/`)
      - traefik.http.services.blog.loadbalancer.server.port=2368
";
    let refusal = translated(compose, &[], &Options::default()).unwrap_err().to_string();
    assert!(refusal.ends_with("give blog `x-steersman: {host: blog.example, port: 2368}`"), "{refusal}");
}

#[test]
fn a_site_is_refused_if_its_traefik_labels_may_restrict_access() {
    let defined = "traefik.http.middlewares.zip.compress: 'true', traefik.http.middlewares.ask.basicAuth.users: 'a:b'";
    for (label, is_refused) in [
        ("middlewares: 'zip@docker'", false),
        ("middlewares: 'zip, ask'", true),
        ("middlewares: 'zip@file'", true),
        ("tls.options: mutual", true),
        ("tls.certresolver: public", false),
    ] {
        let labels = format!("labels: {{{defined}, traefik.http.routers.a.{label}}}");
        assert!(translated(&web(&labels), &[], &Options::default()).is_ok(), "{label}");
        let site = format!("{labels}\n    x-steersman: {{host: a.example, port: 80}}");
        let refusal = translated(&web(&site), &[], &Options::default()).err().map(|refusal| refusal.to_string());
        assert_eq!(refusal.is_some_and(|text| text.contains("the site would be public")), is_refused, "{label}");
    }
}

#[test]
fn a_secret_in_the_query_of_a_check_path_is_refused() {
    for (path, is_refused) in [("/up?token=${A}", true), ("/${A}/up?full=1", false), ("/up?a=${B:-1}", false)] {
        let site = format!("x-steersman: {{host: a.example, port: 80, check_path: '{path}'}}");
        let refusal = translated(&web(&site), &[(".env", "A=marked")], &Options::default()).err();
        assert_eq!(refusal.is_some_and(|it| it.to_string().contains("show the value of A")), is_refused, "{path}");
    }
}

#[test]
fn a_key_that_a_service_cannot_do_without_is_refused_with_its_line() {
    for (keys, words) in [
        ("volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']", "there is no Docker engine"),
        ("network_mode: 'container:vpn'", "one pod"),
        ("volumes: ['./a:/a:RO']", "would lack its option RO"),
        ("volumes: ['./a:/a:r']", "would lack its option r"),
        ("dns: ns.example\n    network_mode: host", "use an IP address"),
        ("entrypoint: []", "needs a `command`"),
        ("ports: ['127.0.0.1::80']\n    scale: 2", "requires a single replica"),
        ("platform: windows/amd64", "for Linux"),
        ("x-steersman: {host: a.localhost}", "port is required"),
        ("x-steersman: {host: 'https://a.localhost', port: 80}", "is not a valid host name"),
        ("x-steersman: {hostname: a.localhost}", "unknown field `hostname`"),
        ("x-steersman: {port: 80}", "host is required"),
        ("x-steersman: {host: [], port: 80}", "host must list between 1 and 100 entries"),
        ("x-steersman: {host: a.example, redirect_from: A.example, port: 80}", "would redirect to itself"),
        ("x-steersman: {host: a.example, port: 80, path: '/api/*'}", "is not a path prefix"),
        ("x-steersman: {host: a.example, port: 80, timeout: soon}", "is not a duration"),
        ("x-steersman: {host: a.example, port: 80, max_body_size: big}", "is not a size"),
        ("x-steersman: {schedules: {tidy: {cron: daily, command: a}}}", "schedule tidy is invalid"),
        ("x-steersman: {schedules: {tidy: {cron: '@daily', command: a && b}}}", "sh -c"),
    ] {
        let refusal = translated(&web(keys), &[], &Options::default()).expect_err(keys).to_string();
        assert!(refusal.starts_with("compose.yaml:4: ") && refusal.contains(words), "{keys}: {refusal}");
    }
    let twins = translated("services:\n  my-db: {image: a}\n  my_db: {image: b}\n", &[], &Options::default());
    assert_eq!(
        twins.expect_err("one name").to_string(),
        "compose.yaml:3: this and compose.yaml:2 would both be the Service my-db: rename one"
    );
}
