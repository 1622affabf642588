//! Settings of `up`, `server` and `agent`. Each is a flag that can also be set by an environment
//! variable or in `steersman.toml`. Flags override variables, variables override the file, and the
//! file overrides the default. The command line is the only list of settings, so every flag is a
//! setting with the same name and the same checks.

#[cfg(test)]
mod reference;
mod remembered;
mod show;
mod start;
mod stored_formats;

use clap::builder::Resettable;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, Id, Parser};
use remembered::{NewStart, Remembered};
pub(crate) use remembered::{cluster_setting, server_setting};
pub(crate) use show::{Config, run};
pub(crate) use start::Start;
use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use steersman_cli::settings::file::{self, Entry, File};
use steersman_cli::settings::{CONFIG_FLAG, variable};
use steersman_serving::{BACKGROUND_ENV, DashboardAddress};

/// Default for `--rebalance-after`, in seconds.
pub(crate) const REBALANCE_AFTER: u64 = 300;
/// Commands with settings.
const COMMANDS: [&str; 3] = ["up", "server", "agent"];
/// Flags that are not settings: each is about one call of the command.
const NON_SETTING_FLAGS: [&str; 6] = ["help", "detach", "forget", "profile", "env-file", "watch"];

const AFTER_HELP: &str = "Every option can also be set in steersman.toml or with an environment variable, such as \
    STEERSMAN_DATA_DIR for --data-dir. Run `steer config show` to list all settings and their values.";

/// Returns the settings of a command.
fn settings(command: &Command) -> impl Iterator<Item = (&str, &Arg)> {
    let long = command.get_arguments().filter_map(|arg| Some((arg.get_long()?, arg)));
    long.filter(|(key, _)| *key != CONFIG_FLAG && !NON_SETTING_FLAGS.contains(key))
}

fn subcommand<'a>(command: &'a Command, name: &str) -> &'a Command {
    command.find_subcommand(name).expect("the command is in COMMANDS")
}

/// Lets environment variables set the settings. Empty variables are ignored.
fn with_variables(command: Command) -> Command {
    let is_empty = |name: &str| std::env::var_os(name).is_some_and(|value| value.is_empty());
    let named = |arg: Arg| {
        let key = arg.get_long().filter(|key| !NON_SETTING_FLAGS.contains(key));
        match key.map(variable) {
            Some(name) if !is_empty(&name) => arg.env(name).hide_env(true),
            _ => arg.env(None::<&str>),
        }
    };
    let all = |command: Command| command.mut_args(named).after_help(AFTER_HELP);
    COMMANDS.iter().fold(command, |command, name| command.mut_subcommand(name, all))
}

/// Checks the value of a setting.
fn validate(arg: &Arg, texts: &[String]) -> Result<(), String> {
    if !arg.get_action().takes_values() {
        let is_bool = matches!(texts, [one] if one == "true" || one == "false");
        return if is_bool { Ok(()) } else { Err("must be true or false".to_owned()) };
    }
    let parser = Command::new("steer").no_binary_name(true).arg(arg.clone().required(false).env(None::<&str>));
    let key = arg.get_long().unwrap_or_default();
    match parser.try_get_matches_from(texts.iter().map(|text| format!("--{key}={text}"))) {
        Ok(_) => Ok(()),
        Err(error) => Err(clap_error_reason(&error)),
    }
}

fn clap_error_reason(error: &clap::Error) -> String {
    match (std::error::Error::source(error), error.get(ContextKind::ValidValue)) {
        (Some(source), _) => source.to_string(),
        (None, Some(ContextValue::Strings(all))) => format!("must be one of {}", all.join(", ")),
        (None, _) => error.kind().to_string(),
    }
}

