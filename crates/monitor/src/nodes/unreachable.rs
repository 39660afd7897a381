//! Reports a member that stays away. It cannot do so itself, and Prometheus may have lost it as a target.

use catga_runtime::{Finding, FindingCode, MemberState};

use crate::recorder::Recorder;

/// A member that only restarts is back sooner.
const AWAY_MS: u64 = 60_000;

pub(crate) fn findings(recorder: &Recorder) -> Vec<Finding> {
    let status = recorder.node.cluster().status();
    // With the log on a server, a node that was scaled away is still listed for an hour.
    if status.guarantees.log != "raft" {
        return Vec::new();
    }
    let now_ms = recorder.node.host().wall_ms();
    let seen = recorder.seen.lock();
    let mut findings = Vec::new();
    for member in &status.members {
        let name = member.name.as_str();
        if member.state == MemberState::Unreachable
            && seen.unreachable_since(name).is_some_and(|since_ms| now_ms >= since_ms + AWAY_MS)
        {
            let message =
                format!("cannot reach {name}: check its process and the network, or remove it");
            findings.push(FindingCode::MemberUnreachable.finding(message).with("member", name));
        }
    }
    findings
}
