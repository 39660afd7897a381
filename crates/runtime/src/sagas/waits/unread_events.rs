//! Keeps retention from forgetting an event that a waiting saga has not read yet.
//!
//! Suppose a saga waits for `Paid` and is paused, and the payment arrives meanwhile. The saga reads that event only
//! when it goes on, which may be months later. So retention asks [`saga_needing`] before it forgets events of a stream.

use std::collections::{BTreeMap, BTreeSet};

use catga_journal::{Journal, KeptFrom};
use catga_vocabulary::{Fault, Offset, StreamName};

use super::event_waits::{WaitRecord, build_of_waits, prefix_of_waits};
use crate::base::race::yield_now;
use crate::sagas::records::event::EventCursor;
use crate::sagas::records::instance::Instance;
use crate::sagas::{SagaId, SagaRuntime};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

/// The number of events in one read.
const PAGE: usize = 1000;

/// Finds a saga whose recorded wait may still need an event that is about to be forgotten, and returns its name. `kept`
/// is the first event of `stream` that stays.
pub(crate) async fn saga_needing(
    sagas: &SagaRuntime,
    stream: &StreamName,
    kept: KeptFrom,
) -> Result<Option<String>, Fault> {
    let journal = sagas.scheduler.journal();
    let prefix = prefix_of_waits(stream.as_str());
    let mut waits = RecordScan::new(journal, &prefix, "");
    let mut next = waits.next::<WaitRecord>().await?;
    // Most streams have no waits, so their events need not be read.
    if next.is_none() {
        return Ok(None);
    }

    let newest = newest_by_name(journal, stream, kept).await?;
    // If one saga has several waits for the same events, check only the first. These waits share a cursor, so the
    // result would be the same, and each check loads the saga.
    let mut checked = BTreeSet::new();
    while let Some(ScannedRecord { name, record, .. }) = next {
        // Check only the newest event that this wait could match. If the saga is past that one, it is past all of them.
        let newest_awaited = newest
            .iter()
            .filter(|(event_name, _)| record.may_await(event_name, build_of_waits(sagas)))
            .map(|(_, event)| *event)
            .max_by_key(|event| event.version);
        // The name of a wait record is `STEP/SAGA`.
        if let Some(event) = newest_awaited
            && let Some((step, saga_name)) = name.split_once('/')
            && let Ok(step) = step.parse::<usize>()
            && checked.insert(format!("{saga_name:?} {:?} {}", record.names, event.version))
        {
            let id = SagaId::named(saga_name);
            if is_unread(journal, &id, step, &record, event).await? {
                return Ok(Some(id.to_string()));
            }
            yield_now().await;
        }
        next = waits.next::<WaitRecord>().await?;
    }
    Ok(None)
}

/// True if the `wait` of `step` in the saga `id` may still receive `event`.
async fn is_unread(
    journal: &dyn Journal,
    id: &SagaId,
    step: usize,
    wait: &WaitRecord,
    event: EventCursor,
) -> Result<bool, Fault> {
    let saga = Instance::load(journal, id).await?;
    let Some(saga) = saga.filter(|saga| !saga.has_ended()) else { return Ok(false) };
    let Some(step) = saga.history.steps.get(step).filter(|step| step.is_open()) else {
        // The saga has advanced since its wait record was read. It may have begun another wait, which the scan of the
        // records may miss. So the event is kept, to be safe.
        return Ok(true);
    };

    let cursor = saga.event_cursor(journal, &step.plan, &wait.names).await?;
    Ok(event.offset >= cursor.offset && event.version > cursor.version)
}

/// Reads the events of `stream` before `kept`, and returns the last event of each name.
async fn newest_by_name(
    journal: &dyn Journal,
    stream: &StreamName,
    kept: KeptFrom,
) -> Result<BTreeMap<String, EventCursor>, Fault> {
    let mut newest = BTreeMap::new();
    let mut after = Offset::ZERO;
    loop {
        let page = journal.stream_page(stream, after, PAGE).await?;
        for event in page.events.iter().filter(|event| event.meta.version < kept.version) {
            newest.insert(event.name.to_string(), EventCursor::of(&event.meta));
        }

        let has_reached_kept = page.upto >= kept.offset;
        let has_no_more = page.upto <= after;
        if has_reached_kept || has_no_more {
            return Ok(newest);
        }
        after = page.upto;
        yield_now().await;
    }
}
