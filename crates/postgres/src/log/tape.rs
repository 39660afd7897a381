use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::Guarantees;
use catga_tape::adapter::{Announcements, RecordReader, check_record_sizes};
use catga_tape::{Ends, Records, StoreError, Tape, TapeProperties, WriteError};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use super::confirmed_end;
use super::connections::Connections;
use super::reader::TapeReader;
use super::settings::{has_key, without_key};

/// An always-true SQL condition that makes the commit wait for the sync and for synchronous standbys, overriding the
/// defaults of the server and the user.
pub(crate) const DURABLE: &str = "(select set_config('synchronous_commit', 'on', true)) = 'on'";

const RECORD_BYTES_MAX: usize = 1 << 20;

/// The most records that one statement deletes, so that it does not time out.
const CUT_RECORDS_MAX: u64 = 10_000;

/// How long a cut waits for its lock, which a vacuum may hold for minutes. Writes wait behind it meanwhile.
const CUT_LOCK_MILLIS: u32 = 250;

/// A table with one row for each record. The primary key lets only one writer win each place.
pub(super) struct PostgresTape {
    connections: Arc<Connections>,
    table: String,
    insert: Arc<str>,
    announced: Announcements,
    guarantees: Guarantees,
}

impl PostgresTape {
    pub(super) fn new(connections: Arc<Connections>, table: &str, guarantees: Guarantees) -> Self {
        let table = connections.names.qualified(table);
        // No sequence: its numbers may commit out of order, and a reader would skip rows.
        // A restore replaces the table under running nodes, and adds its key last.
        let has_key = has_key(&format!("'{table}'::regclass"));
        let insert = format!(
            "with checked as (select {has_key} as has_key), stored as (
                 insert into {table} (place, bytes)
                 select $1 + number - 1, bytes from unnest($2) with ordinality as records (bytes, number)
                 where (select has_key from checked)
                     and (select coalesce(max(place), 0) from {table}) = $1 - 1 and {DURABLE}
                 returning 1
             )
             select case when has_key then (select count(*) from stored) end from checked"
        );
        let announced = Announcements::default();
        Self { connections, table, insert: insert.into(), announced, guarantees }
    }
}

impl Tape for PostgresTape {
    fn write(&self, first: u64, records: Vec<Bytes>) -> BoxFuture<'static, Result<(), WriteError>> {
        if let Err(error) = check_record_sizes(&records, RECORD_BYTES_MAX) {
            return Box::pin(std::future::ready(Err(error)));
        }
        let insert = self.insert.clone();
        let count = records.len() as i64;
        let inserted = self.connections.run(move |client| {
            Box::pin(async move {
                let first = first as i64;
                let records = Vec::from_iter(records.iter().map(|record| &**record));
                let inserted = client
                    .query_typed_one(
                        &insert,
                        &[(&first, Type::INT8), (&records, Type::BYTEA_ARRAY)],
                    )
                    .await;
                match inserted {
                    Err(error) if error.code() == Some(&SqlState::UNIQUE_VIOLATION) => Ok(Some(0)),
                    row => row?.try_get::<_, Option<i64>>(0),
                }
            })
        });
        let connections = self.connections.clone();
        let table = self.table.clone();
        let announced = self.announced.clone();
        Box::pin(async move {
            match inserted.await? {
                // A successful write is not announced: the writing node reads its records back at the next poll.
                Some(inserted) if inserted == count => Ok(()),
                Some(_) => {
                    announced.announce(first);
                    Err(WriteError::Taken)
                }
                None => Err(WriteError::Rejected(without_key(&connections, &table))),
            }
        })
    }

    fn read(&self, after: u64) -> Records {
        TapeReader::new(self.connections.clone(), &self.table, self.announced.clone(), after)
            .records()
    }

    fn announce(&self, place: u64) {
        self.announced.announce(place);
    }

    fn ends(&self) -> BoxFuture<'_, Result<Ends, StoreError>> {
        ends(&self.connections, &self.table)
    }

    fn confirm_end(&self) -> Option<BoxFuture<'static, Result<u64, StoreError>>> {
        Some(confirmed_end::confirm_end(&self.connections, &self.table))
    }

    fn cut(&self, below: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(cut(&self.connections, &self.table, below, "true"))
    }

    fn properties(&self) -> TapeProperties {
        TapeProperties {
            guarantees: self.guarantees,
            record_bytes_max: RECORD_BYTES_MAX,
            // A second write would wait for the commit of the first, and then have a sync of its own.
            writes_in_flight_max: 1,
        }
    }
}

fn ends(
    connections: &Arc<Connections>,
    table: &str,
) -> BoxFuture<'static, Result<Ends, StoreError>> {
    let sql = format!("select coalesce(min(place), 1), coalesce(max(place), 0) from {table}");
    let ends = connections.run(|client| {
        Box::pin(async move {
            let row = client.query_typed_one(&sql, &[]).await?;
            let place = |column: usize| row.try_get(column).map(|place: i64| place as u64);
            Ok(Ends { first: place(0)?, last: place(1)? })
        })
    });
    Box::pin(async { Ok(ends.await?) })
}

/// Removes the records of the tape in `table` below the place `below`, while the SQL `condition` holds.
pub(super) async fn cut(
    connections: &Arc<Connections>,
    table: &str,
    below: u64,
    condition: &str,
) -> Result<(), StoreError> {
    let Ends { mut first, last } = ends(connections, table).await?;
    let below = below.min(last);
    if first >= below {
        return Ok(());
    }
    // The lock waits for inserts that saw an earlier end, since the delete would free their place again. Later
    // inserts see `last`, which stays. The delete alone would not wait: it takes `row exclusive`, like an
    // insert (PostgreSQL manual, "Table-Level Locks").
    let drain = format!(
        "set local lock_timeout = {CUT_LOCK_MILLIS}; lock table {table} in share row exclusive mode"
    );
    connections.execute(drain).await?;
    while first < below {
        first = below.min(first + CUT_RECORDS_MAX);
        let delete = format!("delete from {table} where place < {first} and {condition}");
        connections.execute(delete).await?;
    }
    Ok(())
}

catga_host::format_as!(Debug for PostgresTape, |tape| "PostgresTape({})", tape.table);
