//! Compose files and their objects. `tests/system/tests/processes/compose.rs` gives such objects to a cluster.

mod access;
mod binds;
mod default_network;
mod reports;
mod restarts;
mod restrictions;
mod storage;
mod variables;

use super::*;
use crate::{Input, load};
use serde_json::{Value, json};
use std::path::PathBuf;

/// The project `shop`: its Compose file, and other files by their names.
fn translated(compose: &str, others: &[(&str, &str)], options: &Options) -> Result<Translation, Refusal> {
    let mut files = BTreeMap::from([(PathBuf::from("/shop/compose.yaml"), compose.as_bytes().to_vec())]);
    for (name, content) in others {
        files.insert(PathBuf::from("/shop").join(name), content.as_bytes().to_vec());
    }
    translate(&load(&Input::new("/shop"), &files).expect("a valid file"), options, &files)
}

fn objects(compose: &str) -> Translation {
    translated(compose, &[], &Options::default()).expect("translated")
}

/// A file with the service `web`, whose further keys are in line 4.
fn web(keys: &str) -> String {
    format!("services:\n  web:\n    image: web:1\n    {keys}\n")
}

impl Translation {
    fn names(&self) -> Vec<String> {
        self.objects.iter().map(|object| format!("{}/{}", object.kind(), object.name())).collect()
    }

    #[track_caller]
    fn get(&self, kind: &str, name: &str) -> &Value {
        let found = self.objects.iter().find(|object| object.kind() == kind && object.name() == name);
        &found.unwrap_or_else(|| panic!("no {kind}/{name} in {:?}", self.names())).manifest
    }

    #[track_caller]
    fn workload(&self, name: &str) -> &Value {
        let mut workloads = self.objects.iter().filter(|object| object.manifest["spec"]["template"].is_object());
        &workloads.find(|object| object.name() == name).expect("a workload").manifest
    }

    #[track_caller]
    fn template(&self, name: &str) -> &Value {
        &self.workload(name)["spec"]["template"]
    }

    #[track_caller]
    fn annotation(&self, name: &str, key: &str) -> &Value {
        &self.template(name)["metadata"]["annotations"][format!("steersman.io/{key}")]
    }
}

#[test]
fn a_service_is_a_deployment_with_a_name_in_the_dns() {
    let shop = objects(&web(""));
    assert_eq!(shop.names(), ["Namespace/shop", "Service/web", "NetworkPolicy/service-web", "Deployment/web"]);
    assert_eq!(shop.warnings, []);
    let labels = json!({"app.kubernetes.io/name": "web", "steersman.io/project": "shop"});
    let expected = json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web", "namespace": "shop", "labels": labels, "annotations": {EDITION: "2"}},
        "spec": {
            "selector": {"matchLabels": labels},
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}},
            "template": {
                "metadata": {
                    "labels": labels,
                    "annotations": {
                        "steersman.io/aliases": "shop-web-1",
                        "steersman.io/anonymous-volumes": "true",
                        "steersman.io/health-check": "{}",
                        "steersman.io/keep-containers": "true",
                        "steersman.io/restart": "no",
                    },
                },
                "spec": {
                    "containers": [{"name": "web", "image": "web:1", "imagePullPolicy": "IfNotPresent"}],
                    "hostname": "web",
                    "automountServiceAccountToken": false,
                    "enableServiceLinks": false,
                    "terminationGracePeriodSeconds": 10,
                },
            },
        },
    });
    assert_eq!(shop.get("Deployment", "web"), &expected);
    let service = json!({"clusterIP": "None", "publishNotReadyAddresses": true, "selector": labels});
    assert_eq!(shop.get("Service", "web")["spec"], service);
}

