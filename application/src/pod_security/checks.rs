//! The rules of the Pod Security Standards. Order and words are those of Kubernetes, since tools match on them.
//!
//! They read JSON, as most of these fields have no effect here and so no Rust type.

use super::{Level, Standard};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;
use steersman_domain::{KubernetesVersion, Str};

const DEFAULT_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP \
    SETGID SETPCAP SETUID SYS_CHROOT";
const RESTRICTED_VOLUMES: &str =
    "configMap csi downwardAPI emptyDir ephemeral image persistentVolumeClaim projected secret";
/// With the release that first allows them.
const SAFE_SYSCTLS: [(u32, &str); 7] = [
    (0, "kernel.shm_rmid_forced net.ipv4.ip_local_port_range net.ipv4.tcp_syncookies net.ipv4.ping_group_range"),
    (0, "net.ipv4.ip_unprivileged_port_start"),
    (27, "net.ipv4.ip_local_reserved_ports"),
    (29, "net.ipv4.tcp_keepalive_time net.ipv4.tcp_keepalive_intvl net.ipv4.tcp_keepalive_probes"),
    (29, "net.ipv4.tcp_fin_timeout"),
    (32, "net.ipv4.tcp_rmem net.ipv4.tcp_wmem"),
    (37, "net.ipv4.tcp_slow_start_after_idle net.ipv4.tcp_notsent_lowat"),
];
const CONFINED_PROFILES: &str = "RuntimeDefault Localhost";

/// A pod, or the template of pods.
#[derive(Debug)]
pub struct Subject {
    /// Its `metadata` and `spec`.
    pub template: Value,
    /// The runtime that would run it.
    pub handler: Str,
    /// The served version, which is the latest that a standard can have.
    pub version: KubernetesVersion,
    /// True if `hostUsers: false` relaxes the rules, as since Kubernetes 1.35. No runtime gives a pod a user
    /// namespace of its own, so only test clusters may take the field at its word.
    pub trusts_user_namespaces: bool,
}

/// A rule that a pod breaks.
#[derive(Debug)]
pub struct Violation {
    /// The name of the rule.
    pub reason: String,
    detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.reason, self.detail)
    }
}

impl Subject {
    /// Returns the rules of a standard that it breaks.
    pub fn violations(&self, standard: Standard) -> Vec<Violation> {
        if standard.is_privileged() {
            return Vec::new();
        }
        let spec = &self.template["spec"];
        let lists = ["initContainers", "containers", "ephemeralContainers"];
        let pod = Pod {
            annotations: &self.template["metadata"]["annotations"],
            spec,
            containers: lists.iter().flat_map(|list| items(&spec[list])).collect(),
            minor: standard.minor.unwrap_or(u32::MAX).min(self.version.minor().into()),
        };
        let is_restricted = standard.level == Level::Restricted;
        let restricts = |since| is_restricted && pod.minor >= since;
        let restricts_linux = |since| restricts(since) && (pod.minor < 25 || spec["os"]["name"] != "windows");
        let has_own_users = self.trusts_user_namespaces && pod.minor >= 35 && spec["hostUsers"] == false;
        let rules: [(bool, Rule); 19] = [
            (true, app_armor),
            (!restricts(22), added_capabilities),
            (true, host_namespaces),
            (!is_restricted, host_paths),
            (true, host_ports),
            (pod.minor >= 34, probed_hosts),
            (true, privileged),
            (!restricts(35) && !has_own_users, proc_mount),
            (true, se_linux),
            (!restricts(19), if pod.minor < 19 { seccomp_annotations } else { seccomp }),
            (true, sysctls),
            (true, host_process),
            (restricts_linux(8), escalation),
            (restricts_linux(22), all_capabilities),
            (restricts(35), proc_mount),
            (is_restricted, volume_types),
            (is_restricted && !has_own_users, non_root),
            (restricts(23) && !has_own_users, root_user),
            (restricts_linux(19), required_seccomp),
        ];
        let broken = rules.into_iter().filter(|(applies, _)| *applies).filter_map(|(_, rule)| rule(&pod));
        broken.chain(self.host_runtime()).collect()
    }

    /// Kubernetes has no such pods, so no policy that was written for it stops them.
    fn host_runtime(&self) -> Option<Violation> {
        let detail =
            || format!("runtime {:?} runs programs directly on the host: use a container image", self.handler.as_str());
        when(matches!(self.handler.as_str(), "process" | "task"), "host runtime", detail)
    }
}

