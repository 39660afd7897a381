use std::time::Duration;

use tokio::sync::watch;

/// Wakes the readers of a tape that poll its server. Clones share the highest announced place.
#[derive(Clone, Debug)]
pub struct Announcements {
    sender: watch::Sender<u64>,
    receiver: watch::Receiver<u64>,
}

impl Announcements {
    /// How often a reader at the end polls for records that were not announced.
    pub const POLL_INTERVAL: Duration = Duration::from_millis(100);

    /// Wakes the readers before `place`; for [`Tape::announce`](crate::Tape::announce).
    pub fn announce(&self, place: u64) {
        self.sender.send_modify(|highest| *highest = place.max(*highest));
    }

    /// Forgets the announcements so far. A reader calls it before each poll, so that a wrong one wakes it only once.
    pub fn clear(&mut self) {
        self.receiver.mark_unchanged();
    }

    /// Resolves at the next announcement of a place after `after`.
    pub async fn next_after(&mut self, after: u64) {
        while self.receiver.changed().await.is_ok() && *self.receiver.borrow() <= after {}
    }
}

impl Default for Announcements {
    fn default() -> Self {
        let (sender, receiver) = watch::channel(0);
        Self { sender, receiver }
    }
}
