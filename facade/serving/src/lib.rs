//! The process around a cluster, for every command of `steer` that serves: its log, its stop signals,
//! its messages to the service manager, and the listener of its dashboard.

// A closed standard error must not end the process: see `out::eprintln`.
#![warn(clippy::print_stderr)]

mod addresses;
pub mod dashboard;
mod host_shutdown;
pub mod log_file;
pub mod notify;
pub mod stop;

pub use addresses::{DashboardAddress, listen_address};

/// The command name under which pods run this program, whatever its file name.
pub const PROGRAM: &str = "steer";

/// Set for the process in the background, to the path of its log. Not a setting, so it has another prefix.
pub const BACKGROUND_ENV: &str = "STEER_IN_BACKGROUND";
