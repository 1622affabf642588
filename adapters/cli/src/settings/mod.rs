//! Settings in `steersman.toml` and the environment, which tell client commands where the cluster is.

pub mod file;

/// The flag and variable that select the settings file.
pub const CONFIG_FLAG: &str = "config";

/// Returns the environment variable of a setting.
pub fn variable(key: &str) -> String {
    format!("STEERSMAN_{}", key.to_uppercase().replace('-', "_"))
}

/// Returns a setting of servers from the environment or the settings file, for commands without
/// settings of their own.
///
/// # Errors
/// When the file cannot be read.
pub fn setting(key: &str) -> anyhow::Result<Option<String>> {
    Ok(setting_values(key)?.into_iter().next())
}

/// Returns all values of a setting that may be repeated.
///
/// # Errors
/// As [`setting`].
pub fn setting_values(key: &str) -> anyhow::Result<Vec<String>> {
    command_values(key, false)
}

/// Returns all values of a setting of servers, or of agents.
///
/// # Errors
/// As [`setting`].
pub fn command_values(key: &str, for_agent: bool) -> anyhow::Result<Vec<String>> {
    if let Some(text) = std::env::var(variable(key)).ok().filter(|text| !text.is_empty()) {
        return Ok(vec![text]);
    }
    let entries = file::find(std::env::var_os(variable(CONFIG_FLAG)))?.map(|file| file.entries).unwrap_or_default();
    let named = entries.into_iter().find(|entry| entry.for_agent == for_agent && entry.key == key);
    Ok(named.map(|entry| entry.values).unwrap_or_default())
}
