use std::sync::Arc;
use std::time::Duration;

use catga_journal::Watermark;
use catga_vocabulary::Offset;

/// Batches the reads of a tape while the leader is busy. Clones share their state.
///
/// A reader that returned each record at once would cost its node, and often the server, as much as the write. So a
/// reader that has reached the end waits for [`PAUSE`](Self::PAUSE), unless its node [needs](Self::needed) the next
/// record. After a pause without a record, it returns the next one at once.
#[derive(Clone, Debug, Default)]
pub struct ReadPace(Arc<Watermark>);

impl ReadPace {
    /// The longest time by which a record is delayed.
    pub const PAUSE: Duration = Duration::from_millis(5);

    /// Ends the pauses of the readers before `place`; for [`Tape::announce`](crate::Tape::announce).
    pub fn announce(&self, place: u64) {
        self.0.advance(Offset(place));
    }

    /// Resolves once a place after `after` was announced.
    pub async fn needed(&self, after: u64) {
        self.0.reach(Offset(after.saturating_add(1))).await;
    }
}
