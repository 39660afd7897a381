//! Times each poll of the program's code while a profile is recorded.
//!
//! It reads the monotonic clock and not the CPU time, since a blocked thread uses no CPU.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use catga_core::sorted::VecMap;
use catga_host::Host;
use parking_lot::Mutex;

thread_local! {
    /// The time of the timed code within the current poll, such as that of a handler which another one has called.
    static NESTED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// What the code of one handler, subscriber, saga or fold did during a profile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PollTimes {
    /// The calls that began.
    pub calls: u64,
    /// Their polls.
    pub polls: u64,
    /// The polls that took longer than [`Self::LONG`].
    pub long_polls: u64,
    /// The time within polls, without that of other timed code.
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
    /// The same on all nodes that record it.
    pub id: u64,
    /// The time since its start.
    pub age: Duration,
    /// How long it records.
    pub length: Duration,
    /// The kind and the name of the code that ran, with its times.
    pub frames: Vec<(&'static str, String, PollTimes)>,
}

/// The profiler of one node.
#[derive(Debug, Default)]
pub(crate) struct Profiler {
    /// Cleared by the first call after the end of a profile.
    is_on: AtomicBool,
    last: Mutex<Option<Recording>>,
}

#[derive(Debug)]
struct Recording {
    id: u64,
    host: Arc<dyn Host>,
    began: Duration,
    until: Duration,
    /// By kind and name, of which a program has a fixed number.
    frames: VecMap<&'static str, VecMap<String, Arc<Frame>>>,
}

#[derive(Debug)]
struct Frame {
    host: Arc<dyn Host>,
    until: Duration,
    times: Mutex<PollTimes>,
}

/// Times the polls of one call.
#[derive(Debug)]
struct Timer {
    frame: Arc<Frame>,
    last_poll_end: Option<Duration>,
}

impl Profiler {
    /// Begins the profile `id`. False if another one is running.
    pub(crate) fn start(&self, host: &Arc<dyn Host>, id: u64, length: Duration) -> bool {
        let (began, mut last) = (host.now(), self.last.lock());
        if let Some(running) = last.as_ref().filter(|it| began < it.until) {
            return running.id == id;
        }
        let host = Arc::clone(host);
        let until = began + length;
        *last = Some(Recording { id, host, began, until, frames: VecMap::new() });
        self.is_on.store(true, Ordering::Relaxed);
        true
    }

    pub(crate) fn last(&self) -> Option<NodeProfile> {
        let last = self.last.lock();
        let Recording { id, host, began, until, frames } = last.as_ref()?;
        let mut all = Vec::new();
        for (kind, frames) in frames {
            frames.iter().for_each(|(name, it)| all.push((*kind, name.clone(), *it.times.lock())));
        }
        let age = host.now().saturating_sub(*began);
        let length = until.saturating_sub(*began);
        Some(NodeProfile { id: *id, age, length, frames: all })
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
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

    #[cold]
    fn timer(&self, kind: &'static str, name: &str) -> Option<Box<Timer>> {
        let mut last = self.last.lock();
        let Recording { host, until, frames, .. } = last.as_mut()?;
        if host.now() >= *until {
            self.is_on.store(false, Ordering::Relaxed);
            return None;
        }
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
    #[inline]
    fn around<T>(timer: &mut Option<Box<Self>>, run: impl FnOnce() -> T) -> T {
        let entered = timer.as_deref().map(Self::enter);
        let result = run();
        if let Some((timer, entered)) = timer.as_deref_mut().zip(entered) {
            timer.leave(entered);
        }
        result
    }

    /// Returns the start of the poll, and the nested time of the poll around it.
    #[cold]
    fn enter(&self) -> (Duration, Duration) {
        (self.frame.host.now(), NESTED.take())
    }

    #[cold]
    fn leave(&mut self, (start, outer): (Duration, Duration)) {
        let end = self.frame.host.now();
        let took = end.saturating_sub(start);
        let own = took.saturating_sub(NESTED.replace(outer.saturating_add(took)));
        let last_end = self.last_poll_end.replace(end);
        let mut times = self.frame.times.lock();
        if let Some(last_end) = last_end {
            times.waiting += start.min(self.frame.until).saturating_sub(last_end);
        }
        if start < self.frame.until {
            times.calls += u64::from(last_end.is_none());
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
