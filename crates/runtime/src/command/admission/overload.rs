//! Sheds load: rejects new commands immediately if they would miss their deadlines in the backlog, or if a table
//! is too far behind.

use std::time::Duration;

use catga_core::{CallSite, Context, Fault, FaultCode, MessageId};
use catga_engine::{IdempotencyKey, Lookup};

use super::backlog::Overload;
use super::call_context::idempotency_key;
use crate::command::admission::in_flight::CommandIdentity;
use crate::command::admission::{Admission, PayloadHashes, TableGate};

const LOG_TARGET: &str = "catga_runtime::command::admission::overload";

/// Why a new command is rejected at once.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shed<'a> {
    Backlog(Overload),
    Table(&'a TableGate),
}

impl Admission {
    /// The [overload](Self::overload) for the command of a caller of this node.
    pub(crate) fn overload_of_call(
        &self,
        name: &str,
        hashes: PayloadHashes,
        context: &Context,
    ) -> Option<Shed<'_>> {
        let remaining = context.deadline.unwrap_or(self.node.limits.deadline);
        is_call_rejectable().then(|| self.overload(name, hashes, context, remaining))?
    }

    /// Some if the command is new, and would wait too long in the backlog or for a table.
    pub(super) fn overload(
        &self,
        name: &str,
        hashes: PayloadHashes,
        context: &Context,
        remaining: Duration,
    ) -> Option<Shed<'_>> {
        let overload = match self.backlog.overload(remaining, self.node.limits.queue_wait) {
            Some(overload) => Shed::Backlog(overload),
            None => Shed::Table(self.throttle.overrun(&self.node)?),
        };
        // During an election no command is rejected, however long the backlog is.
        (self.term_of_leader().is_some() && !self.is_retry(name, hashes, context))
            .then_some(overload)
    }

    /// Counts the early rejection of the command `name`, and returns its fault.
    pub(crate) fn reject(&self, name: &str, why: Shed<'_>) -> Fault {
        match why {
            Shed::Backlog(overload) => self.reject_for_backlog(name, overload),
            Shed::Table(gate) => self.reject_for_table(name, gate),
        }
    }

    fn reject_for_table(&self, name: &str, gate: &TableGate) -> Fault {
        gate.count(self.node.host.now());
        let node = &self.node.name;
        let table = gate.table;
        if self.backlog.is_warning_due(self.node.host.now()) {
            tracing::warn!(target: LOG_TARGET,
                %node,
                table,
                "overloaded: rejecting new commands, since a table cannot keep up; speed up its database or its \
                 statements, or let it fall behind with `limits.table_lag = 0`"
            );
        }
        let message = format!(
            "`{name}` is rejected while table `{table}` is too far behind (`limits.table_lag`); try again later"
        );
        Fault::new(FaultCode::Overloaded, message).with_retry_after(self.node.limits.queue_wait)
    }

    fn reject_for_backlog(&self, name: &str, overload: Overload) -> Fault {
        self.backlog.count_rejection(overload);
        let now = self.node.host.now();
        self.backlog.sample(now, || self.term_of_leader());
        let Overload { commands, wait, .. } = overload;
        let wait_ms = wait.as_millis() as u64;
        if self.backlog.is_warning_due(now) {
            let node = &self.node.name;
            tracing::warn!(target: LOG_TARGET, %node, commands, wait_ms, "overloaded: rejecting new commands");
        }
        let message = format!(
            "`{name}` would wait too long behind {commands} commands, which need {wait_ms} ms; try again later"
        );
        Fault::new(FaultCode::Overloaded, message).with_retry_after(wait)
    }

    /// None while this node knows no leader.
    pub(super) fn term_of_leader(&self) -> Option<u64> {
        let leadership = self.node.journal.leadership();
        (self.node.runs_here() || leadership.leader.is_some()).then_some(leadership.term)
    }

    /// True if an earlier attempt waits, runs or is recorded. A retry adds no work. Peers resend each slow command to
    /// get its answer, and a rejection would leave its outcome unknown.
    fn is_retry(&self, name: &str, hashes: PayloadHashes, context: &Context) -> bool {
        let key = idempotency_key(name, context);
        let id = context.message_id;
        let Some(identity) = identity(key.as_ref(), id) else { return false };
        // Checked in the order in which a command passes through these states, so that none is missed.
        self.backlog.contains(&identity)
            || self.in_flight.contains(&identity)
            || self.node.journal.lookup(id.unwrap_or_default(), key.as_ref(), hashes.exact)
                != Lookup::New
    }
}

/// False for the commands of deliveries, sends and steps: their number is bounded, and they would starve.
pub(super) fn is_call_rejectable() -> bool {
    CallSite::current() != CallSite::Attempt
}

/// The key or id that all retries of a command share; none if it cannot be a retry.
pub(super) fn identity(
    key: Option<&IdempotencyKey>,
    id: Option<MessageId>,
) -> Option<CommandIdentity> {
    key.cloned().map(CommandIdentity::Key).or(id.map(CommandIdentity::Id))
}

/// True if `fault` rejects a command at its admission, because of the backlog or a table.
pub(crate) fn is_of_backlog(fault: &Fault) -> bool {
    fault.retry_after().is_some() && fault.code() == FaultCode::Overloaded
}