/// Explains an unknown key: where it belongs, or a similar name.
fn explain_unknown_key(command: &Command, entry: &Entry) -> String {
    if REMOVED_SETTINGS.contains(&entry.key.as_str()) {
        return format!("{} {REMOVED_MESSAGE}", entry.key);
    }
    let has = |name: &str| settings(subcommand(command, name)).any(|(key, _)| key == entry.key);
    let (section, other) = if entry.for_agent { ("agent", "up") } else { ("up", "agent") };
    if has(other) {
        let location = if entry.for_agent { "at the top level, before any table" } else { "in the table [agent]" };
        return format!("{} belongs {location}", entry.key);
    }
    match closest_setting(subcommand(command, section), &entry.key) {
        Some(suggestion) => format!("unknown setting {}: did you mean {suggestion}?", entry.key),
        None => format!("unknown setting {}: `steer config show` lists all settings", entry.key),
    }
}

/// Returns the setting with the most similar name.
fn closest_setting(command: &Command, key: &str) -> Option<String> {
    let args = settings(command).map(|(_, arg)| arg.clone().required(false));
    let all = Command::new("steer").no_binary_name(true).args(args.collect::<Vec<_>>());
    let error = all.try_get_matches_from([format!("--{key}=1")]).err()?;
    match error.get(ContextKind::SuggestedArg) {
        Some(ContextValue::String(suggestion)) => Some(suggestion.trim_start_matches("--").to_owned()),
        _ => None,
    }
}

/// A variable that looks like a setting but is not.
#[derive(Debug, thiserror::Error)]
#[error("{name} {}", self.problem())]
struct UnknownVariable {
    name: String,
    /// The variable of the most similar setting.
    suggestion: Option<String>,
}

/// Settings of 0.1.5 that no longer exist. Skipping their variables could start a node under another name or address.
const REMOVED_SETTINGS: [&str; 7] =
    ["address", "autoscaler-sync", "evacuate-after", "history-time", "member", "name", "node-grace"];
/// Follows the name of a removed setting. It replaces the suggestion, because the most similar name is unrelated.
const REMOVED_MESSAGE: &str = "is no longer a setting: see the changelog for its new name";

/// Returns a better error if clap has rejected the flag of a removed setting.
fn removed_flag_error(error: &clap::Error) -> Option<clap::Error> {
    let ContextValue::String(flag) = error.get(ContextKind::InvalidArg)? else { return None };
    let is_removed = error.kind() == ErrorKind::UnknownArgument && REMOVED_SETTINGS.contains(&flag.strip_prefix("--")?);
    is_removed.then(|| clap::Error::raw(ErrorKind::UnknownArgument, format!("{flag} {REMOVED_MESSAGE}\n")))
}

impl UnknownVariable {
    fn problem(&self) -> String {
        match &self.suggestion {
            _ if self.is_removed() => REMOVED_MESSAGE.to_owned(),
            Some(known) => format!("is not a setting: did you mean {known}?"),
            None => "is not a setting".to_owned(),
        }
    }

    fn is_removed(&self) -> bool {
        REMOVED_SETTINGS.iter().any(|key| variable(key) == self.name)
    }

    /// Returns whether the name differs from a setting's in at most one character in ten.
    fn is_typo(&self) -> bool {
        self.suggestion.as_ref().is_some_and(|known| strsim::damerau_levenshtein(known, &self.name) <= known.len() / 10)
    }
}

fn unknown_variables(command: &Command) -> Vec<UnknownVariable> {
    let known = |name: &str| {
        let mut all = COMMANDS.iter().flat_map(|command_name| settings(subcommand(command, command_name)));
        name == variable(CONFIG_FLAG) || all.any(|(key, _)| variable(key) == name)
    };
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let names = names.filter(|name| name.starts_with(&variable("")) && !known(name));
    let warnings = names.map(|name| {
        let key = name[variable("").len()..].to_lowercase().replace('_', "-");
        let suggestion =
            COMMANDS.iter().find_map(|command_name| closest_setting(subcommand(command, command_name), &key));
        UnknownVariable { name, suggestion: suggestion.map(|key| variable(&key)) }
    });
    warnings.collect()
}

