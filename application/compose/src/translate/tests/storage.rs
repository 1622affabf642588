//! Volumes, paths and devices.

use super::*;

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
        {"name": "dir", "hostPath": {"path": "/srv/dir", "type": "Directory"}},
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

fn with_volumes(keys: &str, declared: &[&str], claims: &[&str]) -> Translation {
    let image = ServiceImage { volumes: declared.iter().map(ToString::to_string).collect(), ..ServiceImage::default() };
    let images = BTreeMap::from([("web".to_owned(), image)]);
    let options = Options { images, claims: claims.iter().map(ToString::to_string).collect(), ..Options::default() };
    translated(&web(keys), &[], &options).expect("translated")
}

fn claims(translation: &Translation) -> Vec<&str> {
    let claims = translation.objects.iter().filter(|object| object.kind() == "PersistentVolumeClaim");
    claims.map(Object::name).collect()
}

#[test]
fn each_volume_of_an_image_gets_a_claim_unless_a_mount_has_it() {
    let declared = ["/data/", "/data/inner", "logs", "/etc/app", "/", "/a/../b"];
    let shop = with_volumes("volumes: ['./etc:/etc']", &declared, &[]);
    assert_eq!(claims(&shop), ["web-image-data", "web-image-logs"]);
    assert_eq!(shop.annotation("web", "fill-volumes"), "data,logs");
    assert!(claims(&with_volumes("scale: 2", &declared, &[])).is_empty());
}

#[test]
fn the_node_checks_the_volumes_of_an_unread_image_if_they_could_have_claims() {
    let options = Options { unread_images: ["web".to_owned()].into(), ..Options::default() };
    for (keys, is_checked) in [("", true), ("scale: 2", false)] {
        let shop = translated(&web(keys), &[], &options).expect("translated");
        let annotations = &shop.template("web")["metadata"]["annotations"];
        assert_eq!(annotations["steersman.io/requires-volumes"] == "true", is_checked, "{keys}");
    }
}

#[test]
fn a_volume_stays_in_the_claim_that_has_its_files() {
    let shop = with_volumes("", &["/var/lib/postgresql/data"], &["web-image-var-lib-postgresql"]);
    assert_eq!(claims(&shop), ["web-image-var-lib-postgresql"]);
    assert_eq!(shop.template("web")["spec"]["containers"][0]["volumeMounts"][0]["mountPath"], "/var/lib/postgresql");
}

fn with_volume_keys(keys: &str) -> String {
    format!("{}volumes:\n  data: {{{keys}}}\n", web("volumes: [data:/data]"))
}

#[test]
fn a_volume_asks_for_a_standby() {
    let translation = objects(&with_volume_keys("x-steersman: {standby: 10s, on_node_loss: promote, max_loss: 5m}"));
    let annotations = &translation.get("PersistentVolumeClaim", "data")["metadata"]["annotations"];
    for (name, value) in [("standby", "10s"), ("on-node-loss", "promote"), ("max-loss", "5m")] {
        assert_eq!(annotations[format!("steersman.io/{name}")], value);
    }
    assert!(translation.warnings.is_empty(), "{:?}", translation.warnings);
}

#[test]
fn a_standby_that_would_not_protect_the_volume_is_refused() {
    for (keys, words) in [
        ("x-steersman: {standby: true}", "write `x-steersman: {standby: 10s"),
        ("x-steersman: {stand_by: 10s}", "unknown field `stand_by`"),
        ("x-steersman: {standby: soon}", "standby must be `off`, or an interval"),
        ("x-steersman: {standby: 10s, on_node_loss: yes}", "on_node_loss must be `wait` or `promote`"),
        ("x-steersman: {on_node_loss: promote}", "no effect without standby"),
        ("external: true, x-steersman: {standby: 10s}", "only a volume without `external`"),
        ("driver_opts: {type: tmpfs}, x-steersman: {standby: 10s}", "only a volume without `external`"),
    ] {
        let refusal = translated(&with_volume_keys(keys), &[], &Options::default()).unwrap_err().to_string();
        assert!(refusal.contains("compose.yaml:6") && refusal.contains(words), "{keys}: {refusal}");
    }
}

#[test]
fn a_service_that_cannot_follow_its_standby_gets_a_warning() {
    let volumes = "volumes:\n  data: {x-steersman: {standby: 10s}}\n  logs: {x-steersman: {standby: 1m}}\n  other:\n";
    let options = Options { node: Some("here".into()), ..Options::default() };
    for (mount, expected) in [
        ("logs:/logs", None),
        ("other:/other", Some("because its volume other has none")),
        ("/cache", Some("give that volume a name and a standby")),
        ("/srv/conf:/conf", Some("a bind mount or a device ties it")),
    ] {
        let compose = web(&format!("volumes: [data:/data, {mount}]")) + volumes;
        let warnings = translated(&compose, &[], &options).unwrap().warnings;
        let found = warnings.iter().map(Problem::to_string).find(|warning| warning.contains("web cannot fail over"));
        assert_eq!(found.is_some(), expected.is_some(), "{mount}: {warnings:?}");
        assert!(found.unwrap_or_default().contains(expected.unwrap_or_default()), "{mount}: {warnings:?}");
    }
}