#[test]
fn keys_become_fields_of_the_container() {
    for (keys, field, expected) in [
        ("command: serve --port 80", "/args", json!(["serve", "--port", "80"])),
        ("entrypoint: [sh, -c, 'kill $$$$; $$(date) $$A']", "/command/2", json!("kill $$$; $$(date) $A")),
        ("entrypoint: []\n    command: [run]", "/command", json!(["run"])),
        (
            "environment: {A: 1, B: '$$(A)'}",
            "/env",
            json!([{"name": "A", "value": "1"}, {"name": "B", "value": "$$(A)"}]),
        ),
        ("working_dir: /app", "/workingDir", json!("/app")),
        ("pull_policy: always", "/imagePullPolicy", json!("Always")),
        ("pull_policy: always\n    build: .", "/imagePullPolicy", json!("Always")),
        ("pull_policy: never\n    build: .", "/imagePullPolicy", json!("IfNotPresent")),
        ("tty: true", "/tty", json!(true)),
        ("stdin_open: true", "/stdin", json!(true)),
        ("user: '1000:50'", "/securityContext", json!({"runAsUser": 1000, "runAsGroup": 50})),
        ("user: root", "/securityContext", json!({"runAsUser": 0})),
        ("user: node", "/securityContext", json!({"runAsNonRoot": true})),
        ("cap_add: [cap_net_admin]", "/securityContext/capabilities", json!({"add": ["NET_ADMIN"]})),
        ("cap_drop: [ALL]", "/securityContext/capabilities", json!({"drop": ["ALL"]})),
        ("read_only: true", "/securityContext", json!({"readOnlyRootFilesystem": true})),
        ("privileged: true", "/securityContext", json!({"privileged": true})),
        ("security_opt: ['no-new-privileges:true']", "/securityContext", json!({"allowPrivilegeEscalation": false})),
        ("security_opt: [seccomp=unconfined]", "/securityContext/seccompProfile/type", json!("Unconfined")),
        ("security_opt: [seccomp=builtin]", "/securityContext", json!({"seccompProfile": {"type": "RuntimeDefault"}})),
        ("user: '1000'\n    security_opt: [seccomp=builtin]", "/securityContext/runAsNonRoot", json!(true)),
        ("mem_limit: 512m", "/resources", json!({"limits": {"memory": "512Mi"}, "requests": {"memory": "0"}})),
        (
            "deploy: {resources: {limits: {cpus: '2'}, reservations: {cpus: '0.25'}}}",
            "/resources",
            json!({"limits": {"cpu": "2"}, "requests": {"cpu": "250m"}}),
        ),
        ("ports: ['8080:80']", "/ports", json!([{"containerPort": 80, "hostPort": 8080}])),
        (
            "ports: ['127.0.0.1:5353:53/udp']",
            "/ports",
            json!([{"containerPort": 53, "protocol": "UDP", "hostPort": 5353, "hostIP": "127.0.0.1"}]),
        ),
        ("pre_stop: [{command: [drain]}]", "/lifecycle", json!({"preStop": {"exec": {"command": ["drain"]}}})),
        (
            "healthcheck: {test: [CMD-SHELL, check, -q]}",
            "/readinessProbe/exec/command",
            json!(["/bin/sh", "-c", "check", "-q"]),
        ),
        (
            "healthcheck: {test: 'test -e /ok', interval: 1500ms}",
            "/readinessProbe",
            json!({
                "exec": {"command": ["/bin/sh", "-c", "test -e /ok"]},
                "periodSeconds": 2,
                "timeoutSeconds": 30,
                "failureThreshold": 3,
            }),
        ),
    ] {
        let shop = objects(&web(keys));
        assert_eq!(shop.template("web")["spec"]["containers"][0].pointer(field), Some(&expected), "{keys}");
        assert_eq!(shop.warnings, [], "{keys}");
    }
}

