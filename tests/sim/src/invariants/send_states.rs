//! I4 and I15 for named sends: `Sends::state` agrees with what has happened, and never goes back. A kept status leaves
//! the journal when its time is over.
//!
//! *Source.* The rules for `keep_status` in the manual. *Observed:* the state of each
//! [export](crate::workload::exports) on any node, the history, and the records of the statuses. *When:* during the
//! faults, at the end, after the restart of all nodes, and after a restore.

use std::sync::Arc;

use catga::failures::{SendFailed, SendFailure};
use catga::history::Offset;
use catga::{Fault, SendState};
use catga_journal::Journal;

use super::Invariant;
use super::failures::is_wanted;
use crate::Violation;
use crate::workload::coverage::Case;
use crate::workload::exports::reactions::export_of_send;
use crate::workload::exports::{
    ExportError, ExportNotes, ExportState, Fate, Order, Progress, Receipt, SEND,
};
use crate::workload::history::{FailureEvent, Happened, History};
use crate::workload::world::World;

/// The records of a send that has not ended, and the two kinds of records of one that has.
const OPEN_STATUSES: &str = "catga.agenda/send-open/";
const ENDED_STATUSES: &str = "catga.agenda/send-ended";

/// What the history has of one export.
#[derive(Debug)]
pub(crate) struct ExportHistory {
    pub(crate) order: Order,
    ordered_at: Offset,
    written: Vec<(Offset, Receipt)>,
    cancelled_at: Option<Offset>,
    /// Its first failure event.
    failed: Option<(Offset, SendFailed)>,
}

impl ExportHistory {
    pub(crate) fn of(history: &History, number: u64) -> Self {
        let ordered = history.orders().find(|(_, order)| order.export.number == number);
        let (ordered_at, order) = ordered.expect("the export was ordered");
        let failed = history.failures().find_map(|(offset, failure)| match failure {
            FailureEvent::Send(failed) if export_of_send(&failed.name) == Some(number) => {
                Some((offset, failed.clone()))
            }
            _ => None,
        });

        let mut export =
            Self { order, ordered_at, written: Vec::new(), cancelled_at: None, failed };
        for entry in history.entries() {
            let Happened::Progressed(event) = &entry.what else { continue };
            match event.progress {
                _ if event.number != number => {}
                Progress::Ordered(_) => {}
                Progress::Written(receipt) => export.written.push((entry.offset, receipt)),
                Progress::Cancelled => export.cancelled_at = Some(entry.offset),
            }
        }
        export
    }

    /// The first effect after which the send is no longer pending. An operator's retry makes a dead letter pending.
    fn ended_at(&self, is_retried: bool) -> Option<Offset> {
        let written_at = self.written.first().map(|(offset, _)| *offset);
        let failed_at = if is_retried { None } else { self.failed.as_ref().map(|(at, _)| *at) };
        [written_at, failed_at, self.cancelled_at].into_iter().flatten().min()
    }

    /// True if the effects of the export exclude each other, or exceed its policy.
    fn is_contradictory(&self) -> bool {
        let is_after_cancellation = |offset| self.cancelled_at.is_some_and(|at| at < offset);
        match (&self.written[..], &self.failed) {
            ([], None) => false,
            ([], Some((offset, failed))) => {
                is_after_cancellation(*offset) || failed.attempts > self.order.attempts
            }
            ([(offset, _)], None) => is_after_cancellation(*offset),
            _ => true,
        }
    }

    /// True if the export can have `state` at some moment after the effect at `asked_at`. Its failure must have an
    /// event if that `is_wanted`.
    fn explains(
        &self,
        state: Option<&ExportState>,
        asked_at: Offset,
        is_wanted: bool,
        notes: &ExportNotes,
    ) -> bool {
        let export = self.order.export;
        let reason = self.failed.as_ref().map(|(_, failed)| failed.reason);
        let has_failed_by = |expected| {
            self.written.is_empty() && reason.map_or(!is_wanted, |reason| reason == expected)
        };
        match state {
            Some(SendState::Pending { attempts }) => {
                let ended_at = self.ended_at(notes.retried_sends.contains(&export.number));
                *attempts < self.order.attempts && ended_at.is_none_or(|offset| offset > asked_at)
            }
            Some(SendState::Done(receipt)) => {
                let is_written = self.written.iter().any(|(_, written)| written == receipt);
                let is_replied =
                    if export.has_tx { is_written } else { notes.uploads.contains(receipt) };
                is_replied && receipt.number == export.number && reason.is_none()
            }
            Some(SendState::Rejected(ExportError::TooLarge { number })) => {
                let is_own = export.fate == Fate::Rejects && *number == export.number;
                is_own && has_failed_by(SendFailure::Rejected)
            }
            // Timeouts and crashes can make a dead letter of any export.
            Some(SendState::Dead) => has_failed_by(SendFailure::DeadLetter),
            Some(SendState::Expired) => export.has_expiry && has_failed_by(SendFailure::Expired),
            // A cancellation also removes a dead letter.
            Some(SendState::Cancelled) => {
                let was_there = reason.is_none_or(|reason| reason == SendFailure::DeadLetter);
                self.cancelled_at.is_some() && self.written.is_empty() && was_there
            }
            Some(_) => false,
            None => {
                let is_uploaded =
                    notes.uploads.iter().any(|receipt| receipt.number == export.number);
                let may_have_ended = self.ended_at(false).is_some() || is_uploaded || !is_wanted;
                export.is_kept_briefly && may_have_ended
            }
        }
    }
}

