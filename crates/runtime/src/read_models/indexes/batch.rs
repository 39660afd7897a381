//! Turns the events of a [window](super::window) into changes of the store.
//!
//! The events of each stream are folded into the state of its record. Only the last state is written, and only the
//! entries that differ. For example, an order that is placed and cancelled within one window never enters the list
//! of open orders.
//!
//! A stream that cannot be folded or indexed leaves the indexes, and the others go on. Its record says why it has
//! failed, and the lists that may lack it fail.

use bytes::Bytes;
use catga_journal::failpoints::Failpoint;
use catga_journal::observed::Threshold;
use catga_journal::store::{Changes, Snapshot};
use catga_vocabulary::{Boundary, Fault, RecordedEvent, StreamName};
use prost::Message;

use super::definition::AnyState;
use super::generation::Generation;
use super::layout::{self, CREATED, ENTRY_STATE_BYTES_MAX, FAILED_STREAMS, StreamRecord};
use super::signature;
use super::window::{ChangedStream, PAGE};
use crate::base::race::yield_now;
use crate::base::supervisor::Work;
use crate::command::Commands;
use crate::history::events::StateError;
use crate::read_models::projections::is_outage_of_reads;

/// A batch takes no further stream once its records have this size.
const RECORD_BYTES_MAX: usize = 8 << 20;

/// The changes that some streams of a window make.
pub(super) struct Batch<'a> {
    generation: &'a Generation,
    commands: &'a Commands,
    /// The store before the batch.
    snapshot: Snapshot,
    pub(super) changes: Changes,
    /// The size of the records in `changes`.
    record_bytes: usize,
    /// A key or a record on its way into `changes`.
    buffer: Vec<u8>,
    /// True if a stream of the batch has failed, or had failed before.
    pub(super) has_failed_stream: bool,
}

/// Why a stream has no new state.
enum Unfolded {
    /// The history cannot be read now, so the whole batch is tried again.
    Outage(Fault),
    /// This executable will never fold the stream.
    Failed(String),
}

impl<'a> Batch<'a> {
    pub(super) fn new(generation: &'a Generation, commands: &'a Commands) -> Self {
        Self {
            generation,
            commands,
            snapshot: generation.store.snapshot(),
            changes: Changes::default(),
            record_bytes: 0,
            buffer: Vec::new(),
            has_failed_stream: false,
        }
    }

