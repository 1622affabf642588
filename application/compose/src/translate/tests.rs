//! Compose files and their objects. `tests/system/tests/processes/compose.rs` gives such objects to a cluster.

use super::*;
use crate::{Input, load};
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
    assert_eq!(shop.names(), ["Namespace/shop", "Service/web", "Deployment/web"]);
    assert_eq!(shop.warnings, []);
    let labels = json!({"app.kubernetes.io/name": "web", "steersman.io/project": "shop"});
    let expected = json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web", "namespace": "shop", "labels": labels},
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
                        "steersman.io/restart": "on-failure",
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
fn pods_with_paths_or_ports_of_this_machine_stay_on_it_with_those_that_share_their_claims() {
    let compose = "services:
  a: {image: a, volumes: ['./src:/src:ro', 'one:/one']}
  b: {image: b, volumes: ['one:/one', 'two:/two']}
  c: {image: c, volumes: ['two:/two']}
  d: {image: d, ports: ['8080:80']}
  free: {image: e, volumes: ['own:/own']}
volumes: {one: {}, two: {}, own: {}}
";
    let options = Options { node: Some("here".to_owned()), ..Options::default() };
    let shop = translated(compose, &[], &options).expect("translated");
    for name in ["a", "b", "c", "d"] {
        assert_eq!(shop.template(name)["spec"]["nodeSelector"], json!({"kubernetes.io/hostname": "here"}), "{name}");
    }
    assert_eq!(shop.template("free")["spec"]["nodeSelector"], Value::Null);
    assert_eq!(shop.host_path.expect("a bind mount").to_string(), "compose.yaml:2");
}

#[test]
fn volumes_follow_their_driver_options() {
    let shop = objects(
        "services:
  a: {image: a, volumes: ['dir:/dir', 'share:/share', 'named:/named']}
  b: {image: b, volumes_from: ['a:ro']}
volumes:
  dir: {driver_opts: {type: none, o: bind, device: /srv/dir}}
  share: {driver_opts: {type: nfs, o: 'addr=192.0.2.1,rw', device: ':/export'}}
  named: {name: Old_Data}
",
    );
    let volumes = json!([
        {"name": "dir", "hostPath": {"path": "/srv/dir"}},
        {"name": "share", "nfs": {"server": "192.0.2.1", "path": "/export"}},
        {"name": "named", "persistentVolumeClaim": {"claimName": "old-data"}},
    ]);
    assert_eq!(shop.template("a")["spec"]["volumes"], volumes);
    assert_eq!(shop.annotation("a", "fill-volumes"), "named");
    assert_eq!(shop.template("b")["spec"]["volumes"], volumes);
    assert_eq!(shop.template("b")["spec"]["containers"][0]["volumeMounts"][2]["readOnly"], true);
}

#[test]
fn an_anonymous_volume_outlives_its_pod_unless_its_image_is_built() {
    let shop = objects(
        "services:
  db: {image: db, volumes: [/var/lib/db]}
  app: {build: ., volumes: [/app/modules]}
  assets: {build: ., volumes: [/public]}
  proxy: {image: proxy, volumes_from: ['assets:ro']}
",
    );
    let mut claims = shop.names();
    claims.retain(|name| name.starts_with("PersistentVolumeClaim/"));
    assert_eq!(claims, ["PersistentVolumeClaim/assets-public", "PersistentVolumeClaim/db-var-lib-db"]);
    assert_eq!(shop.workload("db")["kind"], "StatefulSet");
    assert_eq!(shop.annotation("db", "fill-volumes"), "db");
    assert_eq!(shop.template("app")["spec"]["volumes"], json!([{"name": "modules", "emptyDir": {}}]));
    let shared = json!([{"name": "public", "persistentVolumeClaim": {"claimName": "assets-public"}}]);
    for name in ["assets", "proxy"] {
        assert_eq!(shop.template(name)["spec"]["volumes"], shared, "{name}");
    }
}

