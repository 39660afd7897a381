use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_tape::adapter::check_format;
use catga_tape::{CheckpointTable, Pointer, Store, StoreError, Tape};
use tokio_postgres::types::Type;

use super::checkpoint_table::PostgresCheckpointTable;
use super::connections::Connections;
use super::error::not_a_journal;
use super::names::Names;
use super::settings::Settings;
use super::tape::{DURABLE, PostgresTape};
use crate::commands::write_back;
use crate::server::Server;

/// The version of the tables. The records have a version of their own.
const FORMAT: i32 = 1;

/// The table with the pointer. It has one row, whose revision is 0 before the first swap.
const POINTER: &str = "pointer";

/// One for the writer, one for the reader, and two for other calls and for statements that hang.
const CONNECTIONS_MAX: usize = 4;

/// The schema of one application.
pub(crate) struct PostgresStore {
    connections: Arc<Connections>,
}

impl PostgresStore {
    /// # Errors
    /// When `app` is not a valid name.
    pub(crate) fn new(server: Arc<Server>, app: &str) -> Result<Self, StoreError> {
        Ok(Self { connections: Connections::new(server, Names::new(app)?, CONNECTIONS_MAX) })
    }

    /// Reads the pointer, and checks the format. None if its table does not exist.
    async fn read_pointer(&self) -> Result<Option<Pointer>, StoreError> {
        let Connections { names, server, .. } = &*self.connections;
        // All columns, since a newer format may have others.
        let sql = format!("select * from {} limit 1", names.qualified(POINTER));
        let read = self
            .connections
            .run(|client| Box::pin(async move { client.query_typed(&sql, &[]).await }));
        let rows = match read.await.map_err(StoreError::from) {
            Err(StoreError::Missing(_)) => return Ok(None),
            rows => rows?,
        };
        let foreign = || not_a_journal(&server.location, names);
        let row = rows.first().ok_or_else(foreign)?;
        let format: i32 = row.try_get("format").map_err(|_| foreign())?;
        check_format(self, format, FORMAT)?;
        let revision: i64 = row.try_get("revision").map_err(|_| foreign())?;
        let value: Vec<u8> = row.try_get("value").map_err(|_| foreign())?;
        Ok(Some(Pointer { revision: revision as u64, value: value.into() }))
    }

    /// Creates the schema with the table of the pointer, or checks the existing one.
    async fn prepare(&self) -> Result<(), StoreError> {
        if self.read_pointer().await?.is_some() {
            return Ok(());
        }
        let names = &self.connections.names;
        let table = names.qualified(POINTER);
        let create = format!(
            "create table {table} (format integer primary key, revision bigint not null, value bytea not null);
             insert into {table} values ({FORMAT}, 0, '')"
        );
        self.connections.execute(names.create_once(POINTER, &create)).await
    }

    async fn open_tape(&self, table: &str) -> Result<Arc<dyn Tape>, StoreError> {
        let Some(settings) = Settings::read(&self.connections, table).await? else {
            return Err(StoreError::Missing(format!("{self} has no table {table}")));
        };
        let guarantees = settings.check(&self.connections, table)?;
        Ok(Arc::new(PostgresTape::new(self.connections.clone(), table, guarantees)))
    }
}

impl Store for PostgresStore {
    fn pointer(&self) -> BoxFuture<'_, Result<Option<Pointer>, StoreError>> {
        Box::pin(async { Ok(self.read_pointer().await?.filter(|pointer| pointer.revision > 0)) })
    }

    fn swap_pointer(&self, revision: u64, value: Bytes) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(async move {
            self.prepare().await?;
            let sql = format!(
                "update {} set revision = revision + 1, value = $2 where revision = $1 and {DURABLE}",
                self.connections.names.qualified(POINTER)
            );
            let swap = self.connections.run(move |client| {
                Box::pin(async move {
                    let revision = revision as i64;
                    let value = &*value;
                    client
                        .execute_typed(&sql, &[(&revision, Type::INT8), (&value, Type::BYTEA)])
                        .await
                })
            });
            Ok(swap.await? == 1)
        })
    }

    fn create(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>> {
        Box::pin(async move {
            self.prepare().await?;
            let names = &self.connections.names;
            let name = Names::tape(incarnation);
            let table = names.qualified(&name);
            // `external`: compressing a large record would delay its commit.
            let create = format!(
                "create table {table} (place bigint primary key, bytes bytea not null);
                 alter table {table} alter bytes set storage external"
            );
            self.connections.execute(names.create_once(&name, &create)).await?;
            self.open_tape(&name).await
        })
    }

    fn open(&self, incarnation: u64) -> BoxFuture<'_, Result<Arc<dyn Tape>, StoreError>> {
        Box::pin(async move {
            self.read_pointer().await?;
            self.open_tape(&Names::tape(incarnation)).await
        })
    }

    fn checkpoint_table(&self, incarnation: u64) -> Option<Arc<dyn CheckpointTable>> {
        Some(Arc::new(PostgresCheckpointTable::new(self.connections.clone(), incarnation)))
    }

    fn fingerprint(&self, incarnation: u64) -> BoxFuture<'_, Result<Option<String>, StoreError>> {
        let table = self.connections.names.qualified(&Names::tape(incarnation));
        let identity = write_back::identity(&table);
        let note = write_back::last_note(incarnation);
        let sql = format!("select concat_ws(' ', {identity}, {note})");
        let found = self.connections.run(|client| {
            Box::pin(
                async move { client.query_typed_one(&sql, &[]).await?.try_get::<_, String>(0) },
            )
        });
        Box::pin(async move { Ok(Some(found.await?)) })
    }

    fn note_write_back(
        &self,
        incarnation: u64,
        first: u64,
    ) -> BoxFuture<'_, Result<(), StoreError>> {
        let table = self.connections.names.qualified(&Names::tape(incarnation));
        Box::pin(self.connections.execute(write_back::note(&table, first)))
    }
}

impl fmt::Display for PostgresStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Connections { names, server, .. } = &*self.connections;
        write!(f, "the schema {} of PostgreSQL at {}", names.schema, server.location)
    }
}

catga_host::format_as!(Debug for PostgresStore, |store| "PostgresStore({store})");
