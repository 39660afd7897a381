//! The journal's record of a job, under the key `catga.send/NAME`.
//!
//! This file also has the writes that store and remove the record together with its
//! [pointer](crate::scheduler::pointer): a second record, whose key tells the scheduler when the job is due.

use bytes::Bytes;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Offset, StreamName, Timestamp};
use prost::Message;

use super::policy::StoredPolicy;
use super::recurring::Recurrence;
use super::scheduled::QUEUE;
use crate::calls::RemoteWork;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::jobs::Cause;
pub(crate) use crate::command::jobs::names::{PREFIX, key};
use crate::command::stored::{
    FORMAT_WITH_SCHEDULE, StoredCommand, StoredContext, derived_key, encode, encode_in,
};
use crate::scheduler::downtime::record_clocks;
use crate::scheduler::failures::Failures;
use crate::scheduler::limiter::Limit;
use crate::scheduler::pointer::PointerValue;
use crate::scheduler::time::{Now, Time};

/// A job that waits, is due, or is a dead letter. The record is deleted once the job has run.
///
/// A transaction replaces or removes a named job without a condition on this record, and without deleting its pointer.
/// The stale pointer stays until it is due, and a worker then deletes it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct JobRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) command: StoredCommand,
    /// What the job inherits from its sender, such as the principal, the tenant and the correlation.
    #[prost(message, required, tag = "2")]
    pub(crate) context: StoredContext,
    /// A UUID. It serves as the job's name, unless the program has chosen a name. It also serves as the key of the
    /// saga that the job begins, unless the program has chosen a `key`.
    #[prost(string, tag = "3")]
    pub(crate) id: String,
    /// The time of the job's pointer; `None` for a dead letter. If a job with a large payload fails, the time of its
    /// retry is stored elsewhere: see [`StoredJob::due`](super::stored::StoredJob::due).
    #[prost(message, optional, tag = "4")]
    pub(super) due: Option<Time>,
    /// The random number that makes the key of the job's pointer unique.
    #[prost(fixed64, tag = "5")]
    pub(crate) nonce: u64,
    #[prost(message, required, tag = "6")]
    pub(crate) failures: Failures,
    /// The wall time at which the job became a dead letter; zero if that is unknown.
    #[prost(uint64, tag = "25")]
    pub(crate) dead_ms: u64,
    /// The journal's incarnation (a number that changes with each restore) when the job was made. See
    /// [`restore`](crate::scheduler::restore).
    #[prost(fixed64, tag = "7")]
    pub(crate) incarnation: u64,
    /// The offset of the effect that created the job. That effect cannot know its own offset, so the stored value is
    /// `None` until a later effect rewrites the record. While it is `None`, the record's own offset is the one to use.
    #[prost(uint64, optional, tag = "8")]
    pub(crate) sent_at: Option<u64>,
    /// The event or command that has led to the job. If the job begins a saga, that saga gets the events since this
    /// cause, and not only those since its own start.
    ///
    /// It is `None` for a job that no transaction has made (such as a schedule's), and for a job that was stored
    /// without a cause. It is also `None` if the job belongs to a `series` and was not due at once.
    #[prost(message, optional, tag = "15")]
    pub(super) cause: Option<Cause>,
    /// The cause of the series to which this job belongs, if any. A *series* is the jobs of one command that one
    /// transaction makes for different times, such as reminders after 1, 3 and 7 days.
    ///
    /// A job that has a `series` but no `cause` begins a new *round* (a repetition) of this [`Cause`]. Its saga gets
    /// an event from before that round only if no other saga with this cause has received the event.
    #[prost(message, optional, boxed, tag = "16")]
    pub(super) series: Option<Box<Cause>>,
    /// The call to another application, if that application runs the command. It is recorded before the first attempt.
    #[prost(message, optional, boxed, tag = "17")]
    pub(super) remote: Option<Box<RemoteWork>>,
    /// The wall time of the transaction that made the job; `None` if the job was due at once.
    #[prost(uint64, optional, tag = "18")]
    pub(super) sent_ms: Option<u64>,
    /// The key that the program has chosen for the saga.
    #[prost(string, optional, tag = "19")]
    pub(crate) key: Option<String>,
    /// The [concurrency](super::concurrency) limit that the program has set.
    #[prost(message, optional, tag = "20")]
    pub(crate) limit: Option<Limit>,
    /// The job's own options; `None` if the program has set none. Read them with [`policy`](Self::policy).
    #[prost(message, optional, boxed, tag = "21")]
    pub(super) policy: Option<Box<StoredPolicy>>,
    /// True if the sender has chosen another tenant than its own. In that tenant, its principal may be another person.
    #[prost(bool, tag = "36")]
    pub(super) is_for_other_tenant: bool,
    /// True once the event `SendFailed` is recorded. If an operator's retry fails too, no second one follows.
    #[prost(bool, tag = "22")]
    pub(super) is_failure_recorded: bool,
    /// The saga whose compensation this job repeats, as `COMMAND/KEY[/PRINCIPAL]`. It is only shown to operators.
    #[prost(string, optional, tag = "26")]
    pub(super) compensated_saga: Option<String>,
    /// True if the program had declared its tenants. A job without a tenant is then meant to have none.
    #[prost(bool, tag = "27")]
    pub(super) knows_tenants: bool,
    /// The session of the process that has encoded the command from its handler's own type; otherwise zero.
    #[prost(uint64, tag = "28")]
    pub(super) written_in: u64,
    /// The [follow-up](super::follow_up): the command that is sent if this job ends badly.
    #[prost(message, optional, boxed, tag = "29")]
    pub(crate) or_else: Option<Box<StoredCommand>>,
    /// Set if the job [recurs](super::recurring). The record then stands for the occurrence in its `context`.
    #[prost(message, optional, boxed, tag = "32")]
    pub(super) schedule: Option<Box<Recurrence>>,
    /// The wall time at which the first attempt was due; zero if that is unknown. `due` cannot tell that after a failure
    /// or a restart, since journal time stands still while no node runs.
    #[prost(uint64, tag = "38")]
    pub(super) first_due_ms: u64,
}

