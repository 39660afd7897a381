//! The way to one imported application: it admits each call, and knows whether the callee is down.

mod attempts;
mod pace;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_calls::{CallRequest, CallTransport, header};
use catga_core::{CallSite, Fault, FaultCode, NO_CONTEXT, Offset, Outcome, Position, StreamName};
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_journal::{Filter, Journal};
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
use crate::base::context::{NodeContext, last_event};
use crate::base::race::yield_now;

/// How long a callee may be down before new queries stop waiting for it.
const RESTART_TIME: Duration = Duration::from_secs(5);

/// How long such a query waits for a sign that the callee is back.
const PROBE_TIME: Duration = Duration::from_millis(500);

/// The number of requests that look for a node that can answer. A transport chooses the node of each.
const NODES_TRIED: u32 = 3;

/// How long the first attempt may be silent before another one begins beside it. It doubles for each further one.
const PATIENCE: Duration = Duration::from_secs(2);

/// The most jobs that try a callee that seems down. The others are postponed, so that they leave their workers.
const PROBING_MAX: usize = 16;

/// The way to one imported application.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) application: String,
    pub(crate) shard: Option<ShardLink>,
    transport: Arc<dyn CallTransport>,
    /// The names of each copied type.
    pub(crate) copied: Vec<&'static [&'static str]>,
    /// The stream of the cursor, if the copy begins at its first read.
    first_read: Option<StreamName>,
    /// By [`CallKind`].
    permits: [Permits; 3],
    /// Held by the direct command that asks for the callee's first answer, so that a burst asks and records it once.
    pub(super) binding: Semaphore,
    /// Held by each call that may wait for a saga, so that those leave room for the others.
    pub(super) waiting: Semaphore,
    /// The same for direct commands.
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
    /// Notified when the callee may have gone, come back or changed.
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
    /// The caller repeats it. It has no effect.
    Never,
}