    /// Folds the first of `streams` until the batch is full, and returns their number.
    pub(super) async fn add_streams(
        &mut self,
        streams: &[ChangedStream<'_>],
        work: &Work,
    ) -> Result<usize, Fault> {
        let bytes_max = Threshold::UnsavedIndexes.or(RECORD_BYTES_MAX);
        let mut events_of_turn = 0;
        for (done, stream) in streams.iter().enumerate() {
            if self.record_bytes >= bytes_max {
                return Ok(done);
            }
            if events_of_turn >= PAGE {
                events_of_turn = 0;
                work.advanced();
                // A store in memory shares its thread with other tasks.
                yield_now().await;
            }
            events_of_turn += stream.events.len().max(1);
            match stream.events {
                [] => self.give_owner(stream.name).await?,
                events => self.add_stream(events).await?,
            }
        }
        Ok(streams.len())
    }

    /// Moves the entries of `stream` into the scope of the tenant to which it was assigned.
    async fn give_owner(&mut self, stream: &StreamName) -> Result<(), Fault> {
        let key = &self.generation.definition.key_of(stream);
        let Some(former) = self.generation.record(&self.snapshot, key)? else { return Ok(()) };
        let next = StreamRecord { owner: self.current_owner(stream).await?, ..former.clone() };
        self.replace(key, Some(&former), Some(next));
        Ok(())
    }

    /// Adds the changes of one stream. `events` is not empty.
    async fn add_stream(&mut self, events: &[&RecordedEvent]) -> Result<(), Fault> {
        let first = &events[0].meta;
        let key = &self.generation.definition.key_of(&first.stream);
        let former =
            if first.version == 1 { None } else { self.generation.record(&self.snapshot, key)? };

        let has_ended = events[events.len() - 1].boundary() == Some(Boundary::End);
        let next =
            if has_ended { None } else { Some(self.next_record(former.as_ref(), events).await?) };
        self.replace(key, former.as_ref(), next);
        Ok(())
    }

    /// The record of a stream after `events`.
    async fn next_record(
        &self,
        former: Option<&StreamRecord>,
        events: &[&RecordedEvent],
    ) -> Result<StreamRecord, Fault> {
        // The events before a new beginning do not matter, and neither does the former state.
        let last_beginning = events.iter().rposition(|event| begins_stream(event));
        let continued = if last_beginning.is_some() { None } else { former };
        let owner = self.owner(former, events[0]).await?;
        let events = &events[last_beginning.unwrap_or(0)..];
        let first = &events[0].meta;
        let mut record = StreamRecord {
            version: events[events.len() - 1].meta.version,
            beginning: continued
                .map_or_else(|| layout::beginning(first), |record| record.beginning.clone()),
            owner,
            ..StreamRecord::default()
        };

        match self.fold(continued, events).await {
            Ok((state, values)) => {
                self.store_state(&mut record, &first.stream, &state);
                let is_small = |state: &Bytes| state.len() <= ENTRY_STATE_BYTES_MAX;
                // The last value is that of `CREATED`.
                record.is_state_in_entry =
                    values.len() == 2 && record.state.as_ref().is_some_and(is_small);
                let indexes = self.generation.definition.indexing.methods.len();
                if indexes > 1 && !record.is_state_in_entry {
                    record.signature = signature::of_values(&values, indexes);
                }
                record.entries = entries(&record, values, former);
            }
            Err(Unfolded::Failed(reason)) => {
                record.entries = entries(&record, vec![vec![FAILED_STREAMS]], former);
                record.failure = Some(reason);
            }
            Err(Unfolded::Outage(fault)) => return Err(fault),
        }
        Ok(record)
    }

    /// The tenant of the stream whose record was `former`, and whose `next` event is folded now.
    async fn owner(
        &self,
        former: Option<&StreamRecord>,
        next: &RecordedEvent,
    ) -> Result<Option<String>, Fault> {
        if !self.generation.separates_tenants {
            return Ok(None);
        }
        let known = match former {
            Some(former) => former.owner.as_deref(),
            None if next.meta.version == 1 => next.meta.tenant.as_deref(),
            None => None,
        };
        match known {
            Some(owner) => Ok(Some(owner.to_owned())),
            None => self.current_owner(&next.meta.stream).await,
        }
    }

    async fn current_owner(&self, stream: &StreamName) -> Result<Option<String>, Fault> {
        let owner = self.commands.streams.tenants.owner(stream).await?.flatten();
        Ok(owner.map(|owner| owner.to_string()))
    }

    /// Folds `events` into the state of `continued`. Returns the new state, and the values of its index methods.
    async fn fold(
        &self,
        continued: Option<&StreamRecord>,
        events: &[&RecordedEvent],
    ) -> Result<(AnyState, Vec<Vec<u8>>), Unfolded> {
        let definition = &self.generation.definition;
        let first = &events[0].meta;
        let mut state = match continued {
            None if begins_stream(events[0]) => None,
            // A failed record has no state, so its stream is folded again: the new events may end the failure.
            Some(record) if record.version + 1 == first.version => {
                let journal = &*self.commands.node.journal;
                Some(self.generation.state_of(journal, &first.stream, record).await?)
            }
            _ => {
                let reason = format!("it lacks events before version {}", first.version);
                return Err(Unfolded::Failed(reason));
            }
        };

        for event in events {
            let folded = definition.fold(&mut state, event);
            folded.map_err(|fault| Unfolded::Failed(fault.message().to_owned()))?;
        }
        let state = state.expect("an event was folded");
        let values = definition.values(&state).map_err(Unfolded::Failed)?;
        Ok((state, values))
    }

    /// Puts `state` into `record`, or else keeps it in memory.
    fn store_state(&self, record: &mut StreamRecord, stream: &StreamName, state: &AnyState) {
        let generation = self.generation;
        match generation.definition.encode(state) {
            Ok(encoded) => record.state = Some(encoded.into()),
            Err(why) => {
                generation.unstored_warning.call_once(|| {
                    tracing::warn!(%stream, why,
                        "an index cannot store this state, so a read or a change may fold the whole stream"
                    );
                });
                record.unstored_bytes = generation.definition.size(state) as u64;
                generation.kept_states.lock().keep(stream, record, state);
            }
        }
    }

    /// Replaces the record of the stream with this `key`, and the entries that differ.
    fn replace(&mut self, key: &[u8], former: Option<&StreamRecord>, next: Option<StreamRecord>) {
        let has_failed = |record: &StreamRecord| record.failure.is_some();
        self.has_failed_stream |= former.into_iter().chain(&next).any(has_failed);
        if let Some(former) = former
            && !Failpoint::IndexKeepsFormerEntries.is_active()
        {
            self.change_entries(former, next.as_ref(), None, None);
        }
        let Some(mut next) = next else {
            if former.is_some() {
                self.changes.push(&layout::record_key(key), None);
            }
            return;
        };

        let state = next.state.take_if(|_| next.is_state_in_entry);
        let with_state = state.map(|state| layout::value_with_state(key, &state));
        self.change_entries(&next, former, Some(key), with_state.as_deref());
        self.buffer.clear();
        next.encode(&mut self.buffer).expect("a vector grows");
        self.record_bytes += self.buffer.len() + with_state.map_or(0, |value| value.len());
        self.changes.push(&layout::record_key(key), Some(&self.buffer));
    }

    /// Writes the entries that `record` has and `other` lacks, or deletes them if there is no `stream_key`. That which
    /// has the state gets `with_state`.
    fn change_entries(
        &mut self,
        record: &StreamRecord,
        other: Option<&StreamRecord>,
        stream_key: Option<&[u8]>,
        mut with_state: Option<&[u8]>,
    ) {
        let scope = self.generation.separates_tenants.then(|| record.tenant_scope());
        let has_other_scope =
            scope.is_some() && other.is_some_and(|other| other.owner != record.owner);
        let with_signature = match stream_key {
            Some(key) if !record.signature.is_empty() => {
                Some(layout::value_with_signature(key, &record.signature))
            }
            _ => None,
        };
        for entry in &record.entries {
            let has_signature = signature::is_in_entry(&record.signature, entry[0]);
            let value = if has_signature { with_signature.as_deref() } else { stream_key };
            let differs = other.is_none_or(|other| other.entries.binary_search(entry).is_err());
            // Only the first entry has the state.
            let narrowest_value = with_state.take().or(value);
            if differs || has_other_scope {
                self.change_entry(scope, entry, narrowest_value);
            }
            if differs && scope.is_some() {
                self.change_entry(None, entry, value);
            }
        }
    }

    fn change_entry(&mut self, tenant: Option<&str>, entry: &[u8], value: Option<&[u8]>) {
        self.buffer.clear();
        layout::push_entry_key(entry, tenant, &mut self.buffer);
        self.changes.push(&self.buffer, value);
    }
}

impl From<StateError> for Unfolded {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Fault(fault) if is_outage_of_reads(&fault) => Self::Outage(fault),
            // If the events are forgotten, an end or a new beginning follows, which replaces the failure.
            error => Self::Failed(error.to_string()),
        }
    }
}

