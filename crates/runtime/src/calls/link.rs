//! Sends the calls to one imported application, and keeps track of whether that callee is down.
//!
//! [`Link::call`] waits for a permit, has [`attempts`] repeat the request at the [`pace`] that the callee can bear, and
//! then says whether a failed command may have run. [`first_copy`] has the checks that concern the copy of events.
//!
//! | state | becomes | when |
//! |---|---|---|
//! | up | down | a call gets no response at all, although it has waited for at least [`PATIENCE`] |
//! | down | up | any call gets a response |
//!
//! While the callee is down, jobs give up early and are postponed. After [`RESTART_TIME`], queries fail early too.

mod attempts;
mod first_copy;
mod pace;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_calls::{CallRequest, CallTransport, header};
use catga_core::{CallSite, Fault, FaultCode, NO_CONTEXT, Outcome, Position, StreamName};
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use self::attempts::Attempts;
use super::answer::{CallAnswer, Said};
use super::description::{self, Description};
use super::hedging::Hedging;
use super::permits::{CallKind, OPEN_MAX, Permits};
use super::seen_position::SeenPosition;
use super::{CallCounts, CallSpan, Calls, ShardLink, check_resumed, request};
use crate::base::context::NodeContext;

/// How long a callee may be down before new queries stop waiting for it.
const RESTART_TIME: Duration = Duration::from_secs(5);

/// After [`RESTART_TIME`], how long a query still waits for a sign that the callee is back.
const PROBE_TIME: Duration = Duration::from_millis(500);

/// How many requests may fail before the callee seems down. The transport may send each to another node.
const NODES_TRIED: u32 = 3;

/// How long the first attempt may be without a response before a second one begins beside it. The time doubles for each
/// further attempt.
const PATIENCE: Duration = Duration::from_secs(2);

/// The most jobs that keep trying a callee that seems down. All other jobs are postponed, which frees their workers.
const PROBING_MAX: usize = 16;

/// The connection of this node to one imported application, with its limits and its state.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) application: String,
    pub(crate) shard: Option<ShardLink>,
    transport: Arc<dyn CallTransport>,
    /// For each type of event that the import copies, its current and former names.
    pub(crate) copied: Vec<&'static [&'static str]>,
    /// The stream of the copy's cursor, if the import copies events `.from_now()`.
    first_read: Option<StreamName>,
    /// One set for each [`CallKind`].
    permits: [Permits; 3],
    /// Held by the direct command that binds the [record](super::import_record) of the import, so that a burst of first
    /// commands binds it only once.
    pub(super) binding: Semaphore,
    /// Held by each job that waits for a saga of the callee. Such jobs get only half of the permits for open calls.
    pub(super) waiting: Semaphore,
    /// As `waiting`, for direct commands.
    pub(super) waiting_callers: Semaphore,
    /// Held by each job that goes on trying a callee that seems down.
    probing: Semaphore,
    hedging: Hedging,
    /// The milliseconds that the callee gives a handler with a `Tx`; zero if that is not known.
    deadline_ms: AtomicU64,
    /// The latest position that this node has seen of the callee.
    seen: Mutex<SeenPosition>,
    /// Set from a call without any response until the next response.
    down_since: Mutex<Option<Duration>>,
    /// Wakes the watch of the import when the callee may have gone down, come back or been restored.
    pub(crate) changed: Notify,
    /// The calls of the program, without the queries of Catga itself.
    pub(crate) counts: CallCounts,
    /// The attempts of deliveries, sends and steps that were postponed for the callee.
    pub(crate) postponed: Counter,
}

