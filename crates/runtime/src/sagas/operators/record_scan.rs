//! Scans the records of the open sagas, and visits those that pass a filter. Searches and groups are built on this.
//!
//! The records are sorted by their names, `COMMAND/KEY[/PRINCIPAL]`. So a filter on the command or on the beginning of
//! the key lets the scan jump over the other records. For example, a search for keys that begin with `o-17` reads only
//! a few records of each command.

use catga_core::Fault;
use catga_host::BoxFuture;

use super::search::IsSpent;
use crate::command::sends::ids::saga_stream;
use crate::sagas::{PREFIX, SagaFilter, SagaId, SagaRecord, Sagas};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

/// Where a scan has stopped.
pub(super) struct ScanEnd {
    /// The name of the first saga that the scan has not dealt with; none if no saga is left.
    pub(super) next: Option<String>,
    /// The number of records that the scan has dealt with.
    pub(super) examined: u64,
}

impl<'a> Sagas<'a> {
    /// Calls `visit` with the name and the record of each open saga that passes `filter`, beginning at the name `from`.
    ///
    /// The scan stops when its time is spent, or when `visit` refuses a saga by returning false. It does not check
    /// [`SagaFilter::cause`], which is left to `visit`.
    pub(super) fn scan_records(
        self,
        filter: &'a SagaFilter,
        from: &'a str,
        is_spent: IsSpent<'a>,
        visit: &'a mut (dyn FnMut(&str, &SagaRecord) -> bool + Send),
    ) -> BoxFuture<'a, Result<ScanEnd, Fault>> {
        Box::pin(async move {
            let journal = self.0.scheduler.journal();
            if let Some(seen) = filter.seen {
                seen.check(journal)?;
            }

            // The parts of a name are escaped, so the command and the key of the filter must be escaped too.
            let escaped_name = |command: &str| {
                saga_stream(command, &filter.key, None).as_str()[PREFIX.len()..].to_owned()
            };
            let name_prefix = filter.command.as_deref().map(escaped_name);
            let name_without_command = escaped_name("");
            let key_prefix = name_without_command.trim_start_matches('/');

            let first_name = from.max(name_prefix.as_deref().unwrap_or(""));
            let mut scan = RecordScan::new(journal, PREFIX, first_name);
            let mut examined = 0;
            while let Some(saga) = scan.next::<SagaRecord>().await? {
                let ScannedRecord { name, record, .. } = &saga;
                // The names are sorted, so no later name has the prefix either.
                if name_prefix.as_ref().is_some_and(|prefix| !name.starts_with(prefix)) {
                    break;
                }
                // The first record is examined even without time, so that each page makes progress.
                if examined > 0 && is_spent() {
                    return Ok(ScanEnd { next: Some(saga.name), examined });
                }

                let (command, rest) = name.split_once('/').unwrap_or((name, ""));
                if !rest.starts_with(key_prefix) {
                    let jump_to = if rest < key_prefix {
                        [command, "/", key_prefix].concat()
                    } else {
                        // The wanted keys of this command are behind the scan. `COMMAND0` sorts after every
                        // `COMMAND/…`, since `0` follows `/` in ASCII.
                        [command, "0"].concat()
                    };
                    scan = RecordScan::new(journal, PREFIX, &jump_to);
                } else if filter.wants_record(record) {
                    // These two conditions come last, since they may read the events of the saga.
                    let mut passes = match filter.seen {
                        Some(seen) => seen.includes(journal, &saga).await?,
                        None => true,
                    };
                    if passes && filter.text.is_some() {
                        let id = SagaId::of_job(name);
                        passes = self.match_in_run(filter, &id, record).await?.is_some();
                    }
                    // The visitor has no room for this saga, so the next page begins with it.
                    if passes && !visit(name, record) {
                        return Ok(ScanEnd { next: Some(saga.name), examined });
                    }
                }
                examined += 1;
            }
            Ok(ScanEnd { next: None, examined })
        })
    }

    /// Searches the current run of an open saga for the text of `filter`, and returns the first field and value that
    /// match. None if nothing matches, or if the filter has no text.
    pub(super) async fn match_in_run(
        self,
        filter: &SagaFilter,
        id: &SagaId,
        record: &SagaRecord,
    ) -> Result<Option<String>, Fault> {
        if filter.text.is_none() {
            return Ok(None);
        }
        let scheduler = &self.0.scheduler;
        let run = scheduler.journal().stream_after(id.stream(), record.run_start).await?;
        Ok(run.events.iter().find_map(|event| filter.match_in(event, &scheduler.catalog)))
    }
}
