//! The shim: one small process per pod, which outlives the agent.
//!
//! It has a single thread, so that it can fork and set up children with ordinary code. One `poll`
//! waits for everything: its socket, its children, their output, and their binds.

mod actions;
mod binds;
mod commands;
mod connection;
mod containers;
mod entries;
mod isolation;
mod launch;
mod lease;
mod limits;
mod log_writer;
mod mounts;
mod network;
mod pause;
mod probe;
mod processes;
mod reports;
mod restrictions;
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
/// Call it first in `main`, before the program starts a thread or opens a file: it closes the
/// descriptors that the program has inherited. With `run`, returns in the started process once the
/// shim runs detached from it.
#[expect(unsafe_code, reason = "only the start of the process knows that no descriptor is in use")]
pub fn shim_main(args: Vec<OsString>) -> ExitCode {
    // These processes live long, and must not keep the files of the host program open.
    if args.first().is_some_and(|role| role == "run" || role == "router" || role == "template") {
        // SAFETY: this runs first in `main`, so the program has one thread and no value owns a
        // descriptor yet. Even a value that was created before `init` is never used or dropped,
        // since `init` ends the process without returning.
        unsafe { exec::close_from_3() };
    }
    let mut args = args.into_iter();
    let result = match (args.next().as_ref().and_then(|a| a.to_str()), args.next()) {
        (Some("run"), Some(dir)) => start::detach(Path::new(&dir), start::run),
        (Some("router"), Some(dir)) => start::detach(Path::new(&dir), router::run),
        (Some("template"), Some(pods)) => template::run(Path::new(&pods)),
        (Some("task"), Some(task)) => tasks::run(&task),
        (Some("probe"), None) => probe::run(),
        _ => {
            Err(io::Error::new(io::ErrorKind::InvalidInput, "the shim is started by steer and cannot be run directly"))
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _no_reader = writeln!(io::stderr(), "{error}");
            ExitCode::FAILURE
        }
    }
}
