//! The port for everything that the user gets to read.

use std::io;

/// Receives results, progress, notes and warnings. The text can come from other users' objects and logs, so an
/// implementation that writes to a terminal must escape control characters.
pub trait Output: Send + Sync {
    /// Prints a result or a progress update, followed by a newline. The CLI uses standard output.
    ///
    /// # Errors
    /// When the reader has gone away.
    fn line(&self, text: &str) -> io::Result<()>;

    /// Prints a note, a warning or an error, followed by a newline. The CLI uses standard error.
    fn note(&self, text: &str);

    /// Asks a question and returns the answer, without surrounding whitespace. Returns `None` if nobody can answer, as in
    /// a pipeline.
    fn ask(&self, _question: &str) -> Option<String> {
        None
    }

    /// Returns a display that updates in place. Without one, each change is printed as a [`line`](Self::line).
    fn live_display(&self) -> Option<Box<dyn LiveDisplay>> {
        None
    }
}

/// A table of workloads that is redrawn as they change.
pub trait LiveDisplay: Send {
    /// Replaces the table. The lines in `above` are printed first and stay on the screen.
    ///
    /// # Errors
    /// When the reader has gone away.
    fn draw(&mut self, above: &str, rows: &mut dyn ExactSizeIterator<Item = StatusRow>) -> io::Result<()>;

    /// Removes the table, so that a note can be printed in its place.
    ///
    /// # Errors
    /// When the reader has gone away.
    fn erase(&mut self) -> io::Result<()>;
}

/// One workload in a [`LiveDisplay`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusRow {
    /// For example, `shop/deployment/web`.
    pub name: String,
    /// For example, `1/2 ready`.
    pub status: String,
    pub health: RowHealth,
}

/// The state that decides a row's colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowHealth {
    Ready,
    Progressing,
    Failing,
}
