//! The journal's catalog: the names and shapes of the events and answers that it has stored, and the releases that have
//! run on it. `docs/internals/releases.md` has the design.
//!
//! Suppose that a release renames the field `bonus` of `wallet.filled`. The catalog has an entry with the former shape,
//! so that release does not start. If it adds the field instead, it starts, and its first such event brings a second
//! entry. After a rollback, the former release finds that entry, and fails the loads that would drop a bonus.
//!
//! 1. [`stored`] has the records.
//! 2. [`declarations`] has what the program declares, and [`used_types`] the types that the node has met.
//! 3. [`comparison`] compares the two at the start, and [`differences`] words its refusals. [`dropped_fields`] tells a
//!    removed field of an answer from a renamed one.
//! 4. [`recording`] adds the entries to the effects that need them, and records the release.
//! 5. [`reading`] keeps readers from dropping a value, and [`moves`] from missing a stream.
//! 6. [`added_tags`] serves the readers of a tag that earlier events lack.
//!
//! Before a journal had a catalog, a type read its former names and versions in any aggregate. So a start without a
//! catalog searches the history for events that a type of the builder would skip.

mod added_tags;
mod comparison;
mod declarations;
mod differences;
mod dropped_fields;
#[cfg(test)]
mod fuzz;
mod moves;
mod reading;
mod recording;
mod seen;
mod stored;
mod used_types;

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use catga_engine::RecordWrite;
use catga_journal::{Filter, Journal, RecordWatch};
use catga_vocabulary::{
    Condition, EventMeta, EventShape, Fault, NewEvent, Offset, Position, RecordedEvent, Schema,
    StreamName, Tag, Timestamp, key_text,
};
use parking_lot::Mutex;

pub(crate) use self::added_tags::add_tags_to_recorded;
use self::added_tags::{has_all_tags, missing_tags, tag_name};
pub use self::comparison::Refusal;
use self::comparison::{reads, skipped_past};
pub(crate) use self::declarations::{AnswerTypes, Declarations, Declared};
pub(crate) use self::moves::Moves;
pub(crate) use self::reading::InboxVersion;
use self::reading::Unread;
use self::recording::Pending;
pub(crate) use self::recording::record_release;
use self::seen::Seen;
pub use self::stored::{EntryKind, StoredCatalog, StoredEntry, StoredRelease};
use self::stored::{HEAD, KnownRecords};
use self::used_types::UsedTypes;
use crate::StartFault;

const PAGE: usize = 1000;

/// A node's copy of the catalog, and what follows from it for the types of this release.
pub(crate) struct JournalCatalog {
    pub(crate) declarations: Declarations,
    journal: Arc<dyn Journal>,
    /// False for a journal that cannot list records, and so has no catalog.
    is_supported: bool,
    has_peers: bool,
    /// The key [`HEAD`].
    head: StreamName,
    watch: Arc<RecordWatch>,
    /// Counts the notifications of `watch`. The copy is stale while `handled` is lower.
    notified: AtomicU64,
    handled: AtomicU64,
    /// The copy has the entries of all effects up to this offset.
    complete_upto: AtomicU64,
    /// `refusals_by_former_rule` has found nothing up to this offset.
    searched_upto: AtomicU64,
    /// The types of events and answers whose entries are recorded or pending.
    written: Seen,
    /// These two mirror lists of `state`, so that a command takes no lock while they are empty.
    has_pending: AtomicBool,
    has_misfits: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    stored: Arc<StoredCatalog>,
    known: KnownRecords,
    /// The offset of the record [`HEAD`] when `stored` was read.
    head: Option<Offset>,
    used: UsedTypes,
    /// The used types that would drop a value of one of their entries.
    misfits: Vec<EventShape>,
    unread: Unread,
    /// Why a read has last failed at such a value. No read of that event succeeds before another release runs.
    blocked_read: Option<String>,
    /// The types of replies and rejections in which a field of one of their entries may have another name.
    renamed_answers: Vec<(EntryKind, Schema)>,
    /// By the type of an aggregate, or of an event that a saga awaits. Cleared when `stored` or `used` grows.
    moves: BTreeMap<TypeId, Option<Arc<Moves>>>,
    pending: Vec<Pending>,
    /// The record of this release, and the entries that it adopts. Empty once the journal has that record.
    release_records: Vec<RecordWrite>,
}

catga_vocabulary::debug_struct!(JournalCatalog, |catalog| release: catalog.declarations.release.id);

