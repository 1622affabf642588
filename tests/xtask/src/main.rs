//! Steersman's tasks, which `tasks.rs` lists.
//!
//! The rules for the tree are in `tests/tests/architecture.rs` and in the lint files.

// The output of a task runner goes to standard output.
#![allow(clippy::print_stdout)]

mod addons;
mod applications;
mod arch;
mod backups;
mod bench;
mod beside_docker;
mod binaries;
mod build;
mod cache;
mod clients;
mod compare;
mod compose_applications;
mod compose_config;
mod conda;
mod conformance;
mod controller_runtime;
mod copies;
mod crates;
mod develop;
mod dist;
mod failures;
mod features;
mod files;
mod fuzz;
mod gateway;
mod go;
mod guides;
mod kubectl;
mod kubernetes;
mod kubernetes_module;
mod layers;
mod life;
mod lints;
mod machine;
mod moves;
mod npm;
mod outside;
mod packages;
mod pictures;
mod postgres;
mod prerequisites;
mod python;
mod qualify;
mod reference;
mod released;
mod released_programs;
#[path = "../../../domain/src/kubernetes_version/releases.rs"]
mod releases;
mod run;
mod s3;
mod schema;
mod simulate;
mod site;
mod soak;
mod stopwatch;
mod suites;
mod tally;
mod targets;
mod tasks;
mod test;
mod test_options;
mod test_tools;
mod tools;
mod verify;
mod vm;

use std::process::ExitCode;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    match tasks::run(&words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
