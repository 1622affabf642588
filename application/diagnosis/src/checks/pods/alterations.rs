//! Pods that differ from their template. The setting that fails is then in no manifest of the workload, and an edit of
//! the template may have no effect.

use crate::facts::admitters::Creation;
use crate::facts::configured::has_word;
use crate::facts::environment::{MAX_VARIABLES, MIN_QUOTED};
use crate::finding::{Finding, named};
use crate::view::{View, controller_key};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use steersman_domain::object::from_value;
use steersman_domain::views::VerbatimTemplate;
use steersman_domain::{
    Container, ControllerRevision, Key, Kind, LimitRange, Object, Pod, PodSpec, PodTemplateSpec, REVISION_HASH,
    Resource as _,
};
use steersman_kubernetes::{Difference, differences};

/// The number of differences that the evidence lists, and of the webhooks and policies that a remedy names.
const MAX_NAMED: usize = 3;

/// Returns the spec from which a pod was made. The present template of its workload may be a later one.
fn template_of(view: &View<'_>, pod: &Pod) -> Option<PodSpec> {
    let owner = view.peek(&controller_key(&pod.metadata)?)?;
    match owner {
        // Only a Deployment leaves the template of a ReplicaSet as it is.
        Object::ReplicaSet(set) if set.metadata.controller().is_some() => Some(set.spec.template.spec.clone()),
        Object::Job(job) => Some(job.spec.template.spec.clone()),
        Object::StatefulSet(_) | Object::DaemonSet(_) => {
            let hash = pod.metadata.labels.get(REVISION_HASH)?;
            view.peek_all(&Key::new(Kind::ControllerRevision, &pod.metadata.namespace, ""));
            let mut revisions = view.scene.snapshot.controlled::<ControllerRevision>(&owner.meta().uid);
            let revision = revisions.find(|revision| revision.metadata.name.ends_with(hash.as_str()))?;
            let template: PodTemplateSpec = from_value(&VerbatimTemplate::of_revision(revision).spec.template?).ok()?;
            Some(template.spec)
        }
        _ => None,
    }
}

/// Returns the fields of a container that are compared, without the values that the cluster itself adds.
fn comparable(container: &Container) -> Value {
    let Container { image, command, args, resources, security_context, .. } = container;
    let variables = container.env.iter().take(MAX_VARIABLES).filter(|it| it.name != "JOB_COMPLETION_INDEX");
    let env = BTreeMap::from_iter(variables.map(|variable| (&variable.name, &variable.value)));
    // A request defaults to the limit.
    let requests = resources.requests.iter().filter(|(name, value)| resources.limits.get(name) != Some(value));
    let resources = json!({"limits": resources.limits, "requests": BTreeMap::from_iter(requests)});
    json!({"image": image, "command": command, "args": args, "env": env, "resources": resources,
        "securityContext": security_context})
}

/// Returns the differences that can bear on a cause. A cause that begins with a container is only about that container.
fn alterations(template: &PodSpec, pod: &Pod, cause: &str) -> Vec<Difference> {
    let failing = cause.trim_start_matches("init ").strip_prefix("container ").and_then(|rest| rest.split(' ').next());
    let mut found = Vec::new();
    let containers = pod.spec.init_containers.iter().chain(&pod.spec.containers);
    for actual in containers.filter(|container| failing.is_none_or(|name| container.name == name)) {
        match template.init_containers.iter().chain(&template.containers).find(|own| own.name == actual.name) {
            Some(written) => found.extend(differences(&comparable(written), &comparable(actual))),
            None => found.push(whole_field(format!("container {}", actual.name), false)),
        }
    }
    // A RuntimeClass adds its own selector.
    if pod.spec.node_selector != template.node_selector && pod.spec.runtime_class_name.is_empty() {
        found.push(whole_field("nodeSelector".to_owned(), !template.node_selector.is_empty()));
    }
    // The controller of a DaemonSet ties each pod to its node by an affinity.
    if pod.spec.affinity != template.affinity && pod.metadata.controller().is_some_and(|it| it.kind != "DaemonSet") {
        found.push(whole_field("affinity".to_owned(), template.affinity.is_some()));
    }
    found
}

/// Returns a difference whose values are too long to quote.
fn whole_field(path: String, is_in_template: bool) -> Difference {
    Difference { path, from: is_in_template.then_some(true).into(), to: true.into() }
}

