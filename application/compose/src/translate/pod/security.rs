//! The user of a container, its privileges, and the namespaces that it shares.

use super::{Pod, distinct};
use crate::Files;
use serde_json::Value;
use std::io;
use std::path::Path;
use steersman_domain::compose::{USER, is_sysctl_of_own_network};
use steersman_domain::restrictions::seccomp::{InvalidProfile, Profile};
use steersman_domain::restrictions::{SECCOMP_PROFILE, is_unconfined_selinux_type};
use steersman_domain::{
    Capabilities, PodSecurityContext, Preserved, SeccompProfile, SecurityContext, Shared, Str, Sysctl,
};

/// The beginnings of the sysctls of which each pod has its own.
const SYSCTLS_OF_PODS: [&str; 5] = ["net.", "kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];

/// A pod's annotations are limited to 256 KiB in total. Docker's default profile takes about 10 KiB.
const MAX_PROFILE_KIB: usize = 128;

impl Pod<'_> {
    pub(super) fn add_security(&mut self) {
        let service = self.service;
        self.add_user();
        self.add_groups();
        self.add_sysctls();
        if service.read_only {
            self.security().read_only_root_filesystem = Some(true);
        }
        if service.privileged {
            self.security().privileged = Some(true);
        }
        if !service.cap_add.is_empty() || !service.cap_drop.is_empty() {
            let [add, drop] =
                [&service.cap_add, &service.cap_drop].map(|names| distinct(names.iter().map(|name| capability(name))));
            self.security().capabilities = Some(Capabilities { add, drop, ..Capabilities::default() });
        }
        for option in &service.security_opt {
            self.add_security_option(option);
        }
        self.add_namespaces();
    }

    fn security(&mut self) -> &mut SecurityContext {
        self.container.security_context.get_or_insert_default()
    }

    fn pod_security(&mut self) -> &mut PodSecurityContext {
        Shared::make_mut(self.spec.security_context.get_or_insert_default())
    }

    fn add_groups(&mut self) {
        let mut ids = Vec::new();
        for group in &self.service.group_add {
            match numeric_id(group) {
                Some(id) => ids.push(id),
                None => self.warn("group_add", format!("the group {group} is not added: use its numeric ID")),
            }
        }
        if !ids.is_empty() {
            self.pod_security().supplemental_groups = distinct(ids);
        }
    }

    fn add_sysctls(&mut self) {
        let sysctls = &self.service.sysctls;
        for name in sysctls.keys().map(|name| name.replace('/', ".")) {
            let is_of_pod = SYSCTLS_OF_PODS.iter().any(|start| name.starts_with(start));
            if !is_of_pod || name.starts_with("net.") && self.has_host_network() {
                let message =
                    format!("{name:?} would change the host, so the service does not start: set it on the host");
                self.warn("sysctls", message);
            } else if !is_sysctl_of_own_network(&name) && name != "kernel.shm_rmid_forced" {
                let message = format!(
                    "{name:?} is an unsafe sysctl: allow it by starting the node with --allowed-unsafe-sysctls"
                );
                self.warn("sysctls", message);
            }
        }
        if !sysctls.is_empty() {
            let entries = sysctls.iter().map(|(name, value)| Sysctl { name: name.into(), value: value.into() });
            self.pod_security().sysctls = Preserved::new(entries.collect());
        }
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
            self.security().run_as_user = Some(user_id);
            self.security().run_as_group = group_id;
            return;
        }
        self.annotate(USER, written);
        // A node that ignores the annotation must not run the program as root in its place.
        if user_id != Some(0) {
            self.security().run_as_non_root = Some(true);
        }
    }

    fn add_security_option(&mut self, option: &str) {
        let (name, value) = option.split_once([':', '=']).unwrap_or((option, "true"));
        match (name, value) {
            ("no-new-privileges", "true" | "1") | ("seccomp", "builtin") if self.service.privileged => {
                let remedy = "remove `privileged` and list what the service needs in `cap_add`, or remove this option";
                self.refuse("security_opt", format!("a privileged service would run without {option}: {remedy}"));
            }
            ("no-new-privileges", "true" | "1") => self.security().allow_privilege_escalation = Some(false),
            ("seccomp", "unconfined") => {
                let profile = SeccompProfile { kind: "Unconfined".into(), localhost_profile: None };
                self.security().seccomp_profile = Preserved::new(profile);
            }
            ("seccomp", "builtin") => self.declare_seccomp("RuntimeDefault", None),
            ("seccomp", path) => self.add_seccomp_profile(path),
            // These ask for what every container has.
            ("no-new-privileges", "false" | "0") | ("apparmor", "unconfined") | ("label", "disable") => {}
            _ if is_harmless_option(name, value) => {
                self.warn("security_opt", format!("security_opt {option} has no effect: remove it"));
            }
            _ => self.refuse(
                "security_opt",
                format!(
                    "security_opt {option} is not supported, so the service would run without it: remove it. The \
                     supported options are `no-new-privileges`, and `seccomp` with a file, `builtin` or `unconfined`"
                ),
            ),
        }
    }

    /// Puts a profile into the pod, so that it reaches every node and belongs to its release.
    fn add_seccomp_profile(&mut self, path: &str) {
        match read_seccomp_profile(self.context.disk, &self.project.directory.join(path)) {
            Ok(profile) => self.annotate(SECCOMP_PROFILE, &profile),
            Err(error) => {
                let remedy = "correct the profile, or remove this option to use the default one";
                self.refuse("security_opt", format!("the seccomp profile {path} cannot be applied: {error}: {remedy}"));
            }
        }
        self.declare_seccomp("Localhost", Some(SECCOMP_PROFILE.into()));
    }

    /// Sets two fields that the `restricted` Pod Security level requires. Even for the default profile they are opt-in,
    /// because adding them to an existing service would replace its pods.
    fn declare_seccomp(&mut self, kind: &str, localhost_profile: Option<Str>) {
        let security = self.security();
        security.seccomp_profile = Preserved::new(SeccompProfile { kind: kind.into(), localhost_profile });
        if security.run_as_user.is_some_and(|user| user != 0) {
            security.run_as_non_root = Some(true);
        }
    }

    fn add_namespaces(&mut self) {
        let service = self.service;
        match service.pid.as_deref() {
            // The first process of the pod reaps the orphans, and the program gets signals as any other process does.
            None | Some("") if service.init => self.spec.share_process_namespace = Preserved::new(true),
            None | Some("") => {}
            Some("host") => self.spec.host_pid = Preserved::new(true),
            Some(_) => self.refuse_shared_namespace("pid"),
        }
        match service.ipc.as_deref() {
            None | Some("" | "private" | "shareable") => {}
            Some("host") => self.spec.host_ipc = Preserved::new(true),
            Some(_) => self.refuse_shared_namespace("ipc"),
        }
    }

    pub(super) fn refuse_shared_namespace(&mut self, key: &str) {
        let remedy = "remove it, print the manifests with `steer convert`, and move both containers into one pod";
        self.refuse(key, format!("{key} cannot refer to another container, since each service is a pod: {remedy}"));
    }
}

