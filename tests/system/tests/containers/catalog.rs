//! Images of Debian's programs that behave like the official ones: the entrypoint starts as root,
//! takes over its volume, drops to a user and replaces itself.

use crate::image::{Image, Layer, gzip};
use crate::registry::Registry;
use serde_json::json;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{LazyLock, Once};

const PASSWD: &str = "root:x:0:0::/root:/bin/sh\napp:x:70:70::/home/app:/bin/sh\nnginx:x:101:101::/:/bin/false\n\
    redis:x:998:998::/data:/bin/sh\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\n";
const GROUP: &str = "root:x:0:\napp:x:70:\nextra:x:71:app\nnginx:x:101:\nredis:x:998:\npostgres:x:999:\n";

/// Returns the directories of the unpacked packages, and the root of the host.
fn roots() -> Vec<PathBuf> {
    let given =
        std::env::var_os("STEERSMAN_IMAGE_PACKAGES").expect("run `cargo xtask test --all`, which fetches the packages");
    std::env::split_paths(&given).filter(|root| root != Path::new("/")).chain(["/".into()]).collect()
}

/// Returns the file of a package by its installed path, without the first slash.
pub(crate) fn packaged(path: &str) -> PathBuf {
    let mut candidates = roots().into_iter().flat_map(|root| [root.join(path), root.join("usr").join(path)]);
    candidates.find(|file| file.exists()).unwrap_or_else(|| panic!("no package has /{path}"))
}

/// Returns the name of the last entry of a packaged directory with a prefix.
fn version_in(directory: &str, prefix: &str) -> String {
    let entries = roots().into_iter().flat_map(|root| std::fs::read_dir(root.join(directory))).flatten().flatten();
    let is_version = |name: &String| name.strip_prefix(prefix).is_some_and(|rest| rest.parse::<u32>().is_ok());
    entries.flat_map(|entry| entry.file_name().into_string()).filter(is_version).max().unwrap()
}

/// Returns a layer with programs and the libraries that they need.
pub(crate) fn programs(paths: &[&str]) -> Layer {
    let directory = format!("lib/{}-linux-gnu", std::env::consts::ARCH);
    let search = roots().into_iter().flat_map(|root| [root.join("usr").join(&directory), root.join(&directory)]);
    let listed = Command::new("ldd")
        .args(paths.iter().map(|path| packaged(path)))
        .env("LD_LIBRARY_PATH", std::env::join_paths(search).unwrap())
        .output();
    let listed = String::from_utf8(listed.unwrap().stdout).unwrap();
    assert!(!listed.contains("not found"), "{listed}");
    let mut files: BTreeSet<(String, PathBuf)> =
        paths.iter().map(|path| ((*path).to_owned(), packaged(path))).collect();
    for line in listed.lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [loader, ..] if loader.starts_with('/') && !loader.ends_with(':') => {
                _ = files.insert((loader[1..].into(), loader.into()))
            }
            [name, "=>", file, ..] => _ = files.insert((format!("{directory}/{name}"), file.into())),
            _ => {}
        }
    }
    files.into_iter().fold(Layer::new(), |layer, (path, file)| layer.file(&path, std::fs::read(file).unwrap()))
}

/// Adds the files of a packaged directory for which `keeps` holds.
fn tree(mut layer: Layer, path: &str, keeps: fn(&str) -> bool) -> Layer {
    for entry in std::fs::read_dir(packaged(path)).unwrap().flatten() {
        let path = format!("{path}/{}", entry.file_name().display());
        layer = match std::fs::read(entry.path()) {
            _ if !keeps(&path) => layer,
            Ok(bytes) => layer.file(&path, bytes),
            Err(_) if entry.path().is_dir() => tree(layer, &path, keeps),
            Err(_) => layer,
        };
    }
    layer
}

/// Returns the base of all images.
pub(crate) fn busybox() -> Image {
    static IMAGE: LazyLock<Image> = LazyLock::new(|| {
        let program = packaged("bin/busybox");
        let applets = String::from_utf8(Command::new(&program).arg("--list").output().unwrap().stdout).unwrap();
        let applets = applets.lines().filter(|name| *name != "busybox");
        let programs = Layer::new().file("bin/busybox", std::fs::read(program).unwrap());
        let programs = applets.fold(programs, |layer, name| layer.link(&format!("bin/{name}"), "/bin/busybox"));
        let files = Layer::new().file("etc/passwd", PASSWD).file("etc/group", GROUP).directory("tmp", 0o1777, 0);
        let files = files.directory("home/app", 0o700, 70).link("var/run", "/run");
        Image::default().with(programs).with_packed(files, gzip).running(json!({"Cmd": ["sh"]}))
    });
    IMAGE.clone()
}

pub(crate) fn nginx() -> Image {
    let config = "user nginx; pid /run/nginx.pid; error_log /var/log/nginx/error.log notice; events {}\n\
        http { access_log /var/log/nginx/access.log; include /etc/nginx/conf.d/*.conf; }";
    let files = Layer::new()
        .file("etc/nginx/nginx.conf", config)
        .file("etc/nginx/conf.d/default.conf", "server { listen 80; listen [::]:80; root /usr/share/nginx/html; }")
        .file("usr/share/nginx/html/index.html", "Welcome to nginx!\n")
        .link("var/log/nginx/access.log", "/dev/stdout")
        .link("var/log/nginx/error.log", "/dev/stderr")
        .directory("var/lib/nginx", 0o755, 0)
        .directory("run", 0o755, 0)
        .file("docker-entrypoint.sh", "#!/bin/sh\nexec \"$@\"\n");
    let run = json!({"Entrypoint": ["/docker-entrypoint.sh"], "Cmd": ["nginx", "-g", "daemon off;"], "StopSignal": "SIGQUIT"});
    busybox().with(programs(&["usr/sbin/nginx"])).with(files).running(run)
}

