//! Exchanges the status with the other nodes: often with the leader, less often with the rest.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, timeout};
use futures_util::StreamExt;
use futures_util::future::{join_all, select};
use futures_util::stream::FuturesUnordered;

use super::calls;
use super::wire::{self, PeerPhase, PeerStatus, Topic};
use crate::shared::TapeShared;
use crate::{Address, CallError, cuts};

/// How long a starting node waits for the processes that it looks for.
pub(crate) const DISCOVER_WITHIN: Duration = Duration::from_millis(150);

/// How many heartbeat intervals pass between the requests to a node that does not lead.
const FOLLOWER_INTERVALS: u32 = 10;

/// Runs until it is aborted.
pub(crate) async fn run(shared: Arc<TapeShared>) {
    let host = &*shared.host;
    let interval = shared.options.timing.heartbeat_interval;
    // One future for each pending request, plus two endless loops.
    let mut running = FuturesUnordered::<BoxFuture<'_, ()>>::new();
    running.push(Box::pin(discover(&shared)));
    running.push(Box::pin(super::ahead::watch(&shared)));
    loop {
        let leader =
            shared.view().cursor.leader.clone().filter(|leader| leader != shared.address());
        let intervals = (interval * FOLLOWER_INTERVALS, interval);
        let due = shared.members.lock().take_due(leader.as_ref(), intervals, host.now());
        for to in due {
            let shared = &shared;
            running.push(Box::pin(async move {
                // `ask` records the result.
                let _ = ask(shared, &to, shared.options.timing.election_timeout * 2).await;
                shared.members.lock().asked(&to);
            }));
        }
        let drive = Box::pin(async { while running.next().await.is_some() {} });
        let woken = Box::pin(shared.wake_heartbeats.notified());
        let _ = timeout(host, interval, select(drive, woken)).await;
    }
}

async fn discover(shared: &TapeShared) {
    loop {
        shared.host.sleep(shared.options.timing.check_interval).await;
        // Nothing waits for this search, so it has time for distant processes.
        let found = shared.courier.discover(shared.options.timing.election_timeout * 2).await;
        let now = shared.host.now();
        shared.split.lock().expire(now);
        shared.transfers.lock().expire(now);
        let mut members = shared.members.lock();
        members.expire(shared.name(), now);
        found.iter().for_each(|address| members.add(address, now));
    }
}

/// Asks all peers at once. Returns the highest place that a running one has read.
pub(crate) async fn survey(shared: &TapeShared) -> u64 {
    let peers = shared.members.lock().addresses();
    let interval = shared.options.timing.heartbeat_interval;
    let within = |peer: &Address| 2 * interval.max(shared.members.lock().round_trip(peer));
    let asks = peers.iter().map(|peer| ask(shared, peer, within(peer)));
    let statuses = join_all(asks).await;
    let running = statuses.into_iter().flatten().filter(|status| {
        status.incarnation == shared.incarnation() && status.phase() < PeerPhase::Stopped
    });
    running.map(|status| status.place).max().unwrap_or(0)
}

/// Tells all peers that this node has shut down.
pub(crate) async fn leave(shared: &TapeShared) {
    let status = PeerStatus { phase: PeerPhase::Left.into(), ..own_status(shared) };
    calls::tell_all(shared, Topic::Status, wire::encode(&status)).await;
}

/// Exchanges the status with `to`, and notes the result.
pub(crate) async fn ask(
    shared: &TapeShared,
    to: &Address,
    within: Duration,
) -> Result<PeerStatus, CallError> {
    let own = own_status(shared);
    let own = wire::encode(&shared.members.lock().complete(to, own));
    let asked_at = shared.host.now();
    let response = calls::call(shared, to, Topic::Status, own, within).await;
    let status =
        response.and_then(|body| wire::decode::<PeerStatus>(body).map_err(CallError::Unknown));
    match &status {
        Ok(status) => {
            heard(shared, to, status.clone());
            shared.members.lock().answered(to, shared.host.now().saturating_sub(asked_at));
        }
        Err(error) => {
            shared.members.lock().unanswered(to, *error == CallError::Gone);
            if *error == CallError::Gone {
                leader_gone(shared, to, false);
            }
        }
    }
    status
}

/// Records the status of `from`, and returns this node's status.
pub(crate) fn answer(shared: &TapeShared, from: &Address, status: PeerStatus) -> Bytes {
    heard(shared, from, status);
    let own = own_status(shared);
    wire::encode(&shared.members.lock().complete(from, own))
}

fn heard(shared: &TapeShared, from: &Address, status: PeerStatus) {
    if status.incarnation.is_none() || status.incarnation != shared.incarnation() {
        let mut members = shared.members.lock();
        if status.incarnation.and(shared.incarnation()).is_some()
            && status.phase() == PeerPhase::Running
        {
            members.strangers.heard(&from.name, shared.host.now());
        }
        return members.unanswered(from, false);
    }
    let now = shared.host.now();
    let has_stopped = status.phase() >= PeerPhase::Stopped;
    let mut view = shared.view();
    if view.cursor.leader.as_ref() == Some(from) && status.leads {
        view.heard_at = now;
        view.is_leader_unconfirmed = false;
        view.is_leader_gone = false;
    }
    let place = view.cursor.at.place;
    drop(view);
    shared.members.lock().heard(from, status, place, now);
    if has_stopped {
        leader_gone(shared, from, true);
    }
}

/// Starts an election if `address` is that of the leader.
fn leader_gone(shared: &TapeShared, address: &Address, is_certain: bool) {
    let mut view = shared.view();
    if view.cursor.leader.as_ref() == Some(address) && (is_certain || !view.is_leader_unconfirmed) {
        view.is_leader_gone = true;
        shared.wake_election.notify_one();
    }
}

fn own_status(shared: &TapeShared) -> PeerStatus {
    // A leader that cannot reach the store must not keep other nodes from claiming.
    let is_stalled = shared.stalled(shared.options.timing.answer_timeout / 3).is_some();
    let is_ready = shared.is_ready();
    let view = shared.view();
    let phase = match (view.has_stopped, view.is_retired, is_ready) {
        (true, ..) => PeerPhase::Stopped,
        (_, true, _) => PeerPhase::Retired,
        (.., true) => PeerPhase::Running,
        _ => PeerPhase::Starting,
    };
    PeerStatus {
        incarnation: shared.incarnation(),
        phase: phase.into(),
        place: view.highest_place,
        applied_place: shared.applied.get().0,
        leads: shared.leads_at(&view.cursor) && !is_stalled && !view.has_stopped,
        cut_place: cuts::allowed_place(shared),
        stored_cut_place: cuts::allowed_behind_stored(shared),
        engine_version: shared.options.replica.engine_version_max,
        ..PeerStatus::default()
    }
}
