//! The image, the command and its environment, the health check, and the end of a container.

use super::{Pod, push};
use crate::model::{Healthcheck, Hook};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_domain::compose::{HEALTH_CHECK, STOP_SIGNAL};
use steersman_domain::names::env_name;

/// Docker's time between the stop signal and SIGKILL.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// Docker's defaults for a health check.
const CHECK_SECONDS: u64 = 30;
const CHECK_RETRIES: u32 = 3;

impl Pod<'_> {
    pub(super) fn add_process(&mut self) {
        let service = self.service;
        self.add_pull_policy();
        self.add_platform();
        self.add_command();
        for (name, value) in &service.environment {
            if env_name(name).is_ok() {
                push(&mut self.container["env"], json!({"name": name, "value": literal(value)}));
            } else {
                self.refuse("environment", format!("the variable {name:?} cannot be set: use only ASCII in its name"));
            }
        }
        if let Some(directory) = &service.working_dir {
            self.container["workingDir"] = json!(directory);
        }
        if service.tty {
            self.container["tty"] = json!(true);
        }
        if service.stdin_open {
            self.container["stdin"] = json!(true);
        }
        self.add_health_check(&service.healthcheck.clone().unwrap_or_default());
        self.add_hook("post_start", "postStart", &service.post_start);
        self.add_hook("pre_stop", "preStop", &service.pre_stop);

        let grace_period = service.stop_grace_period.unwrap_or(STOP_GRACE_PERIOD);
        self.spec["terminationGracePeriodSeconds"] = json!(seconds(grace_period));
        if let Some(signal) = service.stop_signal.as_deref().filter(|signal| !signal.is_empty()) {
            self.annotate(STOP_SIGNAL, signal);
        }
    }

    fn add_pull_policy(&mut self) {
        let service = self.service;
        let policy = match service.pull_policy.as_deref() {
            // With a name to pull, this policy replaces the build.
            Some("always") if service.image.is_some() => "Always",
            // The image of a build is in no registry.
            _ if service.build.is_some() => "IfNotPresent",
            None | Some("missing" | "build") => "IfNotPresent",
            Some("never") => "Never",
            Some(other) => {
                self.warn("pull_policy", format!("pull_policy {other} counts as missing: write `always` or `missing`"));
                "IfNotPresent"
            }
        };
        self.container["imagePullPolicy"] = json!(policy);
    }

    fn add_platform(&mut self) {
        let Some(platform) = self.service.platform.as_deref() else { return };
        let platform = platform.to_ascii_lowercase();
        let mut parts = platform.split('/');
        let architecture = match (parts.next(), parts.next()) {
            (Some("linux"), None) => return,
            (Some("linux"), Some(architecture)) | (Some(architecture), None) if architecture != "windows" => {
                architecture
            }
            _ => {
                return self.refuse(
                    "platform",
                    "nodes run only containers for Linux: use an image for linux/amd64 or linux/arm64",
                );
            }
        };
        self.spec["nodeSelector"]["kubernetes.io/arch"] = json!(match architecture {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        });
    }

    fn add_command(&mut self) {
        let service = self.service;
        let command = service.command.as_deref().unwrap_or_default();
        let mut field = "args";
        match service.entrypoint.as_deref() {
            // Kubernetes has no empty entrypoint, so the command takes its place.
            Some(entrypoint) if entrypoint.iter().all(String::is_empty) => {
                field = "command";
                if command.is_empty() {
                    self.refuse("entrypoint", "an empty entrypoint needs a `command`: write that of the image");
                }
            }
            Some(entrypoint) => self.container["command"] = literals(entrypoint),
            None if service.command.is_some() && command.is_empty() => {
                self.warn("command", "an empty command leaves that of the image: set `entrypoint` to drop it");
            }
            None => {}
        }
        if !command.is_empty() {
            self.container[field] = literals(command);
        }
    }

    fn add_health_check(&mut self, check: &Healthcheck) {
        let command = match check.test.split_first() {
            _ if check.disable => return,
            Some((kind, _)) if kind == "NONE" => return,
            // As in Docker, only the first word is the script, and the others are its parameters.
            Some((kind, words)) if kind == "CMD-SHELL" => {
                Some(["/bin/sh", "-c"].into_iter().chain(words.iter().map(String::as_str)).collect::<Value>())
            }
            Some((_, words)) => Some(json!(words)),
            None => None,
        };
        // As in Docker, zero means the default.
        let period = check.interval.map(seconds).filter(|period| *period > 0);
        let timeout = check.timeout.map(seconds).filter(|timeout| *timeout > 0);
        let retries = check.retries.filter(|retries| *retries > 0);
        let mut settings = json!({});
        if let Some(command) = command {
            self.container["readinessProbe"] = json!({
                "exec": {"command": command},
                "periodSeconds": period.unwrap_or(CHECK_SECONDS),
                "timeoutSeconds": timeout.unwrap_or(CHECK_SECONDS),
                "failureThreshold": retries.unwrap_or(CHECK_RETRIES),
            });
        } else {
            let fields =
                [("periodSeconds", period), ("timeoutSeconds", timeout), ("failureThreshold", retries.map(u64::from))];
            for (field, value) in fields {
                if let Some(value) = value {
                    settings[field] = json!(value);
                }
            }
        }
        self.annotate(HEALTH_CHECK, settings.to_string());
    }

    fn add_hook(&mut self, key: &str, field: &str, hooks: &[Hook]) {
        match hooks {
            [] => {}
            [hook] if is_plain(hook) => self.container["lifecycle"][field] = json!({"exec": {"command": hook.command}}),
            _ => self.refuse(
                key,
                format!(
                    "{key} may have one command, which runs with the user, directory and variables of the container: \
                     move the rest into a script"
                ),
            ),
        }
    }
}

fn is_plain(hook: &Hook) -> bool {
    hook.user.is_none() && !hook.privileged && hook.working_dir.is_none() && hook.environment.is_empty()
}

/// Returns a duration in whole seconds, rounded up.
fn seconds(duration: Duration) -> u64 {
    duration.as_secs().saturating_add(u64::from(duration.subsec_nanos() > 0))
}

/// Escapes the dollar signs that a node would interpret: it expands `$(NAME)`, and turns `$$` into `$`.
fn literal(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    while let Some(char) = chars.next() {
        escaped.push(char);
        if char == '$' && matches!(chars.peek(), Some('$' | '(')) {
            escaped.push('$');
        }
    }
    escaped
}

fn literals(words: &[String]) -> Value {
    words.iter().map(String::as_str).map(literal).collect()
}
