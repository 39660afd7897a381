//! A profiler that shows which handlers, subscribers, sagas and folds keep the threads of a node busy.
//!
//! An operator starts a profile for a limited time. While it runs, each poll of the program's futures is timed, and
//! the times are added up by the kind and the name of the code. Without a profile, a call only reads one atomic flag.
//!
//! The profiler reads the monotonic clock and not the CPU time. Code that blocks its thread uses no CPU, and would
//! otherwise go unnoticed.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use catga_host::Host;
use parking_lot::Mutex;

use super::plain_meter::PlainMetrics;
use crate::base::context::NodeContext;

/// The flag that a profile may be running. No timer ends a profile: the first call after the end clears this flag.
const PROFILING: u8 = 1;

/// The flag that the node lists its slow and failed commands.
const LISTING: u8 = 2;

thread_local! {
    /// How long nested timed code has run within the current poll on this thread. If handler A calls handler B, then
    /// B's time is collected here and subtracted from A's.
    static NESTED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// What the code of one handler, subscriber, saga or fold did during a profile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PollTimes {
    /// The number of calls that began during the profile.
    pub calls: u64,
    /// The number of times that these calls were polled.
    pub polls: u64,
    /// The number of polls that took longer than [`Self::LONG`].
    pub long_polls: u64,
    /// The time spent within polls. It excludes other timed code that ran within them, such as a nested handler.
    pub busy: Duration,
    /// The time between the polls of a call.
    pub waiting: Duration,
    /// The longest poll.
    pub longest: Duration,
}

impl PollTimes {
    /// A longer poll delays the other tasks of its thread noticeably.
    pub const LONG: Duration = Duration::from_millis(10);
}

/// The running or the last profile of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeProfile {
    /// Identifies the profile. All nodes that record this profile have the same id.
    pub id: u64,
    /// The time since the profile started.
    pub age: Duration,
    /// How long the profile records, counted from its start.
    pub length: Duration,
    /// For each piece of code that ran: its kind (such as `subscriber`), its name and its times.
    pub frames: Vec<(&'static str, String, PollTimes)>,
}

/// The profiler of one node.
#[derive(Debug, Default)]
pub(crate) struct Profiler {
    /// [`PROFILING`] and [`LISTING`]. They share a byte, so that a command without a `Tx` checks both with one read.
    flags: AtomicU8,
    /// The node that lists the slow commands. A handler without a `Tx` is registered before its node exists, and
    /// reaches the node only through the profiler.
    listing_node: OnceLock<Weak<NodeContext>>,
    /// The metrics of the handlers without a `Tx`, which are here for the same reason.
    pub(crate) plain_metrics: PlainMetrics,
    /// The running profile, or the last one.
    last: Mutex<Option<Recording>>,
}

/// One profile. Its start and its end are on the clock of the host.
#[derive(Debug)]
struct Recording {
    id: u64,
    host: Arc<dyn Host>,
    began: Duration,
    until: Duration,
    /// The times of each piece of code, by its kind and then by its name. The maps need no limit, since a program has a
    /// fixed number of names.
    frames: BTreeMap<&'static str, BTreeMap<String, Arc<Frame>>>,
}

/// The times of one piece of code, such as a handler. All calls of that code share the frame.
#[derive(Debug)]
struct Frame {
    host: Arc<dyn Host>,
    /// The end of the profile.
    until: Duration,
    times: Mutex<PollTimes>,
}

/// A poll that has begun.
#[derive(Clone, Copy)]
struct PollStart {
    at: Duration,
    /// The value of [`NESTED`] for the enclosing poll, which is set aside while this poll runs.
    outer_nested: Duration,
}

/// Times the polls of one call.
#[derive(Debug)]
struct Timer {
    frame: Arc<Frame>,
    /// `None` before the first poll.
    last_poll_end: Option<Duration>,
}

impl Profiler {
    /// Begins the profile `id`, unless a profile is running. Returns false only if the running profile has another id:
    /// a repeated request for the same profile succeeds.
    pub(crate) fn start(&self, host: &Arc<dyn Host>, id: u64, length: Duration) -> bool {
        let began = host.now();
        let mut last = self.last.lock();
        if let Some(recording) = last.as_ref()
            && began < recording.until
        {
            return recording.id == id;
        }

        let host = Arc::clone(host);
        let until = began + length;
        *last = Some(Recording { id, host, began, until, frames: BTreeMap::new() });
        self.flags.fetch_or(PROFILING, Ordering::Relaxed);
        true
    }

