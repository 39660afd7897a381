use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_runtime::{MemberState, MemberStatus};
use catga_vocabulary::NodeName;

/// How long a departed node still counts as a member. Meanwhile the cluster activates no engine version that the node
/// lacks, so it can restart with the same build. Afterwards the leader closes its session.
const MEMBER_FOR: Duration = Duration::from_secs(60 * 60);

/// The nodes that have a session in the journal but are not listed by the log. They have shut down, or stopped before
/// this process started.
#[derive(Debug, Default)]
pub(super) struct FormerMembers(BTreeMap<NodeName, Seen>);

#[derive(Debug)]
struct Seen {
    /// None once an operator has removed the node.
    at: Option<Duration>,
    /// None if this process has never seen the node.
    engine_version: Option<u32>,
}

impl FormerMembers {
    /// Adds the former members to `members`. A node that was never seen is assumed to support only the `active`
    /// version.
    pub(super) fn add_to(
        &mut self,
        members: &mut Vec<MemberStatus>,
        sessions: &[Arc<str>],
        active: u32,
        now: Duration,
    ) {
        self.0.retain(|name, _| sessions.iter().any(|session| **session == *name.as_str()));
        for name in sessions.iter().cloned().map(NodeName::new) {
            let seen = self.0.entry(name.clone());
            let seen = seen.or_insert(Seen { at: Some(now), engine_version: None });
            if let Some(member) = members.iter().find(|member| member.name == name) {
                // The log lists a removed node for a moment longer.
                if member.state != MemberState::Unreachable {
                    *seen = Seen { at: Some(now), engine_version: Some(member.engine_version) };
                }
            } else if seen.at.is_some_and(|at| now.saturating_sub(at) < MEMBER_FOR) {
                let member = MemberStatus::new(name, MemberState::Unreachable, false);
                members.push(member.with_engine_version(seen.engine_version.unwrap_or(active)));
            }
        }
        members.sort_by(|a, b| a.name.cmp(&b.name));
    }

    /// Ends the membership of `name` until it runs again.
    pub(super) fn remove(&mut self, name: &NodeName) {
        if let Some(seen) = self.0.get_mut(name) {
            seen.at = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_a_member_for_an_hour_after_it_was_last_seen() {
        let mut former = FormerMembers::default();
        let sessions = ["left".into(), "unseen".into()];
        let mut versions = |mut members: Vec<MemberStatus>, now| {
            former.add_to(&mut members, &sessions, 2, now);
            members.iter().map(|member| member.engine_version).collect::<Vec<_>>()
        };
        let left = MemberStatus::new(NodeName::new("left"), MemberState::Available, false);
        let running = || vec![left.clone().with_engine_version(3)];
        assert_eq!(versions(running(), Duration::ZERO), [3, 2]);
        assert_eq!(versions(running(), MEMBER_FOR / 2), [3, 2]);
        assert_eq!(versions(Vec::new(), MEMBER_FOR), [3]);
        assert_eq!(versions(Vec::new(), MEMBER_FOR * 2), [0; 0]);
    }
}
