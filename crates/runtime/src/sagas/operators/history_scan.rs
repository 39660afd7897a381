//! Finds sagas by their events, from the end of the history back.

use catga_core::{Fault, Offset, RecordedEvent, Timestamp};
use catga_journal::{Filter, Search};

use super::search::IsSpent;
use super::status::{code_of, outcome_of};
use crate::base::context::last_event;
use crate::base::race::yield_now;
use crate::command::stored::read;
use crate::sagas::records::event::{ANSWERED, BEGAN, ENDED, SagaChange, SagaEvent};
use crate::sagas::{
    FoundSaga, FoundSagas, PREFIX, SagaFilter, SagaId, SagaRecord, SagaState, SagaSummary, Sagas,
};

/// The number of events in one read.
const EVENTS: usize = 256;

/// How far a scan reads past `since`, because the clocks of the nodes differ.
const SKEW_MS: u64 = 600_000;

/// Gets each event of a scan, and returns true if it takes a place in the page.
type Visit<'a> = &'a mut (dyn FnMut(&RecordedEvent) -> bool + Send);

impl Sagas<'_> {
    /// As [`find`](Self::find), for a `filter` that includes ended sagas.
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
        let mut search = Search::default();
        let mut found = FoundSagas::default();
        let mut before = start;
        search.names = names.iter().filter(|_| visit.is_none()).map(|it| (*it).into()).collect();
        let events = if visit.is_none() { Filter::Names(names) } else { Filter::All };
        // Each page makes progress.
        let must_stop = |before, is_full| before < start && (is_full || is_spent());
        'pages: while before.0 > 1 && !must_stop(before, found.items.len() >= limit) {
            let page =
                journal.page_before(journal.skip_before(before, &search), &events, EVENTS).await?;
            for event @ RecordedEvent { name, meta, .. } in &page.events {
                // A page has all the sagas of an effect, or none.
                if meta.position.offset < before && must_stop(before, found.items.len() >= limit) {
                    break 'pages;
                }
                if filter.since.is_some_and(|it| meta.at.as_millis() + SKEW_MS < it.as_millis()) {
                    return Ok(FoundSagas { complete: true, ..found });
                }
                if let Some(matched) = filter.match_in(event, &self.0.scheduler.catalog) {
                    let matched = filter.text.is_some().then_some(matched);
                    let saga = self.found_by(filter, event).await?;
                    found.items.extend(saga.map(|it| FoundSaga { matched, ..it }));
                }
                limit = limit.saturating_sub(visit.as_mut().is_some_and(|it| it(event)).into());
                found.examined +=
                    u64::from(names.len() == 1 || (&**name == BEGAN && meta.version == 1));
                (before, found.back_to) = (meta.position.offset, Some(meta.at));
            }
            before = page.upto;
            yield_now().await;
        }
        let next = (before.0 > 1).then(|| before.0.to_string());
        Ok(FoundSagas { complete: next.is_none() || found.items.len() >= limit, next, ..found })
    }

    /// The saga of `event`, if it passes the `filter`. Only its first wanted event finds it, so it is on one page.
    async fn found_by(
        self,
        filter: &SagaFilter,
        event: &RecordedEvent,
    ) -> Result<Option<FoundSaga>, Fault> {
        let journal = self.0.scheduler.journal();
        let stream = &event.meta.stream;
        let Some(id) = stream.as_str().strip_prefix(PREFIX).map(SagaId::of_job) else {
            return Ok(None);
        };
        let (command, key, _) = id.parts();
        let is_wanted =
            |it: &RecordedEvent| Ok(filter.match_in(it, &self.0.scheduler.catalog).is_some());
        if filter.command.as_ref().is_some_and(|it| *it != command)
            || !key.starts_with(&filter.key)
            || filter.cause.is_some()
            || filter.seen.is_some()
            || (filter.event_names().len() > 1
                && self.last_before(event, &is_wanted).await?.is_some())
        {
            return Ok(None);
        }
        if let Some((_, record)) = read::<SagaRecord>(journal, stream).await? {
            return match filter.wants_record(&record) {
                true => self.listed(&id, &record).await.map(Some),
                false => Ok(None),
            };
        }
        let Some(end) = last_event(journal, stream).await?.filter(|it| &*it.name == ENDED) else {
            return Ok(None);
        };
        let SagaEvent { at_ms, summary, .. } = SagaEvent::of(&end)?;
        let began_ms = summary.map_or(at_ms, |it| it.began_ms);
        let record = SagaRecord { version: end.meta.version, began_ms, ..SagaRecord::default() };
        let summary = SagaSummary::of(&id, &record, false, &self.0.scheduler.node.error_texts);
        // Only compensations are between the answer and the end.
        let answered = self.last_before(&end, &|event| Ok(&*event.name == ANSWERED)).await?;
        let answer =
            match answered.as_ref().map(SagaEvent::of).transpose()?.and_then(|it| it.change) {
                Some(SagaChange::Answered(answer)) => Some(answer),
                _ => None,
            };
        let outcome = answer.as_ref().map(outcome_of);
        let passes =
            filter.wants_start(began_ms) && filter.outcome.is_none_or(|it| Some(it) == outcome);
        Ok(passes.then(|| FoundSaga {
            summary: SagaSummary { state: SagaState::Ended, actions: Vec::new(), ..summary },
            ended: Some(Timestamp::from_millis(at_ms)),
            outcome,
            answer_code: answer
                .and_then(|it| code_of(&self.0.scheduler.catalog, Some(&command), &it)),
            awaits: Vec::new(),
            matched: None,
        }))
    }
}
