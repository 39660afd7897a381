//! Takes the requests for the exports of a node from their transports, and gives each a task.

use std::future::{pending, ready};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use catga_calls::{CallHandler, CallRequest, CallResponse, CallTransport, header};
use catga_core::sorted::sort_by_key;
use catga_core::{CatchPanic, Fault, FaultCode, Offset, Outcome};
use catga_host::{BoxFuture, Host, Task, join_all, timeout};
use catga_journal::Watermark;
use futures_util::{FutureExt, TryFutureExt};
use tokio::sync::{Semaphore, oneshot};

use super::audience::Audience;
use super::name_claim::NameClaim;
use super::running_jobs::RunningJobs;
use crate::applications::Export;
use crate::applications::copies::page;
use crate::applications::shards::OwnShard;
use crate::base::lifecycle::shutting_down;
use crate::base::race::unless;
use crate::base::supervisor::{Work, WorkKind};
use crate::calls::answer::CallAnswer;
use crate::calls::{CallCounts, check_resumed};
use crate::command::catalog::Handler;
use crate::node::NodeInner;
use crate::scheduler::Scheduler;

const LOG_TARGET: &str = "catga_runtime::node::applications::server";

/// The most requests that a node serves at once.
const IN_FLIGHT_MAX: usize = 4096;

/// How long the start waits for a transport.
const START_WAIT: Duration = Duration::from_secs(2);

/// How long a shutdown waits for a transport, at least.
const FLUSH_WAIT: Duration = Duration::from_secs(2);

/// The time between two checks of a transport.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct ExportServer {
    audiences: Vec<Audience>,
    /// One for each medium.
    transports: Vec<Arc<dyn CallTransport>>,
    in_flight: Arc<Semaphore>,
    /// Held for each request that a shutdown waits for.
    awaited: Arc<Semaphore>,
    running: RunningJobs,
    draining: Watermark,
    stopped: Watermark,
}

/// Ends the tasks of all requests when it is dropped with the tasks of the node.
struct Stop(Arc<ExportServer>);

/// The exports of one medium.
pub(super) struct Medium {
    pub(crate) node: Weak<NodeInner>,
    /// None for HTTP.
    pub(crate) name: Option<String>,
    /// None for HTTP, and if several journals may serve these exports.
    pub(super) claim: Option<NameClaim>,
}

impl ExportServer {
    pub(crate) fn new(exports: Vec<Export>, shard: Option<&Arc<OwnShard>>) -> Self {
        let mut transports: Vec<_> = exports.iter().filter_map(|it| it.transport.clone()).collect();
        sort_by_key(&mut transports, |it| it.identity());
        transports.dedup_by_key(|it| it.identity());
        Self {
            audiences: exports.into_iter().map(|it| Audience::new(it, shard.cloned())).collect(),
            transports,
            in_flight: Arc::new(Semaphore::new(IN_FLIGHT_MAX)),
            awaited: Arc::new(Semaphore::new(IN_FLIGHT_MAX)),
            running: RunningJobs::default(),
            draining: Watermark::default(),
            stopped: Watermark::default(),
        }
    }

    /// The calls of each caller of each export.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&String, &CallCounts)> {
        self.audiences.iter().flat_map(|audience| &audience.counts)
    }

    pub(super) fn serves_http(&self, except: &[String]) -> bool {
        let of_http = self.audiences.iter().filter(|it| it.medium.is_none());
        of_http.flat_map(|it| it.callers.keys()).any(|caller| !except.contains(caller))
    }

    /// Refuses further requests, and waits for the running handlers. They may still call their node.
    pub(crate) async fn drain(&self) {
        self.draining.advance(Offset(1));
        drop(self.awaited.acquire_many(IN_FLIGHT_MAX as u32).await);
    }

    /// Waits until the last responses have left this process, which may end at once. The task of [`serve`](Self::serve)
    /// must have ended. False if they have not left within `left`, or a short time if that is over.
    pub(crate) async fn flush(&self, host: &dyn Host, left: Duration) -> bool {
        let flushed = join_all(self.transports.iter().map(|it| it.flush()).collect());
        timeout(host, left.max(FLUSH_WAIT), flushed).await.is_ok()
    }

    /// Starts the task that serves all transports, and waits for one attempt at each.
    pub(crate) async fn serve(self: &Arc<Self>, node: &Arc<NodeInner>) -> Task {
        let host = &node.context.host;
        let mut served = Vec::new();
        let mut tried = Vec::new();
        for transport in &self.transports {
            let (has_tried, is_tried) = oneshot::channel();
            let name = Some(transport.identity());
            let mut own = self.audiences.iter().filter(|it| it.medium == name);
            let needs_claim = own.any(|it| it.needs_one_journal(&node.jobs.calls));
            let claim = needs_claim.then(|| NameClaim::new(&*node.context.journal));
            let medium = Arc::new(Medium { node: Arc::downgrade(node), name, claim });
            served.push(
                keep_serving(transport.clone(), medium, node.jobs.scheduler.clone(), has_tried)
                    .boxed(),
            );
            tried.push(is_tried.map(drop).boxed());
        }
        let stop = Stop(self.clone());
        let scheduler = node.jobs.scheduler.clone();
        let task = async move {
            // A restored copy must not take requests from the nodes that are in use.
            let resumed = report_until_resumed(&scheduler).then(|()| join_all(served));
            unless(stop.0.draining.reach(Offset(1)), resumed).await;
            pending::<()>().await;
            drop(stop);
        };
        let task = host.spawn("exports", Box::pin(task));
        if check_resumed(&node.jobs.scheduler).await.is_ok() {
            let _ = timeout(&**host, START_WAIT, join_all(tried)).await;
        }
        task
    }
}

