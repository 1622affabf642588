//! Containers that do not start, or run and are not ready.

use super::{first_of, list, mentions};
use crate::finding::{Finding, named};
use crate::view::{GRACE, LONG_GRACE, View, last_seen};
use steersman_domain::meta::condition;
use steersman_domain::{Container, ContainerStatus, Event, IntOrString, Key, Kind, Pod, Probe, ProbeKind, Time};

/// The kinds of failed pulls: the phrases of registries and runtimes, the reason, the cause and the remedy.
const PULL_FAILURES: [[&str; 4]; 6] = [
    [
        "toomanyrequests|too many requests|rate limit",
        "RegistryRateLimit",
        "the registry limits the rate of pulls",
        "Sign in with imagePullSecrets, or use a mirror.",
    ],
    [
        "unauthorized|denied|forbidden|authentication|authorization|credentials",
        "ImageAccessDenied",
        "the registry denies access, or the repository does not exist",
        "Check the image's name. For a private one, list a Secret with its credentials in imagePullSecrets.",
    ],
    [
        "platform|no matching manifest",
        "ImagePlatform",
        "it is not built for the platform of the node",
        "Build it for that platform, or select other nodes.",
    ],
    [
        "x509|certificate|http response to https",
        "RegistryCertificate",
        "the registry's TLS is not trusted",
        "Give the registry a valid certificate, or make the nodes trust its authority.",
    ],
    [
        "refused|no such host|timeout|timed out|unreachable|lookup|dial tcp|resolve the|cannot reach|cannot connect",
        "RegistryUnreachable",
        "the registry cannot be reached",
        "Check the registry's name and port, that it runs, and that the node can reach it.",
    ],
    [
        "not found|notfound|manifest unknown|name unknown|does not exist|404",
        "ImageNotFound",
        "the registry does not have it",
        "Correct the name or the tag, or push the image.",
    ],
];

/// A container with its state.
#[derive(Clone, Copy)]
pub(super) struct Observed<'a> {
    pub(super) pod: &'a Pod,
    pub(super) spec: &'a Container,
    pub(super) status: &'a ContainerStatus,
    /// True for an init container that must complete.
    pub(super) is_init: bool,
}

impl Observed<'_> {
    pub(super) fn title(&self) -> String {
        format!("{}container {}", if self.is_init { "init " } else { "" }, self.spec.name)
    }
}

/// Returns what a probe does, and its port.
fn action(probe: &Probe) -> (String, Option<IntOrString>) {
    match (&probe.http_get, &probe.tcp_socket, &probe.grpc) {
        (Some(get), ..) => (format!("GET {} on port {}", get.path, get.port), Some(get.port.clone())),
        (_, Some(tcp), _) => (format!("a connection to port {}", tcp.port), Some(tcp.port.clone())),
        (.., Some(grpc)) => (format!("gRPC on port {}", grpc.port), Some(IntOrString::Int(grpc.port))),
        _ => {
            (format!("`{}`", probe.exec.iter().flat_map(|it| &it.command).cloned().collect::<Vec<_>>().join(" ")), None)
        }
    }
}

impl<'a> View<'a> {
    pub(super) fn containers(&self, pod: &Pod) -> Vec<Finding> {
        let init = pod.spec.init_containers.iter().map(|spec| (spec, spec.restart_policy.as_deref() != Some("Always")));
        let statuses = || pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
        let observed =
            init.chain(pod.spec.containers.iter().map(|spec| (spec, false))).filter_map(|(spec, is_init)| {
                Some(Observed { pod, spec, status: statuses().find(|status| status.name == spec.name)?, is_init })
            });
        let check = |it| first_of(&[&|| list(self.waiting(it)), &|| self.exit(it), &|| self.unready(it)]);
        observed.flat_map(check).collect()
    }

    pub(super) fn of_container(&self, it: Observed<'_>, reason: &str, cause: &str, fields: &'static str) -> Finding {
        self.of_pod(it.pod, reason, format!("{} {cause}", it.title()), fields).part(&it.spec.name)
    }

