//! The substitute for an entry that is past its [limits](crate::gateway::limits).
//!
//! The substitute fails the requests of the object. Without an entry they would go to a broader rule of another
//! object, which may lack the restrictions of this object.

use crate::gateway::limits::{Budget, MAX_BYTES, MAX_PATTERNS};
use crate::gateway::{Entry, Filter, Match, PathMatch, Pattern, Problem, Rule};
use std::collections::BTreeSet;
use std::mem::take;
use steersman_domain::Str;

/// The reason of the problem and of its Event.
pub(super) const REASON: &str = "RouteTooLarge";

/// The room for the certificates of a substitute, and that for its host names. The rest is for the JSON around them.
const PART_BYTES: usize = MAX_BYTES / 3;

/// Reduces an entry to one within the limits, whose requests all fail. Returns the problem that it then has.
pub(super) fn disable(entry: &mut Entry) -> Problem {
    let message = format!(
        "the route is too large for the gateway, so all requests fail. A route is limited to 1 MiB of rules and \
         certificates, and to {MAX_PATTERNS} regular expressions. Settings count once per rule. Split the route, or \
         attach it to fewer host names and listeners"
    );
    let problem = Problem::new(REASON, message);
    entry.problems = vec![problem.clone()];
    entry.filters = vec![Filter::Fail(503, "the route is disabled".into())];
    entry.orders.clear();
    // Other Ingresses with the same host names may rely on the certificates.
    let mut budget = Budget::new(PART_BYTES);
    entry.certificates.retain(|certificate| budget.admits(certificate));
    for rule in &mut entry.rules {
        let Rule { host, matches, is_default, .. } = take(rule);
        *rule = Rule { host, matches, is_default, ..Rule::default() };
    }
    if !entry.is_within_limits() {
        close_hosts(entry);
    }
    problem
}

/// Replaces all rules by one that takes every path of their host names.
fn close_hosts(entry: &mut Entry) {
    // Only an Ingress has host names in its rules, and it has one attachment.
    let of_rules: BTreeSet<Str> = take(&mut entry.rules).into_iter().filter_map(|rule| rule.host).collect();
    if let Some(attachment) = entry.attachments.first_mut() {
        attachment.hosts.extend(of_rules);
    }
    let mut budget = Budget::new(PART_BYTES);
    for mut attachment in take(&mut entry.attachments) {
        if budget.admits(&attachment.listener) {
            attachment.hosts.retain(|host| budget.admits(host));
            entry.attachments.push(attachment);
        }
    }
    // With this length, the pattern wins over every prefix and every other pattern.
    let any = Pattern::try_from("^".to_owned()).expect("the pattern is valid");
    let matches = vec![Match { path: PathMatch::Pattern(any, MAX_BYTES), ..Match::default() }];
    entry.rules = vec![Rule { matches, ..Rule::default() }];
}
