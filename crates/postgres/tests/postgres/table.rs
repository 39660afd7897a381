use std::sync::Arc;

use catga_postgres::Postgres;
use catga_servers::Postgres as Server;
use catga_virtual_host::Wait;
use catga_vocabulary::{
    Cancelled, Offset, RowSet, Rows, SqlValue, TableBackend, TableError, TablePlace, TableQuery,
    TableStore, rows,
};

pub(crate) const SCHEMA: &str = "create table sales (sku text primary key, cents integer not null)";

/// Starts a server with these settings.
pub(crate) fn server(settings: &[&str]) -> Server {
    Server::start(settings).expect("a server")
}

/// The place of the table `sales`, of a node with a directory.
pub(crate) fn place(version: u32, schema: &'static str) -> TablePlace {
    let mut place = TablePlace::new("sales", version, 0x7, schema);
    place.dir = Some("/data".into());
    place
}

/// Opens the table `sales`, as another node does.
pub(crate) async fn open(url: &str) -> Result<Arc<dyn TableStore>, TableError> {
    Postgres::new(url).open(place(1, SCHEMA)).await
}

pub(crate) async fn write(
    store: &dyn TableStore,
    from: u64,
    to: u64,
    rows: &Rows,
) -> Result<(), TableError> {
    store.begin(Offset(from), Offset(to)).await?;
    store.run(rows.statements()).await?;
    store.commit().await
}

pub(crate) async fn query(
    store: &dyn TableStore,
    sql: &str,
    params: Vec<SqlValue>,
) -> Result<RowSet, TableError> {
    store.query(&TableQuery::new(sql, params), &Cancelled::default()).await
}

pub(crate) async fn count(store: &dyn TableStore) -> Result<usize, TableError> {
    query(store, "select sku from sales", Vec::new()).await.map(|rows| rows.len())
}

pub(crate) fn sold(sku: &str) -> Rows {
    rows!("insert into sales values ($1, $2)", sku, 250)
}

/// Runs a statement beside the tables.
pub(crate) async fn execute(server: &Server, sql: &str) {
    admin(server).await.batch_execute(sql).await.expect("executed");
}

/// A connection beside the tables.
pub(crate) async fn admin(server: &Server) -> tokio_postgres::Client {
    let connected = tokio_postgres::connect(&server.url(), tokio_postgres::NoTls).await;
    let (client, connection) = connected.expect("connected");
    tokio::spawn(connection);
    client
}

pub(crate) const WAIT: Wait = Wait::secs(30);
