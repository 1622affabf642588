//! Keeps passwords out of findings, alerts and answers to agents, which reach more people than the objects do.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use steersman_domain::compose::variables::IN_SECRETS;
use steersman_domain::compose::{FILES, SOURCE_CODE_KEYS, items};
use steersman_domain::{Container, EnvVar, ObjectMeta, PodSpec, Secret};

/// The text in place of a hidden value.
pub const HIDDEN: &str = "***";

/// A shorter value is no secret, and would hide parts of ordinary words and numbers.
pub const MIN_VALUE: usize = 4;
/// A shorter value is hidden only where it is a whole word.
const MIN_INSIDE_WORDS: usize = 8;
/// The number of values that a mask looks for, since each costs a search of every text.
const MAX_VALUES: usize = 1000;
/// The length up to which the part of a value beside a cut is sought. Findings cut their texts to less.
const MAX_PART: usize = 1024;
/// A longer value is a file or a key, and no part of a URL.
const MAX_PASSWORD: usize = 128;
/// A shorter piece of a password may be a port.
const MIN_PIECE: usize = 6;
/// The characters that end a password in a URL, unless they are percent-encoded.
pub const URL_DELIMITERS: [char; 4] = ['@', '/', '#', '?'];
/// The mark after a text that was cut.
const ELLIPSIS: char = '…';

/// A name with one of these parts has a confidential value.
const CONFIDENTIAL_PARTS: &[&str] = &["password", "passwd", "passphrase", "secret", "token", "credential"];
/// These count at the end of a word, as in `DBPASS`.
const CONFIDENTIAL_ENDINGS: &[&str] = &["key", "keys", "pass", "pwd"];
/// The words that only end in the same way.
const ORDINARY_WORDS: &[&str] = &["bypass", "compass", "hotkey", "monkey", "valkey"];
/// These count only as whole words of a name.
const CONFIDENTIAL_WORDS: &[&str] = &["pw", "salt"];
/// The directives of web servers that have an address, and the fields of Kubernetes that list the keys of labels.
const HARMLESS_NAMES: &[&str] = &[
    "proxy_pass",
    "fastcgi_pass",
    "grpc_pass",
    "uwsgi_pass",
    "ProxyPass",
    "matchLabelKeys",
    "mismatchLabelKeys",
    "x-kubernetes-list-map-keys",
];
/// A name that ends with one of these words has a reference or a setting as its value.
const HARMLESS_ENDINGS: &[&str] =
    &["file", "path", "dir", "name", "namespace", "ref", "url", "ttl", "length", "enabled"];

