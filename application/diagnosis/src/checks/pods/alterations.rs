//! Pods that differ from their template. The setting that fails is then in no manifest of the workload, and an edit of
//! the template may have no effect.

use crate::facts::admitters::Creation;
use crate::facts::environment;
use crate::finding::{Finding, named};
use crate::view::{View, controller_key};
use steersman_domain::object::from_value;
use steersman_domain::views::VerbatimTemplate;
use steersman_domain::{
    Container, ControllerRevision, Key, Kind, LimitRange, Map, Object, Pod, PodSpec, PodTemplateSpec, Quantity,
    REVISION_HASH, Resource as _, Str,
};

/// The number of differences that the evidence lists, and of the webhooks and policies that a remedy names.
const MAX_NAMED: usize = 3;

/// A field in which a pod differs from its template.
struct Alteration {
    /// The field, such as `resources.limits.memory`.
    field: String,
    /// Completes the sentence "the pod differs from its template, which …".
    template: String,
    /// A finding is about the field if its cause has all of these texts, which are in lower case.
    clues: Vec<String>,
    /// The LimitRange whose default the pod has got.
    default_of: Option<Key>,
    is_container: bool,
}

impl Alteration {
    fn new(field: &str, template: String, clues: &[&str]) -> Self {
        let clues = clues.iter().map(|clue| clue.to_lowercase()).collect();
        Alteration { field: field.to_owned(), template, clues, default_of: None, is_container: false }
    }

    /// Describes a field whose value is too long to quote, or may be confidential.
    fn unquoted(field: &str, was_set: bool, clue: &str) -> Self {
        Alteration::new(field, format!("has {} {field}", if was_set { "another" } else { "no" }), &[clue])
    }

    fn bears_on(&self, cause: &str) -> bool {
        self.clues.iter().all(|clue| cause.contains(clue.as_str()))
    }
}

/// The limits or the requests of a container.
#[derive(Clone, Copy)]
enum Bound {
    Limit,
    Request,
}

impl Bound {
    fn word(self) -> &'static str {
        match self {
            Bound::Limit => "limit",
            Bound::Request => "request",
        }
    }

    fn of(self, container: &Container) -> &Map<Quantity> {
        match self {
            Bound::Limit => &container.resources.limits,
            Bound::Request => &container.resources.requests,
        }
    }

    fn has_default(self, range: &LimitRange, resource: &str, value: &Quantity) -> bool {
        range.spec.limits.iter().any(|item| {
            let defaults = match self {
                Bound::Limit => &item.default,
                Bound::Request => &item.default_request,
            };
            defaults.get(resource).is_some_and(|default| default.milli() == value.milli())
        })
    }
}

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

fn of_resources(view: &View<'_>, namespace: &Str, written: &Container, actual: &Container) -> Vec<Alteration> {
    let mut alterations = Vec::new();
    for bound in [Bound::Limit, Bound::Request] {
        for (resource, value) in bound.of(actual).iter() {
            let own = bound.of(written).get(resource);
            // A limit is the default of the request.
            let intended = own.or(written.resources.limits.get(resource));
            if intended.is_some_and(|intended| intended.milli() == value.milli()) {
                continue;
            }
            let field = format!("resources.{}s.{resource}", bound.word());
            let template = own.map_or(format!("has no {field}"), |own| format!("has {field}: {own}"));
            let mut alteration = match bound {
                Bound::Limit => Alteration::new(&field, template, &[&format!("{resource} limit"), value.as_str()]),
                Bound::Request => Alteration::new(&field, template, &["it requests ", resource]),
            };
            if intended.is_none() {
                let ranges = view.peek_all(&Key::new(Kind::LimitRange, namespace, "")).into_iter();
                let mut ranges = ranges.filter_map(LimitRange::from_object);
                alteration.default_of = ranges.find(|it| bound.has_default(it, resource, value)).map(|it| it.key());
            }
            alterations.push(alteration);
        }
    }
    alterations
}

