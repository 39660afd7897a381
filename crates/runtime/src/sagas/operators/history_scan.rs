//! Finds sagas by their events, reading the history of the journal from its end backwards.
//!
//! An ended saga has no record, so only this scan can find it. For example, a search for the sagas that have answered
//! with a fault reads the events `catga.saga.answered`, newest first. The `next` of a page is the offset before which
//! the scan continues.
//!
//! Several events of one saga may match. The saga is listed only at the earliest, so that it appears on only one page.

use catga_core::{Fault, Offset, RecordedEvent, Timestamp};
use catga_journal::{Filter, Search};

use super::search::IsSpent;
use super::status::{code_of, outcome_of};
use crate::base::context::last_event;
use crate::base::race::yield_now;
use crate::command::sends::ids::SagaParts;
use crate::command::stored::read;
use crate::sagas::records::event::{ANSWERED, BEGAN, ENDED, SagaChange, SagaEvent};
use crate::sagas::{
    FoundSaga, FoundSagas, PREFIX, SagaFilter, SagaId, SagaRecord, SagaState, SagaSummary, Sagas,
};

/// The number of events in one read.
const EVENTS_PER_READ: usize = 256;

/// A scan reads this much further back than [`SagaFilter::since`]. The nodes' clocks differ, so events are not strictly
/// sorted by time.
const SKEW_MS: u64 = 600_000;

/// A callback for each event of a scan. It returns true if the caller adds the event to its own results, which reduces
/// the page's limit by one.
type Visit<'a> = &'a mut (dyn FnMut(&RecordedEvent) -> bool + Send);

