//! Searches the recorded results of all sagas, to learn whether another saga of a chain has received an event.
//!
//! A *chain* is all work that goes back to one first cause, and each repetition of that work is a *round*; see the
//! [parent module](super). Earlier releases wrote no receipt for most events, so their `Completed` events are the only
//! trace of what a saga has received. The search is bounded, and retention may have forgotten those events. So the
//! answer can be "unknown".

use catga_journal::{Filter, Journal, KeptFrom};
use catga_vocabulary::{Fault, Offset, RecordedEvent};
use parking_lot::Mutex;

use super::result_index::ResultIndex;
use crate::base::race::yield_now;
use crate::command::jobs::Chain;
use crate::command::stored::decode;
use crate::sagas::machine::event_wait::EventWait;
use crate::sagas::records::event::{ANSWERED, COMPLETED, SagaChange, SagaEvent};
use crate::sagas::records::instance::Instance;
use crate::sagas::{PREFIX, SagaId};

/// The number of events in one read.
const PAGE: usize = 256;

/// The maximum number of reads in one search.
const PAGES_MAX: usize = 64;

/// Whether another *family* (a saga without a parent, with its descendants) in the same chain has received an event.
pub(super) enum TakenByOther {
    Yes,
    No,
    /// The journal no longer shows it, or the search would be too long.
    Unknown,
}

impl EventWait<'_> {
    /// Finds out whether another family of `chain` has received the event at this wait's cursor. `event_name` is that
    /// event's name. The search reads the results from that event up to the offset `end`.
    pub(super) async fn search_results(
        &self,
        chain: Chain,
        event_name: &str,
        end: Offset,
    ) -> Result<TakenByOther, Fault> {
        let index = self.event_waits.claims.result_index();
        let journal = &*self.node.journal;
        let saga = self.saga;
        let plan = self.plan();

        let mut after = Offset(self.cursor.offset);
        for _ in 0..PAGES_MAX {
            after = index.lock().skip_read(self.cursor, after);
            let page = journal.page(after, &Filter::Names(&[COMPLETED]), PAGE).await?;

            for RecordedEvent { meta, payload, .. } in &page.events {
                let change = decode::<SagaEvent>(&meta.stream, payload)?.change;
                let Some(SagaChange::Completed(result)) = change else { continue };
                let Some(received) = result.event else { continue };
                index.lock().add(received, meta.position.offset);

                if received == self.cursor
                    && let Some(name) = meta.stream.as_str().strip_prefix(PREFIX)
                    && let Some(other) = Instance::load(journal, &SagaId::named(name)).await?
                    && other.chain().is_some_and(|round| round.chain == chain)
                    && other.family() != saga.family()
                {
                    // A result has only the offset and the version of its event, and one effect may have events of the
                    // same version in several streams. The other saga's cursor shows whether it was this stream.
                    let other_cursor =
                        other.event_cursor(journal, plan, &[event_name, &plan.operation]).await?;
                    if other_cursor.version >= self.cursor.version {
                        return Ok(TakenByOther::Yes);
                    }
                    // The cursor that was just read may be too old: the other saga has stored its cursors in separate
                    // records, and those are removed when it ends.
                    if other.history.has_stored_cursors {
                        return Ok(TakenByOther::Unknown);
                    }
                }
            }

            index.lock().read.add(after, page.upto);
            after = page.upto;

            // At `end`, the search has found no other receiver. But retention may have forgotten the result of one.
            if after >= end {
                let is_unknown = self.may_be_in_forgotten_result(journal, &index, after).await?;
                return Ok(if is_unknown { TakenByOther::Unknown } else { TakenByOther::No });
            }
            yield_now().await;
        }
        Ok(TakenByOther::Unknown)
    }

    /// True if a saga may have received the event at the cursor, and retention has since forgotten that saga's steps.
    ///
    /// `index` must have the results from that event up to `read_upto`.
    async fn may_be_in_forgotten_result(
        &self,
        journal: &dyn Journal,
        index: &Mutex<ResultIndex>,
        read_upto: Offset,
    ) -> Result<bool, Fault> {
        let after = index.lock().skip_complete(self.cursor);
        let upto = journal.forgotten_upto();

        // First check whether any saga's steps were forgotten at all. `has_forgotten` alone would be too pessimistic:
        // it counts each compacted event, of any stream, as a possible result.
        if !may_have_forgotten_saga(journal, after, upto).await? {
            index.lock().complete.add(after, read_upto);
            return Ok(false);
        }

        let may_have_event = |forgotten: &RecordedEvent| {
            &*forgotten.name == COMPLETED
                && match SagaEvent::of(forgotten).map(|event| event.change) {
                    Ok(Some(SagaChange::Completed(result))) => result.event == Some(self.cursor),
                    // A result that cannot be decoded may have any event.
                    _ => true,
                }
        };
        journal.has_forgotten((after, upto), &may_have_event).await
    }
}

/// True if retention has forgotten the steps of a saga that answered in `(after, upto]`. Also true if there are too
/// many such sagas to check.
///
/// It finds the sagas by their answers, which are never forgotten.
async fn may_have_forgotten_saga(
    journal: &dyn Journal,
    mut after: Offset,
    upto: Offset,
) -> Result<bool, Fault> {
    for _ in 0..PAGES_MAX {
        if after >= upto {
            return Ok(false);
        }
        let page = journal.page(after, &Filter::Names(&[ANSWERED]), PAGE).await?;
        for answer in &page.events {
            // A stream has this record once its first events are forgotten.
            if journal.record(&KeptFrom::key(&answer.meta.stream)).await?.is_some() {
                return Ok(true);
            }
        }
        after = page.upto;
        yield_now().await;
    }
    Ok(true)
}
