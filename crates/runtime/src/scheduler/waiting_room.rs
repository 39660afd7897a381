//! Keeps the due work items that cannot call another application yet, so that a slow or dead callee delays no other
//! item.
//!
//! Each callee has [slots](super::slots) of its own. A worker that is about to call it moves into one of these, which
//! frees the slot that the worker began in. If the callee has no free slot or its [gate](super::gate) is closed, the
//! worker ends and *parks* its item. Parking writes nothing: the item stays due in the journal, and only the key of its
//! pointer is in memory. So the next owner finds the item as usual.
//!
//! A parked item stands in one *line* for each callee that it waits for. It gets a worker again:
//!
//! - when it is the first of a line, the gate is open, and the callee has a free slot;
//! - when its time is over, as when the `within` of a step ends;
//! - when another of its pointers is due, as after a cancel. The scanner sees to that, and the item stays parked too. A
//!   needless worker is harmless, since each worker begins by reading the item.
//!
//! An item that a circuit breaker or a rate limit has [refused](super::refusals) is parked in the same way. Its line
//! waits for a [turn](super::turnstile), and then for an ordinary slot, since the handler runs on this node.
//!
//! A parked item does not count against its concurrency limit, so the other items of its key go on to other callees. It
//! takes its place in the limit again when it gets a slot. If the key has no room then, the item returns to the
//! limiter.
//!
//! A backlog for each callee would take less memory. But a pointer does not name its callee, and a saga has another one
//! at each step.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, timeout};
use catga_vocabulary::StreamName;
use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Tasks;
use super::gate::{Callee, Gate, Need};
use super::limiter::Limit;
use super::pointer::{PointerValue, parse};
use super::runner::Runner;
use super::slots::{Slot, Slots};
use super::time::Clock;
use super::turnstile::{Turn, Turnstile};
use crate::base::race::{unless, yield_now};

/// The most parked pointers of one kind of work, which take about 400 bytes each. Further work items make their
/// attempts, and are postponed in the journal.
pub(crate) const PARKED_MAX: usize = 500_000;

/// The time between two work items for a callee that has been refusing items. The refusal of the first closes the gate
/// again before the second begins.
const PROBE_PAUSE: Duration = Duration::from_millis(250);

/// How long a line waits if the limiter is full.
const LIMITER_PAUSE: Duration = Duration::from_secs(1);

/// Ordinary arrivals have numbers above this one, and those that an operator moves to the front have numbers below.
const FRONT: u64 = 1 << 62;

/// The type of [`park`].
pub(super) type Park = fn(&Arc<Runner>, Wait);

/// What a work item waits for after its worker has ended.
#[derive(Debug)]
pub(crate) struct Wait {
    pub(crate) command: String,
    /// The work item's due pointers. They stay in the journal.
    pub(crate) pointers: Vec<StreamName>,
    /// The work item goes on as soon as it can call one of these. There is at least one.
    pub(crate) callees: Vec<Callee>,
    pub(crate) is_urgent: bool,
    /// The time until the work item needs a worker anyway.
    pub(crate) at_most: Option<Duration>,
    /// The work item's concurrency limit. An item with a limit has one callee and no `at_most`.
    pub(crate) limit: Option<Limit>,
}

/// The parked work items of one kind.
#[derive(Default)]
pub(super) struct WaitingRoom {
    state: Mutex<State>,
    /// Notified when a work item is parked with a time.
    time_added: Notify,
}

