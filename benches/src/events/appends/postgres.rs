//! A table of events in PostgreSQL. Its unique key is the condition.

use anyhow::Result;
use tokio_postgres::error::SqlState;
use tokio_postgres::{NoTls, Statement};

use super::{Client, DATA, Store};

/// `position` has no index, which only a reader would need.
const TABLE: &str = "create table events (position bigserial, stream bigint, version bigint, name text not null, \
                     data bytea not null, primary key (stream, version))";

const INSERT: &str =
    "insert into events (stream, version, name, data) values ($1, $2, 'stream.appended', $3)";

pub(super) struct Postgres(catga_servers::Postgres);

pub(super) struct Inserter(tokio_postgres::Client, Statement);

impl Postgres {
    pub(super) async fn start() -> Result<Self> {
        // The connections of a round may still be closing when those of the next one open.
        let server = Self(catga_servers::Postgres::start(&["fsync=on", "max_connections=600"])?);
        server.open().await?.batch_execute(TABLE).await?;
        Ok(server)
    }

    async fn open(&self) -> Result<tokio_postgres::Client> {
        let (client, connection) = tokio_postgres::connect(&self.0.url(), NoTls).await?;
        tokio::spawn(connection);
        Ok(client)
    }
}

impl Store for Postgres {
    type Client = Inserter;

    async fn connect(&self, clients: usize) -> Result<Vec<Inserter>> {
        let mut inserters = Vec::new();
        for _ in 0..clients {
            let client = self.open().await?;
            let insert = client.prepare(INSERT).await?;
            inserters.push(Inserter(client, insert));
        }
        Ok(inserters)
    }
}

impl Client for Inserter {
    async fn append(&mut self, stream: u64, last: u64) -> Result<Option<u64>> {
        let (stream, version) = (stream.cast_signed(), (last + 1).cast_signed());
        match self.0.execute(&self.1, &[&stream, &version, &DATA.as_bytes()]).await {
            Ok(_) => Ok(Some(last + 1)),
            Err(error) if error.code() == Some(&SqlState::UNIQUE_VIOLATION) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}
