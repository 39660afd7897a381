use std::sync::Arc;

use catga_journal::{Guarantees, Survives};
use catga_tape::StoreError;
use tokio_postgres::types::Type;

use super::connections::Connections;

/// The SQL condition that the table with this `oid` has its primary key.
pub(super) fn has_key(oid: &str) -> String {
    format!("exists (select from pg_index where indrelid = {oid} and indisunique and indisvalid)")
}

/// The error of a `table` that lacks its primary key.
pub(super) fn without_key(connections: &Connections, table: &str) -> StoreError {
    StoreError::Unusable(format!(
        "the table {table} at {} has no primary key, so that two nodes could write one place: let `pg_restore` run \
         to its end, or run `alter table {table} add primary key (place)`",
        connections.server.location
    ))
}

/// The settings of a server and of a table that decide what a record survives. Each write sets `synchronous_commit`
/// itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    is_logged: bool,
    has_fsync: bool,
    has_full_page_writes: bool,
    has_key: bool,
}

impl Settings {
    /// Reads the settings; none if `table` does not exist.
    pub(super) async fn read(
        connections: &Arc<Connections>,
        table: &str,
    ) -> Result<Option<Self>, StoreError> {
        let schema = connections.names.schema.clone();
        let table = table.to_owned();
        // It has a row if the table exists.
        let select = format!(
            "select relpersistence = 'p', current_setting('fsync')::bool, current_setting('full_page_writes')::bool, {}
             from pg_class join pg_namespace on pg_namespace.oid = relnamespace
             where nspname = $1 and relname = $2",
            has_key("pg_class.oid")
        );
        let read = connections.run(|client| {
            Box::pin(async move {
                let rows = client
                    .query_typed(&select, &[(&schema, Type::TEXT), (&table, Type::TEXT)])
                    .await?;
                let Some(row) = rows.first() else { return Ok(None) };
                Ok(Some(Self {
                    is_logged: row.try_get(0)?,
                    has_fsync: row.try_get(1)?,
                    has_full_page_writes: row.try_get(2)?,
                    has_key: row.try_get(3)?,
                }))
            })
        });
        Ok(read.await?)
    }

    /// Returns what a record in `table` survives.
    ///
    /// # Errors
    /// When the server may delete the records, or store two at one place.
    pub(super) fn check(
        self,
        connections: &Connections,
        table: &str,
    ) -> Result<Guarantees, StoreError> {
        let server = &connections.server.location;
        let table = connections.names.qualified(table);
        if !self.is_logged {
            return Err(StoreError::Unusable(format!(
                "the table {table} at {server} is unlogged, so that a crash deletes the journal: run `alter table \
                 {table} set logged`"
            )));
        }
        if !self.has_key {
            return Err(without_key(connections, &table));
        }
        if !self.has_fsync || !self.has_full_page_writes {
            let remedy = "run PostgreSQL with `fsync = on` and `full_page_writes = on`";
            return Ok(Guarantees::weak("postgres", Survives::ProcessEnd, remedy));
        }
        // A synchronous standby does not raise this. If the wait for it is cancelled or the server restarts, an
        // unreplicated record becomes visible, and it counts once it is read.
        Ok(Guarantees::new("postgres", Survives::PowerLoss))
    }
}
