//! Logins that are refused. The passwords of both sides are compared, and never shown.

use super::sources;
use crate::facts::calls;
use crate::facts::configured::Configuration;
use crate::facts::environment::{Environment, Variable};
use crate::facts::observed::{Explanation, Observed};
use crate::finding::named;
use crate::hiding::{confidential_part, is_confidential, words_of};
use crate::messages::mentions;
use crate::view::View;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use steersman_domain::{Container, Pod, Resource as _, Service};

/// The phrases by which databases and brokers refuse a password.
const WRONG_PASSWORD: &[&str] = &[
    "authentication failed",
    "authentication required",
    "authenticationerror",
    "auth failed",
    "access denied for user",
    "access_refused",
    "wrongpass",
    "noauth",
    "invalid password",
    "invalid username-password",
    "wrong password",
    "incorrect password",
    "login failed",
    "no password supplied",
];
/// Those of them for a client that has sent none.
const NO_PASSWORD: &[&str] = &["noauth", "no password supplied", "using password: no"];
/// The phrases by which an API refuses any credential.
const WRONG_CREDENTIAL: &[&str] =
    &["unauthorized", "invalid credentials", "bad credentials", "invalid token", "invalid api key", "signature"];
/// The first words of the variables by which the images of servers set their own passwords.
const SERVERS: &[&str] = &["postgres", "postgresql", "mysql", "mariadb", "mongo", "mongodb", "redis", "rabbitmq"];
/// A shorter text is valid base64 of another text by chance.
const MIN_ENCODED: usize = 8;
/// The number of Services whose passwords are compared.
const MAX_SERVICES: usize = 10;

pub(super) fn is_refused_login(line: &str) -> bool {
    mentions(line, WRONG_PASSWORD) || mentions(line, WRONG_CREDENTIAL)
}

/// A password that a server demands.
struct Demanded<'a> {
    /// The variable or the flag that sets it.
    setting: String,
    value: &'a str,
}

/// The pod behind a Service that the failing container calls.
struct Server<'a> {
    service: &'a Service,
    pod: &'a Pod,
    passwords: Vec<Demanded<'a>>,
}

fn is_password(name: &str) -> bool {
    is_confidential(name) && mentions(name, &["pass", "pwd"])
}

/// Returns the passwords that a container sets for its own program, or `None` if some of them cannot be read.
fn demanded_by<'a>(view: &'a View<'_>, pod: &Pod, container: &'a Container) -> Option<Vec<Demanded<'a>>> {
    let environment = Environment::of(view, pod, container);
    let mut passwords = Vec::new();
    for variable in environment.variables().filter(|variable| is_password(&variable.name)) {
        let program = words_of(&variable.name).into_iter().next()?;
        if SERVERS.contains(&program.as_str()) || container.image.contains(&program) {
            passwords.push(Demanded { setting: variable.title(), value: variable.value? });
        }
    }
    let words = container.command.iter().chain(&container.args).flat_map(|argument| argument.split_whitespace());
    if let Some(word) = words.skip_while(|word| *word != "--requirepass").nth(1) {
        let word = word.trim_matches(['"', '\'']);
        let value = match word.strip_prefix('$') {
            Some(reference) => environment.get(reference.trim_matches(['(', ')', '{', '}']))?.value?,
            None => word,
        };
        passwords.push(Demanded { setting: "the option requirepass".to_owned(), value });
    }
    environment.is_complete.then_some(passwords)
}

/// Returns the servers with passwords that a container calls in its own namespace. If the line names some of them, the
/// others are left out.
fn servers<'a>(view: &'a View<'_>, client: &Pod, environment: &Environment<'_>, line: &str) -> Vec<Server<'a>> {
    let mut texts = vec![line];
    texts.extend(environment.variables().filter_map(|variable| variable.value).filter(|it| it.contains("://")));
    let mut servers = Vec::new();
    for service in calls::called_by(view, client, &texts).into_iter().take(MAX_SERVICES) {
        if service.metadata.namespace == client.metadata.namespace
            && let Some(&pod) = view.selected(&service.metadata.namespace, &service.spec.selector).first()
            && view.workload(pod) != view.workload(client)
            && let Some(passwords) = pod.spec.containers.first().and_then(|first| demanded_by(view, pod, first))
            && !passwords.is_empty()
        {
            servers.push(Server { service, pod, passwords });
        }
    }
    if servers.iter().any(|server| is_named_in(server, line)) {
        servers.retain(|server| is_named_in(server, line));
    }
    servers
}

