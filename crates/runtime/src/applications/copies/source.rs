//! Answers the reads of an importer with pages of the history.

use std::time::Duration;

use bytes::Bytes;
use catga_core::{Boundary, Fault, FaultCode, MessageId, Offset, RecordedEvent};
use catga_journal::{ErasedPeople, Filter};
use prost::Message;

use super::cursor;
use super::event_type::{EventType, EventTypes};
use super::importers::{self, Importers};
use super::page::{CopiedEffect, CopiedEvent, PART_BYTES, Page, Place, Read, STREAM_ENDED};
use crate::base::context::NodeContext;
use crate::base::race::unless;
use crate::command::people::keys::person_of;
use crate::command::sends::PassedCause;
use crate::command::stored::StoredContext;
use crate::scheduler::Scheduler;
use crate::views::provenance::ForgottenEvents;

/// The most events of a page.
const PAGE_EVENTS: usize = 1000;

/// The most bytes of the effects of a page that has several, so that it is one part.
const PAGE_BYTES: usize = PART_BYTES - (16 << 10);

/// How long a read waits for an event.
pub(super) const POLL_TIME: Duration = Duration::from_secs(5);

/// The events of one export.
pub(crate) struct Source {
    pub(crate) events: EventTypes,
    pub(crate) has_people: bool,
    forgotten: ForgottenEvents,
    importers: Importers,
}

/// The exported types that a read asks for, each with its index there.
struct Wanted<'a> {
    types: Vec<(u32, &'a EventType)>,
    categories: Vec<String>,
    has_erasures: bool,
}

impl Source {
    pub(crate) fn new(events: EventTypes, has_people: bool) -> Self {
        let categories: Vec<_> = events.0.iter().map(|it| it.category).collect();
        Self {
            forgotten: ForgottenEvents::of(&categories),
            events,
            has_people,
            importers: Importers::default(),
        }
    }

    /// The reply to the encoded `read` of `importer`.
    pub(crate) async fn answer(
        &self,
        scheduler: &Scheduler,
        importer: &str,
        read: Bytes,
    ) -> Result<Bytes, Fault> {
        let read = Read::decode(read)
            .map_err(|error| Fault::invalid(format!("malformed read: {error}")))?;
        let commands = &*scheduler.commands;
        let wanted = self.wanted(&read)?;
        if read.incarnation != commands.node.journal.incarnation() {
            return Err(lacks("it was restored, or has a new journal"));
        }
        let Some(after) = read.after else {
            let head = commands.node.confirmed_head(POLL_TIME).await?.offset;
            let start = importers::start_of(commands, importer, read.copy, head).await?;
            self.importers.note(commands, importer, start.0).await?;
            return Ok(Page { upto: place_at(scheduler, start).await?, ..Page::default() }.part(0));
        };
        check_place(scheduler, after).await?;
        if read.is_probe {
            return Ok(Page { upto: after, ..Page::default() }.part(0));
        }
        self.importers.note(commands, importer, read.stored).await?;
        let page = wanted.page(scheduler, after).await?;
        let range = (Offset(after.offset.max(read.missed_upto)), Offset(page.upto.offset));
        let wants = |event: &RecordedEvent| wanted.index_of(event).is_some();
        if range.0 < range.1
            && !wanted.types.is_empty()
            && self.forgotten.any(&*commands.node.journal, range, &wants).await?
        {
            let message = "the source has forgotten events that this application has not copied; `imports resume` \
                           goes on without them";
            return Err(Fault::new(FaultCode::Forgotten, message));
        }
        Ok(page.part(read.got_bytes))
    }

    fn wanted(&self, read: &Read) -> Result<Wanted<'_>, Fault> {
        let refused = |what: &str| {
            Fault::new(FaultCode::NoHandler, format!("the source does not export {what}"))
        };
        if read.has_erasures && !self.has_people {
            return Err(refused("its erasures: add `.people()` to its export"));
        }
        let mut types = Vec::new();
        for (names, index) in read.events.iter().zip(0..) {
            let before = types.len();
            types.extend(
                self.events.0.iter().filter(|it| it.has_one_of(names)).map(|it| (index, it)),
            );
            if types.len() == before {
                return Err(refused(&format!(
                    "the event `{}`",
                    names.split(' ').next().unwrap_or_default()
                )));
            }
        }
        let categories = types.iter().map(|(_, it)| it.stored_category()).collect();
        Ok(Wanted { types, categories, has_erasures: read.has_erasures })
    }
}

