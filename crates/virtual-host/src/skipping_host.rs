//! The real machine with clocks that a test can advance.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Connection, Files, Host, Listener, Task, TokioHost};
use tokio::sync::watch;

/// The real machine with clocks that a test can advance. It is for tests with real sockets, in which the paused time
/// of tokio would jump while a socket is busy. Clones share their clocks.
///
/// ```
/// use std::time::Duration;
///
/// use catga_host::Host;
/// use catga_virtual_host::SkippingHost;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// let host = SkippingHost::current();
/// let an_hour = host.sleep(Duration::from_secs(3600));
/// host.skip(Duration::from_secs(3600));
/// an_hour.await; // at once
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct SkippingHost {
    real: Arc<dyn Host>,
    skipped: watch::Sender<Duration>,
    /// By how much the wall clock differs from the real one, apart from skips.
    wall_shift_ms: i64,
}

impl SkippingHost {
    /// The machine of the current runtime. It gives a node no [thread](Host::thread) of its own.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn current() -> Self {
        let real = Arc::new(TokioHost::current());
        let skipped = watch::Sender::default();
        Self { real, skipped, wall_shift_ms: 0 }
    }

    /// Sets the wall clock to `wall_ms`, from which it runs on. A test of stored data then does not depend on today's
    /// date, although jobs expire.
    #[must_use]
    pub fn starting_at(self, wall_ms: u64) -> Self {
        let wall_shift_ms = wall_ms as i64 - self.real.wall_ms() as i64;
        Self { wall_shift_ms, ..self }
    }

    /// Advances the clocks by `time`. A command in flight may miss its deadline.
    pub fn skip(&self, time: Duration) {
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

    fn now(&self) -> Duration {
        self.real.now() + *self.skipped.borrow()
    }

    fn wall_ms(&self) -> u64 {
        self.real.wall_ms().saturating_add_signed(self.wall_shift_ms)
            + self.skipped.borrow().as_millis() as u64
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let host = self.clone();
        let mut skips = self.skipped.subscribe();
        let until = self.now().saturating_add(duration);
        Box::pin(async move {
            while let Some(left) = until.checked_sub(host.now()) {
                tokio::select! {
                    () = host.real.sleep(left) => return,
                    _ = skips.changed() => {}
                }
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
