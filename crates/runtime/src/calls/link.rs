//! Sends the calls to one imported application, and keeps track of whether that callee is down.
//!
//! [`Link::call`] waits for a permit to send, repeats the request until it is answered or times out, and then works out
//! whether a failed command may have run. [`attempts`] has the retry loop, and [`pace`] decides when each attempt
//! begins.
//!
//! | state | becomes | when |
//! |---|---|---|
//! | up | down | a call with a timeout of at least [`PATIENCE`] ends without any response |
//! | down | up | any call gets a response |
//!
//! While the callee is down, work items (jobs and saga steps) wait at its [`Gate`]. The attempts that are still made,
//! such as those of an item with its own `Retry`, time out early. Once it has been down for [`RESTART_TIME`], direct
//! calls fail early too.
//!
//! A *direct* call is no work item: it is a command or a query whose answer the calling code awaits.
//!
//! # The first copy of events
//!
//! Copying must not duplicate events that this journal recorded itself before it had the import. And if the import
//! copies events `.from_now()`, no work item may be sent before the starting point is recorded, or the events that the
//! item causes would be missed.

mod attempts;
mod pace;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_calls::{CallRequest, CallTransport, header};
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_journal::{Filter, Journal};
use catga_vocabulary::{
    CallSite, Fault, FaultCode, NO_CONTEXT, Offset, Outcome, Position, StreamName,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use self::attempts::Attempts;
use super::answer::{CallAnswer, Said};
use super::description::{self, Description};
use super::hedging::Hedging;
use super::permits::{CallKind, OPEN_MAX, Permits};
use super::seen_position::SeenPosition;
use super::{CallCounts, CallSpan, Calls, ShardLink, check_resumed, request};
use crate::base::context::{NodeContext, last_event};
use crate::base::race::yield_now;
use crate::scheduler::gate::Gate;

/// The time allowed for a restart of the callee. If it is down for longer, new direct calls stop waiting for it.
const RESTART_TIME: Duration = Duration::from_secs(5);

/// Once the callee has been down for [`RESTART_TIME`], a direct call probes it for at most this long before failing.
const PROBE_TIME: Duration = Duration::from_millis(500);

/// How many of the callee's nodes are worth trying, given that the transport may send each request to another node.
///
/// A direct call sends at most this many probes to a callee that is down. A work item suspects that the callee is down
/// after more than this many failed requests. This number also limits an item's retries when the callee says that an
/// earlier attempt still runs (`Said::NotRepeated`).
const NODES_TRIED: u32 = 3;

/// How long a healthy callee may take to respond. It is used in five ways:
///
/// - If the first attempt has no response after this time, a second one is sent in parallel. The wait doubles for each
///   further attempt.
/// - An unanswered call marks the callee as down only if its timeout was at least this long.
/// - While the callee is down, [`Link::patience`] caps the timeout of calls from background work at this time.
/// - A direct call retries an overloaded callee only while it has more than this time left.
/// - [`Link::describe`] has twice this time as its timeout.
const PATIENCE: Duration = Duration::from_secs(2);

/// At most this many work items keep trying a callee that seems down. The others are postponed, which frees their
/// workers.
const PROBING_MAX: usize = 16;

/// The connection of this node to one imported application, with its limits and its state.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) application: String,
    pub(crate) shard: Option<ShardLink>,
    transport: Arc<dyn CallTransport>,
    /// For each event type that the import copies from the callee into this journal, its current and former names.
    pub(crate) copied: Vec<&'static [&'static str]>,
    /// For each event type that both applications record for themselves, its current and former names.
    pub(crate) recorded_by_both: Vec<&'static [&'static str]>,
    /// Why the program's calls must wait: after the move of a module, one side misses events of the other.
    pub(crate) objection: Mutex<Option<Fault>>,
    /// Set if the import copies events `.from_now()`: the stream that records how far the callee's events are copied.
    first_read: Option<StreamName>,
    /// The limits on open and waiting calls, separately for each [`CallKind`].
    permits: [Permits; 3],
    /// A lock that a direct command holds while it stores the callee's incarnation in the
    /// [import record](super::import_record). If many commands arrive before the first answer, only one does that work.
    pub(super) binding: Semaphore,
    /// Limits the work items that keep a call open while they wait for a saga at the callee, to half of [`OPEN_MAX`].
    pub(super) waiting: Semaphore,
    /// The same limit as `waiting`, for direct commands.
    pub(super) waiting_callers: Semaphore,
    /// Limits the work items that keep trying a callee that seems down, to [`PROBING_MAX`].
    probing: Semaphore,
    hedging: Hedging,
    /// The callee's deadline for a handler with a `Tx`, in milliseconds; zero if unknown.
    deadline_ms: AtomicU64,
    /// The latest position of the callee's journal that this node has seen in an answer.
    seen: Mutex<SeenPosition>,
    /// Since when the callee has been silent; `None` while it is up.
    down_since: Mutex<Option<Duration>>,
    /// Tells the scheduler whether work items may call the callee.
    pub(crate) gate: Arc<Gate>,
    /// Wakes the task that watches the import (`applications/imports/watch.rs`) when the callee may have gone down,
    /// come back or been restored.
    pub(crate) changed: Notify,
    /// Counts the program's calls. Catga's built-in queries are not counted.
    pub(crate) counts: CallCounts,
}