/// Returns the words of a name in lower case. `dbPassword`, `DB_PASSWORD` and `db-password` have the same ones.
pub fn words_of(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut follows_lower_case = false;
    let mut letters = name.chars().peekable();
    while let Some(letter) = letters.next() {
        // The second condition finds the end of an acronym, as in `DNSError`.
        if letter.is_uppercase() && (follows_lower_case || letters.peek().is_some_and(|next| next.is_lowercase())) {
            spaced.push(' ');
        }
        follows_lower_case = letter.is_lowercase();
        spaced.push(if letter.is_alphanumeric() { letter } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_lowercase).collect()
}

/// Returns whether the name of a variable, a key or a flag says that its value is a password, a token or a key.
pub fn is_confidential(name: &str) -> bool {
    let words = words_of(name);
    if HARMLESS_NAMES.contains(&name) || words.last().is_some_and(|last| HARMLESS_ENDINGS.contains(&last.as_str())) {
        return false;
    }
    name.ends_with("_AUTH") || words.iter().any(|word| is_confidential_word(word))
}

fn is_confidential_word(word: &str) -> bool {
    let word = word.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let has_ending = CONFIDENTIAL_ENDINGS.iter().any(|ending| word.ends_with(ending));
    (has_ending && !ORDINARY_WORDS.contains(&word))
        || CONFIDENTIAL_WORDS.contains(&word)
        || CONFIDENTIAL_PARTS.iter().any(|part| word.contains(part))
}

/// Returns a value of a Secret, if it is text.
pub fn decoded(base64: &str) -> Option<String> {
    String::from_utf8(STANDARD.decode(base64).ok()?).ok()
}

/// Returns the values of a Secret that are text, by their keys.
pub fn secret_values(secret: &Secret) -> Vec<(String, String)> {
    let mut values = Vec::new();
    for (key, encoded) in secret.data.iter() {
        values.extend(decoded(encoded).map(|text| (key.to_string(), text)));
    }
    values.extend(secret.string_data.iter().map(|(key, text)| (key.to_string(), text.to_string())));
    values
}

/// Returns the keys of a Secret that need no masking. A Compose project's mounted source files travel in a Secret too,
/// and masking each of their lines would blank out every stack trace.
pub fn unmasked_keys(secret: &Secret) -> BTreeSet<&str> {
    items(&secret.metadata, SOURCE_CODE_KEYS).into_iter().collect()
}

/// Returns the [values](secret_values) of a Secret that must be masked.
pub fn masked_values(secret: &Secret) -> Vec<(String, String)> {
    let unmasked = unmasked_keys(secret);
    let mut values = secret_values(secret);
    values.retain(|(key, _)| !unmasked.contains(key.as_str()));
    values
}

/// Returns the part of a variable or a key that is confidential: by its name all of it, or else the password of a
/// connection string.
pub fn confidential_part<'v>(name: &str, value: &'v str) -> Option<&'v str> {
    if is_confidential(name) {
        return Some(value);
    }
    // A reference to a variable has no value itself.
    let password = url_password(value).map(|password| &value[password]).or_else(|| password_of_login(value));
    password.filter(|password| !password.starts_with('$'))
}

/// Returns the password of a connection string without a scheme, such as `root:PASSWORD@tcp(db:3306)/shop`.
fn password_of_login(value: &str) -> Option<&str> {
    let (login, host) = value.rsplit_once('@')?;
    let (user, password) = login.split_once(':')?;
    // Mail addresses and the digests of images have the same form.
    let is_other = user == "mailto" || host.starts_with("sha256:") || password.starts_with("//");
    (!is_other && user.chars().all(is_name_letter) && !value.contains(char::is_whitespace)).then_some(password)
}

/// Returns the confidential parts of the values that a pod's spec gives to its variables and to its programs' flags.
pub fn confidential_variables(spec: &PodSpec) -> impl Iterator<Item = &str> {
    spec.init_containers.iter().chain(&spec.containers).flat_map(|container| {
        let variables = container.env.iter().filter_map(|it| confidential_part(&it.name, &it.value));
        variables.chain(confidential_flags(container).into_iter().map(|(_, value)| value))
    })
}

/// Returns whether a Compose workload, or one of its revisions, was stored with the values of its variables in its pod
/// template. Nothing records where those values came from, so any of them may be a secret.
pub fn exposes_variables(workload: &ObjectMeta) -> bool {
    workload.annotations.contains_key(FILES) && !workload.annotations.contains_key(IN_SECRETS)
}

/// Returns the variables whose values are written in a pod's spec.
pub fn literal_variables(spec: &PodSpec) -> impl Iterator<Item = &EnvVar> {
    spec.containers.iter().flat_map(|container| &container.env).filter(|variable| !variable.value.is_empty())
}

/// Returns flags such as `--requirepass VALUE` and `--password=VALUE` with their values, even within a shell script.
pub fn confidential_flags(container: &Container) -> Vec<(&str, &str)> {
    let mut words = container.command.iter().chain(&container.args).flat_map(|it| it.split_whitespace()).peekable();
    let mut values = Vec::new();
    while let Some(word) = words.next() {
        let (flag, value) = word.split_once('=').unwrap_or((word, words.peek().copied().unwrap_or_default()));
        let value = value.trim_matches(['"', '\'', ';']);
        // The next word may be another flag, a file or a reference to a variable.
        if flag.starts_with("--") && !value.starts_with(['-', '/', '$']) && is_confidential(flag) {
            values.push((flag, value));
        }
    }
    values
}