type Rule = fn(&Pod<'_>) -> Option<Violation>;

struct Pod<'a> {
    annotations: &'a Value,
    spec: &'a Value,
    containers: Vec<&'a Value>,
    minor: u32,
}

/// The parts of a pod that have forbidden values.
#[derive(Default)]
struct Found {
    in_pod: bool,
    names: Vec<String>,
    values: BTreeSet<String>,
}

impl Found {
    fn among<'a, I>(parts: impl IntoIterator<Item = &'a Value>, forbidden: impl Fn(&'a Value) -> I) -> Found
    where
        I: IntoIterator<Item: ToString>,
    {
        let mut found = Found::default();
        for part in parts {
            let values: Vec<String> = forbidden(part).into_iter().map(|value| value.to_string()).collect();
            found.names.extend(values.first().map(|_| text(&part["name"]).to_owned()));
            found.values.extend(values);
        }
        found
    }

    fn is_any(&self) -> bool {
        self.in_pod || !self.names.is_empty()
    }

    /// Returns a text such as `pod and containers "a", "b"`.
    fn setters(&self) -> String {
        let containers = (!self.names.is_empty()).then(|| listed("container", &self.names));
        self.in_pod.then(|| "pod".to_owned()).into_iter().chain(containers).collect::<Vec<_>>().join(" and ")
    }

    fn verb(&self) -> &'static str {
        if self.names.len() == 1 { "uses" } else { "use" }
    }

    /// Returns a violation whose detail goes on after the setters.
    fn violation(&self, reason: &str, demand: impl fmt::Display) -> Option<Violation> {
        when(self.is_any(), reason, || format!("{} {demand}", self.setters()))
    }
}

impl<'a> Pod<'a> {
    /// Searches the security contexts of the containers.
    fn in_containers<I: IntoIterator<Item: ToString>>(&self, forbidden: impl Fn(&'a Value) -> I) -> Found {
        Found::among(self.containers.iter().copied(), |container| forbidden(&container["securityContext"]))
    }

    /// Searches these and the security context of the pod.
    fn in_contexts<I: IntoIterator<Item: ToString>>(&self, forbidden: impl Fn(&'a Value) -> I) -> Found {
        let mut found = self.in_containers(&forbidden);
        let own = Found::among([self.spec], |spec| forbidden(&spec["securityContext"]));
        found.in_pod = own.is_any();
        found.values.extend(own.values);
        found
    }

    /// Returns a violation for the containers that have a field neither themselves nor from the pod.
    fn requires(&self, field: &str, reason: &str, demand: &str) -> Option<Violation> {
        let is_inherited = !self.spec["securityContext"][field].is_null();
        let found = self.in_containers(|context| flag(!is_inherited && context[field].is_null()));
        when(found.is_any(), reason, || format!("pod or {} must set securityContext.{field}{demand}", found.setters()))
    }

    /// Returns the annotations with a profile that may be unconfined.
    fn open_profiles(&self, is_key: impl Fn(&str) -> bool, allowed: &[&str]) -> Vec<String> {
        let all = self.annotations.as_object().into_iter().flatten().map(|(key, value)| (key, text(value)));
        let open =
            all.filter(|(key, value)| is_key(key) && !allowed.contains(value) && !value.starts_with("localhost/"));
        open.map(|(key, value)| format!("{key}={value:?}")).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn is_among(words: &str, word: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

/// Returns a value that is set, unless it is one of the words.
fn other_than<'a>(words: &str, value: &'a Value) -> Option<&'a str> {
    (!value.is_null() && !is_among(words, text(value))).then(|| text(value))
}

/// Returns a forbidden value that needs no mention.
fn flag(is_forbidden: bool) -> Option<&'static str> {
    is_forbidden.then_some("")
}

fn quoted<'a>(values: impl IntoIterator<Item = &'a String>) -> String {
    values.into_iter().map(|value| format!("\"{value}\"")).collect::<Vec<_>>().join(", ")
}

fn plural(noun: &str, count: usize) -> String {
    format!("{noun}{}", if count == 1 { "" } else { "s" })
}

fn listed<'a>(noun: &str, values: impl IntoIterator<Item = &'a String, IntoIter: ExactSizeIterator>) -> String {
    let values = values.into_iter();
    format!("{} {}", plural(noun, values.len()), quoted(values))
}

