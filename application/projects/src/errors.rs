//! The error type of this crate, and how errors are shown to users.

mod data_at_risk;
mod format;
mod status;

pub use data_at_risk::DataAtRisk;
pub(crate) use data_at_risk::Explanation;
pub use format::{format_causes, format_error, is_already_printed, is_broken_pipe, status_of};
pub use status::StatusError;
use std::{fmt, io};
use steersman_application::client::ApiError;
use steersman_application::releases::TooLarge;
use steersman_compose::{EncodingError, LoadError};
use steersman_domain::InvalidImageName;
use steersman_domain::object::DecodeError;
use steersman_domain::ports::{ImageError, StoreError};
use steersman_domain::sent_images::UploadError;
use steersman_kubernetes::YamlError;

/// The result of this crate's functions and ports.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The reason why an operation failed.
///
/// Most errors arrive wrapped in [`Context`](Self::Context), so match on [`root`](Self::root). Formatting with `{:#}`
/// includes the wrapped error's message.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The server responded with a 4xx or 5xx status.
    #[error(transparent)]
    Status(#[from] StatusError),
    /// A request got no complete response. The server may still have applied it.
    #[error(transparent)]
    Connection(AdapterError),
    /// The server's response does not follow the protocol.
    #[error("{0}")]
    InvalidResponse(String),
    /// The files or the options have a mistake that the user must fix.
    #[error("{0}")]
    Invalid(String),
    /// A release, service, kind, file or other thing that the operation needs does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The server or this machine lacks a feature that the operation needs.
    #[error("{0}")]
    Unsupported(String),
    /// A safety check stopped the operation. The message says how to proceed.
    #[error("{0}")]
    Refused(String),
    /// Another client changed the same objects at the same time.
    #[error("{0}")]
    Conflict(String),
    /// The cluster accepted the change, but a workload, site or release did not become ready.
    #[error("{0}")]
    NotReady(String),
    /// The caller stopped waiting. The release continues in the cluster.
    #[error("{0}")]
    Interrupted(String),
    #[error(transparent)]
    DataAtRisk(#[from] DataAtRisk),
    /// These pods did not stop in time.
    #[error(
        "the pods {} are not confirmed as stopped: their nodes may be unreachable. See `steer why`",
        .0.join(", ")
    )]
    NotStopped(Vec<String>),
    /// The dry run failed for some objects. There is one error for each.
    #[error("the cluster rejected {} objects", .0.len())]
    DryRun(Vec<Error>),
    #[error(transparent)]
    AlreadyPrinted(#[from] AlreadyPrinted),
    #[error(transparent)]
    Compose(Box<LoadError>),
    #[error(transparent)]
    Yaml(#[from] YamlError),
    #[error(transparent)]
    Encoding(#[from] EncodingError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    ReleaseTooLarge(#[from] TooLarge),
    #[error(transparent)]
    ImageName(#[from] InvalidImageName),
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error(transparent)]
    Upload(#[from] UploadError),
    /// The image builder or a credential helper failed, or the image store could not be opened.
    #[error(transparent)]
    Tool(AdapterError),
    /// A request to a cluster in this process failed.
    #[error(transparent)]
    Api(Box<ApiError>),
    /// A watch on a cluster in this process failed.
    #[error(transparent)]
    Store(Box<StoreError>),
    /// A file could not be read, or the output could not be written.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// Another error, with the step or the file in which it occurred.
    #[error(fmt = write_context)]
    Context { context: String, source: Box<Error> },
}

impl Error {
    /// Wraps the reason why a [`Transport`](crate::ports::Transport) got no response.
    pub fn connection(cause: impl Into<BoxError>) -> Self {
        Error::Connection(AdapterError(cause.into()))
    }

    /// Wraps the reason why a tool on this machine failed.
    pub fn tool(cause: impl Into<BoxError>) -> Self {
        Error::Tool(AdapterError(cause.into()))
    }

    /// Adds the step or the file in which the error occurred.
    #[must_use]
    pub fn context(self, context: impl Into<String>) -> Self {
        Error::Context { context: context.into(), source: Box::new(self) }
    }

    /// Returns the error without its context.
    pub fn root(&self) -> &Error {
        match self {
            Error::Context { source, .. } => source.root(),
            other => other,
        }
    }

    /// Returns the server's error response, if that is the cause.
    pub fn status(&self) -> Option<&StatusError> {
        match self.root() {
            Error::Status(status) => Some(status),
            _ => None,
        }
    }

    /// Returns whether the server responded with this HTTP status.
    pub fn has_status(&self, code: u16) -> bool {
        self.status().is_some_and(|status| status.code == code)
    }
}

impl From<LoadError> for Error {
    fn from(error: LoadError) -> Self {
        Error::Compose(Box::new(error))
    }
}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        Error::Api(Box::new(error))
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        Error::Store(Box::new(error))
    }
}

fn write_context(context: &str, source: &Error, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if f.alternate() { write!(f, "{context}: {source:#}") } else { f.write_str(context) }
}

/// Applies [`Error::context`] to a failed result.
pub(crate) trait WithContext<T> {
    fn with_context<C: Into<String>>(self, context: impl FnOnce() -> C) -> Result<T>;
}

impl<T, E: Into<Error>> WithContext<T> for Result<T, E> {
    fn with_context<C: Into<String>>(self, context: impl FnOnce() -> C) -> Result<T> {
        self.map_err(|error| error.into().context(context()))
    }
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// An error whose type only the port's implementation knows. Formatting with `{:#}` includes its causes.
#[derive(Debug)]
pub struct AdapterError(BoxError);

impl fmt::Display for AdapterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)?;
        if f.alternate() {
            format::chain(&*self.0).skip(1).try_for_each(|cause| write!(f, ": {cause}"))?;
        }
        Ok(())
    }
}

