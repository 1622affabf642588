//! Reads the user's answers from standard input.

use crate::out;
use std::io;

/// Asks a yes-or-no question whose default is no. Returns `None` if standard input ends without an answer.
pub(crate) fn confirm(question: &str) -> io::Result<Option<bool>> {
    out::eprintln(format!("{question} [y/N]"));
    Ok(read_answer()?.map(|answer| matches!(answer.to_ascii_lowercase().as_str(), "y" | "yes")))
}

/// Reads one line and trims it. Returns `None` at the end of the input.
pub(crate) fn read_answer() -> io::Result<Option<String>> {
    Ok(io::stdin().lines().next().transpose()?.map(|line| line.trim().to_owned()))
}
