//! Lets operators list the dead letters (failed effects) of a table, and request a retry or a discard.
//!
//! This file only checks a [`Request`] and appends it to the journal. The table's projector handles the request later,
//! when it reaches the request's event.

use catga_host::{BoxFuture, timeout};
use catga_vocabulary::{Fault, FaultCode, Offset, Position};

use super::TableState;
use super::requests::{RecordedRequest, Request};
use crate::base::context::{NodeContext, check_incarnation, unchanged};
use crate::base::dead_letter::letter::Letter;
use crate::base::dead_letter::{CHECKS_MAX, DeadLetterRequest, ExpectedDeadLetter};
use crate::command::Commands;

/// What operators can do with the dead letters of one table.
pub(crate) struct TableAdmin<'a> {
    pub(crate) commands: &'a Commands,
    pub(crate) table: &'a TableState,
}

impl TableAdmin<'_> {
    /// Lists the dead letters, once the table has handled all requests that were recorded before this call.
    pub(crate) fn list(&self) -> BoxFuture<'_, Result<Vec<Letter>, Fault>> {
        Box::pin(async move {
            let NodeContext { host, limits, .. } = &*self.commands.node;
            let head = self.commands.node.confirmed_head(limits.deadline).await?;
            // A timeout is no error. While the database is down, the last known dead letters are listed.
            let caught_up = self.table.folded.reach(head.offset);
            let _ = timeout(&**host, limits.visible_wait, caught_up).await;

            // Read `folded` first and the dead letters second, so that they reflect every request up to `folded`.
            let folded = self.table.folded.get();
            let table = &self.table.definition;
            let mut letters = self.table.dead_letters().list(table.name, head.incarnation);
            if folded < head.offset && !letters.is_empty() {
                let requests = Request::all(&*self.commands.node.journal, table).await?;
                for letter in &mut letters {
                    mark_pending_request(letter, &requests, folded);
                }
            }
            Ok(letters)
        })
    }

    /// The offsets of the effects whose discard was requested.
    pub(crate) async fn discarded(&self) -> Result<Vec<Offset>, Fault> {
        let journal = self.commands.node.current_journal().await?;
        Request::discarded(journal, &self.table.definition).await
    }

    /// Records `request` for the dead letter whose failed event is at `position` and `index`.
    ///
    /// `expected` is an optional precondition: the dead letter is not being retried, and has not changed since the
    /// operator looked at it. The precondition is checked again if another request for the table is recorded between
    /// the check and the append.
    pub(crate) async fn record(
        &self,
        position: Position,
        index: u32,
        request: DeadLetterRequest,
        expected: Option<ExpectedDeadLetter>,
    ) -> Result<(), Fault> {
        let commands = self.commands;
        let table = &self.table.definition;
        let is_discard = request == DeadLetterRequest::Discard;
        let event = Request { effect: position.offset, is_discard }.encode(table);
        let is_requested = |letter: &Letter| letter.is_at(position, index);

        if let Some(expected) = expected {
            for checks in 1.. {
                check_incarnation(&*commands.node.journal, position)?;
                let journal = commands.node.current_journal().await?;
                let no_other_request = unchanged(journal, event.stream.clone()).await?;

                let letter = self.list().await?.into_iter().find(is_requested);
                expected.check(letter.as_ref(), request)?;
                if letter.is_none() {
                    // The code after the loop reports that there is no such dead letter.
                    break;
                }

                match commands.append_if(event.clone(), Vec::new(), vec![no_other_request]).await {
                    // Another request came first. It may be for the same dead letter, so the check is repeated.
                    Err(fault) if fault.code() == FaultCode::Contention && checks < CHECKS_MAX => {}
                    appended => return appended,
                }
            }
        }

        // These two checks come first, since their errors say more precisely why a dead letter cannot be found.
        commands.node.lifecycle.check()?;
        check_incarnation(&*commands.node.journal, position)?;
        if !self.list().await?.iter().any(is_requested) {
            let name = table.name;
            let message =
                format!("`{name}` has no dead letter at position {position}, index {index}");
            return Err(Fault::new(FaultCode::InvalidMessage, message));
        }
        commands.append_with_records(event, Vec::new()).await
    }
}

/// Records in `letter` the newest pending request for it. A request is pending if it comes after `folded`, the offset
/// that the table has reached.
fn mark_pending_request(letter: &mut Letter, requests: &[RecordedRequest], folded: Offset) {
    let effect = letter.position.map(|position| position.offset);
    let pending = requests
        .iter()
        .rfind(|recorded| recorded.recorded_at > folded && Some(recorded.request.effect) == effect);
    let Some(RecordedRequest { request, .. }) = pending else { return };

    letter.running = !request.is_discard;
    letter.retrying = !request.is_discard;
    letter.discarding = request.is_discard;
}
