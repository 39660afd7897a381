//! The real machine with a clock that a test can advance. Tokio's paused time would jump while sockets are busy.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Connection, Files, Host, Listener, Task, TokioHost};
use tokio::sync::watch;

#[derive(Debug)]
pub(crate) struct AdvancedHost {
    real: Arc<TokioHost>,
    ahead: watch::Sender<Duration>,
}

impl AdvancedHost {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { real: Arc::new(TokioHost::current()), ahead: watch::Sender::default() })
    }

    pub(crate) fn advance(&self, seconds: u64) {
        self.ahead.send_modify(|ahead| *ahead += Duration::from_secs(seconds));
    }
}

impl Host for AdvancedHost {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.real.spawn(name, task)
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.real.spawn_thread(name, task)
    }

    fn now(&self) -> Duration {
        self.real.now() + *self.ahead.borrow()
    }

    fn wall_ms(&self) -> u64 {
        self.real.wall_ms() + self.ahead.borrow().as_millis() as u64
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let (real, mut ahead) = (self.real.clone(), self.ahead.subscribe());
        let until = self.now().saturating_add(duration);
        Box::pin(async move {
            loop {
                let left = until.saturating_sub(real.now() + *ahead.borrow_and_update());
                tokio::select! {
                    () = real.sleep(left) => return,
                    Ok(()) = ahead.changed() => {}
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
