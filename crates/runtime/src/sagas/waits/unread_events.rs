//! Finds the sagas that wait for an already recorded event, so that retention keeps the event.

use std::collections::BTreeSet;

use catga_core::sorted::VecMap;
use catga_core::{Fault, Offset, StreamName};
use catga_journal::{Journal, KeptFrom};

use super::event_waits::{WaitRecord, build_of_waits, waits_of};
use crate::base::race::yield_now;
use crate::sagas::records::event::EventCursor;
use crate::sagas::records::instance::Instance;
use crate::sagas::{SagaId, SagaRuntime};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

/// The number of events in one read.
const PAGE: usize = 1000;

/// The name of a saga with a recorded wait that may need an event of `stream` before `kept`.
pub(crate) async fn saga_needing(
    sagas: &SagaRuntime,
    stream: &StreamName,
    kept: KeptFrom,
) -> Result<Option<String>, Fault> {
    let journal = sagas.scheduler.journal();
    let prefix = waits_of(stream.as_str());
    let mut waits = RecordScan::new(journal, &prefix, "");
    let mut next = waits.next::<WaitRecord>().await?;
    if next.is_none() {
        return Ok(None);
    }
    let newest = newest_by_name(journal, stream, kept).await?;
    // The waits of one saga for the same events have one cursor, so it is loaded once.
    let mut checked = BTreeSet::new();
    while let Some(ScannedRecord { name, record, .. }) = next {
        let event = newest
            .iter()
            .filter(|(name, _)| record.may_await(name, build_of_waits(sagas)))
            .map(|(_, event)| *event)
            .max_by_key(|event| event.version);
        if let Some(event) = event
            && let Some((step, job)) = name.split_once('/')
            && let Ok(step) = step.parse::<usize>()
            && checked.insert(format!("{job:?} {:?} {}", record.names, event.version))
        {
            let id = SagaId::of_job(job);
            if is_unread(journal, &id, (step, &record), event).await? {
                return Ok(Some(id.to_string()));
            }
            yield_now().await;
        }
        next = waits.next::<WaitRecord>().await?;
    }
    Ok(None)
}

/// True if the wait of `step` may still receive `event`.
async fn is_unread(
    journal: &dyn Journal,
    id: &SagaId,
    (step, wait): (usize, &WaitRecord),
    event: EventCursor,
) -> Result<bool, Fault> {
    let saga = Instance::load(journal, id).await?;
    let Some(saga) = saga.filter(|saga| !saga.has_ended()) else { return Ok(false) };
    // The saga has advanced since its wait was read, and the scan may miss its next wait.
    let Some(step) = saga.history.steps.get(step).filter(|step| step.is_open()) else {
        return Ok(true);
    };
    let cursor = saga.event_cursor(journal, &step.plan, &wait.names).await?;
    Ok(event.offset >= cursor.offset && event.version > cursor.version)
}

/// The last event of each name in `stream` before `kept`.
async fn newest_by_name(
    journal: &dyn Journal,
    stream: &StreamName,
    kept: KeptFrom,
) -> Result<VecMap<String, EventCursor>, Fault> {
    let mut newest = VecMap::new();
    let mut after = Offset::ZERO;
    loop {
        let page = journal.stream_page(stream, after, PAGE).await?;
        for event in page.events.iter().filter(|event| event.meta.version < kept.version) {
            newest.insert(event.name.to_string(), EventCursor::of(&event.meta));
        }
        if page.upto >= kept.offset || page.upto <= after {
            return Ok(newest);
        }
        after = page.upto;
        yield_now().await;
    }
}
