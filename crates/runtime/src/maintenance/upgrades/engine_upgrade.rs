//! The leader's task that activates newer engine versions, and closes the sessions of removed nodes.
//!
//! Once a second, the leader looks at the members, and commits at most one *directive* (an instruction to the engine
//! itself):
//!
//! - If all members support a newer engine version, the leader activates that version. In a rolling upgrade, this
//!   happens when the last member runs the new build.
//! - Otherwise, if a node has a session and is no longer a member, the leader closes that session. A *session* is the
//!   state that the engine keeps for each node, in order to recognize an effect that the node proposes twice.
//!
//! At the first start after a restore, this file also closes the sessions of the nodes that ran at the backup.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_engine::{Directive, Verdict};
use catga_journal::failpoints::Failpoint;
use catga_journal::{EngineVersions, RestorePoint};
use catga_vocabulary::{Fault, FaultCode};

use crate::base::named_files::may_be_temporary;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::maintenance::own_effect;
use crate::{MemberState, MemberStatus};

/// The time between two looks at the members.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long the session of a removed node stays open, so that the node's last commands can end.
const SESSION_GRACE: Duration = Duration::from_secs(10);

/// The task that activates newer engine versions, and closes the sessions of removed nodes. It runs on every member of
/// a cluster, and acts only on the leader.
pub(crate) struct EngineUpgrade(pub(crate) Arc<Commands>);

impl EngineUpgrade {
    /// Runs until the future is dropped.
    pub(crate) async fn run(self) {
        let node = &self.0.node;
        let mut absent = AbsentNodes::default();
        loop {
            node.host.sleep(CHECK_INTERVAL).await;
            let members = match &node.peers {
                Some(peers) if node.leads() && self.0.ids.has_session() => peers.members(),
                _ => {
                    // A follower does not watch the members, so it counts all absences anew when it leads again.
                    absent = AbsentNodes::default();
                    continue;
                }
            };

            let engine = node.journal.engine();
            if let Some(to) = next_version(&members, engine) {
                tracing::info!(
                    from = engine.active,
                    to,
                    "all members support a newer engine version: activating it"
                );
                self.commit(Directive::RaiseEngine { to }).await;
            } else if let Some(removed) =
                absent.expired(&node.journal.nodes(), &members, node.host.now())
            {
                tracing::info!(node = %removed, "the node is no longer a member: closing its session");
                self.commit(Directive::CloseSession { node: removed.to_string() }).await;
            }
        }
    }

    /// Closes the sessions of the nodes that ran when the backup was made, if this is the first start after a restore
    /// into the data directory `dir`.
    ///
    /// If the log is kept on a server such as PostgreSQL, every node with an open session counts as a member. Without
    /// this step, the nodes from the backup would stay members, although none of them can return with its data.
    pub(crate) async fn close_restored_sessions(&self, dir: Option<&Path>) -> Result<(), Fault> {
        let node = &self.0.node;
        let Some(peers) = &node.peers else { return Ok(()) };
        let Some(dir) = dir else { return Ok(()) };

        // A restore leaves a `RestorePoint` file in the data directory. The first start removes that file.
        let is_restored = match RestorePoint::read(&*node.host.files(), dir) {
            Ok(restore_point) => restore_point.is_some(),
            // The error may be temporary and the file intact. Fail this start, so that the next one reads the file
            // again.
            Err(error) if may_be_temporary(&error) => {
                return Err(Fault::new(FaultCode::Unreadable, error.to_string()));
            }
            // The file is corrupt. A later step of the start reports that, when it records the restore.
            Err(_) => false,
        };
        if !is_restored {
            return Ok(());
        }

        for member in peers.members() {
            if member.state == MemberState::Unreachable && member.name != node.name {
                // A failure fails the start. The restore point stays, so the next start tries again.
                let directive = Directive::CloseSession { node: member.name.to_string() };
                let verdict =
                    own_effect::commit(&self.0, Writes::default(), Some(directive)).await?;
                if !matches!(verdict, Verdict::Counted { .. }) {
                    let name = member.name;
                    let message = format!(
                        "cannot close the session of {name}: {verdict:?}; start this node again"
                    );
                    return Err(Fault::new(FaultCode::Starting, message));
                }
            }
        }
        Ok(())
    }