#[derive(Default)]
struct State {
    parked: BTreeMap<StreamName, Parked>,
    /// Each line has a task, which removes the line when it is empty.
    lines: Vec<Arc<Line>>,
    /// The pointers in all lines, by the number of the line and of the arrival.
    queued: BTreeMap<(u64, u64), StreamName>,
    /// How many pointers of `queued` have a limit, by the number of the line and the hash of the key.
    queued_of_key: BTreeMap<(u64, u64), u32>,
    /// The pointers that stand aside, because their line has as many of their key as may run at once. Otherwise each
    /// pass of the line would return the whole backlog of a busy key to the limiter, which would park it again.
    aside: BTreeMap<((u64, u64), u64), StreamName>,
    /// The pointers that have a time, by that time and the number of the arrival.
    times: BTreeMap<(Duration, u64), StreamName>,
    has_task_for_times: bool,
    /// How many numbers the lines and the arrivals have got.
    numbers: u64,
}

/// The work items of one command that wait for one callee. Urgent items have a line of their own, and the lines take
/// turns at the callee's slots.
struct Line {
    number: u64,
    callee: Callee,
    command: String,
    is_urgent: bool,
}

/// One parked pointer.
struct Parked {
    arrival: u64,
    /// The numbers of its lines.
    lines: Vec<u64>,
    /// When it needs a worker anyway, on the host's clock.
    until: Option<Duration>,
    /// The ordinary slots of its command.
    slots: Arc<Slots>,
    limit: Option<Limit>,
}

impl WaitingRoom {
    /// The number of parked pointers.
    pub(super) fn count(&self) -> usize {
        self.state.lock().parked.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.count() >= PARKED_MAX
    }

    /// The number of the arrival of `pointer`, if it is parked.
    pub(super) fn place_of(&self, pointer: &StreamName) -> Option<u64> {
        self.state.lock().parked.get(pointer).map(|parked| parked.arrival)
    }

    pub(super) fn move_to_front(&self, pointer: &StreamName) {
        let mut state = self.state.lock();
        let Some(parked) = state.remove(pointer) else { return };
        state.numbers += 1;
        let arrival = FRONT - state.numbers;
        state.add(pointer.clone(), Parked { arrival, ..parked });
    }

    /// True if work items of `command` wait for the callee of `gate`.
    pub(super) fn has_line(&self, gate: &Arc<Gate>, command: &str) -> bool {
        let is_same =
            |line: &Arc<Line>| Arc::ptr_eq(&line.callee.gate, gate) && line.command == command;
        self.state.lock().lines.iter().any(is_same)
    }
}

impl State {
    fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        FRONT + self.numbers
    }

    fn add(&mut self, pointer: StreamName, parked: Parked) {
        for line in &parked.lines {
            if let Some(limit) = parked.limit {
                let key = (*line, limit.lane);
                let queued = self.queued_of_key.entry(key).or_default();
                if *queued >= limit.most.max(1) {
                    self.aside.insert((key, parked.arrival), pointer.clone());
                    continue;
                }
                *queued += 1;
            }
            self.queued.insert((*line, parked.arrival), pointer.clone());
        }
        if let Some(until) = parked.until {
            self.times.insert((until, parked.arrival), pointer.clone());
        }
        self.parked.insert(pointer, parked);
    }

    fn remove(&mut self, pointer: &StreamName) -> Option<Parked> {
        let parked = self.parked.remove(pointer)?;
        for line in &parked.lines {
            self.queued.remove(&(*line, parked.arrival));
            if let Some(limit) = parked.limit {
                let key = (*line, limit.lane);
                if self.aside.remove(&(key, parked.arrival)).is_none() {
                    self.queue_next_of(key);
                }
            }
        }
        if let Some(until) = parked.until {
            self.times.remove(&(until, parked.arrival));
        }
        Some(parked)
    }

    /// Replaces a pointer that has left its line by the next one of its key, which joins the line at the end.
    fn queue_next_of(&mut self, key: (u64, u64)) {
        let next = self.aside.range((key, 0)..=(key, u64::MAX)).next().map(|(place, _)| *place);
        if let Some(pointer) = next.and_then(|place| self.aside.remove(&place)) {
            let (line, _) = key;
            let arrival = self.next_number();
            self.parked.get_mut(&pointer).expect("a pointer that stands aside is parked").arrival =
                arrival;
            self.queued.insert((line, arrival), pointer);
        } else if let Some(queued @ 2..) = self.queued_of_key.remove(&key) {
            self.queued_of_key.insert(key, queued - 1);
        }
    }

    fn first_of(&self, line: &Line) -> Option<StreamName> {
        let mut queued = self.queued.range((line.number, 0)..(line.number + 1, 0));
        queued.next().map(|(_, pointer)| pointer.clone())
    }

    /// Removes `line` if it is empty. Returns true if it has done so.
    fn end_if_empty(&mut self, line: &Line) -> bool {
        let is_empty = self.first_of(line).is_none();
        if is_empty {
            self.lines.retain(|other| other.number != line.number);
        }
        is_empty
    }

    fn take_first(&mut self, line: &Line) -> Option<(StreamName, Parked)> {
        let pointer = self.first_of(line)?;
        self.remove(&pointer).map(|parked| (pointer, parked))
    }

    /// Takes a pointer whose time is over at `now`.
    fn take_late(&mut self, now: Duration) -> Option<(StreamName, Parked)> {
        let (_, pointer) = self.times.range(..=(now, u64::MAX)).next()?;
        let pointer = pointer.clone();
        self.remove(&pointer).map(|parked| (pointer, parked))
    }
}

