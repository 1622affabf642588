//! The reasons for which a project does not load.
//!
//! Text from the files is shown with `{:?}`, which keeps control characters from the terminal.

use crate::input::read_remedy;
use crate::model::Place;
use std::io;
use std::sync::Arc;

/// The longest chain of `include` or `extends`. It also ends a circle through a symbolic link, which has a new path at
/// each step.
pub(crate) const MAX_STEPS: usize = 32;
/// The budget of a project. A service that publishes every port takes about 100 MiB, and large projects less than 10.
pub(crate) const MAX_MIB: usize = 128;

/// A mistake in the files of a project, with its place and remedy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    #[error("there is no readable compose.yaml or docker-compose.yml in {directory:?}: specify the file with -f")]
    NoFile { directory: String },
    #[error("cannot read {file}: {error}")]
    Unreadable { file: Arc<str>, error: io::Error },
    #[error("{place}: cannot read {file}: {error}{}", read_remedy(.error))]
    UnreadableReference { place: Place, file: Arc<str>, error: io::Error },
    #[error("{place}: only local files are read: download {url:?}, and use the local copy")]
    Remote { place: Place, url: String },

    #[error("{place}: not valid YAML: {message}")]
    Syntax { place: Place, message: String },
    #[error("{place}: the line is indented with a tab, which YAML forbids: indent with spaces")]
    Tab { place: Place },
    #[error("{place}: the key {key:?} is also on line {first}: keep one, or merge their values")]
    DuplicateKey { place: Place, key: String, first: usize },
    #[error("{place}: the tag {tag:?} is unknown: use !reset or !override, or put the value in quotes")]
    UnknownTag { place: Place, tag: String },
    #[error(
        "{place}: the file is nested too deeply, or its aliases expand too many times: use `extends` for shared keys"
    )]
    TooLarge { place: Place },
    #[error(
        "{place}: with its variables, ports, `include` and `extends`, the project expands to more than {MAX_MIB} MiB: make \
         it smaller. For very many ports, use `network_mode: host`"
    )]
    OverBudget { place: Place },
    #[error("{place}: `{key}` forms a chain of more than {MAX_STEPS} steps: shorten the chain")]
    LongChain { place: Place, key: &'static str },

    #[error("{place}: a `${{` must begin ${{NAME}} or ${{NAME:-default}}: write $$ for a dollar sign")]
    Interpolation { place: Place },
    #[error("{place}: the variable {name:?} has no value{}: set it in .env or in the shell", in_brackets(.reason))]
    RequiredVariable { place: Place, name: String, reason: Option<String> },
    #[error("{place}: the variable {name:?} has no value{}: set it in {file} or in the shell", in_brackets(.reason))]
    RequiredInFile { place: Place, name: String, reason: Option<String>, file: Arc<str> },
    #[error("{}", unset_in_release(.variables, .file))]
    UnsetInRelease { variables: Vec<(Place, String)>, file: Arc<str> },
    #[error("{place}: the line is not an assignment: write NAME=VALUE, or begin a comment with #")]
    Assignment { place: Place },
    #[error("{place}: a quote is not closed: close it, or write a backslash before it")]
    OpenQuote { place: Place },

    #[error("{place}: unknown Compose key {key:?}: {}", remedy_for_key(.similar))]
    UnknownKey { place: Place, key: String, similar: Option<&'static str> },
    #[error("{place}: {key:?} must be {expected}, not {found}")]
    Invalid { place: Place, key: String, expected: &'static str, found: String },
    #[error("{place}: {key:?} needs the key `{missing}`: add it")]
    MissingKey { place: Place, key: String, missing: &'static str },
    #[error("{place}: `{key}` contradicts `{other}`: remove one of them")]
    Conflict { place: Place, key: &'static str, other: &'static str },
    #[error("{name:?} is not a valid project name: use only a-z, 0-9, - and _ in `name` or COMPOSE_PROJECT_NAME")]
    ProjectName { name: String },

    #[error("{place}: there are no services: list them below the key `services`")]
    NoServices { place: Place },
    #[error("{place}: every service has a profile, and none is active: enable one with --profile")]
    NoActiveService { place: Place },
    #[error("{place}: the service {service:?} has no image: add `image` or `build`")]
    NoImage { place: Place, service: String },
    #[error("{place}: {name:?} is not defined: add it to the top-level `{section}`, or correct the name")]
    Undefined { place: Place, section: &'static str, name: String },
    #[error("{place}: the service {name:?} is not active: enable its profile with --profile, or add `required: false`")]
    InactiveService { place: Place, name: String },
    #[error("{place}: the {what} {name:?} is used twice: change one of them")]
    UsedTwice { place: Place, what: &'static str, name: String },
    #[error("{place}: `{key}` forms a cycle ({}): remove one of the references", .steps.join(" -> "))]
    Cycle { place: Place, key: &'static str, steps: Vec<String> },
}

fn in_brackets(reason: &Option<String>) -> String {
    reason.as_ref().map(|reason| format!(" ({reason:?})")).unwrap_or_default()
}

fn unset_in_release(variables: &[(Place, String)], file: &str) -> String {
    let list: Vec<String> = variables.iter().map(|(place, name)| format!("{name} ({place})")).collect();
    let example = variables.first().map_or("NAME", |(_, name)| name.as_str());
    let (subject, pronoun) = if list.len() == 1 { ("variable is", "it") } else { ("variables are", "them") };
    format!(
        "the following {subject} not set, and would be deployed as empty text: {}. Set {pronoun} in {file} or in the \
         shell. If a variable is optional, write ${{{example}:-}}. For a dollar sign, write $$",
        list.join(", ")
    )
}

fn remedy_for_key(similar: &Option<&'static str>) -> String {
    match similar {
        Some(similar) => format!("did you mean `{similar}`?"),
        None => "check its indentation, or remove it. Custom keys must start with x-".to_owned(),
    }
}

/// Returns a text in which control characters are escaped.
pub(crate) fn printable(text: &str) -> String {
    let mut shown = String::new();
    for character in text.chars() {
        if character.is_control() {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
}
