//! Validation of the `resource.k8s.io` kinds. Their CEL expressions are not compiled, since nothing evaluates them.

use super::conditions;
use super::field::{Field, unique};
use crate::names::{self, CheckResult};
use serde_json::Value;
use std::collections::BTreeSet;

/// The maximum length of most lists in this API group.
const MAX_ITEMS: usize = 32;
/// Maximum size of an expression or of a driver's parameters.
const MAX_BYTES: usize = 10 * 1024;

pub(super) fn class(class: &Field<'_>, _: &Value) {
    selectors(&class.get("spec.selectors"));
    limited(&class.get("spec.config")).for_each(|config| configuration(&config));
}

fn limited<'a>(list: &Field<'a>) -> impl Iterator<Item = Field<'a>> + use<'a> {
    list.max_items(MAX_ITEMS);
    list.items()
}

fn selectors(list: &Field<'_>) {
    for cel in limited(list).map(|selector| selector.get("cel")).filter(|cel| cel.require("")) {
        cel.get("expression").require("");
        cel.get("expression").max_bytes(MAX_BYTES);
    }
}

fn configuration(config: &Field<'_>) {
    let opaque = config.get("opaque");
    if !opaque.require("") {
        return;
    }
    opaque.get("driver").driver_name();
    let parameters = opaque.get("parameters");
    if parameters.value.to_string().len() > MAX_BYTES {
        parameters.report(|path, errors| errors.too_long(path, MAX_BYTES));
    } else if parameters.require("") && !parameters.value.is_object() {
        parameters.invalid_as("\"<value omitted>\"", "must be a valid JSON object");
    }
}

pub(super) fn claim(claim: &Field<'_>, old: &Value) {
    devices(&claim.get("spec.devices"));
    claim.get("spec").immutable(old);
    let allocation = claim.get("status.allocation");
    let consumers = claim.get("status.reservedFor");
    consumers.max_items(256);
    for consumer in consumers.items() {
        ["resource", "name", "uid"].into_iter().for_each(|name| _ = consumer.get(name).require(""));
    }
    if !allocation.is_set() {
        consumers.forbid("may not be specified when `allocated` is not set");
    } else if old["status"]["allocation"].is_object() {
        allocation.immutable(old);
    }
}

pub(super) fn claim_template(template: &Field<'_>, old: &Value) {
    template.get("spec.metadata.labels").labels();
    devices(&template.get("spec.spec.devices"));
    template.get("spec").immutable(old);
}

fn devices(devices: &Field<'_>) {
    const ONE: &str = "exactly one of `exactly` or `firstAvailable` is required";
    let requests = devices.get("requests");
    let mut known = BTreeSet::new();
    for request in limited(&requests) {
        let name = request.get("name");
        name.required_name(names::label);
        known.insert(name.text().to_owned());
        match (request.optional("exactly"), request.optional("firstAvailable")) {
            (None, None) => request.missing(ONE),
            (Some(_), Some(_)) => request.invalid_as("null", &format!("{ONE}, but multiple fields are set")),
            (Some(exact), None) => selection(&exact),
            (None, Some(choices)) => {
                choices.max_items(8);
                for choice in choices.items() {
                    choice.get("name").required_name(names::label);
                    known.insert(format!("{:.64}/{}", name.text(), choice.get("name").text()));
                    selection(&choice);
                }
                unique(choices.items().map(|choice| choice.get("name")));
            }
        }
    }
    unique(requests.items().map(|request| request.get("name")));
    let check_requests = |parent: &Field<'_>| {
        for name in limited(&parent.get("requests")).filter(|name| !known.contains(name.text())) {
            name.invalid(
                "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'",
            );
        }
        unique(parent.get("requests").items());
    };
    for constraint in limited(&devices.get("constraints")) {
        check_requests(&constraint);
        let attribute = constraint.optional("distinctAttribute").unwrap_or_else(|| constraint.get("matchAttribute"));
        attribute.required_name(|name| match name.contains('/') {
            true => attribute_name(name),
            false => Err("must include a domain".into()),
        });
    }
    for config in limited(&devices.get("config")) {
        check_requests(&config);
        configuration(&config);
    }
}

