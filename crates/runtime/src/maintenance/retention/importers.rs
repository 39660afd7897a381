//! Records how far other applications have copied this journal's events, so that retention keeps the rest for them.
//!
//! Suppose that `billing` imports the events of `shop`. Then `billing` is an *importer*, and `shop` is its *source*.
//! This code runs in the source. An importer's *cursor* is the offset up to which it has stored the source's events.
//!
//! The source forgets no event after the lowest cursor. It learns of an importer at the importer's first read, and
//! keeps the cursor until an operator removes the importer. An importer that is declared with `from_now` skips the
//! events from before its first read. The source then also records where that importer's copy of the events starts.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode, Offset, StreamName};
use parking_lot::Mutex;
use prost::Message;

use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

/// The prefix of the records that hold the cursor of each importer.
const CURSORS: &str = "catga.agenda/importer/";

/// The prefix of the records that hold a [`Start`].
const STARTS: &str = "catga.agenda/copy-start/";

/// An advancing cursor is recorded at most this often, since each write costs an effect.
pub(crate) const RECORD_INTERVAL: Duration = Duration::from_secs(60);

/// For each importer, the time at which this node last recorded its cursor. The map needs no size limit, since the
/// program lists the callers that may import.
#[derive(Debug, Default)]
pub(crate) struct Importers(Mutex<BTreeMap<String, Duration>>);

/// Where an importer that is declared with `from_now` has started to copy events.
#[derive(Clone, PartialEq, Message)]
struct Start {
    /// The id that the importer has given to its copy of the events; zero if it has sent no id.
    #[prost(fixed64, tag = "1")]
    copy: u64,
    /// The offset after which the copy begins.
    #[prost(uint64, tag = "2")]
    offset: u64,
}

fn cursor_key(importer: &str) -> StreamName {
    StreamName::from_stored([CURSORS, importer].concat())
}

fn start_key(importer: &str) -> StreamName {
    StreamName::from_stored([STARTS, importer].concat())
}

/// Returns the offset after which a `from_now` importer begins to copy. The first call for a `copy_id` records and
/// returns `head`, the current end of the journal. Later calls with the same nonzero id return the recorded offset.
///
/// An importer repeats its first read if it is restored from a backup that was made before that read. It must then get
/// the same offset, or it would miss the events that its own saga steps have caused in the source since then.
pub(crate) async fn start_of(
    commands: &Commands,
    importer: &str,
    copy_id: u64,
    head: Offset,
) -> Result<Offset, Fault> {
    let key = start_key(importer);
    let mut writes = Writes::default();
    let known = read::<Start>(&*commands.node.journal, &key).await?;
    if let Some((_, start)) = &known
        && start.copy == copy_id
        && copy_id != 0
    {
        return Ok(Offset(start.offset));
    }

    writes.require(key.clone(), known.map(|(offset, _)| offset));
    writes.put(key, encode(&Start { copy: copy_id, offset: head.0 }));
    commands.request_writes(writes).await.map(|()| head)
}

impl Importers {
    /// Notes that `importer` has stored this journal's events up to the offset `stored`.
    ///
    /// A cursor that advances is recorded at most once in [`RECORD_INTERVAL`], since a stale record is harmless: events
    /// are merely kept longer. The cursor of a new importer, or a cursor that has moved back, is recorded at once.
    pub(crate) async fn note(
        &self,
        commands: &Commands,
        importer: &str,
        stored: u64,
    ) -> Result<(), Fault> {
        let now = commands.node.host.now();
        let known = read::<u64>(&*commands.node.journal, &cursor_key(importer)).await?;
        let is_recent = self.0.lock().get(importer).is_some_and(|at| now < *at + RECORD_INTERVAL);
        if let Some((_, recorded)) = known
            && (recorded == stored || (recorded < stored && is_recent))
        {
            return Ok(());
        }

        let mut writes = Writes::default();
        writes.put(cursor_key(importer), encode(&stored));
        commands.request_writes(writes).await?;
        self.0.lock().insert(importer.to_owned(), now);
        Ok(())
    }
}

/// The name and the recorded cursor of each importer.
pub(crate) async fn all(journal: &dyn Journal) -> Result<Vec<(String, Offset)>, Fault> {
    let mut scan = RecordScan::new(journal, CURSORS, "");
    let mut all = Vec::new();
    while let Some(ScannedRecord { name, record, .. }) = scan.next::<u64>().await? {
        all.push((name, Offset(record)));
    }
    Ok(all)
}

/// Removes the records of `importer`, so that the source may forget the events that `importer` has not copied.
pub(crate) async fn forget(commands: &Commands, importer: &str) -> Result<(), Fault> {
    let importers = all(commands.node.current_journal().await?).await?;
    if importers.iter().all(|(name, _)| name != importer) {
        let names: Vec<_> = importers.into_iter().map(|(name, _)| name).collect();
        let message = format!("`{importer}` copies no events; the importers are {names:?}");
        return Err(Fault::new(FaultCode::NotFound, message));
    }

    let mut writes = Writes::default();
    writes.delete(cursor_key(importer));
    writes.delete(start_key(importer));
    commands.request_writes(writes).await
}