impl JobRecord {
    /// Makes a new job, and adds one to the leader's estimate of the number of jobs.
    ///
    /// The id is derived from `origin`, a text that says where the job comes from, such as a schedule and a time.
    pub(crate) fn new(
        commands: &Commands,
        origin: &str,
        command: StoredCommand,
        context: StoredContext,
    ) -> Self {
        let id = derived_key(origin);
        commands.sends.add(1);
        Self {
            command,
            context,
            id,
            incarnation: commands.node.journal.incarnation(),
            knows_tenants: commands.node.has_tenants(),
            ..Self::default()
        }
    }

    /// True if this process has encoded the command, and so reads each of its values.
    pub(super) fn is_written_here(&self, commands: &Commands) -> bool {
        self.written_in != 0
            && self.written_in == commands.ids.session().0
            && self.incarnation == commands.node.journal.incarnation()
    }

    /// True for a job from before the program had tenants, unless another application may have it already. That one
    /// would take it for a new call if it came again with a tenant.
    pub(crate) fn is_assignable(&self) -> bool {
        !self.knows_tenants && self.context.tenant.is_none() && self.remote.is_none()
    }

    /// The [`Cause`] that this job passes on to the jobs that its handler makes, or to another application.
    pub(crate) fn cause_of_handler(&self) -> Cause {
        let is_saga = false;
        self.passed_cause(is_saga)
    }

    /// The [`Cause`] of the saga that this job begins.
    pub(super) fn cause_of_saga(&self) -> Cause {
        let is_saga = true;
        self.passed_cause(is_saga)
    }

    fn passed_cause(&self, is_saga: bool) -> Cause {
        let mut recorded = self.cause.as_ref().or(self.series.as_deref());
        if recorded.is_some() && Failpoint::EventsSinceSend.is_active() {
            recorded = None;
        }
        let mut cause = recorded.cloned().unwrap_or_default();
        if recorded.is_some() {
            // If the cause has no offset yet, it is the transaction that made this job, so use that transaction's
            // offset.
            cause.offset = cause.offset.or(self.sent_at);
        }

        // The *chain* is the sequence of subscribers, jobs and sagas that has led here. Begin a new round (see
        // `series`) if this command has occurred in the chain before, or if the job has no `cause`.
        let is_new_in_chain = cause.add(&self.command.name);
        // A command that repeats in its chain is not postponed: a named job that repeats itself always replaces its
        // own predecessor.
        match cause.replaced.take() {
            Some(first) if is_new_in_chain => {
                cause.go_back_to(*first, &self.command.name, is_saga);
                if self.cause.is_none() && !is_saga {
                    cause.begin_again(None);
                }
            }
            _ if !is_new_in_chain || self.cause.is_none() => cause.begin_again(None),
            _ => {}
        }
        cause
    }

    pub(super) fn policy(&self) -> StoredPolicy {
        self.policy.as_deref().copied().unwrap_or_default()
    }

    /// The principal who may read the status of this job, within the job's tenant.
    pub(super) fn owner(&self) -> Option<&str> {
        let principal = self.context.principal.as_deref()?;
        if principal.is_empty() || self.is_for_other_tenant { None } else { Some(principal) }
    }

    /// True if a route of this node serves the status of this job, which is called `name`.
    pub(super) fn is_served(&self, commands: &Commands, name: &str) -> bool {
        self.owner().is_some() && commands.served_statuses.has(&self.command.name, name)
    }

    /// True if the event of another failure has led to this job.
    pub(super) fn follows_failure(&self) -> bool {
        let cause = self.cause.as_ref().or(self.series.as_deref());
        cause.is_some_and(|cause| cause.follows_failure)
    }

    /// The value of a pointer that makes this job due at `due`.
    pub(super) fn pointer_value(&self, due: Time) -> Bytes {
        let value = PointerValue {
            command: self.command.name.clone(),
            set_after: due.set_after,
            limit: self.limit,
            is_urgent: self.policy().is_urgent,
        };
        value.encode_to_vec().into()
    }

