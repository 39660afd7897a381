//! Scans the records of the open (not yet ended) sagas, and visits those that pass a filter. `Sagas::find`,
//! `Sagas::list` and `Sagas::groups` are built on this.
//!
//! The records are sorted by the saga's name, `COMMAND/KEY[/PRINCIPAL]`. So if the filter has a command or a key
//! prefix, the scan can jump over the other records. For example, to find keys that begin with `o-17`, it jumps to
//! `PlaceOrder/o-17`, reads the matches, and then jumps to the next command.

use catga_host::BoxFuture;
use catga_vocabulary::Fault;

use super::search::IsSpent;
use super::seen::{check_seen, was_seen};
use crate::command::jobs::ids::saga_stream;
use crate::sagas::{PREFIX, SagaFilter, SagaId, SagaRecord, Sagas};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

/// Where a scan has stopped.
pub(super) struct ScanEnd {
    /// The name of the saga at which the next page begins; `None` if the scan has reached the end.
    pub(super) next: Option<String>,
    /// How many records the scan has examined, whether or not they passed the filter.
    pub(super) examined: u64,
}

impl<'a> Sagas<'a> {
    /// Calls `visit` with the name and the record of each open saga that passes `filter`, beginning at the name `from`.
    ///
    /// The scan stops early when `is_spent` reports that the time is up, or when `visit` returns false. The next page
    /// then begins with the saga that was not taken. [`SagaFilter::cause`] is not checked here; `visit` must do that.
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
                check_seen(seen, journal)?;
            }

            // Stored names have an escaped command and key. Escape the filter's command and key in the same way to
            // compare them.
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
                // Stop at the first name without the wanted `COMMAND/KEY` prefix. Names are sorted, so no later one has
                // it.
                if name_prefix.as_ref().is_some_and(|prefix| !name.starts_with(prefix)) {
                    break;
                }
                // Examine at least one record even if the time is already up, so that each page makes progress.
                if examined > 0 && is_spent() {
                    return Ok(ScanEnd { next: Some(saga.name), examined });
                }

                let (command, rest) = name.split_once('/').unwrap_or((name, ""));
                if !rest.starts_with(key_prefix) {
                    let jump_to = if rest < key_prefix {
                        [command, "/", key_prefix].concat()
                    } else {
                        // The scan is past this command's wanted keys, so jump to the next command. Appending `0` does
                        // that: `PlaceOrder0` sorts after every `PlaceOrder/…`, since `0` follows `/` in ASCII.
                        [command, "0"].concat()
                    };
                    scan = RecordScan::new(journal, PREFIX, &jump_to);
                } else if filter.wants_record(record) {
                    // Check `filter.seen` and `filter.text` last, since they may have to read the saga's events.
                    let mut passes = match filter.seen {
                        Some(seen) => was_seen(seen, journal, &saga).await?,
                        None => true,
                    };
                    if passes && filter.text.is_some() {
                        let id = SagaId::named(name);
                        passes = self.match_in_run(filter, &id, record).await?.is_some();
                    }
                    // If `visit` returns false, its page is full, and the next page begins with this saga.
                    if passes && !visit(name, record) {
                        return Ok(ScanEnd { next: Some(saga.name), examined });
                    }
                }
                examined += 1;
            }
            Ok(ScanEnd { next: None, examined })
        })
    }

    /// Searches the events of an open saga's current run for `filter.text`. Returns the first matching field and its
    /// value, or `None` if nothing matches or the filter has no text.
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
