//! Finds the sagas that some events wake, without a look at each wait of their stream.
//!
//! The waits of a stream with many records, also deleted ones, are listed once. Later waits are known from the events
//! that plan them. The index may have waits that are gone: only a record decides.

use std::collections::{BTreeSet, HashMap};
use std::ops::Bound;

use catga_core::sorted::VecMap;
use catga_core::{Boundary, Fault, RecordedEvent, StreamName};
use catga_journal::Journal;

use super::event_waits::{WaitRecord, wait_key, waits_of};
use crate::base::race::yield_now;
use crate::command::stored::{decode, read};
use crate::sagas::records::event::{PLANNED, SagaChange, SagaEvent, StepKind};
use crate::sagas::{PREFIX, SagaId};

/// A stream with up to this number of records is listed again for its next events.
const FEW_RECORDS: usize = 8;

/// The number of records between two turns of other tasks.
const PAGE: usize = 256;

/// The index is dropped after this many events, since none may come that removes a finished wait or a quiet stream.
/// It lasts longer for each listed record, so that listing them again costs less than reading those events.
const AGE_MIN: usize = 16_384;
const AGE_PER_RECORD: usize = 4;

/// The saga and the step of each wait on one stream, by the names of its events; none if these are not known.
type Waits = VecMap<Vec<String>, BTreeSet<(String, u32)>>;

/// The index of a reader that sees all events in order.
#[derive(Default)]
pub(super) struct WaitIndex {
    streams: HashMap<String, Waits>,
    /// The most records that one stream had when it was listed.
    listed: usize,
    /// The number of events since the index was empty.
    age: usize,
}

impl WaitIndex {
    /// Adds the waits that `events` plan.
    pub(super) fn add_planned(&mut self, events: &[RecordedEvent]) {
        self.age += events.len();
        if self.age > AGE_MIN.max(AGE_PER_RECORD * self.listed) || self.streams.is_empty() {
            return *self = Self::default();
        }
        for RecordedEvent { meta, payload, .. } in events.iter().filter(|it| &*it.name == PLANNED) {
            if let Some(saga) = meta.stream.as_str().strip_prefix(PREFIX)
                && let Ok(SagaEvent { step, change, .. }) = decode(&meta.stream, payload)
                && let Some(SagaChange::Planned(plan)) = change
                && plan.kind() == StepKind::Event
                && let Some(waits) = self.streams.get_mut(&plan.target)
            {
                waits.entry(Vec::new()).or_default().insert((saga.to_owned(), step));
            }
        }
    }

    /// Adds the sagas that wait for one of the `events` of `stream` to `woken`.
    pub(crate) async fn find(
        &mut self,
        (journal, build): (&dyn Journal, u64),
        (stream, events): (&StreamName, &[&RecordedEvent]),
        woken: &mut BTreeSet<String>,
    ) -> Result<(), Fault> {
        let (mut waits, is_kept) = match self.streams.remove(stream.as_str()) {
            Some(waits) => (waits, true),
            None => self.list(journal, stream).await?,
        };
        let end = events.last().filter(|event| event.boundary() == Some(Boundary::End));
        let newest: VecMap<_, _> =
            events.iter().map(|event| (&*event.name, event.meta.position.offset)).collect();
        let mut named = Vec::new();
        let mut reads = 0_usize;
        for (names, group) in waits.iter_mut() {
            if end.is_none()
                && !names.is_empty()
                && !names.iter().any(|name| newest.contains_key(name.as_str()))
            {
                continue;
            }
            let mut from = Bound::Unbounded;
            while let Some(wait) = group.range((from, Bound::Unbounded)).next().cloned() {
                let key = wait_key(stream.as_str(), wait.1, &SagaId::of_job(&wait.0));
                let mut last_step = wait.1;
                match read::<WaitRecord>(journal, &key).await? {
                    None => _ = group.remove(&wait),
                    Some((offset, record)) => {
                        if end.is_some_and(|end| end.meta.position.offset > offset)
                            || newest
                                .iter()
                                .any(|(name, at)| *at > offset && record.is_woken_by(name, build))
                        {
                            woken.insert(wait.0.clone());
                            last_step = u32::MAX;
                        } else if names.is_empty() && record.build == Some(build) {
                            named.extend(group.take(&wait).map(|wait| (record.names, wait)));
                        }
                    }
                }
                from = Bound::Excluded((wait.0, last_step));
                reads += 1;
                if reads.is_multiple_of(PAGE) {
                    yield_now().await;
                }
            }
        }
        if is_kept && end.is_none() {
            for (names, wait) in named {
                waits.entry(names).or_default().insert(wait);
            }
            self.streams.insert(stream.to_string(), waits);
        }
        Ok(())
    }

    /// The recorded waits of `stream`, and whether they are worth keeping.
    async fn list(
        &mut self,
        journal: &dyn Journal,
        stream: &StreamName,
    ) -> Result<(Waits, bool), Fault> {
        let prefix = waits_of(stream.as_str());
        let mut waits = Waits::new();
        let mut page = journal.records(&prefix, &prefix, FEW_RECORDS).await?;
        let is_kept = page.next.is_some();
        let mut listed = 0;
        loop {
            for (key, _) in &page.records {
                if let Some((step, saga)) = key.as_str()[prefix.len()..].split_once('/')
                    && let Ok(step) = step.parse()
                {
                    waits.entry(Vec::new()).or_default().insert((saga.to_owned(), step));
                }
            }
            self.listed = self.listed.max(listed);
            let Some(from) = page.next else { return Ok((waits, is_kept)) };
            listed += PAGE;
            yield_now().await;
            page = journal.records(&prefix, &from, PAGE).await?;
        }
    }
}
