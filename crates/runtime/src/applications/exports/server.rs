//! Serves the exports of a node on their transports, from the start of the node until its shutdown.
//!
//! One task listens on all transports. It retries a transport that fails, and reports the failure to the supervisor.
//! The requests themselves go to the [`Medium`] of their transport, which handles them. Where needed, the task also
//! checks that no other journal serves under this application's name.
//!
//! | state    | requests                                  | the next state begins when                |
//! |----------|-------------------------------------------|-------------------------------------------|
//! | held     | no transport is served                    | an operator resumes the restored journal  |
//! | serving  | each request gets a task                  | the shutdown calls `drain`                |
//! | draining | new ones are refused, running ones go on  | the node drops the task of the server     |
//! | stopped  | running ones are dropped without response | never                                     |
//!
//! A node whose journal was not restored begins in the state "serving".

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_calls::CallTransport;
use catga_host::{Host, Task, timeout};
use catga_journal::Watermark;
use catga_vocabulary::Offset;
use futures_util::future::join_all;
use futures_util::{FutureExt, TryFutureExt};
use tokio::sync::{Semaphore, oneshot};

use super::audience::Audience;
use super::medium::Medium;
use super::name_claim::NameClaim;
use super::other_nodes;
use super::running_handlers::RunningHandlers;
use crate::applications::Export;
use crate::applications::shards::OwnShard;
use crate::base::race::unless;
use crate::base::supervisor::{Work, WorkKind};
use crate::calls::{CallCounts, check_resumed};
use crate::node::NodeInner;
use crate::scheduler::Scheduler;

/// The most requests that a node serves at once.
pub(super) const IN_FLIGHT_MAX: usize = 4096;

/// The server uses [`Watermark`]s as flags, and advances one to this value to set it. They are used because a watermark
/// wakes its waiters in a fixed order, which keeps simulations deterministic.
pub(super) const SET: Offset = Offset(1);

/// How long a starting node waits for the first attempt to listen on each transport.
const START_WAIT: Duration = Duration::from_secs(2);

/// The least time that a shutdown gives the transports to send the last responses.
const FLUSH_WAIT: Duration = Duration::from_secs(2);

/// The time between two checks of a transport.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// All exports of a node, with the state that their requests share.
pub(crate) struct ExportServer {
    /// One for each export.
    pub(super) audiences: Vec<Audience>,
    /// The transports of the exports, without duplicates.
    transports: Vec<Arc<dyn CallTransport>>,
    /// Limits the number of concurrent requests: each holds one permit.
    pub(super) in_flight: Arc<Semaphore>,
    /// Each request that a shutdown must wait for holds one permit.
    pub(super) awaited: Arc<Semaphore>,
    pub(super) running: RunningHandlers,
    /// A pointer to [`other_nodes::answer`], so that the linker leaves that code out of a program without exports.
    pub(crate) answer_peer: fn(&Self, &[u8]) -> Bytes,
    /// [`SET`] once new requests are refused.
    pub(super) draining: Watermark,
    /// [`SET`] once the tasks of the running requests must end.
    pub(super) stopped: Watermark,
}

/// Ends the tasks of all requests when it is dropped. The task of the server owns this guard, so the requests end when
/// the node drops its tasks.
struct StopOnDrop(Arc<ExportServer>);

impl ExportServer {
    pub(crate) fn new(exports: Vec<Export>, shard: Option<&Arc<OwnShard>>) -> Self {
        let mut transports: Vec<_> =
            exports.iter().filter_map(|export| export.transport.clone()).collect();
        transports.sort_by_key(|transport| transport.identity());
        transports.dedup_by_key(|transport| transport.identity());

        let audiences = exports.into_iter().map(|export| Audience::new(export, shard.cloned()));
        Self {
            audiences: audiences.collect(),
            transports,
            in_flight: Arc::new(Semaphore::new(IN_FLIGHT_MAX)),
            awaited: Arc::new(Semaphore::new(IN_FLIGHT_MAX)),
            running: RunningHandlers::default(),
            answer_peer: other_nodes::answer,
            draining: Watermark::default(),
            stopped: Watermark::default(),
        }
    }

