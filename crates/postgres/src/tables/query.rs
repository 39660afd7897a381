use std::pin::pin;
use std::sync::Arc;

use catga_vocabulary::{Offset, RowSet, TableError, TableQuery};
use futures_util::future::{Either, OptionFuture};
use futures_util::{FutureExt, TryStreamExt};
use tokio_postgres::types::Type;
use tokio_postgres::{Column, Error};

use crate::error::{is_disconnected, statement_error, store_error};
use crate::session::SentRequest;
use crate::tables::readers::{Lease, Readers};
use crate::tables::schema::Scope;
use crate::tables::values::{Param, read};

/// Runs `query` on the table in `scope`, whose position must be at least `least`.
///
/// # Errors
/// As for [`TableStore::query`](catga_vocabulary::TableStore::query); when the position is lower.
///
/// # Cancel safety
/// Dropping the future ends the query at the server.
pub(crate) async fn run(
    readers: &Arc<Readers>,
    scope: &Scope,
    query: &TableQuery,
    least: Offset,
) -> Result<RowSet, TableError> {
    loop {
        let mut lease = readers.lease(scope).await?;
        let result = read_rows(&mut lease, scope, query, least).await;
        let (error, is_ours) = match result {
            // The table is behind on this server, which may no longer be the primary.
            Ok(Err(behind @ TableError::Unavailable(_))) => {
                lease.close();
                if lease.is_reused {
                    continue;
                }
                return Err(behind);
            }
            Ok(rows) => return rows,
            // The pooled connection is stale, such as after a server restart. Try the next one, or a new one.
            Err((error, _)) if lease.is_reused && is_disconnected(&error) => continue,
            Err(failed) => failed,
        };
        let location = &readers.server.location;
        let (session, ..) = lease.parts();
        // A prepared statement may be stale, such as after a manual change of the table.
        session.forget_statements();
        return Err(match error.code().map(|code| code.code()) {
            Some("25006") => {
                TableError::Statement { index: 0, reason: "a query must not write".to_owned() }
            }
            _ if is_ours => store_error(session, &error, &scope.schema, location),
            _ => statement_error(session, &error, 0, location),
        });
    }
}

/// Pipelines all statements, so that a known query takes one round trip. The flag in the error is true if one of Catga's own
/// statements failed.
async fn read_rows(
    lease: &mut Lease,
    scope: &Scope,
    query: &TableQuery,
    least: Offset,
) -> Result<Result<RowSet, TableError>, (Error, bool)> {
    let ours = |error| (error, true);
    let theirs = |error| (error, false);
    let (session, begin, needs_rollback) = lease.parts();
    let select_position = session.prepare(&scope.select_position).await.map_err(ours)?;
    // The server finds the tables of a new query only within the transaction.
    let is_new = !session.has_prepared(&query.sql);
    *needs_rollback = true;
    if is_new {
        session.client.batch_execute(begin).await.map_err(ours)?;
    }
    let statement = session.prepare(&query.sql).await.map_err(theirs)?;
    // The driver hangs if it must look up a type while rows wait, and a restore gives the program's types other OIDs.
    let is_built_in = |column: &Column| Type::from_oid(column.type_().oid()).is_some();
    if session.is_pooled && !statement.columns().iter().all(is_built_in) {
        session.forget_statement(&query.sql);
    }
    if statement.params().len() != query.params.len() {
        let reason = format!("it has {} values: `$1` is the first one", query.params.len());
        return Ok(Err(TableError::Statement { index: 0, reason }));
    }
    let client = &session.client;
    let params = Param::all(&query.params);
    let rows = if session.is_pooled {
        // It is parsed again, and no error would tell that its columns have changed. So they are described again.
        let typed = params.zip(statement.params().iter().cloned());
        Either::Left(client.query_typed_raw(&query.sql, typed))
    } else {
        Either::Right(client.query_raw(&statement, params))
    };
    let begin = (!is_new).then(|| client.batch_execute(begin));
    let begin = SentRequest::new(OptionFuture::from(begin)).await;
    let position = SentRequest::new(client.query_one(&select_position, &[])).await;
    let rows = SentRequest::new(rows).await;
    let end = SentRequest::new(client.batch_execute("rollback")).await;
    *needs_rollback = false;

    begin.answer().await.transpose().map_err(ours)?;
    let position =
        position.answer().await.and_then(|row| row.try_get::<_, i64>(0)).map_err(ours)?;
    if position < least.0 as i64 {
        return Ok(Err(TableError::Unavailable(
            "the database has lost its newest transactions, whose events are folded again"
                .to_owned(),
        )));
    }
    let mut rows = pin!(rows.answer().await.map_err(theirs)?);
    let empty = |columns: &[Column]| {
        RowSet::new(columns.iter().map(|column| column.name().to_owned()).collect())
    };
    let mut found = None;
    while let Some(row) = rows.try_next().await.map_err(theirs)? {
        let result = found.get_or_insert_with(|| empty(row.columns()));
        let values: Result<Vec<_>, _> = (0..row.len()).map(|index| read(&row, index)).collect();
        let pushed = match values {
            Ok(values) => result.push(values).map_err(TableError::TooLarge),
            Err(reason) => Err(TableError::Statement { index: 0, reason }),
        };
        if let Err(error) = pushed {
            if query.partial && matches!(error, TableError::TooLarge(_)) {
                return Ok(Ok(found.unwrap_or_default()));
            }
            return Ok(Err(error));
        }
        if query.first {
            // Usually there is no other row, and the connection is free at once.
            match rows.try_next().now_or_never() {
                Some(Ok(None)) => break,
                _ => return Ok(Ok(found.unwrap_or_else(|| empty(row.columns())))),
            }
        }
    }
    end.answer().await.map_err(theirs)?;
    lease.finish();
    Ok(Ok(found.unwrap_or_else(|| empty(statement.columns()))))
}
