//! Begins to read a tape, after checking that it still has the records that this node has read.

use std::sync::Arc;

use catga_host::timeout;
use catga_journal::failpoints::Failpoint;
use catga_journal::{Guarantees, Survives};
use futures_util::StreamExt;

use crate::format::record::{Point, Record, RecordError};
use crate::pipeline::{WRITE_BYTES, WRITE_RECORDS_MAX};
use crate::shared::TapeShared;
use crate::window::Window;
use crate::{Ends, Records, StoreError, WriteError};

/// The distance from the window to the record whose `seen` is checked. Nearer records may be late writes of a lost
/// history.
const WITNESS_DISTANCE: u64 = 1024;

/// One attempt to compare the tape with the records that the node has read before.
#[derive(Debug)]
pub(crate) struct AttachAttempt {
    pub(crate) shared: Arc<TapeShared>,
    pub(crate) window: Arc<Window>,
    /// The start of the window before a restart, which empties it.
    pub(crate) reload_from: Option<Point>,
    /// The place of the last applied entry, which may be beyond the window.
    pub(crate) applied: u64,
    /// The hash of the last record that counted, up to the end of the window.
    pub(crate) last_counted: u64,
}

/// A tape that matches the records that the node has read.
pub(crate) struct AttachedTape {
    /// The records after the window.
    pub(crate) records: Records,
    /// The last place of the tape before the comparison.
    pub(crate) end: u64,
    pub(crate) reloaded: Option<Window>,
}

#[derive(Debug)]
pub(crate) enum AttachError {
    /// Another attempt may succeed.
    Store(String),
    /// The tape begins after the next place, or no remaining record confirms the node's history.
    Cut,
    /// The tape ends at this place. This node has read the next record before, but cannot rewrite it.
    Short(u64),
    /// The tape diverges at this place or later.
    Differs(u64),
    Unreadable(u64, RecordError),
}

impl From<StoreError> for AttachError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Missing(why) => Self::Store(format!(
                "{why}: bring the server's data back. If it is gone, keep the data directories, stop all nodes, and \
                 run `backup --stopped DATA_DIR --into BACKUP_DIR` for each. Then run the `restore` that the last of \
                 these prints, on one node only"
            )),
            other => Self::Store(other.to_string()),
        }
    }
}

impl AttachAttempt {
    pub(crate) async fn run(self) -> Result<AttachedTape, AttachError> {
        let ends = self.shared.tape().ends().await?;
        Box::pin(self.check_durability()).await?;
        let end = self.window.end();
        if ends.first > end.place + 1 {
            return Err(AttachError::Cut);
        }
        if ends.last < self.applied && end.place < self.applied {
            return Err(AttachError::Short(ends.last));
        }
        // Running hashes cannot be compared across a cut.
        let reload_from = self.reload_from.filter(|from| ends.first <= from.place + 1);
        let start = reload_from.unwrap_or_else(|| self.window.start()).place.max(ends.first - 1);
        if start == end.place && end.place > 0 {
            self.confirm(ends).await?;
        }
        let (records, reloaded) = match reload_from {
            Some(from) => self.reload(from, ends).await.map(|(rest, all)| (rest, Some(all)))?,
            None => (self.compare(ends).await?, None),
        };
        Ok(AttachedTape { records, end: ends.last, reloaded })
    }

    /// Fails if a record would survive less than is required. After a restart or a failover, the server may have other
    /// settings than at the start of the node.
    async fn check_durability(&self) -> Result<(), AttachError> {
        let required = self.shared.survives_min.get().copied().unwrap_or(Survives::Nothing);
        if required == Survives::Nothing {
            return Ok(());
        }
        let store = &self.shared.store;
        let tape = store.open(self.shared.genesis().incarnation).await?;
        let Guarantees { survives, remedy, .. } = tape.properties().guarantees;
        if survives >= required {
            return Ok(());
        }
        let remedy = if remedy.is_empty() { "give the journal three replicas" } else { remedy };
        Err(AttachError::Store(format!(
            "{store} may now lose acknowledged commands: they survive `{survives}`, and `{required}` is required; \
             {remedy}. The node then continues by itself"
        )))
    }

    /// Verifies the end of the window by a later writer's running hash, when no record can be compared directly.
    async fn confirm(&self, ends: Ends) -> Result<(), AttachError> {
        let end = self.window.end();
        if ends.last < end.place {
            return Err(AttachError::Short(ends.last));
        }
        let witness = self.record_at(ends.last.min(end.place + WITNESS_DISTANCE)).await?;
        let is_on_tape =
            |seen: &Point| (ends.first - 1).max(1) <= seen.place && seen.place <= ends.last;
        let Some(seen) = witness.header.map(|header| header.seen).filter(is_on_tape) else {
            return self.confirm_by_chain(ends).await;
        };
        let (mut at, to) = if seen.place < end.place { (seen, end) } else { (end, seen) };
        let mut records = self.shared.tape().read(at.place);
        while at.place < to.place {
            at = at.next(self.next_record(&mut records, at.place + 1).await?.hash);
        }
        // The loss may begin at any place that was cut.
        let from = self.reload_from.unwrap_or_else(|| self.window.start());
        if at == to { Ok(()) } else { Err(AttachError::Differs(from.place + 1)) }
    }