    /// Returns the warnings about a container whose messages start with a text, newest first.
    pub(super) fn reports(&self, it: Observed<'_>, start: &str) -> Vec<&'a Event> {
        let field = format!("{{{}}}", it.spec.name);
        let mut events = self.warnings("Pod", &it.pod.metadata);
        events.retain(|event| event.involved_object.field_path.ends_with(&field) && event.message.starts_with(start));
        events
    }

    fn waiting(&self, it: Observed<'_>) -> Option<Finding> {
        let waiting = it.status.state.waiting.as_ref()?;
        let message = &waiting.message;
        let image = &it.spec.image;
        let (cause, remedy, fields) = match waiting.reason.as_str() {
            "" | "ContainerCreating" | "PodInitializing" | "CrashLoopBackOff" => return None,
            "ErrImagePull" | "ImagePullBackOff" => return Some(self.failed_pull(it, message)),
            "InvalidImageName" => (format!("has the invalid image name {image:?}"), "Correct the name.", "image"),
            "ErrImageNeverPull" => (
                format!("needs the image {image}, which its node lacks, and imagePullPolicy is Never"),
                "Load the image into the node, or change the policy.",
                "image",
            ),
            "NetworkPolicyNotEnforced" => (
                format!(
                    "waits because a NetworkPolicy selects its pod, and node {} has no router",
                    it.pod.spec.node_name
                ),
                super::nodes::ROUTER_REMEDY,
                "nodeName",
            ),
            _ if message.contains("runAsNonRoot") => (
                format!("must not run as root, but the image {image} names no other user by number"),
                "Set securityContext.runAsUser to the number of a user.",
                "image|securityContext",
            ),
            _ => (format!("cannot start: {message}"), "Correct what the message names.", "spec"),
        };
        let evidence = Some(message).filter(|message| !cause.contains(message.as_str()));
        Some(self.of_container(it, &waiting.reason, &cause, fields).remedy(remedy).evidence(evidence))
    }

    fn failed_pull(&self, it: Observed<'_>, message: &str) -> Finding {
        let image = &it.spec.image;
        // While it backs off, an older kubelet says only that.
        let reported = message.starts_with("Back-off").then(|| self.reports(it, "Failed to pull").first().copied());
        let message = reported.flatten().map_or(message, |event| &event.message);
        let message = message.rsplit("ErrImagePull: ").next().unwrap_or_default();
        let words = message.replace(image.as_str(), "");
        let known = PULL_FAILURES.into_iter().find(|[phrases, ..]| mentions(&words, phrases));
        let [_, reason, why, remedy] = known.unwrap_or(["", "ImagePull", message, "Check the image and its registry."]);
        let need = format!("{} needs it to pull {image}", named(&self.workload(it.pod)));
        let missing = |name: &_| self.missing(&Key::new(Kind::Secret, &it.pod.metadata.namespace, name), &need);
        let secrets = it.pod.spec.image_pull_secrets();
        let secret = secrets.iter().filter(|_| reason == "ImageAccessDenied").find_map(|name| missing(name.as_str()));
        let finding = match secret {
            Some(finding) => self.blame_template(finding, it.pod, "image"),
            None => {
                self.of_container(it, reason, &format!("cannot pull the image {image}: {why}"), "image").remedy(remedy)
            }
        };
        finding.evidence(known.map(|_| message))
    }

    /// Explains a probe that has failed since a time, as often as its threshold.
    pub(super) fn failed_probe(&self, it: Observed<'_>, kind: ProbeKind, since: Option<Time>) -> Option<Finding> {
        let probe = it.spec.probe(kind)?;
        let start = format!("{} probe ", kind.name());
        let reports = self.reports(it, &start);
        let last = reports.first().filter(|event| Some(last_seen(event)) >= since.map(Time::truncated))?;
        if reports.iter().map(|event| event.count.max(1).unsigned_abs()).sum::<u32>() < probe.failures() {
            return None;
        }
        let detail = last.message.split_once(": ").map_or(&*last.message, |(_, detail)| detail);
        let (action, port) = action(probe);
        let declared: Vec<String> = it.spec.ports.iter().map(|port| port.container_port.to_string()).collect();
        let is_other_port = matches!(port, Some(IntOrString::Int(port)) if !declared.contains(&port.to_string()));
        let remedy = match () {
            () if mentions(detail, "refused") && is_other_port && !declared.is_empty() => {
                format!("The container declares port {}: correct the port of the probe.", declared.join(", "))
            }
            () if mentions(detail, "refused") && kind != ProbeKind::Readiness => {
                "Check the probe's port. If the program starts slowly, give it a startupProbe that waits long enough."
                    .into()
            }
            () if mentions(detail, "refused") => {
                "Check the probe's port, and that the program listens on 0.0.0.0.".into()
            }
            () if mentions(detail, ": 404|status 404") => {
                "The program does not serve this path: correct the probe.".into()
            }
            () if mentions(detail, "timeout|timed out|deadline") => {
                format!("Raise timeoutSeconds of the probe, now {}, or give it more CPU.", probe.timeout().as_secs())
            }
            () => "The program reports that it is unhealthy: see its log, or correct the probe.".to_owned(),
        };
        let effect = if kind == ProbeKind::Readiness { "is not ready" } else { "is restarted" };
        let cause = format!("{effect} because its {} probe, {action}, fails: {detail}", kind.name().to_lowercase());
        let finding =
            self.of_container(it, &format!("{}Probe", kind.name()), &cause, "Probe|image|command|args|env|ports");
        Some(finding.remedy(remedy).since(last.first_timestamp))
    }

    fn unready(&self, it: Observed<'_>) -> Vec<Finding> {
        let Some(running) = it.status.state.running.as_ref().filter(|_| it.is_init || !it.status.ready.0) else {
            return Vec::new();
        };
        let lost = condition(&it.pod.status.conditions, "ContainersReady").and_then(|it| it.last_transition_time);
        let since = running.started_at.max(lost);
        // The startup probe decides how long a start may take.
        if it.status.started == Some(false) && it.spec.startup_probe.is_some() {
            return Vec::new();
        }
        let delay = it.spec.readiness_probe.as_ref().map(|it| it.initial_delay() + it.period() * it.failures());
        let is_late = self.is_older(running.started_at, delay.unwrap_or_default() + GRACE);
        let probed = self.failed_probe(it, ProbeKind::Readiness, running.started_at);
        // No program that is still starting responds like that.
        let is_certain = |finding: &Finding| mentions(&finding.cause, ": 404|status 404|: 401|: 403|: 405");
        let finding = match probed.filter(|finding| is_late || is_certain(finding)) {
            Some(finding) => finding,
            None if !self.is_older(since, if it.is_init { GRACE } else { LONG_GRACE }) => return Vec::new(),
            None if it.is_init => self
                .of_container(it, "InitRunning", &format!("has not completed in {}", self.age(since)), "initContainers")
                .remedy("The other containers wait for it: see in its log what it waits for.")
                .minor_if(true),
            None => self
                .of_container(it, "NotReady", &format!("has not been ready for {}", self.age(since)), "spec")
                .remedy("See its log, and check its readiness probe."),
        };
        let log = self.log(it.pod, &it.spec.name, false, "unready");
        let is_slow_init = it.is_init && !self.is_older(since, LONG_GRACE);
        let own = || list(Some(finding.clone()).filter(|_| !is_slow_init));
        self.with_log(first_of(&[&|| self.cause_in_log(it, &log), &own]), &log)
    }
}