impl Wanted<'_> {
    /// Reads until it has an effect, has passed a full page, or has waited for [`POLL_TIME`].
    async fn page(&self, scheduler: &Scheduler, after: Place) -> Result<Page, Fault> {
        let node = &scheduler.node;
        let releases = &scheduler.commands.releases;
        let mut page = Page::default();
        let mut bytes = 0;
        let mut upto = Offset(after.offset);
        let until = node.host.now() + POLL_TIME;
        loop {
            let read = releases.page(&*node.journal, upto, &Filter::All, PAGE_EVENTS).await?;
            for events in read.events.chunk_by(|one, next| one.meta.position == next.meta.position)
            {
                let Some(mut effect) = self.copy_of(events) else {
                    // Two applications that import each other must come to rest.
                    page.has_passed_events |= !events.iter().any(cursor::is_cursor);
                    continue;
                };
                effect.cause =
                    PassedCause::for_copy(&*node.journal, &events[0].meta).await?.map(Box::new);
                bytes += effect.encoded_len();
                if bytes <= PAGE_BYTES || page.effects.is_empty() {
                    page.effects.push(effect);
                }
                if bytes > PAGE_BYTES {
                    // The same page for each part.
                    let upto = page.effects.last().expect("the first effect always fits").place;
                    return Ok(Page { upto, has_passed_events: false, ..page });
                }
            }
            upto = read.upto;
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

    fn index_of(&self, event: &RecordedEvent) -> Option<u32> {
        self.types.iter().find(|(_, it)| (it.is)(event)).map(|(index, _)| *index)
    }

    /// What crosses of the `events` of one effect.
    fn copy_of(&self, events: &[RecordedEvent]) -> Option<CopiedEffect> {
        let is_erasure =
            |event: &&RecordedEvent| self.has_erasures && &*event.name == ErasedPeople::EVENT;
        let erased: Vec<_> =
            events.iter().filter(is_erasure).filter_map(person_of).map(str::to_owned).collect();
        let meta = &events.first()?.meta;
        let events: Vec<_> = events.iter().filter_map(|event| self.event_of(event)).collect();
        (!events.is_empty() || !erased.is_empty()).then(|| CopiedEffect {
            place: Place::new(meta.position.offset.0, meta.message_id),
            at_ms: meta.at.as_millis(),
            // An id means nothing in another journal.
            context: StoredContext::new(&meta.context(), MessageId::default()),
            events,
            erased,
            cause: None,
        })
    }

    fn event_of(&self, event: &RecordedEvent) -> Option<CopiedEvent> {
        let stream = &event.meta.stream;
        if let asked_as @ Some(_) = self.index_of(event) {
            return Some(CopiedEvent {
                stream: stream.to_string(),
                name: event.name.to_string(),
                schema: event.schema,
                payload: event.payload.clone(),
                tags: event.tags.iter().map(|tag| tag.as_str().to_owned()).collect(),
                asked_as,
            });
        }
        let is_end = event.boundary() == Some(Boundary::End);
        (is_end && self.categories.iter().any(|it| it == stream.category())).then(|| CopiedEvent {
            stream: stream.to_string(),
            name: STREAM_ENDED.to_owned(),
            schema: 1,
            payload: Bytes::from_static(b"{}"),
            tags: vec![Boundary::End.tag().as_str().to_owned()],
            asked_as: None,
        })
    }
}

/// A node that is cut off has no new events, and must not say that there are none.
fn check_connected(node: &NodeContext) -> Result<(), Fault> {
    let has_no_leader = node.peers.is_some() && node.journal.leadership().leader.is_none();
    let why = match node.journal.unavailable() {
        Some(why) => why,
        None if has_no_leader => "it knows no leader".to_owned(),
        None => return Ok(()),
    };
    Err(Fault::new(FaultCode::LogUnavailable, format!("this node of the source may lag: {why}")))
}

async fn place_at(scheduler: &Scheduler, offset: Offset) -> Result<Place, Fault> {
    match offset {
        Offset::ZERO => Ok(Place::default()),
        _ => Ok(Place::new(offset.0, scheduler.node.journal.message_id(offset).await?)),
    }
}

/// Fails unless the history has the effect that the importer has read last.
async fn check_place(scheduler: &Scheduler, place: Place) -> Result<(), Fault> {
    let node = &scheduler.node;
    let offset = Offset(place.offset);
    if node.journal.applied().get() < offset
        && node.confirmed_head(POLL_TIME).await?.offset < offset
    {
        return Err(lacks("its history ends before the cursor"));
    }
    if place != Place::new(offset.0, MessageId::default())
        && place != place_at(scheduler, offset).await?
    {
        return Err(lacks("it has another effect at the cursor"));
    }
    Ok(())
}

fn lacks(why: &str) -> Fault {
    let message = format!("the source may lack events that were copied: {why}; see `imports lost`");
    Fault::new(FaultCode::PositionUnknown, message)
}