    /// Looks for the last record that counted, or its successor, at the end of the window and at the next place.
    async fn confirm_by_chain(&self, ends: Ends) -> Result<(), AttachError> {
        let end = self.window.end().place;
        for place in end.max(ends.first)..=ends.last.min(end + 1) {
            let Record { hash, header, .. } = self.record_at(place).await?;
            if hash == self.last_counted
                || header.is_some_and(|header| header.after == self.last_counted)
            {
                return Ok(());
            }
        }
        Err(AttachError::Cut)
    }

    /// Fills a new window from the tape, and compares the running hash at its end.
    async fn reload(&self, from: Point, ends: Ends) -> Result<(Records, Window), AttachError> {
        let end = self.window.end();
        if ends.last < end.place {
            return Err(AttachError::Short(ends.last));
        }
        let mut window = Window::new(from, self.window.bytes_max());
        let mut records = self.shared.tape().read(from.place);
        for place in from.place + 1..=end.place {
            window.push(self.next_record(&mut records, place).await?, None, None);
        }
        if window.end() != end {
            return Err(AttachError::Differs(from.place + 1));
        }
        Ok((records, window))
    }

    /// Compares the window with the tape, and writes the records that are missing at its end.
    async fn compare(&self, ends: Ends) -> Result<Records, AttachError> {
        let start = self.window.start().place.max(ends.first - 1);
        let end = self.window.end().place;
        if ends.last < start {
            return Err(AttachError::Short(ends.last));
        }
        let mut records = self.shared.tape().read(start);
        let mut last = ends.last;
        for place in start + 1..=end {
            if place > last {
                last = self.write_again(place).await?;
            }
            let found = self.next(&mut records, place).await?;
            let is_compared = place == end || !Failpoint::LastRecordCompared.is_active();
            if is_compared && self.window.record(place) != Some(&found) {
                return Err(AttachError::Differs(place));
            }
        }
        Ok(records)
    }

    /// Writes records from `first` on, and returns the new end of the tape.
    async fn write_again(&self, first: u64) -> Result<u64, AttachError> {
        let mut records = Vec::new();
        let mut bytes = 0;
        while records.len() < WRITE_RECORDS_MAX
            && bytes < WRITE_BYTES
            && let Some(record) = self.window.record(first + records.len() as u64)
        {
            bytes += record.len();
            records.push(record.clone());
        }
        let node = self.shared.name();
        let store = &self.shared.store;
        let count = records.len();
        tracing::warn!(%node, %store, first, count, "the store has lost records: writing them again");
        // First, so that no entry counts after the repair while the loss is unknown.
        store.note_write_back(self.shared.genesis().incarnation, first).await?;
        let tape = self.shared.tape();
        match tape.write(first, records).await {
            Ok(()) => Ok(first + count as u64 - 1),
            // Another node may have been faster.
            Err(WriteError::Taken) => match tape.ends().await?.last {
                last if last >= first => Ok(last),
                _ => Err(AttachError::Store(format!("{store} is losing records"))),
            },
            Err(error) => Err(AttachError::Store(error.to_string())),
        }
    }

    async fn record_at(&self, place: u64) -> Result<Record, AttachError> {
        self.next_record(&mut self.shared.tape().read(place - 1), place).await
    }

    async fn next_record(&self, records: &mut Records, place: u64) -> Result<Record, AttachError> {
        let record = Record::decode(self.next(records, place).await?);
        record.map_err(|error| AttachError::Unreadable(place, error))
    }

    /// Reads the record at `place`, which the tape is known to have.
    async fn next(&self, records: &mut Records, place: u64) -> Result<bytes::Bytes, AttachError> {
        let TapeShared { host, options, store, .. } = &*self.shared;
        // Longer than an adapter may take to begin reading.
        match timeout(&**host, 4 * options.timing.answer_timeout, records.next()).await {
            Ok(Some(Ok((at, bytes)))) if at == place => {
                let mut view = self.shared.view();
                if place > view.compared_place {
                    view.compared_place = place;
                    view.progress_at = host.now();
                }
                Ok(bytes)
            }
            Ok(Some(Err(error))) => Err(error.into()),
            _ => Err(AttachError::Store(format!("{store} does not return place {place}"))),
        }
    }
}
