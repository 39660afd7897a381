//! Reports a member that stays away. It cannot do so itself, and Prometheus may have lost it as a target.

use catga_runtime::{Finding, FindingCode, MemberState};

use crate::recorder::Recorder;

/// A member that only restarts is back sooner.
const AWAY_MS: u64 = 60_000;

pub(crate) fn findings(recorder: &Recorder) -> Vec<Finding> {
    let status = recorder.node.cluster().status();
    let now_ms = recorder.node.host().wall_ms();
    // With the log on a server, a node that was scaled away is still listed for an hour.
    let members = status.members.iter().filter(|_| status.guarantees.log == "raft");
    let away = members.filter(|it| it.state == MemberState::Unreachable).map(|it| it.name.as_str());
    let seen = recorder.seen.lock();
    let finding = |name| {
        let message =
            format!("cannot reach {name}: check its process and the network, or remove it");
        FindingCode::MemberUnreachable.finding(message).with("member", name)
    };
    away.filter(|it| seen.unreachable_since(it).is_some_and(|ms| now_ms >= ms + AWAY_MS))
        .map(finding)
        .collect()
}
