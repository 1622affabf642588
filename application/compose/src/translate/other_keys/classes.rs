//! The class of each key for which the model has no field. A key that is missing here is refused.

use serde_json::Value;

/// What happens if a file sets a key.
#[derive(Clone, Copy)]
pub(super) enum Class {
    /// The translation of its service reads it.
    Applied,
    /// It tunes the service or relaxes a restriction, so it gets a warning with this remedy.
    Harmless(&'static str),
    /// The service would not work without it, so it is refused with this remedy.
    Needed(&'static str),
    /// It gives the service access to the Docker engine, so it is refused.
    NeedsEngine,
    /// It restricts the service, so it is refused, unless its value asks for no more than every container gets.
    Restricting { risk: &'static str, remedy: &'static str, is_harmless: fn(&Value) -> bool },
}

const fn restricting(risk: &'static str, remedy: &'static str, is_harmless: fn(&Value) -> bool) -> Class {
    Class::Restricting { risk, remedy, is_harmless }
}

const CPU: Class =
    Class::Harmless("limit the CPU with `cpus`, or reserve it with `deploy.resources.reservations.cpus`");
const ADDRESSES: Class =
    Class::Harmless("the cluster chooses the addresses: connect to the name of the service, and remove this key");
const PLUGIN: Class = Class::Needed("it needs a Docker plugin: run that program as a service with an image");
const TEMPLATE: Class = Class::Needed("write the final text, with variables of the Compose file if needed");

/// The classes of space-separated keys in one part of a file.
pub(super) type Table = &'static [(&'static str, Class)];

pub(super) const PROJECT: Table = &[("version", Class::Harmless("it is obsolete: remove it")), ("models", PLUGIN)];

pub(super) const SERVICE: Table = &[
    ("cpu_quota cpu_period logging", Class::Applied),
    (
        "runtime",
        restricting("run outside of that runtime's sandbox", "remove this key. For a GPU, write `gpus: all`", |name| {
            is_among(name, &["runc", "crun", "io.containerd.runc.v2", "nvidia", "amd"])
        }),
    ),
    (
        "userns_mode",
        restricting("run as a user of the host", "remove this key, and set a non-root `user`", |mode| {
            is_among(mode, &["host"])
        }),
    ),
    (
        "isolation",
        restricting("share the host's kernel", "remove this key", |kind| is_among(kind, &["default", "process"])),
    ),
    (
        "cgroup_parent",
        restricting("escape that cgroup's limits", "replace this key with `cpus` and `mem_limit`", is_empty),
    ),
    ("cpuset", restricting("use every CPU", "replace this key with `cpus`", is_empty)),
    ("storage_opt", restricting("be able to fill the disk", "remove this key, and set `read_only: true`", is_empty)),
    ("blkio_config", restricting("use the disk at full speed", "remove this key", has_only_weights)),
    ("networks.driver_opts", restricting("run without these settings", "move them to `sysctls`", is_empty)),
    (
        "volumes.bind.recursive",
        restricting("see the mounts below that path", "remove this key, and mount a narrower path", |mode| {
            is_among(mode, &["enabled", "writable", "readonly"])
        }),
    ),
    (
        "pre_start",
        Class::Needed("make the step a service, and wait for it with `condition: service_completed_successfully`"),
    ),
    ("volumes.image", Class::Needed("remove it, and mount the whole image")),
    ("provider models", PLUGIN),
    ("use_api_socket", Class::NeedsEngine),
    ("credential_spec", Class::Needed("it is for Windows containers: use an image for Linux")),
    (
        "attach",
        Class::Harmless("the node keeps and rotates the logs: read them with `steer logs`, and remove this key"),
    ),
    // Docker uses the first two only on Windows, and the others grant real-time scheduling.
    ("cpu_count cpu_percent cpu_rt_period cpu_rt_runtime", CPU),
    // A container with a memory limit gets no swap at all.
    (
        "mem_swappiness memswap_limit oom_kill_disable oom_score_adj",
        Class::Harmless("limit the memory with `mem_limit`, or reserve it with `mem_reservation`"),
    ),
    ("device_cgroup_rules", Class::Harmless("list the files in `devices`")),
    ("mac_address networks.mac_address networks.ipv4_address networks.ipv6_address networks.link_local_ips", ADDRESSES),
    ("external_links", Class::Harmless("put both services on a network that has a `name`, and use the service's name")),
    // Only Swarm acts on these. Docker Compose ignores them too.
    ("deploy.placement", Class::Harmless("print the manifests with `steer convert`, and give the pod a nodeSelector")),
    (
        "deploy.rollback_config deploy.update_config.delay deploy.update_config.failure_action \
         deploy.update_config.max_failure_ratio deploy.update_config.monitor",
        Class::Harmless(
            "a rollout continues once its new pods are ready, and `steer rollout undo` reverts it: remove this key",
        ),
    ),
    ("volumes.consistency", Class::Harmless("it is for Docker on macOS: remove it")),
    ("uts cgroup", Class::Harmless("each pod has its own namespaces: remove this key")),
    (
        "build.entitlements build.isolation build.no_cache_filter build.privileged build.provenance build.sbom \
         build.ulimits",
        Class::Harmless("remove it, or build the image yourself and add it with `steer image load`"),
    ),
    (
        "pull_refresh_after gpus.options volumes.volume.labels networks.gw_priority networks.interface_name \
         networks.priority deploy.endpoint_mode deploy.resources.reservations.generic_resources \
         deploy.resources.reservations.devices.options",
        Class::Harmless("a cluster has no such setting: remove this key"),
    ),
];

