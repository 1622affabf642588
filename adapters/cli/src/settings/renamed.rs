//! Old names of settings. They still work as flags, as variables and in the settings file, but are
//! hidden from help texts.

use std::collections::BTreeMap;
use std::ffi::OsString;

/// A renamed setting.
pub struct Renamed {
    pub old: &'static str,
    /// New names. If there are several, the old name sets all of them.
    pub new: &'static [&'static str],
    /// True for settings of `steer agent`, false for those of `up` and `server`.
    pub for_agent: bool,
}

const fn server_setting(old: &'static str, new: &'static [&'static str]) -> Renamed {
    Renamed { old, new, for_agent: false }
}

const fn agent_setting(old: &'static str, new: &'static [&'static str]) -> Renamed {
    Renamed { old, new, for_agent: true }
}

/// All renamed settings.
pub const RENAMED: [Renamed; 9] = [
    server_setting("node-grace", &["node-monitor-grace-period"]),
    server_setting(
        "evacuate-after",
        &["default-not-ready-toleration-seconds", "default-unreachable-toleration-seconds"],
    ),
    server_setting("autoscaler-sync", &["horizontal-pod-autoscaler-sync-period"]),
    server_setting("history-time", &["history-retention"]),
    server_setting("member", &["server-name"]),
    server_setting("name", &["node-name"]),
    server_setting("address", &["advertise-address"]),
    agent_setting("name", &["node-name"]),
    agent_setting("address", &["node-ip"]),
];

/// Returns the new names of a setting if `key` is an old one.
pub(crate) fn new_names(key: &str, for_agent: bool) -> Option<&'static [&'static str]> {
    let mut all = RENAMED.iter().filter(|renamed| renamed.old == key);
    // Falls back to the other commands, so that the error can show where the setting belongs.
    let found = all.clone().find(|renamed| renamed.for_agent == for_agent).or_else(|| all.next());
    found.map(|renamed| renamed.new)
}

/// Returns the old name of a setting if it has one.
pub fn old_name(key: &str, for_agent: bool) -> Option<&'static str> {
    let mut all = RENAMED.iter().filter(|renamed| renamed.for_agent == for_agent);
    all.find(|renamed| renamed.new.contains(&key)).map(|renamed| renamed.old)
}

/// Returns the error for a setting that is given by both names.
pub fn both_names_error(old: &str, new: &str) -> String {
    format!("{old} is the old name of {new}: keep one of them")
}

/// Replaces old flags of a command line with the new ones.
///
/// # Errors
/// When a setting is given by both names.
pub fn rewrite_flags(words: &[OsString], for_agent: bool) -> Result<Vec<OsString>, String> {
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let mut rest = words[..end].iter().peekable();
    let tail = &words[end..];
    let mut all = Vec::with_capacity(words.len());
    // Maps new names to the names used.
    let mut given: BTreeMap<String, String> = BTreeMap::new();
    let mut record = |new: &str, used: &str| match given.insert(new.to_owned(), used.to_owned()) {
        Some(before) if before != used => {
            let (old, new) = if used == new { (before.as_str(), used) } else { (used, new) };
            Err(both_names_error(&format!("--{old}"), &format!("--{new}")))
        }
        _ => Ok(()),
    };
    while let Some(word) = rest.next() {
        let flag = word.to_str().and_then(|word| word.strip_prefix("--"));
        let Some(flag) = flag else {
            all.push(word.clone());
            continue;
        };
        let (key, value) = flag.split_once('=').map_or((flag, None), |(key, value)| (key, Some(OsString::from(value))));
        let Some(names) = new_names(key, for_agent) else {
            record(key, key)?;
            all.push(word.clone());
            continue;
        };
        // A flag is not a value. The parser reports the missing one.
        let is_value = |word: &&OsString| !word.to_string_lossy().starts_with("--");
        let value = value.or_else(|| rest.next_if(is_value).cloned());
        for new in names {
            record(new, key)?;
            let mut word = OsString::from(format!("--{new}"));
            if let Some(value) = &value {
                word.push("=");
                word.push(value);
            }
            all.push(word);
        }
    }
    all.extend_from_slice(tail);
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(line: &str, expected: Result<&str, &str>) {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let read = rewrite_flags(&words, false)
            .map(|words| words.join(std::ffi::OsStr::new(" ")).into_string().expect("a text"));
        assert_eq!(read, expected.map(str::to_owned).map_err(str::to_owned), "{line}");
    }

    #[test]
    fn old_flags_are_read_as_the_new_ones() {
        check("up --nodes 2 -f a", Ok("up --nodes 2 -f a"));
        check("up --node-grace 5 --strict", Ok("up --node-monitor-grace-period=5 --strict"));
        check("up --member=a --address ::1", Ok("up --server-name=a --advertise-address=::1"));
        check("up --member --strict", Ok("up --server-name --strict"));
        check("up --member", Ok("up --server-name"));
        check("up -- --member a", Ok("up -- --member a"));
        check(
            "up --evacuate-after 7",
            Ok("up --default-not-ready-toleration-seconds=7 --default-unreachable-toleration-seconds=7"),
        );
    }

    #[test]
    fn both_names_at_once_are_refused() {
        let message = "--node-grace is the old name of --node-monitor-grace-period: keep one of them";
        check("up --node-grace 5 --node-monitor-grace-period 5", Err(message));
        check("up --node-monitor-grace-period=5 --node-grace=5", Err(message));
        let message = "--evacuate-after is the old name of --default-unreachable-toleration-seconds: keep one of them";
        check("up --default-unreachable-toleration-seconds 1 --evacuate-after 2", Err(message));
    }

    #[test]
    fn an_old_name_belongs_to_its_command() {
        assert_eq!(new_names("address", true), Some(&["node-ip"][..]));
        assert_eq!(new_names("address", false), Some(&["advertise-address"][..]));
        assert_eq!(new_names("member", true), Some(&["server-name"][..]));
        assert_eq!((old_name("node-ip", true), old_name("node-ip", false)), (Some("address"), None));
    }
}
