//! Records which events sagas wait for, and wakes a saga when such an event is recorded.
//!
//! Each open wait is a [`WaitRecord`] with the key `catga.wait/CATEGORY/STREAM/STEP/SAGA`. One task on the node that
//! runs the sagas (their *owner*), [`EventWaits::run`], reads all new events of the journal. For a `Paid` in
//! `order/17`, it looks at the records below `catga.wait/order/17/`, and commits a wake-up for each saga that waits for
//! `Paid`.
//!
//! A wake-up carries no event. The woken saga searches the stream itself, so a needless wake-up does no harm.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catga_journal::{Filter, Journal};
use catga_vocabulary::saga::EventMatcher;
use catga_vocabulary::{Fault, Offset, RecordedEvent, StreamName};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::SetOnce;

use super::searched::SearchedParts;
use super::wait_index::WaitIndex;
use crate::base::race::yield_now;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::sagas::machine::rounds::Claims;
use crate::sagas::{SagaId, SagaRuntime};
use crate::scheduler::listing::RecordScan;

/// The prefix of the keys of all wait records.
pub(crate) const WAIT_PREFIX: &str = "catga.wait/";

/// The key of the waking task's cursor: the offset up to which it has woken the sagas for all events. A new owner
/// continues from there.
const CURSOR: &str = "catga.agenda/event-cursor";

/// The number of events in one read, and the maximum number of wake-ups in one effect.
const BATCH: usize = 1024;

/// The cursor is normally recorded only together with wake-ups. After this many effects without a wake-up, it is
/// recorded anyway. This limits how much a new owner has to read again.
const SKIPPED_MAX: u64 = 65_536;

/// The record of one step that waits for an event. The key of the record names the stream, the step and the saga.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WaitRecord {
    /// The names under which the awaited event may be stored.
    #[prost(string, repeated, tag = "1")]
    pub(crate) names: Vec<String>,
    /// The build that has recorded `names`.
    ///
    /// Another build may have renamed the event, and cannot rely on `names`. Such a build wakes the saga for any event
    /// of the stream, and then [renews](Self::renewed) the record.
    #[prost(fixed64, optional, tag = "2")]
    pub(crate) build: Option<u64>,
    /// The offset at which the wait was first recorded. Set only once the record has been renewed.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) since: Option<u64>,
    /// A build that has replayed the saga's function, and found that it does not ask for this wait, or not yet.
    ///
    /// That build does not wake the saga for this wait. The saga searches the stream when the function does ask.
    #[prost(fixed64, optional, tag = "4")]
    idle_in: Option<u64>,
}

impl WaitRecord {
    /// True if the wait may be for an event called `name`. `build` is this node's build; if another build wrote the
    /// record, any event may be the awaited one.
    pub(super) fn may_await(&self, name: &str, build: u64) -> bool {
        self.build != Some(build) || self.names.iter().any(|awaited| awaited.as_str() == name)
    }

    /// True if a node that runs `build` must wake the saga for an event with this `name`.
    pub(super) fn is_woken_by(&self, name: &str, build: u64) -> bool {
        self.idle_in != Some(build) && self.may_await(name, build)
    }

    /// Returns the record to write in place of this one, so that `build` wakes the saga only for the events that the
    /// function waits for. `None` if this record needs no change.
    ///
    /// `offset` is where this record was written. `matcher` is `None` if the function has not asked for the wait.
    pub(crate) fn renewed(
        &self,
        offset: Offset,
        matcher: Option<&EventMatcher>,
        build: u64,
    ) -> Option<Self> {
        let build = Some(build);
        let since = self.since;
        let renewed = match matcher {
            Some(matcher) => Self { names: names_of(matcher), build, since, idle_in: None },
            None if self.build == build => return None,
            None => Self { idle_in: build, ..self.clone() },
        };
        if renewed == *self {
            return None;
        }
        Some(Self { since: since.or(Some(offset.0)), ..renewed })
    }
}

/// `catga.wait/CATEGORY/STREAM/`, which begins the keys of all waits on `stream`.
pub(super) fn prefix_of_waits(stream: &str) -> String {
    let (category, key) = stream.split_once('/').unwrap_or((stream, ""));
    // `StreamName::new` puts a `/` before the key, and escapes each `/` within it. So the key is one part of the path.
    format!("{WAIT_PREFIX}{category}{}/", StreamName::new("", key))
}

/// The key of the record by which `step` of `saga` waits on `stream`.
pub(crate) fn wait_key(stream: &str, step: u32, saga: &SagaId) -> StreamName {
    StreamName::from_stored(format!("{}{step}/{saga}", prefix_of_waits(stream)))
}

/// The id that this node writes into [`WaitRecord::build`].
///
/// If the host knows no id of the executable, the id is random, so that each start counts as another build.
pub(crate) fn build_of_waits(sagas: &SagaRuntime) -> u64 {
    let node = &sagas.scheduler.node;
    // Mix in the applied offset to keep the id unique. A simulated machine may draw the same random numbers as an
    // earlier one.
    let id_of_this_start = || node.host.random() ^ node.journal.applied().get().0;
    *sagas.build_of_waits.get_or_init(|| node.host.build_id().unwrap_or_else(id_of_this_start))
}