impl Sagas<'_> {
    /// As [`find`](Self::find), for a `filter` that includes ended sagas.
    ///
    /// With `visit`, the scan reads all events and not only those of sagas. So the caller can search other streams in
    /// the same pass.
    #[doc(hidden)]
    pub async fn find_in_history(
        self,
        filter: &SagaFilter,
        from: &str,
        mut limit: usize,
        is_spent: IsSpent<'_>,
        mut visit: Option<Visit<'_>>,
    ) -> Result<FoundSagas, Fault> {
        let journal = self.0.scheduler.journal();
        let names = filter.event_names();
        let start = match from {
            "" => journal.applied().get().next(),
            from => Offset(from.parse().map_err(|_| {
                Fault::invalid(format!("`{from}` is not the `next` of a page of this search"))
            })?),
        };

        // `search` lets the journal skip whole ranges that have no event with these names. `events` filters what
        // remains.
        let mut search = Search::default();
        let mut events = Filter::All;
        if visit.is_none() {
            search.names = names.iter().map(|name| (*name).into()).collect();
            events = Filter::Names(names);
        }

        // Never stop while still at `start`, even if the time is spent, so that each page makes progress.
        let must_stop = |before, is_full| before < start && (is_full || is_spent());
        let mut found = FoundSagas::default();
        let mut before = start;
        'reads: while before.0 > 1 && !must_stop(before, found.items.len() >= limit) {
            let read_before = journal.skip_before(before, &search);
            let page = journal.page_before(read_before, &events, EVENTS_PER_READ).await?;
            for event @ RecordedEvent { name, meta, .. } in &page.events {
                // `next` is an offset, so the scan can stop only between two effects.
                let is_next_effect = meta.position.offset < before;
                if is_next_effect && must_stop(before, found.items.len() >= limit) {
                    break 'reads;
                }
                // The remaining events are too old for the filter, so there is no next page.
                if let Some(since) = filter.since
                    && meta.at.as_millis() + SKEW_MS < since.as_millis()
                {
                    return Ok(FoundSagas { complete: true, ..found });
                }

                if let Some(matched) = filter.match_in(event, &self.0.scheduler.catalog)
                    && let Some(saga) = self.saga_found_by(filter, event).await?
                {
                    let matched = filter.text.is_some().then_some(matched);
                    found.items.push(FoundSaga { matched, ..saga });
                }
                if let Some(visit) = &mut visit
                    && visit(event)
                {
                    limit = limit.saturating_sub(1);
                }

                // Count each saga once. If the scan reads several kinds of event, count only the saga's very first
                // event.
                if names.len() == 1 || (&**name == BEGAN && meta.version == 1) {
                    found.examined += 1;
                }
                before = meta.position.offset;
                found.back_to = Some(meta.at);
            }
            before = page.upto;
            yield_now().await;
        }

        let next = (before.0 > 1).then(|| before.0.to_string());
        let complete = next.is_none() || found.items.len() >= limit;
        Ok(FoundSagas { complete, next, ..found })
    }

    /// Returns the saga of the matching `event`, if that saga passes `filter` and has no earlier matching event.
    async fn saga_found_by(
        self,
        filter: &SagaFilter,
        event: &RecordedEvent,
    ) -> Result<Option<FoundSaga>, Fault> {
        let journal = self.0.scheduler.journal();
        let catalog = &self.0.scheduler.catalog;
        let stream = &event.meta.stream;
        let Some(id) = stream.as_str().strip_prefix(PREFIX).map(SagaId::of_job) else {
            return Ok(None);
        };

        let SagaParts { command, key, .. } = id.parts();
        let has_wanted_name = filter.command.as_ref().is_none_or(|wanted| *wanted == command)
            && key.starts_with(&filter.key);
        // `cause` and `seen` select a group of blocked or failing sagas. Only the scan of the records (`record_scan`)
        // supports them, so such a filter matches nothing here.
        let asks_for_group = filter.cause.is_some() || filter.seen.is_some();
        if !has_wanted_name || asks_for_group {
            return Ok(None);
        }

        // Skip the saga if an earlier event of it matches too. That check is not needed if the scan reads only answers
        // or only ends, since a saga has one of each.
        let matches = |earlier: &RecordedEvent| Ok(filter.match_in(earlier, catalog).is_some());
        if filter.event_names().len() > 1 && self.last_before(event, &matches).await?.is_some() {
            return Ok(None);
        }

        // A saga that has a record is still open.
        if let Some((_, record)) = read::<SagaRecord>(journal, stream).await? {
            if !filter.wants_record(&record) {
                return Ok(None);
            }
            return self.item_of_open(&id, &record).await.map(Some);
        }

        let last = last_event(journal, stream).await?;
        let Some(end) = last.filter(|last| &*last.name == ENDED) else { return Ok(None) };
        let SagaEvent { at_ms: ended_ms, summary: run, .. } = SagaEvent::of(&end)?;
        // Earlier builds did not record the run's start time in the last event. Use the end time instead.
        let began_ms = run.map_or(ended_ms, |run| run.began_ms);

        // An ended saga has no record, so build a placeholder record for the summary.
        let record = SagaRecord { version: end.meta.version, began_ms, ..SagaRecord::default() };
        let is_held = false;
        let summary = SagaSummary::of(&id, &record, is_held, &self.0.scheduler.node.error_texts);

        // This search is short, since only compensations are between the answer and the end.
        let answered = self.last_before(&end, &|event| Ok(&*event.name == ANSWERED)).await?;
        let answered = answered.as_ref().map(SagaEvent::of).transpose()?;
        let answer = match answered.and_then(|event| event.change) {
            Some(SagaChange::Answered(answer)) => Some(answer),
            _ => None,
        };
        let outcome = answer.as_ref().map(outcome_of);
        let has_wanted_outcome = filter.outcome.is_none() || filter.outcome == outcome;
        if !filter.wants_start(began_ms) || !has_wanted_outcome {
            return Ok(None);
        }

        Ok(Some(FoundSaga {
            summary: SagaSummary { state: SagaState::Ended, actions: Vec::new(), ..summary },
            ended: Some(Timestamp::from_millis(ended_ms)),
            outcome,
            answer_code: answer.and_then(|answer| code_of(catalog, Some(&command), &answer)),
            awaits: Vec::new(),
            matched: None,
        }))
    }
}
