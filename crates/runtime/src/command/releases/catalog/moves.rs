//! Fails a load, or the wait of a saga, whose events are in another stream.
//!
//! A recorded event keeps its stream. If the aggregate `wallet` is renamed to `purse`, a load of `purse/17` finds no
//! events although `wallet/17` has some. The start refuses such a release, unless it declares `past_stream` or is a
//! rollback. In these cases a reader looks into the stream of the same key in each other category.

use std::collections::BTreeSet;

use catga_journal::Journal;
use catga_vocabulary::{EventShape, Fault, FaultCode, Offset, StreamName};

use super::comparison::{changed_key, has_name};
use super::used_types::have_like_streams;
use super::{Declarations, Refusal, State};
use crate::command::streams::boundaries::ended_key;

const PAGE: usize = 1000;

/// Where the events of one reader may be, besides in the streams that it reads.
#[derive(Default)]
pub(crate) struct Moves {
    /// The other categories, each with a name of the events that the reader would miss there.
    places: BTreeSet<(String, &'static str)>,
    /// Set if stored events have another key, so that nothing says which streams have them.
    changed_key: Option<Refusal>,
}

impl Moves {
    pub(super) fn is_any(&self) -> bool {
        !self.places.is_empty() || self.changed_key.is_some()
    }

    /// Adds the other places in which the events of the type `event` may be.
    pub(super) fn add(&mut self, declarations: &Declarations, state: &State, event: &EventShape) {
        let Some((current, past)) = event.categories.split_first() else { return };
        let mut categories: BTreeSet<&str> = past.iter().copied().collect();
        let own = &declarations.release;
        for entry in state.stored.events().filter(|entry| has_name(event, entry)) {
            // Another program on this journal may use the name for an event of its own.
            let mut releases = state.stored.releases.iter().chain([own]);
            if releases.any(|release| release.reads(entry) && release.is_related_to(own)) {
                categories.insert(&entry.category);
            }
            if self.changed_key.is_none() && entry.version <= event.version {
                self.changed_key = changed_key(event, entry);
            }
        }

        for category in categories.into_iter().filter(|category| category != current) {
            for name in event.names {
                // The events belong to another type if the program still has one for them in that category.
                let is_at_home = |other: &&EventShape| {
                    other.categories.first() == Some(&category) && other.names.contains(name)
                };
                let mut linked = declarations.linked.events.iter().filter(is_at_home);
                let has_owner = state.used.events.iter().any(|other| is_at_home(&other))
                    || linked.any(|other| !have_like_streams(other, event));
                if !has_owner && !declarations.is_retired(name, category) {
                    self.places.insert((category.to_owned(), *name));
                }
            }
        }
    }

    /// Fails if the reader of `stream` misses an event after the offset `after`. A stream that has ended does not
    /// count, since the program is done with it.
    pub(crate) async fn check(
        &self,
        journal: &dyn Journal,
        stream: &StreamName,
        after: Offset,
    ) -> Result<(), Fault> {
        if let Some(refusal) = &self.changed_key {
            return Err(refusal.to_fault());
        }

        let (_, key) = stream.as_str().split_once('/').unwrap_or_default();
        for (category, name) in &self.places {
            let escaped = StreamName::new(category, "");
            let other = StreamName::from_stored([escaped.category(), "/", key].concat());
            if has_event(journal, &other, name, after).await?
                && journal.record(&ended_key(&other)).await?.is_none()
            {
                let message = format!(
                    "the events `{name}` of {stream} are stored in {other}; keep the stored name with \
                     `#[aggregate(name = \"{category}\")]`. If the program has that aggregate too and loads both, \
                     declare it with `.aggregate::<A>()` on the builder"
                );
                return Err(Fault::new(FaultCode::Unreadable, message));
            }
        }
        Ok(())
    }
}

async fn has_event(
    journal: &dyn Journal,
    stream: &StreamName,
    name: &str,
    mut after: Offset,
) -> Result<bool, Fault> {
    let end = journal.applied().get();
    while after < end {
        let page = journal.stream_page(stream, after, PAGE).await?;
        if page.events.iter().any(|event| *event.name == *name) {
            return Ok(true);
        }
        if page.upto <= after {
            break;
        }
        after = page.upto;
    }
    Ok(false)
}
