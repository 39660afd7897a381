//! Wakes the sagas that wait for an event. Each wait is a record `catga.wait/CATEGORY/STREAM/STEP/SAGA`.

use std::collections::BTreeSet;

use bytes::Bytes;
use catga_core::saga::EventMatcher;
use catga_core::sorted::{VecMap, VecSet};
use catga_core::{Fault, Offset, RecordedEvent, StreamName};
use catga_journal::{Filter, Journal};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::SetOnce;

use super::searched::Searched;
use super::wait_index::WaitIndex;
use crate::base::race::yield_now;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::sagas::machine::rounds::Claims;
use crate::sagas::{SagaId, SagaRuntime};
use crate::scheduler::listing::RecordScan;

pub(crate) const WAIT_PREFIX: &str = "catga.wait/";

/// The record with the offset up to which all waiting sagas are woken.
const CURSOR: &str = "catga.agenda/event-cursor";

/// The number of events in one read, and the maximum number of wake-ups in one effect.
const BATCH: usize = 1024;

/// The maximum number of effects without a wake-up before the cursor is recorded. A new owner rereads them.
const SKIPPED_MAX: u64 = 65_536;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct WaitRecord {
    #[prost(string, repeated, tag = "1")]
    pub(crate) names: Vec<String>,
    /// The build that recorded the wait. Another build may have renamed the event, so it wakes the saga for any event,
    /// and then renews the wait.
    #[prost(fixed64, optional, tag = "2")]
    pub(crate) build: Option<u64>,
    /// The offset at which the wait was first recorded, if it was renewed since.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) since: Option<u64>,
    /// A build whose function has not asked for the wait. It reads the stream when it does, and needs no wake-up before.
    #[prost(fixed64, optional, tag = "4")]
    idle_in: Option<u64>,
}

impl WaitRecord {
    /// True if the wait may be for the event `name`, as the `build` of this node calls it.
    pub(super) fn may_await(&self, name: &str, build: u64) -> bool {
        self.build != Some(build) || self.names.iter().any(|it| it.as_str() == name)
    }

    /// True if the event `name` must wake the saga.
    pub(super) fn is_woken_by(&self, name: &str, build: u64) -> bool {
        self.idle_in != Some(build) && self.may_await(name, build)
    }

    /// The record by which `build` wakes the saga only for the events that its function waits for; none if this one,
    /// which was written at `offset`, does so.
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
        (renewed != *self).then(|| Self { since: since.or(Some(offset.0)), ..renewed })
    }
}

pub(super) fn waits_of(stream: &str) -> String {
    let (category, key) = stream.split_once('/').unwrap_or((stream, ""));
    format!("{WAIT_PREFIX}{category}{}/", StreamName::new("", key))
}

pub(crate) fn wait_key(stream: &str, step: u32, saga: &SagaId) -> StreamName {
    StreamName::from_stored(format!("{}{step}/{saga}", waits_of(stream)))
}

/// The build in this node's waits. On a host that knows none, each start counts as another build.
pub(crate) fn build_of_waits(sagas: &SagaRuntime) -> u64 {
    let node = &sagas.scheduler.node;
    // With the offset, since a simulated machine may draw the numbers of an earlier one.
    let of_start = || node.host.random() ^ node.journal.applied().get().0;
    *sagas.build_of_waits.get_or_init(|| node.host.build_id().unwrap_or_else(of_start))
}

pub(crate) fn wait_value(sagas: &SagaRuntime, matcher: &EventMatcher) -> Bytes {
    let names = names_of(matcher);
    let build = Some(build_of_waits(sagas));
    encode(&WaitRecord { names, build, ..WaitRecord::default() })
}

fn names_of(matcher: &EventMatcher) -> Vec<String> {
    matcher.names.iter().map(|name| (*name).to_owned()).collect()
}

/// Follows the journal once a saga waits for an event.
#[derive(Debug, Default)]
pub(crate) struct EventWaits {
    /// The categories of the streams that may have waits.
    categories: Mutex<VecSet<String>>,
    /// The applied offset at the first call of [`watch`](Self::watch).
    first_watched: SetOnce<Offset>,
    pub(crate) searched: Searched,
    pub(crate) claims: Claims,
}

impl EventWaits {
    /// Makes each later event of `stream` wake the sagas that wait for it.
    pub(crate) fn watch(&self, stream: &StreamName, journal: &dyn Journal) {
        let mut categories = self.categories.lock();
        if !categories.contains(stream.category()) {
            categories.insert(stream.category().to_owned());
            let _ = self.first_watched.set(journal.applied().get());
        }
    }

    /// Runs until the journal fails.
    pub(crate) async fn run(&self, sagas: &SagaRuntime) -> Result<(), Fault> {
        let commands = &*sagas.scheduler.commands;
        let journal = sagas.scheduler.journal();
        let key = StreamName::from_stored(CURSOR);
        let mut recorded = read::<u64>(journal, &key).await?.unwrap_or_default().1;
        let mut cursor = match self.load_categories(journal).await? {
            true => Offset(recorded),
            false => *self.first_watched.wait().await,
        };
        let mut index = WaitIndex::default();
        while journal.applied().reach(cursor.next()).await {
            let page = commands.releases.page(journal, cursor, &Filter::All, BATCH).await?;
            let mut writes = self.wake_ups(sagas, &mut index, &page.events).await?;
            cursor = page.upto;
            if !writes.records.is_empty() || cursor.0 > recorded + SKIPPED_MAX {
                writes.put(key.clone(), encode(&cursor.0));
                sagas.scheduler.commit(writes).await?;
                recorded = cursor.0;
            }
            yield_now().await;
        }
        Ok(())
    }

    /// Commits the wake-ups for `events` in batches, and returns the last batch.
    async fn wake_ups(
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
        for (stream, events) in self.watched(events) {
            index.find((&*commands.node.journal, build), (stream, &events), &mut woken).await?;
        }
        for saga in woken {
            SagaId::of_job(&saga).wake(commands, &mut writes);
            if writes.records.len() == BATCH {
                sagas.scheduler.commit(std::mem::take(&mut writes)).await?;
            }
        }
        Ok(writes)
    }

    fn watched<'e>(
        &self,
        events: &'e [RecordedEvent],
    ) -> VecMap<&'e StreamName, Vec<&'e RecordedEvent>> {
        let (categories, mut by_stream) = (self.categories.lock(), VecMap::<_, Vec<_>>::new());
        for event in events.iter().filter(|event| categories.contains(event.meta.stream.category()))
        {
            by_stream.entry(&event.meta.stream).or_default().push(event);
        }
        by_stream
    }

    /// Reads one wait of each category. Returns true if there is any.
    async fn load_categories(&self, journal: &dyn Journal) -> Result<bool, Fault> {
        let mut from = String::new();
        while let Some(wait) =
            RecordScan::new(journal, WAIT_PREFIX, &from).next::<WaitRecord>().await?
        {
            let category = wait.name.split('/').next().unwrap_or_default();
            self.categories.lock().insert(category.to_owned());
            // Skips the rest of the category: `0` follows `/` in ASCII.
            from = format!("{category}0");
        }
        Ok(!from.is_empty())
    }
}
