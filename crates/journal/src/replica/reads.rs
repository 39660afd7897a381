//! Reads: from memory under the lock, from disk without it.

use catga_engine::{Effect, RecordHead};
use catga_vocabulary::{
    Fault, FaultCode, MessageId, Offset, RecordedEvent, StreamName, StreamSlice, payload_hash,
};

use super::shared::ReplicaShared;
use crate::storage::checkpoint::{DurableState, storage_fault};
use crate::storage::heads::{MarkLookups, RecordLookup, record_head};
use crate::storage::history::History;
use crate::storage::numbers;
use crate::{Annotation, EventScan, Filter, Page, RecordPage, RecordedOutcome, StreamPattern};

pub(super) fn outcome(shared: &ReplicaShared, offset: Offset) -> Result<RecordedOutcome, Fault> {
    effect(shared, offset, History::outcome, DurableState::outcome)
}

pub(super) fn annotated_outcome(
    shared: &ReplicaShared,
    offset: Offset,
) -> Result<(RecordedOutcome, Option<Annotation>), Fault> {
    effect(shared, offset, History::annotated_outcome, |older, offset| {
        Ok((older.outcome(offset)?, older.annotation(offset)?))
    })
}

pub(super) fn message_id(shared: &ReplicaShared, offset: Offset) -> Result<MessageId, Fault> {
    let recent = |history: &History, offset| Some(history.ids(offset)?.0);
    effect(shared, offset, recent, |older, offset| Ok(older.record(offset)?.effect.id))
}

/// See [`Journal::stamp`](crate::Journal::stamp). Backups store it, so it must never change.
pub(super) fn stamp(shared: &ReplicaShared, offset: Offset) -> Result<Option<u64>, Fault> {
    if offset == Offset::ZERO {
        return Ok(None);
    }
    let durable = |older: &DurableState, offset| Ok(older.record(offset)?.effect);
    let Effect { id, at, .. } = effect(shared, offset, History::effect, durable)?;
    Ok(Some(payload_hash(&numbers::encode(&[id.session.0, id.sequence, at.as_millis()]))))
}

/// The digest of the command whose effect is at `offset`.
pub(super) fn digest(shared: &ReplicaShared, offset: Offset) -> Result<u64, Fault> {
    effect(shared, offset, History::digest, |older, offset| Ok(older.record(offset)?.effect.digest))
}

/// Reads on within the next effect of `scan`.
pub(super) fn part(
    shared: &ReplicaShared,
    scan: &mut EventScan,
    limit: usize,
) -> Result<Vec<RecordedEvent>, Fault> {
    let upto = scan.next_offset();
    let recent = |history: &History, _| history.part(scan, limit);
    let (mut events, rest) =
        effect(shared, upto, recent, |older, _| older.part(shared.incarnation, scan, limit))?;
    if scan.is_back {
        events.reverse();
    }
    let page = Page { events, upto };
    let page = if scan.includes_forgotten { page } else { without_forgotten(shared, page)? };
    Ok(scan.pass(page, rest))
}

/// Reads the effect at `offset` from memory, or from disk if a checkpoint has it.
pub(super) fn effect<T>(
    shared: &ReplicaShared,
    offset: Offset,
    read_recent: impl Fn(&History, Offset) -> Option<T>,
    read_durable: impl FnOnce(&DurableState, Offset) -> Result<T, Fault>,
) -> Result<T, Fault> {
    let mut found = None;
    let older = locate(shared, offset, &mut |history| {
        found = read_recent(history, offset);
        found.is_some()
    })?;
    match older {
        Some(older) => read_durable(&older, offset),
        None => Ok(found.expect("a history in memory has the effect")),
    }
}

/// Offers the histories in memory to `has_effect`. If none has it, returns the state on disk, which has.
fn locate(
    shared: &ReplicaShared,
    offset: Offset,
    has_effect: &mut dyn FnMut(&History) -> bool,
) -> Result<Option<DurableState>, Fault> {
    let state = shared.state()?;
    if has_effect(&state.history) || state.frozen.iter().any(|frozen| has_effect(frozen)) {
        return Ok(None);
    }
    if state
        .durable
        .as_ref()
        .is_some_and(|durable| offset != Offset::ZERO && offset <= durable.offset())
    {
        return Ok(state.durable.clone());
    }
    let applied = shared.applied.get();
    let message =
        format!("there is no effect at offset {offset}: this node has applied up to {applied}");
    Err(Fault::new(FaultCode::PositionNotReached, message))
}

