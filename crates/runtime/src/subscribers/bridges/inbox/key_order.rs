//! Keeps the rows of a table in order, if they share a [key or a name](CommandRow::order_keys).
//!
//! Each key has a queue. A row joins the queues of all its keys, and runs once it is the first in each of them.

use std::collections::{HashMap, VecDeque};

use catga_broker::CommandRow;

/// The rows that run or wait. The table limits how many rows it delivers without an acknowledgement, so both maps are
/// bounded.
#[derive(Default)]
pub(super) struct KeyOrder {
    /// For each key, the numbers of its rows that are not recorded yet.
    queues: HashMap<String, VecDeque<u64>>,
    /// The rows that wait behind another, by their numbers.
    waiting: HashMap<u64, CommandRow>,
    /// The number of the last row that was admitted.
    last_number: u64,
}

impl KeyOrder {
    /// Returns `row` if it may run at once. Otherwise queues it behind the earlier rows of its keys.
    pub(super) fn admit(&mut self, row: CommandRow) -> Option<CommandRow> {
        self.last_number += 1;
        let mut must_wait = false;
        for key in CommandRow::order_keys(&row.message) {
            let queue = self.queues.entry(key).or_default();
            must_wait |= !queue.is_empty();
            queue.push_back(self.last_number);
        }
        if must_wait {
            self.waiting.insert(self.last_number, row);
            return None;
        }
        Some(row)
    }

    /// Notes that the row `recorded` no longer runs. Returns the rows that have waited only for it.
    pub(super) fn next_after(&mut self, recorded: &CommandRow) -> Vec<CommandRow> {
        let mut ready = Vec::new();
        for key in CommandRow::order_keys(&recorded.message) {
            let Some(queue) = self.queues.get_mut(&key) else { continue };
            queue.pop_front();
            let Some(&next) = queue.front() else {
                self.queues.remove(&key);
                continue;
            };
            if self.is_first_in_all(next) {
                ready.extend(self.waiting.remove(&next));
            }
        }
        ready
    }

    /// True if the waiting row `number` is the first in the queues of all its keys.
    fn is_first_in_all(&self, number: u64) -> bool {
        let Some(row) = self.waiting.get(&number) else { return false };
        let is_first =
            |key: &String| self.queues.get(key).and_then(VecDeque::front) == Some(&number);
        CommandRow::order_keys(&row.message).iter().all(is_first)
    }
}