fn redis() -> Image {
    let entrypoint = r#"#!/bin/sh
set -e
[ "${1#-}" != "$1" ] && set -- redis-server "$@"
if [ "$1" = redis-server ] && [ "$(id -u)" = 0 ]; then
    find . ! -user redis -exec chown redis '{}' +
    exec /usr/bin/setpriv --reuid redis --regid redis --clear-groups "$0" "$@"
fi
exec "$@" --protected-mode no
"#;
    let files = Layer::new().link("usr/bin/redis-server", "redis-check-rdb").directory("data", 0o755, 998);
    let run = json!({"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["redis-server"], "WorkingDir": "/data", "Volumes": {"/data": {}}});
    let programs = programs(&["usr/bin/redis-check-rdb", "usr/bin/redis-cli", "usr/bin/setpriv"]);
    busybox().with(programs).with(files.file("usr/local/bin/docker-entrypoint.sh", entrypoint)).running(run)
}

pub(crate) fn postgres() -> Image {
    let entrypoint = r#"#!/bin/sh
set -e
if [ "$(id -u)" = 0 ]; then
    mkdir -p "$PGDATA" /var/run/postgresql
    chown -R postgres "$PGDATA" /var/run/postgresql
    exec /usr/bin/setpriv --reuid postgres --regid postgres --init-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    echo "$POSTGRES_PASSWORD" > /tmp/password
    initdb --no-sync --username=postgres --pwfile=/tmp/password
    echo "host all all all scram-sha-256" >> "$PGDATA/pg_hba.conf"
fi
exec "$@" -c listen_addresses='*'
"#;
    let version = version_in("usr/lib/postgresql", "");
    let home = format!("usr/lib/postgresql/{version}");
    let names = ["bin/postgres", "bin/initdb", "bin/psql", "bin/pg_isready", "lib/plpgsql.so", "lib/dict_snowball.so"];
    let paths = names.map(|name| format!("{home}/{name}"));
    let programs = programs(&paths.iter().map(String::as_str).chain(["usr/bin/setpriv"]).collect::<Vec<_>>());
    let is_needed = |path: &str| !path.contains("/man") && (!path.contains("/extension/") || path.contains("plpgsql"));
    let files = tree(Layer::new(), &format!("usr/share/postgresql/{version}"), is_needed)
        .directory("usr/share/zoneinfo", 0o755, 0)
        .directory("run", 0o755, 0)
        .file("usr/local/bin/docker-entrypoint.sh", entrypoint);
    let env = [format!("PATH=/usr/local/bin:/bin:/{home}/bin"), "PGDATA=/var/lib/postgresql/data".into()];
    let run = json!({"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["postgres"], "Env": env, "StopSignal": "SIGINT"});
    busybox().with(programs).with(files).running(run)
}

pub(crate) fn python() -> Image {
    let name = version_in("usr/bin", "python3.");
    let is_needed = |path: &str| {
        let within = path.splitn(4, '/').nth(3).unwrap_or_default();
        within.ends_with(".py") && !within.contains('/')
            || ["encodings", "collections"]
                .iter()
                .any(|package| within.starts_with(package) && !within.contains("__pycache__"))
    };
    let files = tree(Layer::new(), &format!("usr/lib/{name}"), is_needed).directory(
        &format!("usr/lib/{name}/lib-dynload"),
        0o755,
        0,
    );
    let files = files.link("usr/bin/python3", &name);
    busybox().with(programs(&[&format!("usr/bin/{name}")])).with(files).running(json!({"Cmd": ["python3"]}))
}

/// Returns a stand-in for BuildKit's official image.
pub(crate) fn buildkit() -> Image {
    static IMAGE: LazyLock<Image> = LazyLock::new(|| {
        let built = PathBuf::from(std::env::var_os("STEERSMAN_BUILDKIT").expect("run `cargo xtask test --all`"));
        let add = |layer: Layer, name| layer.file(&format!("usr/bin/{name}"), std::fs::read(built.join(name)).unwrap());
        busybox().with(["buildkitd", "buildctl"].into_iter().fold(programs(&["usr/sbin/runc"]), add))
    });
    IMAGE.clone()
}

/// Returns the registry with `busybox:1`.
pub(crate) fn registry() -> &'static Registry {
    static REGISTRY: LazyLock<Registry> = LazyLock::new(|| {
        let registry = Registry::start();
        registry.push("library/busybox:1", &busybox());
        registry
    });
    &REGISTRY
}

/// Adds the larger images to that registry.
pub(crate) fn publish_applications() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        for (name, image) in
            [("nginx:1.27", nginx()), ("redis:7", redis()), ("postgres:15", postgres()), ("python:3", python())]
        {
            registry().push(&format!("library/{name}"), &image);
        }
    });
}