fn when(is_broken: bool, reason: &str, detail: impl FnOnce() -> String) -> Option<Violation> {
    is_broken.then(|| Violation { reason: reason.to_owned(), detail: detail() })
}

fn app_armor(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.in_contexts(|context| other_than(CONFINED_PROFILES, &context["appArmorProfile"]["type"]));
    let is_key = |key: &str| key.starts_with("container.apparmor.security.beta.kubernetes.io/");
    let annotations = pod.open_profiles(is_key, &["", "runtime/default"]);
    let count = found.values.len() + annotations.len();
    when(count > 0, &plural("forbidden AppArmor profile", count), || {
        let annotated = (!annotations.is_empty()).then(|| plural("annotation", annotations.len()));
        let setters: Vec<String> = found.is_any().then(|| found.setters()).into_iter().chain(annotated).collect();
        let values = quoted(found.values.iter().chain(&annotations));
        format!("{} must not set AppArmor profile type to {values}", setters.join(" and "))
    })
}

fn additions(pod: &Pod<'_>, allowed: &str, reason: &str) -> Option<Violation> {
    let found = pod.in_containers(|it| items(&it["capabilities"]["add"]).filter_map(|name| other_than(allowed, name)));
    found.violation(reason, format!("must not include {} in securityContext.capabilities.add", quoted(&found.values)))
}

fn added_capabilities(pod: &Pod<'_>) -> Option<Violation> {
    additions(pod, DEFAULT_CAPABILITIES, "non-default capabilities")
}