/// Returns the setting that an entry of the file sets.
fn argument<'a>(command: &'a Command, entry: &Entry) -> Option<&'a Arg> {
    let commands: &[&str] = if entry.for_agent { &["agent"] } else { &["up", "server"] };
    commands
        .iter()
        .find_map(|name| settings(subcommand(command, name)).find(|(key, _)| *key == entry.key))
        .map(|(_, arg)| arg)
}

/// Returns all errors in a settings file.
fn file_errors(command: &Command, file: &File) -> Vec<anyhow::Error> {
    let checked = file.entries.iter().map(|entry| match argument(command, entry) {
        None => Err(explain_unknown_key(command, entry)),
        Some(arg) => validate(arg, &entry.values)
            .map_err(|reason| format!("{} = {}: {reason}", entry.key, entry.values.join(", "))),
    });
    let located = file.entries.iter().zip(checked);
    let located = located.filter_map(|(entry, checked)| Some(format!("{}: {}", file.location(entry), checked.err()?)));
    located.map(anyhow::Error::msg).collect()
}

/// Returns all errors in the variables that apply to a command.
fn variable_errors(command: &Command) -> Vec<anyhow::Error> {
    let value = |name: &str| std::env::var(name).ok().filter(|text| !text.is_empty());
    let checked = settings(command).filter_map(|(key, arg)| {
        let name = variable(key);
        let text = value(&name)?;
        let reason = validate(arg, std::slice::from_ref(&text)).err()?;
        let shown = if arg.is_hide_env_values_set() { String::new() } else { format!("={text}") };
        Some(format!("{name}{shown}: {reason}"))
    });
    checked.map(anyhow::Error::msg).collect()
}

/// Makes the values of the settings file the defaults of a command.
fn with_file(command: Command, name: &str, file: &File) -> Command {
    let for_agent = name == "agent";
    let has_acme_directory = file.entries.iter().any(|entry| entry.key == "acme-directory");
    command.mut_subcommand(name, |command| {
        command.mut_args(|mut arg| {
            // The contact requires the directory, and a default does not meet a requirement in clap.
            if has_acme_directory && arg.get_long() == Some("acme-email") {
                arg = arg.requires(Resettable::<Id>::Reset);
            }
            let entry =
                file.entries.iter().find(|e| e.for_agent == for_agent && arg.get_long() == Some(e.key.as_str()));
            match entry {
                Some(entry) => arg.required(false).default_values(entry.values.clone()),
                None => arg,
            }
        })
    })
}

/// Returns the source of a setting's value.
fn origin(command: &str, key: &str, source: Option<ValueSource>, file: Option<&File>) -> String {
    let for_agent = command == file::AGENT;
    let entry = file.and_then(|file| {
        let entry = file.entries.iter().find(|entry| entry.for_agent == for_agent && entry.key == key)?;
        Some(file.location(entry))
    });
    match source {
        Some(ValueSource::CommandLine) => format!("--{key}"),
        Some(ValueSource::EnvVariable) => variable(key),
        _ => entry.unwrap_or_else(|| "default".to_owned()),
    }
}