fn selection(request: &Field<'_>) {
    request.get("deviceClassName").required_name(names::subdomain);
    selectors(&request.get("selectors"));
    let mode = request.get("allocationMode");
    let count = request.get("count");
    match mode.text() {
        "All" => count.check_number(|count| count == 0, "must not be specified when allocationMode is 'All'"),
        "" | "ExactCount" => count.check_number(|number| number > 0 || !count.is_set(), "must be greater than zero"),
        _ => mode.one_of(&["All", "ExactCount"]),
    }
}

/// Checks a C identifier of at most 32 bytes, with an optional domain.
fn attribute_name(name: &str) -> CheckResult {
    let (domain, identifier) = name.split_once('/').unwrap_or(("a", name));
    names::subdomain(&domain.to_lowercase())?;
    let is_valid = (1..=32).contains(&identifier.len())
        && !identifier.starts_with(|first: char| first.is_ascii_digit())
        && identifier.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if is_valid { Ok(()) } else { Err("must be a C identifier of at most 32 bytes, after an optional domain".into()) }
}

pub(super) fn slice(slice: &Field<'_>, old: &Value) {
    const ONE: &str = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required";
    let spec = slice.get("spec");
    spec.get("driver").driver_name();
    pool_name(&spec.get("pool.name"));
    spec.get("pool.resourceSliceCount").check_number(|count| count > 0, "must be greater than zero");
    spec.get("pool.generation").check_number(|number| number >= 0, "must be greater than or equal to zero");
    ["pool.name", "driver", "nodeName"].into_iter().for_each(|name| spec.get(name).immutable(old));
    spec.get("nodeName").name(names::subdomain);
    let places = ["nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection"].into_iter();
    let places = places.filter(|name| spec.get(name).is_set() && spec.value[name] != false);
    let places: Vec<String> = places.map(|name| format!("`{name}`")).collect();
    match places.len() {
        0 => spec.missing(ONE),
        1 => {}
        _ => spec.invalid_as(format!("\"{{{}}}\"", places.join(", ")), &format!("{ONE}, but multiple fields are set")),
    }
    let devices = spec.get("devices");
    devices.max_items(128);
    devices.items().for_each(|each| device(&each));
    unique(devices.items().map(|device| device.get("name")));
}

fn pool_name(name: &Field<'_>) {
    name.max_bytes(253);
    name.required_name(|name| name.split('/').try_for_each(names::subdomain));
}

fn device(device: &Field<'_>) {
    device.get("name").required_name(names::label);
    let attributes = device.get("attributes");
    let capacity = device.get("capacity");
    let count = attributes.entries().count() + capacity.entries().count();
    if count > MAX_ITEMS {
        device.invalid_as(count, "the total number of attributes and capacities must not exceed 32");
    }
    for (name, entry) in attributes.entries().chain(capacity.entries()) {
        if let Err(reason) = attribute_name(name) {
            entry.invalid_as(Value::from(name), &reason);
        }
    }
    for (_, attribute) in attributes.entries() {
        match attribute.entries().count() {
            0 => attribute.missing("exactly one value must be specified"),
            1 => attribute.get("string").max_bytes(64),
            _ => attribute.invalid("exactly one value must be specified"),
        }
    }
}

pub(super) fn taint_rule(rule: &Field<'_>, old: &Value) {
    // An absent name selects everything, but an empty name is a mistake.
    let selector = rule.get("spec.deviceSelector");
    if selector.value["driver"].is_string() {
        selector.get("driver").driver_name();
    }
    if selector.value["pool"].is_string() {
        pool_name(&selector.get("pool"));
    }
    if selector.value["device"].is_string() {
        selector.get("device").required_name(names::label);
    }
    let taint = rule.get("spec.taint");
    taint.get("key").required_name(names::qualified_name);
    taint.get("value").name(names::label_value);
    let effect = taint.get("effect");
    // Only check a new or changed effect, because a later Kubernetes version may have stored one that is not listed
    // here.
    if (old.is_null() || effect.differs(old)) && effect.require("") {
        effect.one_of(&["NoExecute", "NoSchedule", "None"]);
    }
    let status = rule.get("status.conditions");
    conditions::check(&status);
    status.max_items(8);
}
