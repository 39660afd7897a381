//! The retention queues: empty records with the keys `catga.agenda/forget/QUEUE/TIME/VERSION/STREAM`.

use bytes::Bytes;
use catga_core::StreamName;

use crate::base::hex::push_hex;
use crate::command::commit::Writes;

/// The prefix of both queues.
pub(crate) const QUEUES: &str = "catga.agenda/forget/";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetentionQueue {
    /// Streams of aggregates, by the journal time at which they are due.
    Streams,
    /// Sagas, by the journal time of their end, so that a changed `limits.ended_sagas` applies to all of them.
    Sagas,
}

impl RetentionQueue {
    pub(crate) const ALL: [Self; 2] = [Self::Streams, Self::Sagas];

    pub(crate) fn prefix(self) -> &'static str {
        match self {
            Self::Streams => "catga.agenda/forget/streams/",
            Self::Sagas => "catga.agenda/forget/sagas/",
        }
    }

    /// Adds an entry to the effect with the event `version` of `stream`.
    pub(crate) fn push(self, time_ms: u64, stream: &StreamName, version: u64, writes: &mut Writes) {
        let mut key = String::with_capacity(self.prefix().len() + 34 + stream.as_str().len());
        key.push_str(self.prefix());
        push_hex(&mut key, time_ms, 16);
        key.push('/');
        push_hex(&mut key, version, 1);
        key.extend(["/", stream.as_str()]);
        writes.put(StreamName::from_stored(key), Bytes::new());
    }

    /// The time, the version and the stream of an entry; none for another key.
    pub(crate) fn parse(self, key: &str) -> Option<(u64, u64, &str)> {
        let mut parts = key.strip_prefix(self.prefix())?.splitn(3, '/');
        let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
        Some((number()?, number()?, parts.next()?))
    }
}
