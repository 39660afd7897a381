//! Tracks the rows that wait for another release of the program. They stay in `catga.commands`, and each poll skips
//! them.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use catga_broker::Consumer;

use crate::tables::quoted;

/// The SQL condition that `consumer` cannot read a row. It is never null.
pub(super) fn is_unknown(consumer: &Consumer) -> String {
    // An inbox ignores the blanks around a name. No release will have a command without a name.
    let mut sql = r"case btrim(name, E' \t\r\n') when '' then false".to_owned();
    for (name, newest) in &consumer.versions {
        let name = quoted(name, '\'');
        sql += &format!(" when {name} then coalesce(version > {newest}, false)");
    }
    format!("{sql} else {} end", consumer.waits_for_others)
}

/// The number of the first waiting row of each [key or name](catga_broker::CommandRow::order_keys), so that the later
/// rows with that key or name wait behind it.
///
/// The table has no index of keys, so PostgreSQL would read all waiting rows for each poll. This map has no limit,
/// since a limit would stop the inbox. It keeps only a hash of each key, which makes an entry 16 bytes.
pub(super) struct WaitingKeys(BTreeMap<u64, i64>);

impl WaitingKeys {
    pub(super) const NONE: Self = Self(BTreeMap::new());

    pub(super) fn add(&mut self, key: &str, n: i64) {
        // A transaction that commits late adds an earlier row.
        let first = self.0.entry(hash(key)).or_insert(n);
        *first = n.min(*first);
    }

    /// True if the row `n` of `key` comes after a waiting row.
    pub(super) fn holds_up(&self, key: &str, n: i64) -> bool {
        self.0.get(&hash(key)).is_some_and(|first| *first < n)
    }
}

fn hash(key: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}
