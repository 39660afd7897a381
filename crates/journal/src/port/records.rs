use std::sync::OnceLock;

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
///
/// watch.narrow_to("/end");
/// watch.written("job/3/start");
/// watch.written("job/7/end");
/// assert_eq!(watch.take_lowest().as_deref(), Some("job/7/end"));
/// ```
#[derive(Debug, Default)]
pub struct RecordWatch {
    lowest: Mutex<Option<String>>,
    changed: Notify,
    ending: OnceLock<&'static str>,
}

impl RecordWatch {
    /// From now on, ignores the writes of records whose keys lack this `ending`. Only the first call counts.
    pub fn narrow_to(&self, ending: &'static str) {
        self.ending.get_or_init(|| ending);
    }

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
        // A prefix stands for all records below it.
        if self.ending.get().is_some_and(|ending| !key.ends_with(*ending)) && !key.ends_with('/') {
            return;
        }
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