async fn keep_serving(
    transport: Arc<dyn CallTransport>,
    medium: Arc<Medium>,
    scheduler: Arc<Scheduler>,
    has_tried: oneshot::Sender<()>,
) {
    let node = &scheduler.commands.node;
    let mut has_tried = Some(has_tried);
    let work = node.supervisor.work(WorkKind::Task, &format!("export on {transport}"));
    loop {
        let served = async {
            if let Some(claim) = &medium.claim {
                claim.set_serving(None);
                claim.check(&*transport, &*node.host).await?;
            }
            transport.serve(medium.clone()).await
        };
        let served = served.await;
        drop(has_tried.take());
        let why = match served {
            Ok(_serving) => watch(&*transport, medium.claim.as_ref(), &work, &*node.host).await,
            Err(why) => why,
        };
        node.host.sleep(work.failed(&why).min(CHECK_INTERVAL)).await;
    }
}

/// Reports the problems of a transport that is served. Returns why this node must stop serving it.
async fn watch(
    transport: &dyn CallTransport,
    claim: Option<&NameClaim>,
    work: &Work,
    host: &dyn Host,
) -> String {
    claim.iter().for_each(|it| it.set_serving(Some(host.wall_ms())));
    loop {
        match transport.problem() {
            Some(why) => drop(work.failed(&why)),
            None => work.recovered(),
        }
        let pause = host.sleep(CHECK_INTERVAL);
        let Some(claim) = claim else {
            pause.await;
            continue;
        };
        let checked = claim.check(transport, host).and_then(|()| pause.map(Ok));
        if let Some(Err(why)) = unless(claim.challenged.notified(), checked).await {
            return why;
        }
    }
}

async fn report_until_resumed(scheduler: &Scheduler) {
    let node = &scheduler.commands.node;
    let work = node.supervisor.work(WorkKind::Task, "exports");
    while let Err(fault) = check_resumed(scheduler).await {
        // The reason is reported once for each pause, and any effect may be that of `resume`.
        let until = node.host.now() + work.failed(&fault);
        let next = || node.journal.applied().reach(node.journal.applied().get().next());
        while node.deadlines.by(until, next()).await.is_ok()
            && check_resumed(scheduler).await.is_err()
        {}
    }
    work.recovered();
}

impl CallHandler for Medium {
    fn handle(
        &self,
        caller: &str,
        request: CallRequest,
    ) -> BoxFuture<'static, Option<CallResponse>> {
        match self.begin(caller, request) {
            Ok(response) => Box::pin(async { response.await.ok() }),
            Err(fault) => Box::pin(ready(Some(failed(fault)))),
        }
    }

    fn answer_claim(&self, claim: &[u8]) -> Option<Bytes> {
        self.claim.as_ref().filter(|_| self.node.strong_count() > 0)?.answer(claim)
    }

    fn host(&self) -> Option<Arc<dyn Host>> {
        Some(self.node.upgrade()?.context.host.clone())
    }
}

impl Medium {
    fn begin(
        &self,
        caller: &str,
        mut request: CallRequest,
    ) -> Result<oneshot::Receiver<CallResponse>, Fault> {
        let node = self.node.upgrade().ok_or_else(shutting_down)?;
        let denied =
            || Fault::denied(format!("the application `{caller}` is no caller of an export here"));
        let server = node.applications.server.clone().ok_or_else(denied)?;
        let is_own = |it: &Audience| it.medium == self.name && it.callers.contains_key(caller);
        let audience = server.audiences.iter().position(is_own).ok_or_else(denied)?;
        let permit = server.in_flight.clone().try_acquire_owned().map_err(|_| {
            Fault::new(
                FaultCode::Overloaded,
                format!("this node serves {IN_FLIGHT_MAX} calls; try again later"),
            )
        })?;
        // Neither a long poll nor the caller of a saga, which the next node can serve.
        let is_saga = node
            .jobs
            .scheduler
            .catalog
            .get(&request.name)
            .is_ok_and(|it| matches!(it.handler, Handler::Saga(_)));
        let awaited = (!is_saga && request.name != page::NAME)
            .then(|| server.awaited.clone().try_acquire_owned());
        // After the permit, so that a shutdown waits for each request that it does not refuse.
        if server.draining.get() > Offset::ZERO {
            return Err(shutting_down());
        }
        let asks_again = || {
            [header::JOB_SINCE, header::BRIEF].iter().any(|it| request.headers.get(it).is_some())
        };
        if is_saga && server.in_flight.available_permits() < IN_FLIGHT_MAX / 2 && asks_again() {
            request.headers.set(header::BRIEF, true);
        }
        let (sender, receiver) = oneshot::channel();
        let host = node.context.host.clone();
        let caller = caller.to_owned();
        let task = async move {
            let respond = CatchPanic::new(server.audiences[audience].respond(
                (node, &server.running),
                &caller,
                request,
            ));
            let Some(response) = unless(server.stopped.reach(Offset(1)), respond).await else {
                return;
            };
            let response = response.unwrap_or_else(|panic| {
                tracing::error!(target: LOG_TARGET, caller, panic, "decoding or encoding a call has panicked");
                Err(Fault::new(FaultCode::Panicked, "the request was not completed")
                    .with_outcome(Outcome::Unknown))
            });
            drop((sender.send(response.unwrap_or_else(failed)), awaited, permit));
        };
        drop(host.spawn("call", Box::pin(task)));
        Ok(receiver)
    }
}

fn failed(fault: Fault) -> CallResponse {
    CallAnswer::from(fault).into_response(false, None)
}

impl Drop for Stop {
    fn drop(&mut self) {
        self.0.stopped.advance(Offset(1));
    }
}
