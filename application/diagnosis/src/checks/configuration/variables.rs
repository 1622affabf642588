//! Joins a message of a program with the variables of its container.

use super::passwords;
use crate::facts::environment::{Environment, MIN_QUOTED, Variable};
use crate::facts::observed::{Explanation, Observed};
use crate::finding::named;
use crate::logs::lines::{is_failed_connection, is_failed_lookup};
use crate::messages::mentions;
use crate::near;
use crate::view::View;
use std::collections::BTreeMap;
use steersman_application::hiding::{URL_DELIMITERS, is_confidential, url_password};
use steersman_domain::{Key, Kind, Resource as _, Service};

/// The number of references in one value that are looked for in a message.
const MAX_REFERENCES: usize = 10;

/// The phrases by which a program says that a value has the wrong form.
const MALFORMED: &[&str] = &["invalid", "pars", "number", "integer", "malformed", "illegal", "convert"];
/// The phrases of HTTP clients and parsers of URLs for a value with a line break.
const LINE_BREAK: &[&str] =
    &["invalid header", "illegal header", "in header", "control character", "\\n'", "\\n\"", "%0a"];
/// The phrases by which runtimes refuse the variables of a container.
const REFUSED_VARIABLE: &[&str] = &["nul byte", "null byte", "nul character", "environment variable", "setenv"];
/// The phrases by which a program says that a variable has no value.
const UNSET: &[&str] =
    &["not set", "unset", "keyerror", "missing", "required", "undefined", "not defined", "must be set", "unbound"];

/// Returns the words of a line that have the form of a variable's name.
fn names_in(line: &str) -> impl Iterator<Item = &str> {
    line.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
}

fn quotes(line: &str, value: &str) -> bool {
    value.len() >= MIN_QUOTED && line.contains(value)
}

pub(super) fn explain(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    if line.is_empty() {
        return None;
    }
    let environment = Environment::of(view, container.pod, container.spec);
    injected(view, container, &environment, line)
        .or_else(|| environment.variables().find_map(|variable| of_value(&environment, variable, line)))
        .or_else(|| defined_too_late(container, line))
        .or_else(|| passwords::explain(view, container, line))
        .or_else(|| unset(view, container, &environment, line))
}

/// Explains a variable such as `REDIS_PORT=tcp://10.96.0.5:6379`, which every pod gets for a Service of its namespace.
fn injected(
    view: &View<'_>,
    container: Observed<'_>,
    environment: &Environment<'_>,
    line: &str,
) -> Option<Explanation> {
    let may_be_link = mentions(line, &["tcp://", "udp://"]) || (line.contains("_PORT") && mentions(line, MALFORMED));
    if !may_be_link || is_failed_connection(line) || container.pod.spec.enable_service_links == Some(false) {
        return None;
    }
    let services = view.peek_all(&Key::new(Kind::Service, &container.pod.metadata.namespace, ""));
    services.into_iter().filter_map(Service::from_object).filter(|service| !service.is_headless()).find_map(|service| {
        let port = service.spec.ports.first()?;
        let name = format!("{}_PORT", service.metadata.name.to_uppercase().replace('-', "_"));
        let value = format!("{}://{}:{}", port.protocol.to_string().to_lowercase(), service.spec.cluster_ip, port.port);
        let is_meant = line.contains(&value) || names_in(line).any(|word| word == name);
        (is_meant && environment.get(&name).is_none()).then(|| Explanation {
            why: format!("{} gives every pod of the namespace the variable {name}={value}", named(&service.key())),
            remedy: format!(
                "Set {name} in the container. Or set enableServiceLinks: false, if the pod does not use any of the \
                 Service variables."
            ),
        })
    })
}

/// Explains the message of a runtime that does not name the variable.
fn nul_byte(variable: &Variable<'_>, line: &str) -> Option<Explanation> {
    (variable.value?.contains('\0') && mentions(line, REFUSED_VARIABLE)).then(|| Explanation {
        why: format!("the variable {} contains a NUL byte", variable.title()),
        remedy: "Store the value as base64 text, or mount it as a file.".to_owned(),
    })
}

