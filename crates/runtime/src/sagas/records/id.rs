use std::fmt::Write;

use bytes::Bytes;
use catga_core::saga::CATEGORY;
use catga_core::{Context, Fault, MessageId, Offset, StreamName};
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;

use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::sends::ids::{saga_parts, saga_stream};
use crate::command::stored::derived_key;
use crate::sagas::job::QUEUE;
use crate::scheduler::time::{Now, Time};

pub(crate) const PREFIX: &str = "catga.saga/";

/// The prefix of cancel requests. They are separate records, so that writing one needs no condition.
pub(crate) const CANCEL_PREFIX: &str = "catga.saga-cancel/";

/// The name of the stream and of the record of a saga: `catga.saga/COMMAND/KEY[/PRINCIPAL]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SagaId(StreamName);

impl SagaId {
    pub(crate) fn new(command: &str, key: &str, principal: Option<&str>) -> Self {
        Self(saga_stream(command, key, principal))
    }

    /// The id of the saga that a call with `context` begins or joins.
    pub(crate) async fn of_key(
        journal: &dyn Journal,
        command: &str,
        key: &str,
        context: &Context,
    ) -> Result<Self, Fault> {
        if Self::has_empty_principal(context) {
            return Self::of_empty_principal(command, key).stored(journal).await;
        }
        Ok(Self::new(command, key, context.owner_of_key()))
    }

    /// True if the call has a key of the empty principal.
    pub(crate) fn has_empty_principal(context: &Context) -> bool {
        context.key.is_some()
            && context.key_owner.is_none()
            && context.principal.as_deref() == Some("")
    }

    /// The id for the empty principal, which earlier builds did not tell from none.
    pub(crate) fn of_empty_principal(command: &str, key: &str) -> Self {
        Self(StreamName::new(CATEGORY, &(command, key, "")))
    }

    /// The id that earlier builds gave this saga, if that is another one.
    pub(crate) fn former(&self) -> Option<Self> {
        let (command, key, principal) = self.parts();
        (principal?.is_empty()).then(|| Self::new(&command, &key, None))
    }

    /// The id under which the saga is stored, or would be.
    pub(crate) async fn stored(self, journal: &dyn Journal) -> Result<Self, Fault> {
        let Some(former) = self.former() else { return Ok(self) };
        let first = journal.stream_page(former.stream(), Offset::ZERO, 1).await?.events;
        let is_own = first.first().is_some_and(|it| it.meta.principal.as_deref() == Some(""));
        Ok(if is_own { former } else { self })
    }

    pub(crate) fn of_job(job: &str) -> Self {
        Self(StreamName::from_stored([PREFIX, job].concat()))
    }

    /// The key for a call without one. It includes the incarnation, since a restored journal repeats message ids.
    pub(crate) fn key_of_call(incarnation: u64, id: MessageId) -> String {
        // `format!` would grow the text several times.
        let mut origin = String::with_capacity(64);
        write!(origin, "{incarnation}/{id}").expect("a String takes any text");
        derived_key(&origin)
    }

    /// The child that the step with this [origin](super::instance::Instance::origin) begins.
    pub(crate) fn child(&self, command: &str, origin: &str) -> Self {
        let (_, _, principal) = self.parts();
        Self::new(command, &derived_key(origin), principal.as_deref())
    }

    pub(crate) fn stream(&self) -> &StreamName {
        &self.0
    }

    /// The name without the prefix.
    pub(crate) fn job(&self) -> &str {
        &self.0.as_str()[PREFIX.len()..]
    }

    /// The command, the key and the principal.
    pub(crate) fn parts(&self) -> (String, String, Option<String>) {
        saga_parts(self.job())
    }

    pub(crate) fn cancel_key(&self) -> StreamName {
        StreamName::from_stored([CANCEL_PREFIX, self.job()].concat())
    }

    /// Adds a pointer that is due at once. Its key is unique, so that removing one wake-up never removes another.
    pub(crate) fn wake(&self, commands: &Commands, writes: &mut Writes) {
        if Failpoint::WakeUpsMerged.is_active() {
            return writes.put(QUEUE.pointer(Time::default(), 1, self.job()), Bytes::new());
        }
        let nonce = commands.node.host.random().max(1);
        writes.put(QUEUE.pointer(Now::of(commands).ready(), nonce, self.job()), Bytes::new());
    }

    pub(crate) fn cancel(&self, reason: &str, commands: &Commands, writes: &mut Writes) {
        writes.put(self.cancel_key(), Bytes::copy_from_slice(reason.as_bytes()));
        self.wake(commands, writes);
    }
}

catga_core::format_by!(Display for SagaId, |it, f| f.write_str(it.job()));
