//! The rules of routes: their matches, filters, backends and time-outs.

use super::view::{View, text};
use crate::gateway::{
    Backend, Condition, Cors, Filter, HeaderChanges, Match, PathChange, PathMatch, Pattern, Problem, Redirect, Rule,
    Source, Target, Timeouts,
};
use crate::snapshot::links::items;
use serde_json::Value;
use std::time::Duration;
use steersman_domain::Str;

/// The longest silence of a backend of an HTTPRoute without time-outs.
const DEFAULT_SILENCE: Duration = Duration::from_secs(300);

pub(super) struct Compiler<'a, 'b> {
    pub(super) view: &'a mut View<'b>,
    pub(super) from: &'a Source,
    /// The invalid references.
    pub(super) unresolved: Vec<Problem>,
    /// One problem for each rule that is not supported.
    pub(super) unsupported: Vec<Problem>,
}

fn optional(value: &Value) -> Option<Str> {
    value.as_str().map(Str::from)
}

fn number<T: TryFrom<u64>>(value: &Value) -> Option<T> {
    value.as_u64()?.try_into().ok()
}

/// Returns a pattern for a whole text.
fn whole(pattern: &str) -> Result<Pattern, String> {
    // Alone first, so that its parentheses cannot escape the anchors.
    let compiled = Pattern::try_from(pattern.to_owned()).and_then(|_| format!("^(?:{pattern})$").try_into());
    compiled.map_err(|error| format!("the regular expression {pattern:?} is invalid: {error}"))
}

/// Returns the conditions of a list. Of those with one name, the first counts.
fn conditions(list: &Value, name_of: fn(&str) -> Str) -> Result<Vec<Condition>, String> {
    let all = items(list);
    let name = |item: &Value| name_of(text(&item["name"]));
    let first = all.iter().enumerate().filter(|(at, item)| all[..*at].iter().all(|other| name(other) != name(item)));
    let condition = |(_, item): (_, &Value)| match text(&item["type"]) {
        "RegularExpression" => Ok(Condition::Pattern(name(item), whole(text(&item["value"]))?)),
        _ => Ok(Condition::Exact(name(item), text(&item["value"]).into())),
    };
    first.map(condition).collect()
}

fn alternative(spec: &Value) -> Result<Match, String> {
    let pattern = |text: &str| whole(text).map(|pattern| PathMatch::Pattern(pattern, text.len()));
    let path = spec["path"]["value"].as_str().unwrap_or("/");
    let call = &spec["method"];
    let path = match (text(&spec["path"]["type"]), call["service"].as_str(), call["method"].as_str()) {
        (_, service, method) if call["type"] == "RegularExpression" => {
            pattern(&format!("/(?:{})/(?:{})", service.unwrap_or("[^/]+"), method.unwrap_or("[^/]+")))?
        }
        (_, Some(service), Some(method)) => PathMatch::Exact(format!("/{service}/{method}").into()),
        (_, Some(service), None) => PathMatch::Prefix(format!("/{service}").into()),
        (_, None, Some(method)) => PathMatch::Pattern(whole(&format!("/[^/]+/{}", regex::escape(method)))?, 1),
        ("Exact", ..) => PathMatch::Exact(path.into()),
        ("RegularExpression", ..) => pattern(path)?,
        _ => PathMatch::Prefix(path.into()),
    };
    Ok(Match {
        path,
        method: optional(call),
        headers: conditions(&spec["headers"], |name| name.to_lowercase().into())?,
        query: conditions(&spec["queryParams"], |name| name.into())?,
    })
}

fn header_changes(spec: &Value) -> Result<HeaderChanges, String> {
    let pair = |item: &Value| match text(&item["value"]) {
        value if value.contains(|it: char| it.is_ascii_control() && it != '\t') => {
            Err(format!("the value of the header {} has a control character", item["name"]))
        }
        value => Ok((text(&item["name"]).to_lowercase().into(), value.into())),
    };
    let pairs = |list: &Value| items(list).iter().map(pair).collect::<Result<_, _>>();
    let remove = items(&spec["remove"]).iter().map(|name| text(name).to_lowercase().into()).collect();
    Ok(HeaderChanges { set: pairs(&spec["set"])?, add: pairs(&spec["add"])?, remove })
}

fn path_change(spec: &Value) -> Option<PathChange> {
    optional(&spec["replaceFullPath"])
        .map(PathChange::Full)
        .or(optional(&spec["replacePrefixMatch"]).map(PathChange::Prefix))
}

fn cors(spec: &Value) -> Cors {
    let list = |name: &str| items(&spec[name]).iter().map(text).collect::<Vec<_>>().join(", ").into();
    Cors {
        origins: items(&spec["allowOrigins"]).iter().filter_map(optional).collect(),
        methods: list("allowMethods"),
        headers: list("allowHeaders"),
        exposed: list("exposeHeaders"),
        allows_credentials: spec["allowCredentials"] == true,
        max_age: number(&spec["maxAge"]).unwrap_or(5),
    }
}

