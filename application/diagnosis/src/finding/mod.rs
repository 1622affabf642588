//! The result of a diagnosis.

mod headline;
mod merge;
mod object_ref;
mod text;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::{Key, Pod, Resource as _, Time};

pub(crate) use merge::merge;
pub use object_ref::ObjectRef;
pub(crate) use object_ref::{argument, named};
use text::MAX_LINE;
pub(crate) use text::{listed, one_line, shortened, summary};

/// The least and the greatest number of characters of a cause before its explanation.
const MIN_EXPLAINED: usize = 160;
const MAX_EXPLAINED: usize = 240;

/// The weight of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Severity {
    /// Something does not work.
    Error,
    /// Something is probably a mistake, or will fail later.
    Warning,
}

/// An object whose change may be the cause of a finding.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Suspect {
    pub(crate) key: Key,
    /// The time after which a change cannot be the cause.
    pub(crate) before: Option<Time>,
}

/// The field that the `change` of a finding names.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ChangedField {
    pub(crate) object: Key,
    /// A path such as `spec.template.spec.containers[web].env[MODE]`.
    pub(crate) path: String,
}

/// One cause, with all that fails because of it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// Its weight.
    pub severity: Severity,
    /// The type of cause in CamelCase, such as `OOMKilled`.
    pub reason: String,
    /// The object at the root of the failure.
    pub object: ObjectRef,
    /// The cause in one line, including the log line that shows it. [`Finding::headline`] is shorter.
    pub cause: String,
    /// The last change that fits the cause, with field, author and age; empty if none is known.
    pub change: String,
    /// The recommended action; empty if there is nothing to add to the cause.
    pub remedy: String,
    /// The other objects that fail because of it.
    pub affected: BTreeSet<ObjectRef>,
    /// Messages and log lines that support it.
    pub evidence: Vec<String>,
    /// The time at which it was seen.
    pub since: Option<Time>,
    /// Keeps it apart from other findings with the same object and reason. An example is the name of a container.
    #[serde(skip)]
    pub(crate) part: String,
    /// The objects in whose history the diagnosis looks for `change`.
    #[serde(skip)]
    pub(crate) suspects: Vec<Suspect>,
    /// The pod that shows the failure. The changes of all that it uses or calls are suspected too.
    #[serde(skip)]
    pub(crate) witness: Option<Key>,
    /// The pods whose logs or messages it may quote. Their confidential values are hidden.
    #[serde(skip)]
    pub(crate) quoted: BTreeSet<Key>,
    /// The time of the first error, if a log or a measurement shows it.
    #[serde(skip)]
    pub(crate) onset: Option<Time>,
    /// The time of the latest crash, failed probe or logged error that shows it.
    #[serde(skip)]
    pub(crate) last_occurred: Option<Time>,
    /// It rests on failed requests in the log of a pod that a gateway sends requests to.
    #[serde(skip)]
    pub(crate) is_about_site_requests: bool,
    /// The failure is older than the part of the log that was read, so another source may know an earlier `onset`.
    #[serde(skip)]
    pub(crate) is_onset_cut: bool,
    #[serde(skip)]
    pub(crate) changed: Option<ChangedField>,
    /// A restart, a drain, an update or a release may be its cause, so its alert waits.
    #[serde(skip)]
    pub(crate) is_expected: bool,
    /// The last clause of `cause` explains the symptom before it.
    #[serde(skip)]
    pub(crate) has_explanation: bool,
    /// The pod only fails to start because its rollout keeps the old pod running.
    #[serde(skip)]
    pub(crate) is_blocked_by_old_pod: bool,
    /// The most important part of `cause`; empty if that is all of it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    headline: String,
    /// The part of `cause` that is neither the headline nor the log line.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    detail: String,
    /// The log line that shows the failure. `cause` gets it only when all checks have run.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) log: String,
    /// The fields that the same apply or release changed, except for the one that `change` singles out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) fields: Vec<String>,
    /// The object in the words of its author, such as `compose.yaml:4: service web`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) place: String,
    /// The affected objects in the words of their authors, such as `services api, web`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) affects: Option<String>,
}

impl Finding {
    pub(crate) fn error(object: &Key, reason: &str, cause: impl AsRef<str>) -> Self {
        Finding {
            severity: Severity::Error,
            reason: reason.into(),
            object: object.into(),
            cause: one_line(cause.as_ref()),
            change: String::new(),
            remedy: String::new(),
            affected: BTreeSet::new(),
            evidence: Vec::new(),
            since: None,
            part: String::new(),
            suspects: Vec::new(),
            witness: None,
            quoted: BTreeSet::new(),
            onset: None,
            last_occurred: None,
            is_about_site_requests: false,
            is_onset_cut: false,
            changed: None,
            is_expected: false,
            has_explanation: false,
            is_blocked_by_old_pod: false,
            headline: String::new(),
            detail: String::new(),
            log: String::new(),
            fields: Vec::new(),
            place: String::new(),
            affects: None,
        }
    }

    /// Returns the object as its author knows it: `compose.yaml:4: service web`, or else `deployment/web in shop`.
    pub fn title(&self) -> String {
        if self.place.is_empty() { self.object.with_namespace() } else { self.place.clone() }
    }

    pub(crate) fn warning(object: &Key, reason: &str, cause: impl AsRef<str>) -> Self {
        Finding::error(object, reason, cause).into_warning()
    }

    pub(crate) fn into_error(self) -> Self {
        Finding { severity: Severity::Error, ..self }
    }

