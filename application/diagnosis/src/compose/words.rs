//! Turns the sentences of the checks into the words of Compose.

use super::keys;
use super::service::ComposeService;
use crate::finding::ObjectRef;
use crate::view::View;
use steersman_domain::compose::{CARRIED_FROM, CARRIED_VOLUME_PREFIX, Lines, PROJECT_LABEL};
use steersman_domain::dynamic::builtin::{INGRESS, NETWORK_POLICY};
use steersman_domain::{Key, Kind};

/// The phrases that are more than the name of a field, in the order in which they are replaced.
const PHRASES: &[(&str, &str)] = &[
    ("If the program is meant to finish, run it as a Job", "If the program is meant to finish, set `restart: \"no\"`"),
    ("Sign in with imagePullSecrets", "Run `docker login`, and apply the file with --with-registry-auth"),
    ("maxUnavailable: 1 or strategy.type: Recreate", "`deploy.update_config.order: stop-first`"),
    ("imagePullPolicy: IfNotPresent", "`pull_policy: missing`"),
    ("Set securityContext.fsGroup on the pod, or fix", "Correct `user`, or fix"),
    (": apply its manifest again", ": put it back into the file, and apply that"),
    ("defaultMode for a ConfigMap or a Secret", "`mode` in `configs` or `secrets`"),
    ("defaultMode: 0755 in that volume", "`mode: 0755` for that entry of `configs` or `secrets`"),
    ("set subPath", "set `volume.subpath`"),
    (" with subPath", ""),
    ("should reach the Service", "should reach the service"),
    ("the Service port", "the published port in `ports`"),
    ("a host port is not served", "a port is not published"),
    ("its hostPort", "its published port"),
    ("targetPort", "containerPort"),
    ("containerPort", "the container's side of `ports`"),
    ("hostPort", "the host's side of `ports`"),
    ("the mountPath", "the target"),
    ("mountPath", "the target in `volumes`"),
    ("readOnly from", "`:ro` from"),
    ("an emptyDir", "a `tmpfs`"),
    ("a claim", "a volume"),
    ("sizeLimit", "size"),
    ("postStart hook", "`post_start`"),
    ("readiness probe", "health check"),
    (" of the probe, now", ", now"),
    ("the probe's port", "the port in `healthcheck`"),
    ("the probe", "`healthcheck`"),
    ("raise replicas", "raise spec.replicas"),
    ("Lower the request", "Lower the reservation"),
    ("it requests", "it reserves"),
    ("the claim", "the volume"),
    ("Secret ", "secret "),
    ("names of Services", "names of services"),
];

const NOUNS: [(&str, &str); 2] = [("pod", "container"), ("pods", "containers")];

/// A sentence with one of these words asks for something that a Compose file cannot say.
const FOREIGN: &[&str] = &[
    "kubectl",
    "ConfigMap",
    "Deployment",
    "StatefulSet",
    "NetworkPolicy",
    "Service",
    "Job",
    "Event",
    "emptyDir",
    "subPath",
    "hostPath",
    "Probe",
    "Selector",
    "selector",
    "toleration",
    "securityContext",
    "DeadlineSeconds",
    "imagePullSecrets",
    "manifest",
    "annotation",
];

/// The kinds whose objects stand for their service in a sentence.
const KINDS_OF_SERVICE: [Kind; 6] =
    [Kind::Deployment, Kind::StatefulSet, Kind::Job, Kind::ReplicaSet, Kind::Pod, Kind::Service];

/// Returns the service of an object such as `statefulset/db`.
pub(super) fn service_of<'a>(view: &View<'a>, namespace: &str, reference: &str) -> Option<ComposeService<'a>> {
    let (kind, name) = reference.split_once('/')?;
    let kind = KINDS_OF_SERVICE.into_iter().find(|known| known.info().kind.to_lowercase() == kind)?;
    ComposeService::of(view, view.scene.snapshot.object(&Key::new(kind, namespace, name))?.meta())
}

/// Returns the entry of a Compose file from which an object comes that services share, such as `volume data`.
pub(super) fn shared_entry(view: &View<'_>, object: &ObjectRef) -> Option<String> {
    let kind = Kind::find(&object.group, &object.kind)?;
    let noun = match kind {
        Kind::PersistentVolumeClaim => "volume",
        Kind::Secret => "secret",
        Kind::ConfigMap => "config",
        _ => return None,
    };
    // An object that is missing is an `external` one.
    let existing = view.scene.snapshot.object(&Key::new(kind, &object.namespace, &object.name));
    let is_of_project = existing.is_none_or(|it| it.meta().labels.contains_key(PROJECT_LABEL));
    is_of_project.then(|| format!("{noun} {}", object.name))
}