#[test]
fn a_database_without_a_volume_gets_a_claim() {
    for (keys, directory, claim) in [
        ("image: 'postgres:17-alpine'", "/var/lib/postgresql", "db-image-var-lib-postgresql"),
        (
            "image: postgis/postgis, command: postgres -c fsync=off",
            "/var/lib/postgresql",
            "db-image-var-lib-postgresql",
        ),
        ("image: mysql, command: --skip-name-resolve", "/var/lib/mysql", "db-image-var-lib-mysql"),
        ("image: mirror.example/docker/library/mariadb", "/var/lib/mysql", "db-image-var-lib-mysql"),
        ("image: mongo", "/data", "db-image-data"),
        ("image: redis, volumes: ['./redis.conf:/data/redis.conf:ro']", "/data", "db-image-data"),
    ] {
        let shop = objects(&format!("services:\n  db: {{{keys}}}\n"));
        assert_eq!(shop.get("PersistentVolumeClaim", claim)["metadata"]["namespace"], "shop", "{keys}");
        let spec = &shop.get("StatefulSet", "db")["spec"]["template"]["spec"];
        let volume = spec["volumes"].as_array().and_then(|volumes| volumes.last()).expect(keys);
        assert_eq!(volume["persistentVolumeClaim"]["claimName"], claim, "{keys}");
        let mounts = spec["containers"][0]["volumeMounts"].as_array().expect(keys);
        assert_eq!(mounts.last(), Some(&json!({"name": volume["name"], "mountPath": directory})), "{keys}");
        assert_eq!(shop.annotation("db", "fill-volumes"), &volume["name"], "{keys}");
        assert_eq!(shop.warnings, [], "{keys}");
    }
}

#[test]
fn clients_and_databases_with_a_mount_get_no_claim() {
    for keys in [
        "image: postgres, volumes: ['./data:/var/lib/postgresql/data']",
        "image: postgres, volumes: ['./data:/var/lib/postgresql']",
        "image: mysql, tmpfs: [/var/lib/mysql/]",
        "image: postgres, command: psql -U postgres",
        "image: postgres, entrypoint: [/backup.sh]",
        "image: postgres, build: ./db",
        "image: redis, scale: 2",
        "image: redis, deploy: {mode: replicated-job}",
        "image: bitnami/redis",
    ] {
        let shop = objects(&format!("services:\n  db: {{{keys}}}\n"));
        assert!(shop.objects.iter().all(|object| object.kind() != "PersistentVolumeClaim"), "{keys}");
        assert_eq!(shop.warnings, [], "{keys}");
    }
}

#[test]
fn a_device_is_a_resource_that_the_node_has_to_offer() {
    let shop = objects(&web("devices: ['/dev/ttyUSB0:/dev/stick']"));
    assert_eq!(shop.devices, ["devices.steersman.io/dev-ttyusb0-dev-stick:100=/dev/ttyUSB0@/dev/stick"]);
    let limits = &shop.template("web")["spec"]["containers"][0]["resources"]["limits"];
    assert_eq!(limits, &json!({"devices.steersman.io/dev-ttyusb0-dev-stick": "1"}));
}

