use super::super::subcommand;
use super::*;
use crate::cli::Cli;
use clap::CommandFactory as _;

fn parse(line: &str) -> (Command, ArgMatches) {
    let words: Vec<&str> = line.split(' ').collect();
    let command = subcommand(&Cli::command(), words[0]).clone().mut_args(|arg| arg.required(false));
    let matches = command.clone().try_get_matches_from(words).expect("valid");
    (command, matches)
}

fn record(line: &str, file: Option<&File>) -> Start {
    let (command, matches) = parse(line);
    Start::new(&command, &matches, file)
}

fn after(last: &Start, line: &str, file: Option<&File>) -> Remembered {
    let (command, matches) = parse(line);
    NewStart { command: &command, matches: &matches, file }.after(last)
}

/// Returns the kept and the dropped flags.
fn remembered(last: &str, next: &str) -> [String; 2] {
    let Remembered { kept, dropped, .. } = after(&record(last, None), next, None);
    [kept, dropped].map(|flags| words(&flags).join(" "))
}

fn write(path: &Path, text: &str) -> File {
    std::fs::write(path, text).expect("written");
    File::read(path).expect("valid")
}

#[test]
fn every_setting_is_kept_unless_it_gives_up_a_protection() {
    for name in super::super::COMMANDS {
        let (command, _) = parse(name);
        let mut last = record(name, None);
        last.flags = settings(&command).map(|(key, _)| (key.to_owned(), vec!["/value".to_owned()])).collect();
        let Remembered { kept, dropped, .. } = after(&last, name, None);
        assert_eq!(kept.len() + dropped.len(), last.flags.len());
        assert!(dropped.keys().all(|key| NOT_KEPT.contains(&(key.as_str(), None))), "{dropped:?}");
    }
    let (up, _) = parse("up");
    assert!(NOT_KEPT.iter().all(|(name, _)| settings(&up).any(|(key, _)| key == *name)));
    assert_eq!(remembered("up --store memory --nodes 2", "up"), ["--nodes=2", "--store=memory"]);
    assert_eq!(remembered("up --store sqlite:/a --leave-pods", "up"), ["--store=sqlite:/a", "--leave-pods"]);
    assert_eq!(remembered("agent --server https://h:1 --token a.b.c", "agent"), ["--server=https://h:1", ""]);
}

#[test]
fn a_setting_ends_when_it_is_replaced_or_forgotten() {
    let last = "up --audit-log-path /a --rebalance --nodes 2";
    assert_eq!(remembered(last, "up --nodes 1")[0], "--audit-log-path=/a --rebalance");
    assert_eq!(remembered(last, "up --forget rebalance,nodes")[0], "--audit-log-path=/a");
    assert_eq!(remembered(last, "up --forget --detach")[0], "");
    assert!(after(&record(last, None), "up --forget=nodes", None).has_forgotten);
    assert!(!after(&record(last, None), "up --forget=store", None).has_forgotten);

    let (command, matches) = parse("up --forget=node");
    let error = NewStart { command: &command, matches: &matches, file: None }.remembered().expect_err("a typo");
    assert!(error.to_string().contains("unknown setting node"), "{error}");
}

#[test]
fn the_settings_of_nodes_outlast_a_start_without_nodes() {
    let mut last = record("up --nodes 2 --rebalance", None);
    for _ in 0..2 {
        let unused = after(&last, "server", None).unused;
        last = record("server --rebalance", None);
        last.unused = unused;
    }
    assert_eq!(last.flags().expect("whole"), ["--rebalance"]);
    assert_eq!(words(&after(&last, "up", None).kept), ["--nodes=2", "--rebalance"]);
    assert_eq!(words(&after(&last, "up --forget=nodes", None).kept), ["--rebalance"]);
    assert!(after(&last, "server --forget", None).unused.is_empty());
}

#[test]
fn a_new_listen_address_replaces_the_advertised_one() {
    let last = "up --listen 0.0.0.0:1 --advertise-address 192.0.2.1";
    assert_eq!(remembered(last, "up"), ["--advertise-address=192.0.2.1 --listen=0.0.0.0:1", ""]);
    assert_eq!(remembered(last, "up --listen 0.0.0.0:2"), ["--advertise-address=192.0.2.1", ""]);
    assert_eq!(remembered(last, "server --listen 127.0.0.1:1"), ["", "--advertise-address=192.0.2.1"]);
}

#[test]
fn a_start_is_refused_without_a_setting_that_has_a_password() {
    let last = record("up --store postgres://me:secret@db/a", None);
    let refusals = after(&last, "up", None).refusals;
    assert!(matches!(&refusals[..], [one] if one.contains("STEERSMAN_STORE") && one.contains("--forget=store")));
    for line in ["up --store sqlite:a", "up --forget=store", "up --forget"] {
        assert!(after(&last, line, None).refusals.is_empty(), "{line}");
    }
}

#[test]
fn relative_paths_lead_to_the_same_files_from_another_directory() {
    // Records of 0.1.5 have the paths as they were written.
    let flags = r#"{"store": ["sqlite:a.db"], "audit-log-path": ["-"], "backup-repository": ["copies"],
        "encryption-keys": ["keys"], "node-name": ["a"]}"#;
    let last = format!(r#"{{"command": "up", "directory": "/srv", "flags": {flags}, "withheld": []}}"#);
    let kept = after(&serde_json::from_str(&last).expect("valid"), "up", None).kept;
    assert_eq!(
        words(&kept).join(" "),
        "--audit-log-path=- --backup-repository=/srv/copies --encryption-keys=/srv/keys --node-name=a \
         --store=sqlite:/srv/a.db"
    );
    assert_eq!(remembered("up --backup-repository s3:host/bucket", "up")[0], "--backup-repository=s3:host/bucket");

    let dir = tempfile::tempdir().expect("a folder");
    let file = write(&dir.path().join("a.toml"), "store = 'sqlite:a.db'\nnodes = 2");
    let mut last = record("up", Some(&file));
    assert!(after(&last, "up", Some(&file)).kept.is_empty());
    last.directory = "/srv".into();
    assert_eq!(words(&after(&last, "up", Some(&file)).kept), ["--store=sqlite:/srv/a.db"]);
}

