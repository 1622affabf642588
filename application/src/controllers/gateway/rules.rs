//! Compiles the rules of a route, with their backends and time-outs.

use super::view::{Parsed, View};
use super::{filters, matches};
use crate::gateway::limits::{Budget, MAX_BYTES, MAX_PATTERNS};
use crate::gateway::{Backend, Condition, Filter, Match, PathMatch, Problem, Rule, Source, Target, Timeouts};
use std::time::Duration;
use steersman_domain::views::gateway_api::{FilterSpec, MatchSpec, Reference, RouteSpec, RuleSpec};

/// The longest silence of a backend, for a rule of an HTTPRoute that has no `timeouts`.
const DEFAULT_SILENCE: Duration = Duration::from_secs(300);

/// The units of a duration, with their milliseconds. `ms` must come before `m`, which is its prefix.
const UNITS: [(&str, u64); 4] = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000)];

#[derive(Default)]
pub(super) struct CompiledRules {
    /// One rule for each rule of the route, whether it is supported or not.
    pub(super) rules: Vec<Rule>,
    /// One problem for each invalid reference to a backend.
    pub(super) unresolved: Vec<Problem>,
    /// One problem for each rule that is not supported.
    pub(super) unsupported: Vec<Problem>,
    /// True if backends were left unresolved, because the earlier ones are past the size of an entry.
    pub(super) is_too_large: bool,
}

pub(super) fn compile(view: &mut View<'_>, route: &Parsed<'_, RouteSpec>) -> CompiledRules {
    let mut compiler = Compiler {
        view,
        route: &route.source,
        compiled: CompiledRules::default(),
        budget: Budget::new(MAX_BYTES),
        patterns: 0,
    };
    for spec in &route.spec.rules {
        compiler.add_rule(spec);
    }
    CompiledRules { is_too_large: compiler.budget.is_exceeded(), ..compiler.compiled }
}

struct Compiler<'a, 'b> {
    view: &'a mut View<'b>,
    route: &'a Source,
    compiled: CompiledRules,
    /// The room for backends. Each has a copy of the authorities of its BackendTLSPolicy.
    budget: Budget,
    /// The number of regular expressions in the matches so far.
    patterns: usize,
}

impl Compiler<'_, '_> {
    /// Adds a rule. A rule that is not supported stays in the table and fails its requests. If it were left out, its
    /// requests would go to a broader rule, which may lack its restrictions.
    fn add_rule(&mut self, spec: &RuleSpec) {
        let mut rule = Rule::default();
        if let Err(cause) = self.fill_rule(spec, &mut rule) {
            self.compiled.unsupported.push(Problem::new("UnsupportedValue", format!("Dropped Rule: {cause}")));
            rule.filters = vec![Filter::Fail(500, "the rule is not supported".into())];
        }
        self.compiled.rules.push(rule);
    }

    /// Fills in a rule, up to the first part that is not supported. The rule gets all of its matches in any case.
    fn fill_rule(&mut self, spec: &RuleSpec, rule: &mut Rule) -> Result<(), String> {
        add_matches(&spec.matches, &mut rule.matches, &mut self.patterns)?;
        if spec.retry.is_some() {
            return Err("retry is not supported".into());
        }
        if spec.session_persistence.is_some() {
            return Err("sessionPersistence is not supported".into());
        }
        rule.filters = self.filters(&spec.filters)?;
        for backend in &spec.backend_refs {
            let failure_status = if self.is_grpc() { 503 } else { 500 };
            let target = self.target(&backend.reference);
            rule.backends.push(Backend {
                weight: backend.weight.unwrap_or(1),
                target: target.ok_or_else(|| (failure_status, "the backend is invalid".to_owned())),
                filters: self.filters(&backend.filters)?,
            });
        }
        rule.timeouts = self.timeouts(spec);
        Ok(())
    }

    fn is_grpc(&self) -> bool {
        self.route.kind == "GRPCRoute"
    }

    fn filters(&mut self, specs: &[FilterSpec]) -> Result<Vec<Filter>, String> {
        filters::compile(specs, |reference| self.target(reference))
    }

    /// Resolves the reference to a backend, or records why it is invalid.
    fn target(&mut self, reference: &Reference) -> Option<Target> {
        if self.budget.is_exceeded() {
            return None;
        }
        match self.view.route_backend(self.route, reference) {
            Ok(target) => {
                self.budget.charge(&target);
                Some(Target { is_http2: target.is_http2 || self.is_grpc(), ..target })
            }
            Err(problem) => {
                self.compiled.unresolved.push(problem);
                None
            }
        }
    }

    fn timeouts(&self, spec: &RuleSpec) -> Timeouts {
        let Some(timeouts) = &spec.timeouts else {
            let silence = if self.route.kind == "HTTPRoute" { Some(DEFAULT_SILENCE) } else { None };
            return Timeouts { total: None, silence };
        };
        // The gateway does not time each attempt at a backend separately. Both limits therefore begin with the
        // request, and the shorter one applies.
        let limits = [parse_limit(&timeouts.request), parse_limit(&timeouts.backend_request)];
        Timeouts { total: limits.into_iter().flatten().min(), silence: None }
    }
}

/// Adds one match for each spec, with a substitute for each invalid one. The error is that of the first invalid spec.
/// It stops once the route has too many patterns, for which its entry is disabled.
fn add_matches(specs: &[MatchSpec], compiled: &mut Vec<Match>, patterns: &mut usize) -> Result<(), String> {
    if specs.is_empty() {
        // A rule without matches takes all requests.
        compiled.push(Match::default());
    }
    let mut first_error = None;
    for spec in specs {
        if *patterns > MAX_PATTERNS {
            break;
        }
        let alternative = match matches::compile(spec) {
            Ok(valid) => valid,
            Err(error) => {
                first_error.get_or_insert(error);
                matches::approximate(spec)
            }
        };
        *patterns += count_patterns(&alternative);
        compiled.push(alternative);
    }
    match first_error {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

fn count_patterns(alternative: &Match) -> usize {
    let conditions = alternative.headers.iter().chain(&alternative.query);
    let in_conditions = conditions.filter(|condition| matches!(condition, Condition::Pattern(..))).count();
    in_conditions + usize::from(matches!(alternative.path, PathMatch::Pattern(..)))
}

/// Parses a time limit such as `1m30s`. Zero, an empty text and an invalid text all mean that there is no limit.
fn parse_limit(text: &str) -> Option<Duration> {
    let mut rest = text;
    let mut millis = 0_u64;
    while let Some(digits) = rest.find(|character: char| !character.is_ascii_digit()) {
        let (number, after_number) = rest.split_at(digits);
        let (unit, unit_millis) = UNITS.into_iter().find(|(unit, _)| after_number.starts_with(unit))?;
        let number: u32 = number.parse().ok()?;
        millis = millis.saturating_add(u64::from(number) * unit_millis);
        rest = &after_number[unit.len()..];
    }
    if millis > 0 { Some(Duration::from_millis(millis)) } else { None }
}
