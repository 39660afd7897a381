//! I15, cost: what a send adds to the log does not grow with its payload times its attempts.
//!
//! *Source.* Temporal keeps the attempts of an activity out of the history for that reason. *Observed:* each ticket
//! sends a large label to a printer that often jams. Only one effect may record the label. *When:* after the restart of
//! all nodes, over the whole log.

use std::collections::HashMap;

use catga_engine::Entry;
use memchr::memmem::find;

use super::{AppliedEntries, Evaluations, Invariant};
use crate::Violation;
use crate::workload::fulfilment::messages::LABEL;

/// Checks that no two effects record the label of one send.
pub(crate) fn check_labels_recorded_once(
    log: &AppliedEntries,
    evaluated: &mut Evaluations,
) -> Result<(), Violation> {
    let mut writers = HashMap::new();
    let has_label = |bytes: &[u8]| find(bytes, LABEL.as_bytes()).is_some();
    for (index, bytes) in log.entries().filter(|(_, bytes)| has_label(bytes)) {
        for effect in Entry::decode(bytes).expect("a replay has decoded it").effects {
            let records = effect.records.into_iter();
            for record in records.filter(|it| it.value.as_deref().is_some_and(has_label)) {
                evaluated.count(Invariant::Resources);
                if *writers.entry(record.key.clone()).or_insert(effect.id) != effect.id {
                    let what =
                        format!("the payload of {} is recorded again at {index:?}", record.key);
                    return Err(Invariant::Resources.broken(what));
                }
            }
        }
    }
    Ok(())
}
