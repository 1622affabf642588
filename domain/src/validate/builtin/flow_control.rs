//! Validation of FlowSchemas and PriorityLevelConfigurations.

use super::field::Field;
use crate::names::{self, CheckResult};
use crate::validate::FieldErrorKind;
use serde_json::Value;

const VERBS: &[&str] = &["create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"];

pub(super) fn schema(schema: &Field<'_>, _: &Value) {
    let spec = schema.get("spec");
    if let Some(precedence) = spec.optional("matchingPrecedence") {
        precedence.check_number(|number| number > 0, "must be a positive value");
        precedence.check_number(|number| number <= 10_000, "must not be greater than 10000");
        let is_exempt = schema.value["metadata"]["name"] == "exempt";
        let detail = "only the schema named 'exempt' may have matchingPrecedence 1";
        precedence.check_number(|number| number != 1 || is_exempt, detail);
    }
    if let Some(method) = spec.optional("distinguisherMethod") {
        method.get("type").one_of(&["ByNamespace", "ByUser"]);
    }
    let level = spec.get("priorityLevelConfiguration.name");
    level.require("must reference a priority level");
    level.name(names::subdomain);
    for rule in spec.get("rules").items() {
        rule.get("subjects").require("subjects must contain at least one value");
        rule.get("subjects").items().for_each(|each| subject(&each));
        if !rule.get("resourceRules").is_set() && !rule.get("nonResourceRules").is_set() {
            rule.missing("at least one of resourceRules and nonResourceRules has to be non-empty");
        }
        rule.get("resourceRules").items().for_each(|each| resource_rule(&each));
        for paths in rule.get("nonResourceRules").items() {
            verbs(&paths.get("verbs"));
            let urls = paths.get("nonResourceURLs");
            urls.require("nonResourceURLs must contain at least one value");
            if !has_wildcard(&urls, "non-resource URLs") {
                urls.items().for_each(|url| url.name(url_pattern));
            }
        }
    }
}

fn subject(subject: &Field<'_>) {
    const KINDS: [&str; 3] = ["Group", "ServiceAccount", "User"];
    let kind = subject.get("kind");
    if !KINDS.contains(&kind.text()) {
        return kind.one_of(&KINDS);
    }
    for (name, of) in ["group", "serviceAccount", "user"].into_iter().zip(KINDS) {
        let member = subject.get(name);
        if of != kind.text() {
            member.forbid(&format!("{name} is forbidden when subject kind is not '{of}'"));
        } else if member.require(&format!("{name} is required when subject kind is '{of}'")) {
            member.get("name").require("");
            if of == "ServiceAccount" {
                member.get("namespace").require("must specify namespace for service account");
                member.get("namespace").name(names::label);
            }
        }
    }
}

/// Returns whether a list contains `*`. If it does, any other entry is reported as an error.
fn has_wildcard(list: &Field<'_>, others: &str) -> bool {
    let found = list.list().iter().any(|entry| entry == "*");
    if found && list.list().len() > 1 {
        list.invalid(&format!("if '*' is present, must not specify other {others}"));
    }
    found
}

fn verbs(list: &Field<'_>) {
    list.require("verbs must contain at least one value");
    if !has_wildcard(list, "verbs") && list.items().any(|verb| !VERBS.contains(&verb.text())) {
        let detail = format!("supported values: \"{}\"", VERBS.join("\", \""));
        list.error(FieldErrorKind::NotSupported, Some(list.value), &detail);
    }
}

fn resource_rule(rule: &Field<'_>) {
    verbs(&rule.get("verbs"));
    for (name, what) in [("apiGroups", "api group"), ("resources", "resource")] {
        rule.get(name).require(&format!("resource rules must supply at least one {what}"));
        has_wildcard(&rule.get(name), &format!("{what}s"));
    }
    let namespaces = rule.get("namespaces");
    if rule.value["clusterScope"] != true {
        namespaces.require("resource rules that are not cluster scoped must supply at least one namespace");
    }
    if !has_wildcard(&namespaces, "namespaces") {
        namespaces.items().for_each(|namespace| namespace.name(names::label));
    }
}

fn url_pattern(url: &str) -> CheckResult {
    let fault = match url {
        "" => "must not be empty",
        _ if !url.starts_with('/') => "must start with slash",
        _ if url.contains(' ') => "must not contain white-space",
        _ if url.contains("//") => "must not contain double slash",
        _ if url.strip_suffix("/*").unwrap_or(url).contains('*') => "wildcard can only do suffix matching",
        _ => return Ok(()),
    };
    Err(fault.into())
}

pub(super) fn priority_level(level: &Field<'_>, _: &Value) {
    let [kind, exempt, limited] = ["spec.type", "spec.exempt", "spec.limited"].map(|name| level.get(name));
    if (level.value["metadata"]["name"] == "exempt") != (kind.text() == "Exempt") {
        kind.invalid("must be 'Exempt' if and only if `name` is 'exempt'");
    }
    let shares = |of: &Field<'_>| {
        of.get("nominalConcurrencyShares").check_number(|shares| shares >= 0, "must be a non-negative integer");
    };
    let lendable = |of: &Field<'_>| {
        let is_percent = |percent| (0..=100).contains(&percent);
        of.get("lendablePercent").check_number(is_percent, "must be between 0 and 100, inclusive");
    };
    match kind.text() {
        "Exempt" => {
            limited.forbid("must be nil if the type is not Limited");
            shares(&exempt);
            lendable(&exempt);
        }
        "Limited" => {
            exempt.forbid("must be nil if the type is Limited");
            if limited.require("must not be empty when type is Limited") {
                shares(&limited);
                limit_response(&limited.get("limitResponse"));
                lendable(&limited);
                let detail = "if specified, must be a non-negative integer";
                limited.get("borrowingLimitPercent").check_number(|percent| percent >= 0, detail);
            }
        }
        _ => kind.one_of(&["Exempt", "Limited"]),
    }
}

fn limit_response(response: &Field<'_>) {
    let kind = response.get("type");
    let queuing = response.get("queuing");
    match kind.text() {
        "Reject" => return queuing.forbid("must be nil if limited.limitResponse.type is not Limited"),
        "Queue" if queuing.require("must not be empty if limited.limitResponse.type is Limited") => {}
        _ => return kind.one_of(&["Queue", "Reject"]),
    }
    for number in ["queueLengthLimit", "queues", "handSize"].into_iter().filter_map(|name| queuing.optional(name)) {
        number.check_number(|number| number > 0, "must be positive");
    }
    let queues = queuing.get("queues").number();
    let hand = queuing.get("handSize");
    queuing.get("queues").check_number(|queues| queues <= 10_000_000, "must not be greater than 10000000");
    // Shuffle sharding picks the whole hand from a single 60-bit hash, so the number of possible hands must fit in it.
    let deals = u128::try_from(queues).unwrap_or(0).checked_pow(u32::try_from(hand.number()).unwrap_or(0));
    if hand.number() > queues {
        hand.invalid(&format!("should not be greater than queues ({queues})"));
    } else if deals.is_none_or(|deals| deals > 1 << 60) {
        let size = hand.number();
        hand.invalid(&format!(
            "required entropy bits of deckSize {queues} and handSize {size} should not be greater than 60"
        ));
    }
}
