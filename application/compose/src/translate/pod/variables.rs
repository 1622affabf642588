//! Replaces the values of variables in a finished container with references to the service's Secret.

use super::Pod;
use crate::model::{Project, Template};
use crate::translate::Object;
use crate::translate::variables::{StoredValues, secret_parts};
use steersman_domain::{ExecAction, Shared, Str};

/// Returns the templates for a command, or `None` if it has no secret values. A program may have replaced the command
/// since it was loaded, so the templates count only if they still match its `words`.
fn with_secrets(project: &Project, templates: &[Template], words: &[String]) -> Option<Vec<Template>> {
    let templates: Vec<Template> = templates.iter().map(|template| secret_parts(project, template)).collect();
    let is_current = templates.iter().map(Template::text).eq(words.iter().cloned());
    (is_current && templates.iter().any(Template::has_variables)).then_some(templates)
}

fn arguments(stored: &mut StoredValues<'_>, words: &[Template]) -> Vec<Str> {
    words.iter().map(|word| stored.argument(word)).collect()
}

/// Rewrites a probe or a hook. The `templates` are for the end of its command, which may start with a shell.
fn rewrite_exec(stored: &mut StoredValues<'_>, exec: &mut ExecAction, templates: &[Template]) {
    let added = &exec.command[..exec.command.len().saturating_sub(templates.len())];
    let words: Vec<Template> = added.iter().map(|word| Template::literal(word)).chain(templates.to_vec()).collect();
    exec.command = stored.exec_command(&words);
}

impl Pod<'_> {
    pub(super) fn store_variables(&mut self) {
        let mut stored = StoredValues::new(&self.options.salt);
        self.store_environment(&mut stored);
        self.store_annotations(&mut stored);
        self.store_commands(&mut stored);
        self.store_checks_and_hooks(&mut stored);
        if let Some(secret) = stored.finish(&self.name, &mut self.container) {
            self.objects.push(Object::new(self.service.keys.of("environment"), &secret));
        }
    }

    fn store_environment(&mut self, stored: &mut StoredValues<'_>) {
        let service = self.service;
        for variable in &mut self.container.env {
            let name = variable.name.to_string();
            if let Some(template) = service.templates.environment.get(&name)
                && service.environment.get(&name) == Some(&template.text())
            {
                *variable = stored.variable(&name, &secret_parts(self.project, template));
            }
        }
    }

    /// Hides the values in labels and annotations, unless a program in the cluster has to read them. By Kubernetes'
    /// convention, the annotations for such programs have a prefix, as in `prometheus.io/port`.
    fn store_annotations(&mut self, stored: &mut StoredValues<'_>) {
        let service = self.service;
        let labels = service.templates.labels.iter();
        let labels = labels.filter(|(name, _)| !name.starts_with("steersman.io/"));
        let labels = labels.filter(|(name, _)| !service.annotations.contains_key(*name));
        let annotations = service.templates.annotations.iter().filter(|(name, _)| !name.contains('/'));
        for (name, template) in labels.chain(annotations) {
            if let Some(value) = self.annotations.get_mut(name) {
                *value = stored.plain(&secret_parts(self.project, template)).to_string();
            }
        }
    }

    fn store_commands(&mut self, stored: &mut StoredValues<'_>) {
        let project = self.project;
        let service = self.service;
        let templates = &service.templates;
        let container = &mut self.container;
        if let Some(words) = with_secrets(project, &templates.entrypoint, service.entrypoint.as_deref().unwrap_or(&[]))
        {
            container.command = arguments(stored, &words);
        }
        if let Some(words) = with_secrets(project, &templates.command, service.command.as_deref().unwrap_or(&[])) {
            // After an empty entrypoint, the command has taken its place.
            let field = if container.args.is_empty() { &mut container.command } else { &mut container.args };
            *field = arguments(stored, &words);
        }
        for schedule in &self.schedules {
            let written = templates.schedules.get(&schedule.name).map_or(&[][..], Vec::as_slice);
            if let Some(words) = with_secrets(project, written, &schedule.command) {
                self.schedule_arguments.insert(schedule.name.clone(), arguments(stored, &words));
            }
        }
    }

    fn store_checks_and_hooks(&mut self, stored: &mut StoredValues<'_>) {
        let project = self.project;
        let service = self.service;
        let templates = &service.templates;
        if let Some(check) = &service.healthcheck
            && let Some(words) = with_secrets(project, &templates.health_test, &check.test)
            && let Some(exec) =
                self.container.readiness_probe.as_mut().and_then(|it| Shared::make_mut(it).exec.as_mut())
        {
            rewrite_exec(stored, exec, &words[1..]);
        }
        let Some(lifecycle) = &mut self.container.lifecycle else { return };
        for (handler, hooks, written) in [
            (&mut lifecycle.post_start, &service.post_start, &templates.post_start),
            (&mut lifecycle.pre_stop, &service.pre_stop, &templates.pre_stop),
        ] {
            if let Some(words) = hooks.first().and_then(|hook| with_secrets(project, written, &hook.command))
                && let Some(exec) = handler.as_mut().and_then(|handler| handler.exec.as_mut())
            {
                rewrite_exec(stored, exec, &words);
            }
        }
    }
}
