use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::Span;
use crate::exporter::Exporter;

/// The options for queueing and batching spans.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchOptions {
    pub(super) queue_spans: usize,
    pub(super) batch_spans: usize,
    /// How long a batch that is not full waits.
    pub(super) delay: Duration,
}

/// The spans that wait for the thread of the exporter.
#[derive(Debug)]
pub(super) struct SpanQueue {
    batching: BatchOptions,
    state: Mutex<State>,
    /// Notified when a batch is full, when the queue closes, and when the thread ends.
    changed: Condvar,
    lost: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    spans: VecDeque<Span>,
    is_closed: bool,
    /// True once the thread has sent its last batch.
    has_ended: bool,
}

impl SpanQueue {
    pub(super) fn new(batching: BatchOptions) -> Self {
        Self { batching, state: Mutex::default(), changed: Condvar::new(), lost: AtomicU64::new(0) }
    }

    /// Waits for the next batch; none once the queue is closed and empty.
    pub(super) fn next_batch(&self) -> Option<Vec<Span>> {
        let BatchOptions { batch_spans, delay, .. } = self.batching;
        loop {
            let mut state = self.wait(delay, |it| it.is_closed || it.spans.len() >= batch_spans);
            let count = state.spans.len().min(batch_spans);
            if count > 0 {
                return Some(state.spans.drain(..count).collect());
            }
            if state.is_closed {
                state.has_ended = true;
                self.changed.notify_all();
                return None;
            }
        }
    }

    /// Waits for `time`. Returns false as soon as the queue closes.
    pub(super) fn stays_open_for(&self, time: Duration) -> bool {
        !self.wait(time, |state| state.is_closed).is_closed
    }

    pub(super) fn count_lost(&self, spans: usize) {
        self.lost.fetch_add(spans as u64, Ordering::Relaxed);
    }

    fn wait(&self, time: Duration, until: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let waited = self.changed.wait_timeout_while(self.lock(), time, |state| !until(state));
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Exporter for SpanQueue {
    fn export(&self, spans: Vec<Span>) {
        let mut state = self.lock();
        let (before, after) = (state.spans.len(), state.spans.len() + spans.len());
        if state.is_closed || after > self.batching.queue_spans {
            return self.count_lost(spans.len());
        }
        state.spans.extend(spans);
        if (before + 1..=after).contains(&self.batching.batch_spans) {
            self.changed.notify_all();
        }
    }

    fn lost_spans(&self) -> u64 {
        self.lost.load(Ordering::Relaxed)
    }

    fn shut_down(&self, wait: Duration) {
        self.lock().is_closed = true;
        self.changed.notify_all();
        drop(self.wait(wait, |state| state.has_ended));
    }
}
