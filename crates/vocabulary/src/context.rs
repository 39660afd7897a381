//! The metadata that travels with a message: its caller, grants and trace. Also what a thread knows about the call
//! that it polls, which nested calls inherit.

mod call_site;
mod current_call;
mod grants;
mod handler_scope;
mod job;
pub mod key_owners;
mod trace_state;
mod tx_reads;
mod view_set;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub use self::call_site::{CallSite, CallSiteScope};
pub use self::current_call::{CurrentCall, CurrentCallScope};
pub use self::grants::Grants;
pub use self::handler_scope::HandlerScope;
pub(crate) use self::handler_scope::NOTES;
pub use self::job::JobHandle;
pub use self::tx_reads::{
    EnteredLink, NotedRead, TaskReads, TxLink, TxRead, TxReads, TxReadsOf, ViewId,
};
pub use self::view_set::{ViewSet, ViewsReadBy};
use crate::{MessageId, Position, ReadLevel, Report, Timestamp};

/// The metadata of a call. All fields are optional.
///
/// # Example
/// ```
/// use catga::{Context, Fault};
///
/// fn require_admin(context: &Context) -> Result<(), Fault> {
///     if context.grants.contains("admin") { Ok(()) } else { Err(Fault::denied("only for admins")) }
/// }
///
/// // Outside a call, the current context is empty.
/// assert!(require_admin(&Context::current()).is_err());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Context {
    /// The id of the command, for a retry.
    pub message_id: Option<MessageId>,
    /// The idempotency key (`Idempotency-Key`), scoped by its [owner](Self::owner_of_key) and the command.
    ///
    /// In the [current](Self::current) context, only a handler without a `Tx` has one. It stands for the caller, the
    /// command and the caller's key. Pass it to `.key(…)` of a nested command, and a retry runs that only once.
    pub key: Option<Arc<str>>,
    /// The `key` that the current context had. A call that gets this context does not take that key.
    #[doc(hidden)]
    pub key_of_handler: Option<Arc<str>>,
    /// How long the key is remembered, by default a day.
    pub key_retention: Option<Duration>,
    /// The owner of the key, if that is not the principal. Empty for a key of the program.
    #[doc(hidden)]
    pub key_owner: Option<Arc<str>>,
    /// The correlation id that the first caller has set.
    pub correlation: Option<Arc<str>>,
    /// The message that caused this one.
    pub causation: Option<MessageId>,
    /// The authenticated caller.
    pub principal: Option<Arc<str>>,
    /// The tenant.
    pub tenant: Option<Arc<str>>,
    /// The grants of the caller. They reach the handler on any node, and are not recorded: subscribers, jobs and
    /// sagas have none.
    pub grants: Grants,
    /// The W3C trace context.
    pub trace: Option<TraceContext>,
    /// The header `tracestate` that belongs to the trace, from [`TraceContext::parse_state`]. Events do not store it.
    pub trace_state: Option<Arc<str>>,
    /// How long the caller waits, by default 10 s.
    pub deadline: Option<Duration>,
    /// The position that the caller has seen. The call never reads an older state.
    pub after: Option<Position>,
    /// The delivery, job or step in which the context was [current](Self::current). It is the cause of the sagas that
    /// the call begins.
    #[doc(hidden)]
    pub job: JobHandle,
    /// How many attempts at the delivery, message, job or step have failed before this one.
    #[doc(hidden)]
    pub failed_attempts: u32,
    /// The wall time of the [occurrence](Self::occurrence) that runs; zero if there is none.
    #[doc(hidden)]
    pub occurrence_ms: u64,
    /// Set if the command is a job or a step of another application. No nested call inherits it.
    #[doc(hidden)]
    pub receipt: Option<Arc<ReceiptRecord>>,
    /// Set if the command comes from an HTTP route, with a key. No nested call inherits it.
    #[doc(hidden)]
    pub request: RouteRequest,
}

/// What identifies an HTTP request in each release, whichever command serves its route.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteRequest {
    /// A hash of the route; zero if the call comes from no route.
    pub route: u64,
    /// The digest of what the client has sent; zero if there is none. Only the runtime knows its format.
    pub digest: u64,
    /// The command in whose scope the key is recorded, if another command has served the route before.
    pub key_scope: Option<Arc<str>>,
}

