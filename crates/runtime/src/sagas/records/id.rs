//! Names a saga in the journal, and writes the records that wake or cancel it.
//!
//! The saga that the caller `ann` begins with the command `checkout` and the key `1001` has the name
//! `catga.saga/checkout/1001/ann`. Its stream and its record both have that name.
//!
//! The principal `""` is a special case. The names of its sagas end with an empty part. Older stored sagas lack that
//! part, as if there were no principal: `catga.saga/checkout/1001`. [`SagaId::stored`] finds out which of the two names
//! a saga has.

use std::fmt::Write;

use bytes::Bytes;
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::saga::CATEGORY;
use catga_vocabulary::{Context, Fault, MessageId, Offset, StreamName};

use crate::command::Commands;
use crate::command::admission::former_keys::{check_sender_known, is_former_saga};
use crate::command::commit::Writes;
use crate::command::jobs::ids::{SagaParts, saga_parts, saga_stream};
use crate::command::stored::derived_key;
use crate::sagas::scheduled::QUEUE;
use crate::scheduler::time::{Now, Time};

/// The prefix of the streams and the records of sagas.
pub(crate) const PREFIX: &str = "catga.saga/";

/// The key prefix of cancel requests. A request is a separate record, so it can be written without the condition that
/// the saga's record is unchanged.
pub(crate) const CANCEL_PREFIX: &str = "catga.saga-cancel/";

/// The name of the stream and of the record of a saga: `catga.saga/COMMAND/KEY[/PRINCIPAL]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SagaId(StreamName);

impl SagaId {
    /// The id of the saga of `command` with `key`. The `principal` `Some("")` counts as `None` here. For an id that
    /// tells the two apart, see [`of_empty_principal`](Self::of_empty_principal).
    pub(crate) fn new(command: &str, key: &str, principal: Option<&str>) -> Self {
        Self(saga_stream(command, key, principal))
    }

    /// The id of the saga that a call with `context` begins, or waits for if the saga exists already.
    pub(crate) async fn of_key(
        journal: &dyn Journal,
        command: &str,
        key: &str,
        context: &Context,
    ) -> Result<Self, Fault> {
        if Self::has_empty_principal(context) {
            return Self::of_empty_principal(command, key).stored(journal).await;
        }
        if let Some(owner) = context.former_owner_of_key() {
            let mut former = Self::new(command, key, Some(owner));
            if context.principal.as_deref() == Some("") {
                former = Self::of_empty_principal(command, key).stored(journal).await?;
            }
            if is_former_saga(journal, former.stream(), context).await? {
                check_sender_known(context)?;
                return Ok(former);
            }
        }
        Ok(Self::new(command, key, context.owner_of_key().as_deref()))
    }

    /// True if the call has an idempotency key, and that key belongs to the principal `""`.
    pub(crate) fn has_empty_principal(context: &Context) -> bool {
        context.key.is_some()
            && context.key_owner.is_none()
            && context.tenant.is_none()
            && context.principal.as_deref() == Some("")
    }

    /// The id of a saga of the principal `""`. It differs from the id for no principal.
    pub(crate) fn of_empty_principal(command: &str, key: &str) -> Self {
        Self(StreamName::new(CATEGORY, &(command, key, "")))
    }

    /// For a saga of the empty principal, its id without the empty part. `None` for all other sagas.
    pub(crate) fn former(&self) -> Option<Self> {
        let SagaParts { command, key, principal } = self.parts();
        (principal?.is_empty()).then(|| Self::new(&command, &key, None))
    }

    /// The id under which the saga is stored. Returns the [former](Self::former) id if the saga began under that id.
    /// Returns `self` in all other cases, including when the saga does not exist yet.
    pub(crate) async fn stored(self, journal: &dyn Journal) -> Result<Self, Fault> {
        let Some(former) = self.former() else { return Ok(self) };

        // The stream under the former id may instead belong to a saga that has no principal at all. The principal of
        // the stream's first event tells the two apart.
        let events = journal.stream_page(former.stream(), Offset::ZERO, 1).await?.events;
        let is_this_saga =
            events.first().is_some_and(|first| first.meta.principal.as_deref() == Some(""));
        Ok(if is_this_saga { former } else { self })
    }

    /// The id of the saga with this [name](Self::name).
    pub(crate) fn named(name: &str) -> Self {
        Self(StreamName::from_stored([PREFIX, name].concat()))
    }

    /// Derives a key for a call that has no idempotency key. The key depends on the
    /// [origin](crate::base::context::NodeContext::origin_of) of `id`, since a restored journal repeats message ids.
    pub(crate) fn key_of_call(origin_of_id: u64, id: MessageId) -> String {
        // `format!` would grow the text several times.
        let mut origin = String::with_capacity(64);
        write!(origin, "{origin_of_id}/{id}").expect("a String takes any text");
        derived_key(&origin)
    }

    /// The id of a child saga. `origin` is the [unique name](super::instance::Instance::origin) of the step that begins
    /// the child.
    pub(crate) fn child(&self, command: &str, origin: &str) -> Self {
        let principal = self.parts().principal;
        Self::new(command, &derived_key(origin), principal.as_deref())
    }

    /// The name of the saga's stream, which is also the key of its record.
    pub(crate) fn stream(&self) -> &StreamName {
        &self.0
    }

    /// The name of the saga as a work item of the scheduler: the id without [`PREFIX`].
    pub(crate) fn name(&self) -> &str {
        &self.0.as_str()[PREFIX.len()..]
    }

    /// The command, the key and the principal.
    pub(crate) fn parts(&self) -> SagaParts {
        saga_parts(self.name())
    }

    /// The key of the saga's cancel request.
    pub(crate) fn cancel_key(&self) -> StreamName {
        StreamName::from_stored([CANCEL_PREFIX, self.name()].concat())
    }

    /// Adds a wake-up to `writes`: a pointer (a record that tells the scheduler when a saga is due) that makes the
    /// saga due at once.
    ///
    /// The pointer's key has a random nonce, so that removing one wake-up never removes another.
    pub(crate) fn wake(&self, commands: &Commands, writes: &mut Writes) {
        if Failpoint::WakeUpsMerged.is_active() {
            return writes.put(QUEUE.pointer(Time::default(), 1, self.name()), Bytes::new());
        }

        // Avoid the nonce zero. It is reserved for the pointers to the due times in `SagaRecord::alarms`.
        let nonce = commands.node.host.random().max(1);
        writes.put(QUEUE.pointer(Now::of(commands).ready(), nonce, self.name()), Bytes::new());
    }

    /// Adds a cancel request to `writes`, and a wake-up so that the saga reads the request.
    pub(crate) fn cancel(&self, reason: &str, commands: &Commands, writes: &mut Writes) {
        writes.put(self.cancel_key(), Bytes::copy_from_slice(reason.as_bytes()));
        self.wake(commands, writes);
    }
}

catga_vocabulary::format_by!(Display for SagaId, |id, f| f.write_str(id.name()));
