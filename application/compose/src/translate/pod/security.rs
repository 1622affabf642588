//! The user of a container, its privileges, and the namespaces that it shares.

use super::{Pod, push};
use serde_json::{Value, json};
use steersman_domain::compose::USER;

impl Pod<'_> {
    pub(super) fn add_security(&mut self) {
        let service = self.service;
        self.add_user();
        for group in &service.group_add {
            match numeric_id(group) {
                Some(id) => push(&mut self.spec["securityContext"]["supplementalGroups"], json!(id)),
                None => self.warn("group_add", format!("the group {group} is not added: write its number")),
            }
        }
        if service.read_only {
            self.container["securityContext"]["readOnlyRootFilesystem"] = json!(true);
        }
        if service.privileged {
            self.container["securityContext"]["privileged"] = json!(true);
        }
        for (field, capabilities) in [("add", &service.cap_add), ("drop", &service.cap_drop)] {
            for name in capabilities {
                push(&mut self.container["securityContext"]["capabilities"][field], capability(name));
            }
        }
        for option in &service.security_opt {
            self.add_security_option(option);
        }
        for (name, value) in &service.sysctls {
            push(&mut self.spec["securityContext"]["sysctls"], json!({"name": name, "value": value}));
        }
        self.add_namespaces();
    }

    fn add_user(&mut self) {
        let service = self.service;
        let Some(written) = service.user.as_deref() else { return };
        let (user, group) = written.split_once(':').unwrap_or((written, ""));
        // `${UID}:${GID}` without these variables is `:`, for which Docker takes the defaults.
        if user.is_empty() && group.is_empty() {
            return;
        }
        let user_id = if user.is_empty() { Some(0) } else { numeric_id(user) };
        let group_id = numeric_id(group);
        if let Some(user_id) = user_id
            && (group.is_empty() || group_id.is_some())
        {
            self.container["securityContext"]["runAsUser"] = json!(user_id);
            if let Some(group_id) = group_id {
                self.container["securityContext"]["runAsGroup"] = json!(group_id);
            }
            return;
        }
        self.annotate(USER, written);
        // A node that ignores the annotation must not run the program as root in its place.
        if user_id != Some(0) {
            self.container["securityContext"]["runAsNonRoot"] = json!(true);
        }
    }

    fn add_security_option(&mut self, option: &str) {
        let (name, value) = option.split_once([':', '=']).unwrap_or((option, "true"));
        match (name, value) {
            ("no-new-privileges", "true") if !self.service.privileged => {
                self.container["securityContext"]["allowPrivilegeEscalation"] = json!(false);
            }
            ("seccomp", "unconfined") => {
                self.container["securityContext"]["seccompProfile"] = json!({"type": "Unconfined"});
            }
            // These ask for what every container has.
            ("no-new-privileges", "false") | ("apparmor", "unconfined") | ("label", "disable") => {}
            _ => self.warn(
                "security_opt",
                format!(
                    "security_opt {option} has no effect: remove it. There are `seccomp:unconfined`, and \
                     `no-new-privileges` without `privileged`"
                ),
            ),
        }
    }

    fn add_namespaces(&mut self) {
        let service = self.service;
        match service.pid.as_deref() {
            // The first process of the pod reaps the orphans, and the program gets signals as any other process does.
            None | Some("") if service.init => self.spec["shareProcessNamespace"] = json!(true),
            None | Some("") => {}
            Some("host") => self.spec["hostPID"] = json!(true),
            Some(_) => self.refuse_shared_namespace("pid"),
        }
        match service.ipc.as_deref() {
            None | Some("" | "private" | "shareable") => {}
            Some("host") => self.spec["hostIPC"] = json!(true),
            Some(_) => self.refuse_shared_namespace("ipc"),
        }
    }

    pub(super) fn refuse_shared_namespace(&mut self, key: &str) {
        let remedy = "remove it, print the manifests with `steer convert`, and move both containers into one pod";
        self.refuse(key, format!("{key} cannot name another container, since each service is a pod: {remedy}"));
    }
}

/// Returns the ID of a user or group, if it is known without the files of the image.
fn numeric_id(name: &str) -> Option<u32> {
    if name == "root" { Some(0) } else { name.parse().ok() }
}

fn capability(name: &str) -> Value {
    let name = name.to_ascii_uppercase();
    json!(name.strip_prefix("CAP_").unwrap_or(&name))
}
