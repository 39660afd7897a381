use std::collections::BTreeMap;

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, Offset};

use crate::invariants::{Evaluations, check_created_once, check_next_version, check_offsets_rise};
use crate::{Invariant, Violation};

/// Reads the whole history of a node and checks every event.
///
/// # Errors
/// If the history cannot be read.
pub(crate) async fn check_history(
    journal: &dyn Journal,
    evaluated: &mut Evaluations,
) -> Result<Result<(), Violation>, Fault> {
    for invariant in [Invariant::ExactlyOnce, Invariant::TotalOrder, Invariant::Conflicts] {
        evaluated.count(invariant);
    }
    let mut versions = BTreeMap::<String, u64>::new();
    let (mut after, mut last) = (Offset::ZERO, Offset::ZERO);
    loop {
        let page = journal.page(after, &Filter::All, 512).await?;
        for event in &page.events {
            let judged = check_offsets_rise(last, event)
                .and_then(|()| check_created_once(event))
                .and_then(|()| check_next_version(&mut versions, event));
            if judged.is_err() {
                return Ok(judged);
            }
            last = event.meta.position.offset;
        }
        if page.upto <= after {
            return Ok(Ok(()));
        }
        after = page.upto;
    }
}
