//! The rules of one host name on one listener, and the search for the rule of a request.

use crate::gateway::allowance::{Allowance, TooCostly};
use crate::gateway::entry::Entry;
use crate::gateway::path;
use crate::gateway::rule::{Filter, Match, PathChange, PathMatch, Rule};
use std::borrow::Cow;
use std::cmp::{Ordering, Reverse};
use std::sync::Arc;

/// The steps that stand for a look at an alternative, or at one of its conditions.
const STEPS_PER_LOOK: usize = 8;
/// The bytes of a path that are compared in the time of one step.
const BYTES_PER_STEP: usize = 256;

/// An entry, with data of the table's user that outlives changes of the entry.
#[derive(Debug)]
pub struct Route<T> {
    /// The entry.
    pub entry: Entry,
    /// The data.
    pub data: Arc<T>,
}

/// One alternative of a rule.
#[derive(Debug)]
pub struct Found<T> {
    /// The entry of the rule.
    pub route: Arc<Route<T>>,
    rule: usize,
    alternative: usize,
}

impl<T> Clone for Found<T> {
    fn clone(&self) -> Self {
        Found { route: self.route.clone(), ..*self }
    }
}

/// The result of the search for a request.
#[derive(Debug)]
pub struct Choice<T> {
    /// The rule that serves the request.
    pub found: Found<T>,
    /// The canary of that rule.
    pub canary: Option<Found<T>>,
}

/// How specific an alternative is. The fields are compared in this order, as the Gateway API defines it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Specificity {
    is_exact: bool,
    pattern_length: usize,
    has_method: bool,
    headers: usize,
    parameters: usize,
}

impl<T> Found<T> {
    pub(super) fn new(route: Arc<Route<T>>, rule: usize, alternative: usize) -> Self {
        Found { route, rule, alternative }
    }

    /// Returns the rule.
    pub fn rule(&self) -> &Rule {
        &self.route.entry.rules[self.rule]
    }

    /// Returns the conditions.
    pub fn matched(&self) -> &Match {
        &self.rule().matches[self.alternative]
    }

    fn is_exact(&self) -> bool {
        matches!(self.matched().path, PathMatch::Exact(_))
    }

    /// Returns the rank among the alternatives for one path; the lowest rank wins. Default backends come last. Of the
    /// others, the most specific comes first, then that of the oldest object, then the first within that object.
    fn rank(&self) -> impl Ord {
        let Match { path, method, headers, query } = self.matched();
        let specificity = Specificity {
            is_exact: self.is_exact(),
            pattern_length: if let PathMatch::Pattern(_, length) = path { *length } else { 0 },
            has_method: method.is_some(),
            headers: headers.len(),
            parameters: query.len(),
        };
        let Entry { created, source, .. } = &self.route.entry;
        (self.rule().is_default, Reverse(specificity), *created, source, self.rule, self.alternative)
    }

    /// Returns whether a request meets all conditions other than the path. A canary accepts no request by itself.
    fn accepts(&self, request: &Query<'_>, allowance: &mut Allowance) -> Result<bool, TooCostly> {
        allowance.spend(STEPS_PER_LOOK)?;
        let Match { method, headers, query, .. } = self.matched();
        if self.rule().canary.is_some() || method.as_ref().is_some_and(|method| method != request.method) {
            return Ok(false);
        }
        for condition in headers {
            allowance.spend(STEPS_PER_LOOK + condition.name().len())?;
            if !condition.holds((request.header)(condition.name()), allowance)? {
                return Ok(false);
            }
        }
        for condition in query {
            allowance.spend(STEPS_PER_LOOK + request.query.len())?;
            let value = parameter(request.query, condition.name());
            if !condition.holds(value.as_deref().map(str::as_bytes), allowance)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether the rule rewrites the path with the groups of its pattern.
    fn uses_groups(&self) -> bool {
        self.rule().filters.iter().any(|filter| matches!(filter, Filter::RewritePath(PathChange::Template(_))))
    }

    /// Returns whether this alternative is an enabled canary with the same path and namespace as `main`. A canary
    /// need not repeat the annotations that make that path a regular expression.
    fn is_canary_of(&self, main: &Found<T>) -> bool {
        self.rule().canary.is_some()
            && !matches!(self.route.entry.filters[..], [Filter::Fail(..)])
            && self.is_exact() == main.is_exact()
            && self.matched().path.as_written() == main.matched().path.as_written()
            && self.route.entry.source.namespace == main.route.entry.source.namespace
    }
}

/// Returns the first value of a parameter.
fn parameter<'a>(query: &'a str, name: &str) -> Option<Cow<'a, str>> {
    let (_, value) = form_urlencoded::parse(query.as_bytes()).find(|(found, _)| found == name)?;
    Some(value)
}

/// The parts of a request that select its rule.
#[derive(Clone, Copy)]
#[allow(missing_debug_implementations, reason = "it has a closure")]
pub struct Query<'a> {
    /// The host name in lower case, without a port.
    pub host: &'a str,
    /// The [canonical](path::canonical) path.
    pub path: &'a [u8],
    /// The method.
    pub method: &'a str,
    /// The query, without its question mark.
    pub query: &'a str,
    /// Returns the first value of a header.
    pub header: &'a dyn Fn(&str) -> Option<&'a [u8]>,
}