    /// The times of the running profile so far, or of the last profile. `None` if there has been no profile.
    pub(crate) fn last(&self) -> Option<NodeProfile> {
        let last = self.last.lock();
        let Recording { id, host, began, until, frames } = last.as_ref()?;
        let mut all = Vec::new();
        for (kind, frames_of_kind) in frames {
            for (name, frame) in frames_of_kind {
                all.push((*kind, name.clone(), *frame.times.lock()));
            }
        }

        let age = host.now().saturating_sub(*began);
        let length = until.saturating_sub(*began);
        Some(NodeProfile { id: *id, age, length, frames: all })
    }

    /// True if a profile may be running. It stays true after the end of a profile, until the next timed call.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.flags.load(Ordering::Relaxed) & PROFILING != 0
    }

    /// Makes the commands without a `Tx` report to `node` when they are slow or fail.
    pub(crate) fn list_commands_on(&self, node: &Arc<NodeContext>) {
        self.listing_node.get_or_init(|| Arc::downgrade(node));
        self.flags.fetch_or(LISTING, Ordering::Relaxed);
    }

    /// True if a profile may be running, or the node lists its slow commands.
    #[inline]
    pub(crate) fn times_commands(&self) -> bool {
        self.flags.load(Ordering::Relaxed) != 0
    }

    /// The node that lists the slow commands, if it does.
    pub(crate) fn listing_node(&self) -> Option<Arc<NodeContext>> {
        self.listing_node.get()?.upgrade()
    }

    /// Times the polls of `future`, if a profile is running now.
    #[inline]
    pub(crate) fn timed<F>(&self, kind: &'static str, name: &str, future: F) -> Timed<F> {
        Timed { future, timer: if self.is_on() { self.timer(kind, name) } else { None } }
    }

    /// Times `run` as one poll, if a profile is running now.
    #[inline]
    pub(crate) fn time<T>(&self, kind: &'static str, name: &str, run: impl FnOnce() -> T) -> T {
        let mut timer = if self.is_on() { self.timer(kind, name) } else { None };
        Timer::around(&mut timer, run)
    }

    /// Creates the timer for one call. If the profile has ended, switches the profiler off and returns `None`.
    #[cold]
    fn timer(&self, kind: &'static str, name: &str) -> Option<Box<Timer>> {
        let mut last = self.last.lock();
        let Recording { host, until, frames, .. } = last.as_mut()?;
        if host.now() >= *until {
            self.flags.fetch_and(!PROFILING, Ordering::Relaxed);
            return None;
        }

        // Try `get` first, because `entry` needs the name as an allocated `String`.
        let frames = frames.entry(kind).or_default();
        let frame = frames.get(name).cloned().unwrap_or_else(|| {
            let frame = Frame { host: Arc::clone(host), until: *until, times: Mutex::default() };
            Arc::clone(frames.entry(name.to_owned()).or_insert(Arc::new(frame)))
        });
        drop(last);
        Some(Box::new(Timer { frame, last_poll_end: None }))
    }
}

impl Timer {
    /// Calls `run`, and times it as one poll if there is a `timer`.
    #[inline]
    fn around<T>(timer: &mut Option<Box<Self>>, run: impl FnOnce() -> T) -> T {
        let start = timer.as_deref().map(Self::enter);
        let result = run();
        if let Some(timer) = timer
            && let Some(start) = start
        {
            timer.leave(start);
        }
        result
    }

    /// Begins a poll, and resets [`NESTED`] for it.
    #[cold]
    fn enter(&self) -> PollStart {
        PollStart { at: self.frame.host.now(), outer_nested: NESTED.take() }
    }

    /// Ends a poll, and adds it to the times of the frame.
    #[cold]
    fn leave(&mut self, start: PollStart) {
        let end = self.frame.host.now();
        let took = end.saturating_sub(start.at);
        // For the enclosing poll, the whole of this poll is nested time.
        let nested = NESTED.replace(start.outer_nested.saturating_add(took));
        let own = took.saturating_sub(nested);
        let last_end = self.last_poll_end.replace(end);

        // A call may outlive the profile. Its waiting then counts up to the profile's end, and later polls are ignored.
        let mut times = self.frame.times.lock();
        if let Some(last_end) = last_end {
            times.waiting += start.at.min(self.frame.until).saturating_sub(last_end);
        }
        if start.at < self.frame.until {
            let is_first_poll = last_end.is_none();
            times.calls += u64::from(is_first_poll);
            times.polls += 1;
            times.long_polls += u64::from(own > PollTimes::LONG);
            times.busy += own;
            times.longest = times.longest.max(own);
        }
    }
}

pin_project_lite::pin_project! {
    /// The future of [`Profiler::timed`].
    #[must_use = "futures do nothing unless polled"]
    pub(crate) struct Timed<F> {
        #[pin]
        future: F,
        timer: Option<Box<Timer>>,
    }
}

impl<F: Future> Future for Timed<F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        Timer::around(this.timer, || this.future.poll(cx))
    }
}
