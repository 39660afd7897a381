//! Serves pages of this journal's history to an *importer*, an application that copies its events. This application is
//! then the *source*.
//!
//! Before it returns events, the source checks that it still has the history that the importer has copied so far. It
//! may lack that history after a restore, or after its store has lost records. A read also fails if the source has
//! forgotten (deleted) events that the importer wants, so that the importer never misses events unnoticed.
//!
//! [`selection`] picks the wanted events from the history, and fills the page.

mod selection;

use std::time::Duration;

use bytes::Bytes;
use catga_vocabulary::{Fault, FaultCode, Offset, RecordedEvent};
use prost::Message;

use self::selection::Selection;
use super::event_type::EventTypes;
use super::page::{Page, Read, SourcePlace};
use crate::base::forgotten::ForgottenEvents;
use crate::maintenance::retention::importers::{self, Importers};
use crate::scheduler::Scheduler;

/// How long a read waits for an event before it is answered with an empty page.
pub(super) const POLL_TIME: Duration = Duration::from_secs(5);

/// Serves the events of one export.
pub(crate) struct Source {
    pub(crate) events: EventTypes,
    /// True if the callers may decrypt personal data and copy erasures.
    pub(crate) has_people: bool,
    /// Used to check whether events of the exported streams were forgotten.
    forgotten: ForgottenEvents,
    importers: Importers,
}

impl Source {
    pub(crate) fn new(events: EventTypes, has_people: bool) -> Self {
        let categories: Vec<_> = events.0.iter().map(|event_type| event_type.category).collect();
        Self {
            forgotten: ForgottenEvents::of(&categories),
            events,
            has_people,
            importers: Importers::default(),
        }
    }

    /// Answers the encoded `read` of `importer` with an encoded page. A large page is sent in parts, one for each read.
    pub(crate) async fn answer(
        &self,
        scheduler: &Scheduler,
        importer: &str,
        read: Bytes,
    ) -> Result<Bytes, Fault> {
        let read = Read::decode(read)
            .map_err(|error| Fault::invalid(format!("malformed read: {error}")))?;
        let commands = &*scheduler.commands;
        let selection = Selection::of(self, &read)?;
        if read.incarnation != commands.node.journal.incarnation() {
            return Err(may_lack_events("it was restored, or has a new journal"));
        }

        // The first read of a `from_now` import has no `after`. It gets no events, only the place where copying starts.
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
        let page = selection.page(scheduler, after).await?;

        // Check for forgotten events only after building the page, to also catch those that were forgotten meanwhile.
        let checked_after = Offset(after.offset.max(read.missed_upto));
        let checked_upto = Offset(page.upto.offset);
        let is_wanted = |event: &RecordedEvent| selection.index_of(event).is_some();
        let journal = &*commands.node.journal;
        if checked_after < checked_upto
            && selection.has_types()
            && self.forgotten.any(journal, (checked_after, checked_upto), &is_wanted).await?
        {
            let message = "the source has forgotten events that this application has not copied; `imports resume` \
                           goes on without them";
            return Err(Fault::new(FaultCode::Forgotten, message));
        }
        Ok(page.part(read.got_bytes))
    }
}

/// Pairs `offset` with the message id of the effect at that offset in this journal.
async fn place_at(scheduler: &Scheduler, offset: Offset) -> Result<SourcePlace, Fault> {
    match offset {
        Offset::ZERO => Ok(SourcePlace::default()),
        _ => Ok(SourcePlace::new(offset.0, scheduler.node.journal.message_id(offset).await?)),
    }
}

/// Fails unless this journal has the effect at `place`, which is the last effect that the importer has read.
async fn check_place(scheduler: &Scheduler, place: SourcePlace) -> Result<(), Fault> {
    let node = &scheduler.node;
    let offset = Offset(place.offset);
    // This node may merely lag behind the node that answered the last read, so catch up before failing.
    if node.journal.applied().get() < offset
        && node.confirmed_head(POLL_TIME).await?.offset < offset
    {
        return Err(may_lack_events("its history ends before the cursor"));
    }

    let has_id = place != SourcePlace::at_offset(place.offset);
    if has_id && place != place_at(scheduler, offset).await? {
        return Err(may_lack_events("it has another effect at the cursor"));
    }
    Ok(())
}

/// The fault that stops the importer from copying until an operator resumes the import.
fn may_lack_events(why: &str) -> Fault {
    let message = format!("the source may lack events that were copied: {why}; see `imports lost`");
    Fault::new(FaultCode::PositionUnknown, message)
}
