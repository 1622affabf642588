//! Runs the commands of the guide.

use super::WorkDir;
use steersman_tests::steer::binary;

const GUIDE: &str = include_str!("../../../../../docs/guides/kclone.md");

/// Returns the lines of all console sessions.
fn sessions() -> Vec<&'static str> {
    let mut inside = false;
    let mut lines = Vec::new();
    for line in GUIDE.lines() {
        match line {
            "```console" => inside = true,
            "```" => inside = false,
            _ if inside => lines.push(line),
            _ => {}
        }
    }
    lines
}

#[test]
fn the_commands_of_the_guide_work_as_shown() {
    let dir = WorkDir::new();
    std::fs::remove_file(dir.path("kclone")).expect("the guide makes it");
    let lines = sessions();
    let starts: Vec<usize> = (0..lines.len()).filter(|at| lines[*at].starts_with("$ ")).collect();
    assert!(starts.len() > 20, "only {} commands were found", starts.len());
    let path = std::env::var("PATH").unwrap_or_default();
    let path = format!("{}:{path}", binary().parent().expect("a folder").display());
    for (start, end) in starts.iter().zip(starts.iter().skip(1).copied().chain([lines.len()])) {
        let line = &lines[*start][2..];
        let output = dir.command("sh".as_ref()).env("PATH", &path).args(["-c", line]).output().expect("a shell");
        let expected: String = lines[start + 1..end].iter().map(|line| format!("{line}\n")).collect();
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(printed, expected, "$ {line}\n{}", String::from_utf8_lossy(&output.stderr));
    }
}