/// The encoded record of a new wait for the events of `matcher`.
pub(crate) fn wait_value(sagas: &SagaRuntime, matcher: &EventMatcher) -> Bytes {
    let names = names_of(matcher);
    let build = Some(build_of_waits(sagas));
    encode(&WaitRecord { names, build, ..WaitRecord::default() })
}

fn names_of(matcher: &EventMatcher) -> Vec<String> {
    matcher.names.iter().map(|name| (*name).to_owned()).collect()
}

/// The state that the saga workers of one node share for their waits. [`run`](Self::run) is the task that wakes the
/// waiting sagas.
#[derive(Debug, Default)]
pub(crate) struct EventWaits {
    /// The categories of the streams that may have waits. Events of other categories cost no read of a record.
    categories: Mutex<BTreeSet<String>>,
    /// The offset that the node had applied at the first call of [`watch`](Self::watch).
    first_watched: SetOnce<Offset>,
    /// The parts of streams in which waits have found nothing.
    pub(crate) searched: SearchedParts,
    /// Decides which saga gets an event if several repetitions of the same work, such as a monthly saga, wait for it.
    pub(crate) claims: Claims,
}

impl EventWaits {
    /// Makes sure that [`run`](Self::run) looks at the later events of `stream`. A saga calls this before it searches
    /// the stream, so each event is either found by that search or wakes the saga.
    pub(crate) fn watch(&self, stream: &StreamName, journal: &dyn Journal) {
        let mut categories = self.categories.lock();
        if !categories.contains(stream.category()) {
            categories.insert(stream.category().to_owned());
            // Only the first call sets the offset.
            let _ = self.first_watched.set(journal.applied().get());
        }
    }

    /// Follows the journal, and wakes the sagas that wait for its new events. Runs until the journal fails.
    pub(crate) async fn run(&self, sagas: &SagaRuntime) -> Result<(), Fault> {
        let commands = &*sagas.scheduler.commands;
        let journal = sagas.scheduler.journal();
        let cursor_key = StreamName::from_stored(CURSOR);
        let (_, mut recorded_cursor) = read::<u64>(journal, &cursor_key).await?.unwrap_or_default();

        // If no wait is recorded, read nothing until a saga calls `watch`, and begin at the offset of that call. That
        // saga finds the earlier events itself.
        let has_waits = self.load_categories(journal).await?;
        let mut cursor =
            if has_waits { Offset(recorded_cursor) } else { *self.first_watched.wait().await };

        let mut index = WaitIndex::default();
        while journal.applied().reach(cursor.next()).await {
            let page = commands.releases.page(journal, cursor, &Filter::All, BATCH).await?;
            let mut writes = self.wake_sagas(sagas, &mut index, &page.events).await?;
            cursor = page.upto;

            // The cursor is committed with the last wake-ups of the page, so a crash can repeat a wake-up but never
            // lose one.
            if !writes.records.is_empty() || cursor.0 > recorded_cursor + SKIPPED_MAX {
                writes.put(cursor_key.clone(), encode(&cursor.0));
                sagas.scheduler.commit(writes).await?;
                recorded_cursor = cursor.0;
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Wakes the sagas that wait for `events`. Commits each full batch of wake-ups, and returns the remaining wake-ups
    /// for the caller to commit.
    async fn wake_sagas(
        &self,
        sagas: &SagaRuntime,
        index: &mut WaitIndex,
        events: &[RecordedEvent],
    ) -> Result<Writes, Fault> {
        let commands = &*sagas.scheduler.commands;
        let build = build_of_waits(sagas);
        let mut writes = Writes::default();

        let mut woken = BTreeSet::new();
        index.add_planned(events);
        for (stream, events) in self.watched_by_stream(events) {
            index.find(&*commands.node.journal, build, &stream, &events, &mut woken).await?;
        }

        for saga in woken {
            SagaId::named(&saga).wake(commands, &mut writes);
            if writes.records.len() == BATCH {
                sagas.scheduler.commit(std::mem::take(&mut writes)).await?;
            }
        }
        Ok(writes)
    }

    /// Groups `events` by stream, and leaves out the categories in which no saga waits.
    fn watched_by_stream<'e>(
        &self,
        events: &'e [RecordedEvent],
    ) -> BTreeMap<StreamName, Vec<&'e RecordedEvent>> {
        let categories = self.categories.lock();
        let mut by_stream = BTreeMap::<_, Vec<_>>::new();
        for event in events {
            let stream = &event.meta.stream;
            if categories.contains(stream.category()) {
                // A wait names a person without the tenant.
                let (awaited, _) = catga_vocabulary::split_owner(stream.as_str());
                by_stream.entry(StreamName::from_stored(awaited)).or_default().push(event);
            }
        }
        by_stream
    }

    /// Fills `categories` from the recorded waits, by reading one wait of each category. Returns true if there is any.
    async fn load_categories(&self, journal: &dyn Journal) -> Result<bool, Fault> {
        let mut from = String::new();
        while let Some(wait) =
            RecordScan::new(journal, WAIT_PREFIX, &from).next::<WaitRecord>().await?
        {
            let category = wait.name.split('/').next().unwrap_or_default();
            self.categories.lock().insert(category.to_owned());
            // `CATEGORY0` sorts after every `CATEGORY/…`, since `0` follows `/` in ASCII.
            from = format!("{category}0");
        }
        Ok(!from.is_empty())
    }
}
