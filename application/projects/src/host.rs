//! The ports that every operation needs, with shorthands for using them.

use crate::errors::{AlreadyPrinted, Error, Result, format_error, is_already_printed};
use crate::ports::{FileKind, Output, Workspace};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use steersman_domain::Time;
use steersman_domain::ports::Clock;

/// The clock, files and output of the program that calls this crate. Clones share the ports.
#[derive(Clone)]
pub struct Host {
    pub clock: Arc<dyn Clock>,
    pub workspace: Arc<dyn Workspace>,
    pub output: Arc<dyn Output>,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").finish_non_exhaustive()
    }
}

impl Host {
    pub(crate) fn line(&self, text: impl AsRef<str>) -> Result<()> {
        Ok(self.output.line(text.as_ref())?)
    }

    /// Prints a line and ignores a closed output, which must not stop an apply halfway or hide a release's result.
    pub(crate) fn show(&self, text: &str) {
        let _closed = self.output.line(text);
    }

    pub(crate) fn note(&self, text: impl AsRef<str>) {
        self.output.note(text.as_ref());
    }

    /// Prints an error, unless it is [`AlreadyPrinted`].
    pub fn print_error(&self, error: &(dyn std::error::Error + 'static)) {
        if !is_already_printed(error) {
            self.note(format_error(error));
        }
    }

    /// Turns a list of failures into one result.
    ///
    /// # Errors
    /// A single failure is returned as it is. Several are printed, and replaced by [`AlreadyPrinted`].
    pub fn combine_errors(&self, mut failures: Vec<Error>) -> Result<()> {
        if failures.len() > 1 {
            failures.iter().for_each(|error| self.print_error(error));
            return Err(AlreadyPrinted(failures.len()).into());
        }
        failures.pop().map_or(Ok(()), Err)
    }

    pub(crate) fn now(&self) -> Time {
        self.clock.now()
    }

    pub(crate) fn monotonic(&self) -> Duration {
        self.clock.monotonic()
    }

    /// Returns the time since an earlier reading of [`Self::monotonic`].
    pub(crate) fn elapsed(&self, since: Duration) -> Duration {
        self.monotonic().saturating_sub(since)
    }

    pub(crate) async fn sleep(&self, duration: Duration) {
        self.clock.sleep(duration).await;
    }

    /// Returns the result of `work`, or `None` if it takes longer than `limit`.
    pub async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = work => Some(result),
            () = self.clock.sleep(limit) => None,
        }
    }

    pub(crate) fn is_dir(&self, path: &Path) -> bool {
        self.workspace.file_kind(path).is_ok_and(|kind| kind == FileKind::Directory)
    }

    pub(crate) fn is_file(&self, path: &Path) -> bool {
        self.workspace.file_kind(path).is_ok_and(|kind| kind == FileKind::File)
    }

    /// Returns a path for messages: relative to the working directory if it lies within it.
    pub(crate) fn relative(&self, path: &Path) -> String {
        let current = self.workspace.current_dir().unwrap_or_default();
        path.strip_prefix(current).unwrap_or(path).display().to_string()
    }

    /// Makes a path absolute without resolving links.
    pub(crate) fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        let full = if path.is_absolute() { path.to_owned() } else { self.workspace.current_dir()?.join(path) };
        // For an absolute path, this only removes `.` components and does no I/O.
        std::path::absolute(full)
    }
}
