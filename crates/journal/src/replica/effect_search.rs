//! Finds effects by their ids and their causes.

use catga_engine::{Metadata, RecordedAnswer};
use catga_vocabulary::{Fault, Offset, Position};

use super::reads::{self, without_forgotten};
use super::shared::ReplicaShared;
use crate::storage::checkpoint::{DurableState, decode, storage_fault};
use crate::storage::history::History;
use crate::storage::record::Record;
use crate::{EffectOutline, EffectSearch, Page, RecordChange};

/// The number of effects that one call examines. The reader's lock delays the applier.
const WINDOW: u64 = 512;

/// See [`Journal::find_effect`](crate::Journal::find_effect).
pub(super) fn find(
    shared: &ReplicaShared,
    search: &mut EffectSearch,
) -> Result<Option<EffectOutline>, Fault> {
    search.upto = search.upto.min(shared.applied.get());
    let left = (search.after, search.upto);
    if let Some(disk) = &shared.disk
        && !search.is_done()
    {
        disk.cause_summaries.narrow(search);
    }
    if search.is_done() || left != (search.after, search.upto) {
        return Ok(None);
    }
    let Examined { after, upto, found } = reads::effect(
        shared,
        search.next_offset(),
        |history, _| in_memory(history, search),
        |durable, _| on_disk(durable, search),
    )?;
    search.examined += upto.0 - after.0;
    match (search.is_back, &found) {
        (true, Some((offset, _))) => search.upto = Offset(offset.0 - 1),
        (true, None) => search.upto = after,
        (false, _) => search.after = upto,
    }
    found.map(|(offset, record)| outline(shared, search, offset, record)).transpose()
}

/// The effects in `(after, upto]`, and their first match in the direction of the search.
struct Examined {
    after: Offset,
    upto: Offset,
    found: Option<(Offset, Record)>,
}

impl Examined {
    /// The next effects of `search` in a layer that has those in `(base, last]`.
    fn next(search: &EffectSearch, base: Offset, last: Offset) -> Self {
        let mut after = search.after.max(base);
        let mut upto = search.upto.min(last);
        if search.is_back {
            after = after.max(Offset(upto.0.saturating_sub(WINDOW)));
        } else {
            upto = upto.min(Offset(after.0 + WINDOW));
        }
        Self { after, upto, found: None }
    }
}

/// None if `history` does not have the next effect.
fn in_memory(history: &History, search: &EffectSearch) -> Option<Examined> {
    history.ids(search.next_offset())?;
    let mut window = Examined::next(search, history.base(), history.offset());
    let is_wanted = |offset: &Offset| {
        history.ids(*offset).is_some_and(|(id, cause)| search.wants(id, cause))
            && (search.record_prefix.is_none() || search.wants_writes(&history.writes(*offset)))
    };
    let mut offsets = (window.after.0 + 1..=window.upto.0).map(Offset);
    let found = if search.is_back { offsets.rfind(is_wanted) } else { offsets.find(is_wanted) };
    if !search.is_back {
        window.upto = found.unwrap_or(window.upto);
    }
    window.found = found.and_then(|offset| Some((offset, history.record(offset)?)));
    Some(window)
}

fn on_disk(durable: &DurableState, search: &EffectSearch) -> Result<Examined, Fault> {
    let mut window = Examined::next(search, Offset::ZERO, durable.offset());
    let count = (window.upto.0 - window.after.0) as usize;
    for next in durable.archive.records_after(window.after).take(count) {
        let (offset, bytes) = next.map_err(|error| durable.fault(error))?;
        let record = decode(offset, bytes)?;
        if search.wants(record.effect.id, record.effect.metadata.causation)
            && search.wants_writes(&record.effect.records)
        {
            window.found = Some((offset, record));
            if !search.is_back {
                window.upto = offset;
                break;
            }
        }
    }
    Ok(window)
}

fn outline(
    shared: &ReplicaShared,
    search: &EffectSearch,
    offset: Offset,
    mut record: Record,
) -> Result<EffectOutline, Fault> {
    let writes = std::mem::take(&mut record.effect.records);
    let recorded = record.original_events();
    let effect = &mut record.effect;
    let node = shared.state()?.engine.session(effect.id.session);
    let mut outline = EffectOutline {
        offset,
        id: effect.id,
        at: effect.at,
        node: node.map(|session| session.node),
        metadata: effect.metadata.clone(),
        key: effect.key.take(),
        is_rejection: matches!(effect.answer, RecordedAnswer::Rejection(_)),
        events: Vec::new(),
        records: Vec::new(),
        has_forgotten: false,
    };
    let position = Position { incarnation: shared.incarnation, partition: 0, offset };
    let page = Page { events: record.events(position).collect::<Vec<_>>(), upto: offset };
    outline.events = without_forgotten(shared, page)?.events;
    outline.has_forgotten = outline.events.len() < recorded;
    for write in writes {
        let Some(label) = (search.label)(&write) else { continue };
        let mark = shared.state()?.engine.state().mark(&write.key, offset);
        if mark.read().map_err(storage_fault)?.offset > offset {
            outline.has_forgotten = true;
        } else {
            let is_deleted = write.value.is_none();
            outline.records.push(RecordChange { key: write.key, is_deleted, label });
        }
    }
    if outline.has_forgotten && outline.events.is_empty() {
        let causation = outline.metadata.causation;
        outline.metadata = Metadata { causation, ..Metadata::default() };
        outline.key = None;
        outline.records.clear();
    }
    Ok(outline)
}
