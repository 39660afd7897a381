//! Finds sagas by their events, reading the history of the journal from its end backwards.
//!
//! An ended saga has no record, so only this scan can find it. For example, a search for the sagas that have answered
//! with a fault reads the events `catga.saga.answered`, newest first. The `next` of a page is the offset before which
//! the scan continues.
//!
//! Several events of one saga may match. The saga is listed only at the earliest, so that it appears on only one page.
//!
//! The scan skips what cannot match: by the [streams of the wanted keys](super::key_lookup), or else by the journal's
//! summaries of names and [words](super::words).
//!
//! Many keys may begin with the wanted one: among a million numbers, 11,111 begin with `17`. The first page then has
//! only the sagas with exactly that key, and the later pages have the others.

use catga_journal::{Filter, Search};
use catga_vocabulary::{Fault, Offset, RecordedEvent, Timestamp};

use super::key_lookup::KeyedStreams;
use super::search::IsSpent;
use super::status::{code_of, outcome_of};
use super::summary::summarize;
use crate::SearchText;
use crate::base::context::last_event;
use crate::base::race::yield_now;
use crate::command::jobs::ids::SagaParts;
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

/// Begins the `next` of a search whose first page had the sagas with the whole key.
const AFTER_WHOLE_KEY: &str = "0";

/// Which part of the history a page reads.
struct Scan {
    /// The page reads back from the effect before this offset.
    start: Offset,
    /// Some if the page reads only these streams.
    keyed: Option<KeyedStreams>,
    /// True if the first page had the sagas with the whole key.
    is_after_whole_key: bool,
}

impl Sagas<'_> {
    /// As [`find`](Self::find), for a `filter` that includes ended sagas.
    pub(super) async fn find_in_history(
        self,
        filter: &SagaFilter,
        from: &str,
        limit: usize,
        is_spent: IsSpent<'_>,
    ) -> Result<FoundSagas, Fault> {
        let journal = self.0.scheduler.journal();
        let start = match from {
            "" => journal.applied().get().next(),
            from => Offset(from.parse().map_err(|_| {
                Fault::invalid(format!("`{from}` is not the `next` of a page of this search"))
            })?),
        };
        let keyed = KeyedStreams::of_beginning(journal, filter)?;

        if from.is_empty()
            && keyed.is_none()
            && let Some(whole) = KeyedStreams::of_whole_key(journal, filter)?
        {
            // The later pages leave out these sagas, so this page must have all of them, whatever the time.
            let scan = Scan { start, keyed: Some(whole), is_after_whole_key: false };
            let page = self.scan_history(filter, scan, limit + 1, &|| false).await?;
            if (1..=limit).contains(&page.items.len()) {
                let next = Some(format!("{AFTER_WHOLE_KEY}{}", start.0));
                return Ok(FoundSagas { next, ..page });
            }
        }
        let scan = Scan { start, keyed, is_after_whole_key: from.starts_with(AFTER_WHOLE_KEY) };
        self.scan_history(filter, scan, limit, is_spent).await
    }

    async fn scan_history(
        self,
        filter: &SagaFilter,
        Scan { start, mut keyed, is_after_whole_key }: Scan,
        limit: usize,
        is_spent: IsSpent<'_>,
    ) -> Result<FoundSagas, Fault> {
        let journal = self.0.scheduler.journal();
        let names = filter.event_names();

        // `search` lets the journal skip whole ranges that lack these names or words.
        let mut search = Search::default();
        search.names = names.iter().map(|name| (*name).into()).collect();
        search.words = filter.text.as_ref().map(SearchText::word_lists).unwrap_or_default();

        // Never stop while still at `start`, even if the time is spent, so that each page makes progress.
        let must_stop = |before, is_full| before < start && (is_full || is_spent());
        let mut found = FoundSagas::default();
        let mut before = start;
        'reads: while before.0 > 1 && !must_stop(before, found.items.len() >= limit) {
            let skipped = match &mut keyed {
                Some(keyed) => keyed.skip_before(journal, before).await?,
                None => journal.skip_before(before, &search),
            };
            if skipped < before {
                before = skipped;
                yield_now().await;
                continue;
            }
            let page = if keyed.is_some() {
                // Read only the next effect. A filter of names would make the read go on to other sagas.
                journal.page_before(before, &Filter::All, 1).await?
            } else {
                journal.page_before(before, &Filter::Names(names), EVENTS_PER_READ).await?
            };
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
                    && !(is_after_whole_key && saga.summary.key == filter.key)
                {
                    let matched = filter.text.is_some().then_some(matched);
                    found.items.push(FoundSaga { matched, ..saga });
                }

                // Count each saga once. If the scan reads several kinds of event, count only the saga's very first
                // event.
                let counts = match names {
                    [only] => *only == &**name,
                    _ => &**name == BEGAN && meta.version == 1,
                };
                if counts {
                    found.examined += 1;
                }
                before = meta.position.offset;
                found.back_to = Some(meta.at);
            }
            before = page.upto;
            yield_now().await;
        }

        let mark = if is_after_whole_key { AFTER_WHOLE_KEY } else { "" };
        let next = (before.0 > 1).then(|| format!("{mark}{}", before.0));
        let complete = next.is_none() || found.items.len() >= limit;
        Ok(FoundSagas { complete, next, ..found })
    }

    /// Returns the saga of the matching `event`, if that saga passes `filter` and has no earlier matching event.
    async fn saga_found_by(
        self,
        filter: &SagaFilter,
        event: &RecordedEvent,
    ) -> Result<Option<FoundSaga>, Fault> {
        let catalog = &self.0.scheduler.catalog;
        let stream = &event.meta.stream;
        let Some(id) = stream.as_str().strip_prefix(PREFIX).map(SagaId::named) else {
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

        self.item_of(filter, &id).await
    }

    /// Builds the page entry for an open or ended saga, if it has the state, the start and the outcome that `filter`
    /// wants. The caller sets `matched`.
    pub(super) async fn item_of(
        self,
        filter: &SagaFilter,
        id: &SagaId,
    ) -> Result<Option<FoundSaga>, Fault> {
        let journal = self.0.scheduler.journal();
        let catalog = &self.0.scheduler.catalog;
        let stream = id.stream();

        // A saga that has a record is still open.
        if let Some((_, record)) = read::<SagaRecord>(journal, stream).await? {
            if !filter.wants_record(&record) {
                return Ok(None);
            }
            return self.item_of_open(id, &record).await.map(Some);
        }

        let last = last_event(journal, stream).await?;
        let Some(end) = last.filter(|last| &*last.name == ENDED) else { return Ok(None) };
        let SagaEvent { at_ms: ended_ms, summary: run, .. } = SagaEvent::of(&end)?;
        // A last event without a summary lacks the run's start time. Use the end time instead.
        let began_ms = run.map_or(ended_ms, |run| run.began_ms);

        // An ended saga has no record, so build a placeholder record for the summary.
        let record = SagaRecord { version: end.meta.version, began_ms, ..SagaRecord::default() };
        let is_held = false;
        let summary = summarize(id, &record, is_held, &self.0.scheduler.node.error_texts);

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

        let answer_code =
            answer.and_then(|answer| code_of(catalog, Some(&summary.command), &answer));
        Ok(Some(FoundSaga {
            summary: SagaSummary { state: SagaState::Ended, actions: Vec::new(), ..summary },
            ended: Some(Timestamp::from_millis(ended_ms)),
            outcome: outcome.map(str::to_owned),
            answer_code: answer_code.map(str::to_owned),
            awaits: Vec::new(),
            matched: None,
        }))
    }
}