/// Returns the command of a probe or a hook with only its program, its URLs and its paths, such as
/// `curl … http://localhost/`. Any other argument may be a password that a template has filled in.
pub fn outline(command: &[impl AsRef<str>]) -> String {
    let command = match command {
        [shell, flag, script @ ..] if shell.as_ref().ends_with("sh") && flag.as_ref() == "-c" => script,
        _ => command,
    };
    let words = command.iter().flat_map(|it| it.as_ref().split_whitespace()).map(|it| it.trim_matches(['"', '\'']));
    // A script may begin with variables for its program.
    let mut words = words.skip_while(|word| word.contains('='));
    let mut shown = Vec::from_iter(words.next());
    shown.extend(words.map(|word| if is_location(word) { word } else { "…" }));
    shown.dedup();
    shown.join(" ")
}

/// Returns whether an argument is a URL or a plain path. Unlike base64 text, such a path has no capital letters.
fn is_location(word: &str) -> bool {
    word.contains("://") || (word.starts_with('/') && !word.contains(char::is_uppercase))
}

/// Hides known values in texts. Every mask also hides the passwords of URLs, and values after confidential names.
#[derive(Clone, Default)]
pub struct Mask {
    /// The longest value comes first, so that no part of it is left when it contains another one.
    values: Vec<String>,
}

impl std::fmt::Debug for Mask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mask").finish_non_exhaustive()
    }
}

impl Mask {
    /// Creates a mask for some values. Logs are read by lines, so each line of a value is hidden by itself.
    pub fn new<'v>(values: impl IntoIterator<Item = &'v str>) -> Self {
        Mask::with_limit(values, MAX_VALUES)
    }

    /// Works like [`Mask::new`], and keeps the shortest `limit` lines.
    pub fn with_limit<'v>(values: impl IntoIterator<Item = &'v str>, limit: usize) -> Self {
        let mut distinct = BTreeSet::new();
        let values = Vec::from_iter(values);
        distinct.extend(values.iter().flat_map(|value| pieces_in_url(value)).map(str::to_owned));
        for line in values.into_iter().flat_map(str::lines) {
            distinct.insert(line.trim().to_owned());
            // A finding has one space in place of each run of white space.
            distinct.insert(Vec::from_iter(line.split_whitespace()).join(" "));
            // Many programs write their logs as JSON, which escapes quotes and backslashes.
            distinct.insert(line.trim().replace('\\', "\\\\").replace('"', "\\\""));
            distinct.extend(url_password(line).map(|password| line[password].to_owned()));
        }
        let mut values: Vec<String> = distinct.into_iter().filter(|value| value.len() >= MIN_VALUE).collect();
        // A file such as a certificate has many long lines, and must not displace the passwords.
        values.sort_by_key(String::len);
        values.truncate(limit);
        values.sort_by_key(|value| Reverse(value.len()));
        Mask { values }
    }

    /// Returns whether the mask knows no value.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns whether a text is one of the known values.
    pub fn has(&self, text: &str) -> bool {
        self.values.iter().any(|value| value == text)
    }

    /// Leaves some values visible, such as the name of a Service that a Secret has as its host.
    #[must_use]
    pub fn except(mut self, is_public: impl Fn(&str) -> bool) -> Self {
        self.values.retain(|value| !is_public(value));
        self
    }

    /// Hides the known values where a text has the whole of them, and nothing else. Only this is safe for a reader who
    /// may not know the values: a hidden start of a value would confirm a guess letter by letter.
    pub fn hide_whole_values(&self, text: &str) -> String {
        let mut text = text.to_owned();
        let fitting = self.values.partition_point(|value| value.len() > text.len());
        for value in &self.values[fitting..] {
            if text.contains(value.as_str()) {
                text = hide_value(&text, value);
            }
        }
        text
    }

    /// Returns a message or a line of a log with [`HIDDEN`] in place of all that is confidential.
    pub fn apply(&self, text: &str) -> String {
        let text = self.hide_whole_values(text);
        let mut pieces = text.split_inclusive(ELLIPSIS).map(|piece| self.hide_start_of_value(piece));
        let mut text = pieces.next().unwrap_or_default();
        text.extend(pieces.map(|piece| self.hide_end_of_value(piece)));
        hide_named_values(&hide_url_passwords(&text))
    }

    /// Works like [`Mask::apply`] for a file of settings, whose lines can have the form `password: VALUE`.
    pub fn apply_to_settings(&self, text: &str) -> String {
        let mut hidden = String::new();
        // In YAML, the value after `key: |` is all following lines with a deeper indentation than the key.
        let mut block_indent = None;
        for line in text.split_inclusive('\n') {
            if block_indent
                .is_some_and(|indent| line.len() - line.trim_start().len() > indent || line.trim().is_empty())
            {
                continue;
            }
            block_indent = None;
            let setting = line.trim_start_matches([' ', '\t', '-']);
            let (name, rest) = setting.split_at(setting.find(|it| !is_name_letter(it)).unwrap_or(setting.len()));
            let value = rest.trim_start_matches([' ', '\t', ':', '=']);
            if value.len() < rest.len() && !value.trim().is_empty() && is_confidential(name) {
                hidden.extend([&line[..line.len() - value.len()], HIDDEN, &value[value.trim_end().len()..]]);
                block_indent = value.starts_with(['|', '>']).then_some(line.len() - setting.len());
            } else {
                hidden += &self.apply(line);
            }
        }
        hidden
    }

    /// Hides the start of a value at the end of a text that was cut.
    fn hide_start_of_value(&self, piece: &str) -> String {
        let Some(text) = piece.strip_suffix(ELLIPSIS) else { return piece.to_owned() };
        for value in &self.values {
            let mut starts = lengths_of_parts(value, text).filter_map(|length| value.get(..length));
            if let Some(before) = starts.find_map(|start| text.strip_suffix(start)) {
                return format!("{before}{HIDDEN}{ELLIPSIS}");
            }
        }
        piece.to_owned()
    }

    /// Hides the end of a value at the start of a text that follows a cut.
    fn hide_end_of_value(&self, piece: String) -> String {
        for value in &self.values {
            let mut ends = lengths_of_parts(value, &piece).filter_map(|length| value.get(value.len() - length..));
            if let Some(after) = ends.find_map(|end| piece.strip_prefix(end)) {
                return format!("{HIDDEN}{after}");
            }
        }
        piece
    }
}

