//! The record that the journal has for each schedule, under the key `catga.schedule/NAME`.
//!
//! It says how far the schedule has got, so that a new leader neither repeats nor loses an *occurrence*: a time of the
//! cron expression, at which the schedule sends its command.

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, StreamName};
use prost::Message;

use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::{Finding, FindingCode};

pub(crate) const PREFIX: &str = "catga.schedule/";

/// The stored state of one schedule.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ScheduleRecord {
    /// The normalized expression that is in effect. If a new release changes the expression, the former one stays here
    /// until all its missed occurrences are sent or skipped.
    #[prost(string, tag = "1")]
    pub(crate) cron: String,
    /// The occurrences up to this wall time are sent or skipped.
    #[prost(uint64, tag = "2")]
    pub(super) upto_ms: u64,
    /// The wall time of the last occurrence that was sent.
    #[prost(uint64, optional, tag = "3")]
    pub(super) last_ms: Option<u64>,
    /// The id of the last occurrence's job. It is also the name of that job, and the key of its saga.
    #[prost(string, tag = "4")]
    pub(super) job: String,
    /// The journal's incarnation (a number that changes with each restore) when the record was created. See
    /// [`restore`](crate::scheduler::restore).
    #[prost(fixed64, tag = "5")]
    pub(crate) incarnation: u64,
    /// The name of the command of the last job.
    #[prost(string, tag = "6")]
    pub(super) command: String,
    /// The message of the finding `schedule-rejected`. It is set if the saga of the last occurrence did not succeed.
    #[prost(string, optional, tag = "7")]
    pub(super) rejected: Option<String>,
    /// The message of the finding `schedule-skipped`. Only a former release sets it, which skipped an occurrence whose
    /// command could not be made.
    #[prost(string, optional, tag = "8")]
    pub(super) skipped: Option<String>,
    /// The wall time at which an operator has requested an extra occurrence. It is cleared when that occurrence is
    /// sent.
    #[prost(uint64, optional, tag = "9")]
    pub(super) extra_ms: Option<u64>,
    /// The wall time at which a new release changed the expression. It is set only while `cron`, the former expression,
    /// still has unsent occurrences from before that time.
    #[prost(uint64, optional, tag = "10")]
    pub(super) edited_ms: Option<u64>,
    /// The wall time at which an operator paused the command's jobs. It is cleared once `upto_ms` has reached the end
    /// of the pause. If another pause begins before that, this stays the start of the first pause.
    #[prost(uint64, optional, tag = "11")]
    pub(super) held_ms: Option<u64>,
}

impl ScheduleRecord {
    /// Reads the record at `key`, with its offset. A schedule without a record gets an empty one, and no offset.
    pub(super) async fn read(
        journal: &dyn Journal,
        key: &StreamName,
    ) -> Result<(Option<Offset>, Self), Fault> {
        let (offset, record) = read(journal, key).await?.unzip();
        let empty = Self { incarnation: journal.incarnation(), ..Self::default() };
        Ok((offset, record.unwrap_or(empty)))
    }

    /// The writes that store this record, on condition that the stored one is still at `offset`.
    pub(super) fn writes(&self, key: &StreamName, offset: Option<Offset>) -> Writes {
        let mut writes = Writes::default();
        writes.require(key.clone(), offset);
        writes.put(key.clone(), encode(self));
        writes
    }

    /// The findings about a skipped and a rejected occurrence of the schedule `name`.
    pub(crate) fn into_findings(self, name: &str) -> impl Iterator<Item = Finding> {
        let messages = [
            (FindingCode::ScheduleSkipped, self.skipped),
            (FindingCode::ScheduleRejected, self.rejected),
        ];
        messages
            .into_iter()
            .filter_map(move |(code, message)| Some(code.finding(message?).with("schedule", name)))
    }
}

/// The key of the record of the schedule `name`.
pub(crate) fn key(name: &str) -> StreamName {
    StreamName::from_stored(format!("{PREFIX}{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::stored::decode;

    /// The journals in `tests/golden` have no schedule that was edited during a pause, so they miss these two fields.
    #[test]
    fn the_stored_times_of_an_edit_and_of_paused_sends_are_read() {
        let stored = bytes::Bytes::from_static(&[1, 0x50, 7, 0x58, 9]);
        let record: ScheduleRecord = decode(&key("news"), &stored).expect("it is readable");
        assert_eq!((record.edited_ms, record.held_ms), (Some(7), Some(9)));
    }
}
