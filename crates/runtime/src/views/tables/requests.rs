//! Requests to retry or discard the dead letters of a table. They are events, so each database of the table handles
//! them, also in a rebuild.

use bytes::Buf;
use catga_core::{Fault, FaultCode, NewEvent, Offset, Position, RecordedEvent, StreamName};
use catga_host::{BoxFuture, timeout};
use catga_journal::Journal;
use parking_lot::Mutex;

use super::dead_letters::HeldEffect;
use super::{TableDefinition, TableState};
use crate::DeadLetter;
use crate::base::context::{NodeContext, check_incarnation, unchanged};
use crate::command::Commands;
use crate::subscribers::{CHECKS_MAX, DeadLetterRequest, Expected, own_event};

const CATEGORY: &str = "catga.table";
const RETRY: &str = "catga.table.retry-requested";
const DISCARD: &str = "catga.table.discard-requested";

/// A recorded request for the dead letter at `effect`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) effect: Offset,
    pub(super) is_discard: bool,
}

impl Request {
    /// True if `event` is a request, for any table.
    pub(super) fn is(event: &RecordedEvent) -> bool {
        [RETRY, DISCARD].contains(&&*event.name)
    }

    pub(super) fn is_for(self, effect: &HeldEffect) -> bool {
        effect.offset == self.effect.0 && effect.failure.is_some()
    }

    /// None if the request is for another table or version. Its payload has the version (u32) and the offset (u64), in
    /// little-endian.
    pub(super) fn decode(event: &RecordedEvent, table: &TableDefinition) -> Option<Self> {
        let mut payload = &*event.payload;
        let version = payload.try_get_u32_le().ok()?;
        let offset = payload.try_get_u64_le().ok()?;
        let is_own =
            version == table.version && event.meta.stream == StreamName::new(CATEGORY, table.name);
        is_own.then(|| Self { effect: Offset(offset), is_discard: *event.name == *DISCARD })
    }

    /// The requests for `table` with their offsets, oldest first.
    pub(super) async fn all(
        journal: &dyn Journal,
        table: &TableDefinition,
    ) -> Result<Vec<(Offset, Self)>, Fault> {
        let recorded = journal.stream(&StreamName::new(CATEGORY, table.name)).await?;
        let decode = |it: &RecordedEvent| Some((it.meta.position.offset, Self::decode(it, table)?));
        Ok(recorded.events.iter().filter_map(decode).collect())
    }

    pub(super) async fn discarded(
        journal: &dyn Journal,
        table: &TableDefinition,
    ) -> Result<Vec<Offset>, Fault> {
        let all = Self::all(journal, table).await?;
        Ok(all.iter().filter_map(|(_, it)| it.is_discard.then_some(it.effect)).collect())
    }

    /// The offset of the newest request for `table`; zero if there is none.
    pub(super) async fn newest(
        journal: &dyn Journal,
        table: &TableDefinition,
    ) -> Result<Offset, Fault> {
        let stream = StreamName::new(CATEGORY, table.name);
        let page = journal.stream_page_before(&stream, Offset(u64::MAX), 1).await?;
        let own = page.events.first().filter(|event| Self::decode(event, table).is_some());
        Ok(own.map_or(Offset::ZERO, |event| event.meta.position.offset))
    }

    fn event(self, table: &TableDefinition) -> NewEvent {
        let name = if self.is_discard { DISCARD } else { RETRY };
        let payload = [&table.version.to_le_bytes()[..], &self.effect.0.to_le_bytes()].concat();
        own_event(StreamName::new(CATEGORY, table.name), name, payload.into())
    }
}

/// The names of `events` and of the requests. A filter needs a static list, so each distinct one is leaked once.
pub(super) fn with_requests(events: &'static [&'static str]) -> &'static [&'static str] {
    static LISTS: Mutex<Vec<&'static [&'static str]>> = Mutex::new(Vec::new());
    let (names, mut lists) = ([events, &[RETRY, DISCARD]].concat(), LISTS.lock());
    if let Some(known) = lists.iter().find(|known| **known == names) {
        return known;
    }
    let leaked = &*names.leak();
    lists.push(leaked);
    leaked
}

/// The dead letters of one table, for operators.
pub(crate) struct TableRequests<'a> {
    pub(crate) commands: &'a Commands,
    pub(crate) table: &'a TableState,
}

impl TableRequests<'_> {
    /// Lists the dead letters, once the table has handled all requests that were recorded before.
    pub(crate) fn list(&self) -> BoxFuture<'_, Result<Vec<DeadLetter>, Fault>> {
        Box::pin(async move {
            let NodeContext { host, limits, .. } = &*self.commands.node;
            let head = self.commands.node.confirmed_head(limits.deadline).await?;
            // While the database is down, the last known ones are listed.
            let _ =
                timeout(&**host, limits.visible_wait, self.table.folded.reach(head.offset)).await;
            Ok(self.table.dead_letters().list(head.incarnation))
        })
    }

    /// The effects whose discard was requested.
    pub(crate) async fn discarded(&self) -> Result<Vec<Offset>, Fault> {
        let journal = self.commands.node.current_journal().await?;
        Request::discarded(journal, &self.table.definition).await
    }

    /// Records `request`. With `expected`, the dead letter must be so, and no other request may have come between.
    pub(crate) async fn record(
        &self,
        (position, index): (Position, u32),
        request: DeadLetterRequest,
        expected: Option<Expected>,
    ) -> Result<(), Fault> {
        let commands = self.commands;
        let table = &self.table.definition;
        let is_discard = request == DeadLetterRequest::Discard;
        let event = Request { effect: position.offset, is_discard }.event(table);
        for checks in 1.. {
            let Some(expected) = expected else { break };
            check_incarnation(&*commands.node.journal, position)?;
            let journal = commands.node.current_journal().await?;
            let unchanged = unchanged(journal, event.stream.clone()).await?;
            // The list waits for the earlier requests, unless the database is down.
            let (_, folded) = (self.list().await?, self.table.folded.get());
            let letters = self.table.dead_letters().list(position.incarnation);
            let letter =
                letters.into_iter().find(|it| it.position == position && it.index == index);
            let Some(mut letter) = letter else {
                expected.check(None, request)?;
                break;
            };
            let mut requests = Request::all(journal, table).await?.into_iter();
            let unhandled = requests.rfind(|(at, it)| *at > folded && it.effect == position.offset);
            if let Some((_, unhandled)) = unhandled {
                letter.is_retried = !unhandled.is_discard;
                letter.request = Some(match unhandled.is_discard {
                    true => DeadLetterRequest::Discard,
                    false => DeadLetterRequest::Retry,
                });
            }
            expected.check(Some(&letter), request)?;
            match commands.append_on(event.clone(), Vec::new(), vec![unchanged]).await {
                Err(fault) if fault.code() == FaultCode::Contention && checks < CHECKS_MAX => {}
                appended => return appended,
            }
        }
        // This also says why there is no such dead letter.
        commands.node.lifecycle.check()?;
        check_incarnation(&*commands.node.journal, position)?;
        if !self.list().await?.iter().any(|it| it.position == position && it.index == index) {
            let name = table.name;
            let message =
                format!("`{name}` has no dead letter at position {position}, index {index}");
            return Err(Fault::new(FaultCode::InvalidMessage, message));
        }
        commands.append_with_records(event, Vec::new()).await
    }
}
