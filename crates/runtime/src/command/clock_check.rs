//! The leader fires wall-clock timers only after most members confirm its clock. Otherwise a clock that is years ahead
//! would fire all of them.

use std::sync::Arc;
use std::time::Duration;

use catga_journal::MemberState;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;

use crate::PeerCalls;
use crate::base::context::NodeContext;
use crate::command::forward::wall_clock_of;

const LOG_TARGET: &str = "catga_runtime::command::clock_check";

/// How far the clocks of two members may differ.
const SKEW_MAX_MS: u64 = 60_000;

/// How long a confirmation holds, unless the clock jumps by more than [`STEP_MAX_MS`].
const VALID_FOR: Duration = Duration::from_secs(600);
const STEP_MAX_MS: u64 = 1000;

const RETRY_WAIT: Duration = Duration::from_secs(1);

/// How long the health of the node reports a failed check.
const WARNING_FOR: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct ClockCheck {
    node: Arc<NodeContext>,
    last: Mutex<Option<Check>>,
    /// Lets one task query the members on behalf of all waiting tasks.
    turn: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct Check {
    at: Duration,
    wall_ms: u64,
    problem: Option<String>,
}

impl ClockCheck {
    pub(super) fn new(node: Arc<NodeContext>) -> Self {
        Self { node, last: Mutex::default(), turn: ().into() }
    }

    /// True if wall-clock timers may fire at `wall_ms`, the current reading of the wall clock.
    pub(crate) fn is_wall_confirmed(&self, wall_ms: u64) -> bool {
        self.node.peers.is_none()
            || self.last.lock().as_ref().is_some_and(|check| {
                let age = self.node.host.now().saturating_sub(check.at);
                let expected_ms = check.wall_ms + age.as_millis() as u64;
                check.problem.is_none()
                    && age < VALID_FOR
                    && wall_ms.abs_diff(expected_ms) <= STEP_MAX_MS
            })
    }

    /// Ready once the wall clock is confirmed.
    pub(crate) async fn confirm_wall(&self) {
        let Some(peers) = &self.node.peers else { return };
        let _turn = self.turn.lock().await;
        while !self.is_wall_confirmed(self.node.host.wall_ms()) {
            let at = self.node.host.now();
            let wall_ms = self.node.host.wall_ms();
            let problem = self.compare_clocks(&**peers, wall_ms).await.err();
            if let Some(problem) = problem.as_ref().filter(|_| self.clock_warning().is_none()) {
                tracing::warn!(target: LOG_TARGET, "{problem}");
            }
            let has_failed = problem.is_some();
            *self.last.lock() = Some(Check { at, wall_ms, problem });
            if has_failed {
                self.node.host.sleep(RETRY_WAIT).await;
            }
        }
    }

    pub(crate) fn clock_warning(&self) -> Option<String> {
        self.last
            .lock()
            .as_ref()
            .filter(|check| self.node.host.now() < check.at + WARNING_FOR)?
            .problem
            .clone()
    }

    /// Succeeds if most of the voters that answer agree with `wall_ms`. This node is one of them.
    async fn compare_clocks(&self, peers: &dyn PeerCalls, wall_ms: u64) -> Result<(), String> {
        let mut others = peers.members();
        others.retain(|member| member.has_vote && member.name != self.node.name);
        if peers.may_lead_alone() {
            // The only replica of a service has a new name after each deploy, and its former names never answer.
            others.retain(|member| member.state != MemberState::Unreachable);
        }
        let mut answers = FuturesUnordered::new();
        for member in &others {
            answers.push(
                async move { Some((&member.name, wall_clock_of(peers, &member.name).await?)) },
            );
        }
        let mut agreeing = 1;
        let mut differing = Vec::new();
        while 2 * agreeing <= others.len() + 1 {
            match answers.next().await {
                Some(Some((_, ms))) if ms.abs_diff(wall_ms) <= SKEW_MAX_MS => agreeing += 1,
                Some(Some((name, ms))) => {
                    differing.push(format!("{name} by {} s", ms.abs_diff(wall_ms) / 1000))
                }
                Some(None) => {}
                None if agreeing > differing.len().max(1) => break,
                None if differing.is_empty() => {
                    return Err(
                        "dates and schedules wait: no member confirms the wall clock".to_owned()
                    );
                }
                None => {
                    return Err(format!(
                        "dates and schedules wait: the wall clock of this node differs from that of {}; synchronize \
                         the clocks",
                        differing.join(", ")
                    ));
                }
            }
        }
        Ok(())
    }
}
