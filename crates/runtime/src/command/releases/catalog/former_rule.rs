//! Keeps an upgrade of Catga from hiding events. Before journals had a catalog, a type read the events of its former
//! names and versions in the streams of any aggregate. Now it needs a `past_stream` for that.
//!
//! So a journal without a catalog is searched for events that only the former rule has given to a reader.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use catga_journal::Filter;
use catga_vocabulary::{EventShape, Fault, Offset, RecordedEvent, key_text};

use super::comparison::skipped_past;
use super::{JournalCatalog, Refusal};

const PAGE: usize = 1000;

impl JournalCatalog {
    /// Refuses each type of the program that would skip such events.
    pub(super) async fn refusals_by_former_rule(&self) -> Result<Vec<Refusal>, Fault> {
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
}

fn is_skipped(event: &EventShape, recorded: &RecordedEvent) -> bool {
    let is_former = recorded.schema < event.version || *recorded.name != *event.name;
    is_former && (event.has_name)(recorded) && !recorded.is_in(event.categories)
}
