//! Formats errors for users. These functions accept any error, because a command may have wrapped an [`Error`] in its
//! own messages.

use super::{AlreadyPrinted, Error, StatusError};
use std::error::Error as StdError;
use std::io;

/// Returns an error and its causes, outermost first.
pub(super) fn chain<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

fn find<'a, T: StdError + 'static>(error: &'a (dyn StdError + 'static)) -> Option<&'a T> {
    chain(error).find_map(|cause| cause.downcast_ref())
}

fn root<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a Error> {
    find(error).map(Error::root)
}

/// Returns the server's error response, if that is the cause.
pub fn status_of<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a StatusError> {
    root(error).and_then(Error::status).or_else(|| find(error))
}

/// Returns whether the user has already seen the failures that an error stands for.
pub fn is_already_printed(error: &(dyn StdError + 'static)) -> bool {
    matches!(root(error), Some(Error::AlreadyPrinted(_))) || find::<AlreadyPrinted>(error).is_some()
}

/// Returns whether the reader of the output has closed the pipe.
pub fn is_broken_pipe(error: &(dyn StdError + 'static)) -> bool {
    let is_closed = |cause: &io::Error| cause.kind() == io::ErrorKind::BrokenPipe;
    matches!(root(error), Some(Error::Io(cause)) if is_closed(cause))
        || chain(error).filter_map(|cause| cause.downcast_ref()).any(is_closed)
}

/// Formats an error on one line. Server errors use kubectl's wording.
pub fn format_error(error: &(dyn StdError + 'static)) -> String {
    match status_of(error) {
        Some(status) => {
            let status = status.to_string();
            let context: Vec<_> = chain(error).map(ToString::to_string).filter(|text| *text != status).collect();
            if context.is_empty() { status } else { format!("{status} ({})", context.join(": ")) }
        }
        None => format!("error: {}", format_causes(error)),
    }
}

/// Formats an error and its causes on one line, without the causes that an outer message already contains.
pub fn format_causes(error: &(dyn StdError + 'static)) -> String {
    let mut text = String::new();
    for cause in chain(error).map(ToString::to_string).filter(|cause| !cause.is_empty()) {
        if text.is_empty() {
            text = cause;
        } else if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}
