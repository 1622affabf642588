//! The keys of a Compose service that the fields of its objects come from.

use steersman_domain::compose::variables::HELPER_PREFIX;
use steersman_domain::compose::{
    ALIASES, DEPENDS_ON, DOMAIN_NAME, EXTRA_HOSTS, FILL_VOLUMES, HEALTH_CHECK, IMAGE_ID, IMAGE_SOURCE, Lines,
    NETWORK_LABEL_PREFIX, REQUIRES_VOLUMES, RESTART, STOP_SIGNAL, USER,
};

/// Keys that have the same effect. The one that a service has written counts, or else the first.
pub(super) type Keys = &'static [&'static str];

pub(super) const IMAGE: Keys = &["image", "build"];
pub(super) const MEMORY_LIMIT: Keys = &["mem_limit", "deploy.resources.limits.memory"];
pub(super) const CPU_LIMIT: Keys = &["cpus", "deploy.resources.limits.cpus"];
pub(super) const HEALTH: Keys = &["healthcheck.test", "healthcheck"];
pub(super) const MOUNTS: Keys = &["volumes", "secrets", "configs", "tmpfs", "volumes_from"];
pub(super) const REPLICAS: Keys = &["deploy.replicas", "scale"];
pub(super) const VARIABLES: Keys = &["environment", "env_file"];

/// The fields, by a part of their path. The first one that a path has counts.
const FIELDS: &[(&str, Keys)] = &[
    ("env", VARIABLES),
    ("resources.limits.memory", MEMORY_LIMIT),
    ("resources.requests.memory", &["mem_reservation", "deploy.resources.reservations.memory"]),
    ("resources.limits.cpu", CPU_LIMIT),
    ("resources.requests.cpu", &["deploy.resources.reservations.cpus"]),
    ("resources", &["devices", "gpus"]),
    ("timeoutSeconds", &["healthcheck.timeout"]),
    ("periodSeconds", &["healthcheck.interval"]),
    ("failureThreshold", &["healthcheck.retries"]),
    ("readinessProbe", &["healthcheck"]),
    ("postStart", &["post_start"]),
    ("preStop", &["pre_stop"]),
    ("volumes.configMap", &["configs", "volumes"]),
    ("volumes.secret", &["secrets", "volumes"]),
    ("volumeMounts", MOUNTS),
    ("volumes", MOUNTS),
    ("image", IMAGE),
    ("imagePullPolicy", &["pull_policy"]),
    ("command", &["entrypoint", "command"]),
    ("args", &["command"]),
    ("workingDir", &["working_dir"]),
    ("ports", &["ports"]),
    ("replicas", REPLICAS),
    ("restartPolicy", &["restart"]),
    ("backoffLimit", &["restart"]),
    ("strategy", &["deploy.update_config"]),
    ("terminationGracePeriodSeconds", &["stop_grace_period"]),
    ("runAsUser", &["user"]),
    ("runAsGroup", &["user"]),
    ("runAsNonRoot", &["user"]),
    ("supplementalGroups", &["group_add"]),
    ("readOnlyRootFilesystem", &["read_only"]),
    ("privileged", &["privileged"]),
    ("capabilities.add", &["cap_add"]),
    ("capabilities.drop", &["cap_drop"]),
    ("sysctls", &["sysctls"]),
    ("securityContext", &["security_opt"]),
    ("hostNetwork", &["network_mode"]),
    ("hostPID", &["pid"]),
    ("hostIPC", &["ipc"]),
    ("hostAliases", &["extra_hosts"]),
    ("hostname", &["hostname"]),
    ("hostnameOverride", &["hostname"]),
    ("dnsPolicy", &["dns"]),
    ("dnsConfig", &["dns", "dns_search", "dns_opt"]),
    ("shareProcessNamespace", &["init"]),
    ("tty", &["tty"]),
    ("stdin", &["stdin_open"]),
];