/// Parks a work item.
pub(super) fn park(runner: &Arc<Runner>, wait: Wait) {
    let Wait { command, pointers, callees, is_urgent, at_most, limit } = wait;
    let room = &runner.waiting_room;
    let now = runner.scheduler.node.host.now();

    for callee in callees.iter().filter(|callee| !callee.is_open(now)) {
        callee.gate.postponed.inc();
    }

    let mut tasks = Vec::<BoxFuture<'static, ()>>::new();
    let mut state = room.state.lock();
    let mut lines = Vec::new();
    for callee in callees {
        let is_same = |line: &&Arc<Line>| {
            line.callee == callee && line.command == command && line.is_urgent == is_urgent
        };
        if let Some(line) = state.lines.iter().find(is_same) {
            lines.push(line.number);
            continue;
        }
        let number = state.next_number();
        let line = Arc::new(Line { number, callee, command: command.clone(), is_urgent });
        state.lines.push(Arc::clone(&line));
        lines.push(number);
        if let Some(turnstile) = line.callee.gate.turnstile.clone() {
            tasks.push(Box::pin(serve_turns(Arc::clone(runner), line, turnstile)));
        } else {
            tasks.push(Box::pin(serve_line(Arc::clone(runner), line)));
        }
    }

    let until = at_most.map(|time| now.saturating_add(time));
    for pointer in pointers {
        // A pointer that is parked already keeps its place in the order of arrival.
        let former = state.remove(&pointer);
        let arrival = former.map_or_else(|| state.next_number(), |former| former.arrival);
        let slots = runner.workers.slots(&command);
        state.add(pointer, Parked { arrival, lines: lines.clone(), until, slots, limit });
    }
    if until.is_some() {
        room.time_added.notify_one();
        if !std::mem::replace(&mut state.has_task_for_times, true) {
            tasks.push(Box::pin(serve_times(Arc::clone(runner))));
        }
    }

    drop(state);
    for task in tasks {
        runner.spawn_until_drain(task);
    }
}

/// Starts the workers of `line` in the callee's slots, until the line is empty.
async fn serve_line(runner: Arc<Runner>, line: Arc<Line>) {
    let host = &*runner.scheduler.node.host;
    let state = &runner.waiting_room.state;
    let callee = &line.callee;
    let slots = runner.workers.slots_at(&callee.gate, &line.command);

    while !state.lock().end_if_empty(&line) {
        callee.opened(host).await;
        let slot = slots.take().await;
        // The gate may have closed during the wait for the slot.
        if !callee.is_open(host.now()) {
            continue;
        }
        let Some((pointer, parked)) = state.lock().take_first(&line) else { continue };
        resume(&runner, &pointer, parked, slot, Some(&callee.gate), None).await;

        if callee.need == Need::Readiness && callee.gate.is_refusing() {
            host.sleep(PROBE_PAUSE).await;
        }
        yield_now().await;
    }
}

