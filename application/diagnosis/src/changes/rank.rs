//! The score of a change as the cause of a finding.

use super::author::Signature;
use super::host_files::HostFile;
use super::related::{Candidate, Relation, has_started, has_template};
use super::words::Vocabulary;
use crate::edit::{Edit, Field, setting_of};
use crate::finding::{Finding, named};
use crate::logs::lines::is_passed_on;
use crate::messages::mentions;
use crate::view::{GRACE, View, last_seen};
use std::cmp::Reverse;
use std::time::Duration;
use steersman_domain::compose::CARRIED_VOLUME_PREFIX;
use steersman_domain::compose::variables::is_secret_name;
use steersman_domain::meta::condition;
use steersman_domain::{Key, Kind, Pod, Str, Time};

/// The points of a change at the moment of the first error.
const AT_ONSET: i64 = 40;
/// A change loses these points each time that its distance from the first error doubles.
const PER_DOUBLING: i64 = 5;
/// The distance that costs nothing, since any change takes some seconds to show.
const AT_ONCE: Duration = Duration::from_secs(15);
/// The points of a change after the first error. It may have made things worse, or the time of that error is wrong.
const AFTER_ONSET: i64 = -10;
/// Clocks differ, and many times are rounded down to seconds.
const SLACK: Duration = Duration::from_secs(2);
/// The points for each word that a change shares with the finding.
const PER_WORD: i64 = 10;
const MAX_WORDS: usize = 3;
/// A new variable that the finding does not mention loses these points. Most are for a feature, and do no harm.
const UNMENTIONED_ADDITION: i64 = 20;
/// The time before the first error in which the rest of its namespace is searched.
const NEARBY: Duration = Duration::from_secs(300);
/// The score from which a change is likely to be the cause. Without a shared word, that is up to eight minutes before
/// the first error for the workload itself, and a minute for an object that only governs it.
const LIKELY: i64 = 30;
/// The objects of one apply are written within this time of each other.
pub(super) const ONE_APPLY: Duration = Duration::from_secs(5);

pub(super) enum Verb {
    Created,
    Deleted,
    /// A file of the host was written.
    Modified,
    Changed {
        path: String,
        is_removal: bool,
        /// The edit may have replaced a password or taken a right on purpose.
        is_protection: bool,
    },
}

/// The part of an edit that is most likely to matter.
struct Gist {
    verb: Verb,
    /// The number of its words that the finding has.
    words: usize,
    has_evident_field: bool,
}

/// A change that may have brought a failure.
pub(super) struct Change {
    pub(super) key: Key,
    pub(super) relation: Relation,
    pub(super) verb: Verb,
    /// A sentence for each field, the likeliest first, or a single one such as `secret/tls was deleted`.
    pub(super) sentences: Vec<String>,
    /// The finding shares more words with the first field than with any other.
    pub(super) has_evident_field: bool,
    /// The cause that the author has given, such as a commit.
    pub(super) cause: Option<String>,
    pub(super) signature: Signature,
    pub(super) score: i64,
}

impl Change {
    pub(super) fn is_likely(&self) -> bool {
        self.score >= LIKELY
    }

    /// Returns whether an object that is only nearby could not score more by its time.
    pub(super) fn outranks_nearby(&self) -> bool {
        self.score > AT_ONSET
    }
}

/// All by which the changes for one finding are ranked.
pub(super) struct Clues {
    pub(super) namespace: Str,
    /// The time of the first error, or the present if that is unknown.
    onset: Time,
    /// The time of the first error is known.
    is_timed: bool,
    /// The failure is a connection or a request that fails.
    pub(super) is_about_network: bool,
    /// The failure is a request that is forbidden.
    pub(super) is_about_rights: bool,
    /// The name of the finding's object, if its selector matches nothing. It may miss the workload of that name.
    name: Option<Str>,
    /// The creation of the failing workload. Earlier changes of other objects have changed nothing for it.
    created: Option<Time>,
    /// No program of the pod has run yet, so the finding itself says what the pod waits for.
    is_waiting: bool,
    vocabulary: Vocabulary,
}

