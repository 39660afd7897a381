//! Lists the kinds of background work that the supervisor watches.

/// The kinds of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WorkKind {
    Subscriber,
    Inbox,
    Outbox,
    Table,
    Projection,
    Send,
    Schedule,
    Saga,
    /// A task of the node itself, such as the one that finds due jobs.
    Task,
}

impl WorkKind {
    /// The name of the kind in findings, metrics and logs.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Subscriber => "subscriber",
            Self::Inbox => "inbox",
            Self::Outbox => "outbox",
            Self::Table => "table",
            Self::Projection => "projection",
            Self::Send => "send",
            Self::Schedule => "schedule",
            Self::Saga => "saga",
            Self::Task => "task",
        }
    }

    /// True for the kinds that do not run if an operator starts the node with `CATGA_HOLD_JOBS=true`. Tables and
    /// projections keep folding, since commands and queries wait for them.
    pub(super) fn stops_in_safe_mode(self) -> bool {
        !matches!(self, Self::Table | Self::Projection)
    }
}
