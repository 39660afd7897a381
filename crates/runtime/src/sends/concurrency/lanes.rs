//! Decides which limited send of a command runs next.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::scheduler::time::Clock;

/// A due pointer, with just enough to find it again. Entries sort by their lane and then by their time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) lane: u64,
    /// The time of the pointer, on a scale that all clocks share.
    pub(super) order: u64,
    pub(super) nonce: u64,
    pub(super) clock: Clock,
    /// The send starts while fewer than this run in its lane.
    pub(super) most: u32,
}

#[derive(Default)]
pub(super) struct Lanes {
    waiting: BTreeSet<Entry>,
    /// True for an entry that a scanner has passed again, as after `resume`. It then gets another turn.
    running: BTreeMap<Entry, bool>,
    lanes: BTreeMap<u64, Lane>,
    /// The lanes that may be able to start a send, in the order of their turns.
    queue: VecDeque<u64>,
}

#[derive(Default)]
struct Lane {
    running: u32,
    is_queued: bool,
}

impl Lanes {
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn running(&self) -> usize {
        self.running.len()
    }

    pub(super) fn add(&mut self, entry: Entry) {
        if let Some(is_repeated) = self.running.get_mut(&entry) {
            *is_repeated = true;
        } else if self.waiting.insert(entry) {
            self.enqueue(entry.lane);
        }
    }

    /// The entry whose turn it is. The lanes before it, which are empty or at their limit, leave the queue.
    pub(super) fn peek(&mut self) -> Option<Entry> {
        loop {
            let id = *self.queue.front()?;
            let lane = self.lanes.entry(id).or_default();
            let first = self.waiting.range(Entry { lane: id, ..Entry::default() }..).next();
            if let Some(first) = first.filter(|it| it.lane == id && lane.running < it.most) {
                return Some(*first);
            }
            self.queue.pop_front();
            lane.is_queued = false;
            if lane.running == 0 {
                self.lanes.remove(&id);
            }
        }
    }

    /// Starts the entry whose turn it is, and puts its lane behind the others.
    pub(super) fn start_next(&mut self) -> Option<Entry> {
        let entry = self.peek()?;
        self.queue.rotate_left(1);
        self.waiting.remove(&entry);
        self.start(entry);
        Some(entry)
    }

    pub(super) fn start(&mut self, entry: Entry) {
        self.running.insert(entry, false);
        self.lanes.entry(entry.lane).or_default().running += 1;
    }

    pub(super) fn end(&mut self, entry: Entry) {
        if self.running.remove(&entry) == Some(true) {
            self.waiting.insert(entry);
        }
        self.enqueue(entry.lane).running -= 1;
    }

    fn enqueue(&mut self, id: u64) -> &mut Lane {
        let lane = self.lanes.entry(id).or_default();
        if !std::mem::replace(&mut lane.is_queued, true) {
            self.queue.push_back(id);
        }
        lane
    }
}
