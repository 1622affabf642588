//! Findings about a Compose project in the words of its file.
//!
//! The checks know only Kubernetes' objects. Their findings are reworded afterwards, so that a new check needs no case
//! for Compose: objects become their `service`, fields become `keys`, and a sentence that a file cannot follow is left
//! out (`words`). Only a few reasons need `advice` of their own.

mod advice;
mod keys;
mod schedule;
mod service;
mod words;

use crate::finding::{Finding, ObjectRef, listed, one_line, summary};
use crate::near;
use crate::scene::Subject;
use crate::view::View;
use schedule::Schedule;
pub(crate) use service::ComposeService;
use std::collections::BTreeSet;
use steersman_domain::compose::Lines;
use steersman_domain::dynamic::builtin::{INGRESS, NETWORK_POLICY};
use steersman_domain::{Key, Kind};
use words::Words;

/// The number of services that a sentence lists.
const MAX_LISTED: usize = 12;

/// Gives a finding about a service the place and the words of its file. Any finding names the services that it affects.
pub(crate) fn reword(view: &View<'_>, finding: &mut Finding) {
    let schedule = Schedule::of(view, &finding.object);
    schedule.iter().for_each(|schedule| schedule.reword(finding));
    let own = schedule.as_ref().map(|schedule| schedule.service).or_else(|| service_of(view, &finding.object));
    let entry = words::shared_entry(view, &finding.object);
    let is_unknown_name = finding.reason == "NotFound" && finding.object.kind == "Service";
    let service = if own.is_none() && (entry.is_some() || is_unknown_name) { user_of(view, finding) } else { own };
    finding.affects = affected(view, finding, service);
    let Some(service) = service else { return };

    let words = Words { view, service, lines: service.lines(view) };
    let had_remedy = !finding.remedy.is_empty();
    if is_unknown_name {
        reword_unknown_name(&words, finding);
    } else {
        if service.is_site_backend(&finding.object) {
            finding.remedy = finding.remedy.replace("targetPort", "`x-steersman.port`");
        }
        finding.remedy = advice::remedy(finding).unwrap_or_else(|| words.remedy(&finding.remedy));
        // The cause quotes the output of the health check, or the API server's error.
        let is_quoting = matches!(finding.reason.as_str(), "ReadinessProbe" | "PodSecurity");
        finding.cause = if is_quoting { words.around_quote(&finding.cause) } else { words.sentences(&finding.cause) };
    }
    if let Some(entry) = entry {
        let is_missing = finding.reason == "NotFound";
        finding.cause =
            if is_missing { format!("its {entry} does not exist") } else { format!("its {entry}: {}", finding.cause) };
    }
    if had_remedy && finding.remedy.is_empty() {
        let key = keys::written(advice::keys(finding), &words.lines);
        finding.remedy = key.map(|key| format!("Correct `{key}`.")).unwrap_or_default();
    }
    finding.change = words.change(&finding.change);
    // One key can become several fields, such as a volume and its mount.
    let mut seen = BTreeSet::new();
    finding.fields = finding.fields.iter().map(|field| words.field_change(field)).collect();
    finding.fields.retain(|field| !finding.change.starts_with(field.as_str()) && seen.insert(field.clone()));
    for line in &mut finding.evidence {
        *line = match line.strip_prefix("another change: ") {
            Some(change) => format!("another change: {}", words.change(change)),
            None if line.starts_with("log") => continue,
            None => words.sentences(line),
        };
    }
    let (place, title) = match schedule {
        Some(schedule) => {
            (words.lines.place(schedule::KEY), format!("schedule {} of {}", schedule.name(), title(view, service)))
        }
        None => (place(&words, finding), title(view, service)),
    };
    finding.place = one_line(&format!("{}{title}", place.map(|place| format!("{place}: ")).unwrap_or_default()));
}

/// Names the service in a line that begins with its workload, as in `statefulset/db in shop is rolling out: …`.
pub(crate) fn reword_line(view: &View<'_>, line: &str) -> String {
    let Some((workload, rest)) = line.split_once(' ') else { return line.to_owned() };
    let namespace = rest.strip_prefix("in ").and_then(|rest| rest.split([' ', ':']).next());
    let reference = workload.trim_end_matches(':');
    let Some(service) = words::service_of(view, namespace.unwrap_or("default"), reference) else {
        return line.to_owned();
    };
    let rest = line[reference.len()..].replacen(" pod is not", " container is not", 1);
    let rest = rest.replacen("; Readiness probe failed", "; its health check has failed", 1);
    format!("service {}{}", service.name(), rest.replacen(" pods are not", " containers are not", 1))
}

/// Returns a service with its namespace, unless the diagnosis is about that namespace alone.
fn title(view: &View<'_>, service: ComposeService<'_>) -> String {
    let is_clear = match view.subject {
        Subject::Namespaces(namespaces) => namespaces.len() == 1,
        subject => subject
            .object()
            .is_some_and(|it| it.meta().namespace == service.namespace() || it.kind() == Kind::Namespace),
    };
    if is_clear || service.namespace() == "default" {
        format!("service {}", service.name())
    } else {
        format!("service {} in {}", service.name(), service.namespace())
    }
}