/// Returns when a pod has begun to fail.
fn first_trouble(view: &View<'_>, pod: &Pod) -> Option<Time> {
    let mut statuses = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
    if pod.is_ready() || statuses.any(|status| status.restart_count.0 > 0) {
        // Each restart moves the conditions. An Event keeps its first time, but a new message begins another one.
        let warnings = view.warnings("Pod", &pod.metadata);
        let mut began = warnings.first()?.first_timestamp?;
        for warning in warnings {
            if last_seen(warning).after(GRACE) >= began {
                began = began.min(warning.first_timestamp.unwrap_or(began));
            }
        }
        return Some(began);
    }
    condition(&pod.status.conditions, "Ready")
        .and_then(|it| it.last_transition_time)
        .or(pod.metadata.creation_timestamp)
}

/// Returns whether an object has a namespace that differs from that of a finding, if the finding has one.
pub(super) fn is_of_other_namespace(key: &Key, namespace: &str) -> bool {
    !namespace.is_empty() && !key.namespace.is_empty() && key.namespace.as_str() != namespace
}

/// Returns whether an object is a Secret with one revision's Compose variables or mounted files. Those Secrets come and go
/// with the revisions, and the workload's own edit already says what changed.
pub(super) fn is_of_revision(key: &Key) -> bool {
    let has_checksum = key
        .name
        .rsplit_once('-')
        .is_some_and(|(_, last)| last.len() == 16 && last.bytes().all(|it| it.is_ascii_hexdigit()));
    let holds_files = has_checksum && key.name.contains(&format!("-{CARRIED_VOLUME_PREFIX}"));
    key.kind == Kind::Secret && (is_secret_name(&key.name) || holds_files)
}

/// Returns whether a field only matters to a finding that speaks of it. The number of pods and the labels of an object
/// do not change what a pod does.
fn needs_mention(key: &Key, field: &Field) -> bool {
    let is_scaling = field.path == "spec.replicas" && field.to != 0;
    let is_label = field.path.starts_with("metadata.labels") && !matches!(key.kind, Kind::Node | Kind::Namespace);
    let is_outside_template = has_template(key.kind) && !field.path.contains("template") && field.to != 0;
    is_scaling || is_label || is_outside_template
}

fn is_password_of_pod(view: &View<'_>, key: &Key, field: &Field) -> bool {
    setting_of(&field.path).is_some_and(|name| view.is_password_of_pod(key, name))
}

/// Returns whether a field may contain the value of a Compose variable.
fn may_have_variable(view: &View<'_>, key: &Key, field: &Field) -> bool {
    [".env", ".command", ".args"].iter().any(|part| field.path.contains(part)) && view.exposes_variables(key)
}

/// Returns whether an argument has replaced a secret value, or the reverse. It may be that value with a typo.
fn swaps_secret_argument(view: &View<'_>, key: &Key, field: &Field) -> bool {
    let (Some(from), Some(to)) = (field.from.as_array(), field.to.as_array()) else { return false };
    let swapped = from.iter().zip(to).filter(|(old, new)| old != new).flat_map(|(old, new)| [old, new]);
    let mut words = swapped.filter_map(|word| word.as_str());
    from.len() == to.len() && words.any(|word| view.mask_of_namespace(&key.namespace).has(word))
}

fn is_protection(view: &View<'_>, key: &Key, field: &Field) -> bool {
    key.kind == Kind::Secret
        || field.path.contains("securityContext")
        || field.replaces_password()
        || is_password_of_pod(view, key, field)
}

impl Clues {
    pub(super) fn of(view: &View<'_>, finding: &Finding) -> Self {
        let pod = view.witness(finding);
        let known_onset = finding.onset.or_else(|| first_trouble(view, pod?));
        let is_about_network = is_passed_on(&finding.cause_with_log()) || finding.reason == "ConnectionDenied";
        let workload = pod.map(|pod| view.workload(pod)).or_else(|| Some(finding.suspects.first()?.key.clone()));
        let created = workload.and_then(|key| view.scene.snapshot.object(&key)?.meta().creation_timestamp);
        let is_waiting = pod.is_some_and(|pod| !has_started(pod)) && !finding.is_blocked_by_old_pod;
        let onset = known_onset.unwrap_or(view.scene.now);
        Clues {
            namespace: finding.object.namespace.clone(),
            onset,
            is_timed: known_onset.is_some(),
            is_about_network,
            is_about_rights: finding.reason == "Forbidden" || mentions(&finding.cause_with_log(), &["forbidden"]),
            name: (finding.reason == "SelectorMismatch").then(|| finding.object.name.clone()),
            created,
            is_waiting,
            vocabulary: Vocabulary::of(finding),
        }
    }