    /// The name of each caller with the counts of its calls. A caller of several exports is listed once for each.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&String, &CallCounts)> {
        self.audiences.iter().flat_map(|audience| &audience.counts)
    }

    /// True if an export that is served over HTTP has a caller that is not listed in `except`.
    pub(super) fn serves_http(&self, except: &[String]) -> bool {
        let over_http = self.audiences.iter().filter(|audience| audience.medium.is_none());
        let mut callers = over_http.flat_map(|audience| audience.callers.keys());
        callers.any(|caller| !except.contains(caller))
    }

    /// Refuses further requests, and waits for the running handlers. The rest of the node must keep accepting local
    /// calls meanwhile, since those handlers may send commands or queries.
    pub(crate) async fn drain(&self) {
        self.draining.advance(SET);
        // All permits are free once the last awaited request has ended.
        drop(self.awaited.acquire_many(IN_FLIGHT_MAX as u32).await);
    }

    /// Waits until the last responses have left this process, since the process may exit right after the shutdown. The
    /// task that [`serve`](Self::serve) has started must have ended first.
    ///
    /// Returns false if the responses have not left within `time_left` or [`FLUSH_WAIT`], whichever is longer.
    pub(crate) async fn flush(&self, host: &dyn Host, time_left: Duration) -> bool {
        let flushed = join_all(self.transports.iter().map(|transport| transport.flush()));
        timeout(host, time_left.max(FLUSH_WAIT), flushed).await.is_ok()
    }

    /// Starts the task that serves all transports. Returns once each transport has been tried once, or after
    /// [`START_WAIT`].
    pub(crate) async fn serve(self: &Arc<Self>, node: &Arc<NodeInner>) -> Task {
        let host = &node.context.host;
        let mut serving_loops = Vec::new();
        let mut first_attempts = Vec::new();
        for transport in &self.transports {
            let (tried_tx, tried_rx) = oneshot::channel();
            let medium = Arc::new(self.medium_of(&**transport, node));
            let scheduler = node.scheduling.scheduler.clone();
            let serving_loop = keep_serving(transport.clone(), medium, scheduler, tried_tx);
            serving_loops.push(serving_loop);
            first_attempts.push(tried_rx);
        }

        let stop = StopOnDrop(self.clone());
        let scheduler = node.scheduling.scheduler.clone();
        let task = async move {
            // Do not serve a restored journal until an operator resumes it. It may be a test copy, which must not take
            // requests away from the production nodes.
            let serving = report_until_resumed(&scheduler).then(|()| join_all(serving_loops));
            unless(stop.0.draining.reach(SET), serving).await;
            // The running requests may still finish, so keep the guard until the node drops this task.
            pending::<()>().await;
            drop(stop);
        };
        let task = host.spawn("exports", Box::pin(task));

        // Skip the wait if the journal was restored and awaits `resume`: no transport is tried until then.
        if check_resumed(&node.scheduling.scheduler).await.is_ok() {
            let _ = timeout(&**host, START_WAIT, join_all(first_attempts)).await;
        }
        task
    }

    /// Creates the handler for the requests that arrive on `transport`.
    fn medium_of(&self, transport: &dyn CallTransport, node: &Arc<NodeInner>) -> Medium {
        let name = Some(transport.identity());
        let mut audiences = self.audiences.iter().filter(|audience| audience.medium == name);
        let needs_claim =
            audiences.any(|audience| audience.needs_one_journal(&node.scheduling.calls));
        let claim = needs_claim.then(|| NameClaim::new(&*node.context.journal));
        Medium { node: Arc::downgrade(node), name, claim }
    }
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stopped.advance(SET);
    }
}

/// Serves `transport` until this future is dropped, and tries again after each failure. Drops `tried_tx` once the first
/// attempt has succeeded or failed.
async fn keep_serving(
    transport: Arc<dyn CallTransport>,
    medium: Arc<Medium>,
    scheduler: Arc<Scheduler>,
    tried_tx: oneshot::Sender<()>,
) {
    let node = &scheduler.commands.node;
    let mut tried_tx = Some(tried_tx);
    let work = node.supervisor.work(WorkKind::Task, &format!("export on {transport}"));
    loop {
        let attempt = async {
            if let Some(claim) = &medium.claim {
                claim.set_serving(None);
                claim.check(&*transport, &*node.host).await?;
            }
            transport.serve(medium.clone()).await
        };
        let served = attempt.await;
        drop(tried_tx.take());

        let why = match served {
            // The transport delivers requests for as long as `_serving` lives.
            Ok(_serving) => watch(&*transport, medium.claim.as_ref(), &work, &*node.host).await,
            Err(why) => why,
        };
        let backoff = work.failed(&why);
        node.host.sleep(backoff.min(CHECK_INTERVAL)).await;
    }
}

/// Periodically reports any problem of a served transport to the supervisor, and checks by `claim` that no other
/// journal has taken this application's name.
///
/// Returns only if another journal has the name. The result is the error text.
async fn watch(
    transport: &dyn CallTransport,
    claim: Option<&NameClaim>,
    work: &Work,
    host: &dyn Host,
) -> String {
    if let Some(claim) = claim {
        claim.set_serving(Some(host.wall_ms()));
    }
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
        // `challenged` fires when a journal that has served for longer claims the name. That cuts the pause short, so
        // that the next check begins at once.
        let check_and_pause = claim.check(transport, host).and_then(|()| pause.map(Ok));
        if let Some(Err(why)) = unless(claim.challenged.notified(), check_and_pause).await {
            return why;
        }
    }
}

/// If the journal was restored from a backup, waits until an operator runs `resume`. Reports the wait to the supervisor
/// as a failure.
async fn report_until_resumed(scheduler: &Scheduler) {
    let node = &scheduler.commands.node;
    let work = node.supervisor.work(WorkKind::Task, "exports");
    while let Err(fault) = check_resumed(scheduler).await {
        let next_report = node.host.now() + work.failed(&fault);
        // Any new effect may be the one that `resume` writes, so check after each. The inner loop ends when the journal
        // is resumed, or when the next report is due.
        let next_effect = || node.journal.applied().reach(node.journal.applied().get().next());
        while node.deadlines.by(next_report, next_effect()).await.is_ok()
            && check_resumed(scheduler).await.is_err()
        {}
    }
    work.recovered();
}
