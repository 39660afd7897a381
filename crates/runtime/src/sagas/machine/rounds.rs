//! Gives an event from before the round of a saga to that saga, unless another saga of its chain has got it.
//!
//! [Receipts](crate::sagas::waits::receipts) say what later rounds have got. The first round cannot know that others
//! follow, so its recorded results are searched. Claims in memory decide between sagas that ask at once.
//!
//! The sagas of a series are one round. Reminders must all see a payment, and instalments must not, so an event that
//! two of them get is a finding.

use std::collections::BTreeMap;
use std::sync::Arc;

use catga_core::{Fault, Offset, RecordedEvent, payload_hash};
use catga_journal::{Filter, Journal, KeptFrom};
use parking_lot::Mutex;

use super::before_start;
use super::event_wait::EventWait;
use super::result_index::ResultIndex;
use crate::FindingCode;
use crate::base::race::yield_now;
use crate::command::sends::Chain;
use crate::command::stored::decode;
use crate::sagas::records::event::{ANSWERED, COMPLETED, EventCursor, SagaChange, SagaEvent};
use crate::sagas::records::instance::Instance;
use crate::sagas::waits::receipts::{early_key, last_key};
use crate::sagas::waits::searched::Search;
use crate::sagas::{PREFIX, SagaId};

const LOG_TARGET: &str = "catga_runtime::jobs::saga::machine::rounds";

/// The number of results in one read, and the most reads in the search for the saga that has got an event.
const PAGE: usize = 256;
const PAGES_MAX: usize = 64;

/// The most entries of each map. With more, older ones are dropped.
const KEPT_MAX: usize = 16_384;

/// An event of a chain, by its offset and index.
type Claimed = (Chain, Offset, u32);

type Offers = BTreeMap<Claimed, (u64, bool)>;

/// What this node has offered to the sagas of chains.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    /// The hash of the family that was first offered an event, and whether the event came before its round.
    /// The second map has the older claims, so that none is dropped just after it was made.
    offered: Mutex<[Offers; 2]>,
    /// The last event that a chain is known to have got, so that a round does not check those of all rounds before.
    taken: Mutex<BTreeMap<(Chain, Search), EventCursor>>,
    /// Results up to this offset may have no claim here: they are those of a former leader, or their claims were dropped.
    unclaimed_upto: Mutex<Option<Offset>>,
    results: Mutex<Arc<Mutex<ResultIndex>>>,
}

impl Claims {
    fn note_taken(&self, key: (Chain, Search), event: EventCursor) {
        let mut taken = self.taken.lock();
        if taken.len() >= KEPT_MAX && !taken.contains_key(&key) {
            taken.pop_first();
        }
        taken.insert(key, event);
    }

    /// The index for one search. A full one is replaced, so that it loses no entry under a search that still uses it.
    fn results(&self) -> Arc<Mutex<ResultIndex>> {
        let mut index = self.results.lock();
        if index.lock().is_full() {
            *index = Arc::default();
        }
        Arc::clone(&index)
    }

    /// False if another family was offered `event`, and it came before the round of one of the two.
    fn claim(&self, chain: Chain, saga: &Instance, event: &RecordedEvent, is_early: bool) -> bool {
        let (family, mut offered) = (payload_hash(saga.family().as_bytes()), self.offered.lock());
        let key = (chain, event.meta.position.offset, event.meta.index);
        let [newer, older] = &mut *offered;
        let claim = older.get(&key).copied().unwrap_or((family, is_early));
        let (first, was_early) = *newer.entry(key).or_insert(claim);
        if newer.len() >= KEPT_MAX / 2 {
            *older = std::mem::take(newer);
            *self.unclaimed_upto.lock() = None;
        }
        first == family || !(is_early || was_early)
    }
}

