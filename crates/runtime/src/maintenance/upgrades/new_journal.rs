//! Activates the engine version of a new journal before its first command, which would otherwise lose its metadata.
//! The same effect records the salt of `saga.id` and the secret of the journal, so that no crash separates them.

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, FaultCode, NO_CONTEXT, Offset, SessionId};
use catga_engine::FIRST_ENGINE_VERSION;
use catga_journal::{Journal, Survives};

use super::engine_upgrade::{EngineUpgrade, next_version};
use super::single_node_upgrade::SingleNodeUpgrade;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::{MemberState, MemberStatus};

const LOG_TARGET: &str = "catga_runtime::upkeep::new_journal";

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a start waits for an unreachable member, whose version may only be unknown.
const UNREACHABLE_WAIT: Duration = Duration::from_secs(6);

/// A journal that begins with a lower engine version must stay usable for older builds, so it gets no salt.
const HAS_SALT: u32 = 5;

/// True if the journal has the first engine version, and has recorded nothing but sessions.
pub(crate) async fn is_new(journal: &dyn Journal) -> bool {
    if journal.engine().active != FIRST_ENGINE_VERSION {
        return false;
    }
    for offset in 1..=journal.applied().get().0 {
        let outcome = journal.outcome(Offset(offset)).await;
        if !outcome.is_ok_and(|it| it.message_id.session == SessionId::default()) {
            return false;
        }
    }
    true
}

/// What any journal records when it activates `version`.
pub(super) async fn activation_writes(commands: &Commands, version: u32) -> Result<Writes, Fault> {
    let mut writes = salt_writes(commands, version).await;
    writes.append(commands.secrets.writes(version).await?);
    Ok(writes)
}

/// Records the salt of `saga.id` in a new journal.
///
/// A journal in memory gets none. It is new at each start, so a client that repeats its order after a restart would be
/// charged under a second id.
async fn salt_writes(commands: &Commands, version: u32) -> Writes {
    let journal = &*commands.node.journal;
    // A Redis that does not sync guarantees nothing either, but it outlasts a restart of its nodes.
    let is_in_memory =
        journal.guarantees().survives == Survives::Nothing && commands.node.peers.is_none();
    if version >= HAS_SALT && !is_in_memory && is_new(journal).await {
        return commands.saga_salt.writes(&*commands.node.host);
    }
    Writes::default()
}

/// Ready once a new journal has the version that all members support.
///
/// # Errors
/// When no leader activates it within `limits.start_wait`.
pub(crate) async fn activate_version(commands: &Arc<Commands>) -> Result<(), Fault> {
    let node = &commands.node;
    let journal = &*commands.node.journal;
    let Some(peers) = &node.peers else {
        if let Some(upgrade) = SingleNodeUpgrade::of(commands)
            && is_new(journal).await
            && let Err(fault) = upgrade.activate().await
        {
            tracing::warn!(target: LOG_TARGET, %fault, "cannot activate the engine version of this build; trying again");
        }
        return Ok(());
    };
    let is_older = |member: &MemberStatus| {
        member.engine_version == FIRST_ENGINE_VERSION && member.state != MemberState::Unreachable
    };
    let is_due = || {
        let engine = journal.engine();
        engine.active == FIRST_ENGINE_VERSION
            && engine.supported > engine.active
            && !peers.members().iter().any(is_older)
    };
    // A node without a session has a full journal, and serves only reads.
    if !commands.ids.has_session() || !is_due() || !is_new(journal).await {
        return Ok(());
    }
    let began = node.host.now();
    while is_due() {
        if let Some(fault) = journal.failure() {
            return Err(fault);
        }
        let waited = node.host.now().saturating_sub(began);
        match next_version(&peers.members(), journal.engine()) {
            None if waited >= UNREACHABLE_WAIT => {
                // The journal will not be new any more when that member returns.
                let writes = salt_writes(commands, journal.engine().supported).await;
                if !node.leads() || writes.records.is_empty() {
                    break;
                }
                let recorded = commands.committer.commit_writes(writes, &NO_CONTEXT).await;
                if recorded.is_ok() || waited >= node.limits.start_wait {
                    return recorded.map(drop);
                }
            }
            Some(_) if waited >= node.limits.start_wait => {
                let message = format!(
                    "no leader has activated the engine version of the new cluster within {:?}; make sure that a \
                     majority of its members is running",
                    node.limits.start_wait
                );
                return Err(Fault::new(FaultCode::LogUnavailable, message));
            }
            Some(to) if node.leads() => EngineUpgrade(commands.clone()).activate(to).await,
            _ => {}
        }
        let applied = journal.applied();
        let until = node.host.now() + CHECK_INTERVAL;
        let next = applied.get().next();
        if is_due() && node.deadlines.by(until, applied.reach(next)).await == Ok(false) {
            return Err(Fault::new(FaultCode::LogUnavailable, "the journal is closed"));
        }
    }
    Ok(())
}
