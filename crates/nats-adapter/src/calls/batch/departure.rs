//! Decides when a batch of calls or answers is sent.
//!
//! They come in bursts, since one log entry completes many commands. The thread of the connection would wake for the
//! first of a burst, and send it alone. So a task of the host wakes it, after it has yielded to the rest of the burst.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_host::Host;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::timeout;

/// How often the task yields. On an idle host that takes no time.
const YIELDS: usize = 3;

/// The longest wait for that task. A handler may block its thread, and the host may have stopped.
const HOLD_MAX: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct Departure {
    is_announced: AtomicBool,
    /// Has a waiter only after an idle time, so that a busy connection wakes once for each message.
    announced: Notify,
    due: Notify,
}

impl Departure {
    /// Notes that there is something to send. Without a host it is due at once.
    pub(super) fn announce(self: &Arc<Self>, host: Option<&dyn Host>) {
        if self.is_announced.swap(true, Ordering::AcqRel) {
            return;
        }
        match host {
            Some(host) => drop(host.spawn("call-batch", Box::pin(self.clone().gather()))),
            None => self.due.notify_one(),
        }
        self.announced.notify_one();
    }

    /// Ready when it is time to send all that was announced. It must run on the thread of the connection.
    pub(super) async fn due(&self) {
        while timeout(HOLD_MAX, self.due.notified()).await.is_err()
            && !self.is_announced.load(Ordering::Acquire)
        {
            self.announced.notified().await;
        }
        // A swap, so that this thread sees what each announcement has preceded.
        self.is_announced.swap(false, Ordering::AcqRel);
    }

    async fn gather(self: Arc<Self>) {
        for _ in 0..YIELDS {
            yield_now().await;
        }
        self.due.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use catga_host::TokioHost;
    use tokio::runtime::Builder;
    use tokio::time::Instant;

    use super::*;

    #[test]
    fn only_a_host_that_does_not_run_makes_it_wait_for_the_timer() {
        let runtime = || Builder::new_current_thread().enable_time().start_paused(true).build();
        let [running, blocked] = [(); 2].map(|()| runtime().expect("a runtime"));
        let departure = Arc::<Departure>::default();
        for (of_host, wait) in [(&running, Duration::ZERO), (&blocked, HOLD_MAX)] {
            let host = of_host.block_on(async { TokioHost::current() });
            running.block_on(async {
                assert!(timeout(HOLD_MAX * 10, departure.due()).await.is_err());
                let began = Instant::now();
                departure.announce(Some(&host));
                departure.due().await;
                assert_eq!(began.elapsed(), wait);
            });
        }
    }
}
