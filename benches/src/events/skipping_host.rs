//! The real host, with clocks that can be put forward. Forgetting and compaction wait for minutes and hours.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use catga::host::{BoxFuture, Connection, Files, Host, Listener, Task, TokioHost};
use tokio::sync::watch;
use tokio::time::timeout;

/// Shorter sleeps take their real time, so that commands cost what they do on the real host.
const SKIPPED_SLEEP_MIN: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(super) struct SkippingHost {
    real: Arc<dyn Host>,
    skipped: watch::Sender<Duration>,
}

impl SkippingHost {
    /// Called within a runtime.
    pub(super) fn current() -> Self {
        Self { real: Arc::new(TokioHost::current()), skipped: watch::Sender::default() }
    }

    /// Lets `time` pass at once. A command in flight would miss its deadline.
    pub(super) fn skip(&self, time: Duration) {
        self.skipped.send_modify(|skipped| *skipped += time);
    }
}

impl Host for SkippingHost {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.real.spawn(name, task)
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.real.spawn_thread(name, task)
    }

    fn spawn_behind(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.real.spawn_behind(name, task)
    }

    fn thread(&self, name: &'static str) -> Option<Arc<dyn Host>> {
        Some(Arc::new(Self { real: self.real.thread(name)?, skipped: self.skipped.clone() }))
    }

    fn now(&self) -> Duration {
        self.real.now() + *self.skipped.borrow()
    }

    fn wall_ms(&self) -> u64 {
        self.real.wall_ms() + self.skipped.borrow().as_millis() as u64
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        if duration < SKIPPED_SLEEP_MIN {
            return self.real.sleep(duration);
        }
        let (host, mut skips) = (self.clone(), self.skipped.subscribe());
        let until = self.now().saturating_add(duration);
        Box::pin(async move {
            while let Some(left) = until.checked_sub(host.now()) {
                // The time is read again after a skip, and after the timeout.
                let _ = timeout(left, skips.changed()).await;
            }
        })
    }

    fn random(&self) -> u64 {
        self.real.random()
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        self.real.listen(address)
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Connection>> {
        self.real.connect(address)
    }

    fn files(&self) -> Arc<dyn Files> {
        self.real.files()
    }
}
