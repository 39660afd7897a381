use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use catga_engine::{FixedMap, RecordWrite};
use parking_lot::Mutex;

use crate::RecordWatch;

/// The minimum number of new watches between two sweeps for dropped ones.
const SWEEP_MIN: usize = 64;

/// The watches of records, by the key or prefix that they watch.
#[derive(Debug, Default)]
pub(super) struct RecordWatches(Mutex<Watches>);

#[derive(Debug, Default)]
struct Watches {
    by_key: FixedMap<String, Vec<Weak<RecordWatch>>>,
    /// The lengths of the prefixes that were ever watched, so that a write looks up only these.
    prefix_lengths: Vec<usize>,
    /// The number of new watches after which the dropped ones are removed.
    until_sweep: usize,
}

impl RecordWatches {
    pub(super) fn add(&self, key: &str) -> Arc<RecordWatch> {
        let mut watches = self.0.lock();
        if watches.until_sweep == 0 {
            watches.by_key.retain(|_, watches| {
                watches.retain(|watch| watch.strong_count() > 0);
                !watches.is_empty()
            });
            watches.until_sweep = SWEEP_MIN.max(watches.by_key.values().map(Vec::len).sum());
        }
        watches.until_sweep -= 1;
        if key.ends_with('/') && !watches.prefix_lengths.contains(&key.len()) {
            watches.prefix_lengths.push(key.len());
        }
        let watch = Arc::default();
        watches.by_key.entry(key.to_owned()).or_default().push(Arc::downgrade(&watch));
        watch
    }

    pub(super) fn notify(&self, writes: &[RecordWrite]) {
        if writes.is_empty() {
            return;
        }
        let watches = self.0.lock();
        for write in writes {
            let key = write.key.as_str();
            let prefixes = watches.prefix_lengths.iter().filter_map(|length| key.get(..*length));
            let watched = prefixes.filter(|prefix| prefix.ends_with('/')).chain([key]);
            let found = watched.filter_map(|key| watches.by_key.get(key)).flatten();
            for watch in found.filter_map(Weak::upgrade) {
                match write.value {
                    Some(_) => watch.written(key),
                    None => watch.deleted(),
                }
            }
        }
    }

    /// Reports that a snapshot may have changed any record.
    pub(super) fn notify_all(&self) {
        let all = self.0.lock();
        // Sorted, so that the tasks wake in the same order on each machine.
        for (key, watches) in all.by_key.iter().collect::<BTreeMap<_, _>>() {
            watches.iter().filter_map(Weak::upgrade).for_each(|watch| watch.written(key));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_watches_are_removed_and_the_others_stay() {
        let watches = RecordWatches::default();
        let kept = watches.add("kept/");
        (0..10_000).for_each(|number| drop(watches.add(&number.to_string())));
        assert!(watches.0.lock().by_key.len() <= SWEEP_MIN + 1);
        watches.notify_all();
        assert_eq!(kept.take_lowest().as_deref(), Some("kept/"));
    }
}