/// Returns conflicts between settings. Each message names both settings and their sources.
fn conflicts(name: &str, matches: &ArgMatches, file: Option<&File>) -> Vec<String> {
    let from = |key: &str| {
        let origin = origin(name, key, matches.value_source(&key.replace('-', "_")), file);
        if origin == format!("--{key}") { origin } else { format!("{key} ({origin})") }
    };
    let mut found = Vec::new();
    let address = if name == "agent" { "node-ip" } else { "advertise-address" };
    if matches.get_one::<IpAddr>(&address.replace('-', "_")).is_some_and(IpAddr::is_unspecified) {
        found.push(format!(
            "{} means all addresses, so clients cannot connect to it: specify one address",
            from(address)
        ));
    }
    // `config show` writes defaults too, and its output can be used as a settings file. A written
    // default is therefore not a choice.
    let is_customized = name != "agent" && matches.get_one::<u64>("rebalance_after") != Some(&REBALANCE_AFTER);
    if is_customized && !matches.get_flag("rebalance") {
        let after = from("rebalance-after");
        let flag = from("rebalance");
        found.push(format!("{after} has no effect without {flag}"));
    }
    if name != "agent"
        && let Some(DashboardAddress::At(address)) = matches.get_one::<DashboardAddress>("dashboard")
        && address.port() != 0
        && matches.get_one::<SocketAddr>("listen").is_some_and(|listen| listen.port() == address.port())
    {
        let listen = from("listen");
        let dashboard = from("dashboard");
        found.push(format!("{listen} and {dashboard} use the same port: change one of them"));
    }
    if name != "up" {
        return found;
    }
    let listen = matches.get_one::<SocketAddr>("listen").copied();
    let port = matches.get_one::<u16>("tunnel_port").copied().filter(|port| *port != 0);
    if port.is_some() && port == listen.map(|listen| listen.port()) {
        let listen = from("listen");
        let port = from("tunnel-port");
        found.push(format!("{listen} and {port} use the same port: change one of them"));
    }
    let runtime = matches.get_one::<String>("default_runtime").map(String::as_str);
    if runtime == Some("simulated") && matches.get_one::<u16>("simulated_nodes") == Some(&0) {
        let runtime = from("default-runtime");
        let nodes = from("simulated-nodes");
        found.push(format!("{runtime} needs simulated nodes, but {nodes} disables them"));
    }
    let mut offered = matches.get_many::<String>("runtimes").into_iter().flatten();
    let is_local_runtime = runtime.is_some_and(|runtime| matches!(runtime, "process" | "task"));
    if is_local_runtime
        && matches.get_one::<u16>("nodes") != Some(&0)
        && !offered.any(|name| Some(name.as_str()) == runtime)
    {
        let runtime = from("default-runtime");
        let runtimes = from("runtimes");
        found.push(format!("{runtime} needs nodes with that runtime, but {runtimes} does not include it"));
    }
    if matches.get_flag("wait")
        && matches.get_many::<std::path::PathBuf>("files").is_none()
        && steersman_projects::sources::compose_files(steersman_cli::host::local(), std::path::Path::new("."))
            .is_empty()
    {
        found.push(format!("{} needs manifests to wait for: add --filename", from("wait")));
    }
    found
}

/// Returns the settings file that the arguments name.
fn config_argument(args: &[OsString]) -> Option<OsString> {
    let mut args = args.iter().take_while(|word| *word != "--");
    while let Some(word) = args.next() {
        match word.to_str().and_then(|word| word.strip_prefix("--config")) {
            Some("") => return args.next().cloned(),
            Some(rest) if rest.starts_with('=') => return Some(rest[1..].into()),
            _ => {}
        }
    }
    std::env::var_os(variable(CONFIG_FLAG))
}

/// Parses a start before the last start's settings are added. Returns nothing for invalid arguments, which the full
/// parser reports later, and for a service, which remembers nothing.
fn parse_start(command: &Command, name: &str, args: &[OsString]) -> Option<(Command, ArgMatches)> {
    let parser = subcommand(command, name).clone().mut_args(|arg| arg.required(false));
    let matches = parser.clone().try_get_matches_from(&args[1..]).ok()?;
    if start::is_service() { None } else { Some((parser, matches)) }
}

/// Returns the settings file of a start. If the data directory remembers that file, it is added to `args`.
fn settings_file(command: &Command, name: &str, args: &mut Vec<OsString>) -> anyhow::Result<Option<File>> {
    let named = config_argument(args);
    let file = file::find(named.clone())?;
    let (None, Some((parser, matches))) = (named, parse_start(command, name, args)) else { return Ok(file) };
    let start = NewStart { command: &parser, matches: &matches, file: file.as_ref() };
    let Some(remembered) = start.remembered_file()? else { return Ok(file) };
    args.splice(2..2, ["--config".into(), remembered.file.path.clone().into()]);
    if let Some(data_dir) = remembered.data_dir {
        args.splice(2..2, ["--data-dir".into(), data_dir.into()]);
    }
    Ok(Some(remembered.file))
}