/// Returns the resource that a difference is about, such as `memory`.
fn resource_of(difference: &Difference) -> Option<&str> {
    let name =
        ["resources.limits", "resources.requests"].into_iter().find_map(|it| difference.path.strip_prefix(it))?;
    Some(name.trim_matches(['.', '[', ']']))
}

/// Returns whether a cause mentions the altered field or its value. For a resource, it must mention both.
fn bears_on(difference: &Difference, cause: &str) -> bool {
    let value = difference.to.as_str().unwrap_or_default();
    let name = difference.path.rsplit('.').next().unwrap_or_default();
    match resource_of(difference) {
        Some(resource) => has_word(cause, resource) && has_word(cause, value),
        None if name == "affinity" => cause.to_lowercase().contains(name),
        None => has_word(cause, name) || (value.len() >= MIN_QUOTED && has_word(cause, value)),
    }
}

/// Completes the sentence "the template …". Only images and resources are quoted, since other values may be confidential.
fn in_template(difference: &Difference) -> String {
    let Difference { path, from, .. } = difference;
    match from {
        Value::Null => format!("has no {path}"),
        Value::String(value) if path == "image" || resource_of(difference).is_some() => format!("has {path}: {value}"),
        _ => format!("has another {path}"),
    }
}

/// Returns the LimitRange whose default a pod has got.
fn source_of_default(view: &View<'_>, pod: &Pod, difference: &Difference) -> Option<Key> {
    let resource = if difference.from.is_null() { resource_of(difference)? } else { return None };
    let ranges = view.peek_all(&Key::new(Kind::LimitRange, &pod.metadata.namespace, ""));
    let range = ranges.into_iter().filter_map(LimitRange::from_object).find(|range| {
        let mut defaults = range.spec.limits.iter().flat_map(|item| [&item.default, &item.default_request]);
        defaults.any(|values| values.get(resource).is_some_and(|value| difference.to == value.as_str()))
    });
    Some(range?.key())
}

/// Returns the objects that may have altered a pod, with a remedy that leads to them.
fn authors_and_remedy(view: &View<'_>, pod: &Pod, difference: &Difference, remedy: &str) -> (Vec<Key>, String) {
    let field = &difference.path;
    if let Some(range) = source_of_default(view, pod, difference) {
        let remedy =
            format!("Set {field} in the template. Otherwise, the pod gets the default from {}.", named(&range));
        return (vec![range], remedy);
    }
    let mut mutators = Creation::of_pod(view, &pod.metadata.namespace, &pod.metadata.labels).mutators(view);
    mutators.truncate(MAX_NAMED);
    let names = Vec::from_iter(mutators.iter().map(named)).join(" or ");
    let author = if names.is_empty() { "a mutating webhook or policy" } else { &names };
    let remedy = if field.starts_with("container ") {
        format!("{remedy} If {author} injects this container, change its settings there.")
    } else {
        format!(
            "If {author} sets {field}, fix it there or exempt this workload. Editing the template may have no effect."
        )
    };
    (mutators, remedy)
}

/// Adds to a finding about a workload how its pod differs from its template, and what may have made it differ.
pub(crate) fn add_alterations(view: &View<'_>, finding: Finding) -> Finding {
    let Some(pod) = view.witness(&finding) else { return finding };
    if finding.object != (&view.workload(pod)).into() || !view.has_budget(&pod.metadata.namespace) {
        return finding;
    }
    let Some(template) = template_of(view, pod) else { return finding };
    let cause = finding.cause_with_log();
    let alterations = alterations(&template, pod, &cause);
    let Some(alteration) = alterations.iter().find(|alteration| bears_on(alteration, &cause)) else {
        // Most differences are routine, such as the defaults of a namespace or the proxy of a mesh.
        let others = alterations.iter().filter(|it| source_of_default(view, pod, it).is_none()).take(MAX_NAMED);
        let lines = others.map(|it| format!("unlike the pod, its template {}", in_template(it)));
        return lines.fold(finding, Finding::evidence);
    };
    let (authors, remedy) = authors_and_remedy(view, pod, alteration, &finding.remedy);
    let why = format!("the pod differs from its template, which {}", in_template(alteration));
    authors.iter().fold(finding, Finding::suspect).with_clause(&why).remedy(remedy)
}
