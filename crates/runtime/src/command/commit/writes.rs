//! The building blocks of an effect: events, changes of records, and conditions.
//!
//! The scheduler and other features collect their changes in [`Writes`]. They commit these as an effect of their own,
//! or [join](JoinedWork) them to the effect of a command. For example, the record of a job is removed by the same
//! effect that records the events of its command, so the command cannot take effect twice.

use bytes::Bytes;
use catga_engine::{Effect, RecordWrite};
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Condition, Fault, FaultCode, NewEvent, Offset, StreamName};

use crate::command::jobs::Cause;

/// The events, records and conditions of an effect.
#[derive(Clone, Debug, Default)]
pub(crate) struct Writes {
    pub(crate) events: Vec<NewEvent>,
    pub(crate) records: Vec<RecordWrite>,
    pub(crate) conditions: Vec<Condition>,
}

impl Writes {
    /// Sets the record `key` to `value`.
    pub(crate) fn put(&mut self, key: StreamName, value: Bytes) {
        self.records.push(RecordWrite { key, value: Some(value) });
    }

    /// Deletes the record `key`.
    pub(crate) fn delete(&mut self, key: StreamName) {
        self.records.push(RecordWrite { key, value: None });
    }

    /// Adds the condition that the record `key` was last written at `offset`. Without an offset, the record must not
    /// exist.
    pub(crate) fn require(&mut self, key: StreamName, offset: Option<Offset>) {
        self.conditions.push(Condition::RecordAt { key, offset });
    }

    /// Adds the `other` writes after these.
    pub(crate) fn append(&mut self, other: Self) {
        self.events.extend(other.events);
        self.records.extend(other.records);
        self.conditions.extend(other.conditions);
    }

    /// Merges these writes into the effect of a handler.
    ///
    /// These records go first, so that the handler wins if it writes the same key. These conditions go last, so that
    /// the handler's conditions keep the indexes by which a conflict names them.
    pub(crate) fn join(self, effect: &mut Effect) {
        effect.events.extend(self.events);
        effect.records.splice(0..0, self.records);
        effect.conditions.extend(self.conditions);
    }
}

/// A work item that runs a command, and whose own writes join the effect of that command. Examples are a job and the
/// step of a saga.
pub(crate) struct JoinedWork<'a> {
    /// A text that names the work item. The ids of the command's jobs derive from it.
    pub(crate) origin: &'a str,
    /// The event or command that the command's jobs name as their cause; `None` if that is this command itself.
    pub(crate) cause: Option<&'a Cause>,
    /// Makes the work item's writes from the answer of the handler. It is called once for each attempt.
    pub(crate) writes: &'a (dyn Fn(StepResult) -> Result<Writes, Fault> + Sync),
}

catga_vocabulary::format_by!(Debug for JoinedWork<'_>, |work, f| f.debug_tuple("JoinedWork").field(&work.origin).finish());

/// The fault of writes whose conditions do not hold.
#[cold]
pub(crate) fn changed_meanwhile() -> Fault {
    Fault::new(
        FaultCode::Contention,
        "the job, saga or inbox offset was changed concurrently; read its current state and try again",
    )
}