/// The annotations and labels, by the start of their names.
const METADATA: &[(&str, Keys)] = &[
    (DEPENDS_ON, &["depends_on"]),
    (RESTART, &["restart"]),
    (HEALTH_CHECK, &["healthcheck"]),
    (USER, &["user"]),
    (STOP_SIGNAL, &["stop_signal"]),
    (EXTRA_HOSTS, &["extra_hosts"]),
    (DOMAIN_NAME, &["domainname"]),
    (FILL_VOLUMES, &["volumes"]),
    (IMAGE_ID, IMAGE),
    (IMAGE_SOURCE, IMAGE),
    (REQUIRES_VOLUMES, IMAGE),
    (ALIASES, &["networks", "container_name", "hostname"]),
    (NETWORK_LABEL_PREFIX, &["networks"]),
    // The remaining annotation of a template is the checksum of the files that its container reads.
    ("steersman.io", &["configs", "secrets"]),
    ("", &["labels", "annotations"]),
];

/// Returns the key that a service has written among some with the same effect.
pub(super) fn written(keys: Keys, lines: &Lines) -> Option<&'static str> {
    keys.iter().copied().find(|key| lines.place(key).is_some())
}

/// Returns the name of the annotation or the label that a path leads to.
pub(super) fn metadata_name(path: &str) -> Option<&str> {
    let (_, name) = path.split_once("metadata.annotations").or_else(|| path.split_once("metadata.labels"))?;
    name.strip_prefix('.').or_else(|| name.strip_prefix('[')?.strip_suffix(']'))
}

/// Returns the key for a field, such as `environment.MODE` for `spec.template.spec.containers[web].env[MODE].value`.
pub(super) fn of_field(path: &str, lines: &Lines) -> Option<String> {
    let (_, keys) = match metadata_name(path) {
        Some(name) => METADATA.iter().find(|(start, _)| name.starts_with(start))?,
        None => {
            // The names in brackets are the user's, and may be any word.
            let bare: String = path.split(['[', ']']).step_by(2).collect();
            FIELDS.iter().find(|(field, _)| format!(".{bare}.").contains(&format!(".{field}.")))?
        }
    };
    let key = written(keys, lines).unwrap_or(keys[0]);
    let variable = path.split_once(".env[").and_then(|(_, rest)| rest.split_once(']'));
    Some(variable.map_or_else(|| key.to_owned(), |(name, _)| of_variable(name, lines)))
}

/// Returns the key for a variable. A service with an `env_file` has the variables without a line from there.
fn of_variable(name: &str, lines: &Lines) -> String {
    if let Some(variable) = name.strip_prefix(HELPER_PREFIX) {
        return format!("${{{variable}}}");
    }
    let own = format!("environment.{name}");
    if lines.place(&own).is_none() && lines.place("env_file").is_some() { format!("env_file.{name}") } else { own }
}

/// Returns the place of a key, or of the nearest key above it. If a text names an entry of that key, such as a variable or
/// a port, it returns the place of the entry.
pub(super) fn place(key: &str, text: &str, lines: &Lines) -> Option<String> {
    let mut words = text.split(|letter: char| !letter.is_alphanumeric() && !"_-/.".contains(letter));
    let entries: Vec<&str> = lines.keys().filter_map(|other| other.strip_prefix(key)?.strip_prefix('.')).collect();
    let named = words.find_map(|word| entries.iter().find(|entry| is_named(entry, word)));
    let entry = named.and_then(|entry| lines.place(&format!("{key}.{entry}")));
    entry.or_else(|| lines.place(key)).or_else(|| lines.place(key.split_once('.')?.0))
}

/// Returns whether a word of a text is an entry of a key, or a path below that entry.
fn is_named(entry: &str, word: &str) -> bool {
    word.trim_end_matches('.') == entry || (entry.starts_with('/') && word.starts_with(&format!("{entry}/")))
}