/// Starts one worker of `line` for each turn, in an ordinary slot, until the line is empty.
async fn serve_turns(runner: Arc<Runner>, line: Arc<Line>, turnstile: Arc<Turnstile>) {
    let host = &*runner.scheduler.node.host;
    let state = &runner.waiting_room.state;
    let slots = runner.workers.slots(&line.command);

    while !state.lock().end_if_empty(&line) {
        // The turn comes first, so that a line holds no slot during an outage.
        let turn = turnstile.turn(host, line.is_urgent).await;
        let slot = slots.take().await;
        let Some((pointer, parked)) = state.lock().take_first(&line) else { continue };
        resume(&runner, &pointer, parked, slot, None, Some(turn)).await;
        yield_now().await;
    }
}

/// Starts a worker for each work item whose time is over, in an ordinary slot of its command. Never returns.
async fn serve_times(runner: Arc<Runner>) {
    let runner = &runner;
    let host = &*runner.scheduler.node.host;
    let room = &runner.waiting_room;
    // One future for each work item, so that a command without a free slot does not hold up the others.
    let mut resuming = Tasks::new();
    loop {
        let now = host.now();
        let next_time = {
            let mut state = room.state.lock();
            while let Some((pointer, parked)) = state.take_late(now) {
                resuming.push(Box::pin(async move {
                    let slot = parked.slots.take().await;
                    resume(runner, &pointer, parked, slot, None, None).await;
                    Ok(())
                }));
            }
            state.times.first_key_value().map(|((until, _), _)| *until)
        };

        let drive = async {
            while resuming.next().await.is_some() {}
            std::future::pending::<()>().await;
        };
        let added = unless(drive, room.time_added.notified());
        if let Some(until) = next_time {
            let _ = timeout(host, until.saturating_sub(now), added).await;
        } else {
            added.await;
        }
    }
}

/// Starts a worker for `pointer` in `slot`. `gate` is set if that is a slot of a callee.
async fn resume(
    runner: &Arc<Runner>,
    pointer: &StreamName,
    parked: Parked,
    slot: Slot,
    gate: Option<&Arc<Gate>>,
    turn: Option<Turn>,
) -> Option<()> {
    let scheduler = &runner.scheduler;
    let work = &parked.slots.work;
    let name = parse(pointer.as_str())?.name;
    // The pointer is gone if the work item has ended meanwhile, as when a job has expired.
    let read = || scheduler.journal().record(pointer);
    let value = PointerValue::read(&scheduler.retrying(work, read).await??.value);

    let mut limit_guard = None;
    if let Some(limit) = value.limit
        && let Some(limiter) = runner.scheduled.limiter()
    {
        let is_on = |clock: &Clock| pointer.as_str().starts_with(&runner.queue.prefix(*clock));
        let clock = Clock::ALL.into_iter().find(is_on)?;
        limit_guard = limiter.try_start(&value.command, clock, pointer, limit, value.is_urgent);
        // The key has no room. The work item must not wait for it in a slot that the items of other keys need.
        if limit_guard.is_none() {
            drop((slot, turn));
            while !limiter.try_add(&value.command, clock, pointer, limit, value.is_urgent) {
                scheduler.node.host.sleep(LIMITER_PAUSE).await;
            }
            return Some(());
        }
    }

    let mailbox = runner.workers.open(name, pointer, work, slot, limit_guard)?;
    mailbox.place.lock().gate = gate.cloned();
    mailbox.place.lock().turn = turn;
    runner.spawn_worker(mailbox);
    Some(())
}