/// Returns the pieces into which the parser of a URL cuts a password that is not percent-encoded. Its error quotes one
/// as the host or the port. A piece in lower case may be an ordinary word, as in a path.
fn pieces_in_url(value: &str) -> impl Iterator<Item = &str> {
    let password = url_password(value).map_or(value.trim(), |password| &value[password]);
    let is_password =
        password.len() <= MAX_PASSWORD && !password.contains(char::is_whitespace) && !password.contains("://");
    let pieces = if is_password { password } else { "" }.split(URL_DELIMITERS);
    pieces
        .filter(|piece| piece.len() >= MIN_PIECE && piece.contains(|it: char| it.is_ascii_digit() || it.is_uppercase()))
}

/// Returns the lengths that a part of a value can have in a text, the longest first.
fn lengths_of_parts(value: &str, text: &str) -> impl Iterator<Item = usize> + use<> {
    (MIN_VALUE..value.len().min(text.len() + 1).min(MAX_PART)).rev()
}

fn is_name_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '-' | '.')
}

fn hide_value(text: &str, value: &str) -> String {
    let mut hidden = String::new();
    let mut copied = 0;
    for (start, _) in text.match_indices(value) {
        let end = start + value.len();
        let is_inside_word =
            text[..start].ends_with(char::is_alphanumeric) || text[end..].starts_with(char::is_alphanumeric);
        if value.len() >= MIN_INSIDE_WORDS || !is_inside_word {
            hidden.extend([&text[copied..start], HIDDEN]);
            copied = end;
        }
    }
    hidden + &text[copied..]
}

