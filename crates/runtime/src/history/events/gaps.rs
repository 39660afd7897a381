//! Finds out whether a page passes over selected events that were forgotten before they were read.
//!
//! A read from the start gets what the journal still has. So its cursors carry the offset at which it began, and only
//! the [marks](KeptFrom) that were written later count. A read after any other place must get all that follows it.
//!
//! A read of one stream looks at the mark of that stream. Another read judges each forgotten event that its scan meets.
//! A compaction leaves none to judge, so there it asks whether any stream of its categories may have lost some.

use std::collections::BTreeMap;

use catga_journal::{Journal, KeptFrom};
use catga_vocabulary::{Fault, FaultCode, Offset, RecordedEvent, StreamName, saga};

use super::{EventPage, Events};
use crate::HistoryCursor;
use crate::base::forgotten::ForgottenEvents;

/// The number of marks in one read from the journal.
const PAGE: usize = 256;

/// A page examines about this many marks of its categories. If there are more, it assumes that one of them counts.
const MARKS_MAX: usize = 1024;

/// Checks one page of a forward read.
pub(super) struct GapCheck<'a> {
    events: &'a Events,
    /// The place at which the page begins.
    after: HistoryCursor,
    /// The marks that were written up to this offset do not count.
    excused_upto: Offset,
}

impl<'a> GapCheck<'a> {
    /// Call this before the read, during which events may be forgotten. None if the reader accepts that.
    pub(super) fn begin(events: &'a Events) -> Option<Self> {
        if events.is_back || events.is_read_incomplete {
            return None;
        }
        let node = events.context();
        let after = events.after.unwrap_or_else(|| node.position(Offset::ZERO).into());
        let excused_upto =
            if is_start(after) { node.journal.applied().get() } else { after.excused_upto() };
        Some(Self { events, after, excused_upto })
    }

    fn journal(&self) -> &dyn Journal {
        &*self.events.context().journal
    }

    /// Returns the `selected` events that are not forgotten. Fails if one of the others counts.
    pub(super) async fn keep(
        &self,
        selected: Vec<RecordedEvent>,
    ) -> Result<Vec<RecordedEvent>, Fault> {
        let forgotten_upto = self.journal().forgotten_upto();
        if self.after.offset_after() >= forgotten_upto {
            return Ok(selected);
        }
        let mut kept = Vec::new();
        let mut marks = BTreeMap::new();
        for event in selected {
            let stream = &event.meta.stream;
            if event.meta.position.offset <= forgotten_upto && !marks.contains_key(stream) {
                marks.insert(stream.clone(), self.mark(stream).await?);
            }
            match marks.get(stream).copied().flatten() {
                Some((from, written)) if event.meta.version < from.version => {
                    if !is_saga(stream) && self.counts(stream, from, written).await? {
                        return Err(gap());
                    }
                }
                _ => kept.push(event),
            }
        }
        Ok(kept)
    }

    /// Fails if `page` may lack events that [`keep`](Self::keep) has not seen, and otherwise completes its cursor.
    pub(super) async fn finish(&self, page: &mut EventPage) -> Result<(), Fault> {
        let forgotten_upto = self.journal().forgotten_upto();
        let upto = page.next.position().offset.min(forgotten_upto);
        if self.after.offset_after() < upto && Box::pin(self.may_lack_events(upto)).await? {
            return Err(gap());
        }

        // A stream is forgotten from its beginning, so nothing is missing after one of its events.
        let is_past_marks = (self.events.selection.stream.is_some() && !page.events.is_empty())
            || (is_start(self.after) && page.next.offset_after() >= forgotten_upto);
        if !is_past_marks {
            page.next = page.next.excusing(self.excused_upto);
        }
        Ok(())
    }

    async fn may_lack_events(&self, upto: Offset) -> Result<bool, Fault> {
        let Some(stream) = &self.events.selection.stream else {
            let compacted_at = self.journal().compacted_at((self.after.offset_after(), upto));
            return Ok(compacted_at > self.excused_upto && self.may_any_mark_count().await?);
        };
        let Some((from, written)) = self.mark(stream).await? else { return Ok(false) };
        self.counts(stream, from, written).await
    }

    /// False if no mark in the reader's categories counts.
    async fn may_any_mark_count(&self) -> Result<bool, Fault> {
        let categories = ForgottenEvents::of(&self.events.selection.categories());
        let mut examined = 0;
        let mut next_key = Some(KeptFrom::PREFIX.to_owned());
        while let Some(key) = next_key {
            if examined >= MARKS_MAX {
                return Ok(true);
            }
            let page = self.journal().records(KeptFrom::PREFIX, &key, PAGE).await?;
            next_key = page.next;
            for (key, head) in page.records {
                let stream = StreamName::from_stored(&key.as_str()[KeptFrom::PREFIX.len()..]);
                if is_saga(&stream) || !categories.watches(&stream) {
                    // `0` follows `/`, so this key is above all others of the category.
                    if let Some((category, _)) = stream.as_str().split_once('/') {
                        let beyond = format!("{}{category}0", KeptFrom::PREFIX);
                        next_key = next_key.map(|next| next.max(beyond));
                    }
                    continue;
                }
                examined += 1;
                if let Some(from) = KeptFrom::decode(&head.value)
                    && self.counts(&stream, from, head.offset).await?
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The mark of `stream`, and the offset at which it was written.
    async fn mark(&self, stream: &StreamName) -> Result<Option<(KeptFrom, Offset)>, Fault> {
        let head = self.journal().record(&KeptFrom::key(stream)).await?;
        Ok(head.and_then(|head| Some((KeptFrom::decode(&head.value)?, head.offset))))
    }

    /// True if the mark is not excused, the first kept event follows the cursor, and the reader may read `stream`.
    async fn counts(
        &self,
        stream: &StreamName,
        from: KeptFrom,
        written: Offset,
    ) -> Result<bool, Fault> {
        let before = self.after.offset_after();
        if written <= self.excused_upto || from.offset <= before {
            return Ok(false);
        }
        if from.offset == self.after.position().offset {
            let page = self.journal().stream_page(stream, before, 1).await?;
            if page.events.first().is_none_or(|first| !self.after.is_before(&first.meta)) {
                return Ok(false);
            }
        }
        let tenants = &self.events.node.commands().streams.tenants;
        match tenants.admit_read(stream, &self.events.scope).await {
            Err(fault) if fault.code() == FaultCode::Denied => Ok(false),
            admitted => admitted.map(|()| true),
        }
    }
}

fn is_start(after: HistoryCursor) -> bool {
    after.position().offset == Offset::ZERO
}

/// The steps of sagas are forgotten by default, so they would fail each old cursor of a program that ends no stream.
fn is_saga(stream: &StreamName) -> bool {
    stream.category() == saga::CATEGORY
}

fn gap() -> Fault {
    let message = "events after this cursor may be forgotten; read from the start, or accept that with \
                   `.even_if_incomplete()`";
    Fault::new(FaultCode::Forgotten, message)
}
