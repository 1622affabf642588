//! The workloads and Services that a release can break: those that it changes, and those that depend on them.
//!
//! A workload depends on another if it lists it in `depends_on`, or if its variables, arguments or mounted files
//! mention one of the other's Services.

use super::target::Target;
use crate::network::policy::is_fallback;
use crate::rollout::template_of;
use crate::snapshot::Snapshot;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::compose::{DEPENDS_ON, Dependency, items};
use steersman_domain::{Key, Kind, Object, Pod, PodTemplateSpec, Service, Str};

/// The effect of a release on its project.
#[derive(Debug, Default)]
pub(super) struct Impact {
    /// The objects that the release writes, and the workloads that read one of them.
    pub(super) changed: BTreeSet<Key>,
    /// Those objects, and the workloads that depend on them.
    pub(super) reached: BTreeSet<Key>,
    /// The changed Services, and the Services of the changed workloads and their dependents.
    pub(super) services: BTreeSet<Str>,
    /// The changed workloads that no other workload is known to use, and any changed NetworkPolicy. An image can still
    /// have their address built in.
    pub(super) unexplained: BTreeSet<Key>,
}

/// A workload or a Job of the project.
struct Member<'a> {
    key: Key,
    stage: u32,
    template: &'a PodTemplateSpec,
    /// The ConfigMaps, Secrets and other objects that its pods read.
    references: Vec<Key>,
    /// The Services that select its pods.
    services: BTreeSet<Str>,
}

impl Impact {
    /// Returns the impact of a release that has not written anything yet.
    pub(super) fn of(target: &Target, namespace: &str, snapshot: &Snapshot) -> Self {
        let mut changed = target.changed(snapshot);
        changed.extend(target.removed().iter().filter(|key| snapshot.object(key).is_some()).cloned());
        Impact::of_changes(changed, target, namespace, snapshot)
    }

    /// Returns the impact of writing or deleting some objects.
    pub(super) fn of_changes(
        mut changed: BTreeSet<Key>,
        target: &Target,
        namespace: &str,
        snapshot: &Snapshot,
    ) -> Self {
        let planned = target.applied_to(snapshot);
        let members = members(target, namespace, &planned);
        let readers = members.iter().filter(|it| it.references.iter().any(|reference| changed.contains(reference)));
        changed.extend(readers.map(|member| member.key.clone()).collect::<Vec<_>>());

        // A removed Service can still be mentioned, so the names come from both states.
        let services = [&planned, snapshot].into_iter().flat_map(|state| state.in_namespace::<Service>(namespace));
        let mut names: BTreeSet<&str> = services.map(|service| service.metadata.name.as_str()).collect();
        names.extend(target.removed().iter().filter(|key| key.kind == Kind::Service).map(|key| key.name.as_str()));
        let mut users: BTreeMap<Key, Vec<&Member<'_>>> = BTreeMap::new();
        for member in &members {
            for used in uses(member, &names, namespace, &planned) {
                users.entry(used).or_default().push(member);
            }
        }
        let by_key: BTreeMap<&Key, &Member<'_>> = members.iter().map(|member| (&member.key, member)).collect();

        let mut impact = Impact::default();
        let mut reached = changed.clone();
        let mut queue = Vec::from_iter(changed.iter().cloned());
        while let Some(key) = queue.pop() {
            let member = by_key.get(&key);
            let mut used = vec![key.clone()];
            let services = member.iter().flat_map(|member| &member.services);
            used.extend(services.map(|name| Key::new(Kind::Service, namespace, name)));
            impact.services.extend(used.iter().filter(|key| key.kind == Kind::Service).map(|key| key.name.clone()));
            let mut dependents: Vec<&Member<'_>> =
                used.iter().filter_map(|it| users.get(it)).flatten().copied().collect();
            // Stages replace the dependencies on Jobs.
            if let Some(job) = member.filter(|member| member.key.kind == Kind::Job) {
                dependents.extend(members.iter().filter(|later| later.stage > job.stage));
            }
            dependents.retain(|dependent| dependent.key != key);
            // A fallback policy admits the whole project.
            let is_restricting = key.kind_names().kind == "NetworkPolicy"
                && ![&planned, snapshot].into_iter().filter_map(|state| state.object(&key)).all(is_fallback);
            let is_callable = member.is_some_and(|it| !it.services.is_empty()) || is_restricting;
            if is_callable && dependents.is_empty() && changed.contains(&key) {
                impact.unexplained.insert(key);
            }
            queue.extend(dependents.into_iter().map(|it| it.key.clone()).filter(|key| reached.insert(key.clone())));
        }
        Impact { changed, reached, ..impact }
    }
}

