//! Logins that a server rejects. The credentials of both sides are compared, and never shown.

use super::sources;
use crate::facts::calls;
use crate::facts::configured::{Configuration, has_word, volume_of};
use crate::facts::environment::Variable;
use crate::facts::observed::{Explanation, Observed};
use crate::finding::named;
use crate::messages::mentions;
use crate::near::prefer;
use crate::view::View;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use steersman_application::hiding::{confidential_flags, confidential_part};
use steersman_domain::{Pod, Service};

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
/// A shorter text is valid base64 of another text by chance.
const MIN_ENCODED: usize = 8;
/// The number of called Services, and of credentials on each side, that are compared.
const MAX_COMPARED: usize = 10;

pub(super) fn is_refused_login(line: &str) -> bool {
    mentions(line, WRONG_PASSWORD) || mentions(line, WRONG_CREDENTIAL)
}

/// A password, a token or a key that a container is given.
struct Credential<'a> {
    /// The variable, flag or file that holds it.
    title: String,
    value: &'a str,
}

fn credentials<'a>(given: &Configuration<'a>) -> Vec<Credential<'a>> {
    let variables = given.environment.variables().filter_map(|variable| {
        Some(Credential { title: variable.title(), value: confidential_part(&variable.name, variable.value?)? })
    });
    let flags = confidential_flags(given.container).into_iter();
    let flags =
        flags.map(|(flag, value)| Credential { title: format!("the option {}", flag.trim_start_matches('-')), value });
    let files = given.files.iter().filter(|file| file.is_secret() && !file.text.trim().contains('\n'));
    let files = files.map(|file| Credential { title: file.title(), value: file.text.trim() });
    variables.chain(flags).chain(files).collect()
}

/// One side of a login.
struct Party<'a> {
    pod: &'a Pod,
    given: Configuration<'a>,
    credentials: Vec<Credential<'a>>,
}

impl<'a> Party<'a> {
    fn new(pod: &'a Pod, given: Configuration<'a>) -> Self {
        Party { pod, credentials: credentials(&given), given }
    }

    /// Returns whether all of its variables are known, and it has few enough credentials to compare.
    fn is_comparable(&self) -> bool {
        self.given.environment.is_complete && self.credentials.len() <= MAX_COMPARED
    }

    /// Returns the place in which it has the other side's credential. A username often equals a simple password, so
    /// other variables count only if none of them looks like a credential.
    fn place_of(&self, value: &str) -> Option<String> {
        // A URL holds special characters in percent-encoded form.
        let may_be_encoded = !value.chars().all(char::is_alphanumeric);
        let own = self.credentials.iter().find(|own| own.value == value || (may_be_encoded && own.value.contains('%')));
        match own {
            Some(own) => Some(own.title.clone()),
            None if self.credentials.is_empty() => Some(self.given.with_word(value)?.place),
            None => Some(self.given.files.iter().find(|file| has_word(file.text, value))?.title()),
        }
    }

    /// Returns the place in which it has a credential that the other side also has.
    fn shared_with(&self, other: &Party<'_>) -> Option<String> {
        let of_other = other.credentials.iter().find_map(|theirs| self.place_of(theirs.value));
        of_other
            .or_else(|| Some(self.credentials.iter().find(|own| other.place_of(own.value).is_some())?.title.clone()))
    }

    fn titles(&self) -> String {
        Vec::from_iter(self.credentials.iter().map(|credential| credential.title.as_str())).join(" or ")
    }
}

/// Returns whether a line includes the name or the address of a Service.
fn is_named_in(service: &Service, line: &str) -> bool {
    let mut words = line.split(|letter: char| !letter.is_ascii_alphanumeric() && !"-.".contains(letter));
    words.any(|word| service.spec.cluster_ip == word || word.split('.').next() == Some(service.metadata.name.as_str()))
}

/// Returns the workloads in the client's namespace that may have rejected its login.
fn servers<'a>(view: &'a View<'_>, client: &Party<'_>, line: &str) -> Vec<Party<'a>> {
    let namespace = &client.pod.metadata.namespace;
    let values = client.given.environment.variables().filter_map(|variable| variable.value);
    let texts = Vec::from_iter(values.filter(|value| value.contains("://")).chain([line]));
    let mut services = calls::called_by(view, client.pod, &texts);
    services.retain(|service| service.metadata.namespace == *namespace);
    prefer(&mut services, |service| is_named_in(service, line));
    let mut servers = Vec::new();
    for service in services.into_iter().take(MAX_COMPARED) {
        if let Some(&pod) = view.selected(namespace, &service.spec.selector).first()
            && view.workload(pod) != view.workload(client.pod)
            && let Some(container) = pod.spec.containers.first()
        {
            servers.push(Party::new(pod, Configuration::of(view, pod, container)));
        }
    }
    if mentions(line, WRONG_PASSWORD) {
        prefer(&mut servers, |server| !server.credentials.is_empty());
        // A workload that calls others holds their passwords, and does not require one itself.
        prefer(&mut servers, |server| calls::called_by(view, server.pod, &[]).is_empty());
    } else if servers.len() > 1 {
        servers.clear();
    }
    servers.retain(Party::is_comparable);
    servers
}

