//! The flags of `exec` for a pod that an earlier release started. Its node cannot apply them, so programs in the image do.

use crate::local::shell_quote;
use anyhow::bail;
use steersman_domain::container_action::Command;

/// Runs the shell command in `$1` as the user in `$0`, which may be a number.
const AS_USER: &str = r#"case $0 in "$(id -u)" | "$(id -un 2>/dev/null)") exec sh -c "$1" ;; esac
[ "$(id -u)" = 0 ] || { echo "--user needs a container that runs as root: use steer compose run --user" >&2; exit 126; }
user=
while IFS=: read -r name _ id _; do case $0 in "$name" | "$id") user=$name ;; esac; done </etc/passwd
[ "$user" ] || { echo "the image has no user $0: use steer compose run --user" >&2; exit 126; }
exec su -m -s /bin/sh -c "$1" "$user""#;

/// Starts its arguments, and does not wait for them.
const IN_BACKGROUND: &str = r#"command -v "$1" >/dev/null || { echo "$1: not found" >&2; exit 1; }
"$@" </dev/null >/dev/null 2>&1 &"#;

fn prefixed(prefix: &[&str], words: Vec<String>) -> Vec<String> {
    prefix.iter().map(|word| (*word).to_owned()).chain(words).collect()
}

/// Returns a command line that has the same effect as a command with its settings.
pub(super) fn wrap(command: &Command) -> anyhow::Result<Vec<String>> {
    let mut words = command.words.clone();
    if command.is_detached {
        words = prefixed(&["sh", "-c", IN_BACKGROUND, "sh"], words);
    }
    if !command.variables.is_empty() {
        words = prefixed(&["env", "--"], [command.variables.clone(), words].concat());
    }
    if let Some(directory) = &command.working_dir {
        words = prefixed(&["sh", "-c", r#"cd "$0" && exec "$@""#, directory], words);
    }
    if let Some(written) = &command.user {
        let user = match written.split_once(':') {
            None => written,
            Some((user, group)) if user == group => user,
            Some(_) => {
                bail!("this container was started by an earlier release of steer: recreate it to select a group")
            }
        };
        let quoted: Vec<String> = words.iter().map(|word| shell_quote(word)).collect();
        words = prefixed(&["sh", "-c", AS_USER, user], vec![format!("exec {}", quoted.join(" "))]);
    }
    Ok(words)
}
