use catga_core::{Condition, Fault};
use catga_engine::{InvalidEffect, Verdict};
use catga_journal::failpoints::Failpoint;

use super::{Committer, InternalEffect};
use crate::command::faults::{in_doubt, invalid_effect};

impl Committer {
    /// Commits effects that have events, on the leader, without waiting in between. Each counts only if the last event
    /// of the one before it is still the last of its stream. Returns false if one has conflicted.
    pub(crate) async fn commit_chain(
        &self,
        effects: Vec<InternalEffect<'_>>,
    ) -> Result<bool, Fault> {
        self.ids.check_session()?;
        let mut previous = None;
        let mut proposed = Vec::new();
        for internal in effects {
            let guard = self.ids.take(None);
            let mut effect = self.internal_effect(internal, &guard);
            let stream = effect.events.last().expect("each effect has events").stream.clone();
            let written = Condition::WrittenBy { stream, attempt: effect.attempt };
            effect.conditions.extend(previous.replace(written));
            if Failpoint::CopyWithoutCondition.is_active() {
                effect.conditions.clear();
            }
            proposed.push((guard, self.node.journal.commit(effect)));
        }
        let until = self.node.host.now().saturating_add(self.node.limits.deadline);
        for (guard, pending) in proposed {
            let committed = self.node.deadlines.by(until, pending).await;
            match committed.map_err(|_| in_doubt("the journal did not answer in time"))??.verdict {
                Verdict::Counted { .. } | Verdict::Duplicate { .. } => {}
                Verdict::Conflict { .. } => return Ok(false),
                Verdict::Invalid(why) => {
                    if why == InvalidEffect::Expired {
                        self.ids.note_unknown(guard.id);
                    }
                    return Err(invalid_effect(guard.id, None, why));
                }
            }
        }
        Ok(true)
    }
}
