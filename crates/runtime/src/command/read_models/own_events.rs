//! Refuses a transaction whose handler has read something after it has staged an event that changes it.
//!
//! Only `tx.load` and `tx.open` see staged events. Any other read lacks them, and its condition does not notice that. A
//! loop that counts bookings and adds one would get the same count each time.

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::{Fault, NewEvent, NotedRead, TxRead};

use super::AllViews;

impl AllViews {
    /// Fails if one of the `reads` lacks an event that was staged before it. `events` are those of the transaction.
    pub(super) fn check_own_events(
        &self,
        reads: &[NotedRead],
        events: &[NewEvent],
    ) -> Result<(), Fault> {
        // These describe the events before the current read, so that a long loop does not search them for each read.
        let mut names = BTreeSet::new();
        let mut streams = BTreeMap::new();
        let mut seen = 0;

        for NotedRead { read, staged } in reads {
            let earlier = events.get(..*staged).unwrap_or(events);
            for event in earlier.iter().skip(seen) {
                names.insert(&*event.name);
                streams.insert(&event.stream, &*event.name);
            }
            seen = earlier.len();

            match read {
                TxRead::View { view, .. } | TxRead::List { view, .. } if view.node == self.node => {
                    let view = &self.views[view.number];
                    if let Some(name) = names.iter().find(|name| view.events.include(name)) {
                        return Err(missed(&format!("`{}`", view.name), name));
                    }
                }
                TxRead::Journal { node, condition } if *node == self.node => {
                    if let Some(stream) = condition.stream() {
                        if let Some(name) = streams.get(stream) {
                            return Err(missed(&format!("the stream {stream}"), name));
                        }
                    } else if let Some(event) =
                        earlier.iter().find(|event| condition.is_broken_by(event))
                    {
                        return Err(missed("the history", &event.name));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cold]
fn missed(what: &str, event: &str) -> Fault {
    Fault::internal(format!(
        "the handler has read {what} after it has recorded `{event}`, but a read does not see the events of its own \
         transaction; read before you record, or use `tx.load`, which sees them. If the result may lack them, read \
         through `.unguarded()`"
    ))
}
