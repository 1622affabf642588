//! `steer config`: shows the settings with their sources, and checks them.

use super::file::{self, File};
use super::remembered::NewStart;
use super::start::{Flags, is_secret};
use super::{
    COMMANDS, CONFIG_FLAG, conflicts, file_errors, origin, settings, subcommand, unknown_variables, variable,
    variable_errors, with_file, with_variables,
};
use clap::{Arg, ArgMatches, Command, Subcommand};
use std::fmt::Write as _;
use std::path::PathBuf;
use steersman_cli::out;

/// The subcommands of `config`.
#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Check the settings and report all errors
    Check {
        /// Settings file. Default: the one that `steer up` reads
        #[arg(value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Show every setting with its value, source and description
    Show {
        /// Command to show the settings for
        #[arg(default_value = "up", value_parser = COMMANDS)]
        of: String,
        /// Settings file. Default: the one that the command reads
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
}

/// Runs `steer config` for the settings of this command line.
///
/// # Errors
/// Invalid settings; several are printed first.
pub(crate) fn run(config: Config, command: Command) -> anyhow::Result<()> {
    let (path, of) = match config {
        Config::Check { config } => (config, None),
        Config::Show { config, of } => (config, Some(of)),
    };
    let command = with_variables(command);
    let named = path.map(PathBuf::into_os_string).or_else(|| std::env::var_os(variable(CONFIG_FLAG)));
    let mut file = file::find(named.clone())?;
    if named.is_none()
        && let Ok((parser, matches)) = parse_settings(&command, of.as_deref().unwrap_or("up"), None)
    {
        let start = NewStart { command: &parser, matches: &matches, file: file.as_ref() };
        file = start.remembered_file()?.map(|remembered| remembered.file).or(file);
    }
    let mut errors: Vec<_> = file.iter().flat_map(|file| file_errors(&command, file)).collect();
    errors.extend(unknown_variables(&command).into_iter().map(anyhow::Error::msg));
    let mut seen = std::collections::BTreeSet::new();
    for name in COMMANDS {
        let more = variable_errors(subcommand(&command, name));
        errors.extend(more.into_iter().filter(|error| seen.insert(error.to_string())));
    }
    steersman_cli::errors::combine_errors(errors)?;
    if let Some(of) = of {
        let (parser, matches) = parse_settings(&command, &of, file.as_ref())?;
        let kept = NewStart { command: &parser, matches: &matches, file: file.as_ref() }.remembered()?.kept;
        return out::print(&render_settings(&command, &of, file.as_ref(), &kept)?);
    }
    let mut errors = Vec::new();
    for name in COMMANDS {
        let (_, matches) = parse_settings(&command, name, file.as_ref())?;
        errors.extend(conflicts(name, &matches, file.as_ref()).into_iter().filter(|text| seen.insert(text.clone())));
    }
    steersman_cli::errors::combine_errors(errors.into_iter().map(anyhow::Error::msg).collect())?;
    match &file {
        Some(file) => out::println(format!("{}: {} settings, all valid", file.path.display(), file.entries.len())),
        None => {
            let paths: Vec<_> = file::default_paths().iter().map(|path| path.display().to_string()).collect();
            out::println(format!("no settings file found in {}", paths.join(" and ")))
        }
    }
}

/// Parses a command without arguments, so that only its settings apply.
fn parse_settings(command: &Command, name: &str, file: Option<&File>) -> anyhow::Result<(Command, ArgMatches)> {
    let command = file.map_or_else(|| command.clone(), |file| with_file(command.clone(), name, file));
    let parser = subcommand(&command, name).clone().mut_args(|arg| arg.required(false));
    let matches = parser.clone().try_get_matches_from([name])?;
    Ok((parser, matches))
}

fn help(arg: &Arg) -> String {
    arg.get_help().map(ToString::to_string).unwrap_or_default()
}

/// Formats a value as TOML.
fn format_toml(arg: &Arg, texts: &[String]) -> String {
    let plain = |text: &str| text.parse::<i64>().is_ok() || matches!(text, "true" | "false");
    let one =
        |text: &String| if plain(text) { text.clone() } else { serde_json::Value::from(text.as_str()).to_string() };
    match texts {
        [text] if !matches!(arg.get_action(), clap::ArgAction::Append) => one(text),
        texts => format!("[{}]", texts.iter().map(one).collect::<Vec<_>>().join(", ")),
    }
}

/// Formats the settings of a command as an equivalent settings file.
fn render_settings(command: &Command, name: &str, file: Option<&File>, kept: &Flags) -> anyhow::Result<String> {
    let (parser, matches) = parse_settings(command, name, file)?;
    let mut text = if name == file::AGENT { format!("[{}]\n", file::AGENT) } else { String::new() };
    for (key, arg) in settings(&parser) {
        if let Some(values) = kept.get(key) {
            text += &match &values[..] {
                [] => format!("{key} = true  # the last start\n"),
                _ if is_secret(key, arg, values) => format!("# {key}: set by the last start, value hidden\n"),
                _ => format!("{key} = {}  # the last start\n", format_toml(arg, values)),
            };
            continue;
        }
        let id = arg.get_id().as_str();
        let origin = origin(name, key, matches.value_source(id), file);
        let values = matches.get_raw(id).into_iter().flatten().map(|value| value.to_string_lossy().into_owned());
        let values: Vec<String> = match arg.get_action().takes_values() {
            true => values.collect(),
            false => vec![matches.get_flag(id).to_string()],
        };
        // Writing into a string cannot fail.
        let _ = match &values[..] {
            [] => writeln!(text, "# {key}: {}", help(arg)),
            // The output may be shown to other people.
            _ if arg.is_hide_env_values_set() => writeln!(text, "# {key}: set by {origin}, value hidden"),
            values => writeln!(text, "{key} = {}  # {origin}", format_toml(arg, values)),
        };
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::CommandFactory as _;

    #[test]
    fn the_contact_for_acme_needs_a_directory_which_may_be_in_the_file() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("steersman.toml");
        for (text, is_accepted) in [("acme-directory = 'letsencrypt'\n", true), ("rebalance = true\n", false)] {
            std::fs::write(&path, text).expect("written");
            let file = File::read(&path).expect("it is TOML");
            for name in ["up", "server"] {
                let command = with_file(Cli::command(), name, &file);
                let parsed = command.try_get_matches_from(["steer", name, "--acme-email=admin@example.com"]);
                assert_eq!(parsed.is_ok(), is_accepted, "{name} with {text}");
            }
        }
    }

    #[test]
    fn shown_settings_are_a_valid_settings_file() {
        let command = Cli::command();
        for name in COMMANDS {
            let text = render_settings(&command, name, None, &Flags::new()).expect("shown");
            let dir = tempfile::tempdir().expect("a folder");
            let path = dir.path().join("steersman.toml");
            std::fs::write(&path, &text).expect("written");
            let file = File::read(&path).expect("it is TOML");
            assert!(file_errors(&command, &file).is_empty(), "{text}");
            let again = render_settings(&command, name, Some(&file), &Flags::new()).expect("shown");
            let values = |text: &str| -> Vec<String> {
                text.lines().filter_map(|line| Some(line.split_once("  # ")?.0.to_owned())).collect()
            };
            assert_eq!(values(&again), values(&text));
        }
    }
}
