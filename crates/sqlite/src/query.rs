use catga_vocabulary::{Cancelled, RowSet, TableError, TableQuery};
use rusqlite::{Connection, ErrorCode};

use crate::error::{reason, statement_error};
use crate::location::Location;
use crate::temporary_files;
use crate::values::{Placeholders, read};

/// The number of SQLite instructions between cancellation checks: a few microseconds.
const STEPS: i32 = 1000;

/// Runs `query` on a connection for queries.
pub(crate) fn run(
    connection: &mut Connection,
    query: &TableQuery,
    cancelled: &Cancelled,
    location: &Location,
) -> Result<RowSet, TableError> {
    let flag = cancelled.clone();
    let failed = |error: &rusqlite::Error| match error.sqlite_error_code() {
        Some(ErrorCode::OperationInterrupted) => {
            TableError::Unavailable("the query was cancelled".to_owned())
        }
        // Reader connections are opened with `query_only`.
        Some(ErrorCode::ReadOnly) => {
            TableError::Statement { index: 0, reason: "a query must not write".to_owned() }
        }
        _ => statement_error(error, 0, location),
    };
    connection
        .progress_handler(STEPS, Some(move || flag.is_cancelled()))
        .map_err(|error| failed(&error))?;
    let result = match read_rows(connection, query) {
        Err(error) if temporary_files::lack_a_directory(&error) => {
            temporary_files::place_beside(location, connection)
                .map_err(|error| not_open(&error, location))?;
            read_rows(connection, query)
        }
        result => result,
    };
    result.map_err(|error| failed(&error))?
}

/// The outer error is SQLite's. The inner one says why its rows cannot be returned.
fn read_rows(
    connection: &Connection,
    query: &TableQuery,
) -> rusqlite::Result<Result<RowSet, TableError>> {
    let mut statement = connection.prepare_cached(&query.sql)?;
    Placeholders::of(&statement).bind(&mut statement, &query.params)?;
    // A vector or an iterator, by the version of rusqlite.
    let names = Vec::from_iter(statement.column_names());
    let columns: Vec<_> = names.into_iter().map(str::to_owned).collect();
    let width = columns.len();
    let mut result = RowSet::new(columns);
    let mut rows = statement.raw_query();
    while let Some(row) = rows.next()? {
        let mut values = Vec::with_capacity(width);
        for column in 0..width {
            match read(row.get_ref(column)?) {
                Ok(value) => values.push(value),
                Err(error) => {
                    let reason =
                        format!("column {} of a row is not valid Unicode: {error}", column + 1);
                    return Ok(Err(TableError::Statement { index: 0, reason }));
                }
            }
        }
        if let Err(limit) = result.push(values) {
            if query.partial {
                break;
            }
            return Ok(Err(TableError::TooLarge(limit)));
        }
        if query.first {
            break;
        }
    }
    Ok(Ok(result))
}

/// The error of a connection that cannot be opened for queries.
pub(crate) fn not_open(error: &rusqlite::Error, location: &Location) -> TableError {
    TableError::Unavailable(format!("{}: {}", location.name(), reason(error)))
}