/// Returns the place of the password in the first URL of a text.
pub fn url_password(text: &str) -> Option<std::ops::Range<usize>> {
    let start = text.find("://")? + "://".len();
    let rest = &text[start..];
    let url = &rest[..rest.find(|it: char| it.is_whitespace() || it == '"').unwrap_or(rest.len())];
    let (user, after_user) = url.split_once(':')?;
    let is_port = after_user.split(['/', ELLIPSIS]).next()?.parse::<u16>().is_ok() || after_user.starts_with(ELLIPSIS);
    if user.contains(['/', '[']) || is_port {
        return None;
    }
    // People forget to escape the @ of a password, and a URL may be cut before its host.
    let length = after_user.rfind('@').or_else(|| after_user.find(ELLIPSIS))?;
    let password = start + user.len() + 1;
    Some(password..password + length)
}

fn hide_url_passwords(text: &str) -> String {
    let mut hidden = String::new();
    let mut starts: Vec<usize> = text.match_indices("://").map(|(start, _)| start).collect();
    starts.push(text.len());
    hidden += &text[..starts[0]];
    for bounds in starts.windows(2) {
        let url = &text[bounds[0]..bounds[1]];
        match url_password(url) {
            Some(password) => hidden.extend([&url[..password.start], HIDDEN, &url[password.end..]]),
            None => hidden += url,
        }
    }
    hidden
}

/// Returns the length of the text between a name and its value, if a value follows. A bare colon does not count, since
/// messages such as `DB_PASSWORD: parameter not set` have one.
fn separator(name: &str, rest: &str) -> Option<usize> {
    let separators: &[&str] = match name {
        "Bearer" => return rest.starts_with(' ').then_some(1),
        // Taints and labels are written as key=value.
        "key" => return None,
        _ if name.starts_with("--") => &["=", "\",\"", " "],
        _ => &["=\"", "='", "=", "\":\"", "\": \"", "': '"],
    };
    let separator = separators.iter().find(|separator| rest.starts_with(**separator))?;
    is_confidential(name).then_some(separator.len())
}

/// Hides the values in `PASSWORD=VALUE`, `"token": "VALUE"`, `--password VALUE` and `Bearer VALUE`.
fn hide_named_values(text: &str) -> String {
    let mut hidden = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(is_name_letter) {
        let end = rest[start..].find(|it| !is_name_letter(it)).map_or(rest.len(), |length| start + length);
        let value_start = end + separator(&rest[start..end], &rest[end..]).unwrap_or(0);
        let (before, after) = rest.split_at(value_start);
        hidden += before;
        rest = after;
        if value_start > end {
            let is_quoted = before.ends_with(['"', '\'']);
            // A reference to a variable shows where the value comes from, and has no value itself.
            let length =
                if rest.starts_with('$') { 0 } else { rest.find(|it| ends_value(it, is_quoted)).unwrap_or(rest.len()) };
            if length > 0 {
                hidden += HIDDEN;
                rest = &rest[length..];
            }
        }
    }
    hidden + rest
}