#[test]
fn keys_become_fields_of_the_pod() {
    for (keys, field, expected) in [
        ("init: true", "/shareProcessNamespace", json!(true)),
        ("pid: host", "/hostPID", json!(true)),
        ("ipc: host", "/hostIPC", json!(true)),
        ("network_mode: host", "/hostNetwork", json!(true)),
        ("hostname: app", "/hostname", json!("app")),
        ("hostname: app.example", "/hostnameOverride", json!("app.example")),
        ("hostname: app\n    ports: ['8080:80']", "/hostnameOverride", json!("app")),
        ("stop_grace_period: 1m", "/terminationGracePeriodSeconds", json!(60)),
        ("group_add: ['44']", "/securityContext/supplementalGroups", json!([44])),
        ("sysctls: {net.ipv4.tcp_syncookies: 0}", "/securityContext/sysctls/0/value", json!("0")),
        ("platform: linux/x86_64", "/nodeSelector", json!({"kubernetes.io/arch": "amd64"})),
        ("extra_hosts: ['gw:host-gateway']", "/hostAliases", json!([{"ip": "169.254.1.1", "hostnames": ["gw"]}])),
        ("dns_opt: ['ndots:1']", "/dnsConfig/options", json!([{"name": "ndots", "value": "1"}])),
        ("dns_search: [corp.example]", "/dnsConfig/searches", json!(["corp.example"])),
        ("dns_search: ['.', corp.example]", "/dnsConfig/searches", json!(["corp.example"])),
        ("dns: 192.0.2.1\n    network_mode: host", "/dnsConfig/nameservers", json!(["192.0.2.1"])),
        ("dns: 192.0.2.1\n    network_mode: host", "/dnsPolicy", json!("None")),
        ("shm_size: 1g", "/volumes", json!([{"name": "shm", "emptyDir": {"medium": "Memory", "sizeLimit": "1Gi"}}])),
        ("tmpfs: ['/a/run:size=64m', /b/run]", "/volumes/0/emptyDir/sizeLimit", json!("64Mi")),
        ("tmpfs: [/a/run, /b/run]", "/volumes/1/name", json!("run-2")),
        (
            "volumes: ['./my site:/srv:ro']",
            "/volumes",
            json!([{"name": "my-site", "hostPath": {"path": "/shop/my site"}}]),
        ),
    ] {
        let shop = objects(&web(keys));
        assert_eq!(shop.template("web")["spec"].pointer(field), Some(&expected), "{keys}");
        assert_eq!(shop.warnings, [], "{keys}");
    }
}

