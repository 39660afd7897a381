//! The errors of the framework. It owns their codes, and what each says about a retry.

mod chain;
mod for_callers;
pub(crate) mod quote;

use std::error::Error;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::chain::ErrorChain;
use crate::StreamName;

/// An error of the framework, not of the domain.
///
/// It says whether the command was executed ([`outcome`](Self::outcome)) and whether a retry may succeed
/// ([`is_retryable`](Self::is_retryable)). Retrying a command with the same id is always safe while the
/// journal remembers the id.
///
/// # Example
/// ```
/// use catga::Fault;
///
/// let fault = Fault::invalid("no such mailbox");
/// assert_eq!(fault.code(), catga::FaultCode::InvalidMessage);
/// assert_eq!(fault.message(), "no such mailbox");
/// assert!(!fault.is_retryable());
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Fault(Box<Inner>);

#[derive(Clone, Eq)]
struct Inner {
    code: FaultCode,
    outcome: Outcome,
    message: String,
    fields: Vec<FieldFault>,
    retry_after: Option<Duration>,
    /// How many calls have ended with this fault.
    ended_calls: u32,
    reason: Option<FaultReason>,
    /// The fault that [`Fault::from_error`] has found among the causes of its error.
    wrapped: Option<Fault>,
}

/// Compares only what a program can read, so that a fault that is passed on stays equal to itself.
impl PartialEq for Inner {
    fn eq(&self, other: &Self) -> bool {
        self.code == other.code
            && self.outcome == other.outcome
            && self.message == other.message
            && self.fields == other.fields
            && self.retry_after == other.retry_after
    }
}

/// Tells a fault from others with its code. A fault that is stored or sent loses it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FaultReason {
    /// A guard or the node itself is at one of its limits, so the call must wait for its turn.
    Queued,
    /// The handler of another application is still running.
    CalleeAtWork,
    /// A read could not wait for each acknowledged write. A local one would be answered.
    NotCurrent,
}

/// Whether a failed call was executed. This does not cover earlier calls with the same id or key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The call was not executed and never will be.
    NotExecuted,
    /// The call may have been executed, or may still be. Retry it with the same id to find out.
    Unknown,
}

/// The category of a fault, for callers that handle faults by category.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FaultKind {
    /// The message is invalid or has no handler.
    Invalid,
    /// The caller is not allowed to do this.
    Denied,
    /// The id was used with another payload, or the position belongs to another incarnation.
    Mismatch,
    /// A message or a reply exceeds its limit.
    TooLarge,
    /// A bounded queue or table is full.
    Overloaded,
    /// The node cannot do this now, such as during its start or without a leader.
    Unavailable,
    /// The deadline passed.
    Deadline,
    /// The journal no longer remembers the id.
    Expired,
    /// The disk is full or failing.
    Storage,
    /// A panic, unreadable data or a bug.
    Internal,
}

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident = $text:literal, $kind:ident, $outcome:ident;)*) => {
        /// The exact, stable code of a fault; `docs/reference/faults.md` has a paragraph on each.
        ///
        /// # Example
        /// ```
        /// use catga::{Fault, FaultCode};
        ///
        /// let fault = Fault::denied("authenticate first");
        /// assert_eq!(fault.code(), FaultCode::Denied);
        /// assert_eq!(FaultCode::StreamEnded.as_str(), "stream-ended");
        /// ```
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum FaultCode {
            $($(#[$doc])* $name,)*
        }

        impl FaultCode {
            /// Every code.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// Parses a code; none if this release does not know it.
            pub fn parse(text: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|code| code.as_str() == text)
            }

            /// The code as text, in responses, logs and metrics.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// The category of the code.
            pub const fn kind(self) -> FaultKind {
                match self { $(Self::$name => FaultKind::$kind,)* }
            }

            /// The default outcome of faults with this code.
            pub const fn outcome(self) -> Outcome {
                match self { $(Self::$name => Outcome::$outcome,)* }
            }
        }
    };
}

