//! Per-container restart policy and rules, which take precedence over the pod's policy.

use crate::{Container, Str};
use serde::{Deserialize, Serialize};

/// An entry of `restartPolicyRules`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RestartRule {
    /// `Restart` or `RestartAllContainers`.
    pub action: Str,
    /// The exit codes that trigger the action.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_codes: Option<ExitCodes>,
}

/// The exit codes to which a rule applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExitCodes {
    /// `In` or `NotIn`.
    pub operator: Str,
    /// The exit codes to compare with.
    pub values: Vec<i32>,
}

impl RestartRule {
    fn matches(&self, exit_code: i32) -> bool {
        let Some(codes) = &self.exit_codes else { return false };
        match codes.operator.as_str() {
            "In" => codes.values.contains(&exit_code),
            "NotIn" => !codes.values.contains(&exit_code),
            _ => false,
        }
    }
}

impl Container {
    /// Returns whether the container's own `restartPolicy` is `Always`, which makes an init container a sidecar.
    pub(crate) fn always_restarts(&self) -> bool {
        self.restart_policy.as_deref() == Some("Always")
    }

    /// Returns whether the container's own rules or policy restart it after an exit, or `None` if it follows the pod's
    /// policy.
    pub fn restarts_on(&self, exit_code: i32) -> Option<bool> {
        let by_policy = match self.restart_policy.as_deref()? {
            "Always" => true,
            "OnFailure" => exit_code != 0,
            _ => false,
        };
        // Every rule action restarts this container, so it doesn't matter which action the rule has.
        Some(by_policy || self.restart_policy_rules.as_slice().iter().any(|rule| rule.matches(exit_code)))
    }
}