/// Returns what the data directory of a command line remembers.
///
/// # Errors
/// When the start would lose a setting.
fn remembered(command: &Command, name: &str, args: &[OsString], file: Option<&File>) -> anyhow::Result<Remembered> {
    let Some((parser, matches)) = parse_start(command, name, args) else { return Ok(Remembered::default()) };
    let start = NewStart { command: &parser, matches: &matches, file };
    let remembered = start.remembered()?;
    if !start.only_applies() {
        steersman_cli::errors::combine_errors(remembered.refusals.iter().cloned().map(anyhow::Error::msg).collect())?;
    }
    Ok(remembered)
}

/// Parses the command line, with settings from the environment, the settings file and the last start. Also returns the
/// record of this start, for commands that keep one.
///
/// # Errors
/// Invalid settings; several are printed first. Invalid arguments and `--help` exit the process.
pub(crate) fn command_line<Cli: Parser>(
    args: &[OsString],
    arrange: fn(Command) -> Command,
) -> anyhow::Result<(Cli, Option<Start>)> {
    let mut command = arrange(with_variables(Cli::command()));
    let name =
        args.get(1).and_then(|word| word.to_str()).and_then(|word| COMMANDS.into_iter().find(|name| *name == word));
    let mut file = None;
    let mut last = Remembered::default();
    let mut notes = Vec::new();
    let mut start = None;
    let mut args = std::borrow::Cow::Borrowed(args);
    if let Some(name) = name {
        file = settings_file(&command, name, args.to_mut())?;
        let mut errors = variable_errors(subcommand(&command, name));
        errors.extend(file.iter().flat_map(|file| file_errors(&command, file)));
        for variable in unknown_variables(&command) {
            // A typo could leave backups or a protection off. Other variables may belong to another program.
            if variable.is_removed() {
                errors.push(variable.into());
            } else if variable.is_typo() {
                errors.push(anyhow::anyhow!("{variable} Correct or unset it"));
            } else {
                steersman_cli::out::eprintln(format!("note: {variable}"));
            }
        }
        steersman_cli::errors::combine_errors(errors)?;
        if let Some(file) = &file {
            command = with_file(command, name, file);
        }
        last = remembered(&command, name, &args, file.as_ref())?;
        notes = last.notes(subcommand(&command, name));
        args.to_mut().splice(2..2, start::words(&last.kept).into_iter().map(OsString::from));
    }
    let matches = command.clone().try_get_matches_from(args.iter()).unwrap_or_else(|error| {
        // The error may be about a remembered flag.
        notes.iter().for_each(steersman_cli::out::eprintln);
        let removed = if name.is_some() { removed_flag_error(&error) } else { None };
        removed.unwrap_or(error).exit()
    });
    if let Some((name, matches)) = matches.subcommand().filter(|(name, _)| COMMANDS.contains(name)) {
        let conflicts = conflicts(name, matches, file.as_ref());
        // The process in the background reads the same, and its output is shown.
        let is_repeated = matches.get_flag("detach") && std::env::var_os(BACKGROUND_ENV).is_none();
        if !is_repeated || !conflicts.is_empty() {
            notes.into_iter().for_each(steersman_cli::out::eprintln);
        }
        steersman_cli::errors::combine_errors(conflicts.into_iter().map(anyhow::Error::msg).collect())?;
        if !start::is_service() {
            let mut record = Start::new(subcommand(&command, name), matches, file.as_ref());
            record.has_forgotten = last.has_forgotten;
            record.unused = last.unused;
            start = Some(record);
        }
    }
    Ok((Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit()), start))
}
