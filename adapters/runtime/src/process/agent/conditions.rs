//! Node conditions of this runtime: which mechanisms are missing, and the consequences.

use super::Inner;
use steersman_domain::Condition;

impl Inner {
    /// Returns one condition for each mechanism, with status `True` if it works completely.
    pub(super) async fn conditions(&self) -> Vec<Condition> {
        if let Some(images) = &self.images {
            return self.container_conditions(images).await;
        }
        vec![
            self.rewriting_condition().await,
            self.limits_condition(),
            condition(
                "HostNames",
                self.privileges.can_mount(),
                if self.privileges.can_mount() {
                    "each container uses its pod's hostname and resolves Services through DNS".to_owned()
                } else {
                    "steer is not running as root: process pods see the host's hostname ($HOSTNAME is still the \
                     pod's), and find Services through environment variables instead of DNS"
                        .to_owned()
                },
            ),
            condition(
                "VolumeMounts",
                self.privileges.can_mount(),
                if self.privileges.can_mount() {
                    "each container has volumes in its own mount namespace".to_owned()
                } else {
                    "steer is not running as root: in process pods, volumes are symbolic links under the workingDir, \
                     and a memory-backed emptyDir is an ordinary directory"
                        .to_owned()
                },
            ),
        ]
    }

    async fn rewriting_condition(&self) -> Condition {
        let collide = "pods that bind the same port on all addresses conflict";
        let remedy = "Programs should listen on $POD_IP:$PORT";
        match self.rewriting().await {
            Err(reason) => condition("PortRewriting", false, format!("{collide}: {reason}. {remedy}")),
            Ok(()) if self.privileges.can_set_user() && !self.privileges.can_trace_others() => {
                let reason = "steer lacks CAP_SYS_PTRACE";
                condition("PortRewriting", false, format!("with runAsUser {collide}: {reason}. {remedy}"))
            }
            Ok(()) => condition(
                "PortRewriting",
                true,
                "binds to all addresses are rewritten to the pod's own address".to_owned(),
            ),
        }
    }

    fn limits_condition(&self) -> Condition {
        let missing = &self.detected.missing;
        let message = match missing.iter().next() {
            None => "CPU, memory and process limits are enforced by cgroups".to_owned(),
            // One reason is enough to act on. `steer up` prints this for every user without root.
            Some((_, reason)) => {
                let controllers: Vec<_> = missing.iter().map(|(controller, _)| controller.to_string()).collect();
                format!("limits are not enforced for {}: {reason}", controllers.join(", "))
            }
        };
        condition("ResourceLimits", missing.is_empty(), message)
    }
}

pub(super) fn condition(kind: &str, works: bool, message: String) -> Condition {
    Condition {
        kind: kind.into(),
        status: if works { "True" } else { "False" }.into(),
        reason: if works { "Available" } else { "MechanismMissing" }.into(),
        message: message.into(),
        ..Condition::default()
    }
}