fn of_container(view: &View<'_>, namespace: &Str, written: &Container, actual: &Container) -> Vec<Alteration> {
    let mut alterations = of_resources(view, namespace, written, actual);
    if actual.image != written.image {
        alterations.push(Alteration::new("image", format!("has the image {}", written.image), &[&actual.image]));
    }
    if actual.command != written.command || actual.args != written.args {
        alterations.push(Alteration::unquoted("command", !written.command.is_empty(), "command"));
    }
    if actual.security_context != written.security_context {
        let was_set = written.security_context.is_some();
        let is_read_only = |container: &Container| container.security_context.as_ref()?.read_only_root_filesystem;
        let clue = if is_read_only(actual) == is_read_only(written) { "run as root" } else { "readOnlyRootFilesystem" };
        alterations.push(Alteration::unquoted("securityContext", was_set, clue));
    }
    for variable in actual.env.iter().take(environment::MAX_VARIABLES) {
        let own = written.env.iter().take(environment::MAX_VARIABLES).filter(|own| own.name == variable.name);
        let own: Vec<_> = own.collect();
        // The controller of an indexed Job adds its variable.
        if own.iter().any(|own| own.value == variable.value) || variable.name == "JOB_COMPLETION_INDEX" {
            continue;
        }
        let is_telling = variable.value.len() >= environment::MIN_QUOTED;
        let clue = if is_telling { &variable.value } else { &variable.name };
        alterations.push(Alteration::unquoted(&format!("variable {}", variable.name), !own.is_empty(), clue));
    }
    alterations
}

/// Returns the differences that can bear on a cause. One that begins with a container is only about that container.
fn alterations(view: &View<'_>, template: &PodSpec, pod: &Pod, cause: &str) -> Vec<Alteration> {
    let failing = cause.trim_start_matches("init ").strip_prefix("container ").and_then(|rest| rest.split(' ').next());
    let mut alterations = Vec::new();
    for actual in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
        if failing.is_some_and(|name| actual.name != name) {
            continue;
        }
        match template.init_containers.iter().chain(&template.containers).find(|own| own.name == actual.name) {
            Some(written) => alterations.extend(of_container(view, &pod.metadata.namespace, written, actual)),
            None => {
                let container = format!("container {}", actual.name);
                let added = Alteration::unquoted(&container, false, &format!("{container} "));
                alterations.push(Alteration { is_container: true, ..added });
            }
        }
    }
    // A RuntimeClass adds its own selector.
    if pod.spec.node_selector != template.node_selector && pod.spec.runtime_class_name.is_empty() {
        alterations.push(Alteration::unquoted("nodeSelector", !template.node_selector.is_empty(), "nodeSelector"));
    }
    // The controller of a DaemonSet ties each pod to its node by an affinity.
    if pod.spec.affinity != template.affinity && pod.metadata.controller().is_some_and(|it| it.kind != "DaemonSet") {
        alterations.push(Alteration::unquoted("affinity", template.affinity.is_some(), "affinity"));
    }
    alterations
}

/// Returns the objects that may have altered a pod, with a remedy that leads to them.
fn authors_and_remedy(view: &View<'_>, pod: &Pod, alteration: &Alteration, remedy: &str) -> (Vec<Key>, String) {
    let field = &alteration.field;
    if let Some(range) = &alteration.default_of {
        let remedy = format!("Set {field} in the template. Otherwise, the pod gets the default from {}.", named(range));
        return (vec![range.clone()], remedy);
    }
    let mut mutators = Creation::of_pod(view, &pod.metadata.namespace, &pod.metadata.labels).mutators(view);
    mutators.truncate(MAX_NAMED);
    let names = Vec::from_iter(mutators.iter().map(named)).join(" or ");
    let remedy = match (names.as_str(), alteration.is_container) {
        ("", true) => format!("{remedy} If a mutating webhook injects this container, change its settings there."),
        (_, true) => format!("{remedy} If {names} injects this container, change its settings there."),
        ("", false) => {
            format!(
                "Either a mutating webhook or policy set {field}, or the pod was edited. To find out which, check \
                 whether a new pod also differs from the template."
            )
        }
        (_, false) => format!(
            "If {names} sets {field}, fix it there or exempt this workload. Editing the template may have no effect."
        ),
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
    let alterations = alterations(view, &template, pod, &finding.cause_with_log());
    let cause = finding.cause_with_log().to_lowercase();
    let Some(alteration) = alterations.iter().find(|alteration| alteration.bears_on(&cause)) else {
        // Most differences are routine, such as the defaults of a namespace or the proxy of a mesh.
        let others = alterations.iter().filter(|it| it.default_of.is_none()).take(MAX_NAMED);
        return others
            .fold(finding, |finding, it| finding.evidence(format!("unlike the pod, its template {}", it.template)));
    };
    let (authors, remedy) = authors_and_remedy(view, pod, alteration, &finding.remedy);
    let why = format!("the pod differs from its template, which {}", alteration.template);
    authors.iter().fold(finding, Finding::suspect).with_clause(&why).remedy(remedy)
}
