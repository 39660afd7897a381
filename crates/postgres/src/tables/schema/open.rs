use catga_vocabulary::{TableError, TablePlace};
use tokio_postgres::Error;

use super::name::{NAME_MAX, quoted};
use super::{ADD_TRIGGERS, NOTE_SHAPES, Scope};
use crate::error::{statement_error, store_error};
use crate::location::Location;
use crate::session::Session;

/// The table with the position. The low fill factor keeps new row versions on the same page while long queries still
/// see the old ones.
const CREATE_PROGRESS: &str = "
    create table catga_progress (
        position bigint not null,
        schema_hash text not null,
        is_in_memory boolean not null,
        created_at timestamptz not null default now(),
        used_at timestamptz not null default now()
    ) with (fillfactor = 10)";

const CREATE_NOTES: &str =
    "create table catga_notes (name text primary key, value bytea not null) with (fillfactor = 10)";

/// Waits until no other node opens or removes a version of this table. The lock ends with the transaction.
pub(super) fn lock(table: &str) -> String {
    let name = quoted(&format!("catga table {table}"), '\'');
    format!("select pg_advisory_xact_lock(hashtext({name}))")
}

/// Creates the table of `place` if it does not exist, in one transaction.
///
/// # Errors
/// When the schema is invalid or differs from that of the existing table, or when the server fails.
pub(crate) async fn open(
    session: &Session,
    place: &TablePlace,
    scope: &Scope,
    location: &Location,
) -> Result<(), TableError> {
    if scope.schema.len() > NAME_MAX {
        let why = format!("the name `{}` is too long: raise its version", scope.schema);
        return Err(TableError::Settings(why));
    }
    let failed = |error: Error| store_error(session, &error, &scope.schema, location);
    // For a stored schema without notes, in a transaction of its own so that its locks are short.
    let add_identities = format!("{}; {}", scope.to_write, scope.add_identities);
    // A server that is read-only fails below, with a better error.
    let _ = session.client.batch_execute(&add_identities).await;
    let opened = async {
        create(session, place, scope, location).await?;
        add_notes(session, &scope.schema).await.map_err(failed)?;
        watch(session, &scope.schema).await.map_err(failed)
    };
    let opened = opened.await;
    let end = if opened.is_ok() { "commit" } else { "rollback" };
    let ended = session.client.batch_execute(end).await;
    opened?;
    ended.map_err(|error| statement_error(session, &error, 0, location))
}

/// Creates the table of the notes, which a stored schema may lack.
async fn add_notes(session: &Session, schema: &str) -> Result<(), Error> {
    let client = &session.client;
    let notes = format!("{}.catga_notes", quoted(schema, '"'));
    if client.query_one("select to_regclass($1) is null", &[&notes]).await?.try_get(0)? {
        client.batch_execute(CREATE_NOTES).await?;
    }
    Ok(())
}

/// Lets the database note the writes of other programs. A table also works without that: its user may not be allowed
/// to create triggers, or another program may hold a lock.
async fn watch(session: &Session, schema: &str) -> Result<(), Error> {
    for sql in [include_str!("watch.sql"), NOTE_SHAPES, ADD_TRIGGERS] {
        let sql = format!("savepoint watch; set local lock_timeout = '5s'; {sql}");
        if let Err(error) = session.client.batch_execute(&sql).await {
            let reason = session.reason(&error);
            tracing::warn!(schema, reason, "cannot watch a table for the writes of other programs");
            return session.client.batch_execute("rollback to watch").await;
        }
    }
    Ok(())
}

async fn create(
    session: &Session,
    place: &TablePlace,
    scope: &Scope,
    location: &Location,
) -> Result<(), TableError> {
    let client = &session.client;
    let schema = &scope.schema;
    let failed = |error: Error| store_error(session, &error, schema, location);
    let begin =
        format!("begin isolation level read committed; {}; {}", scope.to_write, lock(place.name));
    client.batch_execute(&begin).await.map_err(failed)?;
    let hash = format!("{:016x}", place.schema_hash());
    // Qualified, since the `search_path` also includes other schemas.
    let progress = format!("{}.catga_progress", quoted(schema, '"'));
    let exists = client.query_one("select to_regclass($1) is not null", &[&progress]).await;
    if exists.and_then(|row| row.try_get(0)).map_err(failed)? {
        let touch = client.query_one(&format!("{} returning schema_hash", scope.touch), &[]).await;
        let found: String = touch.and_then(|row| row.try_get(0)).map_err(failed)?;
        return if found == hash { Ok(()) } else { Err(TableError::OtherSchema) };
    }
    let create = format!("create schema {}", quoted(schema, '"'));
    let created = async {
        client.batch_execute(&create).await?;
        client.batch_execute(place.schema).await
    };
    created.await.map_err(|error| match statement_error(session, &error, 0, location) {
        TableError::Statement { reason, .. } => TableError::Schema(reason),
        error => error,
    })?;
    client.batch_execute(CREATE_PROGRESS).await.map_err(failed)?;
    client.batch_execute(&scope.add_identities).await.map_err(failed)?;
    let insert =
        "insert into catga_progress (position, schema_hash, is_in_memory) values (0, $1, $2)";
    client.execute(insert, &[&hash, &place.dir.is_none()]).await.map_err(failed)?;
    Ok(())
}