/// Explains a value with white space or quotes around it, which the tools that made it have left there.
fn stray_characters(variable: &Variable<'_>, line: &str) -> Option<Explanation> {
    let value = variable.value?;
    let bare = value.trim();
    // A file, such as a certificate, rightly ends with a newline.
    if bare.is_empty() || bare.contains('\n') {
        return None;
    }
    let has_break = value.ends_with(['\n', '\r']);
    let is_quoted = bare.len() > 2 && ['"', '\''].iter().any(|it| bare.starts_with(*it) && bare.ends_with(*it));
    let (flaw, remedy) = if value.contains('\r') {
        (
            "ends with a carriage return",
            "Store the value without the carriage return. The file that it came from has Windows line endings.",
        )
    } else if has_break {
        ("ends with a newline", "Store the value without the newline: `echo` adds one, and `printf %s` does not.")
    } else if bare != value {
        ("begins or ends with whitespace", "Unless that is intentional, store it without the white space.")
    } else if is_quoted {
        ("has quotes around it", "Unless the quotes are part of the value, store it without them.")
    } else {
        return None;
    };
    let is_credential = variable.is_from_secret() || is_confidential(&variable.name);
    let is_named = names_in(line).any(|word| word == variable.name);
    let is_meant = (is_credential && (passwords::is_refused_login(line) || (has_break && mentions(line, LINE_BREAK))))
        || (is_named && mentions(line, MALFORMED))
        || (quotes(line, bare) && (is_quoted || mentions(line, MALFORMED) || mentions(line, LINE_BREAK)));
    is_meant
        .then(|| Explanation { why: format!("the value of {} {flaw}", variable.title()), remedy: remedy.to_owned() })
}

/// Explains a reference such as `$(DB_HOST)` that has reached the program as it was written.
fn unexpanded(variable: &Variable<'_>, line: &str) -> Option<Explanation> {
    // A part of a password must not be shown as a name.
    if variable.is_from_secret() || is_confidential(&variable.name) {
        return None;
    }
    for (start, _) in variable.value?.match_indices('$').take(MAX_REFERENCES) {
        let rest = &variable.value?[start + 1..];
        let name = names_in(rest.trim_start_matches(['(', '{'])).next().unwrap_or_default();
        let opening = if rest.starts_with(['(', '{']) { &rest[..1] } else { "" };
        if name.len() < MIN_QUOTED || !line.contains(&format!("${opening}{name}")) {
            continue;
        }
        let remedy =
            format!("Only the form $({name}) is expanded, and only in env: set {name} there before {}.", variable.name);
        return Some(Explanation {
            why: format!("the reference to {name} in {} is not expanded", variable.title()),
            remedy,
        });
    }
    None
}

/// Explains a rejected login by a reference to a variable that `env` defines only further down. The program then gets the
/// reference itself as its password, and does not log it.
fn defined_too_late(container: Observed<'_>, line: &str) -> Option<Explanation> {
    if !passwords::is_refused_login(line) {
        return None;
    }
    let env = &container.spec.env;
    let first_index: BTreeMap<&str, usize> =
        env.iter().enumerate().rev().map(|(index, it)| (it.name.as_str(), index)).collect();
    env.iter().enumerate().find_map(|(index, variable)| {
        let mut references = variable.value.split("$(").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        let name = references.find(|name| first_index.get(name).is_some_and(|defined| *defined > index))?;
        Some(Explanation {
            why: format!(
                "the reference to {name} in {} is not expanded, because {name} comes later in env",
                variable.name
            ),
            remedy: format!("Move {name} above {}.", variable.name),
        })
    })
}