pub(super) fn explain(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    if !is_refused_login(line) {
        return None;
    }
    if let Some(explanation) = sources::outdated_password(view, container) {
        return Some(explanation);
    }
    let client = Party::new(container.pod, Configuration::of(view, container.pod, container.spec));
    if let [only] = &client.credentials[..]
        && only.value.is_empty()
    {
        let why = format!("{} is empty", only.title);
        return Some(Explanation { why, remedy: "Set the value that the server accepts.".to_owned() });
    }
    let servers = if client.is_comparable() { servers(view, &client, line) } else { Vec::new() };
    let (agreeing, others): (Vec<_>, Vec<_>) = servers.iter().partition(|it| client.shared_with(it).is_some());
    match (&agreeing[..], &others[..]) {
        ([server], []) => with_right_password(view, &client, server, line),
        ([_, ..], []) => None,
        _ => (client.given.environment.variables().find_map(encoded_twice))
            .or_else(|| others.iter().find_map(|server| mismatch(view, &client, server, line))),
    }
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

/// Explains a rejection by a server that shares no credential with its client.
fn mismatch(view: &View<'_>, client: &Party<'_>, server: &Party<'_>, line: &str) -> Option<Explanation> {
    let name = named(&view.workload(server.pod));
    // Either side may read a token from a file that is not visible here, such as one on the host.
    let are_known = server.given.is_complete && (client.given.is_complete || !client.credentials.is_empty());
    if !are_known && (server.credentials.is_empty() || !mentions(line, WRONG_PASSWORD)) {
        return None;
    }
    let why = match (client.titles().as_str(), server.titles().as_str()) {
        ("", "") => format!("the program calls {name}, but none of its variables holds a password, a token or a key"),
        ("", theirs) => format!("none of the container's settings contains the value of {theirs} of {name}"),
        (own, "") => format!("the value of {own} does not appear in the settings of {name}, which the program calls"),
        (own, theirs) => format!("the credential in {own} differs from {theirs} of {name}"),
    };
    // Changing the server's value would lock out its other clients.
    let remedy = format!("If the rejection comes from {name}, give the container the value that {name} accepts.");
    Some(Explanation { why, remedy })
}

/// Explains a rejected password that both sides agree on.
fn with_right_password(view: &View<'_>, client: &Party<'_>, server: &Party<'_>, line: &str) -> Option<Explanation> {
    if !mentions(line, WRONG_PASSWORD) {
        return None;
    }
    let name = named(&view.workload(server.pod));
    let (why, remedy) = if mentions(line, NO_PASSWORD) {
        (
            format!("the program sends no password, although the right one is in {}", client.shared_with(server)?),
            "Check that the program reads the password from there, and fix the name or the option.",
        )
    } else if let Some(user) = unknown_user(server, line) {
        let place = client.given.with_word(user).filter(|setting| !setting.is_secret).map(|setting| setting.place);
        let origin = place.map(|place| format!(", which is in {place}")).unwrap_or_default();
        (
            format!("the password matches, but {name} is not configured with the user {user}{origin}"),
            "If that is the wrong user, set one that exists on the server.",
        )
    } else {
        (
            format!("{name} has the same password, but may still use an older one from {}", storage_of(server.pod)?),
            "Many servers read their credentials only at their first start. If you changed them later, make the same \
             change inside the server, or restore the old values.",
        )
    };
    Some(Explanation { why, remedy: remedy.to_owned() })
}

/// Returns the username in a line, if neither the server's settings nor its image name mention that user.
fn unknown_user<'l>(server: &Party<'_>, line: &'l str) -> Option<&'l str> {
    let user = line.split_once("for user ")?.1.trim_start_matches('\\').split(['"', '\'', '\\']).nth(1)?;
    // A server with a variable such as `DB_ROOT_PASSWORD` has that user.
    let is_known = server.given.container.image.contains(user)
        || mentions(&server.titles(), &[&user.to_lowercase()])
        || server.given.with_word(user).is_some();
    (!is_known).then_some(user)
}

/// Returns the first place in which a pod keeps data, such as `the claim data`.
fn storage_of(pod: &Pod) -> Option<String> {
    if let Some((_, claim)) = pod.claims().next() {
        return Some(format!("the claim {claim}"));
    }
    let mut writable = pod.spec.containers.first()?.volume_mounts.iter().filter(|mount| !mount.read_only);
    writable.find_map(|mount| Some(format!("the host path {}", volume_of(pod, mount)?.host_path.as_ref()?.path)))
}

/// Returns a clause that says where the only password of a container is set, if its login is rejected.
pub(super) fn lead(given: &Configuration<'_>, line: &str) -> Option<String> {
    let [only] = &credentials(given)[..] else { return None };
    mentions(line, WRONG_PASSWORD).then(|| format!("the container's password is in {}", only.title))
}
