//! How far each importer has copied. The source forgets no event beyond that.

use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_core::{Fault, FaultCode, Offset, StreamName};
use catga_journal::Journal;
use parking_lot::Mutex;
use prost::Message;

use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

const PREFIX: &str = "catga.agenda/importer/";
const STARTS: &str = "catga.agenda/copy-start/";

/// How often a cursor that advances is recorded.
pub(super) const RECORD_INTERVAL: Duration = Duration::from_secs(60);

/// When this node has last recorded the cursor of each importer. They are callers that the program names.
#[derive(Debug, Default)]
pub(crate) struct Importers(Mutex<VecMap<String, Duration>>);

fn key(importer: &str) -> StreamName {
    StreamName::from_stored([PREFIX, importer].concat())
}

/// Where a copy that begins now has begun.
#[derive(Clone, PartialEq, Message)]
struct Start {
    #[prost(fixed64, tag = "1")]
    copy: u64,
    #[prost(uint64, tag = "2")]
    offset: u64,
}

fn start_key(importer: &str) -> StreamName {
    StreamName::from_stored([STARTS, importer].concat())
}

/// The offset after which the copy `copy` begins: the `head` at its first read. An importer repeats that read if it is
/// restored from an earlier backup, and would otherwise miss the events of the steps that it has sent since.
pub(super) async fn start_of(
    commands: &Commands,
    importer: &str,
    copy: u64,
    head: Offset,
) -> Result<Offset, Fault> {
    let key = start_key(importer);
    let mut writes = Writes::default();
    let known = read::<Start>(&*commands.node.journal, &key).await?;
    if let Some((_, start)) = known.as_ref().filter(|(_, it)| it.copy == copy && copy != 0) {
        return Ok(Offset(start.offset));
    }
    writes.require(key.clone(), known.map(|(offset, _)| offset));
    writes.put(key, encode(&Start { copy, offset: head.0 }));
    commands.request_writes(writes).await.map(|()| head)
}

impl Importers {
    /// Records the cursor at once if the importer is new, or if the cursor has moved back.
    pub(super) async fn note(
        &self,
        commands: &Commands,
        importer: &str,
        stored: u64,
    ) -> Result<(), Fault> {
        let now = commands.node.host.now();
        let known = read(&*commands.node.journal, &key(importer)).await?;
        let is_recent = self.0.lock().get(importer).is_some_and(|at| now < *at + RECORD_INTERVAL);
        if known.is_some_and(|(_, it): (_, u64)| it == stored || (it < stored && is_recent)) {
            return Ok(());
        }
        let mut writes = Writes::default();
        writes.put(key(importer), encode(&stored));
        commands.request_writes(writes).await?;
        self.0.lock().insert(importer.to_owned(), now);
        Ok(())
    }
}

/// The name and the recorded cursor of each importer.
pub(crate) async fn all(journal: &dyn Journal) -> Result<Vec<(String, Offset)>, Fault> {
    let mut scan = RecordScan::new(journal, PREFIX, "");
    let mut all = Vec::new();
    while let Some(ScannedRecord { name, record, .. }) = scan.next::<u64>().await? {
        all.push((name, Offset(record)));
    }
    Ok(all)
}

/// Lets the source forget events that `importer` has not copied.
pub(crate) async fn forget(commands: &Commands, importer: &str) -> Result<(), Fault> {
    let all = all(commands.node.current_journal().await?).await?;
    if all.iter().all(|(name, _)| name != importer) {
        let names: Vec<_> = all.into_iter().map(|(name, _)| name).collect();
        let message = format!("`{importer}` copies no events; the importers are {names:?}");
        return Err(Fault::new(FaultCode::NotFound, message));
    }
    let mut writes = Writes::default();
    writes.delete(key(importer));
    writes.delete(start_key(importer));
    commands.request_writes(writes).await
}