    /// Tries once to commit `directive`, and only logs a failure. [`run`](Self::run) tries again at its next look at
    /// the members.
    async fn commit(&self, directive: Directive) {
        match own_effect::commit(&self.0, Writes::default(), Some(directive)).await {
            Ok(Verdict::Counted { .. }) => {}
            Ok(verdict) => {
                tracing::warn!(?verdict, "the engine rejected a directive")
            }
            Err(fault) => {
                tracing::debug!(%fault, "cannot commit a directive; trying again")
            }
        }
    }
}

/// Returns the newest engine version that all `members` and this build support, if it is newer than the active one.
fn next_version(members: &[MemberStatus], engine: EngineVersions) -> Option<u32> {
    let mut common = members.iter().map(|member| member.engine_version).min()?;
    // This failpoint ignores the members. It is a deliberate bug, which the simulator must detect.
    if Failpoint::RulesTooEarly.is_active() {
        common = engine.supported;
    }
    let version = common.min(engine.supported);
    (version > engine.active).then_some(version)
}

/// The nodes that have a session and are not members.
#[derive(Debug, Default)]
struct AbsentNodes {
    /// The monotonic time at which this leader first noticed the absence of each node.
    since: BTreeMap<Arc<str>, Duration>,
}

impl AbsentNodes {
    /// Updates which nodes are absent, and returns one that has been absent for the whole [`SESSION_GRACE`].
    fn expired(
        &mut self,
        nodes_with_sessions: &[Arc<str>],
        members: &[MemberStatus],
        now: Duration,
    ) -> Option<Arc<str>> {
        let is_member = |node: &str| members.iter().any(|member| member.name.as_str() == node);
        let absent: Vec<_> = nodes_with_sessions.iter().filter(|node| !is_member(node)).collect();

        // A node leaves the map if it is a member again, or if its session is closed.
        self.since.retain(|node, _| absent.contains(&node));
        for node in absent {
            self.since.entry(Arc::clone(node)).or_insert(now);
        }

        let (expired, _since) =
            self.since.iter().find(|(_, since)| now.saturating_sub(**since) >= SESSION_GRACE)?;
        Some(Arc::clone(expired))
    }
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::NodeName;

    use super::*;

    fn member(name: &str, version: u32) -> MemberStatus {
        let name = NodeName::new(name);
        MemberStatus::new(name, MemberState::Unreachable, false).with_engine_version(version)
    }

    #[test]
    fn the_next_version_is_the_newest_that_all_members_support() {
        let next = |versions: &[u32], active, supported| {
            let members: Vec<_> = versions.iter().map(|version| member("n", *version)).collect();
            next_version(&members, EngineVersions::new(active, supported))
        };
        assert_eq!(next(&[3, 2, 3], 1, 3), Some(2));
        assert_eq!(next(&[3, 2, 3], 2, 3), None);
        assert_eq!(next(&[3, 3], 1, 2), Some(2), "no newer than the leader supports");
        assert_eq!(next(&[1, 3], 2, 3), None, "never back");
        assert_eq!(next(&[], 1, 3), None);
    }

    #[test]
    fn a_node_expires_only_if_it_was_absent_all_the_time() {
        let nodes = ["a".into(), "b".into()];
        let mut absent = AbsentNodes::default();
        let both = [member("a", 1), member("b", 1)];
        let second = Duration::from_secs(1);
        assert_eq!(absent.expired(&nodes, &both[..1], second), None);
        assert_eq!(absent.expired(&nodes, &both[..1], SESSION_GRACE), None);
        assert_eq!(absent.expired(&nodes, &both, SESSION_GRACE + second), None, "it came back");
        assert_eq!(absent.expired(&nodes, &both[..1], 2 * SESSION_GRACE), None);
        assert_eq!(absent.expired(&nodes, &both[..1], 3 * SESSION_GRACE), Some("b".into()));
        assert_eq!(
            absent.expired(&nodes[..1], &both[..1], 4 * SESSION_GRACE),
            None,
            "it is closed"
        );
    }
}