/// What the clients have seen of an export. They ask one after the other.
#[derive(Clone, Debug, Default)]
pub(crate) struct SeenState {
    last: Option<ExportState>,
    /// True if a node has no longer found the send. A node whose wall clock is behind may still show its end.
    has_vanished: bool,
}

impl SeenState {
    /// True if `next` may follow. `is_retried` says whether the operator has retried the send.
    fn allows(&self, next: &ExportState, is_retried: bool) -> bool {
        match (&self.last, next) {
            (_, SendState::Pending { .. }) if self.has_vanished => false,
            (Some(SendState::Pending { attempts: before }), SendState::Pending { attempts }) => {
                before <= attempts || is_retried
            }
            (None | Some(SendState::Pending { .. }), _) => true,
            (Some(SendState::Dead), SendState::Pending { .. }) => is_retried,
            (Some(SendState::Dead), SendState::Cancelled) => true,
            (Some(last), next) => last == next,
        }
    }
}

/// Checks the `state` of the export `number`. When the client asked for it, the history ended at `asked_at`.
pub(crate) fn check_send_state(
    world: &World,
    number: u64,
    state: Option<ExportState>,
    asked_at: Offset,
) -> Result<(), Violation> {
    let history = world.history.lock();
    let export = ExportHistory::of(&history, number);
    world.oracle.known.lock().coverage.evaluated.count(Invariant::Reads);
    if export.is_contradictory() {
        return Err(Invariant::ExactlyOnce.broken(format!("no send can end as {export:?}")));
    }
    let is_wanted = is_wanted(world, export.ordered_at);
    let mut notes = world.exports.lock();
    if !export.explains(state.as_ref(), asked_at, is_wanted, &notes) {
        let what =
            format!("after {asked_at}, a send has the state {state:?}, and the history {export:?}");
        return Err(Invariant::Reads.broken(what));
    }

    let is_retried = notes.retried_sends.contains(&number);
    let seen = notes.seen.entry(number).or_default();
    let Some(state) = state else {
        seen.has_vanished = true;
        world.count(Case::VanishedStatus, 1);
        return Ok(());
    };
    if !seen.allows(&state, is_retried) {
        let what = format!("the state of {export:?} goes back from {seen:?} to {state:?}");
        return Err(Invariant::Reads.broken(what));
    }
    if seen.last.as_ref() != Some(&state) {
        count_cases(world, &export, &state);
    }
    seen.last = Some(state);
    Ok(())
}

fn count_cases(world: &World, export: &ExportHistory, state: &ExportState) {
    let case = match state {
        SendState::Done(receipt) => {
            world.count(Case::RetriedSend, usize::from(receipt.attempt > 1));
            world.count(Case::UrgentSend, usize::from(export.order.export.is_urgent));
            world.count(Case::LateCancellation, usize::from(export.cancelled_at.is_some()));
            Case::DoneStatus
        }
        SendState::Rejected(_) => Case::RejectedStatus,
        SendState::Dead => Case::DeadStatus,
        SendState::Expired => Case::ExpiredStatus,
        SendState::Cancelled => Case::CancelledStatus,
        _ => return,
    };
    world.count(case, 1);
}

/// Returns the key of a record that `journal` must delete once all exports have ended.
pub(crate) async fn outdated_status(
    journal: Arc<dyn Journal>,
    world: Arc<World>,
) -> Result<Option<String>, Fault> {
    if let Some((key, _)) = journal.records(OPEN_STATUSES, OPEN_STATUSES, 1).await?.records.first()
    {
        return Ok(Some(key.to_string()));
    }

    let ended = journal.records(ENDED_STATUSES, ENDED_STATUSES, 1000).await?.records;
    world.oracle.known.lock().coverage.evaluated.count(Invariant::Resources);
    for (_, order) in world.history.lock().orders() {
        let name = format!("/{SEND}/{}", order.export.number);
        let record = ended.iter().find(|(key, _)| key.as_str().ends_with(&name));
        match record {
            Some((key, _)) if order.export.is_kept_briefly => return Ok(Some(key.to_string())),
            // This count stays zero if the keys change, so the check cannot become empty unnoticed.
            Some(_) => world.count(Case::KeptRecord, 1),
            None => {}
        }
    }
    Ok(None)
}
