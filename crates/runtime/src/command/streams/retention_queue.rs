//! Writes and parses the entries of the retention queues, which say when the old events of a stream may be forgotten.
//!
//! An entry is an empty record with the key `catga.agenda/forget/QUEUE/TIME/VERSION/STREAM`. The numbers are
//! hexadecimal. The time has a fixed width, so that the order of the keys is the order in which the entries are due.
//! `maintenance/retention` reads the entries, and forgets the events.

use std::fmt::Write;

use bytes::Bytes;
use catga_vocabulary::StreamName;

use crate::command::commit::Writes;

/// The common prefix of the keys of both queues.
pub(crate) const QUEUES: &str = "catga.agenda/forget/";

/// One of the two queues. They differ in what the time of an entry means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetentionQueue {
    /// The streams of aggregates. An entry's time says when it is due, in journal time (which the leaders count on
    /// their monotonic clocks).
    Streams,
    /// The streams of sagas. An entry's time says when its saga ended, and not when the entry is due. So a change of
    /// `limits.ended_sagas` also applies to the sagas that have already ended.
    Sagas,
}

/// The parsed key of an entry.
pub(crate) struct EntryKey<'a> {
    pub(crate) time_ms: u64,
    pub(crate) version: u64,
    pub(crate) stream: &'a str,
}

impl RetentionQueue {
    pub(crate) const ALL: [Self; 2] = [Self::Streams, Self::Sagas];

    /// The prefix of the keys of this queue.
    pub(crate) fn prefix(self) -> &'static str {
        match self {
            Self::Streams => "catga.agenda/forget/streams/",
            Self::Sagas => "catga.agenda/forget/sagas/",
        }
    }

    /// Adds an entry to `writes`. The entry must be committed in the same effect as the event at `version` in `stream`.
    pub(crate) fn push(self, time_ms: u64, stream: &StreamName, version: u64, writes: &mut Writes) {
        // Two numbers of at most 16 digits, each followed by a slash.
        const NUMBERS_LEN: usize = 34;
        let mut key =
            String::with_capacity(self.prefix().len() + NUMBERS_LEN + stream.as_str().len());
        key.push_str(self.prefix());
        write!(key, "{time_ms:016x}/{version:x}/{}", stream.as_str())
            .expect("a String takes any text");
        writes.put(StreamName::from_stored(key), Bytes::new());
    }

    /// Returns `None` if `key` is not an entry of this queue.
    pub(crate) fn parse(self, key: &str) -> Option<EntryKey<'_>> {
        let mut parts = key.strip_prefix(self.prefix())?.splitn(3, '/');
        let mut next_number = || u64::from_str_radix(parts.next()?, 16).ok();
        let time_ms = next_number()?;
        let version = next_number()?;
        let stream = parts.next()?;
        Some(EntryKey { time_ms, version, stream })
    }
}
