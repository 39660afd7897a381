//! Read indexes: the leader confirms its leadership with a quorum, and the other nodes ask the
//! leader.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use catga_journal::failpoints::Failpoint;
use catga_journal::{Arrivals, Gathering, LogIndex};
use catga_vocabulary::Fault;
use openraft::async_runtime::{Instant, Select2, Select3, WatchReceiver};
use openraft::metrics::RaftServerMetrics;
use openraft::{AsyncRuntime, LogIdOptionExt, ReadPolicy, ServerState};
use tokio::sync::{mpsc, oneshot};

use crate::raft::batch::log_index;
use crate::raft::election::{Election, SYNC_WAIT_MAX};
use crate::raft::errors;
use crate::raft::leader_retry::{READ_INTERVAL, remote_leader, retry_with_lease};
use crate::raft::runtime::Now;
use crate::wire::{self, ReadIndexRequest};
use crate::{LogId, NodeId, Options, Peers, Raft, Rt, StorageContext, Topic, TypeConfig, Vote};

/// The most reads that a round waits for, and the longest such wait.
const GATHERED_MAX: usize = 128;
const GATHERING_MAX: Duration = Duration::from_millis(2);

/// A caller that waits for the next round.
type Waiter = oneshot::Sender<Result<LogId, Fault>>;

/// Provides read indexes on one node.
#[derive(Clone)]
pub(crate) struct ReadIndexer {
    raft: Raft,
    lease: Duration,
    answer_timeout: Duration,
    waiting: mpsc::Sender<Waiter>,
    arrivals: Arc<Arrivals>,
    storage: Arc<dyn StorageContext>,
}

/// A read index, and the leader that confirmed it.
pub(crate) struct ReadIndex {
    pub(crate) leader: Vote,
    pub(crate) log_id: LogId,
}

impl ReadIndexer {
    /// Starts the task that runs the rounds.
    pub(crate) fn start(
        raft: Raft,
        options: &Options,
        peers: Arc<dyn Peers>,
        storage: Arc<dyn StorageContext>,
        election: Election,
    ) -> Self {
        let (waiting, queue) = mpsc::channel(options.pending_max.max(1));
        let lease = options.lease();
        let answer_timeout = options.answer_timeout;
        let reads =
            Self { raft, lease, answer_timeout, waiting, arrivals: Arc::default(), storage };
        drop(Rt::spawn(Rounds { reads: reads.clone(), peers, election }.run(queue)));
        reads
    }

    /// Returns an index that covers all entries acknowledged before the call. Waits until this node has applied it.
    pub(crate) async fn read_index(&self) -> Result<LogIndex, Fault> {
        let deadline = Now::now() + self.answer_timeout;
        let mut changes = self.raft.server_metrics();
        loop {
            let led = own_vote(&changes.borrow_and_update());
            let fault = match Rt::select2(self.ask(), Rt::sleep_until(deadline)).await {
                Select2::First(Ok(index)) => return self.applied(index, deadline).await,
                Select2::First(Err(fault)) => fault,
                Select2::Second(()) => return Err(self.timed_out()),
            };
            // `confirm` has retried on its own while the lease could still be renewed.
            if led.is_some() && own_vote(&self.raft.server_metrics().borrow_watched()) == led {
                return Err(fault);
            }
            let again = Rt::sleep(READ_INTERVAL);
            match Rt::select3(changes.changed(), again, Rt::sleep_until(deadline)).await {
                Select3::First(Err(_)) | Select3::Third(()) => return Err(fault),
                Select3::First(Ok(())) | Select3::Second(()) => {}
            }
        }
    }

    /// The fault of a read that got no index in time. It names the limit of the queue if that is reached.
    #[cold]
    fn timed_out(&self) -> Fault {
        if self.waiting.capacity() > 0 {
            return errors::unconfirmed("timed out");
        }
        let limit = self.waiting.max_capacity();
        errors::unconfirmed(format!("timed out, and the queue of {limit} reads is full"))
    }

    /// The commit index, if a quorum confirms the leader that this node knows, which may be itself.
    pub(crate) async fn confirmed_commit(&self) -> Option<u64> {
        if self.leads() {
            // The lease is enough, since no read depends on the result.
            let read = self.raft.get_read_linearizer(ReadPolicy::LeaseRead).await.ok()?;
            Some(read.read_log_id().log_id().index)
        } else {
            Some(self.ask().await.ok()?.index)
        }
    }

    fn leads(&self) -> bool {
        own_vote(&self.raft.server_metrics().borrow_watched()).is_some()
    }

    /// A read index of this node as leader, confirmed by a quorum since the call.
    pub(crate) async fn confirm(&self) -> Result<ReadIndex, Fault> {
        retry_with_lease(self.lease, move || async move {
            if let Some(read) = self.failpoint() {
                return Ok(read);
            }
            // Never by lease: an early election replaces a leader whose lease is still valid.
            let read = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
            let read = read.map_err(errors::read_error)?;
            let read = read.read_log_id();
            let leader = read.committed_leader_id();
            let leader = Vote::new_committed(leader.term, leader.node_id);
            Ok(ReadIndex { leader, log_id: *read.log_id() })
        })
        .await
    }