    /// Returns a time some minutes before the first error. Findings of the same minute share it, and so their reads.
    pub(super) fn shortly_before(&self) -> Time {
        Time::from_secs((self.onset.secs() - NEARBY.as_secs().cast_signed()) / 60 * 60)
    }

    /// Returns the time from which the changes of the whole namespace count, or `None` if none of them can.
    pub(super) fn window(&self) -> Option<Time> {
        let is_open = (self.is_timed && !self.is_waiting) || self.name.is_some();
        is_open.then_some(self.shortly_before().max(self.created?.after(ONE_APPLY)))
    }

    /// Returns an edit of a candidate with its score, unless the edit cannot be the cause.
    pub(super) fn weigh(&self, view: &View<'_>, candidate: &Candidate, edit: &Edit) -> Option<Change> {
        let Candidate { key, relation, before } = candidate;
        let is_named = *relation == Relation::Named;
        let is_too_late = before.is_some_and(|before| edit.time.truncated() > before);
        let is_of_first_apply = self.is_of_first_apply(edit);
        // A running pod sees an edit of its configuration, however soon after its start that comes.
        let is_reconfiguration = *relation == Relation::Used && self.created.is_some_and(|it| edit.time > it);
        let is_too_early = is_of_first_apply && !is_named && !is_reconfiguration;
        if is_too_late || (is_too_early && !edit.is_deletion()) {
            return None;
        }
        if is_of_revision(key) && (edit.is_creation() || *relation == Relation::Nearby) {
            return None;
        }
        let Gist { verb, words, has_evident_field } = self.gist(view, candidate, edit)?;
        // What was created together with the workload has not changed anything for it.
        if edit.is_creation() && (is_of_first_apply || (is_named && self.created.is_none())) {
            return None;
        }
        let is_nearby = *relation == Relation::Nearby;
        // A new workload can take the connections or the locks of a server. Other new objects do nothing by themselves.
        let is_newcomer = is_nearby && edit.is_creation();
        if (words == 0 && !self.counts_by_time(candidate)) || (is_newcomer && !has_template(key.kind)) {
            return None;
        }
        let is_addition =
            words == 0 && matches!(verb, Verb::Changed { .. }) && edit.intended().all(Field::adds_variable);
        let mut score = self.score(edit.time, *relation, words);
        if is_addition {
            score -= UNMENTIONED_ADDITION;
        } else if is_newcomer {
            score -= PER_DOUBLING;
        }
        // The last change of the workload or of its configuration is worth knowing, however old it is.
        let is_own = *relation <= Relation::Used && !edit.is_creation() && edit.time <= self.onset.after(SLACK);
        (score >= LIKELY || is_own || (is_named && words > 0)).then(|| Change {
            key: key.clone(),
            relation: *relation,
            verb,
            sentences: self.sentences(view, key, edit),
            has_evident_field,
            cause: if is_of_other_namespace(key, &self.namespace) { None } else { edit.cause() },
            signature: Signature::of(edit),
            score,
        })
    }

    /// Returns whether an edit came before the failing workload, or together with it.
    pub(super) fn is_of_first_apply(&self, edit: &Edit) -> bool {
        self.created.is_some_and(|created| edit.time < created.after(ONE_APPLY))
    }

    /// Returns the last modification of a file that a workload mounts, if that is likely to be the cause.
    pub(super) fn weigh_file(&self, workload: &Key, relation: Relation, file: &HostFile) -> Option<Change> {
        let name = file.in_container.rsplit('/').next()?;
        let words = self.vocabulary.shared_with_name(name);
        let change = Change {
            key: workload.clone(),
            relation,
            verb: Verb::Modified,
            sentences: vec![format!("the file {} was modified", file.on_host)],
            has_evident_field: false,
            cause: None,
            signature: Signature { by: String::new(), time: file.modified, mark: None },
            score: self.score(file.modified, relation, words),
        };
        let counts = self.is_timed || relation == Relation::Used;
        (counts && file.modified > self.created? && change.is_likely()).then_some(change)
    }

