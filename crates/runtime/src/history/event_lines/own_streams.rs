//! Keeps the import of an export from appending to a stream of a shard that has events from elsewhere.
//!
//! Suppose that a singleton of a new shard has booked the lines of a feed again. The import would add the same
//! bookings to those streams. So the submitting process counts the lines of each stream, and each batch says how many
//! events its streams must have. The leader stores nothing for this, and a repeated event import counts the skipped
//! lines too.

use std::collections::BTreeMap;

use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode, StreamName};
use xxhash_rust::xxh3::xxh3_128;

use super::line::Line;
use crate::base::context::last_event;

/// For the name of each stream, the number of events that the import has recorded in it.
pub(super) type Versions = BTreeMap<String, u64>;

/// Counts the recorded lines of each stream of an input.
#[derive(Default)]
pub(super) struct OwnStreams {
    /// The key is the hash of the stream's name, since an input may have millions of streams.
    counts: BTreeMap<u128, u64>,
    /// False if the journal is no shard, and after a line that does not name its stream. Such an input is no export,
    /// and its counts would be too low.
    pub(super) is_checked: bool,
}

impl OwnStreams {
    pub(super) fn new(is_checked: bool) -> Self {
        Self { counts: BTreeMap::new(), is_checked }
    }

    /// Counts a `line` that is recorded.
    pub(super) fn count(&mut self, line: &Line) {
        match &line.stream {
            Some(stream) if self.is_checked => {
                *self.counts.entry(xxh3_128(stream.as_bytes())).or_default() += 1;
            }
            _ => self.is_checked = false,
        }
    }

    /// The versions that the streams of `lines` must have before these lines are recorded.
    pub(super) fn versions<'a>(&self, lines: impl Iterator<Item = &'a Line>) -> Versions {
        if !self.is_checked {
            return Versions::new();
        }
        let version = |stream: &str| self.counts.get(&xxh3_128(stream.as_bytes())).copied();
        let streams = lines.map_while(|line| line.stream.as_deref());
        streams.map(|stream| (stream.to_owned(), version(stream).unwrap_or(0))).collect()
    }
}

/// Fails if one of the streams has another version in `journal`.
pub(super) async fn check_all(journal: &dyn Journal, versions: &Versions) -> Result<(), Fault> {
    for name in versions.keys() {
        let stream = StreamName::from_stored(name.as_str());
        let last = last_event(journal, &stream).await?;
        check(versions, &stream, last.map_or(0, |event| event.meta.version))?;
    }
    Ok(())
}

/// Fails if `versions` has another number of events for `stream` than `found`.
pub(super) fn check(versions: &Versions, stream: &StreamName, found: u64) -> Result<(), Fault> {
    let Some(own) = versions.get(stream.as_str()).filter(|own| **own != found) else {
        return Ok(());
    };
    let message = format!(
        "the stream {stream} has {found} events, and this import has recorded {own} of them; a job, a client or \
         another import has written to this shard. If the shards do not serve yet, begin again with empty ones and \
         CATGA_HOLD_JOBS=true, as in docs/recipes/grow-to-shards.md. To append on purpose, remove the field `stream` \
         from the lines"
    );
    Err(Fault::new(FaultCode::PayloadMismatch, message))
}
