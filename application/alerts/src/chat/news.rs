//! The difference between the open findings and those that a chat knows.

use crate::labels::MAX_FINDINGS;
use crate::open::OpenFindings;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use steersman_diagnosis::{Finding, ObjectRef, Severity, in_turns};

/// The findings that a chat is remembered to know. Beyond it, those that have lost their place are forgotten.
const MAX_ANNOUNCED: usize = 2 * MAX_FINDINGS;

/// The identity of a finding in a chat. It lacks the severity, since a warning that becomes an error is not resolved.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Topic {
    object: ObjectRef,
    reason: String,
}

impl Topic {
    /// Returns whether the tracker still holds a finding on this topic.
    fn is_open(&self, known: &OpenFindings) -> bool {
        known.tracker.has(&self.object, &self.reason)
    }
}

impl From<&Finding> for Topic {
    fn from(finding: &Finding) -> Self {
        Topic { object: finding.object.clone(), reason: finding.reason.clone() }
    }
}

/// A finding that a chat knows. Servers of other releases read this form.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Announcement {
    #[serde(flatten)]
    topic: Topic,
    severity: Severity,
    title: String,
}

/// The weight of some news, the greatest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tone {
    Error,
    Warning,
    Resolved,
}

/// A finding that is new, has got worse, or is resolved.
#[derive(Debug)]
pub struct News {
    announcement: Announcement,
    pub(super) tone: Tone,
    /// The words of `steer why`, without any escapes.
    pub(super) text: String,
}

impl News {
    pub(super) fn new(finding: &Finding) -> Self {
        let announcement = Announcement { topic: finding.into(), severity: finding.severity, title: finding.title() };
        let tone = if finding.severity == Severity::Error { Tone::Error } else { Tone::Warning };
        News { announcement, tone, text: finding.to_string().trim_end().to_owned() }
    }

    fn resolved(announcement: &Announcement) -> Self {
        let text = format!("Resolved {}: {}", announcement.title, announcement.topic.reason);
        News { announcement: announcement.clone(), tone: Tone::Resolved, text }
    }
}

/// The open findings that a chat knows.
#[derive(Debug, Default)]
pub struct Announced(BTreeMap<Topic, Announcement>);

impl Announced {
    /// Reverses [`Announced::list`].
    pub fn from_list(list: Vec<Announcement>) -> Self {
        Announced(list.into_iter().map(|announcement| (announcement.topic.clone(), announcement)).collect())
    }

    /// Returns the form in which a server stores them.
    pub fn list(&self) -> Vec<&Announcement> {
        self.0.values().collect()
    }

    /// Returns all that the chat does not know yet. The namespaces take turns, and each begins with its errors.
    pub fn news(&mut self, known: &OpenFindings, may_resolve: bool) -> Vec<News> {
        let mut placed = BTreeSet::new();
        let mut news = Vec::new();
        for finding in &known.placed {
            let topic = Topic::from(finding);
            let is_known = self.0.get(&topic).is_some_and(|earlier| earlier.severity <= finding.severity);
            if placed.insert(topic) && !is_known {
                news.push(News::new(finding));
            }
        }
        if self.0.len() > MAX_ANNOUNCED {
            self.0.retain(|topic, _| placed.contains(topic) || !topic.is_open(known));
        }
        if may_resolve {
            let ended = self.0.values().filter(|it| !placed.contains(&it.topic) && !it.topic.is_open(known));
            news.extend(ended.filter(|it| !known.tracker.may_miss(&it.topic.object)).map(News::resolved));
        }
        news.sort_by_key(|news| news.tone);
        in_turns(news, |news| news.announcement.topic.object.namespace.as_str())
    }

    /// Notes that the chat has got some news.
    pub fn note(&mut self, news: News) {
        if news.tone == Tone::Resolved {
            self.0.remove(&news.announcement.topic);
        } else {
            self.0.insert(news.announcement.topic.clone(), news.announcement);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use steersman_diagnosis::server_not_live;

    /// Announces all news, and returns the first word of each.
    fn announce(announced: &mut Announced, open: &[Severity], may_resolve: bool) -> Vec<String> {
        let mut known = OpenFindings::new(Duration::from_secs(30));
        for severity in open {
            let mut finding = server_not_live("a", "it hangs");
            finding.severity = *severity;
            known.placed.push(finding);
        }
        let news = announced.news(&known, may_resolve);
        let words = news.iter().filter_map(|news| news.text.split(' ').next()).map(str::to_owned).collect();
        news.into_iter().for_each(|news| announced.note(news));
        words
    }

    #[test]
    fn a_finding_is_announced_when_it_is_new_worse_or_resolved() {
        let mut announced = Announced::default();
        assert_eq!(announce(&mut announced, &[Severity::Warning], true), ["Warning"]);
        assert!(announce(&mut announced, &[Severity::Warning], true).is_empty());
        assert_eq!(announce(&mut announced, &[Severity::Error, Severity::Warning], true), ["Error"]);
        assert!(announce(&mut announced, &[Severity::Warning], true).is_empty());
        assert!(announce(&mut announced, &[], false).is_empty());
        assert_eq!(announce(&mut announced, &[], true), ["Resolved"]);
        assert!(announce(&mut announced, &[], true).is_empty());
    }
}
