//! Detects that answers are queuing behind a slow connection, so that the callee refuses further calls. Those would
//! run, but their answers would expire before they are sent.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::connection::link::Link;

/// After this time an answer is late.
const SEND_TIME: Duration = Duration::from_secs(2);

/// How long the last late answer is reported. Refused calls let the connection catch up in between.
const REPORTED: Duration = Duration::from_secs(10);

/// The shortest time between two measurements.
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, Default)]
pub(super) struct Backlog(Arc<State>);

#[derive(Default)]
struct State {
    has_answers: Notify,
    late: AtomicUsize,
    caught_up_at: Mutex<Option<Instant>>,
}

/// Counts an echo that is late.
struct Late<'a>(&'a State);

impl Drop for Late<'_> {
    fn drop(&mut self) {
        *self.0.caught_up_at.lock() = Some(Instant::now());
        self.0.late.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Backlog {
    pub(super) fn note_answer(&self) {
        self.0.has_answers.notify_one();
    }

    /// Measures how long answers wait, by sending an echo behind them. It never returns.
    pub(super) async fn watch(&self, link: &Link, application: &str) -> Infallible {
        loop {
            self.0.has_answers.notified().await;
            let mut echo = pin!(link.echo(application));
            if timeout(SEND_TIME, &mut echo).await.is_err() {
                self.0.late.fetch_add(1, Ordering::Relaxed);
                let _late = Late(&self.0);
                // A lost connection has no backlog. An echo may be lost too, so another one follows it.
                while timeout(REPORTED, &mut echo).await.is_err() {
                    echo.set(link.echo(application));
                }
            }
            sleep(PAUSE).await;
        }
    }

    pub(super) fn has_late_answers(&self) -> bool {
        self.0.late.load(Ordering::Relaxed) > 0
    }

    pub(super) fn problem(&self) -> Option<String> {
        let was_late = self.0.caught_up_at.lock().is_some_and(|at| at.elapsed() < REPORTED);
        (self.has_late_answers() || was_late).then(|| {
            format!("answers wait for over {SEND_TIME:?} on the connection to NATS, so calls are refused")
        })
    }
}
