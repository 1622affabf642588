//! The command and its environment, and the end of a container.

use super::Pod;
use crate::model::Hook;
use crate::translate::escape::{literal, literals};
use crate::translate::one_off::is_one_off;
use std::time::Duration;
use steersman_domain::compose::STOP_SIGNAL;
use steersman_domain::names::env_name;
use steersman_domain::{EnvVar, ExecAction, Lifecycle, LifecycleHandler, Preserved, Str};

/// Docker's time between the stop signal and SIGKILL.
const STOP_GRACE_PERIOD: Duration = Duration::from_secs(10);

impl Pod<'_> {
    pub(super) fn add_process(&mut self) {
        let service = self.service;
        self.add_command();
        for (name, value) in &service.environment {
            if env_name(name).is_ok() {
                self.container.env.push(EnvVar { name: name.into(), value: literal(value), ..EnvVar::default() });
            } else {
                self.refuse("environment", format!("the variable {name:?} cannot be set: use only ASCII in its name"));
            }
        }
        if let Some(directory) = &service.working_dir {
            self.container.working_dir = directory.into();
        }
        if service.tty {
            self.container.tty = Preserved::new(true);
        }
        if service.stdin_open {
            self.container.stdin = Preserved::new(true);
        }
        // The input of `compose run` ends with that of the command.
        if service.stdin_open && is_one_off(service) {
            self.container.stdin_once = Preserved::new(true);
        }
        let post_start = self.hook("post_start", &service.post_start);
        let pre_stop = self.hook("pre_stop", &service.pre_stop);
        if post_start.is_some() || pre_stop.is_some() {
            self.container.lifecycle = Some(Lifecycle { post_start, pre_stop, ..Lifecycle::default() });
        }

        let grace_period = service.stop_grace_period.unwrap_or(STOP_GRACE_PERIOD);
        self.spec.termination_grace_period_seconds = Some(seconds(grace_period));
        if let Some(signal) = service.stop_signal.as_deref().filter(|signal| !signal.is_empty()) {
            self.annotate(STOP_SIGNAL, signal);
        }
    }

    fn add_command(&mut self) {
        let service = self.service;
        let command = service.command.as_deref().unwrap_or_default();
        match service.entrypoint.as_deref() {
            // Kubernetes has no empty entrypoint, so the command takes its place.
            Some(entrypoint) if entrypoint.iter().all(String::is_empty) => {
                if command.is_empty() {
                    self.refuse("entrypoint", "an empty entrypoint needs a `command`: copy the image's command");
                }
                self.container.command = literals(command);
            }
            Some(entrypoint) => {
                self.container.command = literals(entrypoint);
                self.container.args = literals(command);
            }
            None if service.command.is_some() && command.is_empty() => {
                self.warn("command", "an empty command keeps the image's default command: set `entrypoint` to drop it");
            }
            None => self.container.args = literals(command),
        }
    }

    fn hook(&mut self, key: &str, hooks: &[Hook]) -> Option<LifecycleHandler> {
        match hooks {
            [] => None,
            [hook] if is_plain(hook) => {
                Some(LifecycleHandler { exec: Some(exec(&hook.command)), ..Default::default() })
            }
            _ => {
                let rule =
                    "supports only one command, and cannot override the container's user, directory or variables";
                self.refuse(key, format!("{key} {rule}: use a script for anything more"));
                None
            }
        }
    }
}

pub(super) fn exec(command: &[String]) -> ExecAction {
    ExecAction { command: command.iter().map(Str::from).collect(), ..ExecAction::default() }
}

fn is_plain(hook: &Hook) -> bool {
    hook.user.is_none() && !hook.privileged && hook.working_dir.is_none() && hook.environment.is_empty()
}

/// Returns a duration in whole seconds, rounded up.
pub(super) fn seconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_secs()).unwrap_or(i64::MAX).saturating_add(i64::from(duration.subsec_nanos() > 0))
}