fn members<'a>(target: &'a Target, namespace: &str, planned: &Snapshot) -> Vec<Member<'a>> {
    let mut members = Vec::new();
    for (stage, object) in target.staged() {
        let Some(template) = template_of(object) else { continue };
        let mut pod = Pod { metadata: template.metadata.clone(), spec: template.spec.clone(), ..Pod::default() };
        pod.metadata.namespace = namespace.into();
        let services = planned.selecting_services(&pod).into_iter().map(|it| it.metadata.name.clone()).collect();
        members.push(Member { key: object.key(), stage, template, references: pod.references(), services });
    }
    members
}

/// Returns the workloads that a member waits for, and the Services that it mentions.
fn uses(member: &Member<'_>, services: &BTreeSet<&str>, namespace: &str, planned: &Snapshot) -> BTreeSet<Key> {
    let awaited = items(&member.template.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
    let mut used: BTreeSet<Key> = awaited.map(|it| Key::new(it.kind, namespace, it.name)).collect();
    for text in settings(member, planned) {
        let mentioned = hostnames(&text, namespace).filter(|name| services.contains(name));
        used.extend(mentioned.map(|name| Key::new(Kind::Service, namespace, name)));
    }
    used
}

/// Returns the texts in which a program may find the addresses of others.
fn settings(member: &Member<'_>, planned: &Snapshot) -> Vec<String> {
    let spec = &member.template.spec;
    let mut texts = Vec::new();
    for container in spec.init_containers.iter().chain(&spec.containers) {
        texts.extend(container.command.iter().chain(&container.args).map(Str::to_string));
        texts.extend(container.env.iter().map(|variable| variable.value.to_string()));
    }
    for object in member.references.iter().filter_map(|key| planned.object(key)) {
        match object {
            Object::ConfigMap(map) => texts.extend(map.data.iter().map(|(_, value)| value.to_string())),
            Object::Secret(secret) => {
                let values = secret.data.iter().filter_map(|(_, value)| STANDARD.decode(value.as_bytes()).ok());
                texts.extend(values.filter_map(|bytes| String::from_utf8(bytes).ok()));
            }
            _ => {}
        }
    }
    texts
}

/// Returns the words of a text that may name a Service, such as `api` in `http://api.shop.svc:8000/v1`. A segment of a
/// path, as in `/srv/api`, is not a hostname.
fn hostnames<'a>(text: &'a str, namespace: &'a str) -> impl Iterator<Item = &'a str> {
    let parts = text.split("//").flat_map(|part| part.split(|it: char| !it.is_alphanumeric() && !"-_./".contains(it)));
    parts.filter_map(|part| part.split('/').next()).filter_map(move |word| match word.split_once('.') {
        Some((name, domain)) => (domain.split('.').next() == Some(namespace)).then_some(name),
        None => Some(word),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_mentioned_as_a_hostname_and_not_as_a_file() {
        for (text, is_mentioned) in [
            ("api", true),
            ("http://api:8000/v1", true),
            ("postgres://user:secret@api/shop", true),
            ("proxy_pass http://api.shop.svc.cluster.local;", true),
            ("--upstream=api:80", true),
            ("python api.py", false),
            ("/srv/api", false),
            ("http://web/api", false),
            ("https://api.example.com", false),
            ("api_key", false),
        ] {
            assert_eq!(hostnames(text, "shop").any(|name| name == "api"), is_mentioned, "{text}");
        }
    }
}
