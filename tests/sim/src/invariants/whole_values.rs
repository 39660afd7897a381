//! I24: no release reads a stored value in part. Work waits for a release that reads it whole, and a release that
//! would misread the journal does not start.
//!
//! *Source.* The rules of releases in the manual. *Observed:* the amount of each [refund](crate::workload::refunds) in
//! its reply, in the event of its job, and as a load and a subscriber have booked it. *When:* at each answer, at the
//! end, after the restart of all nodes, and after a restore.

use super::Invariant;
use crate::cluster::Endpoints;
use crate::workload::coverage::Case;
use crate::workload::history::{Happened, History};
use crate::workload::refunds::{Booked, Reader, ask, asked_cents, partial_cents};
use crate::workload::world::World;
use crate::{Coverage, Violation};

/// Asks for the refund `ticket`, and retries that at any node. Each reply has the cents, unless the first release has
/// made or read it.
pub(crate) async fn check_refund(
    ticket: u64,
    nodes: Endpoints<'_>,
    world: &World,
) -> Result<(), Violation> {
    for _ in 0..2 {
        let cents = ask(ticket, nodes).await;
        world.oracle.known.lock().coverage.evaluated.count(Invariant::WholeValues);
        if cents != Some(asked_cents(ticket)) && cents != partial_cents(ticket) {
            let what = format!("the reply to the refund {ticket} has {cents:?} cents");
            return Err(Invariant::WholeValues.broken(what));
        }
    }
    Ok(())
}

/// Checks that each refund is granted once and booked once by each reader, with the cents of its request.
pub(crate) fn check_refunds(history: &History, coverage: &mut Coverage) -> Result<(), Violation> {
    let mut seen = Vec::new();
    for what in history.events() {
        let (ticket, reader, is_whole) = match *what {
            Happened::Granted { ticket, cents, has_memo } => {
                coverage.workload.add(Case::PartialRefund, usize::from(cents.is_some()));
                coverage.workload.add(Case::RetiredField, usize::from(has_memo));
                (ticket, None, cents == partial_cents(ticket))
            }
            Happened::Booked(Booked { ticket, reader, cents }) => {
                (ticket, Some(reader), cents == asked_cents(ticket))
            }
            _ => continue,
        };
        coverage.evaluated.count(Invariant::WholeValues);
        if !is_whole {
            let what = format!("{what:?} is for a request of {} cents", asked_cents(ticket));
            return Err(Invariant::WholeValues.broken(what));
        }
        if seen.contains(&(ticket, reader)) {
            return Err(Invariant::ExactlyOnce.broken(format!("{what:?} has happened twice")));
        }
        seen.push((ticket, reader));
    }
    Ok(())
}

/// Describes a granted refund that one of its readers has not booked.
pub(crate) fn missing_booking(history: &History) -> Option<String> {
    let is_booked = |ticket, reader| {
        history.events().any(
            |what| matches!(what, Happened::Booked(it) if it.ticket == ticket && it.reader == reader),
        )
    };
    history.events().find_map(|what| {
        let Happened::Granted { ticket, cents, .. } = *what else { return None };
        let readers = [Reader::Load, Reader::Subscriber].into_iter();
        let mut readers = readers.chain(cents.map(|_| Reader::Explanation));
        let reader = readers.find(|reader| !is_booked(ticket, *reader))?;
        Some(format!("the refund {ticket} is not booked by {reader:?}"))
    })
}