#[test]
fn a_gpu_is_a_device_that_services_can_share() {
    for keys in [
        "gpus: all",
        "devices: [nvidia.com/gpu=all]",
        "deploy: {resources: {reservations: {devices: [{driver: nvidia, count: 1, capabilities: [gpu]}]}}}",
        "deploy: {resources: {reservations: {devices: [{driver: cdi, device_ids: [nvidia.com/gpu=all]}]}}}",
    ] {
        let shop = objects(&web(keys));
        assert_eq!(shop.devices, ["nvidia.com/gpu:100=cdi"], "{keys}");
        let resources = &shop.template("web")["spec"]["containers"][0]["resources"];
        assert_eq!(resources, &json!({"limits": {"nvidia.com/gpu": "1"}}), "{keys}");
        assert_eq!(shop.warnings, [], "{keys}");
    }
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

    let options =
        Options { image_ids: BTreeMap::from([("web".to_owned(), "sha256:1".to_owned())]), ..Options::default() };
    let built = translated(compose, &[("password.txt", "one")], &options).expect("translated");
    assert_eq!(built.template("db"), before.template("db"));
    assert_ne!(built.template("web"), before.template("web"));

    let missing = translated(compose, &[], &Options::default()).expect_err("no file").to_string();
    assert!(missing.starts_with("compose.yaml:4: cannot read /shop/password.txt"), "{missing}");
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
fn a_single_network_gets_a_policy_only_if_it_is_named_or_internal() {
    for (network, expected) in [("{driver: bridge}", false), ("{name: shared}", true), ("{internal: true}", true)] {
        let shop = objects(&format!("{}networks: {{app: {network}}}\n", web("networks: [app]")));
        assert_eq!(shop.names().contains(&"NetworkPolicy/network-app".to_owned()), expected, "{network}");
    }
}

#[test]
fn the_extension_gives_a_host_name_with_https() {
    let shop = objects(&web("expose: ['8000']\n    x-steersman: {host: Shop.localhost}"));
    assert_eq!(shop.get("Service", "web-http")["spec"]["ports"], json!([{"name": "http", "port": 8000}]));
    let ingress = &shop.get("Ingress", "web")["spec"];
    assert_eq!(ingress["tls"], json!([{"hosts": ["shop.localhost"]}]));
    assert_eq!(ingress["rules"][0]["http"]["paths"][0]["backend"]["service"]["name"], "web-http");
    let container = &shop.get("Deployment", "web")["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["ports"], json!([{"containerPort": 8000}]));

    let public = objects(&web("x-steersman: {host: shop.example, port: '${PORT:-80}'}"));
    assert_eq!(public.get("Ingress", "web")["spec"]["tls"][0]["secretName"], "web-tls");
}

#[test]
fn a_key_without_an_effect_gets_a_warning_with_its_line() {
    for (keys, words) in [
        ("logging: {driver: json-file}", "logging has no effect: the node keeps"),
        ("cpu_quota: 5000", "limit the CPU with `cpus`"),
        ("deploy: {placement: {constraints: [node.role==manager]}}", "nodeSelector"),
        ("deploy: {mode: global}", "DaemonSet"),
        ("networks: {default: {ipv4_address: 192.0.2.1}}", "the cluster chooses the addresses"),
        ("ulimits: {nofile: 1024}", "ulimits has no effect"),
        ("group_add: [video]", "the group video is not added"),
        ("gpus: [{count: 2}]", "the service gets one GPU"),
        ("dns: 192.0.2.1", "forwarders"),
        ("volumes: [/data]\n    build: .", "name the volume"),
        ("volumes: [/data]\n    scale: 2", "name the volume"),
        ("labels: {traefik.enable: 'true'}", "x-steersman"),
        ("x-steerman: {host: a.localhost}", "write x-steersman"),
    ] {
        let warnings: Vec<String> = objects(&web(keys)).warnings.iter().map(Problem::to_string).collect();
        let is_named = |warning: &String| warning.starts_with("compose.yaml:4: ") && warning.contains(words);
        assert!(warnings.len() == 1 && warnings.iter().all(is_named), "{keys}: {warnings:?}");
    }
}

#[test]
fn a_setting_with_the_resolver_of_docker_gets_a_warning() {
    let files = [
        ("site.conf", "listen 80;\nresolver 127.0.0.11:53 valid=5s;\n"),
        ("other.conf", "# resolver 127.0.0.11;\nlisten 127.0.0.110;\n"),
    ];
    for (keys, start) in [
        ("volumes: ['./site.conf:/a', './other.conf:/b', './absent.conf:/c']", "4: line 2 of /shop/site.conf"),
        ("environment: {RESOLVER: 127.0.0.11}", "4: line 1 of the variable RESOLVER"),
        ("configs: [site]\nconfigs: {site: {file: site.conf}}", "5: line 2 of /shop/site.conf"),
        ("configs: [site]\nconfigs: {site: {content: 'resolver 127.0.0.11;'}}", "5: line 1 of the config site"),
    ] {
        let warnings = translated(&web(keys), &files, &Options::default()).expect(keys).warnings;
        assert_eq!(warnings.len(), 1, "{keys}: {warnings:?}");
        let expected = format!("compose.yaml:{start} names Docker's resolver");
        assert!(warnings[0].to_string().starts_with(&expected), "{keys}: {warnings:?}");
    }
}

#[test]
fn a_key_that_a_service_cannot_do_without_is_refused_with_its_line() {
    for (keys, words) in [
        ("volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']", "there is no Docker engine"),
        ("network_mode: 'container:vpn'", "one pod"),
        ("dns: ns.example\n    network_mode: host", "write an IP address"),
        ("entrypoint: []", "needs a `command`"),
        ("ports: ['127.0.0.1::80']", "ADDRESS:PORT:PORT"),
        ("platform: windows/amd64", "for Linux"),
        ("x-steersman: {host: a.localhost}", "it needs a port"),
        ("x-steersman: {host: 'https://a.localhost', port: 80}", "is no host name"),
        ("x-steersman: {hosts: [a.localhost]}", "unknown field `hosts`"),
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
