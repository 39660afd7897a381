use std::future::ready;
use std::ops::Range;

use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{BrokerMessage, Entries, Entry, Topic, Unavailable};

/// Where an inbox goes on in a partition. The journal stores it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bookmark {
    /// The offset after the last message that was read; zero is before all messages.
    pub offset: u64,
    /// A number by which the adapter recognises that message, since a new partition repeats the offsets of an earlier
    /// one. It is zero if it is unknown. An adapter never changes how it computes it.
    pub proof: u64,
}

/// What an inbox learns while it reads a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reading {
    /// The next message, and the bookmark after it.
    Entry(Box<Entry>, Bookmark),
    /// About so many messages wait. An adapter reports that first, and when it changes without a message.
    Waiting(u64),
    /// The proof for a bookmark that had none.
    Adopted(u64),
    /// The broker has removed unread messages. Reading goes on at this offset.
    Removed(u64),
    /// No further message before this bookmark is for the inbox, so their removal is no loss.
    Passed(Bookmark),
}

/// What [`Topic::resume`](crate::Topic::resume) reads.
pub type Readings = BoxStream<'static, Result<Reading, Unavailable>>;

impl Bookmark {
    /// A proof from the id, the key and the body of `message`, and from its `time` if the broker has one.
    pub fn proof_of(message: &BrokerMessage, time: u64) -> u64 {
        let id = message.id.as_deref().unwrap_or_default();
        let key = message.key.as_deref().unwrap_or_default();
        let parts = [id.as_bytes(), key.as_bytes(), &message.body];
        parts.iter().fold(time, |hash, part| xxh3_64_with_seed(part, hash)).max(1)
    }
}

impl Reading {
    /// The next message, which has this proof.
    pub fn entry(entry: Entry, proof: u64) -> Self {
        let after = Bookmark { offset: entry.offset.saturating_add(1), proof };
        Self::Entry(Box::new(entry), after)
    }
}

/// The messages among `readings`, for an adapter whose `read` calls its own `resume`.
pub fn entries_of(readings: Readings) -> Entries {
    let entry = |reading| match reading {
        Reading::Entry(entry, _) => ready(Ok(Some(*entry))),
        _ => ready(Ok(None)),
    };
    readings.try_filter_map(entry).boxed()
}

/// The bookmark after the first message from the start of `offsets` on, for [`Topic::recognizes`]. None if there is no
/// such message, or if `partition` ends before `offsets` do.
///
/// # Errors
/// When the broker is unavailable.
pub async fn first_bookmark(
    topic: &(impl Topic + ?Sized),
    partition: &str,
    offsets: Range<u64>,
) -> Result<Option<Bookmark>, Unavailable> {
    match topic.read(partition, offsets.end).await {
        Err(error) if error.divergence().is_some() => return Ok(None),
        opened => drop(opened?),
    }
    let mut readings =
        topic.resume(partition, Bookmark { offset: offsets.start, proof: 0 }).await?;
    loop {
        let ended = || Unavailable::new("the broker has closed the connection");
        match readings.try_next().await?.ok_or_else(ended)? {
            Reading::Entry(_, after) => return Ok(Some(after)),
            Reading::Waiting(0) | Reading::Removed(_) | Reading::Passed(_) => return Ok(None),
            Reading::Waiting(_) | Reading::Adopted(_) => {}
        }
    }
}

/// Compares the first of `entries` with `from`, if it is the message before that bookmark.
pub(crate) fn compared(entries: Entries, partition: String, from: Bookmark) -> Readings {
    let reading = move |entry: Entry| {
        let proof = Bookmark::proof_of(&entry.message, 0);
        ready(match from.proof {
            _ if entry.offset >= from.offset => Ok(Some(Reading::entry(entry, proof))),
            0 => Ok(Some(Reading::Adopted(proof))),
            recorded if recorded == proof => Ok(None),
            _ => Err(Unavailable::diverged(&partition, from.offset, from.offset, 0)),
        })
    };
    entries.try_filter_map(reading).boxed()
}
