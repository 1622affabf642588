//! Errors as the command line prints them.

use crate::host;
pub use steersman_projects::errors::{AlreadyPrinted, format_causes, format_error, is_broken_pipe};

/// Prints all errors if there are several. Returns a single one for `main` to print.
///
/// # Errors
/// When there is any failure.
pub fn combine_errors(failures: Vec<anyhow::Error>) -> anyhow::Result<()> {
    host::local().combine_errors(failures)
}

/// Prints an error, unless it is [`AlreadyPrinted`].
pub fn print_once(error: &anyhow::Error) {
    host::local().print_error(error);
}