impl RouteRequest {
    /// The value for a call that comes from no route.
    pub const NONE: Self = Self { route: 0, digest: 0, key_scope: None };
}

/// The record by which the effect of a command names the job or the step of another application that it answers. Only
/// the runtime knows its format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptRecord {
    /// The key of the record.
    pub key: crate::StreamName,
    /// Its value.
    pub value: bytes::Bytes,
}

impl Context {
    /// The number of the attempt, from 1, in a subscriber and in the handler of a job, a step or an inbox's message.
    /// It is 1 in a direct call.
    ///
    /// Only the failures that count against the [`Retry`](crate::Retry) raise it. So an attempt can have the same
    /// number as the one before it, as after a crash or a conflict.
    ///
    /// ```
    /// # use catga::Context;
    /// let server = if Context::current().attempt() < 3 { "mail.example" } else { "backup.example" };
    /// ```
    pub fn attempt(&self) -> u32 {
        self.failed_attempts.saturating_add(1)
    }

    /// The time for which a schedule of the builder or [of a handler](crate::Tx::schedule) runs this command, however
    /// late it is. The saga that the command begins and the schedule's `or_else` have it too. It is `None` in any other
    /// call.
    ///
    /// ```
    /// # fn example(tx: &mut catga::Tx) {
    /// let period_begins = tx.context().occurrence().unwrap_or(tx.now());
    /// # }
    /// ```
    pub fn occurrence(&self) -> Option<Timestamp> {
        (self.occurrence_ms > 0).then(|| Timestamp::from_millis(self.occurrence_ms))
    }
}

/// The context of a message on its way to the handler, with a slot for the report.
#[derive(Clone, Debug, Default)]
pub struct Envelope {
    /// The context of the call.
    pub context: Context,
    /// Set to the report on a durable command, if the caller wants one.
    pub report: Option<Arc<OnceLock<Report>>>,
    /// True if the context inherits nothing from the current call.
    pub is_complete: bool,
    /// True if the program has set the deadline on this very command. Only that drops a handler without a `Tx`, since
    /// any other may be a client's.
    pub has_own_deadline: bool,
    /// The level of a query that another application answers.
    pub level: ReadLevel,
    /// The number of the shard that must answer; none if the key of the message chooses it.
    pub shard: Option<u16>,
}

/// The W3C trace context of a call (<https://www.w3.org/TR/trace-context/>).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TraceContext {
    /// The id of the trace.
    pub trace_id: u128,
    /// The id of the caller's span.
    pub span_id: u64,
    /// Trace flags; bit 0 is sampled.
    pub flags: u8,
}

impl TraceContext {
    /// Parses a `traceparent` header; none if it is invalid.
    pub fn parse(traceparent: &str) -> Option<Self> {
        let mut parts = traceparent.split('-');
        let version = parts.next()?;
        let trace = parts.next()?;
        let span = parts.next()?;
        let flags = parts.next()?;
        let hex = |text: &str, len: usize| {
            text.len() == len && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
        };
        if !hex(version, 2) || version == "ff" || (version == "00" && parts.next().is_some()) {
            return None;
        }
        if !hex(trace, 32) || !hex(span, 16) || !hex(flags, 2) {
            return None;
        }
        let context = Self {
            trace_id: u128::from_str_radix(trace, 16).ok()?,
            span_id: u64::from_str_radix(span, 16).ok()?,
            flags: u8::from_str_radix(flags, 16).ok()?,
        };
        (context.trace_id != 0 && context.span_id != 0).then_some(context)
    }

    /// The `traceparent` header of this context.
    pub fn to_traceparent(self) -> String {
        format!("00-{:032x}-{:016x}-{:02x}", self.trace_id, self.span_id, self.flags)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_traceparent_round_trips() {
        let text = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let context = TraceContext::parse(text).expect("a valid header");
        assert_eq!(context.to_traceparent(), text);
        for bad in [
            "",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7",
            "ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
            "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-x",
        ] {
            assert_eq!(TraceContext::parse(bad), None, "{bad}");
        }
    }
}
