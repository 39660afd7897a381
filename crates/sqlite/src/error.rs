use catga_vocabulary::TableError;
use rusqlite::{Error, ErrorCode};

use crate::location::Location;

/// Returns the error of statement `index`.
pub(crate) fn statement_error(error: &Error, index: usize, location: &Location) -> TableError {
    use ErrorCode::{
        CannotOpen, DatabaseBusy, DatabaseCorrupt, DatabaseLocked, DiskFull,
        FileLockingProtocolFailed, NotADatabase, OutOfMemory, ReadOnly, SystemIoFailure,
    };
    let reason = reason(error);
    match error.sqlite_error_code() {
        Some(DatabaseCorrupt | NotADatabase) => damaged(&reason, location),
        Some(
            CannotOpen
            | DatabaseBusy
            | DatabaseLocked
            | DiskFull
            | FileLockingProtocolFailed
            | OutOfMemory
            | ReadOnly
            | SystemIoFailure,
        ) => TableError::Unavailable(format!("{}: {reason}", location.name())),
        Some(ErrorCode::OperationInterrupted) => TableError::Statement {
            index,
            reason: "the statement timed out (`limits.attempt_timeout`)".to_owned(),
        },
        _ => TableError::Statement { index, reason },
    }
}

/// Returns the error of a call that has no statement of the user.
pub(crate) fn store_error(error: &Error, location: &Location) -> TableError {
    statement_error(error, 0, location)
}

/// Returns the error of a database whose content cannot be trusted.
pub(crate) fn damaged(reason: &str, location: &Location) -> TableError {
    TableError::Damaged(format!(
        "{reason}; stop the node, remove {} and start it again, which rebuilds the table from all events",
        location.name()
    ))
}

/// The message of SQLite alone, such as `no such column: day`.
pub(crate) fn reason(error: &Error) -> String {
    match error {
        Error::SqliteFailure(_, Some(message)) => message.clone(),
        Error::SqlInputError { msg, .. } => msg.clone(),
        Error::ToSqlConversionFailure(error) => error.to_string(),
        error => error.to_string(),
    }
}