/// Returns whether a container has a password: as a value, within a URL, on its command line, or in a file.
fn has_password(container: &Container, given: &Configuration<'_>, password: &str) -> bool {
    let in_url = format!(":{password}@");
    // A URL has other characters than these in an encoded form.
    let may_be_encoded = !password.chars().all(char::is_alphanumeric);
    let has = |value: &str| {
        value == password || value.contains(&in_url) || (may_be_encoded && value.contains("://") && value.contains('%'))
    };
    let arguments = container.command.iter().chain(&container.args).map(|argument| argument.as_str());
    let texts = arguments.chain(given.files.iter().map(|file| file.text));
    let mut words = texts.flat_map(|text| text.split([' ', '=', '"', '\'', '\n']));
    // The name of a user or of a database often equals a simple password.
    let mut credentials = given.environment.variables().filter(|variable| is_credential(variable));
    credentials.any(|variable| variable.value.is_some_and(has)) || words.any(has)
}

/// A password, a token or a key that a container is given.
struct Credential<'a> {
    /// The variable or the file that has it.
    title: String,
    value: &'a str,
}

fn credentials<'a>(given: &Configuration<'a>) -> Vec<Credential<'a>> {
    let variables = given.environment.variables().filter_map(|variable| {
        Some(Credential { title: variable.title(), value: confidential_part(&variable.name, variable.value?)? })
    });
    let files = given.files.iter().filter(|file| file.is_secret() && !file.text.trim().contains('\n'));
    variables.chain(files.map(|file| Credential { title: file.title(), value: file.text.trim() })).collect()
}

/// Returns a clause that names the only password of a container whose login is refused.
pub(super) fn lead(given: &Configuration<'_>, line: &str) -> Option<String> {
    let [only] = &credentials(given)[..] else { return None };
    mentions(line, WRONG_PASSWORD).then(|| format!("the container's password is in {}", only.title))
}

fn is_credential(variable: &Variable<'_>) -> bool {
    is_confidential(&variable.name) || variable.value.is_some_and(|value| value.contains("://") && value.contains('@'))
}

fn encoded_twice(variable: &Variable<'_>) -> Option<Explanation> {
    let value = variable.value.filter(|value| value.len() >= MIN_ENCODED && variable.is_from_secret())?;
    let decoded = STANDARD.decode(value).ok()?;
    decoded.trim_ascii_end().iter().all(u8::is_ascii_graphic).then(|| Explanation {
        why: format!("the value of {} is still base64-encoded text after it is decoded", variable.title()),
        remedy:
            "If it was encoded twice, store the plain text instead: `stringData` and --from-literal encode it for you."
                .to_owned(),
    })
}

fn other_password(view: &View<'_>, server: &Server<'_>, given: &Configuration<'_>) -> Explanation {
    let settings = Vec::from_iter(server.passwords.iter().map(|password| password.setting.as_str())).join(" and ");
    let theirs = format!("{settings} of {}", named(&view.workload(server.pod)));
    let mut own = credentials(given);
    if own.iter().any(|credential| mentions(&credential.title, &["pass", "pwd"])) {
        own.retain(|credential| mentions(&credential.title, &["pass", "pwd"]));
    }
    let why = match &own[..] {
        [only] => format!("the password in {} differs from {theirs}", only.title),
        _ => format!("none of the container's settings contains the password from {theirs}"),
    };
    // A new password of the server would lock out its other clients.
    let remedy = format!(
        "Give the container the password that {} accepts. A database may still use the password from its first start.",
        named(&server.service.key())
    );
    Explanation { why, remedy }
}

/// Explains a refusal by a server of any kind, if the client calls no other and shares no credential with it.
fn unshared(view: &View<'_>, client: &Pod, given: &Configuration<'_>, line: &str) -> Option<Explanation> {
    let namespace = &client.metadata.namespace;
    let mut services = calls::called_by(view, client, &[line]);
    services.retain(|service| service.metadata.namespace == *namespace);
    let [service] = services[..] else { return None };
    let pod = *view.selected(namespace, &service.spec.selector).first()?;
    let theirs = Configuration::of(view, pod, pod.spec.containers.first()?);
    let own = credentials(given);
    if !theirs.is_complete || own.len() > MAX_SERVICES || own.iter().any(|it| theirs.with_word(it.value).is_some()) {
        return None;
    }
    let server = named(&view.workload(pod));
    let why = match &own[..] {
        [] if given.is_complete => {
            format!("the program calls {server}, but none of its variables holds a password, a token or a key")
        }
        [only] => {
            format!("the value of {} does not appear in the settings of {server}, which the program calls", only.title)
        }
        _ => return None,
    };
    Some(Explanation {
        why,
        remedy: format!("If the rejection comes from {server}, give the container the value that {server} accepts."),
    })
}

