//! Turns the pending changes of a saga into the writes of one effect, and notes the commit of that effect.
//!
//! Besides the new events, the effect writes the saga's record. It also keeps one *pointer* for each of the record's
//! *alarms* (due times). A pointer is a small record by which the scheduler finds a due work item.
//!
//! The effect has the condition that the saga's record is unchanged. So if two nodes run the same saga, only one effect
//! counts.

use catga_vocabulary::{Fault, Offset};

use super::Instance;
use crate::command::commit::{Writes, changed_meanwhile};
use crate::command::stored::encode;
use crate::sagas::records::event::SagaEvent;
use crate::sagas::scheduled::QUEUE;
use crate::scheduler::pointer::PointerValue;
use crate::scheduler::time::{Clock, Time};

impl Instance {
    /// True if an effect must be committed before the saga continues or waits.
    pub(crate) fn has_changes(&self) -> bool {
        // This covers new events, since each of them raises the version in the record.
        let is_record_changed =
            self.stored.as_ref().is_some_and(|(_, stored)| *stored != self.record);

        is_record_changed
            || self.failures.has_changes()
            || !self.pending.records.is_empty()
            // The pointers that woke the saga must be deleted. A running saga can leave that to its next effect.
            || (!self.pointers.is_empty() && !self.record.is_running())
    }

    /// Adds the condition to `writes` that the saga's record is still the one that this instance knows.
    pub(crate) fn require_unchanged(&self, writes: &mut Writes) {
        writes.require(self.id.stream().clone(), self.stored_offset());
    }

    /// Takes the writes of the next effect. The caller must then call [`committed`](Self::committed) if the effect
    /// counts, and otherwise load the saga again.
    pub(crate) fn take_writes(&mut self) -> Writes {
        let mut writes = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        self.require_unchanged(&mut writes);

        // Write the failures before encoding the record, since `failures.write` changes the record.
        if self.has_ended() {
            self.failures.clear();
        }
        self.failures.write(&self.id, &mut self.record, &mut writes);

        let key = self.id.stream();
        if self.has_ended() {
            self.record.alarms.clear();
            writes.delete(key.clone());
        } else {
            writes.put(key.clone(), encode(&self.record));
        }

        self.move_pointers(&mut writes);
        writes
    }

    /// Writes a pointer for each new alarm. Deletes the pointers of former alarms, and those that have woken the
    /// worker.
    fn move_pointers(&mut self, writes: &mut Writes) {
        let alarms = &self.record.alarms;
        let former_alarms = self.stored.as_ref().map_or(&[][..], |(_, stored)| &stored.alarms);
        let mut obsolete = std::mem::take(&mut self.pointers);
        if obsolete.is_empty() && *former_alarms == *alarms {
            return;
        }

        let pointer_of = |alarm: &Time| QUEUE.pointer(*alarm, 0, self.id.name());
        for alarm in alarms {
            let key = pointer_of(alarm);
            // The scheduler may have woken the saga for an alarm that the saga does not find due yet, for example after
            // a clock was set back. Write that pointer again, so that the scheduler wakes the saga again.
            let came_early = alarm.clock() != Clock::Ready && obsolete.contains(&key);
            obsolete.retain(|other| *other != key);
            if came_early || !former_alarms.contains(alarm) {
                writes.put(key, PointerValue::of(*alarm, ""));
            }
        }

        // Alarms with the same clock and time have the same pointer, even if their other fields differ.
        let is_kept = |former: &Time| {
            alarms.iter().any(|alarm| alarm.clock() == former.clock() && alarm.ms == former.ms)
        };
        obsolete.extend(former_alarms.iter().filter(|former| !is_kept(former)).map(pointer_of));
        obsolete.sort();
        obsolete.dedup();
        for key in obsolete {
            writes.delete(key);
        }
    }

    /// Notes that the effect from [`take_writes`](Self::take_writes) was committed at `offset`. Logs an error if that
    /// effect has blocked the saga.
    pub(crate) fn committed(&mut self, offset: Offset) {
        let was_blocked = self.stored.as_ref().is_some_and(|(_, stored)| stored.block.is_some());
        if !was_blocked && let Some(block) = &self.record.block {
            let state = self.record.state().as_str();
            let correlation_id = self.history.began.context.correlation.as_deref();
            tracing::error!(
                saga = %self.id,
                state,
                reason = block.reason,
                correlation_id,
                "a saga is blocked; see `sagas show`"
            );
        }

        self.stored = (!self.has_ended()).then(|| (offset, self.record.clone()));
    }

    /// Like [`committed`](Self::committed), for the first effect of a saga. Also sets the fields that
    /// [`load`](Self::load) would derive from the offset, so that the saga can go on without being loaded.
    pub(crate) fn begun(&mut self, offset: Offset) {
        self.committed(offset);
        self.loaded_upto = offset;
        self.history.began.events_from.get_or_insert(offset.0);
    }

    /// The writes that add only `event` to the stored saga, without changing this instance.
    ///
    /// The worker adds this draft to the effect of a step's command whose handler takes a `Tx`. The command's changes
    /// and the step's result then commit together. If the handler runs again or the effect fails, the draft is just
    /// dropped.
    ///
    /// A draft is used when the saga's function must not get the result before the commit, for example while other
    /// attempts are running.
    pub(crate) fn draft(&self, event: Option<&SagaEvent>) -> Writes {
        let mut draft = Self::of_record(self.id.clone(), self.stored.clone());
        if let Some(event) = event {
            draft.append(event);
        }
        draft.take_writes()
    }

    /// Notes that a [`draft`](Self::draft) was committed at `offset`. If the draft had an event, the caller must
    /// already have pushed the same event to this instance. This method removes it from the pending writes, so that it
    /// is not written twice.
    ///
    /// Fails if the number of pushed events differs from the draft's. The record's version would not match the stream
    /// then, so the saga must be loaded again.
    pub(crate) fn draft_committed(&mut self, offset: Offset, has_event: bool) -> Result<(), Fault> {
        if self.pending.events.len() != usize::from(has_event) {
            return Err(changed_meanwhile());
        }

        self.pending.events.clear();
        self.pending_bytes = 0;
        if let Some((stored_offset, stored)) = &mut self.stored {
            *stored_offset = offset;
            stored.version = self.record.version;
        }
        Ok(())
    }
}
