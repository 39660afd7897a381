//! What the callers of a node get. It owns the health of each route: counts and failures go in, and findings come out.

pub(crate) mod causes;
pub(crate) mod route_health;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use catga_operator_api::monitoring::{Metric, NodeFinding};
use catga_runtime::{Finding, FindingCode, Node, Performance};
use catga_vocabulary::Offset;

use self::route_health::{RouteHealth, Step};
use crate::series::metric::Key;

/// Probes, also if the program serves them itself, and the route at which importers wait for events.
const UNCOUNTED: [&str; 7] = [
    "/health",
    "/healthz",
    "/readyz",
    "/livez",
    "/startupz",
    "/metrics",
    "/catga/call/catga.events",
];

/// Some callers leave a healthy long poll too. With this weight, a route fails once a third of them do.
const CALLER_LEFT_WEIGHT: f32 = 0.1;

/// Five minutes of samples. Any erasure withholds the error of a longer request.
const OFFSETS_MAX: usize = 30;

/// A request that has got a server error.
#[derive(Clone, Debug)]
pub struct FailedRequest {
    /// The code of its problem, or else its status.
    pub code: String,
    /// The text of its error, which may quote data.
    pub text: Option<String>,
    /// The wall time of its answer, in milliseconds.
    pub at_ms: u64,
    /// The time from its arrival to its answer.
    pub took: Duration,
    /// The id of its trace.
    pub trace: Option<u128>,
}

/// A route is a method and a declared path, such as `GET /orders/{id}`, so no client can add to them.
#[derive(Default)]
pub(crate) struct Requests {
    pub(crate) built_in: BTreeSet<String>,
    /// Sorted by their names.
    pub(crate) routes: Vec<RouteHealth>,
    /// What was applied at each sample, newest first. A request cannot quote people who were erased before it began.
    offsets: VecDeque<(Duration, Offset)>,
}

impl Requests {
    /// None for a route that is not the program's.
    pub(crate) fn route(&mut self, route: &str) -> Option<&mut RouteHealth> {
        if self.built_in.contains(route) || UNCOUNTED.contains(&route.split_once(' ')?.1) {
            return None;
        }
        let found = self.routes.binary_search_by(|health| health.route.as_str().cmp(route));
        let index = found.unwrap_or_else(|index| {
            self.routes.insert(index, RouteHealth::default());
            route.clone_into(&mut self.routes[index].route);
            index
        });
        self.routes.get_mut(index)
    }

    /// Counts a sampled value, and says whether to store it. It loses its route, since there may be hundreds.
    pub(crate) fn count(&mut self, (key, value): &mut (Key, f32)) -> bool {
        if !matches!(key.metric, Metric::Requests | Metric::RequestLatency) {
            return true;
        }
        let Some(route) = key.subject.take() else { return true };
        let Some(health) = self.route(&route) else { return false };
        health.done += if key.part.as_deref() == Some("done") { *value } else { 0.0 };
        true
    }

    pub(crate) fn note(
        &mut self,
        node: &Node,
        route: &str,
        mut failed: FailedRequest,
        cause_hash: u64,
    ) {
        let began = node.host().now().saturating_sub(failed.took);
        let since = self
            .offsets
            .iter()
            .find(|(at, _)| *at <= began)
            .map_or(Offset::ZERO, |(_, offset)| *offset);
        let Some(health) = self.route(route) else { return };
        health.failed += if failed.code == "499" { CALLER_LEFT_WEIGHT } else { 1.0 };
        let keep_text = |text: &str| Performance::of(node).kept_error(since, text);
        health.causes.count(&failed, cause_hash, &keep_text);
        // A flood must not add to an overload, and errors that alternate must not renew the finding.
        let pause_ms = |last: &FailedRequest| if last.code == failed.code { 1000 } else { 10_000 };
        if health
            .last
            .as_ref()
            .is_none_or(|last| failed.at_ms.abs_diff(last.at_ms) >= pause_ms(last))
        {
            failed.text = failed.text.as_deref().map(keep_text);
            health.last = Some(failed);
        }
    }

    /// Ends a step. Returns true if more routes fail than before.
    pub(crate) fn judge(&mut self, node: &Node, step: &Step) -> bool {
        self.offsets.push_front((node.host().now(), node.position().offset));
        self.offsets.truncate(OFFSETS_MAX);
        let before = self.findings().len();
        self.routes.retain_mut(|health| health.advance(step));
        self.findings().len() > before
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        self.routes.iter().filter_map(RouteHealth::finding).collect()
    }

    /// Adds the text of the last error. `/health` lacks that text, since it may be public.
    pub(crate) fn complete(&mut self, node: &Node, shown: &mut NodeFinding) {
        if shown.code != FindingCode::RequestsFailing.as_str() {
            return;
        }
        let route = shown.parameters.get("route");
        let Some(health) = route.and_then(|route| self.route(route)) else { return };
        if let Some(text) = health.last.as_ref().and_then(|last| last.text.clone()) {
            shown.message += ". The last error: ";
            shown.message += &Performance::of(node).shown_error(text);
        }
    }
}

/// Copies the release that has broken a route into the findings of the members that only forward its requests.
pub(crate) fn share_releases(findings: &mut [NodeFinding]) {
    let code = FindingCode::RequestsFailing.as_str();
    let named = findings
        .iter()
        .filter(|finding| finding.code == code && finding.parameters.contains_key("release"));
    for NodeFinding { parameters, message, .. } in Vec::from_iter(named.cloned()) {
        for finding in findings.iter_mut().filter(|finding| finding.code == code) {
            if finding
                .parameters
                .iter()
                .eq(parameters.iter().filter(|(name, _)| *name != "release"))
            {
                finding.parameters = parameters.clone();
                finding.message = message.clone();
            }
        }
    }
}
