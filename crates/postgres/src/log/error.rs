use std::error::Error as _;
use std::io;

use catga_tape::{StoreError, StoreFailure};
use tokio_postgres::Error;
use tokio_postgres::error::SqlState;

use super::names::Names;
use crate::error::is_disconnected;
use crate::location::Location;
use crate::reason::reason;
use crate::server::ConnectError;

/// Classifies the error of a statement by its code (<https://www.postgresql.org/docs/current/errcodes-appendix.html>).
/// Only known codes count as rejections: a pooler also reports a lost server as a statement error.
pub(super) fn failed(error: &Error, why: &str, location: &Location, names: &Names) -> StoreFailure {
    let schema = &names.schema;
    let code = error.code().filter(|_| !is_disconnected(error)).map(SqlState::code);
    StoreFailure::Rejected(match code.unwrap_or_default() {
        "42P01" | "3F000" => StoreError::Missing(format!("PostgreSQL at {location}: {why}")),
        // No such column, operator or type of a column.
        "42703" | "42883" | "42804" => not_a_journal(location, names),
        "42501" => {
            let user = location.config.get_user().unwrap_or("USER");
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
    let error = match error {
        ConnectError::Driver(error) => error,
        ConnectError::NoAnswer(why) => return unreachable(why),
        ConnectError::Ambiguous(why) => {
            return StoreError::Unavailable(format!("PostgreSQL: {why}"));
        }
    };
    let why = reason(error);
    let code = error.code().map(SqlState::code).unwrap_or_default();
    let cause = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    let is_certificate = cause.is_some_and(|cause| cause.kind() == io::ErrorKind::InvalidData);
    // PgBouncer has the code 08P01 for all its errors, and the driver has none for its own.
    let says = |texts: &[&str]| texts.iter().any(|text| why.contains(text));
    if code.starts_with("28") || says(&["authentication failed", "password missing"]) {
        let user = location.config.get_user().unwrap_or_default();
        StoreError::Unusable(format!(
            "PostgreSQL at {location} refuses the user \"{user}\" ({why}): check the user and the password in \
             Postgres__Connection"
        ))
    } else if code == "3D000" || code == "42501" || says(&["no such database"]) {
        StoreError::Unusable(format!(
            "PostgreSQL at {location}: {why}: create the database, or name another one in Postgres__Connection"
        ))
    } else if is_certificate || says(&["server does not support TLS"]) {
        StoreError::Unusable(format!(
            "PostgreSQL at {location}: {why}: check `sslmode` and `sslrootcert` in Postgres__Connection"
        ))
    } else if says(&["database does not allow writes"]) {
        // One of several hosts may be promoted in a moment.
        match location.config.get_hosts().len() {
            1 => StoreError::Unusable(read_only(location)),
            _ => unreachable("none of the hosts is a primary"),
        }
    } else {
        unreachable(&cause.map_or_else(|| why.clone(), ToString::to_string))
    }
}

fn read_only(location: &Location) -> String {
    format!("PostgreSQL at {location} is read-only: name the primary in Postgres__Connection")
}