/// Whether [`Link::call`] may send a request again before the call times out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// A command, which is safe to repeat because it has an idempotency key.
    Command,
    Query,
    /// A read-only request that is sent only once, such as a long poll. The calling code repeats it if needed.
    Never,
}

/// How one call is sent.
#[derive(Clone, Copy)]
struct CallPlan {
    kind: CallKind,
    repeat: Repeat,
    /// The time that the call has left.
    within: Duration,
}

impl Link {
    pub(crate) fn new(
        application: String,
        transport: Arc<dyn CallTransport>,
        copied: Vec<&'static [&'static str]>,
        first_read: Option<StreamName>,
    ) -> Self {
        Self {
            gate: Gate::new(&application),
            application,
            shard: None,
            transport,
            copied,
            recorded_by_both: Vec::new(),
            objection: Mutex::default(),
            first_read,
            waiting_callers: Semaphore::new(OPEN_MAX / 2),
            probing: Semaphore::new(PROBING_MAX),
            waiting: Semaphore::new(OPEN_MAX / 2),
            permits: std::array::from_fn(|_| Permits::new()),
            binding: Semaphore::new(1),
            hedging: Hedging::default(),
            deadline_ms: AtomicU64::default(),
            seen: Mutex::default(),
            down_since: Mutex::default(),
            changed: Notify::new(),
            counts: CallCounts::default(),
        }
    }

    /// The name of the import. That is the callee's name or, if the callee is a shard, the name of the whole shard set.
    pub(crate) fn import(&self) -> &String {
        self.shard.as_ref().map_or(&self.application, |shard| &shard.placement.name)
    }

    /// The latest position of the callee's journal that an answer has reported to this node.
    pub(crate) fn seen(&self) -> Option<Position> {
        self.seen.lock().latest
    }

    /// The callee's deadline for a handler with a `Tx`, as last reported to [`describe`](Self::describe).
    pub(super) fn deadline(&self) -> Duration {
        Duration::from_millis(self.deadline_ms.load(Ordering::Relaxed))
    }

    pub(crate) fn is_down(&self) -> bool {
        self.down_since.lock().is_some()
    }

    /// Marks the callee as down `since` a time, or as up with `None`. If it is already down, the earlier time is kept.
    fn set_down(&self, since: Option<Duration>) {
        let mut known = self.down_since.lock();
        if known.is_some() != since.is_some() {
            *known = since;
            self.gate.set_down(since.is_some());
            self.changed.notify_one();
        } else {
            // A call that began first may end last.
            *known = since.min(*known);
        }
    }

    /// If the callee has been down for [`RESTART_TIME`] or longer, probes it, and fails if it still does not respond.
    /// Returns what is left of `within`.
    async fn check_up(&self, calls: &Calls, within: Duration) -> Result<Duration, Fault> {
        let host = &calls.node.host;
        let since = *self.down_since.lock();
        if since.is_none_or(|since| host.now() < since + RESTART_TIME) {
            return Ok(within);
        }
        let began = host.now();
        let mut tried = 0;
        let left = |time: Duration| time.saturating_sub(host.now() - began);
        loop {
            let request = request::new(description::NAME, 1, Bytes::new(), &NO_CONTEXT);
            let time = PROBE_TIME.min(within);
            match self.reply(calls, request, Repeat::Never, left(time)).await {
                // Probe again, since the next request may reach another node.
                Err(_) if self.is_down() && tried + 1 < NODES_TRIED => tried += 1,
                Err(fault) if self.is_down() => return Err(fault),
                _ => return Ok(left(within)),
            }
        }
    }

    /// Returns the timeout for a direct call that asks for `within`.
    ///
    /// If the callee is down and the call comes from the handler of a delivery, a job or a step, the timeout is capped
    /// at [`PATIENCE`]. That handler then fails early, and its work is postponed.
    pub(crate) fn patience(&self, within: Duration) -> Duration {
        if CallSite::current() == CallSite::Attempt && self.is_down() {
            within.min(PATIENCE)
        } else {
            within
        }
    }

    /// Names the intended shard, so that the callee can refuse a query that has reached the wrong one.
    fn name_shard(&self, request: &mut CallRequest) {
        if let Some(shard) = &self.shard {
            request.headers.set(header::SHARD, &self.application);
            request.headers.set(header::SHARDS, shard.placement.applications.len());
        }
    }

    pub(crate) fn unreadable(&self, why: &dyn std::fmt::Display) -> Fault {
        let message = format!("cannot decode the answer of `{}`: {why}", self.application);
        Fault::new(FaultCode::Unreadable, message)
    }

    /// Sends `request`, and repeats it until it is answered or the timeout `within` has passed.
    ///
    /// If a command fails, the fault's outcome is `NotExecuted` only if every attempt is known not to have run.
    pub(crate) async fn call(
        &self,
        calls: &Calls,
        mut request: CallRequest,
        repeat: Repeat,
        within: Duration,
    ) -> CallAnswer {
        if let Err(fault) = check_resumed(&calls.scheduler).await {
            return fault.into();
        }
        let is_counted = !request.name.starts_with("catga.");
        if is_counted && let Some(objection) = self.objection.lock().clone() {
            return objection.into();
        }
        // The callee computes the shard of a command from its key.
        if repeat != Repeat::Command {
            self.name_shard(&mut request);
        }

        let node = &calls.node;
        let plan = CallPlan { kind: CallKind::of(&request), repeat, within };
        let mut attempts = Attempts::default();
        let (_permit, within) = match self.admit(calls, &request, plan).await {
            Ok(admitted) => admitted,
            Err(fault) => {
                self.counts.faulted.inc_by(is_counted.into());
                return fault.into();
            }
        };
        let began = node.host.now();
        let span = is_counted.then(|| CallSpan::of_caller(node, &self.application, &mut request));
        let answer = attempts.make(self, node, request, CallPlan { within, ..plan }).await;
        if let Some((span, answer)) = span.flatten().zip(answer.as_ref()) {
            span.end(answer.fault());
        }
        if is_counted {
            self.counts.count(answer.as_ref().map(|answer| &answer.said));
        }

        match repeat {
            _ if attempts.has_response => self.set_down(None),
            // Do not mark the callee as down just because one call had a short timeout.
            _ if within < PATIENCE => {}
            // Count the downtime from the end of the call, not its start: a long poll is silent on purpose while it
            // waits.
            Repeat::Never => self.set_down(Some(node.host.now())),
            _ => self.set_down(Some(began)),
        }
        self.conclude(answer, attempts, repeat, node)
    }

    /// Builds the result of a call from its final `answer`, taking into account that earlier `attempts` may have run.
    fn conclude(
        &self,
        answer: Option<CallAnswer>,
        attempts: Attempts,
        repeat: Repeat,
        node: &NodeContext,
    ) -> CallAnswer {
        let is_in_doubt = attempts.is_in_doubt && repeat == Repeat::Command;
        match answer {
            Some(answer @ CallAnswer { recorded_at: Some(position), .. }) => {
                self.seen.lock().note(position, &self.application, node);
                answer
            }
            Some(CallAnswer { said: Said::Fault(fault), postponed, .. }) if is_in_doubt => {
                CallAnswer { postponed, ..fault.with_outcome(Outcome::Unknown).into() }
            }
            // Report an unrecorded rejection as `in-doubt`: it applies only to its own attempt, and an earlier attempt
            // may still run.
            Some(CallAnswer { said: Said::Rejection(_), .. })
                if is_in_doubt && !Failpoint::UnrecordedRejectionEndsJob.is_active() =>
            {
                let message = format!(
                    "`{}` has rejected one attempt, and another one may have run",
                    self.application
                );
                Fault::new(FaultCode::InDoubt, message).into()
            }
            Some(answer) => answer,
            None => self.unanswered(attempts.last_error, is_in_doubt).into(),
        }
    }

    /// Waits until `request` may be sent, and returns its permit and the time that is left.
    async fn admit(
        &self,
        calls: &Calls,
        request: &CallRequest,
        plan: CallPlan,
    ) -> Result<(SemaphorePermit<'_>, Duration), Fault> {
        let CallPlan { kind, repeat, mut within } = plan;
        if kind == CallKind::Direct && repeat != Repeat::Never {
            within = self.check_up(calls, within).await?;
        }
        let permit = self.permits[kind as usize].acquire(&calls.node, request.body.len(), within);
        permit.await.ok_or_else(|| {
            let message =
                format!("too many calls wait for `{}`; try again later", self.application);
            Fault::new(FaultCode::Overloaded, message)
        })
    }

    /// The fault for a call that has ended without an answer.
    pub(super) fn unanswered(&self, last_error: Option<Fault>, is_in_doubt: bool) -> Fault {
        // If the transport knows of a problem, such as a lost connection, report that instead of the last attempt's
        // error.
        let problem = self.transport.problem();
        let last_error = if problem.is_some() { None } else { last_error };
        let why = problem.as_deref().or(last_error.as_ref().map(Fault::message));
        let why = why.unwrap_or("no response came");

        let application = &self.application;
        let fault = if is_in_doubt {
            let message =
                format!("`{application}` has not answered, and may have run the command: {why}");
            Fault::new(FaultCode::DeadlineInDoubt, message)
        } else {
            let message = format!("`{application}` has not answered: {why}");
            Fault::new(FaultCode::DependencyUnavailable, message)
        };
        match last_error.and_then(|error| error.reason()) {
            Some(reason) => fault.with_reason(reason),
            None => fault,
        }
    }

    /// Asks what the callee exports.
    pub(crate) fn describe<'a>(
        &'a self,
        calls: &'a Calls,
    ) -> BoxFuture<'a, Result<Description, Fault>> {
        Box::pin(async move {
            let request = request::new(description::NAME, 1, Bytes::new(), &NO_CONTEXT);
            let repeat = if self.is_down() { Repeat::Never } else { Repeat::Query };
            let body = self.reply(calls, request, repeat, PATIENCE * 2).await?;
            let described: Description =
                serde_json::from_slice(&body).map_err(|error| self.unreadable(&error))?;
            self.deadline_ms.store(described.deadline_ms, Ordering::Relaxed);
            Ok(described)
        })
    }

    /// Sends one of Catga's built-in queries, and returns the body of the reply.
    pub(crate) fn reply<'a>(
        &'a self,
        calls: &'a Calls,
        request: CallRequest,
        repeat: Repeat,
        within: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Fault>> {
        Box::pin(async move { self.body_of(self.call(calls, request, repeat, within).await) })
    }

    /// As [`reply`](Self::reply), for a node that is still starting. The caller must ensure that the journal is not a
    /// restored one that awaits `resume`.
    pub(crate) fn reply_at_start<'a>(
        &'a self,
        node: &'a NodeContext,
        mut request: CallRequest,
        repeat: Repeat,
        within: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Fault>> {
        Box::pin(async move {
            self.name_shard(&mut request);
            let plan = CallPlan { kind: CallKind::of(&request), repeat, within };
            let mut attempts = Attempts::default();
            let answer = attempts.make(self, node, request, plan).await;
            self.body_of(self.conclude(answer, attempts, repeat, node))
        })
    }

    fn body_of(&self, answer: CallAnswer) -> Result<Bytes, Fault> {
        match answer.said {
            Said::Reply(body) => Ok(body),
            Said::Fault(fault) => Err(fault),
            other => Err(self.unreadable(&format_args!("it is {other:?}"))),
        }
    }

    /// Fails if copying the callee's events from the beginning would duplicate events of this journal. That happens if
    /// a module has moved to the callee without `imports hand-over`.
    pub(crate) async fn check_first_copy(&self, journal: &dyn Journal) -> Result<(), Fault> {
        let Some(name) = self.first_own_event(journal).await? else { return Ok(()) };
        let message = format!(
            "this journal has events `{name}` from before the import, which the copy may repeat; move the module with \
             `imports hand-over`; only if its data and jobs are to stay here, import them `.from_now()`"
        );
        Err(Fault::new(FaultCode::DependencyUnavailable, message))
    }

    /// The name of an event in this journal that would be duplicated by copying the callee's events from the beginning.
    pub(crate) async fn first_own_event(
        &self,
        journal: &dyn Journal,
    ) -> Result<Option<Arc<str>>, Fault> {
        // Skip the check once any shard has answered: this journal's events of these types may be copies from that
        // shard.
        if let Some(shard) = &self.shard
            && shard.has_any_answered(journal).await?
        {
            return Ok(None);
        }
        // An import `.from_now()` copies no past events, so it duplicates nothing.
        if self.first_read.is_some() {
            return Ok(None);
        }

        for names in &self.copied {
            let mut after = Offset::ZERO;
            let end = journal.applied().get();
            while after < end {
                let page = journal.page(after, &Filter::Names(names), 1).await?;
                if let Some(event) = page.events.first() {
                    return Ok(Some(event.name.clone()));
                }
                after = page.upto;
                yield_now().await;
            }
        }
        Ok(None)
    }

    /// If the import copies events `.from_now()`, waits until its starting point is recorded. Otherwise a saga could
    /// miss the event that its own step causes at the callee.
    pub(crate) async fn wait_for_first_read(
        &self,
        node: &NodeContext,
        within: Duration,
    ) -> Result<(), Fault> {
        let Some(cursor) = &self.first_read else { return Ok(()) };
        let until = node.host.now() + within;
        loop {
            let applied = node.journal.applied().get();
            if last_event(&*node.journal, cursor).await?.is_some() {
                return Ok(());
            }
            node.journal.note_reader();
            if node.deadlines.by(until, node.journal.applied().reach(applied.next())).await
                != Ok(true)
            {
                let message =
                    format!("the copy of the events of `{}` has not begun", self.application);
                return Err(Fault::new(FaultCode::DependencyUnavailable, message));
            }
        }
    }
}
