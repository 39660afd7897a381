//! Searches this journal's history for the events that an importer's `Read` asks for, and fills a page with them.
//!
//! A page has the events of the wanted types, the events that end their streams, and the erasures of people if the read
//! asks for them. If the history has none of these yet, the read waits for new effects.

use std::collections::BTreeSet;

use bytes::Bytes;
use catga_journal::{ErasedPeople, Filter};
use catga_vocabulary::{Boundary, Fault, FaultCode, MessageId, Offset, RecordedEvent, StreamName};
use prost::Message;

use super::{POLL_TIME, Source, place_at};
use crate::applications::copies::cursor;
use crate::applications::copies::event_type::EventType;
use crate::applications::copies::page::{
    CopiedEffect, CopiedEvent, PART_BYTES, Page, Read, STREAM_ENDED, SourcePlace,
};
use crate::base::context::NodeContext;
use crate::base::race::unless;
use crate::command::jobs::PassedCause;
use crate::command::people::keys::person_of;
use crate::command::stored::StoredContext;
use crate::scheduler::Scheduler;

/// How many events are read from the journal at a time. This is also roughly the maximum number of events in a page.
const PAGE_EVENTS: usize = 1000;

/// The size limit for the effects of a page, chosen so that the page fits into one reply (`Part`). Only a page with a
/// single effect may exceed it.
const PAGE_BYTES: usize = PART_BYTES - (16 << 10);

/// The subset of the exported events and erasures that one read asks for.
pub(super) struct Selection<'a> {
    types: Vec<WantedType<'a>>,
    /// The stream categories of `types`. The ends of those streams are copied too.
    categories: Vec<String>,
    has_erasures: bool,
}

struct WantedType<'a> {
    /// The index in [`Read::events`] at which the read asks for this type.
    index: u32,
    exported: &'a EventType,
}

impl<'a> Selection<'a> {
    /// Fails if `read` asks for anything that `source` does not export.
    pub(super) fn of(source: &'a Source, read: &Read) -> Result<Self, Fault> {
        let not_exported = |what: &str| {
            Fault::new(FaultCode::NoHandler, format!("the source does not export {what}"))
        };
        if read.has_erasures && !source.has_people {
            return Err(not_exported("its erasures: add `.people()` to its export"));
        }

        let mut types = Vec::new();
        for (names, index) in read.events.iter().zip(0..) {
            let count_before = types.len();
            let matching = source.events.0.iter().filter(|exported| exported.has_one_of(names));
            types.extend(matching.map(|exported| WantedType { index, exported }));
            if types.len() == count_before {
                let current_name = names.split(' ').next().unwrap_or_default();
                return Err(not_exported(&format!("the event `{current_name}`")));
            }
        }

        let categories = types.iter().map(|wanted| wanted.exported.stored_category()).collect();
        Ok(Self { types, categories, has_erasures: read.has_erasures })
    }

    /// True if the read asks for at least one event type. A read may also ask for erasures only.
    pub(super) fn has_types(&self) -> bool {
        !self.types.is_empty()
    }

    /// The index in [`Read::events`] of the type of `event`; `None` if the read does not ask for that type.
    pub(super) fn index_of(&self, event: &RecordedEvent) -> Option<u32> {
        self.types.iter().find(|wanted| (wanted.exported.is)(event)).map(|wanted| wanted.index)
    }

    /// Builds the page that follows the place `after`. The page is empty if no wanted event is found within
    /// [`POLL_TIME`].
    pub(super) async fn page(
        &self,
        scheduler: &Scheduler,
        after: SourcePlace,
    ) -> Result<Page, Fault> {
        let node = &scheduler.node;
        let releases = &scheduler.commands.releases;
        let mut page = Page::default();
        let mut bytes = 0;
        let mut upto = Offset(after.offset);
        let until = node.host.now() + POLL_TIME;

        loop {
            let history = releases.page(&*node.journal, upto, &Filter::All, PAGE_EVENTS).await?;
            // The events of one effect share their position.
            let by_effect =
                history.events.chunk_by(|one, next| one.meta.position == next.meta.position);
            for events in by_effect {
                let Some(mut effect) = self.copy_of_effect(events) else {
                    // `has_passed_events` makes the importer record a new cursor after a while. Do not set it for an
                    // effect that moves one of this application's own import cursors. Otherwise, with two applications
                    // that import each other, each cursor write would trigger one on the other side, for ever.
                    page.has_passed_events |= !events.iter().any(cursor::is_cursor);
                    continue;
                };
                if effect.context.tenant.is_none() && node.has_tenants() {
                    effect.context.tenant = assigned_owner(scheduler, &effect).await?;
                }
                effect.cause =
                    PassedCause::for_copy(&*node.journal, &events[0].meta).await?.map(Box::new);

                bytes += effect.encoded_len();
                // The first effect is included whatever its size, and is then sent in several parts if need be.
                if bytes <= PAGE_BYTES || page.effects.is_empty() {
                    page.effects.push(effect);
                }
                // If the page is full, end it at its last effect, not at the end of the history read so far. A page
                // that is sent in parts is rebuilt for each part. It must have the same bytes each time, even if the
                // history has grown.
                if bytes > PAGE_BYTES {
                    let upto = page.effects.last().expect("the first effect always fits").place;
                    return Ok(Page { upto, has_passed_events: false, ..page });
                }
            }
            upto = history.upto;

            // Return once the page has an effect, the time is up, or the node drains. Otherwise wait until the journal
            // has more effects, and search those.
            node.journal.note_reader();
            let more = unless(scheduler.draining(), node.journal.applied().reach(upto.next()));
            if !page.effects.is_empty()
                || node.host.now() >= until
                || node.deadlines.by(until, more).await != Ok(Some(true))
            {
                if page.effects.is_empty() {
                    check_connected(node)?;
                }
                return Ok(Page { upto: place_at(scheduler, upto).await?, ..page });
            }
        }
    }