/// An alternative in one of the sorted lists of a host.
#[derive(Debug)]
struct Slot<T> {
    /// The canonical path, without the final slash of a prefix. It is empty for a pattern.
    path: Box<[u8]>,
    found: Found<T>,
}

impl<T> Slot<T> {
    fn new(found: Found<T>) -> Self {
        let path = match &found.matched().path {
            PathMatch::Exact(exact) => path::canonical(exact).into(),
            PathMatch::Prefix(prefix) => path::canonical(prefix.trim_end_matches('/')).into(),
            PathMatch::Pattern(..) => Box::default(),
        };
        Slot { path, found }
    }

    fn compare(&self, other: &Slot<T>) -> Ordering {
        self.path.cmp(&other.path).then_with(|| self.found.rank().cmp(&other.found.rank()))
    }
}

/// The rules of one host name on one listener.
#[derive(Debug, Default)]
pub(super) struct Host<T> {
    /// The alternatives with an exact path or a prefix, sorted by path and rank.
    by_path: Vec<Slot<T>>,
    /// The alternatives with a pattern, sorted by rank.
    by_pattern: Vec<Slot<T>>,
}

impl<T> Host<T> {
    pub(super) fn insert(&mut self, found: Found<T>) {
        let list = self.list_for(&found);
        let slot = Slot::new(found);
        let index = list.partition_point(|other| other.compare(&slot).is_lt());
        list.insert(index, slot);
    }

    pub(super) fn remove(&mut self, found: Found<T>) {
        let list = self.list_for(&found);
        let slot = Slot::new(found);
        if let Ok(index) = list.binary_search_by(|other| other.compare(&slot)) {
            list.remove(index);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_path.is_empty() && self.by_pattern.is_empty()
    }

    fn list_for(&mut self, found: &Found<T>) -> &mut Vec<Slot<T>> {
        match found.matched().path {
            PathMatch::Exact(_) | PathMatch::Prefix(_) => &mut self.by_path,
            PathMatch::Pattern(..) => &mut self.by_pattern,
        }
    }

    /// Returns the rule for a request, and its canary.
    pub(super) fn find(&self, request: &Query<'_>, allowance: &mut Allowance) -> Result<Option<Choice<T>>, TooCostly> {
        let by_path = self.find_by_path(request, allowance)?;
        let Some(main) = self.find_by_pattern(request, by_path, allowance)?.or(by_path) else { return Ok(None) };
        if let PathMatch::Pattern(pattern, _) = &main.found.matched().path
            && main.found.uses_groups()
        {
            pattern.charge_groups(request.path, allowance)?;
        }
        Ok(Some(Choice { found: main.found.clone(), canary: self.find_canary(main, allowance)? }))
    }

    /// Returns the best alternative for the whole path, or else for the longest prefix that ends before a slash.
    fn find_by_path(&self, request: &Query<'_>, allowance: &mut Allowance) -> Result<Option<&Slot<T>>, TooCostly> {
        let mut prefix = request.path;
        loop {
            allowance.spend(prefix.len() / BYTES_PER_STEP)?;
            let is_whole = prefix.len() == request.path.len();
            for slot in self.slots_at(prefix) {
                if slot.found.accepts(request, allowance)? && (is_whole || !slot.found.is_exact()) {
                    return Ok(Some(slot));
                }
            }
            let Some(slash) = prefix.iter().rposition(|byte| *byte == b'/') else { return Ok(None) };
            prefix = &prefix[..slash];
        }
    }

    /// Returns the best pattern that matches a request and wins over `rival`, the result of the search by path.
    /// A pattern never wins over an exact path, and it wins over a prefix only if the pattern is longer.
    fn find_by_pattern(
        &self,
        request: &Query<'_>,
        rival: Option<&Slot<T>>,
        allowance: &mut Allowance,
    ) -> Result<Option<&Slot<T>>, TooCostly> {
        for slot in &self.by_pattern {
            allowance.spend(STEPS_PER_LOOK)?;
            if let PathMatch::Pattern(pattern, length) = &slot.found.matched().path
                && rival.is_none_or(|rival| !rival.found.is_exact() && rival.path.len() < *length)
                && slot.found.accepts(request, allowance)?
                && pattern.is_match(request.path, allowance)?
            {
                return Ok(Some(slot));
            }
        }
        Ok(None)
    }

    fn find_canary(&self, main: &Slot<T>, allowance: &mut Allowance) -> Result<Option<Found<T>>, TooCostly> {
        let key = match &main.found.matched().path {
            pattern @ PathMatch::Pattern(..) => path::canonical(pattern.as_written().trim_end_matches('/')),
            PathMatch::Exact(_) | PathMatch::Prefix(_) => Cow::Borrowed(&*main.path),
        };
        for slot in self.slots_at(&key).chain(&self.by_pattern) {
            allowance.spend(STEPS_PER_LOOK)?;
            if slot.found.is_canary_of(&main.found) {
                return Ok(Some(slot.found.clone()));
            }
        }
        Ok(None)
    }

    /// Returns the alternatives whose exact path or prefix is `path`, the best one first.
    fn slots_at<'a>(&'a self, path: &[u8]) -> impl Iterator<Item = &'a Slot<T>> {
        let start = self.by_path.partition_point(|slot| *slot.path < *path);
        self.by_path[start..].iter().take_while(move |slot| *slot.path == *path)
    }
}