/// Explains a refusal of a user that the server's settings do not have.
fn other_user(view: &View<'_>, server: &Server<'_>, given: &Configuration<'_>, line: &str) -> Option<Explanation> {
    let user = line.split_once("for user ")?.1.trim_start_matches('\\').split(['"', '\'', '\\']).nth(1)?;
    let container = server.pod.spec.containers.first()?;
    let is_default = container.image.contains(user) || (user == "root" && !container.image.contains("postg"));
    if is_default || Configuration::of(view, server.pod, container).with_word(user).is_some() {
        return None;
    }
    let is_user = |word: &str| word.trim_start_matches("//") == user;
    let origin = match given.find(|text| text.split([' ', '=', ':', '@', '"', '\'']).any(is_user)) {
        Some(setting) if setting.is_secret => "its settings include that user".to_owned(),
        Some(setting) => format!("that user is in {}", setting.place),
        None => "none of its settings contains that user, so the program chose it".to_owned(),
    };
    Some(Explanation {
        why: format!(
            "{origin}, but {} is not configured with that user, although the password matches",
            named(&view.workload(server.pod))
        ),
        remedy: "If that is the wrong user, set one that exists on the server.".to_owned(),
    })
}

pub(super) fn explain(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    if !is_refused_login(line) {
        return None;
    }
    if let Some(explanation) = sources::outdated_password(view, container) {
        return Some(explanation);
    }
    let given = &Configuration::of(view, container.pod, container.spec);
    let environment = &given.environment;
    if let [only] = &credentials(given)[..]
        && only.value.is_empty()
    {
        let why = format!("{} is empty", only.title);
        return Some(Explanation { why, remedy: "Set the value that the server accepts.".to_owned() });
    }
    let is_comparable = environment.is_complete && mentions(line, WRONG_PASSWORD);
    let servers = if is_comparable { servers(view, container.pod, environment, line) } else { Vec::new() };
    let agrees = |server: &&Server<'_>| server.passwords.iter().any(|it| has_password(container.spec, given, it.value));
    if let Some(explanation) = environment.variables().filter(|it| !is_demanded(&servers, it)).find_map(encoded_twice) {
        return Some(explanation);
    }
    if let Some(server) = servers.iter().find(|server| !agrees(server)) {
        return Some(other_password(view, server, given));
    }
    match &servers[..] {
        [] => unshared(view, container.pod, given, line),
        [server] if mentions(line, NO_PASSWORD) => {
            let place = server.passwords.iter().find_map(|password| given.with_word(password.value))?.place;
            Some(Explanation {
                why: format!("the program sends no password, although the right one is in {place}"),
                remedy: "Check that the program reads the password from there, and fix the name or the option."
                    .to_owned(),
            })
        }
        [server] => other_user(view, server, given, line).or_else(|| first_password(view, server)),
        _ => None,
    }
}

fn first_password(view: &View<'_>, server: &Server<'_>) -> Option<Explanation> {
    let (_, claim) = server.pod.claims().next()?;
    let workload = named(&view.workload(server.pod));
    let remedy = "If the password was changed after the database first started, change it inside the database too, \
         or restore the old one.";
    Some(Explanation {
        why: format!(
            "{workload} is configured with the same password, but may still use an older one stored in the \
             claim {claim}"
        ),
        remedy: remedy.to_owned(),
    })
}

/// Returns whether a line has the name or the address of a server's Service.
fn is_named_in(server: &Server<'_>, line: &str) -> bool {
    let Service { metadata, spec, .. } = server.service;
    let mut words = line.split(|letter: char| !letter.is_ascii_alphanumeric() && !"-.".contains(letter));
    words.any(|word| spec.cluster_ip == word || word.split('.').next() == Some(metadata.name.as_str()))
}

/// Returns whether a variable has the password of one of the servers.
fn is_demanded(servers: &[Server<'_>], variable: &Variable<'_>) -> bool {
    servers.iter().flat_map(|server| &server.passwords).any(|password| Some(password.value) == variable.value)
}
