//! Raises a new or an old journal to [`OLDEST_WRITTEN_ENGINE_VERSION`], before the node uses its session.
//!
//! The leader commits the effect, and the followers wait for it. The leader does not ask what the members support: each
//! build that may run beside this one supports that version, whatever a stopped member has last reported.
//!
//! The same effect records the journal's *secret*, a random key for ids and hashes that callers must not be able to
//! compute. So no crash can leave the version active without it. It also [marks](former_keys::mark) from where on
//! keys have their present owners. An old journal keeps the secret and the mark that it has.
//!
//! From this effect on, keys are [stamped](key_stamps). No build without stamps can read beyond it, so none repeats an
//! attempt under another key.

use std::time::Duration;

use bytes::Bytes;
use catga_engine::{
    Directive, Effect, FIRST_ENGINE_VERSION, OLDEST_WRITTEN_ENGINE_VERSION, Verdict,
};
use catga_journal::Journal;
use catga_vocabulary::{
    AttemptId, Fault, FaultCode, MessageId, Offset, SessionId, StreamName, Timestamp,
};

use crate::base::context::NodeContext;
use crate::base::key_stamps;
use crate::command::admission::former_keys;
use crate::command::faults::in_doubt;
use crate::command::secrets::Secrets;

/// The longest pause between two checks of whether this node leads, and so between two attempts.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The sequence of the effect in the node's session. The sequences of all other effects begin at 1.
const SEQUENCE: u64 = 0;

/// Returns once the journal has at least the oldest engine version that this build writes.
///
/// # Errors
/// When the journal is full or has failed, or no leader raises it within `limits.start_wait`.
pub(super) async fn raise(
    node: &NodeContext,
    secrets: &Secrets,
    session: SessionId,
) -> Result<(), Fault> {
    let journal = &*node.journal;
    let until = node.host.now().saturating_add(node.limits.start_wait);
    loop {
        // Read before the version, so that the wait below cannot miss the effect.
        let next_offset = journal.applied().get().next();
        let active = journal.engine().active;
        if active >= OLDEST_WRITTEN_ENGINE_VERSION {
            return Ok(());
        }
        if let Some(fault) = journal.failure() {
            return Err(fault);
        }
        if node.host.now() >= until {
            return Err(not_raised(active, node.limits.start_wait));
        }

        if node.runs_here() {
            match commit(node, secrets, session, until).await {
                Ok(()) => {}
                // A disk may stay full for long, and the node can serve reads meanwhile.
                Err(fault) if fault.code() == FaultCode::StorageFull => return Err(fault),
                Err(fault) => {
                    tracing::warn!(node = %node.name, %fault, "cannot raise the engine version; trying again");
                }
            }
        }

        let next_check = node.host.now() + CHECK_INTERVAL;
        if node.deadlines.by(next_check, journal.applied().reach(next_offset)).await == Ok(false) {
            let closed = || Fault::new(FaultCode::LogUnavailable, "the journal is closed");
            return Err(journal.failure().unwrap_or_else(closed));
        }
    }
}

/// Makes one attempt to commit the effect. It changes nothing if another leader has recorded it meanwhile.
async fn commit(
    node: &NodeContext,
    secrets: &Secrets,
    session: SessionId,
    until: Duration,
) -> Result<(), Fault> {
    let engine = node.journal.engine();
    let is_new = is_new(&*node.journal).await;
    let mut writes = secrets.writes().await?;
    if former_keys::marked_at(&*node.journal).await?.is_none() {
        writes.append(former_keys::mark(is_new));
    }
    let stamps_mark = StreamName::from_stored(key_stamps::MARK);
    writes.require(stamps_mark.clone(), None);
    writes.put(stamps_mark, Bytes::new());
    // A new journal of a single node has no build to roll back to, and no member to wait for.
    let to = if is_new && node.peers.is_none() {
        engine.supported
    } else {
        OLDEST_WRITTEN_ENGINE_VERSION
    };

    let id = MessageId::new(session, SEQUENCE);
    let mut effect = Effect::new(id, AttemptId { message: id, term: 0, sequence: 0 });
    effect.at = Timestamp::from_millis(node.host.wall_ms());
    effect.records = writes.records;
    effect.conditions = writes.conditions;
    effect.directive = Some(Directive::RaiseEngine { to });

    let committed = node.deadlines.by(until, node.journal.commit(effect)).await;
    let committed = committed.map_err(|_| in_doubt("the journal did not answer in time"))??;
    if !is_new && matches!(committed.verdict, Verdict::Counted { .. }) {
        tracing::info!(
            from = engine.active,
            to,
            "raised the engine version: builds that do not support it cannot open the data"
        );
    }
    Ok(())
}

/// True if the journal has the first engine version, and has recorded only the effects that open sessions.
async fn is_new(journal: &dyn Journal) -> bool {
    if journal.engine().active != FIRST_ENGINE_VERSION {
        return false;
    }
    for offset in 1..=journal.applied().get().0 {
        // An effect that opens a session has the default session id, since it belongs to no session itself.
        let outcome = journal.outcome(Offset(offset)).await;
        if !outcome.is_ok_and(|outcome| outcome.message_id.session == SessionId::default()) {
            return false;
        }
    }
    true
}

#[cold]
fn not_raised(active: u32, waited: Duration) -> Fault {
    let message = format!(
        "the journal has engine version {active}, and no leader has prepared it for this build \
         within {waited:?}; make sure that a majority of the members runs this build, and has free disk space"
    );
    Fault::new(FaultCode::LogUnavailable, message)
}
