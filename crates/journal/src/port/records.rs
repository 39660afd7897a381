use catga_engine::RecordHead;
use catga_vocabulary::StreamName;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// A page of records, in the order of the bytes of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordPage {
    /// The records. There may be none although `next` is set, where many records were deleted.
    pub records: Vec<(StreamName, RecordHead)>,
    /// Where the next page begins; none after the last page.
    pub next: Option<String>,
}

/// Notifies one task of changes to the watched records; see [`Journal::watch_records`](crate::Journal::watch_records).
///
/// ```
/// let watch = catga_journal::RecordWatch::default();
/// watch.written("job/7");
/// watch.written("job/3");
/// assert_eq!(watch.take_lowest().as_deref(), Some("job/3"));
/// assert_eq!(watch.take_lowest(), None);
/// ```
#[derive(Debug, Default)]
pub struct RecordWatch {
    lowest: Mutex<Option<String>>,
    changed: Notify,
}

impl RecordWatch {
    /// Waits until a record was written or deleted since the last wait ended.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// A lower bound of the keys that were written since the last call; none if none was written.
    pub fn take_lowest(&self) -> Option<String> {
        self.lowest.lock().take()
    }

    /// Reports that records from `key` on may have been written.
    pub fn written(&self, key: &str) {
        let mut lowest = self.lowest.lock();
        if lowest.as_deref().is_none_or(|lowest| key < lowest) {
            *lowest = Some(key.to_owned());
        }
        drop(lowest);
        self.changed.notify_one();
    }

    /// Reports that a record was deleted.
    pub fn deleted(&self) {
        self.changed.notify_one();
    }
}