/// Parses a duration such as `1m30s`. Zero is no limit.
fn duration(value: &Value) -> Option<Duration> {
    let mut rest = value.as_str()?;
    let mut millis = 0_u64;
    while let Some(at) = rest.find(|it: char| !it.is_ascii_digit()) {
        let units = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000)];
        let (unit, factor) = units.into_iter().find(|(unit, _)| rest[at..].starts_with(unit))?;
        millis = millis.saturating_add(u64::from(rest[..at].parse::<u32>().ok()?) * factor);
        rest = &rest[at + unit.len()..];
    }
    (millis > 0).then(|| Duration::from_millis(millis))
}

impl Compiler<'_, '_> {
    /// Compiles a rule. If it is not supported, its requests fail: they must not go to a broader rule.
    pub(super) fn rule(&mut self, spec: &Value) -> Rule {
        let mut rule = Rule::default();
        if let Err(cause) = self.fill(spec, &mut rule) {
            self.unsupported.push(Problem::new("UnsupportedValue", format!("Dropped Rule: {cause}")));
            rule.filters = vec![Filter::Fail(500, "the rule is not supported".into())];
        }
        rule
    }

    fn fill(&mut self, spec: &Value, rule: &mut Rule) -> Result<(), String> {
        let all = Some(items(&spec["matches"])).filter(|all| !all.is_empty()).unwrap_or(&[Value::Null]);
        let compiled: Vec<_> = all.iter().map(alternative).collect();
        let wider = |spec: &Value| Match { path: PathMatch::around(text(&spec["path"]["value"])), ..Match::default() };
        rule.matches =
            compiled.iter().zip(all).map(|(own, spec)| own.clone().unwrap_or_else(|_| wider(spec))).collect();
        compiled.into_iter().try_for_each(|own| own.map(drop))?;
        if let Some(field) = ["retry", "sessionPersistence"].into_iter().find(|field| !spec[field].is_null()) {
            return Err(format!("{field} is not supported"));
        }
        rule.filters = self.filters(&spec["filters"])?;
        for backend in items(&spec["backendRefs"]) {
            let weight = number(&backend["weight"]).unwrap_or(1);
            let status = if self.from.kind == "GRPCRoute" { 503 } else { 500 };
            let target = self.target(backend).ok_or_else(|| (status, "the backend is invalid".to_owned()));
            rule.backends.push(Backend { weight, target, filters: self.filters(&backend["filters"])? });
        }
        // Attempts have no limit of their own, so both limits begin at the same time.
        let limits = ["request", "backendRequest"].map(|name| duration(&spec["timeouts"][name]));
        let is_default = self.from.kind == "HTTPRoute" && spec["timeouts"].is_null();
        rule.timeouts =
            Timeouts { total: limits.into_iter().flatten().min(), silence: is_default.then_some(DEFAULT_SILENCE) };
        Ok(())
    }

    fn target(&mut self, reference: &Value) -> Option<Target> {
        let mut target =
            self.view.backend(self.from, reference).map_err(|problem| self.unresolved.push(problem)).ok()?;
        target.is_http2 |= self.from.kind == "GRPCRoute";
        Some(target)
    }

    fn filters(&mut self, list: &Value) -> Result<Vec<Filter>, String> {
        let mut all = Vec::new();
        for filter in items(list) {
            match text(&filter["type"]) {
                "RequestHeaderModifier" => {
                    all.push(Filter::RequestHeaders(header_changes(&filter["requestHeaderModifier"])?))
                }
                // First, so that it also applies to a redirect.
                "ResponseHeaderModifier" => {
                    all.insert(0, Filter::ResponseHeaders(header_changes(&filter["responseHeaderModifier"])?));
                }
                "RequestRedirect" => {
                    let spec = &filter["requestRedirect"];
                    all.push(Filter::Redirect(Box::new(Redirect {
                        status: number(&spec["statusCode"]).unwrap_or(302),
                        scheme: optional(&spec["scheme"]),
                        host: optional(&spec["hostname"]),
                        port: number(&spec["port"]),
                        path: path_change(&spec["path"]),
                    })));
                }
                "URLRewrite" => {
                    all.extend(optional(&filter["urlRewrite"]["hostname"]).map(Filter::RewriteHost));
                    all.extend(path_change(&filter["urlRewrite"]["path"]).map(Filter::RewritePath));
                }
                "RequestMirror" => {
                    let spec = &filter["requestMirror"];
                    let numerator = number(&spec["percent"]).or(number(&spec["fraction"]["numerator"])).unwrap_or(100);
                    let share = [numerator, number(&spec["fraction"]["denominator"]).unwrap_or(100)];
                    all.extend(self.target(&spec["backendRef"]).map(|target| Filter::Mirror(Box::new(target), share)));
                }
                "CORS" => all.insert(0, Filter::Cors(Box::new(cors(&filter["cors"])))),
                other => return Err(format!("the filter {other} is not supported")),
            }
        }
        Ok(all)
    }
}
