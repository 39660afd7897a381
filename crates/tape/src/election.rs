//! Decides when this node claims the leadership. Only the store's compare-and-set decides whether
//! the claim counts.
//!
//! A new leader counts as gone only after it has answered once. A leader that has waited for the store for a third of
//! `answer_timeout` no longer answers as leader.

pub(crate) mod unreached;

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Backoff, timeout};
use catga_journal::failpoints::Failpoint;
use tokio::sync::oneshot;

use self::unreached::{Rival, SilentLeader};
use crate::chain::ClaimReason;
use crate::messages::{Claim, DriverMessage};
use crate::peers::heartbeats;
use crate::shared::{DriverView, TapeShared};

/// A leader may be silent for this long, as on Raft. A busy virtual machine stalls for some 100 ms, and a new leader
/// would begin each running job again.
const SILENCE_MIN: Duration = Duration::from_secs(1);

/// The allowed silence and the random delay after it double when two `Silence` claims occur within this time.
const CONTESTED_WITHIN: Duration = Duration::from_secs(10);

/// The doubling ends at this many election timeouts, which is 2 s by default.
const TIMEOUT_FACTOR_MAX: u32 = 8;

/// The longest random delay of a claim for a vacant leadership, so that claims rarely collide.
const VACANT_DELAY: Duration = Duration::from_millis(8);

/// Notes a new leader. `reason` is none if its claim is older than this node's start.
pub(crate) fn leader_changed(shared: &TapeShared, reason: Option<ClaimReason>) {
    let now = shared.host.now();
    let mut view = shared.view();
    view.heard_at = now;
    view.is_leader_gone = false;
    view.leader_since = now;
    view.is_leader_unconfirmed = reason.is_some();
    if reason == Some(ClaimReason::Silence) {
        let earlier = view.contested.filter(|(_, at)| now - *at < CONTESTED_WITHIN);
        view.contested = Some((earlier.map_or(0, |(doublings, _)| doublings + 1), now));
    }
    let leads = shared.leads_at(&view.cursor);
    drop(view);
    if leads {
        // A request announces the claim. An idle follower would otherwise find it only at its next poll of the store.
        shared.members.lock().ask_all_now();
    }
    shared.wake_heartbeats.notify_one();
}

/// Runs until it is aborted.
pub(crate) async fn run(shared: Arc<TapeShared>) {
    let host = &*shared.host;
    let timing = shared.options.timing;
    let mut rival: Option<Rival> = None;
    loop {
        let share = (host.random() >> 32) as f64 / f64::from(u32::MAX);
        let view = loop {
            let view = shared.view().clone();
            rival = rival.filter(|rival| rival.keep_away(&shared, &view));
            let wait = if is_candidate(&shared, &view) {
                due_in(&shared, &view, share)
            } else if rival.is_some() {
                timing.heartbeat_interval
            } else {
                timing.election_timeout
            };
            if wait.is_zero() {
                break view;
            }
            // Either way the view is read again.
            let _ = timeout(host, wait, shared.wake_election.notified()).await;
        };
        if is_vacant(&view) {
            host.sleep(VACANT_DELAY.mul_f64(share)).await;
        }
        match SilentLeader::of(&shared, &view).await {
            SilentLeader::Running => shared.view().heard_at = host.now(),
            SilentLeader::Failed => try_claim(&shared, &view).await,
            SilentLeader::Unknown(name) => {
                try_claim(&shared, &view).await;
                rival = Some(Rival::new(name, host.now()));
            }
        }
        host.sleep(timing.heartbeat_interval / 5).await;
    }
}

fn is_candidate(shared: &TapeShared, view: &DriverView) -> bool {
    shared.is_ready() && !view.is_retired && !view.has_stopped && !shared.leads_at(&view.cursor)
}

fn is_vacant(view: &DriverView) -> bool {
    view.is_leader_gone || view.cursor.leader.is_none()
}

fn due_in(shared: &TapeShared, view: &DriverView, share: f64) -> Duration {
    if is_vacant(view) {
        return Duration::ZERO;
    }
    let now = shared.host.now();
    let contested = view.contested.filter(|(_, at)| now.saturating_sub(*at) < CONTESTED_WITHIN);
    let first = shared.options.timing.election_timeout;
    let doublings = contested.map_or(0, |(doublings, _)| doublings);
    let max = first.saturating_mul(TIMEOUT_FACTOR_MAX);
    let silence = Backoff::new(first.max(SILENCE_MIN), max.max(SILENCE_MIN)).longest(doublings);
    let delay = Backoff::new(first, max).longest(doublings).mul_f64(share);
    (view.heard_at + silence + delay).saturating_sub(now)
}

/// Claims the leadership, unless the leader is alive or a peer has read records that the tape lacks.
async fn try_claim(shared: &Arc<TapeShared>, view: &DriverView) {
    let timing = shared.options.timing;
    // Ask the peers first, so that any place they report must be on the tape when its end is read.
    let highest = heartbeats::survey(shared).await;
    let is_peer_ahead = |end| highest > end && !Failpoint::ClaimWithoutAsking.is_active();
    let end = match shared.tape().ends().await {
        Ok(ends) if !is_peer_ahead(ends.last) => ends.last,
        Ok(ends) => {
            let node = shared.name();
            let end = ends.last;
            tracing::debug!(%node, highest, end, "not claiming the leadership: a peer has read records that the store no longer has");
            return shared.host.sleep(timing.election_timeout).await;
        }
        Err(_) => return shared.host.sleep(timing.heartbeat_interval).await,
    };
    let now = shared.view().clone();
    let (reason, last_counted) = if is_vacant(&now) {
        (ClaimReason::Vacant, None)
    } else if now.heard_at == view.heard_at {
        (ClaimReason::Silence, Some(view.cursor.last_counted))
    } else {
        return;
    };
    if is_candidate(shared, &now) {
        claim(shared, reason, view.cursor.term, last_counted, end).await;
    }
}

/// Makes one attempt to end `term`, after reading up to the place `end`.
pub(crate) async fn claim(
    shared: &TapeShared,
    reason: ClaimReason,
    term: u64,
    last_counted: Option<u64>,
    end: u64,
) {
    shared.tape().announce(end);
    let (_done, done) = oneshot::channel();
    // The outcome appears in the `DriverView`.
    let _ = shared.commands.send(DriverMessage::Claim(Claim {
        reason,
        term,
        last_counted,
        end,
        _done,
    }));
    let _ = timeout(&*shared.host, shared.options.timing.answer_timeout, done).await;
}