/// Whether a request is sent again within its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// A command, which its key makes safe to repeat.
    Command,
    Query,
    /// A request without an effect, such as a long poll, which the calling code repeats itself.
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
            application,
            shard: None,
            transport,
            copied,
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
            postponed: Counter::default(),
        }
    }

    /// The name of the import: that of the application, or of all shards together.
    pub(crate) fn import(&self) -> &String {
        self.shard.as_ref().map_or(&self.application, |shard| &shard.placement.name)
    }

    /// The latest position in any recorded answer of the callee.
    pub(crate) fn seen(&self) -> Option<Position> {
        self.seen.lock().latest
    }

    /// The time that the callee gives a handler with a `Tx`, by its last description.
    pub(super) fn deadline(&self) -> Duration {
        Duration::from_millis(self.deadline_ms.load(Ordering::Relaxed))
    }

    pub(crate) fn is_down(&self) -> bool {
        self.down_since.lock().is_some()
    }

    /// Changes the state. A callee that is down already keeps its earlier time.
    fn set_down(&self, since: Option<Duration>) {
        let mut known = self.down_since.lock();
        if known.is_some() != since.is_some() {
            *known = since;
            self.changed.notify_one();
        }
    }

    /// Fails if the callee has been down for longer than a restart takes, and still is. Returns what is left of `within`.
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
                // The next request may reach another node.
                Err(_) if self.is_down() && tried + 1 < NODES_TRIED => tried += 1,
                Err(fault) if self.is_down() => return Err(fault),
                _ => return Ok(left(within)),
            }
        }
    }

    /// Shortens the time of a direct call that a job or a subscriber makes while the callee is down. The attempt then
    /// fails early, and is postponed.
    pub(crate) fn patience(&self, within: Duration) -> Duration {
        if CallSite::current() == CallSite::Attempt && self.is_down() {
            within.min(PATIENCE)
        } else {
            within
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

    /// The reply to one of Catga's own queries.
    pub(crate) fn reply<'a>(
        &'a self,
        calls: &'a Calls,
        request: CallRequest,
        repeat: Repeat,
        within: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Fault>> {
        Box::pin(async move {
            match self.call(calls, request, repeat, within).await.said {
                Said::Reply(body) => Ok(body),
                Said::Fault(fault) => Err(fault),
                other => Err(self.unreadable(&format_args!("it is {other:?}"))),
            }
        })
    }

    pub(crate) fn unreadable(&self, why: &dyn std::fmt::Display) -> Fault {
        let message = format!("cannot decode the answer of `{}`: {why}", self.application);
        Fault::new(FaultCode::Unreadable, message)
    }

    /// Sends `request` until it has an answer, or the time `within` is over.
    ///
    /// The fault of a command says `NotExecuted` only if each of its attempts is known not to have run.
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
        // Lets the callee refuse a query that has reached the wrong shard. A command needs no such header, since the
        // callee computes the shard from the command's key.
        if let Some(shard) = &self.shard
            && repeat != Repeat::Command
        {
            request.headers.set(header::SHARD, &self.application);
            request.headers.set(header::SHARDS, shard.placement.applications.len());
        }

        let node = &calls.node;
        let plan = CallPlan { kind: CallKind::of(&request), repeat, within };
        let mut attempts = Attempts::default();
        let is_counted = !request.name.starts_with("catga.");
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
            // The short deadline of one caller says nothing about the callee.
            _ if within < PATIENCE => {}
            // A long poll is silent on purpose while it waits, so the callee counts as down only from its end.
            Repeat::Never => self.set_down(Some(node.host.now())),
            _ => self.set_down(Some(began)),
        }
        self.conclude(answer, attempts, repeat, node)
    }

    /// Makes the result of a call from its last `answer`, and from what its other `attempts` may have done.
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
            // An unrecorded rejection holds for its own attempt only. An earlier attempt may still run.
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
        if kind == CallKind::Direct && repeat == Repeat::Query {
            within = self.check_up(calls, within).await?;
        }
        let permit = self.permits[kind as usize].acquire(&calls.node, request.body.len(), within);
        permit.await.ok_or_else(|| {
            let message =
                format!("too many calls wait for `{}`; try again later", self.application);
            Fault::new(FaultCode::Overloaded, message)
        })
    }

    /// The fault of a call whose time has ended without an answer.
    pub(super) fn unanswered(&self, last_error: Option<Fault>, is_in_doubt: bool) -> Fault {
        // A problem of the transport explains the silence better than the error of one attempt.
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
}