    pub(crate) fn into_warning(self) -> Self {
        Finding { severity: Severity::Warning, ..self }
    }

    /// Lowers the finding to a warning if the condition holds, and otherwise leaves its severity as it is.
    pub(crate) fn warning_if(self, condition: bool) -> Self {
        if condition { self.into_warning() } else { self }
    }

    pub(crate) fn remedy(self, remedy: impl AsRef<str>) -> Self {
        Finding { remedy: one_line(remedy.as_ref()), ..self }
    }

    /// Quotes the log line that shows the failure.
    pub(crate) fn logged(self, line: &str) -> Self {
        Finding { log: one_line(line), ..self }
    }

    /// Returns the cause followed by the log line, for a search in both.
    pub(crate) fn cause_with_log(&self) -> String {
        if self.log.is_empty() { self.cause.clone() } else { format!("{}: {}", self.cause, self.log) }
    }

    /// Adds a clause to the cause. A long cause is cut, so that it does not push the clause out of the line.
    pub(crate) fn with_clause(self, clause: &str) -> Self {
        let room = MAX_LINE.saturating_sub(clause.len() + "…; ".len()).clamp(MIN_EXPLAINED, MAX_EXPLAINED);
        Finding { cause: one_line(&format!("{}; {clause}", shortened(self.cause, room))), ..self }
    }

    /// Adds the clause that explains the cause so far, such as `/data is on the read-only volume config`.
    pub(crate) fn explained(self, why: &str) -> Self {
        Finding { has_explanation: true, ..self.with_clause(why) }
    }

    /// Lists an object among those that fail because of it.
    pub(crate) fn affecting(mut self, key: &Key) -> Self {
        let object = ObjectRef::from(key);
        if object != self.object {
            self.affected.insert(object);
        }
        self
    }

    /// Names the part of the object that fails. Findings about different parts are not merged.
    pub(crate) fn part(self, part: impl ToString) -> Self {
        Finding { part: part.to_string(), ..self }
    }

    pub(crate) fn since(self, since: Option<Time>) -> Self {
        Finding { since, ..self }
    }

    /// Adds a line of evidence, unless the text is blank.
    pub(crate) fn evidence(mut self, text: impl AsRef<str>) -> Self {
        let line = one_line(text.as_ref());
        if !line.is_empty() {
            self.evidence.push(line);
        }
        self
    }

    /// Names an object whose change may be the cause.
    pub(crate) fn suspect(self, key: &Key) -> Self {
        self.suspect_before(key, None)
    }

    /// Works like [`Finding::suspect`], but rules out the changes after a time.
    pub(crate) fn suspect_before(mut self, key: &Key, before: Option<Time>) -> Self {
        self.suspects.push(Suspect { key: key.clone(), before });
        self
    }

    /// Names the pod that shows the failure, unless a pod nearer to the cause has been named.
    pub(crate) fn seen_in(mut self, pod: &Pod) -> Self {
        self.witness.get_or_insert_with(|| pod.key());
        self.quoting(pod)
    }

    /// Names a pod whose log or messages the finding has.
    pub(crate) fn quoting(mut self, pod: &Pod) -> Self {
        self.quoted.insert(pod.key());
        self
    }

    /// Gives the time of the latest crash, failed probe or logged error. A cause that was found by following one of those
    /// is a state, and must not get a time.
    pub(crate) fn last_occurred(self, last_occurred: Option<Time>) -> Self {
        Finding { last_occurred, ..self }
    }

    /// Returns whether it is about a missing Secret that should hold an Ingress's certificate.
    pub(crate) fn lacks_certificate(&self) -> bool {
        self.object.kind == "Secret" && self.affected.iter().any(|it| it.kind == "Ingress") && self.witness.is_none()
    }

    /// Gives the time of the first error.
    pub(crate) fn began(self, onset: Option<Time>) -> Self {
        Finding { onset: onset.or(self.onset), since: onset.or(self.since), ..self }
    }
}

/// The problems of an object or a cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Diagnosis {
    /// The causes, worst first.
    pub findings: Vec<Finding>,
    /// The kinds, logs and measurements that it needed and could not read, one line for each reason.
    pub unseen: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) pending: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) accepted: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) notes: Vec<String>,
    #[serde(skip)]
    pub(crate) steps: usize,
    #[serde(skip)]
    pub(crate) published_ports: BTreeMap<(Key, u16), bool>,
}

/// Compares `findings` and `unseen`. So the diagnosis of a healthy cluster equals the default, also during a rollout.
impl PartialEq for Diagnosis {
    fn eq(&self, other: &Self) -> bool {
        self.findings == other.findings && self.unseen == other.unseen
    }
}

impl Diagnosis {
    /// Returns a line for each workload with pods that are not ready or do not listen, and too young to count as failed.
    pub fn pending(&self) -> &[String] {
        &self.pending
    }

    /// Returns a line for each finding that the annotation `steersman.io/accepted-findings` keeps out of `findings`.
    pub fn accepted(&self) -> &[String] {
        &self.accepted
    }

    /// Returns a line for each thing that is worth knowing but no sign of a failure, such as errors that have stopped.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Returns the work of the checks, as the number of times that they have looked at an object.
    #[doc(hidden)]
    pub fn steps(&self) -> usize {
        self.steps
    }

    /// Returns whether something does not work.
    pub fn has_errors(&self) -> bool {
        self.findings.iter().any(|finding| finding.severity == Severity::Error)
    }
}
