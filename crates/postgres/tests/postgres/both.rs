//! One table in SQLite or in PostgreSQL, for tests of what a program can do in both.

use std::sync::Arc;

use catga_postgres::Postgres;
use catga_servers::Postgres as Server;
use catga_sqlite::Sqlite;
use catga_vocabulary::{
    Cancelled, Fault, FoldError, Quarantined, ReadTable, RecordedEvent, RowSet, Rows, Table,
    TableBackend, TableError, TableFuture, TablePlace, TableProjection, TableQuery, TableStore,
};
use parking_lot::Mutex;

use crate::table::{execute, place, server, write};

pub(crate) struct Sales;

impl TableProjection for Sales {
    const NAME: &'static str = "sales";
    const VERSION: u32 = 1;
    const SCHEMA: &'static str = "";
    const EVENTS: &'static [&'static str] = &[];

    fn fold(_event: &RecordedEvent) -> Result<Rows, FoldError> {
        Ok(Rows::none())
    }
}

pub(crate) struct Database {
    pub(crate) table: Table<Sales>,
    reader: Arc<Reader>,
    server: Option<Server>,
}

#[derive(Debug)]
struct Reader {
    store: Arc<dyn TableStore>,
    last_query: Mutex<Option<TableQuery>>,
}

impl Database {
    pub(crate) async fn both(schema: &'static str) -> [Self; 2] {
        [Self::sqlite(schema).await, Self::postgres(schema).await]
    }

    pub(crate) async fn sqlite(schema: &'static str) -> Self {
        let store = Sqlite.open(TablePlace::new("sales", 1, 0x7, schema)).await;
        Self::over(store.expect("opened"), None)
    }

    pub(crate) async fn postgres(schema: &'static str) -> Self {
        let server = server(&[]);
        let store = Postgres::new(server.url()).open(place(1, schema)).await;
        Self::over(store.expect("opened"), Some(server))
    }

    fn over(store: Arc<dyn TableStore>, server: Option<Server>) -> Self {
        let reader = Arc::new(Reader { store, last_query: Mutex::new(None) });
        Self { table: Table::over(reader.clone()), reader, server }
    }

    pub(crate) fn is_postgres(&self) -> bool {
        self.server.is_some()
    }

    pub(crate) async fn write(&self, rows: Rows) -> Result<(), TableError> {
        let position = self.reader.store.position().await?.0;
        write(&*self.reader.store, position, position + 1, &rows).await
    }

    /// Updates the statistics of PostgreSQL, as its autovacuum does after a while.
    pub(crate) async fn analyze(&self) {
        execute(self.server.as_ref().expect("it is PostgreSQL"), "analyze").await;
    }

    /// Runs the last query again, and returns the lines of PostgreSQL's plan with their counts of rows.
    pub(crate) async fn plan_of_last_query(&self) -> Vec<String> {
        let mut query = self.reader.last_query.lock().clone().expect("a query has run");
        query.sql.insert_str(0, "explain (analyze, costs off, timing off) ");
        let plan = self.reader.store.query(&query, &Cancelled::default()).await;
        plan.expect("explained").read().expect("texts")
    }
}

impl ReadTable for Reader {
    fn query(&self, query: TableQuery) -> TableFuture<'_, Result<RowSet, Fault>> {
        Box::pin(async move {
            query.check().map_err(Fault::internal)?;
            *self.last_query.lock() = Some(query.clone());
            let rows = self.store.query(&query, &Cancelled::default()).await;
            rows.map_err(|error| Fault::internal(error.to_string()))
        })
    }

    fn stopped(&self) -> Option<&Quarantined> {
        None
    }
}
