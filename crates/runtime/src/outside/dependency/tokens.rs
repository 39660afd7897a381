//! Shares the tokens of a rate limit among its callers.
//!
//! | without a token | the caller |
//! |---|---|
//! | a query or a command | fails |
//! | a job or a step | is parked, and gets a turn shortly before its token: urgent jobs first, otherwise in FIFO order |
//! | a delivery to a subscriber | is postponed. Deliveries and parked work items take the tokens alternately |

use std::time::Duration;

use catga_host::timeout;
use catga_vocabulary::{Fault, FaultReason};

use super::Dependency;
use crate::base::retry_hints::text::AT_RATE;
use crate::outside::rate::{Rate, TokenBucket};
use crate::scheduler::turnstile::Granted;

/// A work item's first call waits at most this long for its token. If the wait would be longer, the item is postponed.
pub(in crate::outside) const TOKEN_WAIT_MAX: Duration = Duration::from_secs(1);

/// The longest time for which a delivery is postponed because others are ahead of it.
const BACKLOG_MAX: Duration = Duration::from_secs(600);

/// The kind of caller that asks for a token.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::outside) enum Claimant {
    /// The node does not run the caller again.
    Request,
    /// The node runs the caller again at the time that the refusal names.
    Postponed,
    /// A work item that is parked after a refusal. It must not overtake those that are parked already.
    NewWork,
    /// A parked work item whose turn has come.
    ItemWithTurn,
}

/// The state of a rate limit.
#[derive(Default)]
pub(super) struct Tokens {
    bucket: TokenBucket,
    /// When the most recently postponed caller will run again.
    backlog_until: Duration,
    /// No parked work item gets a turn before this time.
    no_turn_until: Duration,
    /// True if a parked work item has had a token since a postponed caller last had one.
    is_owed_to_postponed: bool,
}

impl Dependency {
    /// Waits in FIFO order until the rate limit has a token, unless that takes more than `wait_max`. The caller then
    /// takes the token with [`reserve_token`](Self::reserve_token).
    ///
    /// This does not reserve the token in advance. If it did, an attempt that timed out while waiting would waste its
    /// token, and each retry would have to wait longer than the one before.
    pub(in crate::outside) async fn wait_for_token(&self, wait_max: Duration) {
        let Some(rate) = self.state.lock().rate else { return };
        let wait_in_queue = async {
            let _first_in_queue = self.token_queue.acquire().await;
            let wait = self.state.lock().tokens.bucket.time_until_token(rate, self.host().now());
            if !wait.is_zero() && wait < wait_max {
                self.host().sleep(wait).await;
            }
        };
        // A timeout needs no handling here, since the caller's reservation then fails.
        let _ = timeout(self.host(), wait_max, wait_in_queue).await;
    }

    /// Reserves a token of the rate limit, and returns how long the caller must wait before using it. If that would be
    /// longer than `wait_max`, returns a fault that says when to try again.
    pub(in crate::outside) fn reserve_token(
        &self,
        wait_max: Duration,
        claimant: Claimant,
    ) -> Result<Duration, Fault> {
        let Some(rate) = self.state.lock().rate else { return Ok(Duration::ZERO) };
        // Read first: the turnstile locks `state` while it holds its own lock.
        let are_items_parked = self.rate_turns.has_waiters();
        let now = self.host().now();
        let mut state = self.state.lock();
        let tokens = &mut state.tokens;

        let is_overtaking = claimant == Claimant::NewWork && are_items_parked;
        if !is_overtaking && let Ok(wait) = tokens.bucket.reserve(rate, now, wait_max) {
            if claimant == Claimant::ItemWithTurn {
                tokens.is_owed_to_postponed = true;
            } else if claimant == Claimant::Postponed && are_items_parked {
                tokens.is_owed_to_postponed = false;
                tokens.no_turn_until = Duration::ZERO;
                self.rate_turns.wake();
            }
            return Ok(wait);
        }

        let retry_after = tokens.refuse(rate, now, claimant, are_items_parked);
        self.metrics.rejected_by_rate.inc();
        Err(self.unavailable(AT_RATE, retry_after).with_reason(FaultReason::Queued))
    }

    /// The time until the next parked work item may go on to its call.
    pub(super) fn time_until_rate_turn(&self, granted: Granted) -> Duration {
        let now = self.host().now();
        let state = self.state.lock();
        let Some(rate) = state.rate else { return Duration::ZERO };
        let until_near = |count: u32| {
            state.tokens.bucket.time_until_tokens(count, rate, now).saturating_sub(TOKEN_WAIT_MAX)
        };

        let behind_unused = until_near(granted.unused + 1);
        // A work item may work for long before its call. The next ones then begin at the rate, without waiting for that
        // call.
        let at_rate = until_near(1).max(rate.interval().saturating_sub(granted.since_last));
        behind_unused.min(at_rate).max(state.tokens.no_turn_until.saturating_sub(now))
    }
}

impl Tokens {
    /// Notes a refusal, and returns the time after which `claimant` should try again.
    fn refuse(
        &mut self,
        rate: Rate,
        now: Duration,
        claimant: Claimant,
        are_items_parked: bool,
    ) -> Duration {
        let wait = self.bucket.time_until_token(rate, now);
        match claimant {
            Claimant::Request => wait,
            Claimant::NewWork => wait.max(rate.interval()),
            // The deadline of its call may be too short for any wait, so the next turn comes only with the token.
            Claimant::ItemWithTurn => {
                self.no_turn_until = self.no_turn_until.max(now + wait);
                wait
            }
            Claimant::Postponed if are_items_parked && self.is_owed_to_postponed => {
                self.is_owed_to_postponed = false;
                self.no_turn_until = now + wait + TOKEN_WAIT_MAX;
                wait
            }
            // The callers return one interval apart (2 s at 30 calls a minute), and not all at once.
            Claimant::Postponed => {
                let behind_backlog = (self.backlog_until + rate.interval()).saturating_sub(now);
                let wait = wait.max(behind_backlog.min(BACKLOG_MAX));
                self.backlog_until = now + wait;
                wait
            }
        }
    }
}
