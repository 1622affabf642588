//! How the record of a start is stored, and which settings a data directory without a record has.
//!
//! Releases up to 0.1.2 never applied the current directory's Compose file. A cluster that they created gets
//! `auto-apply = false`, so that it does not start running an unrelated project. From then on, that is a remembered
//! setting like any other.

use super::start::Start;
use serde::{Deserialize, Serialize};
use std::path::Path;
use steersman_cli::settings::file::AGENT;

const AUTO_APPLY: &str = "auto-apply";
const OFF: &str = "false";

/// The content of the record's file.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredStart {
    #[serde(flatten)]
    start: Start,
    /// False stands for `--auto-apply=false`. Release 0.1.5 understands this field, but would fail to restart with the flag.
    #[serde(default)]
    applies_folder: bool,
}

impl StoredStart {
    pub(super) fn encode(mut start: Start) -> Self {
        let applies_folder = start.values(AUTO_APPLY).is_none_or(|values| values != [OFF]);
        if !applies_folder {
            start.forget(AUTO_APPLY);
        }
        StoredStart { start, applies_folder }
    }

    pub(super) fn decode(self) -> Start {
        let mut start = self.start;
        if !self.applies_folder && start.command != AGENT {
            // Only `up` has the flag, so the record of `server` keeps it for a later start.
            let flags = if start.command == "up" { &mut start.flags } else { &mut start.unused };
            flags.insert(AUTO_APPLY.to_owned(), vec![OFF.to_owned()]);
        }
        start
    }
}

/// Returns the settings of a cluster whose data directory has no record, or `None` if there is no cluster yet.
pub(super) fn unrecorded_start(data_dir: &Path) -> Option<Start> {
    // Every server writes this file.
    if !data_dir.join("kubeconfig").exists() {
        return None;
    }
    let start = Start { command: "up".to_owned(), ..Start::default() };
    Some(StoredStart { start, applies_folder: false }.decode())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn record(command: &str, applies_folder: bool) -> Value {
        json!({
            "command": command,
            "directory": "/srv",
            "flags": {"node-name": ["a"]},
            "withheld": [],
            "file": null,
            "compose_devices": [],
            "applies_folder": applies_folder,
        })
    }

    fn decode(record: &Value) -> Start {
        serde_json::from_str::<StoredStart>(&record.to_string()).expect("a record").decode()
    }

    #[test]
    fn the_choice_is_read_as_a_setting_and_stored_as_0_1_5_expects() {
        for (command, applies_folder, flags) in [
            ("up", true, "--node-name=a"),
            ("up", false, "--auto-apply=false --node-name=a"),
            ("server", false, "--node-name=a"),
            ("agent", true, "--node-name=a"),
        ] {
            let stored = record(command, applies_folder);
            let start = decode(&stored);
            assert_eq!(start.flags().expect("whole").join(" "), flags);
            assert_eq!(json!(StoredStart::encode(start)), stored);
        }
    }

    #[test]
    fn a_record_without_the_field_turns_the_setting_off() {
        let start = decode(&json!({"command": "up", "directory": "/srv", "flags": {}, "withheld": []}));
        assert_eq!(start.flags().expect("whole"), ["--auto-apply=false"]);
    }
}
