//! Validation of webhook configurations.

use super::rules::{check_conditions, check_matching};
use super::{Errors, Field};
use crate::admission::webhook::REVIEW_VERSIONS;
use steersman_domain::names;
use steersman_domain::validate::FieldErrorKind::{Invalid, Required};

pub(super) fn check(configuration: &Field<'_>, errors: &mut Errors) {
    let webhooks = configuration.get("webhooks");
    for webhook in webhooks.items() {
        webhook.get("name").name(fully_qualified, errors);
        check_matching(&webhook, &["rules"], errors);
        check_conditions(&webhook, errors);
        let effects = webhook.get("sideEffects");
        effects.require("must specify one of None, NoneOnDryRun", errors);
        effects.one_of(&["None", "NoneOnDryRun"], errors);
        let timeout = webhook.get("timeoutSeconds");
        if timeout.value.as_i64().is_some_and(|seconds| !(1..=30).contains(&seconds)) {
            errors.push(timeout.invalid("the timeout value must be between 1 and 30 seconds"));
        }
        check_client(&webhook.get("clientConfig"), errors);
        let versions = webhook.get("admissionReviewVersions");
        if versions.require("must specify one of v1, v1beta1", errors)
            && !versions.items().iter().any(|version| REVIEW_VERSIONS.contains(&version.text()))
        {
            errors.push(versions.invalid("must include at least one of v1, v1beta1"));
        }
    }
    webhooks.unique("name", errors);
}

fn fully_qualified(name: &str) -> Result<(), String> {
    names::subdomain(name)?;
    match name.split('.').count() {
        3.. => Ok(()),
        _ => Err("should be a domain with at least three segments separated by dots".into()),
    }
}

fn check_client(client: &Field<'_>, errors: &mut Errors) {
    let url = client.get("url");
    let service = client.get("service");
    if url.is_set() == service.is_set() {
        errors.push(client.error(Required, "exactly one of url or service is required"));
    } else if url.is_set() {
        check_url(&url, errors);
    } else {
        service.get("name").require("", errors);
        service.get("namespace").require("", errors);
        let port = service.get("port");
        if port.value.as_i64().is_some_and(|port| !(1..=65535).contains(&port)) {
            errors.push(port.invalid("port is not valid: must be between 1 and 65535, inclusive"));
        }
        check_path(&service.get("path"), errors);
    }
}

fn check_url(url: &Field<'_>, errors: &mut Errors) {
    const FORM: &str = "; desired format: https://host[/path]";
    let (rest, fragment) = url.text().split_once('#').unwrap_or((url.text(), ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (scheme, rest) = rest.split_once("://").unwrap_or(("", "/"));
    let authority = rest.split('/').next().unwrap_or_default();
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let faults = [
        (!scheme.eq_ignore_ascii_case("https"), scheme, format!("'https' is the only allowed URL scheme{FORM}")),
        (host.is_empty(), host, format!("host must be specified{FORM}")),
        (!user.is_empty(), user, "user information is not permitted in the URL".into()),
        (!fragment.is_empty(), fragment, "fragments are not permitted in the URL".into()),
        (!query.is_empty(), query, "query parameters are not permitted in the URL".into()),
    ];
    errors.extend(
        faults.into_iter().filter(|fault| fault.0).map(|(_, part, detail)| url.error(Invalid, detail).value(part)),
    );
}

fn check_path(path: &Field<'_>, errors: &mut Errors) {
    if matches!(path.text(), "" | "/") {
        return;
    }
    let Some(rest) = path.text().strip_prefix('/') else { return errors.push(path.invalid("must start with a '/'")) };
    for (index, segment) in rest.strip_suffix('/').unwrap_or(rest).split('/').enumerate() {
        match names::subdomain(segment) {
            Ok(()) => {}
            Err(_) if segment.is_empty() => errors.push(path.invalid(format!("segment[{index}] may not be empty"))),
            Err(detail) => errors.push(path.invalid(format!("segment[{index}]: {detail}"))),
        }
    }
}