pub(super) const NETWORK: Table = &[
    (
        "driver_opts",
        restricting(
            "run without the isolation that these options can add",
            "remove this key. To isolate services, use separate networks, `internal: true`, or an address in `ports`",
            isolates_nothing,
        ),
    ),
    ("attachable", Class::Harmless("every pod with the network's label joins the network: remove this key")),
    ("enable_ipv4 enable_ipv6", Class::Harmless("containers have IPv4 only: remove this key")),
    ("ipam", ADDRESSES),
];

/// The keys of secrets and configs.
pub(super) const FILE: Table = &[
    ("template_driver", TEMPLATE),
    ("driver driver_opts", Class::Harmless("the content comes from `file` or `environment`: remove this key")),
];

pub(super) fn of(table: Table, key: &str) -> Option<Class> {
    table.iter().find(|(keys, _)| keys.split(' ').any(|listed| listed == key)).map(|(_, class)| *class)
}

/// Returns whether a value is empty, as it is after an optional variable without a value.
fn is_empty(value: &Value) -> bool {
    value == "" || value.as_object().is_some_and(|entries| entries.is_empty())
}

fn is_among(value: &Value, texts: &[&str]) -> bool {
    is_empty(value) || texts.iter().any(|text| value == text)
}

fn has_only_weights(config: &Value) -> bool {
    config.as_object().is_some_and(|keys| keys.keys().all(|key| key == "weight" || key == "weight_device"))
}

/// Returns whether a network's driver options only name its devices, tune it, or repeat Docker's defaults.
fn isolates_nothing(options: &Value) -> bool {
    let is_harmless = |(name, value): (&String, &Value)| match name.rsplit('.').next().unwrap_or_default() {
        "mtu" | "name" | "container_iface_prefix" | "parent" | "ipvlan_mode" | "trusted_host_interfaces" => true,
        "enable_icc" | "enable_ip_masquerade" => *value == true || *value == 1 || is_among(value, &["true", "1"]),
        "host_binding_ipv4" => value == "0.0.0.0",
        "macvlan_mode" => value == "bridge",
        _ => false,
    };
    options.as_object().is_some_and(|options| options.iter().all(is_harmless))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the string literals that follow each occurrence of `start`, up to the end of their list.
    fn listed_after<'a>(source: &'a str, start: &str) -> Vec<&'a str> {
        let lists = source.split(start).skip(1).filter_map(|rest| rest.split(']').next());
        lists.flat_map(|list| list.split('"').skip(1).step_by(2)).collect()
    }

    #[test]
    fn every_key_that_the_loader_allows_has_a_class() {
        let sources = [
            include_str!("../../load/decode.rs"),
            include_str!("../../load/decode/build.rs"),
            include_str!("../../load/decode/deploy.rs"),
            include_str!("../../load/decode/mounts.rs"),
            include_str!("../../load/decode/service.rs"),
        ]
        .concat();
        let allowed =
            [listed_after(&sources, ".allow(&["), listed_after(&sources, "OTHER_KEYS: &[&str] = &[")].concat();
        assert!(allowed.contains(&"runtime") && allowed.contains(&"ipam"), "{allowed:?}");
        let rows = [PROJECT, SERVICE, NETWORK, FILE].concat();
        let keys = rows.iter().flat_map(|(keys, _)| keys.split(' '));
        let classified: Vec<&str> = keys.filter_map(|key| key.rsplit('.').next()).collect();
        let missing: Vec<&str> = allowed.into_iter().filter(|key| !classified.contains(key)).collect();
        assert!(missing.is_empty(), "add these keys to a table: {missing:?}");
    }
}
