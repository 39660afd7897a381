//! Notices answers that wait for a slow connection. Further calls would run, and their answers would expire unsent.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::time::timeout;

/// After this time an answer is late.
const SEND_TIME: Duration = Duration::from_secs(2);

/// How long the last late answer is reported. Refused calls let the connection catch up in between.
const REPORTED: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
pub(super) struct Backlog(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    late: usize,
    caught_up_at: Option<Instant>,
}

impl Backlog {
    /// Runs `send`, which is ready once an answer has left. It must not be dropped.
    pub(super) async fn watch(&self, send: impl Future<Output = ()>) {
        let mut send = pin!(send);
        if timeout(SEND_TIME, &mut send).await.is_err() {
            self.0.lock().late += 1;
            send.await;
            let mut state = self.0.lock();
            (state.late, state.caught_up_at) = (state.late - 1, Some(Instant::now()));
        }
    }

    pub(super) fn has_late_answers(&self) -> bool {
        self.0.lock().late > 0
    }

    pub(super) fn problem(&self) -> Option<String> {
        let state = self.0.lock();
        (state.late > 0 || state.caught_up_at.is_some_and(|at| at.elapsed() < REPORTED)).then(|| {
            format!("answers wait for over {SEND_TIME:?} on the connection to NATS, so calls are refused")
        })
    }
}
