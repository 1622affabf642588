//! `steer state diff`: shows the differences between two saved states.

use super::{download_state, read};
use clap::Args;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use steersman::domain::ports::SavedSecrets;
use steersman::domain::{Key, Kind};
use steersman::{KeyRing, SavedObject, StateFile};
use steersman_cli::client::ClientFlags;
use steersman_cli::out::{self, Colour};
use steersman_kubernetes::differences;

/// The arguments of `state diff`.
#[derive(Debug, Args)]
pub(crate) struct Diff {
    /// Saved state to compare from
    #[arg(value_name = "FILE")]
    from: PathBuf,
    /// Saved state to compare to. Default: the running cluster
    #[arg(value_name = "FILE")]
    to: Option<PathBuf>,
    /// Include events, leases and the cluster's internal objects
    #[arg(long)]
    all: bool,
    /// Key file for decrypting Secrets so that their contents can be compared. Default: show only that they differ
    #[arg(long, value_name = "FILE")]
    encryption_keys: Option<PathBuf>,
    #[command(flatten)]
    client: ClientFlags,
}

/// Runs `state diff`. Exits with 0 if there are no differences, with 1 if there are some, and with
/// 2 on errors.
pub(super) async fn run(diff: Diff) -> ExitCode {
    match compare(diff).await {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::from(1),
        Err(error) => {
            out::eprintln(steersman_cli::errors::format_error(&error));
            ExitCode::from(2)
        }
    }
}

async fn compare(diff: Diff) -> anyhow::Result<usize> {
    let from = read(&diff.from)?;
    let to = match &diff.to {
        Some(file) => read(file)?,
        None => StateFile::read(&download_state(&diff.client, SavedSecrets::Encrypted).await?)?,
    };
    let keys = diff.encryption_keys.map(KeyRing::open).transpose()?;
    let mut count = 0;
    for block in blocks(&from, &to, diff.all, keys.as_ref(), out::coloured())? {
        out::print_escaped(&block)?;
        count += 1;
    }
    out::eprintln(match count {
        0 => "nothing differs".to_owned(),
        1 => "1 object differs".to_owned(),
        _ => format!("{count} objects differ"),
    });
    Ok(count)
}

/// Returns whether objects of this kind change constantly without user intent.
fn is_noise(key: &Key) -> bool {
    matches!(key.kind, Kind::Event | Kind::Lease) || !key.is_served()
}

/// Formats each changed object as a block of lines: `+` added, `-` removed, `~` changed.
fn blocks(
    from: &StateFile,
    to: &StateFile,
    all: bool,
    keys: Option<&KeyRing>,
    colour: bool,
) -> anyhow::Result<Vec<String>> {
    let by_key = |state: &'_ StateFile| -> BTreeMap<Key, SavedObject> {
        let wanted = state.objects.iter().filter(|object| all || !is_noise(&object.key));
        wanted.map(|object| (object.key.clone(), object.clone())).collect()
    };
    let old = by_key(from);
    let new = by_key(to);
    let keys_of_both: std::collections::BTreeSet<&Key> = old.keys().chain(new.keys()).collect();
    let mut blocks = Vec::new();
    for key in keys_of_both {
        let (sign, shade, details) = match (old.get(key), new.get(key)) {
            (Some(old), Some(new)) => match changes(old, new, keys)? {
                details if details.is_empty() => continue,
                details => ("~", Colour::Yellow, details),
            },
            (None, _) => ("+", Colour::Green, Vec::new()),
            (_, None) => ("-", Colour::Red, Vec::new()),
        };
        let sign = if colour { shade.paint(sign) } else { sign.to_owned() };
        let namespace = key.namespace.as_str();
        let location = if namespace.is_empty() { String::new() } else { format!(" in {namespace}") };
        let lines: String = details.iter().map(|line| format!("    {line}\n")).collect();
        blocks.push(format!("{sign} {}/{}{location}\n{lines}", key.qualified_plural(), key.name));
    }
    Ok(blocks)
}

/// Returns the changes of an object, one per line.
fn changes(old: &SavedObject, new: &SavedObject, keys: Option<&KeyRing>) -> anyhow::Result<Vec<String>> {
    let value = |object: &SavedObject| -> anyhow::Result<Option<Value>> {
        match keys {
            None if object.is_encrypted() => Ok(None),
            None => Ok(Some(object.value()?)),
            Some(keys) => Ok(Some(serde_json::from_slice(&object.json(keys)?)?)),
        }
    };
    // A dynamic object is stored with its fields below `content`.
    let unwrap = |mut value: Value| {
        let content = value.as_object_mut().filter(|_| old.key.is_dynamic()).and_then(|all| all.remove("content"));
        if let (Some(all), Some(Value::Object(content))) = (value.as_object_mut(), content) {
            all.extend(content);
        }
        value
    };
    Ok(match (value(old)?.map(unwrap), value(new)?.map(unwrap)) {
        (Some(old), Some(new)) => differences(&old, &new).iter().map(ToString::to_string).collect(),
        // An equal revision means that the object was not written in between.
        _ if old.revision == new.revision => Vec::new(),
        _ => vec!["the encrypted object has been modified: set --encryption-keys to see the changes".to_owned()],
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a state from lines of the form `KIND NAME REVISION OBJECT`.
    fn state(lines: &[&str]) -> StateFile {
        let head = format!(
            r#"{{"steersman":"state","format":1,"revision":9,"time":"2006-01-02T15:04:05Z","objects":{}}}"#,
            lines.len()
        );
        let line = |line: &&str| {
            let [kind, name, revision, object] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            format!(r#"{{"kind":"{kind}","namespace":"ns","name":"{name}","revision":{revision},"object":{object}}}"#)
        };
        StateFile::of_lines(&[vec![head], lines.iter().map(line).collect()].concat().join("\n")).expect("well formed")
    }

    #[test]
    fn differences_are_shown_by_object_and_field() {
        let before = state(&[
            r#"ConfigMap gone 1 {}"#,
            r#"Deployment web 2 {"spec":{"replicas":2}}"#,
            r#"Event noise 3 {}"#,
            r#"Secret kept 4 "sealed:a""#,
            r#"Secret written 5 "sealed:b""#,
        ]);
        let after = state(&[
            r#"ConfigMap new 7 {}"#,
            r#"Deployment web 8 {"spec":{"replicas":3}}"#,
            r#"Secret kept 4 "sealed:c""#,
            r#"Secret written 9 "sealed:d""#,
        ]);
        let details = blocks(&before, &after, false, None, false).expect("valid").concat();
        let expected = "- configmaps/gone in ns\n+ configmaps/new in ns\n~ secrets/written in ns\n    the encrypted object \
            has been modified: set --encryption-keys to see the changes\n~ deployments.apps/web in ns\n    \
            spec.replicas: 2 -> 3\n";
        assert_eq!(details, expected);
        assert_eq!(blocks(&before, &after, true, None, false).expect("valid").len(), 5, "events too");
        assert!(blocks(&before, &before, true, None, false).expect("valid").is_empty());
    }
}