impl Link {
    pub(crate) fn new(
        application: String,
        transport: Arc<dyn CallTransport>,
        copied: Vec<&'static [&'static str]>,
        first_read: Option<StreamName>,
    ) -> Self {
        let (hedging, deadline_ms, seen, down_since, changed) = Default::default();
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
            hedging,
            deadline_ms,
            seen,
            down_since,
            changed,
            counts: CallCounts::default(),
            postponed: Counter::default(),
        }
    }

    /// The name of the import: that of the application, or of all shards together.
    pub(crate) fn import(&self) -> &String {
        self.shard.as_ref().map_or(&self.application, |it| &it.placement.name)
    }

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

    fn set_down(&self, since: Option<Duration>) {
        let mut known = self.down_since.lock();
        if known.is_some() != since.is_some() {
            *known = since;
            self.changed.notify_one();
        }
    }

    /// Fails if the callee has been down for longer than a restart takes, and still is. Returns what is left of `within`.
    async fn check_up(&self, calls: &Calls, within: Duration) -> Result<Duration, Fault> {
        let (host, since) = (&calls.node.host, *self.down_since.lock());
        if since.is_none_or(|since| host.now() < since + RESTART_TIME) {
            return Ok(within);
        }
        let began = host.now();
        let mut tried = 0;
        let left = |of: Duration| of.saturating_sub(host.now() - began);
        loop {
            let request = request::new((description::NAME, 1), Bytes::new(), &NO_CONTEXT);
            let time = PROBE_TIME.min(within);
            match self.reply(calls, request, Repeat::Never, left(time)).await {
                Err(_) if self.is_down() && tried + 1 < NODES_TRIED => tried += 1,
                Err(fault) if self.is_down() => return Err(fault),
                _ => return Ok(left(within)),
            }
        }
    }

    /// The time of a direct call. While the callee is down, an attempt of a job fails early and is postponed.
    pub(crate) fn patience(&self, within: Duration) -> Duration {
        match CallSite::current() == CallSite::Attempt && self.is_down() {
            true => within.min(PATIENCE),
            false => within,
        }
    }

    /// Fails if a copy from the first event would repeat events, as after a module has moved without a hand-over.
    pub(crate) async fn check_first_copy(&self, journal: &dyn Journal) -> Result<(), Fault> {
        let Some(name) = self.first_own_event(journal).await? else { return Ok(()) };
        let message = format!(
            "this journal has events `{name}` from before the import, which the copy may repeat; move the module with \
             `imports hand-over`; only if its data and jobs are to stay here, import them `.from_now()`"
        );
        Err(Fault::new(FaultCode::DependencyUnavailable, message))
    }

    /// The name of an event of this journal that a copy from the first event would repeat.
    pub(super) async fn first_own_event(
        &self,
        journal: &dyn Journal,
    ) -> Result<Option<Arc<str>>, Fault> {
        if let Some(shard) = &self.shard
            && shard.has_any_answered(journal).await?
        {
            return Ok(None);
        }
        for names in self.copied.iter().filter(|_| self.first_read.is_none()) {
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

    /// Ready once the copy would get the events of a job. A saga could miss the event of its own step otherwise.
    pub(super) async fn wait_for_first_read(
        &self,
        node: &NodeContext,
        within: Duration,
    ) -> Result<(), Fault> {
        let (Some(cursor), until) = (&self.first_read, node.host.now() + within) else {
            return Ok(());
        };
        loop {
            let applied = node.journal.applied().get();
            if last_event(&*node.journal, cursor).await?.is_some() {
                return Ok(());
            }
            if node.deadlines.by(until, node.journal.applied().reach(applied.next())).await
                != Ok(true)
            {
                let message =
                    format!("the copy of the events of `{}` has not begun", self.application);
                return Err(Fault::new(FaultCode::DependencyUnavailable, message));
            }
        }
    }

    /// Asks what the callee exports.
    pub(crate) fn describe<'a>(
        &'a self,
        calls: &'a Calls,
    ) -> BoxFuture<'a, Result<Description, Fault>> {
        Box::pin(async move {
            let request = request::new((description::NAME, 1), Bytes::new(), &NO_CONTEXT);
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

    /// Sends `request` until it has an answer. The fault of a command says `NotExecuted` only if each attempt has
    /// proved that.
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
        // The key of a command shows a wrong address by itself.
        if let Some(shard) = self.shard.as_ref().filter(|_| repeat != Repeat::Command) {
            request.headers.set(header::SHARD, &self.application);
            request.headers.set(header::SHARDS, shard.placement.applications.len());
        }
        let node = &calls.node;
        let kind = CallKind::of(&request);
        let mut attempts = Attempts::default();
        let is_counted = !request.name.starts_with("catga.");
        let (_permit, within) = match self.admit(calls, &request, (kind, repeat, within)).await {
            Ok(admitted) => admitted,
            Err(fault) => {
                self.counts.faulted.inc_by(is_counted.into());
                return fault.into();
            }
        };
        let began = node.host.now();
        let span = is_counted.then(|| CallSpan::of_caller(node, &self.application, &mut request));
        let answer = attempts.make((self, node), request, (kind, repeat, within)).await;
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
            // A long poll is silent on purpose.
            Repeat::Never => self.set_down(Some(node.host.now())),
            _ => self.set_down(Some(began)),
        }
        let is_in_doubt = attempts.is_in_doubt && repeat == Repeat::Command;
        match answer {
            Some(answer @ CallAnswer { recorded_at: Some(position), .. }) => {
                self.seen.lock().note(position, &self.application, &calls.node);
                answer
            }
            Some(CallAnswer { said: Said::Fault(fault), postponed, .. }) if is_in_doubt => {
                CallAnswer { postponed, ..fault.with_outcome(Outcome::Unknown).into() }
            }
            // It says nothing about the other attempts.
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
        (kind, repeat, mut within): (CallKind, Repeat, Duration),
    ) -> Result<(SemaphorePermit<'_>, Duration), Fault> {
        if (kind, repeat) == (CallKind::Direct, Repeat::Query) {
            within = self.check_up(calls, within).await?;
        }
        let permit = self.permits[kind as usize].acquire(&calls.node, request.body.len(), within);
        permit.await.ok_or_else(|| {
            let message =
                format!("too many calls wait for `{}`; try again later", self.application);
            Fault::new(FaultCode::Overloaded, message)
        })
    }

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
