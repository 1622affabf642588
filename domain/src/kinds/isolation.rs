//! Fields of pods that concern only their node, such as images, namespaces and seccomp. They stay
//! among the untyped fields and are parsed on demand.

use crate::{Container, DEFAULT_TAG, Extra, ImageReference, PodSpec, Str};
use serde::Deserialize;

/// The image of containers that run a program of the host.
pub const NO_IMAGE: &str = "none";
/// The field of pods and service accounts that names Secrets with accounts at registries.
pub const IMAGE_PULL_SECRETS: &str = "imagePullSecrets";

/// The condition under which a node contacts the registry before a container starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullPolicy {
    /// Before every start.
    Always,
    /// If the node lacks the image.
    IfNotPresent,
    /// The image must be on the node.
    Never,
}

/// The union of the small objects that this file reads.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    name: Str,
    value: Str,
    r#type: Str,
    #[serde(rename = "conditionType")]
    condition_type: Str,
}

fn parse<T: Default + for<'de> Deserialize<'de>>(extra: &Extra, field: &str) -> T {
    extra.get(field).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

impl Container {
    /// Returns whether the container names an image, as opposed to a program of the host.
    pub fn has_image(&self) -> bool {
        !self.image.is_empty() && self.image != NO_IMAGE
    }

    /// Returns `imagePullPolicy`, or its default for the image.
    pub fn pull_policy(&self, image: &ImageReference) -> PullPolicy {
        match parse::<Str>(&self.extra, "imagePullPolicy").as_str() {
            "Always" => PullPolicy::Always,
            "Never" => PullPolicy::Never,
            "" if image.version() == DEFAULT_TAG => PullPolicy::Always,
            _ => PullPolicy::IfNotPresent,
        }
    }

    /// Returns the container whose processes an ephemeral container sees; empty if there is none.
    pub fn target_container(&self) -> Str {
        parse(&self.extra, "targetContainerName")
    }
}

impl PodSpec {
    /// Returns whether an untyped field such as `hostNetwork` is true.
    pub fn is_enabled(&self, field: &str) -> bool {
        self.extra.get(field) == Some("true")
    }

    /// Returns the names in `imagePullSecrets`.
    pub fn image_pull_secrets(&self) -> Vec<Str> {
        let references: Vec<Fields> = parse(&self.extra, IMAGE_PULL_SECRETS);
        references.into_iter().map(|reference| reference.name).filter(|name| !name.is_empty()).collect()
    }

    /// Returns the condition types in `readinessGates`.
    pub fn readiness_gates(&self) -> Vec<Str> {
        let gates: Vec<Fields> = parse(&self.extra, "readinessGates");
        gates.into_iter().map(|gate| gate.condition_type).collect()
    }

    /// Returns `os.name`; empty if it is not set.
    pub fn os_name(&self) -> Str {
        parse::<Fields>(&self.extra, "os").name
    }

    /// Returns `securityContext.supplementalGroupsPolicy`; empty if it is not set.
    pub fn supplemental_groups_policy(&self) -> Str {
        let policy = self.security_context.as_ref().map(|context| parse(&context.extra, "supplementalGroupsPolicy"));
        policy.unwrap_or_default()
    }

    /// Returns names and values of `securityContext.sysctls`.
    pub fn sysctls(&self) -> Vec<(Str, Str)> {
        let sysctls = self.security_context.iter().flat_map(|context| parse::<Vec<Fields>>(&context.extra, "sysctls"));
        sysctls.map(|sysctl| (sysctl.name, sysctl.value)).collect()
    }

    /// Returns the type of a container's seccomp profile, else that of the pod; empty if neither has
    /// one.
    pub fn seccomp_type(&self, container: &Container) -> Str {
        let of_container = container.security_context.iter().map(|context| &context.extra);
        let contexts = of_container.chain(self.security_context.iter().map(|context| &context.extra));
        let mut types = contexts.map(|extra| parse::<Fields>(extra, "seccompProfile").r#type);
        types.find(|kind| !kind.is_empty()).unwrap_or_default()
    }
}
