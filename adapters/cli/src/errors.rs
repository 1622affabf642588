//! Errors as the command line prints them.

use steersman_projects::api::StatusError;
pub use steersman_projects::errors::AlreadyPrinted;
use steersman_projects::{Error, errors};

/// Formats an error on one line. Server errors use kubectl's wording.
pub fn format_error(error: &anyhow::Error) -> String {
    errors::format_error(&**error)
}

/// Formats an error and its causes on one line.
pub fn format_causes(error: &anyhow::Error) -> String {
    errors::format_causes(&**error)
}

/// Returns whether the reader of the output has closed the pipe.
pub fn is_broken_pipe(error: &anyhow::Error) -> bool {
    errors::is_broken_pipe(&**error)
}

/// Prints all errors if there are several. Returns a single one for `main` to print.
///
/// # Errors
/// When there is any failure.
pub fn combine_errors(mut failures: Vec<anyhow::Error>) -> anyhow::Result<()> {
    if failures.len() > 1 {
        failures.iter().for_each(print_once);
        return Err(AlreadyPrinted(failures.len()).into());
    }
    failures.pop().map_or(Ok(()), Err)
}

/// Prints an error, unless it is [`AlreadyPrinted`].
pub fn print_once(error: &anyhow::Error) {
    if !errors::is_already_printed(&**error) {
        crate::out::eprintln(format_error(error));
    }
}

/// An error whose cause may be a response from the server.
pub trait ServerResponse {
    /// Returns that response.
    fn response(&self) -> Option<&StatusError>;
}

impl ServerResponse for Error {
    fn response(&self) -> Option<&StatusError> {
        self.status()
    }
}

impl ServerResponse for anyhow::Error {
    fn response(&self) -> Option<&StatusError> {
        errors::status_of(&**self)
    }
}

/// Returns whether the server responded with this HTTP status.
pub fn has_status(error: &impl ServerResponse, code: u16) -> bool {
    error.response().is_some_and(|status| status.code == code)
}

/// Converts a request's error for the transport port.
pub(crate) fn connection_error(error: anyhow::Error) -> Error {
    to_typed(error).unwrap_or_else(Error::connection)
}

/// Converts an error for the image and workspace ports.
pub fn tool_error(error: anyhow::Error) -> Error {
    to_typed(error).unwrap_or_else(Error::tool)
}

/// Recovers the [`Error`] or [`StatusError`] inside an error, with the same context, so that callers can match on it.
fn to_typed(error: anyhow::Error) -> Result<Error, anyhow::Error> {
    let outer = error.chain().take_while(|cause| !cause.is::<Error>() && !cause.is::<StatusError>());
    let contexts: Vec<String> = outer.map(ToString::to_string).collect();
    let typed = error.downcast::<Error>().or_else(|error| error.downcast::<StatusError>().map(Error::Status))?;
    Ok(contexts.into_iter().rev().fold(typed, Error::context))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    fn forbidden() -> StatusError {
        StatusError { code: 403, reason: "Forbidden".to_owned(), message: "no".to_owned() }
    }

    #[test]
    fn an_error_keeps_its_text_and_status_through_a_port() {
        let typed = Error::from(forbidden()).context("listing");
        for cause in [forbidden().into(), typed.into(), anyhow!("refused").context("connecting")] {
            let before = cause.context("sending").context("loading");
            let expected = (format!("{before:#}"), format_error(&before), has_status(&before, 403));
            let converted = connection_error(before);
            assert_eq!((format!("{converted:#}"), converted.has_status(403)), (expected.0.clone(), expected.2));
            let after = anyhow::Error::from(converted);
            assert_eq!((format!("{after:#}"), format_error(&after), has_status(&after, 403)), expected);
        }
    }

    #[test]
    fn a_commands_context_does_not_hide_the_cause() {
        let wrapped = |error: Error| anyhow::Error::from(error.context("inner")).context("outer");
        assert_eq!(format_error(&wrapped(forbidden().into())), "Error from server (Forbidden): no (outer: inner)");
        assert!(is_broken_pipe(&wrapped(std::io::Error::from(std::io::ErrorKind::BrokenPipe).into())));
        assert!(errors::is_already_printed(&*wrapped(AlreadyPrinted(2).into())));
    }
}