impl std::error::Error for AdapterError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source()
    }
}

/// The number of failures that were already printed.
#[derive(Debug, thiserror::Error)]
#[error("{0} failures")]
pub struct AlreadyPrinted(pub usize);

#[cfg(test)]
mod tests {
    use super::*;

    fn status_error() -> Error {
        StatusError { code: 404, reason: "NotFound".to_owned(), message: "pods \"a\" not found".to_owned() }.into()
    }

    #[test]
    fn server_errors_come_first_and_causes_are_included() {
        assert_eq!(format_error(&status_error()), "Error from server (NotFound): pods \"a\" not found");
        let within = status_error().context("applying a.yaml");
        assert_eq!(format_error(&within), "Error from server (NotFound): pods \"a\" not found (applying a.yaml)");
        let cause = || Error::Invalid("cause".to_owned());
        assert_eq!(format_error(&cause().context("what")), "error: what: cause");
        assert_eq!(format_error(&cause().context("what: cause")), "error: what: cause");
    }

    #[test]
    fn context_does_not_hide_the_cause() {
        let error = status_error().context("applying a.yaml").context("deploying");
        assert!(matches!(error.root(), Error::Status(_)) && error.has_status(404) && !error.has_status(403));
    }

    #[test]
    fn the_alternate_format_includes_an_adapters_causes() {
        let refused = Error::Invalid("refused".to_owned()).context("cannot connect");
        let error = Error::connection(refused).context("listing pods");
        assert_eq!(error.to_string(), "listing pods");
        assert_eq!(format!("{error:#}"), "listing pods: cannot connect: refused");
        assert_eq!(format_causes(&error), "listing pods: cannot connect: refused");
    }

    #[test]
    fn one_error_is_returned_and_several_are_counted() {
        let host = crate::testing::host();
        assert!(host.combine_errors(Vec::new()).is_ok());
        assert!(matches!(host.combine_errors(vec![status_error()]), Err(Error::Status(_))));
        assert!(matches!(host.combine_errors(vec![status_error(), status_error()]), Err(Error::AlreadyPrinted(_))));
    }

    #[test]
    fn a_broken_pipe_is_not_a_failure() {
        let broken = Error::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(is_broken_pipe(&broken.context("printing")) && !is_broken_pipe(&status_error()));
    }
}
