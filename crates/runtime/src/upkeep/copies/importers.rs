//! How far each importer has copied. The source forgets no event beyond that.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_core::{Fault, FaultCode, Offset, StreamName};
use catga_journal::Journal;
use parking_lot::Mutex;

use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::jobs::agenda::listing::{RecordScan, ScannedRecord};

const PREFIX: &str = "catga.agenda/importer/";

/// How often a cursor that advances is recorded.
pub(super) const RECORD_INTERVAL: Duration = Duration::from_secs(60);

/// When this node has last recorded the cursor of each importer. They are callers that the program names.
#[derive(Debug, Default)]
pub(crate) struct Importers(Mutex<BTreeMap<String, Duration>>);

fn key(importer: &str) -> StreamName {
    StreamName::from_stored([PREFIX, importer].concat())
}

impl Importers {
    /// Records the cursor at once if the importer is new, or if the cursor has moved back.
    pub(super) async fn note(
        &self,
        commands: &Commands,
        importer: &str,
        stored: u64,
    ) -> Result<(), Fault> {
        let (now, known) =
            (commands.node.host.now(), read(&*commands.node.journal, &key(importer)).await?);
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
    let (mut scan, mut all) = (RecordScan::new(journal, PREFIX, ""), Vec::new());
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
    commands.request_writes(writes).await
}
