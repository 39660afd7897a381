//! Lets operators list the dead letters of a table, and request a retry or a discard.
//!
//! This file only checks a [`Request`] and appends it to the journal. The table's projector handles the request later,
//! when it reaches the request's event.

use catga_core::{Fault, FaultCode, Offset, Position};
use catga_host::{BoxFuture, timeout};

use super::TableState;
use super::requests::{RecordedRequest, Request};
use crate::base::context::{NodeContext, check_incarnation, unchanged};
use crate::base::dead_letter::{CHECKS_MAX, DeadLetter, DeadLetterRequest, ExpectedDeadLetter};
use crate::command::Commands;

/// The operations of operators on the dead letters of one table.
pub(crate) struct TableAdmin<'a> {
    pub(crate) commands: &'a Commands,
    pub(crate) table: &'a TableState,
}

impl TableAdmin<'_> {
    /// Lists the dead letters, once the table has handled all requests that were recorded before this call.
    pub(crate) fn list(&self) -> BoxFuture<'_, Result<Vec<DeadLetter>, Fault>> {
        Box::pin(async move {
            let NodeContext { host, limits, .. } = &*self.commands.node;
            let head = self.commands.node.confirmed_head(limits.deadline).await?;
            // A timeout is no error. While the database is down, the last known dead letters are listed.
            let caught_up = self.table.folded.reach(head.offset);
            let _ = timeout(&**host, limits.visible_wait, caught_up).await;
            Ok(self.table.dead_letters().list(head.incarnation))
        })
    }

    /// The offsets of the effects whose discard was requested.
    pub(crate) async fn discarded(&self) -> Result<Vec<Offset>, Fault> {
        let journal = self.commands.node.current_journal().await?;
        Request::discarded(journal, &self.table.definition).await
    }

    /// Records `request` for the dead letter whose failed event is at `position` and `index`.
    ///
    /// With `expected`, the dead letter must pass that check. The request is then recorded only if no other request for
    /// the table has been recorded since the check.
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
        let is_requested =
            |letter: &DeadLetter| letter.position == position && letter.index == index;

        if let Some(expected) = expected {
            for checks in 1.. {
                check_incarnation(&*commands.node.journal, position)?;
                let journal = commands.node.current_journal().await?;
                let no_other_request = unchanged(journal, event.stream.clone()).await?;

                // `list` is called for its wait: the table handles the earlier requests, unless its database is down.
                // The dead letters are read again after `folded`, so that they show every request up to that offset.
                self.list().await?;
                let folded = self.table.folded.get();
                let letters = self.table.dead_letters().list(position.incarnation);
                let Some(mut letter) = letters.into_iter().find(is_requested) else {
                    expected.check(None, request)?;
                    // The code after the loop reports that there is no such dead letter.
                    break;
                };
                mark_pending_request(&mut letter, &Request::all(journal, table).await?, folded);
                expected.check(Some(&letter), request)?;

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

/// Notes in `letter` the newest of its `requests` that is still pending, since the table has only reached `folded`.
fn mark_pending_request(letter: &mut DeadLetter, requests: &[RecordedRequest], folded: Offset) {
    let pending = requests.iter().rfind(|recorded| {
        recorded.recorded_at > folded && recorded.request.effect == letter.position.offset
    });
    let Some(RecordedRequest { request, .. }) = pending else { return };

    letter.is_retried = !request.is_discard;
    letter.request = Some(if request.is_discard {
        DeadLetterRequest::Discard
    } else {
        DeadLetterRequest::Retry
    });
}
