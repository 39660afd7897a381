//! Sends appends to a follower without waiting for its answers, and returns the answers in order.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::{Arc, OnceLock};

use futures_util::stream::{BoxStream, FuturesOrdered, Stream, StreamExt, unfold};
use openraft::async_runtime::{Instant, WatchReceiver};
use openraft::errors::RPCError;
use openraft::metrics::RaftDataMetrics;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use openraft::{AsyncRuntime, EntryPayload};

use super::commit_notice::CommitNotice;
use super::{PeerClient, PendingOutcome, SentAppend};
use crate::raft::runtime::Now;
use crate::wire::AppendOutcome;
use crate::{LogId, Raft, Receiver, Rt, TypeConfig};

/// The most appends in flight to one follower.
const APPENDS_MAX: usize = 8;

/// No further append is sent while this many bytes of entries are in flight. Its timeout would run
/// while it waits for a slow link, and forwarded commands would queue behind it.
const BYTES_MAX: usize = 256 << 10;

pub(super) type StreamAnswer = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Watches the last log id of this node. Set late, since Raft is created after its network.
#[derive(Clone, Default)]
pub(crate) struct OwnLog(Arc<OnceLock<Receiver<RaftDataMetrics<TypeConfig>>>>);

impl OwnLog {
    pub(crate) fn watch(&self, raft: &Raft) {
        self.0.get_or_init(|| raft.data_metrics());
    }

    /// Waits until the log has an entry after `last`.
    async fn grown_beyond(&self, last: Option<LogId>) {
        let Some(mut metrics) = self.0.get().cloned() else { return pending().await };
        while metrics.borrow_and_update().last_log <= last {
            if metrics.changed().await.is_err() {
                return pending().await;
            }
        }
    }
}

/// Streams the answers to `requests`. The stream ends at the first failure; openraft then begins a
/// new stream after the last acknowledged entry.
pub(super) fn answers<S>(client: &mut PeerClient, requests: S) -> BoxStream<'_, StreamAnswer>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let pipeline = Pipeline {
        client,
        requests,
        has_requests: true,
        has_succeeded: false,
        in_flight: VecDeque::new(),
        outcomes: FuturesOrdered::new(),
        notice: CommitNotice::default(),
    };
    Box::pin(unfold(pipeline, |mut pipeline| async move {
        pipeline.next_answer().await.map(|answer| (answer, pipeline))
    }))
}

struct Pipeline<'a, S> {
    client: &'a mut PeerClient,
    requests: S,
    has_requests: bool,
    /// Until the first success, one append is in flight: the follower may be down or full.
    has_succeeded: bool,
    /// Oldest first, in the order of `outcomes`.
    in_flight: VecDeque<InFlight>,
    outcomes: FuturesOrdered<PendingOutcome>,
    notice: CommitNotice,
}

struct InFlight {
    sent: SentAppend,
    at: Now,
    bytes: usize,
    /// True if it was sent before the previous append was answered.
    is_pipelined: bool,
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Pipeline<'_, S> {
    async fn next_answer(&mut self) -> Option<StreamAnswer> {
        loop {
            let can_send = self.can_send();
            let behind = self.in_flight.back().map(|newest| newest.sent.last);
            let now = Now::now();
            let is_awaited = || self.client.network.waiting_peers.contains(self.client.id, now);
            let delay = self.notice.delay(now).filter(|_| behind.is_none() && !is_awaited());
            let (own_log, requests) = (&self.client.network.own_log, &mut self.requests);
            // openraft creates a request for each new commit index. While appends are in flight,
            // that request is deferred: the next entries carry the commit index too.
            let request = async move {
                if let Some(last) = behind {
                    own_log.grown_beyond(last).await;
                } else if let Some((last, until)) = delay {
                    Rt::select2(own_log.grown_beyond(last), Rt::sleep_until(until)).await;
                }
                requests.next().await
            };
            let outcome = tokio::select! {
                biased;
                Some(outcome) = self.outcomes.next() => outcome,
                request = request, if can_send => {
                    match request {
                        Some(request) => self.send(&request),
                        None => self.has_requests = false,
                    }
                    continue;
                }
                else => return None,
            };
            return self.answer(outcome);
        }
    }

    fn can_send(&self) -> bool {
        let bytes: usize = self.in_flight.iter().map(|append| append.bytes).sum();
        let appends_max = if self.has_succeeded { APPENDS_MAX } else { 1 };
        self.has_requests && self.in_flight.len() < appends_max && bytes < BYTES_MAX
    }

    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) {
        let bytes = request.entries.iter().map(|entry| match &entry.payload {
            EntryPayload::Normal(entry) => entry.0.len(),
            _ => 0,
        });
        let (sent, is_pipelined) = (SentAppend::of(request), !self.in_flight.is_empty());
        let at = Now::now();
        if sent.has_entries() {
            self.notice.entries_sent(is_pipelined, at);
        }
        self.in_flight.push_back(InFlight { sent, at, bytes: bytes.sum(), is_pipelined });
        // A pipelined append waits for two syncs at the follower: the running sync and its own.
        let timeout = self.client.append_timeout() * if is_pipelined { 2 } else { 1 };
        self.outcomes.push_back(self.client.send_append(request, timeout));
    }

    /// The answer to the oldest append; none if the stream must end without one.
    fn answer(
        &mut self,
        outcome: Result<AppendOutcome, RPCError<TypeConfig>>,
    ) -> Option<StreamAnswer> {
        let InFlight { sent, at, is_pipelined, .. } = self.in_flight.pop_front()?;
        match &outcome {
            Err(RPCError::Timeout(_)) => self.client.append_timeout.expired(),
            Ok(_) if sent.has_entries() => {
                let now = Now::now();
                self.client.append_timeout.answered(now - at);
                self.notice.entries_stored(sent.last, now);
            }
            _ => {}
        }
        // Appends that wait for room in the follower's queue may overtake each other. Their conflict
        // would be reported as lost entries. A real conflict recurs in the next stream.
        let is_conflict = matches!(&outcome, Ok(AppendOutcome::Conflict { .. }));
        if is_conflict && is_pipelined {
            return None;
        }
        let answer = outcome.and_then(|outcome| self.client.check_outcome(&sent, outcome));
        self.has_succeeded = matches!(answer, Ok(Ok(_)));
        if !self.has_succeeded {
            self.has_requests = false;
            self.in_flight.clear();
            self.outcomes = FuturesOrdered::new();
        }
        Some(answer)
    }
}