/// The events of the stream after its version `after`.
pub(super) fn stream(
    shared: &ReplicaShared,
    stream: &StreamName,
    after: u64,
) -> Result<StreamSlice, Fault> {
    let mut events = Vec::new();
    let (older, mark) = shared.read(|state| {
        let has_all = state.history.read_stream_backwards(stream, after, &mut events);
        let older = !has_all && state.durable.is_some();
        let oldest = events.last().map_or(Offset(u64::MAX), |oldest| oldest.meta.position.offset);
        let mark = state.engine.state().mark(stream, if older { Offset::ZERO } else { oldest });
        (older.then(|| (state.frozen.clone(), state.durable.clone())), mark)
    })?;
    let after = after.max(mark.read().map_err(storage_fault)?.version.saturating_sub(1));
    while events.pop_if(|oldest| oldest.meta.version <= after).is_some() {}
    let has_all = events.last().is_some_and(|oldest| oldest.meta.version == after + 1);
    if !has_all && let Some((frozen, durable)) = older {
        let mut newest_first = frozen.iter().rev();
        let has_all =
            newest_first.any(|history| history.read_stream_backwards(stream, after, &mut events));
        if !has_all && let Some(durable) = durable {
            durable.read_stream_backwards(shared.incarnation, stream, after, &mut events)?;
        }
    }
    events.reverse();
    let mut versions = events.iter().map(|event| event.meta.version);
    let dense = versions.by_ref().zip(after + 1..).all(|(version, expected)| version == expected);
    if !dense {
        let message = format!("the history of stream `{}` has a gap", stream.as_str());
        return Err(Fault::new(FaultCode::Unreadable, message));
    }
    Ok(StreamSlice { events })
}

pub(super) fn record(
    shared: &ReplicaShared,
    key: &StreamName,
) -> Result<Option<RecordHead>, Fault> {
    let recent = shared.state()?.engine.state().record(key);
    match recent {
        RecordLookup::Found(head) => Ok(head),
        RecordLookup::InIndex(index) => record_head(&index, key).map_err(storage_fault),
    }
}

pub(super) fn records(
    shared: &ReplicaShared,
    prefix: &str,
    from: &str,
    limit: usize,
) -> Result<RecordPage, Fault> {
    let range = shared.state()?.engine.state().range(prefix, from, limit);
    range.read().map_err(storage_fault)
}

/// See [`Journal::stream_names`](crate::Journal::stream_names).
pub(super) fn stream_names(
    shared: &ReplicaShared,
    pattern: &StreamPattern<'_>,
    limit: usize,
) -> Result<Vec<StreamName>, Fault> {
    let layers = shared.state()?.engine.state().stream_layers();
    layers.names(pattern, limit).map_err(storage_fault)
}

/// See [`Journal::visit_streams`](crate::Journal::visit_streams).
pub(super) fn visit_streams(
    shared: &ReplicaShared,
    prefix: &str,
    visit: &mut dyn FnMut(&str) -> std::ops::ControlFlow<()>,
) -> Result<(), Fault> {
    let layers = shared.state()?.engine.state().stream_layers();
    layers.visit(prefix, visit).map_err(storage_fault)
}

pub(super) fn page(
    shared: &ReplicaShared,
    after: Offset,
    filter: &Filter,
    limit: usize,
) -> Result<Page, Fault> {
    without_forgotten(shared, stored_page(shared, after, filter, limit)?)
}

/// Reads a page as it is stored, including forgotten events that are not compacted yet.
pub(super) fn stored_page(
    shared: &ReplicaShared,
    after: Offset,
    filter: &Filter,
    limit: usize,
) -> Result<Page, Fault> {
    let state = shared.state()?;
    if after < state.history.base() {
        let frozen = state.frozen.iter().find(|frozen| after < frozen.offset());
        if let Some(frozen) = frozen.filter(|frozen| after >= frozen.base()).cloned() {
            drop(state);
            return Ok(frozen.page(after, filter, limit));
        }
        if let Some(durable) =
            state.durable.as_ref().filter(|durable| after < durable.offset()).cloned()
        {
            drop(state);
            return durable.page(shared.incarnation, after, filter, limit);
        }
    }
    // A replica in memory has everything from offset 1.
    Ok(state.history.page(after, filter, limit))
}

pub(super) fn without_forgotten(shared: &ReplicaShared, mut page: Page) -> Result<Page, Fault> {
    let marks = MarkLookups::of(shared.state()?.engine.state(), &page.events);
    marks.remove_forgotten(&mut page.events).map_err(storage_fault)?;
    Ok(page)
}

/// See [`Journal::page_before`](crate::Journal::page_before).
pub(super) fn page_before(
    shared: &ReplicaShared,
    before: Offset,
    filter: &Filter,
    limit: usize,
) -> Result<Page, Fault> {
    let state = shared.state()?;
    let last = Offset(before.0.saturating_sub(1)).min(state.history.offset());
    if last > state.history.base() {
        let page = state.history.page_back(last, filter, limit);
        drop(state);
        return without_forgotten(shared, page);
    }
    let frozen =
        state.frozen.iter().find(|history| last > history.base() && last <= history.offset());
    let older = (frozen.cloned(), state.durable.clone());
    drop(state);
    let page = match older {
        (Some(frozen), _) => frozen.page_back(last, filter, limit),
        (None, Some(durable)) => durable.page_back(shared.incarnation, last, filter, limit)?,
        (None, None) => Page { events: Vec::new(), upto: last.next() },
    };
    without_forgotten(shared, page)
}