fn service_of<'a>(view: &View<'a>, object: &ObjectRef) -> Option<ComposeService<'a>> {
    let key = match Kind::find(&object.group, &object.kind) {
        Some(kind) => Key::new(kind, &object.namespace, &object.name),
        None if object.kind == INGRESS.kind => {
            return ComposeService::of_ingress(view, &INGRESS.key(&object.namespace, &object.name));
        }
        None if object.kind == NETWORK_POLICY.kind => NETWORK_POLICY.key(&object.namespace, &object.name),
        None => return None,
    };
    ComposeService::of(view, view.scene.snapshot.object(&key)?.meta())
}

/// Returns the service that needs the object of a finding.
fn user_of<'a>(view: &View<'a>, finding: &Finding) -> Option<ComposeService<'a>> {
    match view.witness(finding) {
        Some(pod) => ComposeService::of(view, &pod.metadata),
        None => finding.affected.iter().find_map(|object| service_of(view, object)),
    }
}

/// Returns the affected objects with services in place of their objects, or `None` if no service is among them.
fn affected(view: &View<'_>, finding: &Finding, own: Option<ComposeService<'_>>) -> Option<String> {
    let mut services = BTreeSet::new();
    let mut others = BTreeSet::new();
    for object in &finding.affected {
        match service_of(view, object) {
            Some(service) => _ = services.insert((service.namespace(), service.name())),
            None if own.is_some() && words::shared_entry(view, object).is_some() => {}
            None => _ = others.insert(object.clone()),
        }
    }
    if services.is_empty() && own.is_none() {
        return None;
    }
    let own = own.map(|own| (own.namespace(), own.name()));
    let names: Vec<&str> = services.into_iter().filter(|it| Some(*it) != own).map(|(_, name)| name).collect();
    let of_services = match names[..] {
        [] => String::new(),
        [only] => format!("service {only}"),
        _ => format!("services {}", listed(names.iter(), MAX_LISTED)),
    };
    let parts = [of_services, summary(&others)].into_iter().filter(|part| !part.is_empty());
    Some(Vec::from_iter(parts).join(", "))
}

/// Explains a name that no service has. Only the services of the same project can be meant.
fn reword_unknown_name(words: &Words<'_, '_>, finding: &mut Finding) {
    let name = finding.object.name.clone();
    let reference = format!("service/{name}");
    let cause = words.sentences(&finding.cause);
    let need = cause.strip_prefix("it does not exist, but ").unwrap_or(&cause);
    let need =
        need.replacen(&format!("service {}", words.service.name()), "it", 1).replace("the configuration of it", "it");
    finding.cause = format!("{need}, but the project has no such service");
    finding.change = finding.change.replacen(&reference, &format!("service {name}"), 1);

    let siblings = words.service.siblings(words.view);
    let names: Vec<&str> = siblings.iter().map(|other| other.name()).collect();
    let known = if names.is_empty() {
        String::new()
    } else {
        format!(" Its other services: {}.", listed(names.iter(), MAX_LISTED))
    };
    finding.remedy = if finding.remedy.starts_with("Restore ") {
        format!(
            "Put the service {name} back into the file and apply it again, or remove the references to that service.{known}"
        )
    } else if finding.remedy.starts_with("Put ") {
        words.remedy(&finding.remedy)
    } else {
        let similar = near::name(&name, names.iter().copied()).map(|similar| format!("Did you mean {similar}? "));
        let setting = setting_with(words, &name).map(|key| format!(" in `{key}`")).unwrap_or_default();
        format!("{}Correct the name{setting}, or add the service {name}.{known}", similar.unwrap_or_default())
    };
}

/// Returns the key in which a service names a host.
fn setting_with(words: &Words<'_, '_>, host: &str) -> Option<String> {
    let field = field_with(words.service, |text| has_host(text, host))?;
    let key = keys::of_field(&field, &words.lines)?;
    Some(if key.starts_with("env_file.") { "env_file".to_owned() } else { key })
}

/// Returns whether a text has a hostname, other than as a part of a longer one.
fn has_host(text: &str, host: &str) -> bool {
    text.split(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter)).any(|word| word == host)
}

/// Returns the path of the first variable or argument of a service whose value has some property.
pub(crate) fn field_with(service: ComposeService<'_>, is_wanted: impl Fn(&str) -> bool) -> Option<String> {
    let container = service.template.spec.containers.first()?;
    if let Some(variable) = container.env.iter().find(|variable| is_wanted(&variable.value)) {
        return Some(format!("spec.env[{}]", variable.name));
    }
    let lists = [("spec.args", &container.args), ("spec.command", &container.command)];
    lists.iter().find(|(_, words)| words.iter().any(|word| is_wanted(word))).map(|(path, _)| (*path).to_owned())
}

/// Returns the place of the key that the remedy names, that the reason is about, or that has changed.
fn place(words: &Words<'_, '_>, finding: &Finding) -> Option<String> {
    let lines = &words.lines;
    let in_remedy = finding.remedy.split('`').skip(1).step_by(2).map(|code| code.split(':').next().unwrap_or(code));
    let changed = finding.changed.as_ref().filter(|changed| changed.object == words.service.workload());
    let changed = changed.and_then(|changed| keys::of_field(&changed.path, lines));
    let text = format!("{} {} {}", finding.log, finding.cause, finding.remedy);
    let mut candidates = in_remedy.chain(keys::written(advice::keys(finding), lines)).chain(changed.as_deref());
    candidates.find_map(|key| keys::place(key, &text, lines)).or_else(|| lines.place(Lines::SERVICE))
}
