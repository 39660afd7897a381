//! What the operator does with the dead letters of the exports. They would fail for ever, so each is discarded. Some
//! are retried once before that, and their second failure must record no second event.

use catga::admin::LetterKind;
use catga::prelude::*;

use super::reactions::{ANNOUNCE, Apologize, FIRST_ATTEMPTS, export_of_send};
use super::{Fate, OUT_OF_ORDER, Progressed};
use crate::Invariant;
use crate::invariants::ExportHistory;
use crate::workload::coverage::Case;
use crate::workload::world::World;
use crate::workload::{charges, renewals};

/// Retries or discards the dead letters among the exports, the apologies, the charges and the renewals.
pub(crate) async fn settle_sends(node: &Node, world: &World) -> Result<(), Fault> {
    for send in node.letters().with_kinds(&[LetterKind::Send]).all().await? {
        if let Some(number) = export_of_send(send.id.strip_prefix("send:").expect("of a send")) {
            let order = ExportHistory::of(&world.history.lock(), number).order;
            // A send whose attempts have crashed the process has another error, and may have fewer attempts.
            let has_failed = send.error.contains(OUT_OF_ORDER);
            if has_failed && send.attempts != order.attempts {
                let what = format!("{order:?} is a dead letter after {} attempts", send.attempts);
                world.oracle.report_violation(Invariant::Deliveries.broken(what));
            }

            let is_worth_a_retry = order.export.fate == Fate::Fails && number.is_multiple_of(2);
            if is_worth_a_retry && world.exports.lock().retried_sends.insert(number) {
                node.letters().retry_version(&send.id, send.version).await?;
                world.count(Case::RetriedLastFailure, 1);
                continue;
            }
        } else if send.source != <Apologize as catga::Message>::NAME {
            charges::settle(node, world, &send).await?;
            renewals::settle(node, &send).await?;
            continue;
        }
        node.letters().discard_version(&send.id, send.version).await?;
    }
    Ok(())
}

/// Retries or discards the dead letters of `announce` or `complaints`.
pub(crate) async fn settle_events(node: &Node, world: &World, name: &str) -> Result<(), Fault> {
    for letter in node.letters().with_source(name).all().await? {
        if letter.running || letter.discarding {
            continue;
        }
        if name == ANNOUNCE
            && letter.error.contains(OUT_OF_ORDER)
            && letter.attempts < FIRST_ATTEMPTS
        {
            let what = format!("`announce` has given up too early: {letter:?}");
            world.oracle.report_violation(Invariant::Deliveries.broken(what));
        }

        let is_of_export = letter.message == <Progressed as catga::Message>::NAME;
        let stream = letter.stream.as_ref().expect("of an event");
        let number = export_of_send(stream.as_str()).filter(|number| number.is_multiple_of(2));
        if let Some(number) = number
            && is_of_export
            && world.exports.lock().retried_announcements.insert(number)
        {
            node.letters().retry(&letter.id).await?;
            world.count(Case::RetriedLastFailure, 1);
        } else {
            node.letters().force_discard(&letter.id).await?;
        }
    }
    Ok(())
}