fn all_capabilities(pod: &Pod<'_>) -> Option<Violation> {
    let reason = "unrestricted capabilities";
    let kept = pod.in_containers(|context| flag(!items(&context["capabilities"]["drop"]).any(|name| name == "ALL")));
    let kept = kept.violation(reason, r#"must set securityContext.capabilities.drop=["ALL"]"#);
    let both = kept.into_iter().chain(additions(pod, "NET_BIND_SERVICE", reason));
    both.reduce(|first, second| Violation { detail: format!("{}; {}", first.detail, second.detail), ..first })
}

fn host_namespaces(pod: &Pod<'_>) -> Option<Violation> {
    let shared = ["hostNetwork", "hostPID", "hostIPC"].into_iter().filter(|field| pod.spec[field] == true);
    let shared: Vec<String> = shared.map(|field| format!("{field}=true")).collect();
    when(!shared.is_empty(), "host namespaces", || shared.join(", "))
}

fn host_paths(pod: &Pod<'_>) -> Option<Violation> {
    let found = Found::among(items(&pod.spec["volumes"]), |volume| flag(!volume["hostPath"].is_null()));
    when(found.is_any(), "hostPath volumes", || listed("volume", &found.names))
}

fn volume_types(pod: &Pod<'_>) -> Option<Violation> {
    let found = Found::among(items(&pod.spec["volumes"]), |volume| {
        let fields = volume.as_object().into_iter().flatten().filter(|(key, value)| *key != "name" && !value.is_null());
        fields.map(|(key, _)| key).filter(|source| !is_among(RESTRICTED_VOLUMES, source))
    });
    when(found.is_any(), "restricted volume types", || {
        format!(
            "{} {} {}",
            listed("volume", &found.names),
            found.verb(),
            listed("restricted volume type", &found.values)
        )
    })
}

fn host_ports(pod: &Pod<'_>) -> Option<Violation> {
    let found = Found::among(pod.containers.iter().copied(), |container| {
        items(&container["ports"]).map(|port| &port["hostPort"]).filter(|port| !port.is_null() && **port != 0)
    });
    let ports = Vec::from_iter(found.values.iter().map(String::as_str));
    found.violation("hostPort", format!("{} {} {}", found.verb(), plural("hostPort", ports.len()), ports.join(", ")))
}

fn probed_hosts(pod: &Pod<'_>) -> Option<Violation> {
    let mut found = Found::among(pod.containers.iter().copied(), |container| {
        let probes = ["livenessProbe", "readinessProbe", "startupProbe"].map(|probe| &container[probe]);
        let hooks = ["postStart", "preStop"].map(|hook| &container["lifecycle"][hook]);
        let hosts = probes.into_iter().chain(hooks).flat_map(|it| [&it["httpGet"]["host"], &it["tcpSocket"]["host"]]);
        hosts.filter_map(|host| other_than("", host))
    });
    found.names.sort();
    let reason = "probe or lifecycle host";
    found.violation(reason, format!("{} {}", found.verb(), listed(reason, &found.values)))
}

fn privileged(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.in_containers(|context| flag(context["privileged"] == true));
    found.violation("privileged", "must not set securityContext.privileged=true")
}

fn proc_mount(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.in_containers(|context| other_than("Default", &context["procMount"]));
    found.violation("procMount", format!("must not set securityContext.procMount to {}", quoted(&found.values)))
}

fn se_linux(pod: &Pod<'_>) -> Option<Violation> {
    let engine = if pod.minor >= 31 { "container_engine_t" } else { "" };
    let types = format!(" container_t container_init_t container_kvm_t {engine}");
    let forbidden = |context: &Value, field: &str| {
        other_than(if field == "type" { &types } else { "" }, &context["seLinuxOptions"][field]).map(str::to_owned)
    };
    let fields = ["type", "user", "role"];
    let details = fields.into_iter().filter_map(|field| {
        let found = Some(pod.in_contexts(|context| forbidden(context, field))).filter(Found::is_any)?;
        Some(if field == "type" { listed(field, &found.values) } else { format!("{field} may not be set") })
    });
    let details = details.collect::<Vec<_>>().join("; ");
    let found = pod.in_contexts(|context| fields.into_iter().find_map(|field| forbidden(context, field)));
    found.violation("seLinuxOptions", format!("set forbidden securityContext.seLinuxOptions: {details}"))
}

fn seccomp_annotations(pod: &Pod<'_>) -> Option<Violation> {
    let names: BTreeSet<&str> = pod.containers.iter().map(|container| text(&container["name"])).collect();
    let is_key = |key: &str| {
        key == "seccomp.security.alpha.kubernetes.io/pod"
            || key.strip_prefix("container.seccomp.security.alpha.kubernetes.io/").is_some_and(|it| names.contains(it))
    };
    let open = pod.open_profiles(is_key, &["runtime/default", "docker/default"]);
    when(!open.is_empty(), "seccompProfile", || {
        format!("forbidden {} {}", plural("annotation", open.len()), open.join(", "))
    })
}

fn seccomp(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.in_contexts(|context| other_than(CONFINED_PROFILES, &context["seccompProfile"]["type"]));
    let demand = format!("must not set securityContext.seccompProfile.type to {}", quoted(&found.values));
    found.violation("seccompProfile", demand)
}

fn required_seccomp(pod: &Pod<'_>) -> Option<Violation> {
    let demand = r#".type to "RuntimeDefault" or "Localhost""#;
    seccomp(pod).or_else(|| pod.requires("seccompProfile", "seccompProfile", demand))
}

fn sysctls(pod: &Pod<'_>) -> Option<Violation> {
    let is_safe = |name| SAFE_SYSCTLS.iter().any(|(since, names)| pod.minor >= *since && is_among(names, name));
    let names = items(&pod.spec["securityContext"]["sysctls"]).map(|sysctl| text(&sysctl["name"]));
    let names: Vec<&str> = names.filter(|name| !is_safe(name)).collect();
    when(!names.is_empty(), "forbidden sysctls", || names.join(", "))
}

fn host_process(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.in_contexts(|context| flag(context["windowsOptions"]["hostProcess"] == true));
    found.violation("hostProcess", "must not set securityContext.windowsOptions.hostProcess=true")
}

fn escalation(pod: &Pod<'_>) -> Option<Violation> {
    let found = pod.in_containers(|context| flag(context["allowPrivilegeEscalation"] != false));
    found.violation("allowPrivilegeEscalation != false", "must set securityContext.allowPrivilegeEscalation=false")
}

fn non_root(pod: &Pod<'_>) -> Option<Violation> {
    let reason = "runAsNonRoot != true";
    let found = pod.in_contexts(|context| flag(context["runAsNonRoot"] == false));
    let denied = found.violation(reason, "must not set securityContext.runAsNonRoot=false");
    denied.or_else(|| pod.requires("runAsNonRoot", reason, "=true"))
}

fn root_user(pod: &Pod<'_>) -> Option<Violation> {
    pod.in_contexts(|context| flag(context["runAsUser"] == 0)).violation("runAsUser=0", "must not set runAsUser=0")
}
