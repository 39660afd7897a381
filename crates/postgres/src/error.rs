use catga_vocabulary::TableError;
use tokio_postgres::Error;
use tokio_postgres::error::{Severity, SqlState};

use crate::location::Location;
use crate::reason::{lacks_identity, value_error};
use crate::session::Session;

/// The class of a table's error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ErrorClass {
    /// The statement fails each time.
    Statement,
    /// The server or its configuration is at fault. A retry may succeed.
    Server,
    Damage,
}

/// Returns the error of statement `index`.
pub(crate) fn statement_error(
    session: &Session,
    error: &Error,
    index: usize,
    location: &Location,
) -> TableError {
    let reason = session.reason(error);
    match classify(error) {
        ErrorClass::Statement => TableError::Statement { index, reason },
        ErrorClass::Server => TableError::Unavailable(format!("{location}: {reason}")),
        ErrorClass::Damage => TableError::Damaged(format!("{location}: {reason}")),
    }
}

/// Returns the error of a statement that only reads or moves the position of `schema`.
pub(crate) fn store_error(
    session: &Session,
    error: &Error,
    schema: &str,
    location: &Location,
) -> TableError {
    match statement_error(session, error, 0, location) {
        TableError::Statement { reason, .. } => TableError::Damaged(format!(
            "{location}: {reason}; drop the schema `{schema}`, if it is there, and start the node again, which \
             rebuilds the table from all events"
        )),
        error => error,
    }
}

/// True if the server has ended the connection, or no answer has come.
pub(crate) fn is_disconnected(error: &Error) -> bool {
    match error.as_db_error() {
        Some(error) => {
            matches!(error.parsed_severity(), Some(Severity::Fatal | Severity::Panic))
                || error.code() == &SqlState::ADMIN_SHUTDOWN
        }
        None => value_error(error).is_none(),
    }
}

/// Classifies errors by their codes (<https://www.postgresql.org/docs/current/errcodes-appendix.html>).
///
/// A statement error makes a dead letter, so every error that an operator can correct counts as a server error.
fn classify(error: &Error) -> ErrorClass {
    let Some(code) = error.code().map(SqlState::code) else {
        return if value_error(error).is_some() {
            ErrorClass::Statement
        } else {
            ErrorClass::Server
        };
    };
    if error.as_db_error().is_some_and(lacks_identity) {
        return ErrorClass::Server;
    }
    match (code.get(..2).unwrap_or_default(), code) {
        // Data or an index is corrupted.
        (_, "XX001" | "XX002") => ErrorClass::Damage,
        // Connection; authorization; transaction conflict; insufficient resources; shutdown, startup or cancellation;
        // system error; internal error.
        ("08" | "28" | "40" | "53" | "57" | "58" | "XX", _) => ErrorClass::Server,
        // Read-only; idle for too long; no such database; no permission; locked by others; statements that a pooler
        // has prepared on another connection.
        (
            _,
            "25006" | "25P03" | "25P04" | "3D000" | "42501" | "55006" | "55P03" | "26000" | "42P05",
        ) => ErrorClass::Server,
        _ => ErrorClass::Statement,
    }
}
