use catga_tape::{StoreError, StoreFailure};
use tokio_postgres::Error;
use tokio_postgres::error::SqlState;

use super::names::Names;
use crate::error::is_disconnected;
use crate::location::Location;
use crate::server::ConnectError;

/// Classifies the error of a statement by its code (<https://www.postgresql.org/docs/current/errcodes-appendix.html>).
/// Only known codes count as rejections: a pooler also reports a lost server as a statement error.
pub(super) fn failed(error: &Error, why: &str, location: &Location, names: &Names) -> StoreFailure {
    let schema = &names.schema;
    let code = if is_disconnected(error) { None } else { error.code().map(SqlState::code) };
    StoreFailure::Rejected(match code.unwrap_or_default() {
        "42P01" | "3F000" => StoreError::Missing(format!("PostgreSQL at {location}: {why}")),
        // No such column, operator or type of a column.
        "42703" | "42883" | "42804" => not_a_journal(location, names),
        "42501" => {
            let user = &location.user;
            StoreError::Unusable(format!(
                "PostgreSQL at {location}: {why}: let an administrator run `create schema \"{schema}\" \
                 authorization \"{user}\"` or, if the schema exists, grant this user all rights on it and its tables"
            ))
        }
        "53100" => StoreError::Full(format!("PostgreSQL at {location} has no disk space: {why}")),
        "25006" => StoreError::Unavailable(read_only(location)),
        _ => return StoreFailure::Unknown(format!("PostgreSQL at {location}: {why}")),
    })
}

/// The error of a schema that another program has filled.
pub(super) fn not_a_journal(location: &Location, names: &Names) -> StoreError {
    StoreError::Unusable(format!(
        "the schema {} at {location} is not a journal of Catga: set Catga__App to another name",
        names.schema
    ))
}

/// The error of a connection that cannot be opened.
pub(super) fn not_connected(error: &ConnectError, location: &Location) -> StoreError {
    let unreachable = |why: &str| {
        StoreError::Unavailable(format!(
            "cannot reach PostgreSQL at {location} ({why}): start it, or set Postgres__Connection"
        ))
    };
    let why = error.to_string();
    let code = error.code();
    // PgBouncer has the code 08P01 for all its errors.
    let is_login = matches!(error, ConnectError::Login(_)) || why.contains("authentication failed");
    StoreError::Unusable(match error {
        ConnectError::Ambiguous(_) => return StoreError::Unavailable(format!("PostgreSQL: {why}")),
        ConnectError::Tls(_) => format!(
            "PostgreSQL at {location}: {why}: check `sslmode` and `sslrootcert` in Postgres__Connection"
        ),
        ConnectError::ReadOnly if location.hosts.len() == 1 => read_only(location),
        // One of several hosts may be promoted in a moment.
        ConnectError::ReadOnly => return unreachable("none of the hosts is a primary"),
        _ if is_login || code.starts_with("28") => format!(
            "PostgreSQL at {location} refuses the user \"{}\" ({why}): check the user and the password in \
             Postgres__Connection",
            location.user
        ),
        _ if code == "3D000" || code == "42501" || why.contains("no such database") => format!(
            "PostgreSQL at {location}: {why}: create the database, or name another one in Postgres__Connection"
        ),
        _ if why.contains("unsupported startup parameter") => format!(
            "the pooler at {location}: {why}: remove that from Postgres__Connection, or allow it in the pooler"
        ),
        _ => return unreachable(&why),
    })
}

fn read_only(location: &Location) -> String {
    format!(
        "PostgreSQL at {location} is read-only: name the primary in Postgres__Connection, and let no other \
 client of a pooler make its session read-only"
    )
}