/// Returns whether a character ends a named value. A quoted value may contain spaces and separators.
fn ends_value(letter: char, is_quoted: bool) -> bool {
    "\"'\n".contains(letter) || (!is_quoted && (letter.is_whitespace() || "&;,`".contains(letter)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_say_which_values_are_confidential() {
        for name in ["DB_PASSWORD", "PGPASSWORD", "apiKey", "STRIPE_KEY", "github-token", "SECRET_KEY_BASE", "DB_PASS"]
        {
            assert!(is_confidential(name), "{name}");
        }
        for name in ["API_KEYS", "DBPASS", "PRIVATEKEY", "DB_PASS2", "NEO4J_AUTH", "PROXY_PASS", "--requirepass"] {
            assert!(is_confidential(name), "{name}");
        }
        for name in ["VALKEY_HOST", "proxy_pass", "matchLabelKeys", "AUTH_HOST"] {
            assert!(!is_confidential(name), "{name}");
        }
        for name in ["POSTGRES_PASSWORD_FILE", "secretName", "KEYCLOAK_HOST", "BYPASS", "DB_HOST", "TOKEN_URL"] {
            assert!(!is_confidential(name), "{name}");
        }
    }

    #[test]
    fn passwords_are_hidden_by_their_place() {
        for (text, expected) in [
            ("no route to postgres://app:p@ss/w@db:5432/x today", "no route to postgres://app:***@db:5432/x today"),
            ("redis://:hunter2@cache and amqp://a:b@mq", "redis://:***@cache and amqp://a:***@mq"),
            ("postgres://app:/base64+@db", "postgres://app:***@db"),
            ("cut at postgres://app:hunt…", "cut at postgres://app:***…"),
            ("host=db password=hunter2 user=app", "host=db password=*** user=app"),
            (r#"{"api_key": "a b", "user": "c"}"#, r#"{"api_key": "***", "user": "c"}"#),
            (r#"["redis-server","--requirepass","x"]"#, r#"["redis-server","--requirepass","***"]"#),
            ("Authorization: Bearer abc.def", "Authorization: Bearer ***"),
        ] {
            assert_eq!(Mask::default().apply(text), expected);
        }
        for text in [
            "GET http://web:8080/a@b failed",
            "DB_PASSWORD: parameter not set",
            "KeyError: 'price'",
            "password authentication failed for user \"shop\"",
            "PGPASSWORD=$SECRET psql",
        ] {
            assert_eq!(Mask::default().apply(text), text);
        }
    }

    #[test]
    fn known_values_are_hidden_also_where_they_are_cut() {
        let mask = Mask::new(["correct horse\n", "shop", "db", "mysql://u:in-a-url@db"]);
        assert_eq!(mask.apply("bad login correct horse; shop, shopping, db"), "bad login ***; ***, shopping, db");
        assert_eq!(mask.apply("login corre… | in-a-url"), "login ***… | ***");
        assert_eq!(mask.apply("from …ect horse -v"), "from …*** -v");
        assert_eq!(Mask::new([r#"a"b\c"#]).apply(r#"{"error": "a\"b\\c"}"#), r#"{"error": "***"}"#);
        assert_eq!(
            Mask::new(["Zq7@hunter63", "/etc/certificates"]).apply("no hunter63@db, certificates"),
            "no ***@db, certificates"
        );
        assert_eq!(mask.except(|value| value == "shop").apply("shop"), "shop");
    }

    #[test]
    fn a_health_check_is_shown_without_its_arguments() {
        for (command, expected) in [
            (&["redis-cli", "-a", "sesame", "ping"][..], "redis-cli …"),
            (
                &["/bin/sh", "-c", "curl -u elastic:sesame 'http://localhost:9200/' || exit 1"],
                "curl … http://localhost:9200/ …",
            ),
            (&["sh", "-c", "MYSQL_PWD=sesame mysqladmin -psesame ping"], "mysqladmin …"),
            (&["test", "-f", "/tmp/ready"], "test … /tmp/ready"),
        ] {
            assert_eq!(outline(command), expected);
        }
    }

    #[test]
    fn a_connection_string_needs_no_scheme() {
        assert_eq!(confidential_part("DSN", "root:s@same@tcp(db:3306)/shop"), Some("s@same"));
        for value in ["mailto:ann@example.com", "nginx:1.27@sha256:abc", "ann@example.com", "http://web:80/a@b"] {
            assert_eq!(confidential_part("DSN", value), None, "{value}");
        }
    }

    #[test]
    fn files_of_settings_keep_their_other_lines() {
        let file = "db:\n  password: a b\r\n  host: db\nrequirepass x\nsecrets:\n";
        let expected = "db:\n  password: ***\r\n  host: db\nrequirepass ***\nsecrets:\n";
        assert_eq!(Mask::default().apply_to_settings(file), expected);
        assert_eq!(Mask::default().apply_to_settings("key: |\n  a\n  b\nport: 1\n"), "key: ***\nport: 1\n");
    }
}