codes! {
    /// The payload cannot be decoded, or the message is invalid.
    InvalidMessage = "invalid-message", Invalid, NotExecuted;
    /// No service of this node handles the message.
    NoHandler = "no-handler", Invalid, NotExecuted;
    /// A layer rejected the caller.
    Denied = "denied", Denied, NotExecuted;
    /// The id or key was used before with another payload.
    PayloadMismatch = "payload-mismatch", Mismatch, NotExecuted;
    /// The position belongs to another incarnation of the journal.
    PositionUnknown = "position-unknown", Mismatch, NotExecuted;
    /// The command exceeds its limit.
    CommandTooLarge = "command-too-large", TooLarge, NotExecuted;
    /// The reply, rejection or events of the handler exceed their limit.
    AnswerTooLarge = "answer-too-large", TooLarge, NotExecuted;
    /// A bounded queue stayed full until the wait ended.
    Overloaded = "overloaded", Overloaded, NotExecuted;
    /// The limit of remembered idempotency keys is reached.
    KeysExhausted = "keys-exhausted", Overloaded, NotExecuted;
    /// The node has not started yet.
    Starting = "starting", Unavailable, NotExecuted;
    /// The node is draining or has stopped.
    ShuttingDown = "shutting-down", Unavailable, NotExecuted;
    /// The node did not reach the required position in time.
    PositionNotReached = "position-not-reached", Unavailable, NotExecuted;
    /// The handler emits to an existing stream without loading it.
    StreamExists = "stream-exists", Mismatch, NotExecuted;
    /// The stream has ended, so it is neither loaded nor appended to.
    StreamEnded = "stream-ended", Mismatch, NotExecuted;
    /// The stream is not at the version that an append expects.
    WrongVersion = "wrong-version", Mismatch, NotExecuted;
    /// The lease is not held with the token that the command requires.
    LeaseLost = "lease-lost", Mismatch, NotExecuted;
    /// The events that the answer needs are forgotten.
    Forgotten = "forgotten", Invalid, NotExecuted;
    /// The person was erased, so no more data of the person is recorded.
    PersonErased = "person-erased", Mismatch, NotExecuted;
    /// The command conflicted with other commands too often.
    Contention = "contention", Unavailable, NotExecuted;
    /// The projection failed and can no longer be read.
    ProjectionQuarantined = "projection-quarantined", Unavailable, NotExecuted;
    /// The history is damaged on this node and is being repaired from another one.
    HistoryDamaged = "history-damaged", Unavailable, NotExecuted;
    /// Another node leads, and the command could not be forwarded.
    NotLeader = "not-leader", Unavailable, NotExecuted;
    /// The log accepts no entries now.
    LogUnavailable = "log-unavailable", Unavailable, NotExecuted;
    /// Another system was not called: its circuit breaker is open, or a limit of its calls is reached.
    DependencyUnavailable = "dependency-unavailable", Unavailable, NotExecuted;
    /// The deadline passed before the command was proposed.
    DeadlineBeforeStart = "deadline-before-start", Deadline, NotExecuted;
    /// The deadline passed while the outcome was in doubt.
    DeadlineInDoubt = "deadline-in-doubt", Deadline, Unknown;
    /// The journal no longer remembers the id.
    Expired = "expired", Expired, Unknown;
    /// The disk has no room for the next segment.
    StorageFull = "storage-full", Storage, NotExecuted;
    /// A backup directory cannot be written or read.
    BackupFailed = "backup-failed", Storage, NotExecuted;
    /// A handler, a layer or a service panicked.
    Panicked = "panicked", Internal, NotExecuted;
    /// This release cannot decode the stored data.
    Unreadable = "unreadable", Internal, NotExecuted;
    /// The outcome of the log entry is unknown; the command may have been executed.
    InDoubt = "in-doubt", Internal, Unknown;
    /// The releases of the members differ, so that the command cannot run yet.
    UpgradePending = "upgrade-pending", Unavailable, NotExecuted;
    /// The deadline passed while the saga was still running.
    SagaRunning = "saga-running", Deadline, Unknown;
    /// The saga was cancelled or reached its deadline. Its steps are compensated.
    SagaCancelled = "saga-cancelled", Mismatch, Unknown;
    /// The function of the saga returned a fault. Its steps are compensated.
    SagaFailed = "saga-failed", Mismatch, Unknown;
    /// A step of a saga has used up its time or its attempts.
    StepTimedOut = "step-timed-out", Deadline, Unknown;
    /// There is no such saga, job or schedule.
    NotFound = "not-found", Invalid, NotExecuted;
    /// The state of the saga, job or schedule does not allow the request.
    WrongState = "wrong-state", Mismatch, NotExecuted;
    /// A bug of the framework, or a fault of the program itself.
    Internal = "internal", Internal, NotExecuted;
    /// The key of the message, or of a stream that its handler uses, belongs to another shard or to none.
    WrongShard = "wrong-shard", Mismatch, NotExecuted;
    /// The operating system has refused to read or write a file of the journal.
    StorageFailed = "storage-failed", Storage, NotExecuted;
}