    /// True if a failed or postponed attempt is recorded.
    pub(super) fn was_attempted(&self) -> bool {
        self.failures.attempts > 0 || !self.failures.last_error.is_empty()
    }

    /// The wall time of the next attempt, which is at `due`. That of an overdue first attempt is the recorded one.
    pub(super) fn wall_time_of(&self, due: Time, now: Now) -> Timestamp {
        let is_recorded = self.first_due_ms > 0 && !self.was_attempted();
        if is_recorded && now.sleep_before(due).is_zero() {
            return Timestamp::from_millis(self.first_due_ms);
        }
        now.wall_at(due)
    }

    pub(crate) fn is_dead_letter(&self) -> bool {
        self.due.is_none()
    }

    /// True if the job was due at once, and will begin the saga of `command` with `key`.
    pub(crate) fn begins_saga(&self, command: &str, key: &str) -> bool {
        let is_due = self.sent_ms.is_none() && !self.is_dead_letter();
        is_due && self.command.name == command && self.key.as_deref() == Some(key)
    }

    /// The version that operators see, for a record that was last written at `offset`.
    ///
    /// Failed attempts do not change the version. Otherwise an operator who reads the version and then passes it in a
    /// request would be refused whenever a retry has failed in between.
    pub(super) fn version(&self, offset: Offset) -> u64 {
        match self.sent_at {
            Some(sent_at) if !self.is_dead_letter() => sent_at,
            _ => offset.0,
        }
    }

    /// The key of the pointer of the job `name`; `None` for a dead letter.
    pub(super) fn pointer(&self, name: &str) -> Option<StreamName> {
        Some(QUEUE.pointer(self.due?, self.nonce, name))
    }

    /// When this node drops the job. A dead letter waits for an operator instead, and a job that was passed to
    /// another application has an [`expiry_at_callee`](Self::expiry_at_callee).
    pub(super) fn expiry(&self) -> Option<Time> {
        if self.remote.is_some() || self.is_dead_letter() { None } else { self.policy().expiry() }
    }

    /// From when the attempts ask the other application to withdraw the job. Only its answer says whether the job has
    /// run. A job with a saga key cannot be withdrawn, since the callee records nothing for such a job.
    pub(super) fn expiry_at_callee(&self) -> Option<Time> {
        if self.key.is_some() { None } else { self.policy().expiry() }
    }

    /// The key of the second pointer of a job that expires. That pointer is urgent and has no limit, so the job
    /// expires on time even behind a backlog.
    pub(super) fn expiry_pointer(&self, name: &str) -> Option<StreamName> {
        // A dead letter has no pointers. Unlike `expiry`, this ignores `remote`, which is set before the pointer is
        // deleted.
        self.due?;
        Some(QUEUE.pointer(self.policy().expiry()?, self.nonce, name))
    }

    /// Adds the record and a new pointer for `due` to `writes`. Without `due`, the job is a dead letter without a
    /// pointer.
    pub(crate) fn write(
        mut self,
        commands: &Commands,
        name: &str,
        due: Option<Time>,
        writes: &mut Writes,
    ) {
        self.due = due;
        if let Some(due) = due
            && !self.was_attempted()
        {
            self.first_due_ms = Now::of(commands).wall_at(due).as_millis();
        }
        self.nonce = commands.node.host.random();

        let recurs = self.schedule.is_some();
        let value = if recurs { encode_in(FORMAT_WITH_SCHEDULE, &self) } else { encode(&self) };
        writes.put(key(name), value);

        if let Some(pointer) = self.expiry_pointer(name)
            && self.remote.is_none()
        {
            let command = self.command.name.clone();
            let value = PointerValue { command, is_urgent: true, ..PointerValue::default() };
            writes.put(pointer, value.encode_to_vec().into());
        }
        if let Some(due) = due {
            let pointer = QUEUE.pointer(due, self.nonce, name);
            writes.put(pointer, self.pointer_value(due));
            // The job is due after a delay, so record the journal time and the wall time with it. Journal time stands
            // still while all nodes are stopped. The next leader measures such a downtime from these two values, and
            // shortens the delay by that much.
            if due.set_after.is_some() {
                record_clocks(Now::of(commands), writes);
            }
        }
    }

    /// The writes that remove the job and its pointer, on condition that its record is still at `offset`.
    ///
    /// This also sets `sent_at` to `offset` if it is `None`. The value is needed later, to run the job's handler and
    /// to write the record again.
    pub(super) fn removal(&mut self, name: &str, offset: Offset) -> Writes {
        self.sent_at.get_or_insert(offset.0);
        let mut writes = Writes::default();
        if !Failpoint::ReplacedSendRuns.is_active() {
            writes.require(key(name), Some(offset));
        }
        if let Some(pointer) = self.pointer(name) {
            writes.delete(pointer);
        }
        if let Some(pointer) = self.expiry_pointer(name) {
            writes.delete(pointer);
        }
        writes.delete(key(name));
        writes
    }
}