impl JournalCatalog {
    /// Reads nothing yet.
    pub(crate) fn new(
        journal: Arc<dyn Journal>,
        has_peers: bool,
        declarations: Declarations,
    ) -> Self {
        let state = State { used: declarations.named.clone(), ..State::default() };
        Self {
            declarations,
            // Only the journals that keep a journal time can list records.
            is_supported: journal.time_ms().is_some(),
            has_peers,
            head: StreamName::from_stored(HEAD),
            watch: journal.watch_records(HEAD),
            journal,
            notified: AtomicU64::new(0),
            handled: AtomicU64::new(0),
            complete_upto: AtomicU64::new(0),
            searched_upto: AtomicU64::new(0),
            written: Seen::default(),
            has_pending: AtomicBool::new(false),
            has_misfits: AtomicBool::new(false),
            state: Mutex::new(state),
        }
    }

    /// Why this release must not start on the journal, as far as this node has applied it.
    pub(crate) async fn start_faults(&self) -> Result<Vec<StartFault>, Fault> {
        let stored = self.current().await?;
        let mut refusals = self.declarations.refusals(&stored);
        if self.is_supported && stored.releases.is_empty() {
            refusals.extend(self.refusals_by_former_rule().await?);
        }
        Ok(refusals.into_iter().map(Refusal::into_start_fault).collect())
    }

    /// True if the journal has a catalog, and this release has never run on it.
    pub(crate) async fn is_new_release(&self) -> Result<bool, Fault> {
        let stored = self.current().await?;
        Ok(!stored.releases.is_empty() && !stored.knows(&self.declarations.release))
    }

    /// The requests whose handlers this release lacks, of the last release of its program that had any such handler.
    pub(crate) async fn removed_handlers(&self) -> Result<BTreeSet<String>, Fault> {
        let own = &self.declarations.release;
        let removed_since = |earlier: &StoredRelease| -> BTreeSet<String> {
            let parts = earlier.parts.iter().filter(|part| own.parts.binary_search(part).is_err());
            parts.filter_map(|part| part.strip_prefix("handler/")).map(str::to_owned).collect()
        };
        let stored = self.current().await?;
        let related = stored.releases.iter().rev().filter(|earlier| earlier.is_related_to(own));
        Ok(related.map(removed_since).find(|removed| !removed.is_empty()).unwrap_or_default())
    }

    /// The catalog, as far as this node has applied the journal.
    pub(crate) async fn current(&self) -> Result<Arc<StoredCatalog>, Fault> {
        self.refresh().await?;
        Ok(Arc::clone(&self.state.lock().stored))
    }

    /// True if the journal has reported a change of the catalog that this copy lacks. The report comes a moment after
    /// the change is readable.
    fn is_stale(&self) -> bool {
        if self.watch.take_lowest().is_some() {
            self.notified.fetch_add(1, Ordering::AcqRel);
        }
        self.notified.load(Ordering::Acquire) > self.handled.load(Ordering::Acquire)
    }

    /// Reads the records that this copy lacks.
    async fn refresh(&self) -> Result<(), Fault> {
        let notified = self.notified.load(Ordering::Acquire);
        let applied = self.journal.applied().get();
        if self.is_supported {
            let head = self.journal.record(&self.head).await?.map(|record| record.offset);
            let is_new = head > self.state.lock().head;
            if is_new {
                let records = stored::read_records(&*self.journal).await?;
                self.add_records(records, head)?;
            }
        }
        self.handled.fetch_max(notified, Ordering::AcqRel);
        self.complete_upto.fetch_max(applied.0, Ordering::AcqRel);
        Ok(())
    }

    fn add_records(&self, records: stored::Records, head: Option<Offset>) -> Result<(), Fault> {
        let state = &mut *self.state.lock();
        let stored = Arc::make_mut(&mut state.stored);
        let known_entries = stored.entries.len();
        let added = stored.add(records, &mut state.known);

        // Also after an error, since the entries before it count as known from now on.
        let stored = Arc::clone(&state.stored);
        for entry in &stored.entries[known_entries..] {
            self.compare_new_entry(state, entry);
        }
        state.moves.clear();
        added?;
        state.head = state.head.max(head);
        Ok(())
    }

    /// Refuses each type of the program that would skip events which it has read before the journal had a catalog.
    ///
    /// Back then, a type read the events of its former names and versions in the streams of any aggregate. Now it needs
    /// a `past_stream` for that.
    async fn refusals_by_former_rule(&self) -> Result<Vec<Refusal>, Fault> {
        let end = self.journal.applied().get();
        let mut refusals = Vec::new();
        for event in self.declarations.certain_events() {
            let [own] = event.categories else { continue };
            if event.version > 1 || event.names.iter().any(|name| *name != event.name) {
                for (name, category) in self.skipped_by(event, end).await? {
                    refusals.push(skipped_past(event, own, &name, &category));
                }
            }
        }
        if refusals.is_empty() {
            self.searched_upto.fetch_max(end.0, Ordering::AcqRel);
        }
        Ok(refusals)
    }

