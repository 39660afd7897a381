//! Finds an idempotency key that an earlier release has recorded under another owner.
//!
//! Those releases left the tenant out of the program's keys, and gave the program the keys of axum handlers and of some
//! guests. The retry of such a call must still get its answer, and no other caller may get it. Only what is
//! recorded before the [`mark`] counts, since the program still records its own keys under those names.

use bytes::Bytes;
use catga_journal::Journal;
use catga_vocabulary::key_owners::OF_CLIENT;
use catga_vocabulary::{Context, Fault, FaultCode, Offset, StreamName};

use crate::command::commit::Writes;

/// The key of the record that precedes all keys with their present owners. It is empty in a journal that began with it.
const MARK: &str = "catga.journal/key-owners";

/// The writes that record the mark. They conflict if it exists.
pub(crate) fn mark(is_new_journal: bool) -> Writes {
    let mut writes = Writes::default();
    writes.require(StreamName::from_stored(MARK), None);
    writes.put(
        StreamName::from_stored(MARK),
        Bytes::from_static(if is_new_journal { b"" } else { b"upgraded" }),
    );
    writes
}

/// The offset before which earlier releases have written; `None` until the mark is recorded.
pub(crate) async fn marked_at(journal: &dyn Journal) -> Result<Option<Offset>, Fault> {
    let mark = journal.record(&StreamName::from_stored(MARK)).await?;
    Ok(mark.map(|mark| if mark.value.is_empty() { Offset::ZERO } else { mark.offset }))
}

/// True if an earlier release has recorded the effect at `offset`.
pub(super) async fn is_former(journal: &dyn Journal, offset: Offset) -> Result<bool, Fault> {
    Ok(marked_at(journal).await?.is_none_or(|mark| offset < mark))
}

/// True if the sender of the call with `context` has begun `saga`, which has the name of its former owner.
pub(crate) async fn is_former_saga(
    journal: &dyn Journal,
    saga: &StreamName,
    context: &Context,
) -> Result<bool, Fault> {
    let page = journal.stream_page(saga, Offset::ZERO, 1).await?;
    let Some(first) = page.events.first() else { return Ok(false) };
    let meta = &first.meta;
    if !context.is_former_sender(meta.principal.as_deref(), meta.tenant.as_deref()) {
        return Ok(false);
    }
    if is_former(journal, meta.position.offset).await? {
        return Ok(true);
    }
    // If its first events are forgotten, nothing tells whether it began before the mark.
    if meta.version > 1 && is_former(journal, Offset::ZERO).await? {
        return Err(answer_unavailable());
    }
    Ok(false)
}

/// Refuses a former key to the principal of an axum handler. Its record does not say which principal has sent it, so
/// the call may neither run again nor get the answer.
pub(crate) fn check_sender_known(context: &Context) -> Result<(), Fault> {
    let has_principal = context.principal.as_deref().is_some_and(|id| !id.is_empty());
    if !has_principal || context.key_owner.as_deref() != Some(OF_CLIENT) {
        return Ok(());
    }
    Err(answer_unavailable())
}

fn answer_unavailable() -> Fault {
    let message = "a command has already run with this key, and its answer is not available; check the \
                   state before you use a new key";
    Fault::new(FaultCode::WrongState, message).of_call()
}