    /// A read index for `follower`, whose newest vote was `leader` after its reads began. None unless this node still
    /// has that vote, and the two are a quorum.
    ///
    /// A newer leader needs the vote of one of the two, so it has committed nothing before those reads.
    pub(crate) async fn confirmed_by(&self, follower: NodeId, leader: Vote) -> Option<LogId> {
        // The read does not depend on the lease. But without one, heartbeats must show that a quorum can store entries.
        let read = self.raft.get_read_linearizer(ReadPolicy::LeaseRead).await.ok()?;
        let read = read.read_log_id();
        let own = read.committed_leader_id();
        let has_vote = Vote::new_committed(own.term, own.node_id) == leader;
        let pair = BTreeSet::from([own.node_id, follower]);
        let members = Arc::clone(&self.raft.server_metrics().borrow_watched().membership_config);
        let has_majority =
            |voters: &BTreeSet<NodeId>| voters.intersection(&pair).count() > voters.len() / 2;
        // A joint membership has two sets of voters.
        let is_quorum = members.membership().get_joint_config().iter().all(has_majority);
        (has_vote && is_quorum).then_some(*read.log_id())
    }

    /// A deliberate bug: returns the last applied log id without confirming it with a quorum.
    fn failpoint(&self) -> Option<ReadIndex> {
        if !Failpoint::ReadIndexUnconfirmed.is_active() {
            return None;
        }
        let metrics = self.raft.server_metrics();
        let leader = own_vote(&metrics.borrow_watched())?;
        let log_id = self.raft.data_metrics().borrow_watched().last_applied?;
        Some(ReadIndex { leader, log_id })
    }

    /// A read index from the next round. Waits for room if many callers wait for that.
    async fn ask(&self) -> Result<LogId, Fault> {
        let (waiter, answered) = oneshot::channel();
        // A failure drops the waiter.
        if self.waiting.send(waiter).await.is_ok() {
            self.arrivals.arrived();
        }
        answered.await.unwrap_or_else(|_| Err(errors::no_read_index("the log has stopped")))
    }

    /// Waits until this node has applied everything up to `index`.
    async fn applied(&self, index: LogId, deadline: Now) -> Result<LogIndex, Fault> {
        let mut applied = self.raft.watch_apply_progress();
        let covers = move |last: &Option<LogId>| last.index() >= Some(index.index);
        let overdue = async {
            Rt::sleep_until(deadline).await;
            // A slow disk gets its entries late. A retry would get a later index, and be late again.
            while self.storage.sync_time() >= self.answer_timeout / 8
                && Now::now() < deadline + SYNC_WAIT_MAX
            {
                Rt::sleep(READ_INTERVAL).await;
            }
        };
        match Rt::select2(applied.wait_until(covers), overdue).await {
            Select2::First(Ok(_)) => Ok(log_index(&index)),
            Select2::First(Err(_)) => Err(errors::no_read_index("the log has stopped")),
            Select2::Second(()) => {
                Err(errors::no_read_index("timed out applying the log up to the read index"))
            }
        }
    }
}

/// Gets a read index once for all callers that wait: from a quorum if this node leads, and else from the leader.
struct Rounds {
    reads: ReadIndexer,
    peers: Arc<dyn Peers>,
    election: Election,
}

impl Rounds {
    /// Runs one round at a time. A caller that arrives meanwhile waits for the next one, since
    /// the pending round may miss entries that were acknowledged before the call.
    ///
    /// It holds a sender of `queue`, so it runs until the log aborts its tasks.
    async fn run(self, mut queue: mpsc::Receiver<Waiter>) {
        let mut waiters = Vec::new();
        let mut previous = None;
        let arrivals = &*self.reads.arrivals;
        let mut gathering = Gathering::new(GATHERED_MAX.min(queue.max_capacity()), GATHERING_MAX);
        while queue.recv_many(&mut waiters, usize::MAX).await > 0 {
            arrivals.taken(waiters.len());
            let start = Now::now();
            let answer = match previous.take() {
                Some(previous) if Failpoint::ReadIndexReused.is_active() => previous,
                _ if self.reads.leads() => self.reads.confirm().await.map(|read| read.log_id),
                _ => self.ask_leader().await,
            };
            previous = Some(answer.clone()).filter(Result::is_ok);
            // Counted before the answers, so that no caller counts twice.
            let callers = waiters.len() + arrivals.queued();
            gathering.round_ended(callers, start.elapsed(), |time| Box::pin(Rt::sleep(time)));
            for waiter in waiters.drain(..) {
                // The caller may have been dropped.
                let _ = waiter.send(answer.clone());
            }
            poll_fn(|cx| gathering.poll(cx, arrivals)).await;
        }
    }

    async fn ask_leader(&self) -> Result<LogId, Fault> {
        let mut changes = self.reads.raft.server_metrics();
        let leader = changes.borrow_and_update().vote;
        let to = remote_leader(&self.reads.raft)
            .ok_or_else(|| errors::no_read_index("no other node is known as the leader"))?;
        // The metrics stand still while a newer vote is saved.
        let confirms_leader = self.election.vote().is_none_or(|newest| newest == leader);
        let request = vec![wire::encode_read_index(&ReadIndexRequest { leader, confirms_leader })];
        let call = self.peers.call(&to, Topic::Log, request, self.reads.answer_timeout);
        let changed = async {
            while changes.borrow_and_update().vote == leader && changes.changed().await.is_ok() {}
        };
        match Rt::select2(call, changed).await {
            Select2::First(Ok(answer)) => match wire::decode_read_index_response(answer) {
                Ok((_, index)) => Ok(index),
                Err(error) => Err(errors::no_read_index(error)),
            },
            Select2::First(Err(error)) => Err(errors::no_read_index(error)),
            Select2::Second(()) => Err(errors::no_read_index("the leader has changed")),
        }
    }
}

/// The committed vote of this node, if it leads.
fn own_vote(metrics: &RaftServerMetrics<TypeConfig>) -> Option<Vote> {
    (metrics.state == ServerState::Leader).then_some(metrics.vote)
}