/// Returns the name and the target of the bind mount whose files a field selects. A user who may not read Secrets gets
/// only the path in the container.
fn mounted_file<'a>(view: &View<'a>, service: ComposeService<'a>, path: &str) -> Option<(String, &'a str)> {
    let (_, name) = path.strip_suffix("].secret.secretName")?.rsplit_once(".volumes[")?;
    let spec = &service.template.spec;
    let volume = spec.volumes.iter().find(|volume| volume.name == name && name.starts_with(CARRIED_VOLUME_PREFIX))?;
    let target = &spec.containers.first()?.volume_mounts.iter().find(|mount| mount.name == name)?.mount_path;
    let secret = view.peek(&Key::new(Kind::Secret, service.namespace(), &volume.secret.as_ref()?.secret_name));
    let source = secret.and_then(|secret| secret.meta().annotations.get(CARRIED_FROM));
    Some((source.map_or_else(|| format!("the mounted {target}"), ToString::to_string), target))
}

/// Replaces the words of a text, without the punctuation around them.
fn replace_words(text: &str, replacement: impl Fn(&str) -> Option<String>) -> String {
    let replaced = text.split(' ').map(|token| {
        let word = token.trim_start_matches('(').trim_end_matches(['.', ',', ';', ':', '?', ')']);
        replacement(word).map_or_else(|| token.to_owned(), |new| token.replacen(word, &new, 1))
    });
    Vec::from_iter(replaced).join(" ")
}

/// Returns whether a position in a text is outside of backquotes.
fn is_outside_code(text: &str, index: usize) -> bool {
    text[..index].matches('`').count().is_multiple_of(2)
}

/// The words for the findings of one service.
pub(super) struct Words<'v, 'a> {
    pub(super) view: &'v View<'a>,
    pub(super) service: ComposeService<'a>,
    pub(super) lines: Lines,
}

impl Words<'_, '_> {
    /// Rewords sentences of a check. The parts in backquotes are commands, or keys already.
    pub(super) fn sentences(&self, text: &str) -> String {
        let parts = text.split('`').enumerate();
        Vec::from_iter(parts.map(|(index, part)| if index % 2 == 0 { self.prose(part) } else { self.code(part) }))
            .join("`")
    }

    fn prose(&self, text: &str) -> String {
        let name = self.service.template.spec.containers.first().map_or("", |container| container.name.as_str());
        let own = format!("container {name} ");
        let text = text.strip_prefix(&own).map_or_else(|| text.to_owned(), |rest| format!("its container {rest}"));
        let text = PHRASES.iter().fold(text, |text, (theirs, ours)| text.replace(theirs, ours));
        replace_words(&text, |word| {
            let noun = NOUNS.iter().find(|(theirs, _)| *theirs == word).map(|(_, ours)| (*ours).to_owned());
            noun.or_else(|| self.object(word)).or_else(|| self.field(word, &self.lines))
        })
    }

    fn object(&self, word: &str) -> Option<String> {
        if let Some(claim) = word.strip_prefix("persistentvolumeclaim/") {
            return Some(format!("volume {claim}"));
        }
        if word.starts_with("configmap/") || word.starts_with("secret/") {
            return self.shared_subject(word);
        }
        Some(format!("service {}", service_of(self.view, self.service.namespace(), word)?.name()))
    }

    /// Returns the key for a path, or for a name in camel case. Other names of fields are ordinary words too.
    fn field(&self, word: &str, lines: &Lines) -> Option<String> {
        let is_path = ["spec.", "metadata.", "resources.", "securityContext."].iter().any(|it| word.starts_with(it));
        let is_name = word.chars().all(char::is_alphabetic) && word.contains(char::is_uppercase);
        if !is_path && !is_name {
            return None;
        }
        let key = keys::of_field(word, lines)?;
        Some(key.strip_prefix("env_file.").map_or_else(|| format!("`{key}`"), |name| format!("{name} in `env_file`")))
    }

    fn code(&self, command: &str) -> String {
        if command.starts_with("steer why ") {
            let namespace = self.service.namespace();
            return replace_words(command, |word| Some(service_of(self.view, namespace, word)?.name().to_owned()));
        }
        match command.strip_prefix("kubectl ") {
            Some(rest) if rest.starts_with("rollout restart ") => self.service.command("restart"),
            Some(rest) if ["describe ", "delete ", "rollout resume "].iter().any(|verb| rest.starts_with(verb)) => {
                format!("steer {rest}")
            }
            _ => command.to_owned(),
        }
    }

