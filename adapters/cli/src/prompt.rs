//! Reads the user's answers from standard input.

use crate::out;
use rustix::termios::{self, LocalModes, OptionalActions};
use std::io::{self, IsTerminal as _, Write as _};

/// Asks a yes-or-no question whose default is no. Returns `None` if standard input ends without an answer.
pub(crate) fn confirm(question: &str) -> io::Result<Option<bool>> {
    out::eprintln(format!("{question} [y/N]"));
    Ok(read_answer()?.map(|answer| matches!(answer.to_ascii_lowercase().as_str(), "y" | "yes")))
}

/// Reads one line and trims it. Returns `None` at the end of the input.
pub(crate) fn read_answer() -> io::Result<Option<String>> {
    Ok(io::stdin().lines().next().transpose()?.map(|line| line.trim().to_owned()))
}

/// Asks for a password without showing it. Returns `None` unless standard input is a terminal.
pub(crate) fn read_password(question: &str) -> io::Result<Option<String>> {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        return Ok(None);
    }
    let saved = termios::tcgetattr(&stdin)?;
    let mut hidden = saved.clone();
    hidden.local_modes = (hidden.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    termios::tcsetattr(&stdin, OptionalActions::Now, &hidden)?;
    let answer = io::stderr().write_all(question.as_bytes()).and_then(|()| io::stdin().lines().next().transpose());
    termios::tcsetattr(&stdin, OptionalActions::Now, &saved)?;
    answer
}
