//! The shim: one small process per pod, which outlives the agent.
//!
//! It has a single thread, so that it can fork and set up children with ordinary code. One `poll`
//! waits for everything: its socket, its children, their output, and their binds.

mod binds;
mod commands;
mod connection;
mod containers;
mod entries;
mod isolation;
mod launch;
mod lease;
mod log_writer;
mod mounts;
mod network;
mod probe;
mod reports;
mod resize;
mod router;
mod running;
mod server;
mod session;
mod start;
mod state;
mod stdio;
mod streams;
mod tasks;
mod template;
mod termination;
mod tree;

use crate::process::sys::exec;
use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

/// First argument that turns a host program into a shim.
const ARGUMENT: &str = "__shim";

/// Runs the shim if the program was started as one (first argument `__shim`), and does not return
/// then. Call it first in `main`, before any thread is started.
pub fn init() {
    let mut args = std::env::args_os().skip(1);
    if args.next().is_some_and(|first| first == ARGUMENT) {
        let code = shim_main(args.collect());
        exec::exit_now(i32::from(code != ExitCode::SUCCESS));
    }
}

/// Runs the shim. `args` are the arguments that the runtime adds to [`super::ProcessConfig::shim`]:
/// `run DIRECTORY`, `router DIRECTORY`, `template DIRECTORY`, `task JSON` or `probe`.
///
/// The program must have a single thread. With `run`, returns in the started process once the
/// shim runs detached from it.
pub fn shim_main(args: Vec<OsString>) -> ExitCode {
    let mut args = args.into_iter();
    let result = match (args.next().as_ref().and_then(|a| a.to_str()), args.next()) {
        (Some("run"), Some(dir)) => start::detach(Path::new(&dir), start::run),
        (Some("router"), Some(dir)) => start::detach(Path::new(&dir), router::run),
        (Some("template"), Some(pods)) => template::run(Path::new(&pods)),
        (Some("task"), Some(task)) => tasks::run(&task),
        (Some("probe"), None) => probe::run(),
        _ => Err(io::Error::new(io::ErrorKind::InvalidInput, "steer starts the shim itself")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _no_reader = writeln!(io::stderr(), "{error}");
            ExitCode::FAILURE
        }
    }
}
