//! Decides which of one command's jobs with a concurrency limit runs next. It does no I/O.
//!
//! The jobs with the same key form a *lane*. Within a lane, urgent jobs run first, and otherwise the job that was
//! due first. The lanes take turns, so a customer with a thousand due jobs does not hold up a customer with one.
//!
//! A job is *running* while it counts against its limit. That is during its attempt and, if it begins a saga, until
//! that saga has ended.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::scheduler::time::Clock;

/// A due job. It has just enough data to find the job's pointer (the record that says when it is due) in the journal
/// again.
///
/// The order of the fields matters: entries sort by their lane, then by their urgency, and then by their time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    /// The hash of the job's key.
    pub(super) lane: u64,
    /// False for an urgent job, which therefore sorts first.
    pub(super) can_wait: bool,
    /// The due time, converted to roughly the wall time so that entries on different clocks can be compared.
    pub(super) order: u64,
    pub(super) nonce: u64,
    pub(super) clock: Clock,
    /// The job's limit: it starts only while fewer jobs than this are running in its lane.
    pub(super) most: u32,
}

/// The waiting and the running limited jobs of one command.
#[derive(Default)]
pub(super) struct Lanes {
    /// The due jobs that have not started, of all lanes.
    waiting: BTreeSet<Entry>,
    /// The jobs that count against their limits.
    ///
    /// The value is true if the entry was added again while it was running, as happens when an operator resumes paused
    /// jobs. Such an entry is queued again when it ends, since its worker may have found the job still paused and
    /// skipped it.
    running: BTreeMap<Entry, bool>,
    /// The lanes that are in `queue` or have a running job, by the hash of their key.
    lanes: BTreeMap<u64, Lane>,
    /// The lanes that may be able to start a job, in the order of their turns.
    queue: VecDeque<u64>,
}

/// The state of one key.
#[derive(Default)]
struct Lane {
    /// The number of jobs that count against the limit.
    running: u32,
    /// True while the lane is in [`Lanes::queue`].
    is_queued: bool,
}

impl Lanes {
    /// The number of waiting jobs in all lanes.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The number of running jobs in all lanes.
    pub(super) fn running(&self) -> usize {
        self.running.len()
    }

    /// Adds a due job. Adding an entry that is waiting already changes nothing.
    pub(super) fn add(&mut self, entry: Entry) {
        if let Some(is_repeated) = self.running.get_mut(&entry) {
            *is_repeated = true;
        } else if self.waiting.insert(entry) {
            self.enqueue(entry.lane);
        }
    }

    /// The entry whose turn it is, or `None` if no lane can start a job.
    ///
    /// Lanes that are empty or at their limit are removed from the front of the queue on the way. Such a lane is queued
    /// again when it gets an entry, or when one of its jobs ends.
    pub(super) fn peek(&mut self) -> Option<Entry> {
        loop {
            let id = *self.queue.front()?;
            let lane = self.lanes.entry(id).or_default();
            let start_of_lane = Entry { lane: id, ..Entry::default() };
            // If the lane is empty, the range begins with an entry of a later lane.
            if let Some(first) = self.waiting.range(start_of_lane..).next()
                && first.lane == id
                && lane.running < first.most
            {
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

    /// Starts `entry` out of turn. Returns false if it is running already, or its lane is at its limit.
    pub(super) fn try_start(&mut self, entry: Entry) -> bool {
        let running = self.lanes.get(&entry.lane).map_or(0, |lane| lane.running);
        let has_room = running < entry.most && !self.running.contains_key(&entry);
        if has_room {
            self.waiting.remove(&entry);
            self.start(entry);
        }
        has_room
    }

    /// Counts `entry` against the limit of its lane, without checking that limit.
    pub(super) fn start(&mut self, entry: Entry) {
        self.running.insert(entry, false);
        self.lanes.entry(entry.lane).or_default().running += 1;
    }

    /// Stops counting `entry`, and gives its lane another turn.
    pub(super) fn end(&mut self, entry: Entry) {
        let is_repeated = self.running.remove(&entry) == Some(true);
        if is_repeated {
            self.waiting.insert(entry);
        }
        let lane = self.enqueue(entry.lane);
        lane.running -= 1;
    }

    /// Puts the lane `id` at the end of the queue unless it is queued already, and returns it.
    fn enqueue(&mut self, id: u64) -> &mut Lane {
        let lane = self.lanes.entry(id).or_default();
        if !lane.is_queued {
            lane.is_queued = true;
            self.queue.push_back(id);
        }
        lane
    }
}