    /// Returns whether the time alone can make a change of an object the cause. Otherwise it takes a shared word.
    fn counts_by_time(&self, candidate: &Candidate) -> bool {
        let carries_connections = matches!(candidate.key.kind_names().kind, "Service" | "NetworkPolicy");
        match candidate.relation {
            Relation::Named | Relation::Used => !self.is_waiting,
            Relation::Called | Relation::Nearby => self.is_timed,
            Relation::Governing => self.is_timed && self.is_about_network && carries_connections,
        }
    }

    fn score(&self, time: Time, relation: Relation, words: usize) -> i64 {
        let closeness = match relation {
            Relation::Named => 15,
            Relation::Used => 12,
            Relation::Called => 8,
            Relation::Governing | Relation::Nearby => 0,
        };
        self.timeliness(time) + closeness + PER_WORD * words.min(MAX_WORDS) as i64
    }

    fn gist(&self, view: &View<'_>, candidate: &Candidate, edit: &Edit) -> Option<Gist> {
        let key = &candidate.key;
        if edit.is_creation() || edit.is_deletion() {
            let verb = if edit.is_creation() { Verb::Created } else { Verb::Deleted };
            let words = if candidate.relation == Relation::Nearby {
                let has_same_name = self.name.as_deref() == Some(key.name.as_str());
                self.vocabulary.shared_with_name(&key.name).max(usize::from(has_same_name))
            } else {
                // Whatever is gone is missed by a finding that suspects it.
                self.vocabulary.shared_with_name(&named(key)) + usize::from(edit.is_deletion())
            };
            return Some(Gist { verb, words, has_evident_field: false });
        }
        let fields = self.ranked_fields(key, edit);
        let ((field, words), others) = fields.split_first()?;
        if *words == 0 && needs_mention(key, field) {
            return None;
        }
        let has_evident_field = *words > 0 && others.iter().all(|(_, of_other)| of_other < words);
        // An undo brings back all fields of the edit.
        let is_protection = fields.iter().any(|(field, _)| is_protection(view, key, field));
        let is_removal = edit.removes(field) && (has_evident_field || others.iter().all(|(it, _)| edit.removes(it)));
        let verb = Verb::Changed { path: field.subject().to_owned(), is_removal, is_protection };
        Some(Gist { verb, words: *words, has_evident_field })
    }

    /// Returns the fields of an edit, each with the number of its words that the finding has. The likeliest is first.
    fn ranked_fields<'e>(&self, key: &Key, edit: &'e Edit) -> Vec<(&'e Field, usize)> {
        let mut fields = Vec::from_iter(edit.intended().map(|field| (field, self.vocabulary.shared_with(field))));
        fields.sort_by_key(|(field, words)| {
            let is_minor = *words == 0 && needs_mention(key, field);
            (Reverse(*words), is_minor, !field.is_new_build(), field.annotation().is_some(), field.adds_variable())
        });
        fields
    }

    /// Returns a sentence for each field of an edit, the likeliest first.
    pub(super) fn sentences(&self, view: &View<'_>, key: &Key, edit: &Edit) -> Vec<String> {
        if edit.is_creation() || edit.is_deletion() {
            return vec![format!("{} was {}", named(key), if edit.is_creation() { "created" } else { "deleted" })];
        }
        // An alert reaches the owner of its namespace, who may not read the values of another one.
        let mask = (!is_of_other_namespace(key, &self.namespace)).then(|| edit.mask());
        let mut sentences = Vec::new();
        for (field, _) in self.ranked_fields(key, edit) {
            let is_withheld = is_password_of_pod(view, key, field)
                || may_have_variable(view, key, field)
                || swaps_secret_argument(view, key, field);
            sentences.push(field.sentence(key, if is_withheld { None } else { mask.as_ref() }));
        }
        sentences
    }

    fn timeliness(&self, time: Time) -> i64 {
        if time > self.onset.after(SLACK) {
            return AFTER_ONSET;
        }
        let doublings = (self.onset.since(time).as_secs() / AT_ONCE.as_secs() + 1).ilog2();
        AT_ONSET - PER_DOUBLING * i64::from(doublings)
    }
}
