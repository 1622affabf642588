//! Errors of SQLite as errors of the store.

use crate::sql::SqlError;

/// Meaning of an SQLite result code, from the lowest byte of an extended one.
pub(super) enum Code {
    Busy,
    Full,
    Corrupt,
    NotADatabase,
    Other,
}

pub(super) fn code(error: &sqlx::Error) -> Code {
    /// SQLITE_IOERR_WRITE: a write failed for another reason than a full disk, such as a quota.
    /// SQLite has rolled it back.
    const WRITE: u32 = 778;
    let extended = error.as_database_error().and_then(|error| error.code()?.parse::<u32>().ok());
    match extended.map(|code| (code, code & 0xff)) {
        Some((_, 5 | 6)) => Code::Busy,
        Some((WRITE, _) | (_, 13)) => Code::Full,
        Some((_, 11)) => Code::Corrupt,
        Some((_, 26)) => Code::NotADatabase,
        _ => Code::Other,
    }
}

/// Returns the message of the database without the prefixes of sqlx.
pub(super) fn database_message(error: &sqlx::Error) -> String {
    error.as_database_error().map_or_else(|| error.to_string(), |error| error.message().to_owned())
}

/// Location of the file for error messages.
pub(super) struct Location(pub(super) String);

impl Location {
    pub(super) fn map_error(&self, error: &sqlx::Error) -> SqlError {
        let location = self.0.clone();
        let reason = database_message(error);
        match code(error) {
            Code::Busy => SqlError::InUse { place: location },
            Code::Corrupt => SqlError::Damaged { place: location, what: reason },
            Code::NotADatabase => SqlError::Foreign { place: location, what: reason },
            Code::Full | Code::Other => SqlError::Unavailable { place: location, what: reason },
        }
    }

    pub(super) fn damaged(&self, reason: impl std::fmt::Display) -> SqlError {
        SqlError::Damaged { place: self.0.clone(), what: reason.to_string() }
    }
}