impl EventWait<'_> {
    /// The next event for `saga`.
    pub(super) async fn next(&self, end: Offset) -> Result<Option<RecordedEvent>, Fault> {
        let node = self.node;
        let saga = self.saga;
        let plan = self.plan();
        let journal = &*node.journal;
        let claims = &self.watcher.claims;
        let mut wait = self.clone();
        let (chain, round) = saga.chain().unzip();
        let round = round.unwrap_or_default();
        let remote = saga.history.began.cause.as_ref().and_then(|it| it.remote.as_deref());
        if let Some(cause) = remote.filter(|_| self.cursor.offset <= round) {
            let earlier = Box::pin(self.before_start(cause, Offset(round))).await?;
            if earlier.is_some() {
                return Ok(earlier);
            }
            wait.cursor.offset = round;
        }
        let search = |chain| (chain, (self.stream.clone(), self.matches as usize));
        if let Some(chain) = chain.filter(|it| it.offset < round && self.cursor.offset <= round) {
            let version = self.cursor.version.max(chain.version_in(self.stream.as_str()));
            let recorded = Box::pin(saga.foreign_receipt(journal, last_key(chain, plan))).await?;
            let found = claims.taken.lock().get(&search(chain)).copied();
            let taken = recorded.into_iter().chain(found).max_by_key(|it| it.version);
            wait.cursor = match taken.filter(|it| it.version > version) {
                Some(taken) if taken.offset < round => taken,
                Some(_) => EventCursor { offset: round, version },
                None => EventCursor { offset: chain.offset, version },
            };
        }
        let postponed = saga.history.began.cause.as_ref().filter(|it| it.replaced.is_some());
        if let Some((cause, chain)) = postponed.zip(chain).filter(|_| self.cursor.offset <= round) {
            Box::pin(self.check_postponed(chain, cause)).await?;
        }
        // From the first wait on, so that no later event needs a read of its receipt.
        claims.unclaimed_upto.lock().get_or_insert(journal.applied().get());
        while let Some(event) = wait.find(end).await? {
            let Some(chain) = chain else { return Ok(Some(event)) };
            wait.cursor = EventCursor::of(&event.meta);
            if let Some(cause) = remote
                && Box::pin(cause.got.has(journal, &event)).await?
            {
                continue;
            }
            // A copy may arrive after the start of a round that it precedes.
            if remote.is_some_and(|it| it.precedes_round(&event))
                && node.copied.source_of(self.stream.category()).is_some()
            {
                plan.name.is_none().then(|| before_start::report(node, saga, &event));
                continue;
            }
            let is_early = wait.cursor.offset < round;
            let applied = journal.applied().get();
            let unclaimed = *claims.unclaimed_upto.lock().get_or_insert(applied);
            let is_taken = match is_early {
                true => Box::pin(wait.is_taken(chain, &event.name, applied)).await?,
                // Its own round gets the event, unless a later one has got it.
                false if wait.cursor.offset < unclaimed.0 => {
                    let key = early_key(chain, plan, wait.cursor.version);
                    Some(Box::pin(saga.foreign_receipt(journal, key)).await?.is_some())
                }
                false => Some(false),
            };
            match is_taken {
                Some(false) if claims.claim(chain, saga, &event, is_early) => {
                    if let Some(series) = saga.series() {
                        Box::pin(self.check_series(series, &event)).await?;
                    }
                    return Ok(Some(event));
                }
                Some(true) if is_early => claims.note_taken(search(chain), wait.cursor),
                Some(_) => self.report("another saga of its chain has asked for it first"),
                None => {
                    self.report("another saga of its chain may have got it long ago");
                    wait.cursor.offset = round;
                }
            }
        }
        Ok(None)
    }

    /// Reports `event` if another saga of `series` gets it too.
    async fn check_series(&self, series: Chain, event: &RecordedEvent) -> Result<(), Fault> {
        let node = self.node;
        let saga = self.saga;
        let claims = &self.watcher.claims;
        let key = early_key(series, self.plan(), event.meta.version);
        if !claims.claim(series, saga, event, true)
            || saga.foreign_receipt(&*node.journal, key).await?.is_some()
        {
            let message = format!(
                "saga {} gets the same event `{}` of {} as another saga of its series; if each needs an event of its \
                 own, send a command that begins the saga; if they share it, send them at once and let them sleep",
                saga.id, event.name, self.stream
            );
            let finding = FindingCode::SagaEventShared.finding(message);
            node.findings.warn(finding.with("command", &saga.history.began.input.name));
        }
        Ok(())
    }

    /// Whether another family of `chain` has got the event `name` at the cursor; none if the journal cannot tell. It
    /// searches the results up to `end`.
    async fn is_taken(&self, chain: Chain, name: &str, end: Offset) -> Result<Option<bool>, Fault> {
        let index = self.watcher.claims.results();
        let mut after = Offset(self.cursor.offset);
        let journal = &*self.node.journal;
        let saga = self.saga;
        let plan = self.plan();
        for _ in 0..PAGES_MAX {
            after = index.lock().skip_read(self.cursor, after);
            let page = journal.page(after, &Filter::Names(&[COMPLETED]), PAGE).await?;
            for RecordedEvent { meta, payload, .. } in &page.events {
                let change = decode::<SagaEvent>(&meta.stream, payload)?.change;
                let Some(SagaChange::Completed(result)) = change else { continue };
                let Some(event) = result.event else { continue };
                index.lock().add(event, meta.position.offset);
                if event == self.cursor
                    && let Some(job) = meta.stream.as_str().strip_prefix(PREFIX)
                    && let Some(other) = Instance::load(journal, &SagaId::of_job(job)).await?
                    && other.chain().is_some_and(|(it, _)| it == chain)
                    && other.family() != saga.family()
                {
                    // One effect may have events of the same version in several streams.
                    let got = other.event_cursor(journal, plan, &[name, &plan.operation]).await?;
                    if got.version >= self.cursor.version {
                        return Ok(Some(true));
                    } else if other.history.has_stored_cursors {
                        return Ok(None);
                    }
                }
            }
            index.lock().read.add(after, page.upto);
            after = page.upto;
            if after >= end {
                let is_unknown = self.may_be_in_forgotten_result(journal, &index, after).await?;
                return Ok((!is_unknown).then_some(false));
            }
            yield_now().await;
        }
        Ok(None)
    }

    /// True if a saga whose steps are forgotten may have got the event at the cursor. `index` has the results from that
    /// event up to `read`.
    async fn may_be_in_forgotten_result(
        &self,
        journal: &dyn Journal,
        index: &Mutex<ResultIndex>,
        read: Offset,
    ) -> Result<bool, Fault> {
        let range = (index.lock().skip_complete(self.cursor), journal.forgotten_upto());
        // `has_forgotten` alone would count each compacted event of any stream.
        if !may_have_forgotten_saga(journal, range).await? {
            index.lock().complete.add(range.0, read);
            return Ok(false);
        }
        let has_event = |event: &RecordedEvent| {
            &*event.name == COMPLETED
                && match SagaEvent::of(event).map(|it| it.change) {
                    Ok(Some(SagaChange::Completed(result))) => result.event == Some(self.cursor),
                    _ => true,
                }
        };
        journal.has_forgotten(range, &has_event).await
    }

    fn report(&self, why: &str) {
        let text = format!(
            "saga {} has passed over an event that it waits for: {why}; check the saga",
            self.saga.id
        );
        tracing::warn!(target: LOG_TARGET, stream = %self.stream, "{text}");
        self.node.findings.raise(FindingCode::SagaMissedEvents.finding(text));
    }
}

/// False if each saga that has answered in `(after, upto]` still has its steps. An answer is never forgotten.
async fn may_have_forgotten_saga(
    journal: &dyn Journal,
    (mut after, upto): (Offset, Offset),
) -> Result<bool, Fault> {
    for _ in 0..PAGES_MAX {
        if after >= upto {
            return Ok(false);
        }
        let page = journal.page(after, &Filter::Names(&[ANSWERED]), PAGE).await?;
        for answer in &page.events {
            if journal.record(&KeptFrom::key(&answer.meta.stream)).await?.is_some() {
                return Ok(true);
            }
        }
        after = page.upto;
        yield_now().await;
    }
    Ok(true)
}
