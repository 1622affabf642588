//! Findings that a user has accepted in an annotation, with a reason and until a date.

use crate::finding::{Finding, ObjectRef, one_line};
use crate::view::View;
use std::collections::BTreeMap;
use steersman_domain::{Key, Kind, Object, Time};

const ANNOTATION: &str = "steersman.io/accepted-findings";

/// A line of the annotation, such as `NotFound until 2030-06-30: the chart has no such Service`.
#[derive(Debug, PartialEq)]
struct Acceptance<'a> {
    /// The `reason` of the finding.
    reason: &'a str,
    date: &'a str,
    /// The last second of that date, in UTC.
    end: Time,
    justification: &'a str,
}

impl<'a> Acceptance<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (reason, rest) = line.split_once(" until ")?;
        let (date, justification) = rest.split_once(':')?;
        let [reason, date, justification] = [reason, date, justification].map(str::trim);
        if reason.is_empty() || justification.is_empty() {
            return None;
        }
        let end = Time::parse(&format!("{date}T23:59:59Z")).ok()?;
        Some(Acceptance { reason, date, end, justification })
    }
}

/// Returns the lines of an object's annotation.
fn lines(object: &Object) -> Vec<&str> {
    let meta = object.meta();
    // A Deployment copies its annotations to its ReplicaSets, which keep them after the user has removed them.
    if matches!(object, Object::ReplicaSet(_)) && meta.controller().is_some() {
        return Vec::new();
    }
    let Some(text) = meta.annotations.get(ANNOTATION) else { return Vec::new() };
    text.lines().filter(|line| !line.trim().is_empty()).collect()
}

fn malformed(key: &Key, line: &str) -> Finding {
    Finding::warning(
        key,
        "InvalidAcceptance",
        format!("the line {line:?} of its annotation {ANNOTATION} has no effect"),
    )
    .remedy("Write it as `REASON until YYYY-MM-DD: why it is accepted`. `steer why -o json` shows each reason.")
}

/// Returns the objects whose annotation can accept a finding. An object that does not exist has no annotations, so the
/// objects that need it stand in. If these are in several namespaces, only those beside the missing object count, so
/// that no tenant hides a finding from the others.
fn holders(finding: &Finding) -> Vec<&ObjectRef> {
    let mut holders = vec![&finding.object];
    if finding.reason == "NotFound" {
        let home = &finding.object.namespace;
        let is_one_namespace = finding
            .affected
            .iter()
            .all(|other| finding.affected.first().is_some_and(|first| first.namespace == other.namespace));
        holders.extend(finding.affected.iter().filter(|other| is_one_namespace || other.namespace == *home));
    }
    holders
}

/// Removes the accepted findings and returns a line for each. Adds a warning for each malformed annotation.
pub(crate) fn remove_accepted(view: &View<'_>, findings: &mut Vec<Finding>) -> Vec<String> {
    let mut acceptances: BTreeMap<ObjectRef, Vec<Acceptance<'_>>> = BTreeMap::new();
    for (key, lines) in annotations(view, findings) {
        if let Some(line) = lines.iter().find(|line| Acceptance::parse(line).is_none()) {
            findings.push(malformed(&key, line));
        }
        acceptances.insert((&key).into(), lines.into_iter().filter_map(Acceptance::parse).collect());
    }
    let mut accepted = Vec::new();
    for finding in std::mem::take(findings) {
        let of_holders = holders(&finding).into_iter().filter_map(|holder| acceptances.get(holder)).flatten();
        let fitting = of_holders.filter(|acceptance| acceptance.reason.eq_ignore_ascii_case(&finding.reason));
        let Some(acceptance) = fitting.max_by_key(|acceptance| acceptance.end) else {
            findings.push(finding);
            continue;
        };
        let terms = format!("until {}: {}", acceptance.date, acceptance.justification);
        if view.scene.now.truncated() <= acceptance.end {
            accepted.push(one_line(&format!("{} of {}, {terms}", finding.reason, finding.object.with_namespace())));
        } else {
            findings.push(finding.evidence(format!("it was accepted {terms}")));
        }
    }
    accepted
}

/// Returns the lines of the annotation of each object that was checked, or that a finding is about.
fn annotations<'a>(view: &View<'a>, findings: &[Finding]) -> BTreeMap<Key, Vec<&'a str>> {
    let snapshot = &view.scene.snapshot;
    let mut objects: Vec<&Object> = view.checked.borrow().keys().filter_map(|key| snapshot.object(key)).collect();
    for finding in findings {
        let ObjectRef { group, kind, namespace, name } = &finding.object;
        if let Some(kind) = Kind::find(group, kind) {
            objects.extend(view.object(&Key::new(kind, namespace, name)));
        }
        let own = finding.suspects.iter().filter(|suspect| finding.object == (&suspect.key).into());
        objects.extend(own.filter_map(|suspect| view.object(&suspect.key)));
    }
    objects.retain(|object| object.meta().annotations.contains_key(ANNOTATION));
    objects.into_iter().map(|object| (object.key(), lines(object))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acceptance_needs_a_date_and_a_justification() {
        let parsed = Acceptance::parse(" NotFound until 2030-06-30 : see https://example.com \r").expect("valid");
        assert_eq!([parsed.reason, parsed.justification], ["NotFound", "see https://example.com"]);
        assert_eq!(parsed.end.to_string(), "2030-06-30T23:59:59Z");
        for line in ["NotFound", "NotFound: known", "NotFound until 2030-06-30:", "NotFound until 30.6.2030: known"] {
            assert_eq!(Acceptance::parse(line), None, "{line}");
        }
    }
}
