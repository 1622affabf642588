//! `steer simulate` with user input. It needs no cluster.

use crate::{steer, steer_fails};
use std::path::Path;

/// Returns the directory of the simulation examples.
fn examples() -> String {
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples/simulate").to_owned()
}

fn nowhere() -> &'static Path {
    Path::new("/nowhere")
}

#[test]
fn a_simulation_outputs_tables_json_and_svg() {
    let inputs = examples();
    let dir = tempfile::tempdir().expect("a temporary folder");
    let picture = dir.path().join("timeline.svg");
    let file = |name: &str| format!("{inputs}/{name}");
    let web = file("web.yaml");
    let nodes = file("nodes.yaml");
    let jobs = file("jobs.csv");
    let common =
        ["simulate", "-f", &web, "--nodes", &nodes, "--trace", &jobs, "--fail", "large-1@30m+1h", "--seed", "7"];
    let svg = picture.display().to_string();
    let table = steer(nowhere(), &[&common[..], &["--svg", &svg]].concat());
    for expected in ["Simulated   95m", "large-1   30m", "6 Insufficient cpu", "seed 7"] {
        assert!(table.stdout.contains(expected), "{expected}: {table}");
    }
    let picture = std::fs::read_to_string(&picture).expect("a picture");
    assert!(picture.starts_with("<svg") && picture.ends_with("</svg>\n"), "{picture}");
    let again = steer(nowhere(), &[&common[..], &["-o", "json"]].concat());
    let json: serde_json::Value = serde_json::from_str(&again.stdout).expect("JSON");
    let checksum = json["placementChecksum"].as_str().expect("a checksum");
    assert!(table.stdout.contains(checksum), "the same seed, the same placement: {checksum}\n{}", table.stdout);
    assert_eq!((&json["pods"]["waiting"], &json["failures"][0]["node"]), (&1.into(), &"large-1".into()));
}

#[test]
fn invalid_input_is_refused_with_its_position() {
    let inputs = examples();
    let dir = tempfile::tempdir().expect("a temporary folder");
    let file = |name: &str| format!("{inputs}/{name}");
    let web = file("web.yaml");
    let nodes = file("nodes.yaml");
    let jobs = file("jobs.csv");
    let write = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    };
    let torn = write("torn.yaml", "nodes:\n- {name: a, cpu: 4");
    let empty = write("empty.yaml", "nodes: []\n");
    let manifest = write("pod.yaml", "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec: {containers: 7}\n");
    let late = write("late.csv", "name,creation_time\na,0\nb,soon\n");
    for (args, words) in [
        (&["--nodes", &nodes][..], &["--filename"][..]),
        (&["-f", &web], &["--nodes"]),
        (&["-f", &web, "--nodes", "/nowhere/nodes.yaml"], &["/nowhere/nodes.yaml"]),
        (&["-f", &web, "--nodes", &torn], &["torn.yaml", "line 2"]),
        (&["-f", &web, "--nodes", &empty], &["empty.yaml", "no nodes found"]),
        (&["-f", &web, "--nodes", &web], &["must be a Node or a `nodes:` list"]),
        (&["-f", &manifest, "--nodes", &nodes], &["pod.yaml", "spec.containers"]),
        (&["--trace", &late, "--nodes", &nodes], &["late.csv", "line 3", "creation_time is \"soon\""]),
        (
            &["--trace", &jobs, "--nodes", &nodes, "--fail", "large-9@1m"],
            &["node not found; the nodes are gpu, large-1"],
        ),
        (&["--trace", &jobs, "--nodes", &nodes, "--fail", "large-1"], &["NODE@TIME"]),
        (&["--trace", &jobs, "--nodes", &nodes, "--for", "0"], &["the simulated time must be above 0"]),
        (&["--trace", &jobs, "--nodes", &nodes, "--svg", "/nowhere/t.svg"], &["cannot write /nowhere/t.svg"]),
    ] {
        steer_fails(nowhere(), &[&["simulate"], args].concat(), words);
    }
}

#[test]
fn the_tables_of_spreadsheets_are_read_and_doubtful_numbers_named() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let nodes = dir.path().join("nodes.CSV").display().to_string();
    let jobs = dir.path().join("jobs.csv").display().to_string();
    let utf16 = "\u{feff}name\tduration\tcpu_milli\r\na\t60\t1000\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    std::fs::write(&jobs, utf16.collect::<Vec<u8>>()).expect("written");
    let simulate = |table: &str| {
        std::fs::write(&nodes, table).expect("written");
        steer(nowhere(), &["simulate", "--nodes", &nodes, "--trace", &jobs, "--exit-code"])
    };
    let plain = simulate("name,cpu_milli,memory_mib\nbig,16000,65536\n,,\n \n");
    assert_eq!((plain.status, plain.stderr.contains("warning")), (Some(0), false), "{plain}");
    let grouped = simulate("name;cpu_milli;memory_mib\nbig;16.000;65.536\n");
    assert!(grouped.stderr.contains("cpu_milli has 16.000") && grouped.stderr.contains("write 65536"), "{grouped}");
}
