//! A dead letter of any kind, as programs and operators see it.

use catga_core::{StreamName, Timestamp};

use crate::base::error_cause::cause;

/// Work that has failed for good, and waits for a retry or a discard. [`Letters`](super::Letters) lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Letter {
    /// `subscriber:NAME:POSITION.INDEX` for a subscriber or a bridge, `table:NAME:POSITION.INDEX`, or `send:NAME`.
    pub id: String,
    /// The kind of work that has failed.
    pub kind: LetterKind,
    /// The name of the subscriber, the bridge or the table. For a send, it is the name of its command.
    pub source: String,
    /// The name of the event or the command that has failed.
    pub message: String,
    /// The stream of the event; `None` for a send.
    pub stream: Option<StreamName>,
    /// The number of attempts.
    pub attempts: u32,
    /// The last error, which may be shortened.
    pub error: String,
    /// The wall time of the last attempt; `None` for a job whose stored record has none.
    pub at: Option<Timestamp>,
    /// The number of later events that wait behind it. For a table, it counts effects.
    pub waiting: usize,
    /// Changes when it fails again, and when another dead send takes its name.
    pub version: u64,
    /// True if an attempt may be running, because of a retry or an outage. A retried send is no longer a dead letter.
    pub running: bool,
    /// True from the request for a retry until it has used all its attempts. The attempts of an outage do not count.
    pub retrying: bool,
    /// True if a retry would wait, since an operator has paused the source or this node holds its jobs.
    pub held: bool,
}

impl Letter {
    /// The error without its numbers, ids and quoted parts. Dead letters with one cause probably need one remedy.
    ///
    /// `connection refused (os error 111)` becomes `connection refused (os error #)`.
    pub fn cause(&self) -> String {
        cause(&self.error)
    }
}

/// The kind of work that has become a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum LetterKind {
    /// An event of a subscriber with `each = "cluster"`. The bridges that this node lacks have this kind too.
    Subscriber,
    /// An event that an outbox could not publish.
    Outbox,
    /// A message that an inbox could not process.
    Inbox,
    /// An effect that a table could not store.
    Table,
    /// A command that a transaction or a schedule has sent.
    Send,
}

impl LetterKind {
    /// All kinds.
    pub const ALL: &[Self] =
        &[Self::Subscriber, Self::Outbox, Self::Inbox, Self::Table, Self::Send];

    /// Its name on the command line and in JSON, such as `outbox`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Subscriber => "subscriber",
            Self::Outbox => "outbox",
            Self::Inbox => "inbox",
            Self::Table => "table",
            Self::Send => "send",
        }
    }
}

/// The dead letters of one source that have the same cause.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LetterGroup {
    /// Their kind.
    pub kind: LetterKind,
    /// The name of their subscriber, bridge, table or command.
    pub source: String,
    /// Their [cause](Letter::cause). After 1,000 groups, each source has one more group for all its further causes,
    /// and this is `None` there.
    pub cause: Option<String>,
    /// Their number.
    pub count: usize,
    /// The number of later events that wait behind them.
    pub waiting: usize,
    /// The earliest of their last attempts.
    pub first: Option<Timestamp>,
    /// The latest of their last attempts.
    pub last: Option<Timestamp>,
}
