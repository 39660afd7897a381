//! Schedules: commands that the leader sends at the times of a cron expression.
//!
//! Each schedule owns one record with its last occurrence. The wall time goes in, and a send for each occurrence comes
//! out.

mod cron;
mod dialect;
mod firing;
#[cfg(test)]
mod fuzz;
mod occurrence;
mod status;

use catga_core::{Command, EncodedCommand, Fault, Offset, StreamName, Timestamp};
use catga_host::BoxFuture;
use catga_journal::Journal;
use prost::Message;

use self::cron::Cron;
pub(crate) use self::occurrence::Occurrence;
pub use self::status::ScheduleStatus;
pub(crate) use self::status::Schedules;
use super::SendRuntime;
use crate::command::catalog::Catalog;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};
use crate::{Finding, FindingCode, StartFault};

pub(crate) const PREFIX: &str = "catga.schedule/";

/// The maximum delay of an occurrence with [`Missed::None`]. A longer delay also causes a health warning.
pub(crate) const LATE_MAX_MS: u64 = 60_000;

const NAME_BYTES_MAX: usize = 128;

type MakeCommand = Box<dyn Fn(Timestamp) -> Result<EncodedCommand, Fault> + Send + Sync>;

/// Fires a schedule. Only a program with a schedule has such a pointer, and so that code and the time zones.
type Run = for<'a> fn(&'a CheckedSchedule, &'a SendRuntime) -> BoxFuture<'a, Result<(), Fault>>;

/// A command that is sent once at each time of a cron expression, whichever node leads.
///
/// ```
/// # use catga::prelude::*;
/// use catga::{Missed, Schedule};
///
/// #[derive(Command, Serialize, Deserialize)]
/// #[command(name = "books.close")]
/// struct CloseBooks { day: Timestamp }
///
/// let nightly = Schedule::new("close-books", "0 3 * * * Europe/Berlin", |day| CloseBooks { day });
/// let builder = Catga::builder().schedule_with(nightly.missed(Missed::All));
/// ```
pub struct Schedule {
    name: String,
    text: String,
    cron: Result<Cron, String>,
    missed: Missed,
    command: &'static str,
    make: MakeCommand,
    run: Run,
}

/// Which occurrences of a [`Schedule`] run late, after a pause, a time without a leader or a slow previous occurrence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Missed {
    /// The latest one. After a pause of its sends, as [`All`](Self::All).
    #[default]
    One,
    /// The latest 100, oldest first.
    All,
    /// The latest one, if it can be sent at most a minute late.
    None,
}

/// A valid schedule.
pub(crate) struct CheckedSchedule {
    pub(crate) name: String,
    cron: Cron,
    missed: Missed,
    pub(super) command: &'static str,
    make: MakeCommand,
    pub(super) run: Run,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ScheduleRecord {
    #[prost(string, tag = "1")]
    pub(crate) cron: String,
    /// The occurrences up to this wall time are sent or skipped.
    #[prost(uint64, tag = "2")]
    upto_ms: u64,
    /// The last occurrence that was sent.
    #[prost(uint64, optional, tag = "3")]
    last_ms: Option<u64>,
    /// The id of its send.
    #[prost(string, tag = "4")]
    send: String,
    #[prost(fixed64, tag = "5")]
    pub(crate) incarnation: u64,
    /// The name of the command of the last send.
    #[prost(string, tag = "6")]
    command: String,
    /// The message of the finding, if the last occurrence that has run has not succeeded.
    #[prost(string, optional, tag = "7")]
    rejected: Option<String>,
    /// The same if the command of the last occurrence could not be made.
    #[prost(string, optional, tag = "8")]
    skipped: Option<String>,
    /// The wall time at which an operator has requested an extra occurrence, until that is sent.
    #[prost(uint64, optional, tag = "9")]
    extra_ms: Option<u64>,
    /// The wall time at which `cron` was replaced, while it has occurrences left from before.
    #[prost(uint64, optional, tag = "10")]
    edited_ms: Option<u64>,
    /// The start of the first pause of its sends that it has not made up for.
    #[prost(uint64, optional, tag = "11")]
    held_ms: Option<u64>,
}

impl ScheduleRecord {
    async fn read(
        journal: &dyn Journal,
        key: &StreamName,
    ) -> Result<(Option<Offset>, Self), Fault> {
        let (offset, record) = read(journal, key).await?.unzip();
        Ok((
            offset,
            record.unwrap_or(Self { incarnation: journal.incarnation(), ..Self::default() }),
        ))
    }

    /// Replaces the record, on condition that it is still at `offset`.
    fn writes(&self, key: &StreamName, offset: Option<Offset>) -> Writes {
        let mut writes = Writes::default();
        writes.require(key.clone(), offset);
        writes.put(key.clone(), encode(self));
        writes
    }

    pub(crate) fn into_findings(self, name: &str) -> impl Iterator<Item = Finding> {
        [
            (FindingCode::ScheduleSkipped, self.skipped),
            (FindingCode::ScheduleRejected, self.rejected),
        ]
        .into_iter()
        .filter_map(move |(code, text)| Some(code.finding(text?).with("schedule", name)))
    }
}

pub(crate) fn key(name: &str) -> StreamName {
    StreamName::from_stored(format!("{PREFIX}{name}"))
}

impl Schedule {
    /// A schedule whose `command` gets the time of each occurrence.
    ///
    /// `cron` has five fields, or six with the seconds first, and then an optional IANA time zone; the default is UTC.
    /// The node does not start if it is invalid.
    pub fn new<C: Command>(
        name: impl Into<String>,
        cron: &str,
        command: impl Fn(Timestamp) -> C + Send + Sync + 'static,
    ) -> Self {
        Self {
            name: name.into(),
            text: cron.to_owned(),
            cron: Cron::parse(cron),
            missed: Missed::default(),
            command: C::NAME,
            make: Box::new(move |at| EncodedCommand::of(&command(at))),
            run: CheckedSchedule::run_boxed,
        }
    }

    /// Sets which missed occurrences run, by default [`Missed::One`].
    #[must_use]
    pub fn missed(self, missed: Missed) -> Self {
        Self { missed, ..self }
    }

    pub(crate) fn check(
        self,
        catalog: &Catalog,
        others: &[CheckedSchedule],
    ) -> Result<CheckedSchedule, StartFault> {
        let Self { name, text, cron, missed, command, make, run } = self;
        let value = format!("{name:?} at {text:?}");
        let invalid = |why| StartFault::BadOption { option: "schedule", value: value.clone(), why };
        if name.trim().is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(invalid(format!("its name must have 1 to {NAME_BYTES_MAX} bytes")));
        }
        if others.iter().any(|other| other.name == name) {
            return Err(invalid("another schedule has this name".to_owned()));
        }
        catalog.check_source_of(command).map_err(invalid)?;
        Ok(CheckedSchedule { name, cron: cron.map_err(invalid)?, missed, command, make, run })
    }
}

catga_core::debug_struct!(Schedule, |it| name: it.name, cron: it.text);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::stored::decode;

    /// The golden journals lack an edit during a pause.
    #[test]
    fn the_stored_times_of_an_edit_and_of_paused_sends_are_read() {
        let stored = bytes::Bytes::from_static(&[1, 0x50, 7, 0x58, 9]);
        let record: ScheduleRecord = decode(&key("news"), &stored).expect("it is readable");
        assert_eq!((record.edited_ms, record.held_ms), (Some(7), Some(9)));
    }
}
