//! Compares this node's wall clock with the clocks of the other members, before the node relies on it.
//!
//! A node whose clock is years ahead would fire all dates and schedules at once. So timers on the wall clock fire only
//! after most voters have confirmed the clock. The fencing tokens of leases, which derive from the wall clock, need the
//! same confirmation.

use std::sync::Arc;
use std::time::Duration;

use catga_journal::MemberState;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;

use crate::PeerCalls;
use crate::base::context::NodeContext;
use crate::command::forward::wall_clock_of;

/// How far the wall clocks of two members may differ and still agree.
const SKEW_MAX_MS: u64 = 60_000;

/// How long a confirmation stays valid, unless the wall clock jumps.
const VALID_FOR: Duration = Duration::from_secs(600);

/// How far the wall clock may move relative to the monotonic clock before a confirmation is void.
const STEP_MAX_MS: u64 = 1000;

/// The pause after a failed comparison.
const RETRY_WAIT: Duration = Duration::from_secs(1);

/// How long a failed comparison stays in the node's health report.
const WARNING_FOR: Duration = Duration::from_secs(5);

/// Knows whether the members have confirmed this node's wall clock, and asks them when needed.
#[derive(Debug)]
pub(crate) struct ClockCheck {
    node: Arc<NodeContext>,
    /// `None` until the first comparison has ended.
    last: Mutex<Option<Comparison>>,
    /// Held while the members are asked, so that one task asks on behalf of all waiting tasks.
    asking: tokio::sync::Mutex<()>,
}

/// The result of comparing this node's wall clock with the clocks of the members.
#[derive(Debug)]
struct Comparison {
    /// When the comparison began, on the host's monotonic clock.
    at: Duration,
    /// This node's wall clock at that moment.
    wall_ms: u64,
    /// Why the clock was not confirmed; `None` if it was.
    problem: Option<String>,
}

impl ClockCheck {
    pub(super) fn new(node: Arc<NodeContext>) -> Self {
        Self { node, last: Mutex::default(), asking: tokio::sync::Mutex::new(()) }
    }

    /// True if this node may rely on `wall_ms`, the current reading of its wall clock. Always true without peers.
    pub(crate) fn is_wall_confirmed(&self, wall_ms: u64) -> bool {
        if self.node.peers.is_none() {
            return true;
        }
        let last = self.last.lock();
        let Some(comparison) = &*last else { return false };

        let age = self.node.host.now().saturating_sub(comparison.at);
        let expected_ms = comparison.wall_ms + age.as_millis() as u64;
        let has_jumped = wall_ms.abs_diff(expected_ms) > STEP_MAX_MS;
        comparison.problem.is_none() && age < VALID_FOR && !has_jumped
    }

    /// Waits until the wall clock is confirmed, and asks the members again and again until then.
    pub(crate) async fn confirm_wall(&self) {
        let Some(peers) = &self.node.peers else { return };
        let _asking = self.asking.lock().await;
        while !self.is_wall_confirmed(self.node.host.wall_ms()) {
            let at = self.node.host.now();
            let wall_ms = self.node.host.wall_ms();
            let problem = self.compare_clocks(&**peers, wall_ms).await.err();

            // Log only the first failure in a row.
            if let Some(problem) = &problem
                && self.clock_warning().is_none()
            {
                tracing::warn!("{problem}");
            }
            let has_failed = problem.is_some();
            *self.last.lock() = Some(Comparison { at, wall_ms, problem });
            if has_failed {
                self.node.host.sleep(RETRY_WAIT).await;
            }
        }
    }

    /// Why the last comparison failed, if it began less than [`WARNING_FOR`] ago.
    pub(crate) fn clock_warning(&self) -> Option<String> {
        let last = self.last.lock();
        let comparison = last.as_ref()?;
        let is_recent = self.node.host.now() < comparison.at + WARNING_FOR;
        if is_recent { comparison.problem.clone() } else { None }
    }

    /// Asks the other voters for their wall clocks, and compares the answers with `wall_ms`.
    ///
    /// Succeeds as soon as a majority of all voters agrees, counting this node. If too many voters are silent for that,
    /// [`judge_without_majority`] decides.
    async fn compare_clocks(&self, peers: &dyn PeerCalls, wall_ms: u64) -> Result<(), String> {
        let mut others = peers.members();
        others.retain(|member| member.has_vote && member.name != self.node.name);
        if peers.may_lead_alone() {
            // Ignore unreachable members if a node can lead without them. A program with a single replica may get a new
            // node name at each deploy. The former names stay members and never answer, so the replica would wait for
            // them forever.
            others.retain(|member| member.state != MemberState::Unreachable);
        }
        let voters = others.len() + 1;

        let mut answers = FuturesUnordered::new();
        for member in &others {
            answers.push(async move {
                let member_ms = wall_clock_of(peers, &member.name).await?;
                Some((&member.name, member_ms))
            });
        }

        // This node agrees with itself.
        let mut agreeing = 1;
        let mut differing = Vec::new();
        while 2 * agreeing <= voters {
            match answers.next().await {
                Some(Some((name, member_ms))) => {
                    let skew_ms = member_ms.abs_diff(wall_ms);
                    if skew_ms <= SKEW_MAX_MS {
                        agreeing += 1;
                    } else {
                        differing.push(format!("{name} by {} s", skew_ms / 1000));
                    }
                }
                // This voter did not answer.
                Some(None) => {}
                // All requests have ended.
                None => return judge_without_majority(agreeing, &differing),
            }
        }
        Ok(())
    }
}

/// Decides when no majority of all voters agrees, by counting only the voters that have answered. The clock is
/// confirmed if more of them agree than differ, and at least one peer agrees. `agreeing` includes this node.
fn judge_without_majority(agreeing: usize, differing: &[String]) -> Result<(), String> {
    if agreeing > 1 && agreeing > differing.len() {
        return Ok(());
    }
    if differing.is_empty() {
        return Err("dates and schedules wait: no member confirms the wall clock".to_owned());
    }
    Err(format!(
        "dates and schedules wait: the wall clock of this node differs from that of {}; synchronize \
         the clocks",
        differing.join(", ")
    ))
}
