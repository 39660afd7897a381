//! Checks that the positions reported by the service explain all answers.
//!
//! The service reports the order of its commands: each answer carries a journal position. So no
//! search is needed, and the check takes one sorted pass over a history of any length. *Source.*
//! Checking with a known write order: Gibbons and Korach, "Testing shared memories" (SIAM J.
//! Comput. 1997). FoundationDB and etcd use their revisions in the same way.
//!
//! 1. Every answered command has its own position.
//! 2. Positions respect the real-time order.
//! 3. A read shows its order at a position between the least that its level allows and the one that
//!    it reports.
//! 4. Applied in the order of their positions, the commands return exactly the recorded answers.
//! 5. All journals are equal and contain exactly these commands.
//!
//! **Cannot detect** a service whose positions and journals are wrong in the same way; a read that
//! is older than an earlier one, which `session` and `linearizable` find; or, without journals,
//! errors in commands whose position is unknown.

mod ordered;
mod reads;
mod records;
mod replay;
mod times;

use crate::command::commands;
use crate::{Anomaly, Finding, History, Journal, Verdict};

/// Checks a history against its positions and the journals of all nodes.
pub fn witness(history: &History, journals: &[Journal]) -> Verdict {
    let mut findings = Vec::new();
    if let Err(finding) = check_incarnation(history) {
        return Verdict::Violated(vec![finding]);
    }
    let commands = commands(history);
    let ordered = ordered::sort_by_offset(&commands, journals.first(), &mut findings);
    times::check(history, &ordered, &mut findings);
    reads::check(history, &ordered, !journals.is_empty(), &mut findings);
    replay::check(&ordered, !journals.is_empty(), &mut findings);
    records::check(&ordered, journals, &mut findings);
    Verdict::of(findings)
}

/// Checks that all positions belong to one incarnation. Positions of different incarnations are not comparable, and a
/// run never recreates its journal.
fn check_incarnation(history: &History) -> Result<(), Finding> {
    let mut first = None;
    for operation in history.operations() {
        let Some(position) = operation.position else { continue };
        let (incarnation, number) = *first.get_or_insert((position.incarnation, operation.number));
        if position.incarnation != incarnation {
            let what = format!("two incarnations: {incarnation:x} and {:x}", position.incarnation);
            return Err(Finding::new(Anomaly::OutOfOrder, what, [number, operation.number]));
        }
    }
    Ok(())
}