/// Returns whether a security option relaxes a restriction, or asks for the runtime's default.
fn is_harmless_option(name: &str, value: &str) -> bool {
    match (name, value) {
        ("systempaths", "unconfined") | ("writable-cgroups" | "unmask", _) => true,
        ("apparmor", "docker-default") | ("label", "nested") => true,
        ("label", label) => label.strip_prefix("type:").is_some_and(is_unconfined_selinux_type),
        _ => false,
    }
}

/// The reason why a seccomp profile cannot be sent to the cluster.
#[derive(Debug, thiserror::Error)]
enum ProfileError {
    #[error("cannot read it: {0}")]
    Unreadable(#[from] io::Error),
    #[error(transparent)]
    Invalid(#[from] InvalidProfile),
    #[error("it is larger than {MAX_PROFILE_KIB} KiB")]
    TooLarge,
}

/// Returns a profile without its white space.
fn read_seccomp_profile(disk: &dyn Files, path: &Path) -> Result<String, ProfileError> {
    let text = disk.read_text(path)?;
    Profile::parse(text.as_bytes())?;
    let compact = serde_json::from_str::<Value>(&text).map_err(InvalidProfile::from)?.to_string();
    if compact.len() > MAX_PROFILE_KIB << 10 { Err(ProfileError::TooLarge) } else { Ok(compact) }
}

/// Returns the ID of a user or group, if it is known without the files of the image.
fn numeric_id(name: &str) -> Option<i64> {
    if name == "root" { Some(0) } else { name.parse::<u32>().ok().map(i64::from) }
}

fn capability(name: &str) -> Str {
    let name = name.to_ascii_uppercase();
    name.strip_prefix("CAP_").unwrap_or(&name).into()
}
