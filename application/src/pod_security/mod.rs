//! Pod Security admission: the labels of a namespace choose standards, and `checks` has the rules of each.

mod checks;
mod templates;

pub use checks::{Subject, Violation};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fmt;
use steersman_domain::ObjectMeta;
use steersman_domain::validate::{FieldError, FieldErrorKind};
pub use templates::{POD_TEMPLATES, TemplateKind};

/// The prefix of the labels.
const PREFIX: &str = "pod-security.kubernetes.io/";
/// The label that sets the level that a namespace enforces.
pub const ENFORCE: &str = "pod-security.kubernetes.io/enforce";

/// The settings of a server: the fields of Kubernetes' `PodSecurityConfiguration`.
///
/// ```
/// # use steersman_application::pod_security::PodSecurity;
/// let settings: PodSecurity = serde_json::from_value(serde_json::json!({
///     "defaults": {"enforce": "baseline", "warn": "restricted"},
///     "exemptions": {"namespaces": ["kube-system"], "usernames": [], "runtimeClasses": []},
/// }))?;
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PodSecurity {
    defaults: Policy,
    exemptions: Exemptions,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Exemptions {
    usernames: Vec<String>,
    runtime_classes: Vec<String>,
    namespaces: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    #[default]
    Privileged,
    Baseline,
    Restricted,
}

const LEVELS: [(&str, Level); 3] =
    [("privileged", Level::Privileged), ("baseline", Level::Baseline), ("restricted", Level::Restricted)];

/// A level, as one release of Kubernetes defines it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standard {
    level: Level,
    /// `None` is the latest.
    minor: Option<u32>,
}

impl Standard {
    /// The latest version of the level that keeps pods away from their hosts.
    pub const BASELINE: Standard = Standard { level: Level::Baseline, minor: None };

    /// Returns whether it allows everything.
    pub fn is_privileged(self) -> bool {
        self.level == Level::Privileged
    }

    /// Returns whether it may refuse a pod that another one allows.
    pub fn may_exceed(self, other: Standard) -> bool {
        !self.is_privileged() && (self.level > other.level || self.minor != other.minor)
    }
}

impl fmt::Display for Standard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = LEVELS[self.level as usize].0;
        match self.minor {
            Some(minor) => write!(f, "{level}:v1.{minor}"),
            None => write!(f, "{level}:latest"),
        }
    }
}

/// The standards of a namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "BTreeMap<String, String>")]
#[non_exhaustive]
pub struct Policy {
    /// Pods that violate it are refused.
    pub enforce: Standard,
    /// Violations are logged.
    pub audit: Standard,
    /// Violations are returned as warnings.
    pub warn: Standard,
}

impl Policy {
    /// Applies a label without its prefix. An invalid level refuses most and reports nothing. Returns false for
    /// an unknown name.
    fn set(&mut self, name: &str, value: &str) -> Result<bool, &'static str> {
        let mode = name.strip_suffix("-version").unwrap_or(name);
        let (standard, fallback) = match mode {
            "enforce" => (&mut self.enforce, Level::Restricted),
            "audit" => (&mut self.audit, Level::Privileged),
            "warn" => (&mut self.warn, Level::Privileged),
            _ => return Ok(false),
        };
        if mode == name {
            let level = LEVELS.iter().find(|(known, _)| *known == value).map(|(_, level)| *level);
            standard.level = level.unwrap_or(fallback);
            return level.map(|_| true).ok_or("must be one of privileged, baseline, restricted");
        }
        let minor = value.strip_prefix("v1.").and_then(|minor| minor.parse().ok());
        standard.minor = minor.filter(|minor| value == format!("v1.{minor}"));
        if standard.minor.is_some() || value == "latest" { Ok(true) } else { Err(r#"must be "latest" or "v1.x""#) }
    }

    /// Returns whether it neither refuses nor reports anything.
    pub fn is_privileged(self) -> bool {
        [self.enforce, self.audit, self.warn].into_iter().all(Standard::is_privileged)
    }
}

impl TryFrom<BTreeMap<String, String>> for Policy {
    type Error = String;

    fn try_from(fields: BTreeMap<String, String>) -> Result<Self, String> {
        let mut policy = Policy::default();
        for (name, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
            if !policy.set(name, value).map_err(|rule| format!("defaults.{name}: {value:?} {rule}"))? {
                return Err(format!(
                    "defaults.{name} is unknown: use enforce, audit or warn, optionally with the suffix -version"
                ));
            }
        }
        Ok(policy)
    }
}

#[doc(hidden)]
impl PodSecurity {
    /// Returns the policy that the labels of a namespace ask for, and the errors in them.
    pub fn labelled(&self, namespace: &ObjectMeta) -> (Policy, Vec<FieldError>) {
        let mut policy = self.defaults;
        let mut errors = Vec::new();
        let labels = || namespace.labels.iter().filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?, value)));
        for (name, value) in labels() {
            if let Err(rule) = policy.set(name, value) {
                let path = format!("metadata.labels[{PREFIX}{name}]");
                errors.push(FieldError::new(FieldErrorKind::Invalid, path, rule).value(value.as_str()));
            }
        }
        // Workloads are only warned about, so their authors would not learn that their pods are refused.
        let has = |wanted| labels().any(|(name, _)| name == wanted);
        if has("enforce") && !has("warn") && policy.enforce.level > policy.warn.level {
            let minor = if has("warn-version") { policy.warn.minor } else { policy.enforce.minor };
            policy.warn = Standard { minor, ..policy.enforce };
        }
        (policy, errors)
    }

    /// Returns the policy for the writes of a user in a namespace.
    pub fn policy(&self, namespace: &ObjectMeta, user: &str) -> Policy {
        let is_exempt_user = !user.is_empty() && self.exemptions.usernames.iter().any(|name| name == user);
        if is_exempt_user || self.exempts_namespace(&namespace.name) {
            Policy::default()
        } else {
            self.labelled(namespace).0
        }
    }

    /// Returns whether the labels of a namespace have no effect.
    pub fn exempts_namespace(&self, namespace: &str) -> bool {
        self.exemptions.namespaces.iter().any(|name| name == namespace)
    }

    /// Returns whether the pods of a RuntimeClass are not checked.
    pub fn exempts_runtime_class(&self, class: &str) -> bool {
        !class.is_empty() && self.exemptions.runtime_classes.iter().any(|name| name == class)
    }
}
