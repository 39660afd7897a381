//! Decides whether a route fails, and whether a release has begun that.
//!
//! The error `499` means that the caller has left. It is not reported for requests that may wait by design, such as
//! sagas and streams. A timeout does not count if `Prefer: wait` has allowed less than 4 s. The timeout of a call
//! between applications counts, however short its deadline is.

use std::mem::take;

use catga_operator_api::monitoring::Build;
use catga_runtime::{Finding, FindingCode};
use catga_vocabulary::Timestamp;
use serde::{Deserialize, Serialize};

use super::causes::Causes;
use crate::FailedRequest;
use crate::series::store::FINE;

/// A step is bad if at least one in this many requests has failed, both in that step and recently. Requests with a 4xx
/// status do not count. This many good requests end a run of bad steps.
const ONE_IN: f32 = 20.0;

/// The past weighs at most as much as this many good requests.
const EXCESS_MAX: f32 = 200.0;

/// The weight of the past after a step. It halves in four minutes.
const FADING: f32 = 0.97;

/// An outage of a few seconds, such as an election, touches at most two steps.
const BAD_STEPS_MIN: u32 = 3;

/// How long a finding outlasts its last bad step if enough requests succeed.
const QUIET_MS: u64 = 60_000;

/// How long it does so otherwise.
const OVER_MS: u64 = 600_000;

/// How long the upgrade of all nodes may take.
const UPGRADE_MS: u64 = 3_600_000;

/// How long a route without requests is remembered.
const KEPT_MS: u64 = 7 * 86_400_000;

/// The node during one step of its series.
pub(crate) struct Step {
    pub(crate) at_ms: u64,
    pub(crate) started_ms: u64,
    pub(crate) build: Build,
    /// Whether it led at the beginning, and at the end.
    pub(crate) leads: [bool; 2],
}

#[derive(Default)]
pub(crate) struct RouteHealth {
    pub(crate) route: String,
    pub(crate) past: RoutePast,
    /// On a node with root keys, its text is encrypted.
    pub(crate) last: Option<FailedRequest>,
    pub(crate) causes: Causes,
    /// The requests of the present step.
    pub(super) done: f32,
    pub(super) failed: f32,
    /// Positive if more than one in [`ONE_IN`] recent requests has failed. A step may have too few to tell.
    excess: f32,
    bad_steps: u32,
    /// The requests that were done after the last bad step.
    done_since: f32,
}

/// What outlasts a restart.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RoutePast {
    /// The build of the last good step, unless a finding has followed.
    worked_in: Option<Build>,
    worked_ms: u64,
    failed_ms: u64,
    /// The beginning of the present run of bad steps.
    since_ms: Option<u64>,
    /// The release with which the last run began.
    release: Option<String>,
}

impl RouteHealth {
    /// Ends a step. Returns false if the route may be forgotten.
    pub(super) fn advance(&mut self, step: &Step) -> bool {
        let &Step { at_ms, started_ms, ref build, leads: [led, leads] } = step;
        let past = &mut self.past;
        let done = take(&mut self.done);
        let failed = take(&mut self.failed);
        // During an upgrade, a leader with the former build may run the commands of this node.
        let may_forward = !self.route.starts_with("GET ") && at_ms < started_ms + UPGRADE_MS;
        let excess = failed * ONE_IN - (done + failed);
        self.excess = (self.excess * FADING + excess).clamp(-EXCESS_MAX, EXCESS_MAX);
        let seems_bad = failed > 0.0 && excess >= 0.0;
        if seems_bad && self.excess >= 0.0 {
            if past.since_ms.is_none()
                && let Some(before) = &past.worked_in
            {
                let is_untried = past.worked_ms <= started_ms || (may_forward && leads);
                past.release = (is_untried && before != build).then(|| build.name_beside(before));
            }
            past.since_ms.get_or_insert(at_ms.saturating_sub(FINE.step_ms).max(started_ms));
            past.failed_ms = at_ms;
            self.bad_steps += 1;
            self.done_since = 0.0;
            if self.bad_steps >= BAD_STEPS_MIN {
                past.worked_in = None;
            }
        } else if done > 0.0 && !seems_bad {
            if !may_forward || led || past.worked_in.is_none() {
                past.worked_in = Some(build.clone());
            }
            past.worked_ms = at_ms;
            self.done_since += done;
        }
        let is_quiet = at_ms.abs_diff(past.failed_ms) > QUIET_MS;
        let is_over = at_ms.abs_diff(past.failed_ms) > OVER_MS;
        let has_ended = match self.bad_steps {
            BAD_STEPS_MIN.. => is_over || (is_quiet && self.done_since >= ONE_IN),
            // The failures of a rare route add up until a request succeeds.
            _ => self.done_since >= if is_over { 1.0 } else { ONE_IN },
        };
        if has_ended {
            past.since_ms = None;
            self.bad_steps = 0;
        }
        at_ms.abs_diff(past.worked_ms.max(past.failed_ms)) < KEPT_MS
    }

    pub(super) fn finding(&self) -> Option<Finding> {
        if self.bad_steps < BAD_STEPS_MIN {
            return None;
        }
        let code = &self.last.as_ref()?.code;
        let since = Timestamp::from_millis(self.past.since_ms?);
        let release = &self.past.release;
        let start =
            release.as_ref().map_or(since.to_string(), |name| format!("the release {name}"));
        let message = format!("`{}` fails with `{code}` since {start}", self.route);
        let mut finding = FindingCode::RequestsFailing.finding(message).with("route", &self.route);
        finding.since = since;
        Some(
            release
                .iter()
                .fold(finding.with("error", code), |finding, name| finding.with("release", name)),
        )
    }
}
