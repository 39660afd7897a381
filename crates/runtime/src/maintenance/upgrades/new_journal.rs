//! Activates the engine version of a new journal while the node starts, before the first command runs.
//!
//! Each journal begins with engine version 1, under which the history keeps only part of a command's metadata. If the
//! activation were left to the background tasks, the first commands would lose their metadata.
//!
//! The effect that activates the version also records two random values: the *salt* that is mixed into the ids from
//! `saga.id`, and the journal's *secret*, a key for ids and hashes that callers must not be able to compute. All three
//! share one effect, so that no crash can leave the version active without them.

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

/// The longest time between two looks at the members, while a start waits for the activation.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a start waits for an unreachable member. Such a member may support the new version, and just not have
/// reported that yet.
const UNREACHABLE_WAIT: Duration = Duration::from_secs(6);

/// A new journal gets a salt only if it activates at least this engine version. With a lower version, the journal must
/// stay usable for older builds, which do not support salts.
const HAS_SALT: u32 = 5;

/// True if the journal has the first engine version, and has recorded nothing but the effect with which each starting
/// node opens its session (the sequence of that node's message ids).
pub(crate) async fn is_new(journal: &dyn Journal) -> bool {
    if journal.engine().active != FIRST_ENGINE_VERSION {
        return false;
    }
    for offset in 1..=journal.applied().get().0 {
        // An effect that opens a session has the default session id, since it belongs to no session itself.
        let outcome = journal.outcome(Offset(offset)).await;
        let opens_session =
            outcome.is_ok_and(|outcome| outcome.message_id.session == SessionId::default());
        if !opens_session {
            return false;
        }
    }
    true
}

/// Returns the writes for the effect that activates `version`, in a new journal or an old one. They record the salt and
/// the secret of the journal, each only if the journal needs it.
pub(super) async fn activation_writes(commands: &Commands, version: u32) -> Result<Writes, Fault> {
    let mut writes = salt_writes(commands, version).await;
    writes.append(commands.secrets.writes(version).await?);
    Ok(writes)
}

/// Returns the writes that record the salt of `saga.id`. They are empty unless the journal is new.
///
/// A journal in memory gets no salt, since it is new at each start. Each start would draw another salt, and so change
/// the ids from `saga.id`. A client that repeats its order after a restart would then be charged again, under a second
/// payment id.
async fn salt_writes(commands: &Commands, version: u32) -> Writes {
    let journal = &*commands.node.journal;
    // `Survives::Nothing` alone does not mean memory. A Redis server that does not sync gives the same guarantee, but
    // its journal outlasts a restart of the nodes. `peers` tells the two apart: it is `Some` for Redis, and `None` for
    // memory.
    let is_in_memory =
        journal.guarantees().survives == Survives::Nothing && commands.node.peers.is_none();
    if version >= HAS_SALT && !is_in_memory && is_new(journal).await {
        return commands.saga_salt.writes(&*commands.node.host);
    }
    Writes::default()
}

/// Waits until a new journal has the engine version that all members support. The leader activates that version here,
/// and the followers wait for its effect.
///
/// Returns at once if the journal is not new. Also returns without an activation if a member supports only the first
/// version, or stays unreachable for [`UNREACHABLE_WAIT`].
///
/// # Errors
/// When no leader activates the version within `limits.start_wait`, or the journal fails.
pub(crate) async fn activate_version(commands: &Arc<Commands>) -> Result<(), Fault> {
    let node = &commands.node;
    let journal = &*node.journal;

    // A single node waits for no member. If its activation fails, the task `SingleNodeUpgrade` tries again.
    let Some(peers) = &node.peers else {
        if let Some(upgrade) = SingleNodeUpgrade::of(commands)
            && is_new(journal).await
            && let Err(fault) = upgrade.activate().await
        {
            tracing::warn!(%fault, "cannot activate the engine version of this build; trying again");
        }
        return Ok(());
    };

    // An unreachable member may not have reported its version yet, so it does not count as an old build.
    let runs_old_build = |member: &MemberStatus| {
        member.engine_version == FIRST_ENGINE_VERSION && member.state != MemberState::Unreachable
    };
    let expects_activation = || {
        let engine = journal.engine();
        engine.active == FIRST_ENGINE_VERSION
            && engine.supported > engine.active
            && !peers.members().iter().any(runs_old_build)
    };
    // A node without a session need not wait. It could not open one because the journal is full, and serves only reads.
    if !commands.ids.has_session() || !expects_activation() || !is_new(journal).await {
        return Ok(());
    }

    let began = node.host.now();
    while expects_activation() {
        if let Some(fault) = journal.failure() {
            return Err(fault);
        }

        let waited = node.host.now().saturating_sub(began);
        match next_version(&peers.members(), journal.engine()) {
            // A member stays unreachable, so this node starts with the first version. Before that, the leader records
            // the salt, without an activation. Only a new journal gets a salt, and this one will no longer be new when
            // the member returns.
            None if waited >= UNREACHABLE_WAIT => {
                let writes = salt_writes(commands, journal.engine().supported).await;
                if !node.leads() || writes.records.is_empty() {
                    break;
                }
                let recorded = commands.committer.commit_writes(writes, &NO_CONTEXT).await;
                // A failed commit is repeated until the start runs out of time.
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
            Some(version) if node.leads() => {
                EngineUpgrade(commands.clone()).activate(version).await
            }
            // This node still waits for an unreachable member, or for the leader.
            _ => {}
        }

        // Wait for the next effect, which may be the activation. Wait at most `CHECK_INTERVAL`, since the members and
        // the leader can also change without an effect.
        let applied = journal.applied();
        let until = node.host.now() + CHECK_INTERVAL;
        let next_offset = applied.get().next();
        if expects_activation() {
            let is_closed = node.deadlines.by(until, applied.reach(next_offset)).await == Ok(false);
            if is_closed {
                return Err(Fault::new(FaultCode::LogUnavailable, "the journal is closed"));
            }
        }
    }
    Ok(())
}
