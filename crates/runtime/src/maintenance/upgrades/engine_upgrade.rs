use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_core::{Fault, FaultCode};
use catga_engine::{Directive, Verdict};
use catga_journal::failpoints::Failpoint;
use catga_journal::{EngineVersions, RestorePoint};

use super::new_journal::activation_writes;
use crate::base::named_files::may_pass;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::maintenance::own_effect;
use crate::{MemberState, MemberStatus};

const LOG_TARGET: &str = "catga_runtime::upkeep::engine_upgrade";

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The delay between the removal of a node and the closing of its session. Its last commands have ended by then.
const SESSION_GRACE: Duration = Duration::from_secs(10);

/// The first engine version that can close a session.
const CLOSES_SESSIONS: u32 = 2;

/// Activates a newer engine version once all members support it, and closes the sessions of removed
/// nodes. Only the leader does so.
pub(crate) struct EngineUpgrade(pub(crate) Arc<Commands>);

impl EngineUpgrade {
    /// Runs until dropped.
    pub(crate) async fn run(self) {
        let commands = &*self.0;
        let mut absent = AbsentNodes::default();
        loop {
            commands.node.host.sleep(CHECK_INTERVAL).await;
            let Some(peers) = commands.node.peers.as_ref().filter(|_| commands.node.leads()) else {
                absent = AbsentNodes::default();
                continue;
            };
            let members = peers.members();
            let engine = commands.node.journal.engine();
            if let Some(to) = next_version(&members, engine) {
                self.activate(to).await;
            } else if engine.active >= CLOSES_SESSIONS
                && let Some(node) = absent.expired(
                    &commands.node.journal.nodes(),
                    &members,
                    commands.node.host.now(),
                )
            {
                tracing::info!(target: LOG_TARGET, %node, "the node is no longer a member: closing its session");
                self.commit(Directive::CloseSession { node: node.to_string() }).await;
            }
        }
    }

    /// Closes the sessions of the backup's nodes, if this is the first start after a restore into `dir`. On servers
    /// they would count as members, although none of them can return with its data.
    pub(crate) async fn close_restored_sessions(&self, dir: Option<&Path>) -> Result<(), Fault> {
        let node = &self.0.node;
        let (Some(peers), Some(dir)) = (&node.peers, dir) else { return Ok(()) };
        let is_restored = match RestorePoint::read(&*node.host.files(), dir) {
            Err(error) if may_pass(&error) => {
                return Err(Fault::new(FaultCode::Unreadable, error.to_string()));
            }
            // The start reports a corrupt file when it records the restore.
            read => matches!(read, Ok(Some(_))),
        };
        if !is_restored || node.journal.engine().active < CLOSES_SESSIONS {
            return Ok(());
        }
        for member in peers.members() {
            if member.state == MemberState::Unreachable && member.name != node.name {
                self.commit(Directive::CloseSession { node: member.name.to_string() }).await;
            }
        }
        Ok(())
    }

    /// Tries once to activate the version `to`.
    pub(super) async fn activate(&self, to: u32) {
        let from = self.0.node.journal.engine().active;
        tracing::info!(target: LOG_TARGET, from, to, "all members support a newer engine version: activating it");
        self.commit(Directive::RaiseEngine { to }).await;
    }

    /// Commits `directive` once; the next check tries again if that fails.
    async fn commit(&self, directive: Directive) {
        let committed = async {
            let writes = match directive {
                Directive::RaiseEngine { to } => activation_writes(&self.0, to).await?,
                _ => Writes::default(),
            };
            own_effect::commit(&self.0, writes, Some(directive)).await
        };
        match committed.await {
            Ok(Verdict::Counted { .. }) => {}
            Ok(verdict) => {
                tracing::warn!(target: LOG_TARGET, ?verdict, "the engine rejected a directive")
            }
            Err(fault) => {
                tracing::debug!(target: LOG_TARGET, %fault, "cannot commit a directive; trying again")
            }
        }
    }
}

/// The newest version that all members support, if it is newer than the active one.
pub(super) fn next_version(members: &[MemberStatus], engine: EngineVersions) -> Option<u32> {
    let common = members.iter().map(|member| member.engine_version).min()?;
    let common = if Failpoint::RulesTooEarly.is_active() { engine.supported } else { common };
    Some(common.min(engine.supported)).filter(|to| *to > engine.active)
}

/// The non-members that still have a session, each with the time at which this leader first noticed it.
#[derive(Debug, Default)]
struct AbsentNodes(VecMap<Arc<str>, Duration>);

impl AbsentNodes {
    /// Returns one of `nodes` that has not been a member for [`SESSION_GRACE`].
    fn expired(
        &mut self,
        nodes: &[Arc<str>],
        members: &[MemberStatus],
        now: Duration,
    ) -> Option<Arc<str>> {
        let is_member = |node: &str| members.iter().any(|member| member.name.as_str() == node);
        let absent: Vec<_> = nodes.iter().filter(|node| !is_member(node)).collect();
        self.0.retain(|node, _| absent.contains(&node));
        for node in absent {
            self.0.entry(Arc::clone(node)).or_insert(now);
        }
        let mut all = self.0.iter();
        let expired = all.find(|(_, since)| now.saturating_sub(**since) >= SESSION_GRACE);
        expired.map(|(node, _)| Arc::clone(node))
    }
}

#[cfg(test)]
mod tests {
    use catga_core::NodeName;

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
