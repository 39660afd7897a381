use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::connections::Shared;
use crate::connections::connection_limiter::Refusal;
use crate::connections::request_phase::RequestPhase;

/// How long a client has to react to GOAWAY. Clients that keep a connection in a pool may not read it at all.
const GOAWAY_WAIT: Duration = Duration::from_secs(1);

/// The open requests of a connection. Only they keep it open, and no PING or other frame does.
pub(super) struct Activity {
    shared: Arc<Shared>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    open: usize,
    /// When the last request ended, or the connection began.
    idle_since: Duration,
    has_begun: bool,
    wants_close: bool,
    /// True once the client must have seen GOAWAY.
    is_closed: bool,
}

/// Counts a request until its response is sent.
pub(super) struct OpenRequest(Arc<Activity>);

impl Activity {
    pub(super) fn new(shared: Arc<Shared>) -> Arc<Self> {
        let state = Mutex::new(State { idle_since: shared.host.now(), ..State::default() });
        Arc::new(Self { shared, state })
    }

    /// A connection may always have one request, as with HTTP/1.1. Further ones share a limit with other connections.
    pub(super) fn admit(self: &Arc<Self>) -> Result<OpenRequest, Refusal> {
        let mut state = self.state.lock();
        if state.is_closed {
            return Err(Refusal("this connection has got GOAWAY: open another one"));
        }
        if state.open > 0
            && self.shared.multiplexed.try_acquire().map(|permit| permit.forget()).is_err()
        {
            return Err(Refusal(
                "the node has reached its limit of requests over HTTP/2 (`http.multiplexed_max`): retry",
            ));
        }
        state.open += 1;
        state.has_begun = true;
        Ok(OpenRequest(self.clone()))
    }

    /// True once the client has sent a request.
    pub(super) fn has_begun(&self) -> bool {
        self.state.lock().has_begun
    }

    /// True once a response has asked to close the connection.
    pub(super) fn wants_close(&self) -> bool {
        self.state.lock().wants_close
    }

    /// Returns when the connection has had no request for the idle timeout.
    pub(super) async fn idle(&self) {
        let timeouts = self.shared.limits.head_timeouts();
        let shortest = timeouts.idle.min(timeouts.head);
        loop {
            // Closes idle connections earlier to make room for new ones.
            let limit = if self.shared.limiter.is_full() { shortest } else { timeouts.idle };
            let wait = match self.idle_for() {
                Some(idle) if idle >= limit => return,
                Some(idle) => shortest.min(limit - idle),
                None => shortest,
            };
            // A timeout of zero must not make this spin.
            self.shared.host.sleep(wait.max(Duration::from_millis(1))).await;
        }
    }

    /// Returns when all responses are sent after GOAWAY, and the client has had its time to close.
    pub(super) async fn abandoned(&self, phase: &RequestPhase) {
        self.shared.host.sleep(GOAWAY_WAIT).await;
        self.state.lock().is_closed = true;
        while self.idle_for().is_none_or(|idle| idle < GOAWAY_WAIT) || phase.is_sending() {
            self.shared.host.sleep(GOAWAY_WAIT / 2).await;
        }
    }

    fn idle_for(&self) -> Option<Duration> {
        let state = self.state.lock();
        (state.open == 0).then(|| self.shared.host.now().saturating_sub(state.idle_since))
    }
}

impl OpenRequest {
    pub(super) fn close_connection(&self) {
        self.0.state.lock().wants_close = true;
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let Activity { shared, state } = &*self.0;
        let mut state = state.lock();
        state.open -= 1;
        match state.open {
            0 => state.idle_since = shared.host.now(),
            _ => shared.multiplexed.add_permits(1),
        }
    }
}
