//! The names of the headers. They are a format: applications of different releases depend on them.

/// The encoding of the body.
pub const CONTENT_TYPE: &str = "Content-Type";
/// The idempotency key of a command. Bytes outside of ASCII count as percent-encoded.
pub const KEY: &str = "Idempotency-Key";
/// How long the callee remembers the key of a direct call, in milliseconds. The default is a day.
pub const REMEMBERED: &str = "Catga-Remembered-Ms";
/// Marks the repetition of a command that may have run, with the value `true`. A handler without a `Tx` answers
/// `not-repeated`.
pub const REPEATED: &str = "Catga-Repeated";
/// The position that the caller has seen, or that of the callee's effect. A query ignores a position of another
/// incarnation.
pub const POSITION: &str = "Catga-Position";
/// The read level of a query. The default is `linearizable`.
pub const READ: &str = "Catga-Read";
/// The W3C trace context.
pub const TRACE: &str = "traceparent";
/// What vendors and samplers have added to that context.
pub const TRACE_STATE: &str = "tracestate";
/// The correlation id, percent-encoded.
pub const CORRELATION: &str = "X-Correlation-Id";
/// The version of the message. The default is 1.
pub const VERSION: &str = "Catga-Version";
/// The time that is left, in milliseconds: 10 s by default, and at most 5 minutes.
pub const DEADLINE: &str = "Catga-Deadline-Ms";
/// The user, percent-encoded. It counts only for a trusted caller.
pub const PRINCIPAL: &str = "Catga-Principal";
/// The tenant, percent-encoded. It counts only for a trusted caller.
pub const TENANT: &str = "Catga-Tenant";
/// Marks a job, and has the wall time before its first attempt, in milliseconds since 1970. The key of a job must have
/// 64 hexadecimal digits that no other application can guess.
pub const JOB_SINCE: &str = "Catga-Job-Since";
/// Names the job or the step, and the position of the caller's journal. The callee records it.
pub const SENDER: &str = "Catga-Sender";
/// How many attempts at a job have failed, if any have.
pub const FAILED_ATTEMPTS: &str = "Catga-Failed-Attempts";
/// The time of the occurrence for which a schedule runs a job, in milliseconds since 1970.
pub const OCCURRENCE: &str = "Catga-Occurrence";
/// Makes the request of a job a withdrawal, with the value `true`. It needs no body. The answer is that of the job, or
/// the problem `withdrawn`.
pub const WITHDRAW: &str = "Catga-Withdraw";
/// Marks a job that has expired, with the value `true`. The callee withdraws it, unless it has run or has begun a
/// saga.
pub const EXPIRED: &str = "Catga-Expired";
/// How long the handler of a job may take in this attempt, in milliseconds. It replaces the callee's
/// `limits.attempt_timeout`.
pub const TIME_LIMIT: &str = "Catga-Time-Limit-Ms";
/// Lets the callee answer a job as soon as its saga has begun.
pub const NO_WAIT: &str = "Catga-No-Wait";
/// As [`NO_WAIT`], for one request of a call that goes on to ask for the end of its saga.
pub const BRIEF: &str = "Catga-Brief";
/// The incarnation of the callee that a job or a command is meant for, in hexadecimal.
pub const INCARNATION: &str = "Catga-Incarnation";
/// Says from when the saga of a job or a command gets events.
pub const CAUSE: &str = "Catga-Cause";
/// The shard that a query is meant for.
pub const SHARD: &str = "Catga-Shard";
/// The number of shards that the caller of a query knows.
pub const SHARDS: &str = "Catga-Shards";
/// The key and the grants of a direct call that one shard passes to another.
pub const PASSED: &str = "Catga-Passed";
/// The key of the saga that the job of another shard begins, percent-encoded.
pub const SAGA_KEY: &str = "Catga-Saga-Key";
/// The status of a response, on a transport that has none.
pub const STATUS: &str = "Catga-Status";
/// Marks an answer that the callee has recorded under the key, at [`POSITION`], with the value `true`.
pub const RECORDED: &str = "Catga-Recorded";
/// The offset of the effect with which the callee has begun the saga of a job.
pub const SAGA_BEGUN: &str = "Catga-Saga-Begun";
/// Marks the answer of a job whose handler takes no `Tx`. It may have had an effect, whatever the answer is.
pub const EXTERNAL: &str = "Catga-External";
/// Marks the failure of a direct call whose handler had a side effect before it, such as another command.
pub const SIDE_EFFECTS: &str = "Catga-Side-Effects";
/// Lists the events that the saga of a job or a command has got.
pub const GOT: &str = "Catga-Got";

/// The handler has failed. With more than zero, a guard has postponed it for so many milliseconds.
pub const POSTPONED: &str = "Catga-Postponed-Ms";