#[test]
fn only_an_edit_of_the_settings_file_overrides_a_remembered_flag() {
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join("a.toml");
    let file = write(&path, "max-pods = 5");
    let last = record("up --max-pods 7", Some(&file));
    assert_eq!(words(&after(&last, "up", Some(&file)).kept), ["--max-pods=7"]);
    assert!(after(&last, "up", Some(&write(&path, "max-pods = 6"))).kept.is_empty());
}

#[test]
fn a_start_is_refused_without_the_settings_file_but_not_after_an_edit() {
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join("a.toml");
    let file = write(&path, "audit-log-path = '/a'\nstore = 'postgres://me:secret@db/a'\nwait = true");
    let last = record("up", Some(&file));
    assert!(!serde_json::to_string(&last).expect("JSON").contains("secret"));
    let other = write(&dir.path().join("b.toml"), "store = 'sqlite:/a'");
    for (file, lost) in [(None, "read store, audit-log-path from"), (Some(&other), "read audit-log-path from")] {
        let refusals = after(&last, "up", file).refusals;
        assert!(matches!(&refusals[..], [one] if one.contains(lost)), "{refusals:?}");
        assert!(after(&last, "up --forget=config", file).refusals.is_empty());
    }
    let edited = after(&last, "up", Some(&write(&path, "store = 'postgres://me:new@db/a'")));
    assert!(edited.refusals.is_empty() && edited.removed.is_some_and(|note| note.ends_with("sets audit-log-path")));
}

#[test]
fn a_damaged_record_stops_the_start_until_it_is_forgotten() {
    let dir = tempfile::tempdir().expect("a folder");
    std::fs::write(dir.path().join("last-start.json"), "{").expect("written");
    for (flag, is_accepted) in [("--detach", false), ("--forget=nodes", false), ("--forget", true)] {
        let (command, matches) = parse(&format!("up --data-dir {} {flag}", dir.path().display()));
        let start = NewStart { command: &command, matches: &matches, file: None };
        assert_eq!(start.remembered().is_ok(), is_accepted, "{flag}");
    }
}

#[test]
fn a_cluster_without_a_record_remembers_not_to_apply_the_compose_file() {
    let dir = tempfile::tempdir().expect("a folder");
    let line = |flags: &str| format!("up --data-dir {} {flags}", dir.path().display());
    let kept = |flags: &str| {
        let (command, matches) = parse(&line(flags));
        words(&NewStart { command: &command, matches: &matches, file: None }.remembered().expect("valid").kept)
    };
    assert!(kept("--detach").is_empty());

    std::fs::write(dir.path().join("kubeconfig"), "").expect("written");
    assert_eq!(kept("--detach"), ["--auto-apply=false"]);
    record(&line("--auto-apply=false"), None).save(dir.path());
    assert_eq!(kept("--no-compose"), ["--auto-apply=false"]);
    assert!(kept("--forget=auto-apply").is_empty() && kept("--auto-apply=true").is_empty());

    record(&line("--no-compose"), None).save(dir.path());
    assert!(kept("--detach").is_empty());
}

#[test]
fn a_restore_finds_the_store_of_the_last_start() {
    let dir = tempfile::tempdir().expect("a folder");
    let store_after = |line: &str| {
        record(line, None).save(dir.path());
        server_setting(dir.path(), "store")
    };
    assert_eq!(store_after("up --store sqlite:/a").expect("known").as_deref(), Some("sqlite:/a"));
    assert!(store_after("up --store postgres://me:secret@db/a").is_err());
    let file = write(&dir.path().join("a.toml"), "store = 'sqlite:/b'");
    let line = format!("up --config {}", file.path.display());
    assert_eq!(store_after(&line).expect("known").as_deref(), Some("sqlite:/b"));

    let file = write(&dir.path().join("a.toml"), "store = 'sqlite:c'");
    let mut last = record("up", Some(&file));
    last.directory = "/started/here".into();
    last.save(dir.path());
    assert_eq!(server_setting(dir.path(), "store").expect("known").as_deref(), Some("sqlite:/started/here/c"));
}

#[test]
fn a_command_reads_the_settings_file_of_the_last_start_from_any_directory() {
    let dir = tempfile::tempdir().expect("a folder");
    let file = write(&dir.path().join("a.toml"), "backup-dir = 'copies'\nbackup-retention = 9");
    let value = |key: &str| cluster_setting(Some(dir.path()), key).expect("known");
    assert_eq!(value("backup-dir"), None);
    let mut last = record("up --backup-retention 30", Some(&file));
    last.directory = "/srv".into();
    last.save(dir.path());
    assert_eq!(value("backup-dir").as_deref(), Some("/srv/copies"));
    assert_eq!(value("backup-retention").as_deref(), Some("30"));
}

#[test]
fn the_note_hides_webhook_urls() {
    let last = record("up --findings-webhook slack+https://hooks.example/hidden", None);
    let notes = after(&last, "up", None).notes(&parse("up").0).concat();
    assert!(notes.contains("--findings-webhook") && !notes.contains("hidden"), "{notes}");
}