fn begins_stream(event: &RecordedEvent) -> bool {
    event.meta.version == 1 || event.boundary() == Some(Boundary::BeginAgain)
}

/// The entries of `record` for its sorted `values`. An entry of `former` is kept if it has the same place and value.
fn entries(
    record: &StreamRecord,
    values: Vec<Vec<u8>>,
    former: Option<&StreamRecord>,
) -> Vec<Bytes> {
    let entry = |mut place: Vec<u8>| {
        place.extend(&record.beginning);
        if let Some(former) = former
            && keeps_value(former, record, place[0])
            && let Ok(found) =
                former.entries.binary_search_by(|entry| layout::without_version(entry).cmp(&place))
        {
            return former.entries[found].clone();
        }
        layout::with_version(place, &record.beginning, record.version)
    };
    values.into_iter().map(entry).collect()
}

/// False if an entry in the index `number` has a state or a signature that changes between the two records.
fn keeps_value(former: &StreamRecord, next: &StreamRecord, number: u8) -> bool {
    let changes = |record: &StreamRecord| {
        let has_state = record.is_state_in_entry && number != CREATED;
        let has_signature = signature::is_in_entry(&record.signature, number);
        has_state || (has_signature && former.signature != next.signature)
    };
    !changes(former) && !changes(next)
}