    /// The copy of the effect that has these `events`; `None` if the importer wants nothing of that effect.
    fn copy_of_effect(&self, events: &[RecordedEvent]) -> Option<CopiedEffect> {
        let is_wanted_erasure =
            |event: &&RecordedEvent| self.has_erasures && &*event.name == ErasedPeople::EVENT;
        let erasures = events.iter().filter(is_wanted_erasure);
        let erased: Vec<_> = erasures.filter_map(person_of).map(str::to_owned).collect();
        let meta = &events.first()?.meta;
        let events: Vec<_> = events.iter().filter_map(|event| self.copy_of_event(event)).collect();
        if events.is_empty() && erased.is_empty() {
            return None;
        }

        Some(CopiedEffect {
            place: SourcePlace::new(meta.position.offset.0, meta.message_id),
            at_ms: meta.at.as_millis(),
            // The context has no message id, since an id means nothing in another journal.
            context: StoredContext::new(&meta.context(), MessageId::default()),
            events,
            erased,
            cause: None,
        })
    }

    /// The copy of `event`; `None` if the importer does not get that event.
    fn copy_of_event(&self, event: &RecordedEvent) -> Option<CopiedEvent> {
        let stream = &event.meta.stream;
        if let Some(index) = self.index_of(event) {
            return Some(CopiedEvent {
                stream: stream.to_string(),
                name: event.name.to_string(),
                schema: event.schema,
                payload: event.payload.clone(),
                tags: event.tags.iter().map(|tag| tag.as_str().to_owned()).collect(),
                asked_as: Some(index),
            });
        }

        // The importer must learn that a copied stream has ended, even if the last event is not wanted or not exported.
        // It gets a stand-in that reveals nothing of that event.
        let ends_copied_stream = event.boundary() == Some(Boundary::End)
            && self.categories.iter().any(|category| category == stream.category());
        ends_copied_stream.then(|| CopiedEvent {
            stream: stream.to_string(),
            name: STREAM_ENDED.to_owned(),
            schema: 1,
            payload: Bytes::from_static(b"{}"),
            tags: vec![Boundary::End.tag().as_str().to_owned()],
            asked_as: None,
        })
    }
}

/// The one tenant to which the streams of `effect` were assigned. Importers get no assignments.
async fn assigned_owner(
    scheduler: &Scheduler,
    effect: &CopiedEffect,
) -> Result<Option<String>, Fault> {
    let tenants = &scheduler.commands.streams.tenants;
    let mut owners = BTreeSet::new();
    for event in &effect.events {
        let stream = StreamName::from_stored(event.stream.as_str());
        if tenants.separates(stream.category()) {
            owners.insert(tenants.owner(&stream).await?.flatten());
        }
    }
    let owner = owners.pop_first().flatten();
    Ok(if owners.is_empty() { owner.as_deref().map(str::to_owned) } else { None })
}

/// Fails if this node is cut off from its log. Such a node cannot see new events, so an empty page would wrongly tell
/// the importer that it is up to date.
fn check_connected(node: &NodeContext) -> Result<(), Fault> {
    let has_no_leader = node.peers.is_some() && node.journal.leadership().leader.is_none();
    let why = match node.journal.unavailable() {
        Some(why) => why,
        None if has_no_leader => "it knows no leader".to_owned(),
        None => return Ok(()),
    };
    Err(Fault::new(FaultCode::LogUnavailable, format!("this node of the source may lag: {why}")))
}
