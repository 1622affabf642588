//! How a pod refers to the values that a Compose project takes from variables and env files.
//!
//! Each service has an immutable Secret called `SERVICE.variables.CHECKSUM`, so every revision keeps its own values.
//! The Secret's keys are `VARIABLE.CHECKSUM`, so someone who reads the pod template can see which variable changed, but
//! not its value. If a value is part of a longer string, such as a command, the container gets it as a helper variable,
//! and the string refers to that variable.

use crate::{EnvVar, KeySelector};
use serde_json::Value;

/// On a project's Secrets: the random salt for the checksums in its pod templates. It keeps anyone from using a
/// checksum to test a guessed password.
pub const SALT: &str = "steersman.io/checksum-salt";

/// On a Compose project's workloads, with the value `true`: variable values are stored in Secrets, so any value in the
/// pod template comes from the Compose file itself.
pub const IN_SECRETS: &str = "steersman.io/variables-in-secrets";

/// The prefix of helper variables. For example, `${TOKEN}` in a command becomes `$(STEER_VAR_TOKEN)`.
pub const HELPER_PREFIX: &str = "STEER_VAR_";
/// The number of hexadecimal digits at the end of a key.
pub const KEY_DIGITS: usize = 8;

const SECRET_INFIX: &str = ".variables.";

/// Returns the name of the Secret that holds one revision of a service's variables.
pub fn secret_name(service: &str, checksum: &str) -> String {
    format!("{service}{SECRET_INFIX}{checksum}")
}

/// Returns whether a name has the form of [`secret_name`].
pub fn is_secret_name(name: &str) -> bool {
    name.split_once(SECRET_INFIX).is_some_and(|(_, checksum)| checksum.len() >= KEY_DIGITS && is_hexadecimal(checksum))
}

/// Returns the name of the variable that is stored under a key.
pub fn variable_of_key(key: &str) -> Option<&str> {
    let (name, checksum) = key.split_once('.')?;
    (checksum.len() == KEY_DIGITS && is_hexadecimal(checksum)).then_some(name)
}

/// Returns whether a change to a field involves a value from a variables Secret, and so must not be shown. This
/// includes a string that gained or lost its helper references, because the version without references contains the
/// value itself.
pub fn involves_stored_value(from: &Value, to: &Value) -> bool {
    let [had_helper, has_helper] = [from, to].map(|value| value.to_string().contains(HELPER_PREFIX));
    let has_key = [from, to].into_iter().filter_map(Value::as_str).any(|text| variable_of_key(text).is_some());
    had_helper != has_helper || has_key
}

fn is_hexadecimal(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns where a container variable's value is stored, if that is in a service's variables Secret.
pub fn stored_at(variable: &EnvVar) -> Option<&KeySelector> {
    variable.value_from.as_ref()?.secret_key_ref.as_ref().filter(|selector| is_secret_name(&selector.name))
}

/// Expands the helper variables in a string, and leaves all other dollar signs alone. Use this for probes, hooks and
/// annotations, which have no escape syntax.
pub fn fill_helpers<'v>(text: &str, value_of: impl Fn(&str) -> Option<&'v str>) -> String {
    let mut filled = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("$(") {
        filled.push_str(before);
        let reference = if after.starts_with(HELPER_PREFIX) { after.split_once(')') } else { None };
        let (value, tail) = reference.and_then(|(name, tail)| Some((value_of(name)?, tail))).unwrap_or(("$(", after));
        filled.push_str(value);
        rest = tail;
    }
    filled + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_defined_helpers_are_filled_in() {
        let value_of = |name: &str| ["STEER_VAR_A", "HOME"].contains(&name).then_some("$(STEER_VAR_A)!");
        let filled = fill_helpers("$$ $(HOME) $(STEER_VAR_B) $$(STEER_VAR_A) $(", value_of);
        assert_eq!(filled, "$$ $(HOME) $(STEER_VAR_B) $$(STEER_VAR_A)! $(");
    }
}