#[test]
fn keys_become_annotations() {
    for (keys, annotation, expected) in [
        ("restart: 'no'", "restart", json!("no")),
        ("restart: on-failure:3", "restart", json!("on-failure:3")),
        ("restart: unless-stopped", "restart", Value::Null),
        ("restart: always\n    deploy: {restart_policy: {condition: none}}", "restart", json!("no")),
        ("healthcheck: {interval: 5s}", "health-check", json!(r#"{"periodSeconds":5}"#)),
        ("healthcheck: {disable: true}", "health-check", Value::Null),
        ("healthcheck: {test: [NONE]}", "health-check", Value::Null),
        ("user: 'node:staff'", "user", json!("node:staff")),
        ("extra_hosts: ['my_db:10.0.0.1']", "extra-hosts", json!("my_db=10.0.0.1")),
        ("domainname: example.test", "domain-name", json!("example.test")),
        ("stop_signal: SIGINT", "stop-signal", json!("SIGINT")),
    ] {
        assert_eq!(objects(&web(keys)).annotation("web", annotation), &expected, "{keys}");
    }
}

#[test]
fn a_service_with_a_host_port_or_a_volume_never_runs_twice() {
    for (keys, kind) in [
        ("ports: ['8080:80']", "StatefulSet"),
        ("network_mode: host", "StatefulSet"),
        ("volumes: ['data:/data:ro']", "StatefulSet"),
        ("volumes: ['./data:/data']", "StatefulSet"),
        ("devices: [/dev/ttyUSB0]", "StatefulSet"),
        ("volumes: ['./site.conf:/etc/site.conf:ro']", "Deployment"),
        ("ports: ['80']", "Deployment"),
        ("expose: ['80']", "Deployment"),
    ] {
        let shop = objects(&format!("{}volumes: {{data: {{}}}}\n", web(keys)));
        assert_eq!(shop.workload("web")["kind"], kind, "{keys}");
    }
}

#[test]
fn ports_that_no_single_pod_can_own_get_a_service() {
    let shop = objects(&web("ports: ['8080:80', '9000']\n    deploy: {replicas: 2}"));
    assert_eq!(shop.get("Deployment", "web")["spec"]["replicas"], 2);
    let balancer = &shop.get("Service", "web-ports")["spec"];
    assert_eq!(balancer["type"], "LoadBalancer");
    assert_eq!(balancer["ports"], json!([{"name": "tcp-8080", "port": 8080, "targetPort": 80, "protocol": "TCP"}]));
    assert_eq!(shop.get("Service", "web-node-ports")["spec"]["ports"][0]["targetPort"], 9000);
}

#[test]
fn dependencies_come_first_and_are_awaited() {
    let shop = objects(
        "services:
  app:
    image: app
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
      unused: {condition: service_started}
  migrate: {image: app, restart: 'no', depends_on: [db]}
  db: {image: db, volumes: ['db_data:/data']}
  unused: {image: cache, scale: 0}
volumes: {db_data: {}}
",
    );
    let names = shop.names();
    let position = |name: &str| names.iter().position(|other| other == name).expect(name);
    assert!(position("PersistentVolumeClaim/db-data") < position("StatefulSet/db"));
    assert!(
        position("StatefulSet/db") < position("Job/migrate") && position("Job/migrate") < position("Deployment/app")
    );
    assert_eq!(shop.annotation("app", "depends-on"), "statefulset/db=healthy,job/migrate=completed");
    assert_eq!(shop.annotation("db", "fill-volumes"), "db-data");
    assert_eq!(shop.get("Job", "migrate")["spec"]["backoffLimit"], 0);
    assert_eq!(shop.template("migrate")["spec"]["restartPolicy"], "Never");
    assert_eq!(shop.annotation("migrate", "restart"), &Value::Null);
}

#[test]
fn every_name_of_docker_is_an_alias() {
    let shop = objects(
        "services:
  My_DB: {image: db, container_name: pg, networks: {default: {aliases: [db.internal]}}}
  1st: {image: app, links: ['My_DB:database']}
",
    );
    let annotations = &shop.get("Service", "my-db")["metadata"]["annotations"];
    assert_eq!(annotations["steersman.io/aliases"], "database,db.internal,my_db,pg");
    assert_eq!(shop.get("Service", "s-1st")["metadata"]["annotations"]["steersman.io/aliases"], "1st,shop-1st-1");

    let long = ["a", "b"].map(|end| object_name(&format!("{}{end}", "x".repeat(70))));
    assert!(long[0] != long[1] && long[0].len() == 52, "{long:?}");
}

#[test]
fn a_new_secret_or_image_replaces_only_the_pods_that_use_it() {
    let compose = "services:
  db: {image: db, secrets: [db_password]}
  web: {build: ., configs: [{source: site, target: /etc/site.conf}]}
secrets: {db_password: {file: password.txt}}
configs: {site: {content: 'listen 80'}}
";
    let before = translated(compose, &[("password.txt", "one")], &Options::default()).expect("translated");
    assert_eq!(before.get("Secret", "db-password")["data"], json!({"db_password": "b25l"}));
    assert_eq!(before.get("ConfigMap", "site")["data"], json!({"site": "listen 80"}));
    let mount = json!({
        "name": "db-password",
        "mountPath": "/run/secrets/db_password",
        "subPath": "db_password",
        "readOnly": true,
    });
    assert_eq!(before.template("db")["spec"]["containers"][0]["volumeMounts"][0], mount);
    assert_eq!(before.template("web")["spec"]["containers"][0]["image"], "shop-web");

    let secret = translated(compose, &[("password.txt", "two")], &Options::default()).expect("translated");
    assert_ne!(secret.template("db"), before.template("db"));
    assert_eq!(secret.template("web"), before.template("web"));

    let image = ServiceImage { id: Some("sha256:1".to_owned()), ..ServiceImage::default() };
    let options = Options { images: BTreeMap::from([("web".to_owned(), image)]), ..Options::default() };
    let built = translated(compose, &[("password.txt", "one")], &options).expect("translated");
    assert_eq!(built.template("db"), before.template("db"));
    assert_ne!(built.template("web"), before.template("web"));

    let missing = translated(compose, &[], &Options::default()).expect_err("no file").to_string();
    assert!(missing.starts_with("compose.yaml:4: cannot read /shop/password.txt"), "{missing}");
    assert!(missing.contains("create the file, or correct the path"), "{missing}");
}

#[test]
fn networks_admit_their_members_and_internal_ones_nothing_else() {
    let shop = objects(
        "services:
  proxy: {image: a, networks: [front], ports: ['8080:80']}
  app: {image: b, networks: [front, back]}
  db: {image: c, networks: [back]}
  alone: {image: d, network_mode: none}
networks: {front: {}, back: {internal: true}}
",
    );
    let back = json!({"matchLabels": {"network.steersman.io/shop_back": "true"}});
    let policy =
        json!({"podSelector": back, "policyTypes": ["Ingress"], "ingress": [{"from": [{"podSelector": back}]}]});
    assert_eq!(shop.get("NetworkPolicy", "network-back")["spec"], policy);
    for (name, expected) in [("proxy", Value::Null), ("app", json!("true")), ("db", json!("true"))] {
        assert_eq!(shop.template(name)["metadata"]["labels"]["network.steersman.io/shop_back"], expected, "{name}");
    }
    let published = json!([{"ports": [{"port": 80, "protocol": "TCP"}]}]);
    assert_eq!(shop.get("NetworkPolicy", "service-proxy")["spec"]["ingress"], published);
    assert_eq!(shop.get("NetworkPolicy", "service-db")["spec"]["egress"][0], json!({"to": [{"podSelector": back}]}));
    assert_eq!(shop.get("NetworkPolicy", "service-alone")["spec"]["policyTypes"], json!(["Ingress", "Egress"]));
    assert!(!shop.names().contains(&"NetworkPolicy/service-app".to_owned()), "one of its networks leads outside");
}

#[test]
fn a_single_network_requires_a_router_only_if_it_is_named_or_internal() {
    for (network, expected) in [("{driver: bridge}", false), ("{name: shared}", true), ("{internal: true}", true)] {
        let shop = objects(&format!("{}networks: {{app: {network}}}\n", web("networks: [app]")));
        assert_eq!(shop.names().contains(&"NetworkPolicy/network-app".to_owned()), expected, "{network}");
    }
}

#[test]
fn the_extension_gives_a_host_name_with_https() {
    let shop = objects(&web("expose: ['8000']\n    x-steersman: {host: Shop.localhost}"));
    assert_eq!(
        shop.get("Service", "web-http")["spec"]["ports"],
        json!([{"name": "http", "port": 8000, "protocol": "TCP"}])
    );
    let ingress = &shop.get("Ingress", "web")["spec"];
    assert_eq!(ingress["tls"], json!([{"hosts": ["shop.localhost"]}]));
    assert_eq!(ingress["rules"][0]["http"]["paths"][0]["backend"]["service"]["name"], "web-http");
    let container = &shop.get("Deployment", "web")["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["ports"], json!([{"containerPort": 8000}]));

    for (keys, expected) in [("", None), ("network_mode: host\n    ", Some("true"))] {
        let shop = objects(&web(&format!("{keys}x-steersman: {{host: shop.localhost, port: 8000}}")));
        let annotations = &shop.get("Service", "web-http")["metadata"]["annotations"];
        assert_eq!(annotations["steersman.io/host-network"].as_str(), expected);
    }

    let public = objects(&web("x-steersman: {host: shop.example, port: '${PORT:-80}'}"));
    assert_eq!(public.get("Ingress", "web")["spec"]["tls"][0]["secretName"], "web-tls");
}

#[test]
fn services_share_host_names_by_path_and_one_of_them_holds_the_certificate() {
    let shop = objects(
        "services:
  api: {image: api, x-steersman: {host: shop.example, port: 80, path: [/api, /ws], timeout: 2m, max_body_size: 20m}}
  web: {image: web, x-steersman: {hosts: [shop.example, shop.localhost], port: 80, redirect_from: www.shop.example}}",
    );
    let api = shop.get("Ingress", "api");
    assert_eq!(api["spec"]["rules"][0]["http"]["paths"][1]["path"], "/ws");
    assert!(api["spec"]["tls"].is_null());
    let annotation = |ingress: &str, name: &str| {
        shop.get("Ingress", ingress)["metadata"]["annotations"][format!("nginx.ingress.kubernetes.io/{name}")].clone()
    };
    assert_eq!([annotation("api", "proxy-read-timeout"), annotation("api", "proxy-body-size")], ["120", "20971520"]);
    let tls = json!([{"hosts": ["shop.example"], "secretName": "web-tls"}, {"hosts": ["shop.localhost"]}]);
    assert_eq!(shop.get("Ingress", "web")["spec"]["tls"], tls);
    assert_eq!(shop.get("Ingress", "web-redirect")["spec"]["rules"][0]["host"], "www.shop.example");
    assert_eq!(annotation("web-redirect", "permanent-redirect"), "https://shop.example$request_uri");
}

#[test]
fn a_schedule_runs_with_the_settings_of_its_service_but_gets_none_of_its_traffic() {
    let shop = objects(&web("environment: {A: b}\n    ports: ['80:80']\n    healthcheck: {test: [CMD, up]}\n    \
         x-steersman: {schedules: {tidy_up: {cron: '0 3 * * *', timeout: 5m, command: \"rake 'a b'\"}}}"));
    let spec = &shop.get("CronJob", "web-tidy-up")["spec"];
    assert_eq!([&spec["schedule"], &spec["concurrencyPolicy"]], ["0 3 * * *", "Forbid"]);
    assert_eq!(spec["jobTemplate"]["spec"]["activeDeadlineSeconds"], 300);
    let template = &spec["jobTemplate"]["spec"]["template"];
    let container = &template["spec"]["containers"][0];
    assert_eq!(template["metadata"]["labels"]["app.kubernetes.io/name"], "web-tidy-up");
    assert_eq!(
        [&container["args"], &container["env"]],
        [&json!(["rake", "a b"]), &json!([{"name": "A", "value": "b"}])]
    );
    assert!(container["ports"].is_null() && container["readinessProbe"].is_null(), "{container}");
}

#[test]
fn a_port_on_one_address_gets_a_number_that_stays() {
    let port =
        || objects(&web("ports: ['127.0.0.1::8080']")).template("web")["spec"]["containers"][0]["ports"][0].clone();
    assert_eq!(port()["hostIP"], "127.0.0.1");
    assert!((20_000..30_000).contains(&port()["hostPort"].as_u64().unwrap()));
    assert_eq!(port(), port());
}

#[test]
fn a_service_names_the_networks_that_other_projects_can_join() {
    let shop =
        objects(&format!("{}networks: {{own: {{}}, proxy: {{external: true}}}}\n", web("networks: [own, proxy]")));
    assert_eq!(shop.get("Service", "web")["metadata"]["annotations"]["steersman.io/networks"], "proxy");
    assert_eq!(shop.warnings, []);
}

#[test]
fn a_one_off_container_is_a_job_without_the_names_and_ports_of_its_service() {
    let compose = web("ports: ['8080:80']\n    volumes: [/cache]\n    stdin_open: true\n    restart: always");
    let files = BTreeMap::from([(PathBuf::from("/shop/compose.yaml"), compose.into_bytes())]);
    let mut project = load(&Input::new("/shop"), &files).unwrap();
    project.services.insert("web-run-1".to_owned(), one_off(&project, "web"));
    let mut shop = translate(&project, &Options::default(), &files).unwrap();
    shop.objects.retain(|object| object.service() == Some("web-run-1"));
    assert_eq!(shop.names(), ["NetworkPolicy/service-web-run-1", "Job/web-run-1"]);
    let spec = &shop.template("web-run-1")["spec"];
    assert_eq!(spec["volumes"], json!([{"name": "cache", "emptyDir": {}}]));
    assert_eq!((&spec["restartPolicy"], &spec["containers"][0]["ports"]), (&json!("Never"), &Value::Null));
}
