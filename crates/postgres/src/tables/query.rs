use std::pin::pin;
use std::sync::Arc;

use catga_core::{Offset, RowSet, TableError, TableQuery};
use futures_util::{FutureExt, TryStreamExt};
use tokio_postgres::Error;

use crate::error::{is_disconnected, statement_error, store_error};
use crate::session::SentRequest;
use crate::tables::readers::{Lease, Readers};
use crate::tables::schema::SELECT_POSITION;
use crate::tables::values::{Param, read};

/// One snapshot for the position and the rows, and no writes.
const BEGIN: &str = "begin isolation level repeatable read read only";

/// Runs `query` on the table in `schema`, whose position must be at least `least`.
///
/// # Errors
/// As for [`TableStore::query`](catga_core::TableStore::query); when the position is lower.
///
/// # Cancel safety
/// Dropping the future ends the query at the server.
pub(crate) async fn run(
    readers: &Arc<Readers>,
    schema: &str,
    query: &TableQuery,
    least: Offset,
) -> Result<RowSet, TableError> {
    loop {
        let mut lease = readers.lease(schema).await?;
        let result = read_rows(&mut lease, schema, query, least).await;
        let (error, is_ours) = match result {
            Ok(rows) => return rows,
            // The pooled connection is stale, such as after a server restart. Try the next one, or a new one.
            Err((error, _)) if lease.is_reused && is_disconnected(&error) => continue,
            Err(failed) => failed,
        };
        let location = &readers.server.location;
        let Ok(session) = lease.session(schema).await else {
            return Err(crate::error::not_connected(&error, location));
        };
        // A prepared statement may be stale, such as after a manual change of the table.
        session.forget_statements();
        return Err(match error.code().map(|code| code.code()) {
            Some("25006") => {
                TableError::Statement { index: 0, reason: "a query must not write".to_owned() }
            }
            _ if is_ours => store_error(session, &error, schema, location),
            _ => statement_error(session, &error, 0, location),
        });
    }
}

/// Pipelines all statements, so that a query takes one round trip. The flag in the error is true if one of Catga's own
/// statements failed.
async fn read_rows(
    lease: &mut Lease,
    schema: &str,
    query: &TableQuery,
    least: Offset,
) -> Result<Result<RowSet, TableError>, (Error, bool)> {
    let ours = |error| (error, true);
    let theirs = |error| (error, false);
    let session = lease.session(schema).await.map_err(ours)?;
    let select_position = session.prepare(SELECT_POSITION).await.map_err(ours)?;
    let statement = session.prepare(&query.sql).await.map_err(theirs)?;
    if statement.params().len() != query.params.len() {
        let reason = format!("it has {} values: `$1` is the first one", query.params.len());
        return Ok(Err(TableError::Statement { index: 0, reason }));
    }
    let client = &session.client;
    let begin = SentRequest::new(client.batch_execute(BEGIN)).await;
    let position = SentRequest::new(client.query_one(&select_position, &[])).await;
    let rows = SentRequest::new(client.query_raw(&statement, Param::all(&query.params))).await;
    let end = SentRequest::new(client.batch_execute("rollback")).await;

    begin.answer().await.map_err(ours)?;
    let position =
        position.answer().await.and_then(|row| row.try_get::<_, i64>(0)).map_err(ours)?;
    if position < least.0 as i64 {
        return Ok(Err(TableError::Unavailable(
            "the database has lost its newest transactions, whose events are folded again"
                .to_owned(),
        )));
    }
    let mut rows = pin!(rows.answer().await.map_err(theirs)?);
    let columns = statement.columns();
    let mut result = RowSet::new(columns.iter().map(|column| column.name().to_owned()).collect());
    while let Some(row) = rows.try_next().await.map_err(theirs)? {
        let values: Result<Vec<_>, _> = (0..columns.len()).map(|index| read(&row, index)).collect();
        let pushed = match values {
            Ok(values) => result.push(values).map_err(TableError::TooLarge),
            Err(reason) => Err(TableError::Statement { index: 0, reason }),
        };
        if let Err(error) = pushed {
            return Ok(Err(error));
        }
        if query.first {
            // Usually there is no other row, and the connection is free at once.
            match rows.try_next().now_or_never() {
                Some(Ok(None)) => break,
                _ => return Ok(Ok(result)),
            }
        }
    }
    end.answer().await.map_err(theirs)?;
    lease.finish();
    Ok(Ok(result))
}
