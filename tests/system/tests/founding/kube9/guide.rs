//! Runs the commands of the guide in order.

use super::{address, get, start};
use std::process::Command;

/// Returns the arguments of each command in the guide, with its expected output.
fn guide() -> Vec<(String, Vec<String>)> {
    let text = std::fs::read_to_string(steersman_tests::tree::root().join("docs/guides/kube9.md")).expect("the guide");
    let blocks = text.split("```sh\n").skip(1).filter_map(|block| block.split("```").next());
    let mut steps: Vec<(String, Vec<String>)> = Vec::new();
    for line in blocks.filter(|block| !block.starts_with("steer kube9")).flat_map(str::lines) {
        match (line.strip_prefix("# "), steps.last_mut()) {
            (Some(printed), Some((_, all))) => all.push(printed.to_owned()),
            // Only the first line of a command is not indented and starts with the program name.
            (None, Some((command, _))) if !line.starts_with("curl ") && !line.starts_with("until ") => {
                command.push_str(&format!("\n{line}"));
            }
            _ => steps.push((line.to_owned(), Vec::new())),
        }
    }
    steps
}

#[test]
fn the_commands_of_the_guide_print_what_it_says() {
    // The guide reads the state `failed`, which lasts this long.
    let up = start(&["--recovery-interval", "6s"]);
    let port: u16 = address(&up).rsplit_once(':').expect("a port").1.parse().expect("a number");
    let steps = guide();
    assert!(steps.len() > 20, "{steps:?}");
    for (command, printed) in steps {
        // The service reports the port of a node, which may differ from the guide.
        let command = command.replace("localhost:5000", &format!("localhost:{port}"));
        let command = match command.contains("localhost:5002") {
            true => {
                let node_port = get(&up, "/nodes/2").pointer("/container/port").cloned().expect("a port");
                command.replace("localhost:5002", &format!("localhost:{node_port}"))
            }
            false => command,
        };
        let output = Command::new("timeout").args(["60", "bash", "-c", &command]).output().expect("bash runs");
        let stdout = String::from_utf8_lossy(&output.stdout);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{command}\n{stdout}\n{stderr}");
        for printed in printed {
            assert!(stdout.contains(&printed), "{command}\nprints\n{stdout}\nwithout\n{printed}");
        }
    }
}