    /// Rewords a sentence of the form `WHAT: QUOTE; WHY`, whose quote stays as the program has written it.
    pub(super) fn around_quote(&self, text: &str) -> String {
        let Some(start) = text.match_indices(": ").map(|(index, _)| index).find(|index| is_outside_code(text, *index))
        else {
            return self.sentences(text);
        };
        let end = text.rfind("; ").filter(|end| *end > start).unwrap_or(text.len());
        format!("{}{}{}", self.sentences(&text[..start]), &text[start..end], self.sentences(&text[end..]))
    }

    /// Rewords a remedy, and leaves out its sentences that do not apply to a Compose file.
    pub(super) fn remedy(&self, text: &str) -> String {
        let reworded = self.sentences(text);
        let sentences = reworded.split_inclusive(". ");
        let kept: String = sentences.filter(|sentence| !FOREIGN.iter().any(|word| sentence.contains(word))).collect();
        kept.trim_end().to_owned()
    }

    /// Returns the entry of the file from which an object comes that is no part of a service's pod.
    fn shared_subject(&self, subject: &str) -> Option<String> {
        let (kind, name) = subject.rsplit(' ').next()?.split_once('/')?;
        let namespace = self.service.namespace();
        if kind == "ingress" {
            let owner = ComposeService::of_ingress(self.view, &INGRESS.key(namespace, name))?;
            return Some(format!("`x-steersman` of service {}", owner.name()));
        }
        if kind == "networkpolicy" {
            let policy = self.view.scene.snapshot.object(&NETWORK_POLICY.key(namespace, name))?;
            let owner = ComposeService::of(self.view, policy.meta())?;
            return Some(format!("`networks` of service {}", owner.name()));
        }
        let kind = Kind::ALL.iter().find(|known| known.info().kind.to_lowercase() == kind)?;
        shared_entry(self.view, &ObjectRef::from(&Key::new(*kind, namespace, name)))
    }

    /// Rewords a change, which has the form `PATH of OBJECT was VERB VALUES (CAUSE) by AUTHOR, AGE ago`.
    pub(super) fn change(&self, text: &str) -> String {
        let start_of_author = [" (release ", " by ", ", "].into_iter().find_map(|word| text.rfind(word));
        let (field, author) = text.split_at(start_of_author.unwrap_or(text.len()));
        // The cause of a revision names its fields, and then its commit.
        let start_of_cause = [" (changed ", " (commit ", " (undo of "].into_iter().find_map(|word| field.rfind(word));
        let (field, cause) = field.split_at(start_of_cause.unwrap_or(field.len()));
        let cause = match cause.split_once("commit ") {
            Some((_, commit)) => format!(" (commit {commit}"),
            None if cause.starts_with(" (changed ") => String::new(),
            None => cause.to_owned(),
        };
        format!("{}{cause}{author}", self.field_change(field))
    }

    /// Rewords a sentence of the form `PATH of OBJECT was VERB VALUES`, and puts the key's file and line before it.
    pub(super) fn field_change(&self, text: &str) -> String {
        let Some((subject, what)) = text.split_once(" was ") else { return text.to_owned() };
        // The keys are those of the service that has changed, which may be another one.
        let changed = subject.rsplit(' ').next().and_then(|it| service_of(self.view, self.service.namespace(), it));
        let Some(changed) = changed else {
            // The rules of an Ingress have a form that the file does not have.
            let what = if subject.starts_with("spec.rules of ingress/") { "changed" } else { what };
            return self.shared_subject(subject).map_or_else(|| text.to_owned(), |it| format!("{it} was {what}"));
        };
        let lines = changed.lines(self.view);
        let path =
            if subject.starts_with("the image ") { "image" } else { subject.split(' ').next().unwrap_or_default() };
        if what.starts_with("changed")
            && let Some((file, target)) = mounted_file(self.view, changed, path)
        {
            let place = keys::place("volumes", target, &lines).map(|place| format!("{place}: ")).unwrap_or_default();
            return format!("{place}{file} of service {} was changed", changed.name());
        }
        let place = keys::of_field(path, &lines).and_then(|key| keys::place(&key, &format!("{path} {what}"), &lines));
        let subject = replace_words(subject, |word| self.object(word).or_else(|| self.field(word, &lines)));
        // The values of annotations and of whole fields have a form that the file does not have. One entry of `volumes`
        // adds or removes several fields.
        let is_part_of_entry =
            [".volumes[", ".volumeMounts["].iter().any(|list| path.contains(list)) && !what.starts_with("changed");
        let is_opaque = keys::metadata_name(path).is_some() || what.contains("{\"") || is_part_of_entry;
        let place = place.map(|place| format!("{place}: ")).unwrap_or_default();
        format!("{place}{subject} was {}", if is_opaque { "changed" } else { what })
    }
}