impl Fault {
    /// A fault with the default outcome of its code. `message` says what failed, why, and what to do.
    #[cold]
    pub fn new(code: FaultCode, message: impl Into<String>) -> Self {
        Self(Box::new(Inner {
            code,
            outcome: code.outcome(),
            message: message.into(),
            fields: Vec::new(),
            retry_after: None,
            ended_calls: 0,
            reason: None,
            wrapped: None,
        }))
    }

    /// The fault of a layer that rejects the caller.
    #[cold]
    pub fn denied(message: impl Into<String>) -> Self {
        Self::new(FaultCode::Denied, message)
    }

    /// The fault of a layer that rejects an invalid message.
    #[cold]
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(FaultCode::InvalidMessage, message)
    }

    /// The fault of a message with these invalid `fields`.
    #[cold]
    pub fn invalid_fields(fields: Vec<FieldFault>) -> Self {
        let message: Vec<_> = fields.iter().map(ToString::to_string).collect();
        let mut fault = Self::invalid(message.join("; "));
        fault.0.fields = fields;
        fault
    }

    /// A fault of the program itself, such as a dependency that failed.
    #[cold]
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(FaultCode::Internal, message)
    }

    /// An [internal](Self::internal) fault with the text of any error and its causes: `.map_err(Fault::from_error)?`.
    ///
    /// A step, a job or a delivery that fails with it is retried. If one of the causes is a fault itself, that fault
    /// decides whether and when. A caller over HTTP does not get the message.
    ///
    /// Only the innermost cause counts: it must be a fault, or print one in its `Display`. Logs and dead letters show
    /// all causes, as in `cannot confirm the order: invalid-message: no such mailbox`. A caller gets only `internal`,
    /// and so does a job or a step whose handler is in another application. A `Subscriber` that you implement by hand
    /// uses `SubscriberError::from_error` in the same way.
    ///
    /// A string has no causes. A subscriber's string counts as a fault only if it begins with the code and a colon,
    /// such as `starting: `. A wait counts anywhere in it, also in the message of a fault that has no wait itself. So
    /// `Fault::internal(error.to_string())` makes a permanent fault an ordinary failure.
    #[cold]
    pub fn from_error<'e>(error: impl Into<Box<dyn Error + Send + Sync + 'e>>) -> Self {
        Self::from_chain(ErrorChain::of_error(&*error.into()))
    }

    /// As [`from_error`](Self::from_error), for an error that has been read.
    #[doc(hidden)]
    #[cold]
    pub fn from_chain(chain: ErrorChain) -> Self {
        let wrapped = chain.fault.map(|found| {
            let printed = found.to_string();
            let mut wrapped = found.unwrapped();
            // The fault prints its code and its wait around the message, so the message must not repeat them.
            wrapped.0.message = chain.text.replacen(&printed, wrapped.message(), 1);
            wrapped
        });
        let mut fault = Self::internal(chain.text);
        fault.0.wrapped = wrapped;
        fault
    }

    /// This fault as background work treats it. If [`from_error`](Self::from_error) has found a fault among the causes,
    /// the result is that fault, with the text of all causes as its message.
    #[doc(hidden)]
    #[must_use]
    pub fn unwrapped(mut self) -> Self {
        let Some(wrapped) = self.0.wrapped.take() else { return self };
        let mut wrapped = match self.outcome() {
            Outcome::Unknown => wrapped.with_outcome(Outcome::Unknown),
            Outcome::NotExecuted => wrapped,
        };
        // The program may have called `with_retry_after` after `from_error`.
        wrapped.0.retry_after = self.retry_after().or(wrapped.retry_after());
        wrapped
    }

    /// The fault of a command that loads an ended stream, or records an event in it.
    #[cold]
    pub fn stream_ended(stream: &StreamName) -> Self {
        let message =
            format!("stream {stream} has ended and takes no more events; use another key");
        Self::new(FaultCode::StreamEnded, message)
    }

    /// The fault of a read of an incomplete read model; `what` says what it lacks. It names no event, since any caller
    /// may get it.
    #[doc(hidden)]
    #[cold]
    pub fn incomplete(what: fmt::Arguments<'_>) -> Self {
        let message = format!(
            "{what}; the health of the node has the reason. If a partial result will do, read through \
             `.even_if_incomplete()`"
        );
        Self::new(FaultCode::ProjectionQuarantined, message)
    }

    /// The fault of an `event` that can only begin `stream`, which exists; called by the runtime.
    #[doc(hidden)]
    #[cold]
    pub fn stream_exists(stream: &StreamName, event: &str) -> Self {
        let message = format!(
            "event `{event}` cannot begin stream {stream}, which exists; emit an event that continues it"
        );
        Self::new(FaultCode::StreamExists, message)
    }

    /// The fault of an event that can only continue `stream`, which does not exist; called by the runtime.
    #[doc(hidden)]
    #[cold]
    pub fn stream_absent(stream: &StreamName) -> Self {
        let message = format!(
            "stream {stream} does not exist, and its new event cannot be the first event of it; create the stream first"
        );
        Self::new(FaultCode::Unreadable, message)
    }

    /// The fault of a command that appends an event which the aggregate of `stream` does not fold.
    #[cold]
    #[doc(hidden)]
    pub fn not_folded(stream: &StreamName, event: &str) -> Self {
        let message = format!(
            "stream {stream} could not be loaded after the event `{event}`; add a method for it to the aggregate"
        );
        Self::new(FaultCode::Unreadable, message)
    }

    /// Sets the invalid fields of the message.
    #[must_use]
    pub fn with_fields(mut self, fields: Vec<FieldFault>) -> Self {
        self.0.fields = fields;
        self
    }

    /// Sets the outcome.
    #[must_use]
    pub fn with_outcome(mut self, outcome: Outcome) -> Self {
        self.0.outcome = outcome;
        self
    }

    /// Sets the time after which a retry may succeed. A delivery, job or step that fails with this fault waits that
    /// long for its next attempt, up to an hour.
    #[must_use]
    pub fn with_retry_after(mut self, time: Duration) -> Self {
        self.0.retry_after = Some(time);
        self
    }

    /// The code.
    pub fn code(&self) -> FaultCode {
        self.0.code
    }

    /// The category.
    pub fn kind(&self) -> FaultKind {
        self.0.code.kind()
    }

    /// Whether the command was executed.
    ///
    /// After a side effect of the handler, a retryable fault, `wrong-version` and `internal` have the outcome `unknown`.
    /// Over HTTP, rejections and other faults then have it too. Side effects are a command that may have been executed,
    /// the start or a change of a saga, a change of a job, an appended or published event, and a call under a resilience
    /// policy.
    ///
    /// The node does not see what a handler does with its own client or in a task that it spawns, an operation on a
    /// lease or a person, or what a handler on another node does outside its `Tx`. So for a caller over HTTP or in
    /// another application, each run of a command's handler without a `Tx` counts as a side effect.
    pub fn outcome(&self) -> Outcome {
        self.0.outcome
    }

    /// What failed, why, and what to do.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// The invalid fields of the message, if that is the fault.
    pub fn fields(&self) -> &[FieldFault] {
        &self.0.fields
    }

    /// The time after which a retry may succeed, if it is known.
    pub fn retry_after(&self) -> Option<Duration> {
        self.0.retry_after
    }

    /// The fault of a node that has no room for a call. Its reason tells it from an `overloaded` that a handler returns,
    /// so that it uses up no attempt of a [`Retry`](crate::Retry).
    #[doc(hidden)]
    #[cold]
    pub fn no_room(message: impl Into<String>) -> Self {
        Self::new(FaultCode::Overloaded, message.into()).with_reason(FaultReason::Queued)
    }

    /// Sets the reason.
    #[doc(hidden)]
    #[must_use]
    pub fn with_reason(mut self, reason: FaultReason) -> Self {
        self.0.reason = Some(reason);
        self
    }

    /// The reason, if this process has made the fault with one.
    #[doc(hidden)]
    pub fn reason(&self) -> Option<FaultReason> {
        self.0.reason
    }

    /// How many calls have ended with this fault: more than one if a handler has passed on that of a nested call.
    #[doc(hidden)]
    pub fn ended_calls(&self) -> u32 {
        self.0.ended_calls
    }

    /// Adds to the [`ended_calls`](Self::ended_calls); called by the runtime.
    #[doc(hidden)]
    pub fn add_ended_calls(&mut self, calls: u32) {
        self.0.ended_calls = self.0.ended_calls.saturating_add(calls);
        // A call that another node has answered has no wrapped fault. Retries must not depend on which node leads.
        self.0.wrapped = None;
    }

    /// Makes this the fault of a call, such as one about a saga or a job. It may quote a name that the program has made,
    /// so a caller does not read its text if a handler passes it on.
    #[doc(hidden)]
    #[must_use]
    pub fn of_call(mut self) -> Self {
        self.add_ended_calls(1);
        self
    }

    /// True if a retry with the same id may succeed.
    ///
    /// Over HTTP, a fault of unknown outcome is `retryable` only if the request had an `Idempotency-Key` and the handler
    /// takes a `Tx` or a `Saga`. Otherwise the retry would be a second command.
    pub fn is_retryable(&self) -> bool {
        matches!(
            self.kind(),
            FaultKind::Overloaded
                | FaultKind::Unavailable
                | FaultKind::Deadline
                | FaultKind::Storage
        ) || self.0.code == FaultCode::InDoubt
    }

    /// True if the same message would fail in the same way, however often it is retried.
    ///
    /// Some faults are neither permanent nor [retryable](Self::is_retryable), such as a panic or a missing handler.
    /// They may pass with another release, or when another system is back.
    pub fn is_permanent(&self) -> bool {
        matches!(
            self.0.code,
            FaultCode::InvalidMessage
                | FaultCode::Denied
                | FaultCode::PayloadMismatch
                | FaultCode::CommandTooLarge
                | FaultCode::AnswerTooLarge
                | FaultCode::StreamExists
                | FaultCode::StreamEnded
                | FaultCode::LeaseLost
                | FaultCode::Forgotten
                | FaultCode::PersonErased
                | FaultCode::WrongShard
        )
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.report_to_chain();
        write!(f, "{}: {}", self.0.code.as_str(), self.0.message)?;
        if self.0.outcome == Outcome::Unknown && self.0.code.outcome() == Outcome::NotExecuted {
            f.write_str(" (it may have been executed)")?;
        }
        // The code and this wait are a format, which `RetryHints::from_text` of the runtime reads.
        self.0
            .retry_after
            .map_or(Ok(()), |time| write!(f, " (retry after {} ms)", time.as_millis()))
    }
}

impl fmt::Debug for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fault")
            .field("code", &self.0.code)
            .field("outcome", &self.0.outcome)
            .field("message", &self.0.message)
            .finish()
    }
}

impl Error for Fault {}

/// An invalid field of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FieldFault {
    /// The path of the field in the message, such as `quantity` or `items[2].unitPrice`.
    pub field: String,
    /// Why it is invalid, such as `must be at least 1`.
    pub what: String,
}

crate::format_by!(Display for FieldFault, |fault, f| write!(f, "{}: {}", fault.field, fault.what));
