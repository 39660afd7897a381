use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use catga_host::{BoxFuture, Host};
use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;

use super::connection_limiter::ConnectionLimiter;
use super::request_phase::RequestPhase;

/// The timer for the request heads of one connection, on the host's clock.
///
/// hyper sets a deadline for each request head, and almost none expires. So a connection keeps one sleep running, and
/// starts another only after it ends. A request then does not touch the runtime's timers.
pub(crate) struct HeadTimer {
    /// The instant at which the host's clock was zero.
    base: Instant,
    /// One per connection, so that connections do not contend for its reference count.
    state: Arc<TimerState>,
}

/// The timeouts for reading a request head.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeadTimeouts {
    /// Until the first byte of a head; hyper knows only this timeout.
    pub(crate) idle: Duration,
    /// From the first byte of a head to its last one.
    pub(crate) head: Duration,
}

struct TimerState {
    host: Arc<dyn Host>,
    timeouts: HeadTimeouts,
    phase: Arc<RequestPhase>,
    limiter: Arc<ConnectionLimiter>,
    /// The running sleep. It is no longer than the shorter timeout, so that it ends before every deadline.
    /// Only the task of the connection locks it.
    sleep: Mutex<Option<BoxFuture<'static, ()>>>,
}

impl HeadTimer {
    pub(crate) fn new(
        host: Arc<dyn Host>,
        timeouts: HeadTimeouts,
        phase: Arc<RequestPhase>,
        limiter: Arc<ConnectionLimiter>,
    ) -> Self {
        let state = TimerState { host, timeouts, phase, limiter, sleep: Mutex::default() };
        Self { base: Instant::now(), state: Arc::new(state) }
    }

    fn until(&self, idle_until: Duration) -> Pin<Box<dyn Sleep>> {
        self.state.phase.wait_for_request();
        Box::pin(HeadSleep { idle_until, head_until: None, state: self.state.clone() })
    }
}

impl Timer for HeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.until(self.state.host.now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.until(deadline.saturating_duration_since(self.base))
    }

    fn now(&self) -> Instant {
        self.base + self.state.host.now()
    }
}

/// Ends when the client has sent nothing for too long. hyper polls it until the head is complete.
struct HeadSleep {
    idle_until: Duration,
    /// Set once a part of the head has arrived.
    head_until: Option<Duration>,
    state: Arc<TimerState>,
}

impl HeadSleep {
    fn deadline(&self) -> Duration {
        let HeadTimeouts { idle, head } = self.state.timeouts;
        match self.head_until {
            Some(head_until) => head_until,
            // Closes idle connections earlier to make room for new ones.
            None if self.state.limiter.is_full() => {
                self.idle_until.saturating_sub(idle.saturating_sub(head))
            }
            None => self.idle_until,
        }
    }
}

impl Future for HeadSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.head_until.is_none() && self.state.phase.is_within_head() {
            self.head_until = Some(self.state.host.now() + self.state.timeouts.head);
        }
        let TimerState { host, timeouts, sleep, .. } = &*self.state;
        let mut sleep = sleep.lock();
        loop {
            if let Some(running) = sleep.as_mut() {
                if running.as_mut().poll(cx).is_pending() {
                    return Poll::Pending;
                }
                *sleep = None;
            }
            let now = host.now();
            let deadline = self.deadline();
            if now >= deadline {
                return Poll::Ready(());
            }
            *sleep = Some(host.sleep((deadline - now).min(timeouts.idle).min(timeouts.head)));
        }
    }
}

impl Sleep for HeadSleep {}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use catga_host::TokioHost;

    use super::*;

    const TIMEOUTS: HeadTimeouts =
        HeadTimeouts { idle: Duration::from_secs(75), head: Duration::from_secs(10) };

    struct Client {
        timer: HeadTimer,
        phase: Arc<RequestPhase>,
        limiter: Arc<ConnectionLimiter>,
    }

    impl Client {
        fn new() -> Self {
            let host: Arc<dyn Host> = Arc::new(TokioHost::current());
            let phase = Arc::<RequestPhase>::default();
            let limiter = Arc::new(ConnectionLimiter::new(Some(1), None));
            let timer = HeadTimer::new(host, TIMEOUTS, phase.clone(), limiter.clone());
            Self { timer, phase, limiter }
        }

        /// Begins to wait for a head, as hyper does.
        async fn wait(&self) -> Pin<Box<dyn Sleep>> {
            let mut wait = self.timer.sleep_until(self.timer.now() + TIMEOUTS.idle);
            assert!(poll_fn(|cx| Poll::Ready(wait.as_mut().poll(cx).is_pending())).await);
            wait
        }

        /// How many seconds pass until `wait` ends.
        async fn seconds(&self, wait: Pin<Box<dyn Sleep>>) -> u64 {
            let begun = self.timer.now();
            wait.await;
            (self.timer.now() - begun).as_secs()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_wait_has_the_whole_timeout() {
        let client = Client::new();
        // Dropped before its deadline, as for a complete head.
        drop(client.wait().await);
        tokio::time::advance(Duration::from_secs(6)).await;
        let wait = client.wait().await;
        assert_eq!(client.seconds(wait).await, 75);
    }

    #[tokio::test(start_paused = true)]
    async fn a_head_that_has_begun_has_its_own_timeout() {
        let client = Client::new();
        let mut wait = client.wait().await;
        tokio::time::advance(Duration::from_secs(33)).await;
        client.phase.receive();
        assert!(poll_fn(|cx| Poll::Ready(wait.as_mut().poll(cx).is_pending())).await);
        assert_eq!(client.seconds(wait).await, 10);
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connections_are_closed_earlier_at_the_limit() {
        let client = Client::new();
        let permit = client.limiter.acquire(Duration::ZERO).expect("a permit is free");
        let wait = client.wait().await;
        assert_eq!(client.seconds(wait).await, 10);
        drop(permit);
        let wait = client.wait().await;
        assert_eq!(client.seconds(wait).await, 75);
    }
}