/// Explains a URL whose password has a character at which parsers end it.
fn unencoded_password(environment: &Environment<'_>, variable: &Variable<'_>, line: &str) -> Option<Explanation> {
    let url = variable.value?;
    let written = &url[url_password(url)?];
    let reference = written.strip_prefix("$(").and_then(|rest| rest.strip_suffix(')'));
    let password = reference.map_or(Some(written), |name| environment.get(name)?.value)?;
    // Some parsers take the last @, so that such a URL works with them.
    let is_misread = password.split(URL_DELIMITERS).any(|piece| quotes(line, piece))
        || is_failed_lookup(line)
        || passwords::is_refused_login(line)
        || (mentions(line, MALFORMED) && mentions(line, &["url", "uri", "port", "host"]));
    (password.contains(URL_DELIMITERS) && is_misread).then(|| Explanation {
        why: format!("the password in the URL of {} contains one of the characters @ / # ?", variable.title()),
        remedy: "Percent-encode it there (for example, %40 for @), or pass the password to the program separately \
             from the URL."
            .to_owned(),
    })
}

fn set_twice(environment: &Environment<'_>, variable: &Variable<'_>, line: &str) -> Option<Explanation> {
    if !quotes(line, variable.value?) {
        return None;
    }
    // It is usual to override a key of envFrom.
    let hidden =
        environment.hidden_by(variable).filter(|hidden| hidden.source.is_some() == variable.source.is_some())?;
    Some(Explanation {
        why: format!("{} is set more than once, and the last value wins", hidden.title()),
        remedy: "Keep only the value that you want.".to_owned(),
    })
}

/// Explains a variable that a program misses, if its container shows why.
fn unset(view: &View<'_>, container: Observed<'_>, environment: &Environment<'_>, line: &str) -> Option<Explanation> {
    if !mentions(line, UNSET) {
        return None;
    }
    let name = names_in(line).find(|word| is_used_as_variable(word, line))?;
    if let Some(variable) = environment.get(name) {
        let source = variable.source.as_ref()?;
        // Without the right to list its kind, an optional source only seems to be absent.
        let is_known = view.peek(source).is_some() || view.knows(source.kind, &source.namespace);
        return (is_known && variable.value.is_none_or(str::is_empty)).then(|| Explanation {
            why: format!("{name} refers to {}, which has no value for it", named(source)),
            remedy: "Add the value there, or correct the name and the key of the reference.".to_owned(),
        });
    }
    let known: Vec<&str> = environment.variables().map(|variable| variable.name.as_str()).collect();
    let similar = view.nearest(&container.pod.metadata.namespace, name, &known);
    let similar = similar.filter(|similar| !near::has_several_typos(name, similar));
    environment.is_complete.then(|| match similar {
        Some(similar) => Explanation {
            why: format!("the container has no variable {name}, but has {similar}"),
            remedy: format!(
                "Add {name}, or fix the name that the program reads. If nothing reads {similar}, rename that variable."
            ),
        },
        None => Explanation {
            why: format!("the container has no variable {name}"),
            remedy: format!("If the program reads {name} from its environment, add it."),
        },
    })
}

/// Explains a line by the value of one variable.
fn of_value(environment: &Environment<'_>, variable: &Variable<'_>, line: &str) -> Option<Explanation> {
    nul_byte(variable, line)
        .or_else(|| stray_characters(variable, line))
        .or_else(|| unexpanded(variable, line))
        .or_else(|| unencoded_password(environment, variable, line))
        .or_else(|| set_twice(environment, variable, line))
}

/// Returns whether a line uses a word as the name of a variable. A level such as ERROR is in capitals too.
fn is_used_as_variable(word: &str, line: &str) -> bool {
    if word.len() <= 2 || !word.starts_with(char::is_uppercase) || word.matches(char::is_lowercase).count() > 1 {
        return false;
    }
    let forms = [format!("'{word}'"), format!("\"{word}\""), format!("{word}: parameter"), format!("{word}: unbound")];
    word.contains('_') || forms.iter().any(|form| line.contains(form))
}
