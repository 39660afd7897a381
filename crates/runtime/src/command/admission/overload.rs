//! Sheds load: rejects a new command at once if it would miss its deadline in the backlog, or if a table (a view in a
//! database) is too far behind the journal. The caller gets the fault `overloaded`, with the time after which to try
//! again.
//!
//! A command that passes these checks can still get the same fault. `wait_for_permit` returns it if
//! the command waits too long for room under `limits.in_flight`.
//!
//! The backlog never rejects commands that wait for an election, retries of a saga or of a command that the node
//! already knows, jobs, steps of sagas, messages of inboxes, or commands of subscribers. If the load is below twice
//! the capacity, commands may miss their deadlines repeatedly, each time before the node notices the overload.
//!
//! Behind a slow table, retries, published events, the application's own background work and the commands of balanced
//! followers wait, but are never rejected. If they alone outrun the table, all other commands are rejected. A table
//! does not slow commands while it is being built, catches up after a start, keeps failing or hangs.

use std::time::Duration;

use catga_engine::{IdempotencyKey, Lookup};
use catga_vocabulary::{CallSite, Context, Fault, FaultCode};

use super::backlog::Overload;
use super::{Admission, PayloadHashes, TableGate};

/// Why a new command is rejected at once.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ShedReason<'a> {
    /// The command would wait too long behind the commands in the backlog.
    Backlog(Overload),
    /// A table is too far behind the journal. The [`TableGate`] is the limit that this table sets on the journal's
    /// growth.
    Table(&'a TableGate),
}

impl Admission {
    /// The reason to reject a command that the program has sent on this node, or `None` if it may be admitted.
    pub(crate) fn reason_to_shed_call(
        &self,
        key: Option<&IdempotencyKey>,
        hashes: PayloadHashes,
        context: &Context,
    ) -> Option<ShedReason<'_>> {
        if !is_call_rejectable() {
            return None;
        }
        let remaining = context.deadline.unwrap_or(self.node.limits.deadline);
        self.reason_to_shed(key, hashes, context, remaining)
    }

    /// The reason to reject a new command that would wait too long, in the backlog or for a table. `remaining` is the
    /// time until its deadline. A retry is never rejected.
    pub(super) fn reason_to_shed(
        &self,
        key: Option<&IdempotencyKey>,
        hashes: PayloadHashes,
        context: &Context,
        remaining: Duration,
    ) -> Option<ShedReason<'_>> {
        let reason = match self.backlog.overload(remaining, self.node.limits.queue_wait) {
            Some(overload) => ShedReason::Backlog(overload),
            None => ShedReason::Table(self.throttle.overrun_gate(&self.node)?),
        };

        // During an election no command is rejected, however long the backlog is.
        let has_leader = self.term_of_leader().is_some();
        if !has_leader || self.is_retry(key, hashes, context) {
            return None;
        }
        Some(reason)
    }

    /// Counts the early rejection of the command `name`, and returns the fault for its caller.
    pub(crate) fn reject(&self, name: &str, reason: ShedReason<'_>) -> Fault {
        match reason {
            ShedReason::Backlog(overload) => self.reject_for_backlog(name, overload),
            ShedReason::Table(gate) => self.reject_for_table(name, gate),
        }
    }

    fn reject_for_table(&self, name: &str, gate: &TableGate) -> Fault {
        gate.count_throttled(self.node.host.now());

        let node = &self.node.name;
        let table = gate.table;
        if self.backlog.is_warning_due(self.node.host.now()) {
            tracing::warn!(%node,
                table,
                "overloaded: rejecting new commands, since a table or an index cannot keep up; speed up its folds or \
                 its database, or let it fall behind with `limits.table_lag = 0`"
            );
        }

        let message = format!(
            "`{name}` is rejected while table `{table}` is too far behind (`limits.table_lag`); try again later"
        );
        Fault::no_room(message).with_retry_after(self.node.limits.queue_wait)
    }

    fn reject_for_backlog(&self, name: &str, overload: Overload) -> Fault {
        self.backlog.count_rejection(overload);
        // A rejected command never enters the backlog, where samples are usually taken. Without a sample here, a node
        // that rejects all commands would not update its estimate.
        let now = self.node.host.now();
        self.backlog.sample(now, || self.term_of_leader());

        let Overload { commands, wait, .. } = overload;
        let wait_ms = wait.as_millis() as u64;
        if self.backlog.is_warning_due(now) {
            let node = &self.node.name;
            tracing::warn!(%node, commands, wait_ms, "overloaded: rejecting new commands");
        }

        let message = format!(
            "`{name}` would wait too long behind {commands} commands, which need {wait_ms} ms; try again later"
        );
        // The estimate is far too high if few commands finish, and most of the backlog ends by this deadline.
        Fault::no_room(message).with_retry_after(wait.min(self.node.limits.deadline))
    }

    /// The term of the current leader, or `None` while this node knows no leader.
    pub(super) fn term_of_leader(&self) -> Option<u64> {
        let leadership = self.node.journal.leadership();
        let has_leader = self.node.runs_here() || leadership.leader.is_some();
        has_leader.then_some(leadership.term)
    }

    /// True if an earlier attempt of the command waits, runs or is recorded.
    ///
    /// Such a retry adds no work, so it is not rejected. Peers also resend each slow command to get its answer, and a
    /// rejection would leave the outcome of that command unknown.
    fn is_retry(
        &self,
        key: Option<&IdempotencyKey>,
        hashes: PayloadHashes,
        context: &Context,
    ) -> bool {
        let id = context.message_id;
        let Some(identity) = self.identity(key, id) else { return false };

        // Check in the order in which a command moves: waiting, running, recorded. An earlier attempt that moves on
        // between two checks is then still found by the later one.
        self.backlog.contains(&identity)
            || self.in_flight.contains(&identity)
            || self.node.journal.lookup(id.unwrap_or_default(), key, hashes.exact) != Lookup::New
    }
}

/// True if the command that the current task sends may be rejected early.
///
/// False inside a subscriber's delivery, a job or a saga step. The number of their commands is already bounded, and
/// they would starve for as long as other callers keep the node overloaded.
pub(super) fn is_call_rejectable() -> bool {
    CallSite::current() != CallSite::Attempt
}

/// True if `fault` says that a command was rejected at its admission, because of the backlog or a lagging table.
pub(crate) fn is_overload_rejection(fault: &Fault) -> bool {
    fault.retry_after().is_some() && fault.code() == FaultCode::Overloaded
}
