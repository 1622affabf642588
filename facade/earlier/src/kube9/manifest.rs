//! Conversion of Kube-9 pods to cluster objects, without I/O.

use super::placement::PROFILE;
use super::record::{ANNOTATION, ConfigRecord, ContainerRecord, NAMESPACE, PodRecord, VolumeRecord, pod_name};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use steersman_core::domain::{ConfigMap, DecodeError, Pod, Secret};
use steersman_domain::healing::{COMPAT, HEALING};
use steersman_domain::object;

/// Memory in MB that a node provides per core.
pub(super) const MB_PER_CORE: u64 = 512;
/// Grace period of pods in seconds.
const GRACE_SECONDS: u32 = 5;
/// Command of a container without a command in a pod where others have one.
const IDLE: [&str; 2] = ["sleep", "infinity"];
/// Default mount path of volumes.
const MOUNT_PATH: &str = "/data";

/// A requested pod with defaults filled in.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct PodRequest {
    pub(super) name: String,
    pub(super) cpu_cores_req: u32,
    pub(super) containers: Vec<ContainerRequest>,
    #[serde(default)]
    pub(super) volumes: Vec<VolumeRequest>,
    #[serde(default)]
    pub(super) config: Vec<ConfigRequest>,
    /// Additional variables from a node's own route.
    #[serde(default)]
    pub(super) environment: Option<BTreeMap<String, String>>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct ContainerRequest {
    name: Option<String>,
    image: String,
    cpu_req: f64,
    memory_req: f64,
    command: Value,
    args: Value,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct VolumeRequest {
    name: Option<String>,
    #[serde(rename = "type")]
    kind: String,
    size: f64,
    path: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct ConfigRequest {
    name: Option<String>,
    #[serde(rename = "type")]
    kind: String,
    key: String,
    value: String,
}

/// Placement and mount options of a pod.
#[derive(Clone, Debug, Default)]
pub(super) struct PodPlacement {
    /// Name of the node; `None` leaves the choice to the scheduler.
    pub(super) node: Option<String>,
    /// Directory for links to volumes, on machines that cannot mount them.
    pub(super) links: Option<PathBuf>,
}

/// A pod and its related objects.
#[derive(Debug)]
pub(super) struct Objects {
    pub(super) pod: Pod,
    pub(super) config: ConfigMap,
    pub(super) secret: Secret,
}

impl PodRequest {
    /// Returns the record of this pod, with generated names where none is given.
    ///
    /// # Errors
    /// When two volumes have the same mount path.
    pub(super) fn record(&self, id: u32) -> Result<PodRecord, String> {
        let named = |name: &Option<String>, kind: &str, n: usize| {
            name.clone().unwrap_or_else(|| format!("{}-{kind}-{:04}", self.name, n + 1))
        };
        let container = |(n, c): (usize, &ContainerRequest)| ContainerRecord {
            name: named(&c.name, "container", n),
            image: c.image.clone(),
            cpu_req: c.cpu_req,
            memory_req: c.memory_req,
            command: c.command.clone(),
            args: c.args.clone(),
        };
        let config = |(n, c): (usize, &ConfigRequest)| ConfigRecord {
            name: named(&c.name, "config", n),
            kind: c.kind.clone(),
            key: c.key.clone(),
            value: if c.kind == "secret" { String::new() } else { c.value.clone() },
        };
        let paths = mount_paths(&self.volumes)?;
        let volume = |(n, (v, path)): (usize, (&VolumeRequest, String))| VolumeRecord {
            name: named(&v.name, "volume", n),
            kind: v.kind.clone(),
            size: v.size,
            path,
        };
        Ok(PodRecord {
            id,
            name: self.name.clone(),
            cores: self.cpu_cores_req,
            containers: self.containers.iter().enumerate().map(container).collect(),
            volumes: self.volumes.iter().zip(paths).enumerate().map(volume).collect(),
            config: self.config.iter().enumerate().map(config).collect(),
        })
    }

    /// Returns the objects of this pod.
    ///
    /// # Errors
    /// As [`PodRequest::record`], and when the API cannot parse them.
    pub(super) fn objects(&self, id: u32, placement: &PodPlacement) -> Result<Objects, String> {
        let record = self.record(id)?;
        let name = pod_name(id);
        let items = |secret: bool| -> Map<String, Value> {
            let items = self.config.iter().filter(|item| (item.kind == "secret") == secret);
            items.map(|item| (item.key.clone(), item.value.clone().into())).collect()
        };
        let metadata = json!({"name": name, "namespace": NAMESPACE});
        let annotation = serde_json::to_string(&record).map_err(|error| error.to_string())?;
        // Pods leave a node when it has failed permanently, not while it restarts.
        let tolerations = ["not-ready", "unreachable"].map(
            |state| json!({"key": format!("node.kubernetes.io/{state}"), "operator": "Exists", "effect": "NoExecute"}),
        );
        let pod = json!({
            "metadata": {"name": name, "namespace": NAMESPACE, "annotations": {ANNOTATION: annotation, HEALING: COMPAT}},
            "spec": {
                "schedulerName": PROFILE,
                "nodeName": placement.node.clone().unwrap_or_default(),
                "restartPolicy": "Never",
                "runtimeClassName": if record.is_simulated() { "simulated" } else { "process" },
                "terminationGracePeriodSeconds": GRACE_SECONDS,
                "tolerations": tolerations,
                "containers": self.containers(&record, placement),
                "volumes": record.volumes.iter().enumerate().map(|(n, v)| volume(n, v, &name)).collect::<Vec<_>>(),
            },
        });
        let read = |error: DecodeError| error.to_string();
        Ok(Objects {
            pod: object::from_value(&pod).map_err(read)?,
            config: object::from_value(&json!({"metadata": metadata, "data": items(false)})).map_err(read)?,
            secret: object::from_value(&json!({"metadata": metadata, "stringData": items(true)})).map_err(read)?,
        })
    }

    fn containers(&self, record: &PodRecord, placement: &PodPlacement) -> Vec<Value> {
        let name = pod_name(record.id);
        let extra_env = self.environment.iter().flatten().map(|(key, value)| variable(key, value));
        let config_env = self.config.iter().map(|item| match item.kind.as_str() {
            "secret" => json!({"name": item.key, "valueFrom": {"secretKeyRef": {"name": name, "key": item.key}}}),
            _ => variable(&item.key, &item.value),
        });
        let env: Vec<Value> = extra_env.chain(config_env).collect();
        let milli = shares(u64::from(record.cores) * 1000, &record.containers);
        let container = |(n, (container, milli)): (usize, (&ContainerRecord, u64))| {
            let within = |path: &str| match &placement.links {
                Some(dir) => dir.join(format!("c{}", n + 1)).join(path.trim_start_matches('/')),
                None => path.into(),
            };
            // Processes see the directories of the host at their own paths.
            let mounts = record.volumes.iter().enumerate().filter(|(_, volume)| volume.kind != "hostPath");
            let mounts = mounts.map(|(n, v)| json!({"name": format!("v{}", n + 1), "mountPath": within(&v.path)}));
            let memory = (u64::from(record.cores) * MB_PER_CORE).max(container.memory_req.ceil() as u64);
            let mut object = json!({
                "name": format!("c{}", n + 1),
                "image": container.image,
                "command": command(container),
                "env": env,
                "volumeMounts": mounts.collect::<Vec<_>>(),
                "resources": {
                    // Only cores decide whether a pod fits.
                    "requests": {"cpu": format!("{milli}m"), "memory": "0"},
                    "limits": {"memory": format!("{memory}Mi")},
                },
            });
            if placement.links.is_some() {
                object["workingDir"] = within("").display().to_string().trim_end_matches('/').into();
            }
            object
        };
        record.containers.iter().zip(milli).enumerate().map(container).collect()
    }
}

impl PodRecord {
    /// Returns whether no container has a command, so that nothing runs.
    pub(super) fn is_simulated(&self) -> bool {
        self.containers.iter().all(|container| container.command.is_null())
    }
}

/// Returns the mount path of each volume, with distinct defaults.
fn mount_paths(volumes: &[VolumeRequest]) -> Result<Vec<String>, String> {
    let mut taken = BTreeSet::new();
    for (n, path) in volumes.iter().enumerate().filter_map(|(n, volume)| Some((n, volume.path.clone()?))) {
        if !taken.insert(path.clone()) {
            return Err(format!("volumes[{n}].path: another volume is already mounted at {path:?}"));
        }
    }
    let free = |taken: &mut BTreeSet<String>| {
        let mut paths = std::iter::once(MOUNT_PATH.to_owned()).chain((2..).map(|n| format!("{MOUNT_PATH}-{n}")));
        paths.find(|path| taken.insert(path.clone())).unwrap_or_default()
    };
    Ok(volumes.iter().map(|volume| volume.path.clone().unwrap_or_else(|| free(&mut taken))).collect())
}

/// Builds a volume of the pod; `objects` is the name of its objects.
fn volume(n: usize, volume: &VolumeRecord, objects: &str) -> Value {
    let mut object = json!({"name": format!("v{}", n + 1)});
    let (source, spec) = match volume.kind.as_str() {
        "hostPath" => ("hostPath", json!({"path": volume.path, "type": "DirectoryOrCreate"})),
        "configMap" => ("configMap", json!({"name": objects})),
        "secret" => ("secret", json!({"secretName": objects})),
        _ => ("emptyDir", json!({"sizeLimit": format!("{}M", (volume.size * 1000.0).ceil() as u64)})),
    };
    object[source] = spec;
    object
}

/// Builds an environment variable with a literal value.
fn variable(key: &str, value: &str) -> Value {
    json!({"name": key, "value": literal(value)})
}

/// Escapes a text so that the node expands no variables in it.
fn literal(text: &str) -> String {
    text.replace('$', "$$")
}

/// Returns the command line of a container. A string is for the shell, followed by the arguments.
fn command(container: &ContainerRecord) -> Vec<String> {
    let words = |value: &Value| -> Vec<String> {
        let words = value.as_array().into_iter().flatten().filter_map(Value::as_str);
        words.chain(value.as_str()).map(literal).collect()
    };
    match &container.command {
        Value::Null => IDLE.map(str::to_owned).to_vec(),
        // Arguments in a list are passed to the program unchanged.
        Value::String(line) if container.args.is_array() => {
            let line = literal(&format!("{line} \"$@\""));
            ["sh".to_owned(), "-c".to_owned(), line, "sh".to_owned()]
                .into_iter()
                .chain(words(&container.args))
                .collect()
        }
        Value::String(line) => {
            let args = container.args.as_str().map(|args| format!(" {args}")).unwrap_or_default();
            vec!["sh".to_owned(), "-c".to_owned(), literal(&format!("{line}{args}"))]
        }
        list => words(list).into_iter().chain(words(&container.args)).collect(),
    }
}

/// Divides an amount among containers in proportion to their requests, without a remainder.
fn shares(amount: u64, containers: &[ContainerRecord]) -> Vec<u64> {
    let sum: f64 = containers.iter().map(|container| container.cpu_req).sum();
    let share = |container: &ContainerRecord| (amount as f64 * container.cpu_req / sum).floor() as u64;
    let mut shares: Vec<u64> = containers.iter().map(share).collect();
    let given: u64 = shares.iter().sum();
    if let Some(first) = shares.first_mut() {
        *first += amount.saturating_sub(given);
    }
    shares
}

/// Returns the directory with links to a pod's volumes, for machines that cannot mount them.
pub(super) fn links(data_dir: &Path, id: u32) -> PathBuf {
    data_dir.join("kube9").join("work").join(pod_name(id))
}

#[cfg(test)]
mod tests {
    use super::super::routes::POD;
    use super::*;

    fn request(body: Value) -> PodRequest {
        let checked = super::super::fields::check(&body, POD).expect("good");
        serde_json::from_value(Value::Object(checked.object)).expect("of the table's form")
    }

    #[test]
    fn omitted_fields_get_the_kube9_defaults() {
        let record = request(json!({"name": "web", "cpu_cores_req": 2, "containers": [{}], "volumes": [{}, {}]}));
        let record = record.record(7).expect("good");
        let container = &record.containers[0];
        assert_eq!((container.name.as_str(), container.image.as_str()), ("web-container-0001", "nginx:latest"));
        assert_eq!((container.cpu_req, container.memory_req, record.is_simulated()), (0.1, 128.0, true));
        let paths: Vec<&str> = record.volumes.iter().map(|volume| volume.path.as_str()).collect();
        assert_eq!(paths, ["/data", "/data-2"]);
    }

    #[test]
    fn two_volumes_cannot_share_a_mount_path() {
        let volumes = json!([{"path": "/a"}, {"path": "/a/"}]);
        let pod = request(json!({"name": "web", "cpu_cores_req": 1, "containers": [{}], "volumes": volumes}));
        let error = pod.record(1).expect_err("refused");
        assert!(error.starts_with("volumes[1].path"), "{error}");
    }

    #[test]
    fn containers_share_the_cores_of_their_pod_and_commands_reach_the_shell_as_they_are() {
        let containers = json!([
            {"command": "echo $(date) $$", "args": "$HOME", "cpu_req": 1},
            {"command": ["a", "$(B)"], "args": ["c"], "cpu_req": 2},
            {"cpu_req": 0.001, "command": "run", "args": ["a b"]},
            {},
        ]);
        let pod = request(json!({"name": "web", "cpu_cores_req": 3, "containers": containers}));
        let pod = pod.objects(7, &PodPlacement::default()).expect("good").pod;
        let command = |n: usize| pod.spec.containers[n].command.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(command(0), ["sh", "-c", "echo $$(date) $$$$ $$HOME"]);
        assert_eq!(command(1), ["a", "$$(B)", "c"]);
        assert_eq!(command(2), ["sh", "-c", "run \"$$@\"", "sh", "a b"]);
        assert_eq!(command(3), IDLE);
        assert_eq!(pod.requests().cpu_milli, 3000);
    }

    #[test]
    fn secrets_are_in_no_annotation_and_config_reaches_variables_and_files() {
        let config = json!([{"key": "A", "value": "1$(B)"}, {"type": "secret", "key": "PASS", "value": "hush"}]);
        let pod = request(json!({"name": "web", "cpu_cores_req": 1, "containers": [{}], "config": config}));
        let Objects { pod, config, secret } = pod.objects(7, &PodPlacement::default()).expect("good");
        assert!(!serde_json::to_string(&pod).expect("JSON").contains("hush"));
        assert_eq!(pod.spec.containers[0].env[0].value, "1$$(B)");
        assert_eq!((config.data.get("A").map(|a| a.as_str()), config.data.get("PASS")), (Some("1$(B)"), None));
        assert_eq!(secret.string_data.get("PASS").map(|pass| pass.as_str()), Some("hush"));
    }

    #[test]
    fn where_nothing_can_be_mounted_volumes_are_below_the_working_directory() {
        let volumes = json!([{"path": "/data/in"}, {"type": "hostPath", "path": "/srv"}]);
        let pod = request(json!({"name": "web", "cpu_cores_req": 1, "containers": [{}], "volumes": volumes}));
        let placement = PodPlacement { node: None, links: Some("/d/pod-7".into()) };
        let container = &pod.objects(7, &placement).expect("good").pod.spec.containers[0];
        assert_eq!(container.working_dir, "/d/pod-7/c1");
        let mounts: Vec<&str> = container.volume_mounts.iter().map(|mount| mount.mount_path.as_str()).collect();
        assert_eq!(mounts, ["/d/pod-7/c1/data/in"]);
    }
}
