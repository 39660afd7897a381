//! Commits a series of internal effects (those without a caller) in order, without waiting for one verdict before
//! proposing the next effect.
//!
//! Imports of history and copies from other applications use this, so that many effects share the syncs of the log.
//! A condition chains each effect to its predecessor. So if one effect does not count, no later effect counts either.

use std::time::Duration;

use catga_engine::{InvalidEffect, Verdict};
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Condition, Fault};

use super::{Committer, InternalEffect};
use crate::command::faults::{in_doubt, invalid_effect};

impl Committer {
    /// Commits `effects` in order, on the leader. Returns false if one of them has conflicted.
    ///
    /// Each effect must have events. If the last event of one effect goes to stream S, the next effect counts only if
    /// that event is still the newest in S.
    pub(crate) async fn commit_chain(
        &self,
        effects: Vec<InternalEffect<'_>>,
    ) -> Result<bool, Fault> {
        let delay = effects
            .iter()
            .find_map(|effect| self.shields.wait(&effect.events, None, Duration::MAX));
        if let Some(delay) = delay {
            delay.await;
        }
        self.ids.check_session()?;

        let mut after_previous = None;
        let mut proposed = Vec::new();
        for internal in effects {
            let session_guard = self.ids.take(None);
            let mut effect = self.internal_effect(internal, &session_guard);
            let stream = effect.events.last().expect("each effect has events").stream.clone();
            let after_this = Condition::WrittenBy { stream, attempt: effect.attempt };
            if let Some(condition) = after_previous.replace(after_this) {
                effect.conditions.push(condition);
            }
            if Failpoint::CopyWithoutCondition.is_active() {
                effect.conditions.clear();
            }
            proposed.push((session_guard, self.node.journal.commit(effect)));
        }

        let until = self.node.host.now().saturating_add(self.node.limits.deadline);
        for (session_guard, pending) in proposed {
            let committed = match self.node.deadlines.by(until, pending).await {
                Ok(answer) => answer?,
                Err(_) => return Err(in_doubt("the journal did not answer in time")),
            };
            match committed.verdict {
                Verdict::Counted { .. } | Verdict::Duplicate { .. } => {}
                // The remaining effects depend on this one, so none of them can count.
                Verdict::Conflict { .. } => return Ok(false),
                Verdict::Invalid(why) => {
                    // The journal has closed this node's session, so the node needs a new one.
                    if why == InvalidEffect::Expired {
                        self.ids.note_unknown(session_guard.id);
                    }
                    return Err(invalid_effect(session_guard.id, None, why));
                }
            }
        }
        Ok(true)
    }
}
