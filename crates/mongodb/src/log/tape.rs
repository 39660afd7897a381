use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::Guarantees;
use catga_tape::adapter::{Announcements, RecordReader, check_record_sizes};
use catga_tape::{Ends, Records, StoreError, Tape, TapeProperties, WriteError};
use parking_lot::Mutex;

use super::collection::{Collection, Floor, Span};
use super::reader::TapeReader;

const RECORD_BYTES_MAX: usize = 1 << 20;

/// Half of MongoDB's limit for a document. The log writes less than 5 MiB at once.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// The most records that one command deletes, so that it does not time out.
const CUT_RECORDS_MAX: u64 = 10_000;

/// A collection with one document for each write.
#[derive(Clone)]
pub(super) struct MongoTape {
    collection: Collection,
    /// The last write of this tape if it has succeeded, and the epoch before it.
    written: Arc<Mutex<Option<(Span, u64)>>>,
    announced: Announcements,
    guarantees: Guarantees,
}

impl MongoTape {
    pub(super) fn new(collection: Collection, guarantees: Guarantees) -> Self {
        Self {
            collection,
            written: Arc::default(),
            announced: Announcements::default(),
            guarantees,
        }
    }

    async fn append(&self, first: u64, records: Vec<Bytes>) -> Result<(), WriteError> {
        check_record_sizes(&records, RECORD_BYTES_MAX)?;
        let bytes: usize = records.iter().map(Bytes::len).sum();
        if bytes > BATCH_BYTES_MAX {
            let why = format!("a write has {bytes} bytes, the limit is {BATCH_BYTES_MAX}");
            return Err(WriteError::Rejected(StoreError::Unusable(why)));
        }
        let epoch = self.collection.connections.server.topology.epoch();
        let written = self.written.lock().take();
        let previous = match written {
            Some((span, then)) if then == epoch && span.last + 1 == first => Some(span),
            _ => self.read_end().await.map_err(WriteError::Rejected)?,
        };
        if previous.map_or(0, |previous| previous.last) + 1 != first {
            return Err(WriteError::Taken);
        }
        if records.is_empty() {
            return Ok(());
        }
        let span = Span { first, last: first + records.len() as u64 - 1 };
        if !self.collection.insert(span, &records).await? {
            return Err(WriteError::Taken);
        }
        // The batch is stored now, so no error is a rejection.
        let floor = self.collection.floor(previous).await;
        if first < floor.map_err(|error| WriteError::Unknown(error.to_string()))?.batch {
            return Err(WriteError::Taken);
        }
        *self.written.lock() = Some((span, epoch));
        Ok(())
    }

    /// The last batch of a tape that exists.
    async fn read_end(&self) -> Result<Option<Span>, StoreError> {
        let last = self.collection.last().await?;
        self.collection.floor(None).await.map(|_| last)
    }
}

impl Tape for MongoTape {
    fn write(&self, first: u64, records: Vec<Bytes>) -> BoxFuture<'static, Result<(), WriteError>> {
        let this = self.clone();
        Box::pin(async move {
            let written = this.append(first, records).await;
            // A successful write is not announced: the writing node reads its records back at the next poll.
            if written == Err(WriteError::Taken) {
                this.announce(first);
            }
            written
        })
    }

    fn read(&self, after: u64) -> Records {
        TapeReader::new(self.collection.clone(), self.announced.clone(), after).records()
    }

    fn announce(&self, place: u64) {
        self.announced.announce(place);
    }

    fn ends(&self) -> BoxFuture<'_, Result<Ends, StoreError>> {
        Box::pin(async {
            let floor = self.collection.floor(None).await?;
            // It is above the floor if another program has deleted the beginning.
            let first = self.collection.first_from(floor.batch).await?;
            let first = first.map_or(floor.place, |batch| batch.first.max(floor.place));
            let last = self.collection.last().await?;
            Ok(last.map_or(Ends { first: 1, last: 0 }, |batch| Ends { first, last: batch.last }))
        })
    }

    fn cut(&self, below: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let collection = &self.collection;
            let Some(batch) = collection.last_up_to(below).await? else { return Ok(()) };
            collection.raise(Floor { place: below.min(batch.last), batch: batch.first }).await?;
            let floor = collection.floor(None).await?;
            while let Some(lowest) = collection.first_from(1).await?
                && lowest.first < floor.batch
            {
                collection.delete_below(floor.batch.min(lowest.first + CUT_RECORDS_MAX)).await?;
            }
            Ok(())
        })
    }

    fn properties(&self) -> TapeProperties {
        TapeProperties {
            guarantees: self.guarantees,
            record_bytes_max: RECORD_BYTES_MAX,
            // A batch is inserted only when a majority has the one before it.
            writes_in_flight_max: 1,
        }
    }
}

catga_host::format_as!(Debug for MongoTape, |tape| "MongoTape({})", tape.collection);