    /// The names and categories of the events up to `end` that the type `event` no longer reads.
    async fn skipped_by(
        &self,
        event: &EventShape,
        end: Offset,
    ) -> Result<BTreeSet<(String, String)>, Fault> {
        let filter = Filter::Names(event.names);
        let mut after = Offset(self.searched_upto.load(Ordering::Acquire));
        let mut skipped = BTreeSet::new();
        while after < end {
            let page = self.journal.page(after, &filter, PAGE).await?;
            for recorded in page.events.iter().filter(|recorded| is_skipped(event, recorded)) {
                let category = key_text(recorded.meta.stream.category());
                if !self.declarations.is_retired(&recorded.name, &category)
                    && !self.is_of_namesake(event, recorded)
                {
                    skipped.insert((String::from(&*recorded.name), category.into_owned()));
                }
            }
            if page.upto <= after {
                break;
            }
            after = page.upto;
        }
        Ok(skipped)
    }

    /// True if `event` is only linked, and `recorded` is the event of another aggregate that has the same name.
    fn is_of_namesake(&self, event: &EventShape, recorded: &RecordedEvent) -> bool {
        let declarations = &self.declarations;
        *recorded.name == *event.name
            && declarations.named.events.iter().all(|named| named.id != event.id)
            && declarations.events().any(|other| (other.is)(recorded))
    }

    /// Adds to each of `events`, which a peer has made, the tags that this release would have given it.
    pub(crate) fn add_tags(&self, events: &mut [NewEvent]) {
        for event in events {
            for shape in self.declarations.tagged.get(&*event.name).into_iter().flatten() {
                if has_all_tags(shape, &event.tags) {
                    continue;
                }
                let recorded = as_recorded(event, 0);
                event.tags.extend(missing_tags(shape, &recorded));
            }
        }
    }

    /// The types that have one of `tags`, and stored events without it. They are `selected`, or of the program.
    pub(crate) async fn untagged_types(
        &self,
        tags: &[Tag],
        selected: Vec<EventShape>,
    ) -> Result<Vec<EventShape>, Fault> {
        self.refresh().await?;
        Ok(tags.iter().flat_map(|tag| self.types_without(tag, &selected)).collect())
    }

    /// Adds for each tag in `conditions` the condition that no event has come that may lack the tag.
    pub(crate) fn widen_tag_conditions(&self, conditions: &mut Vec<Condition>) {
        let mut added = Vec::new();
        for condition in conditions.iter() {
            let Condition::TagQuiet { tag, after } = condition else { continue };
            let types = self.types_without(tag, &[]);
            let names: BTreeSet<&str> =
                types.iter().flat_map(|event| event.names).copied().collect();
            if !names.is_empty() {
                let names = names.into_iter().map(Arc::from).collect();
                added.push(Condition::EventsQuiet {
                    view: tag_name(tag).into(),
                    names,
                    after: *after,
                });
            }
        }
        conditions.append(&mut added);
    }

    /// Reads new entries, so that [`widen_tag_conditions`](Self::widen_tag_conditions) knows them.
    pub(crate) async fn catch_up(&self) -> Result<(), Fault> {
        if self.is_stale() { Box::pin(self.refresh()).await } else { Ok(()) }
    }

    fn types_without(&self, tag: &Tag, selected: &[EventShape]) -> Vec<EventShape> {
        let name = tag_name(tag);
        let stored = Arc::clone(&self.state.lock().stored);
        let is_lacking = |event: &&EventShape| {
            event.tags.contains(&name)
                && stored.events().any(|entry| {
                    reads(event, entry) && !entry.tags.iter().any(|stored| stored == name)
                })
        };
        let types = selected.iter().chain(self.declarations.tagged.values().flatten());
        types.filter(is_lacking).copied().collect()
    }
}

fn is_skipped(event: &EventShape, recorded: &RecordedEvent) -> bool {
    let is_former = recorded.schema < event.version || *recorded.name != *event.name;
    is_former && (event.has_name)(recorded) && !recorded.is_in(event.categories)
}

/// Gives `event` a made-up position and time, since only a recorded event can be decoded.
fn as_recorded(event: &NewEvent, version: u64) -> RecordedEvent {
    RecordedEvent {
        name: (*event.name).into(),
        schema: event.schema,
        payload: event.payload.clone(),
        tags: event.tags.as_slice().into(),
        meta: EventMeta::new(
            Position::default(),
            event.stream.clone(),
            version,
            Timestamp::default(),
        ),
    }
}
