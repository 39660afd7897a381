use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use catga_core::{Fault, FaultCode};
use tokio::sync::Notify;

use crate::connections;
use crate::observer::{Observer, trace_of};
use crate::problem::Problem;

/// The progress of draining. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct DrainState(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    phase: AtomicU8,
    begun: Notify,
}

const DRAINING: u8 = 1;
const REJECTING: u8 = 2;

impl DrainState {
    /// The server is not ready from now on. It still serves, and closes each connection after its response.
    pub(crate) fn begin(&self) {
        self.0.phase.store(DRAINING, Ordering::Release);
        self.0.begun.notify_waiters();
    }

    /// The server rejects requests from now on. It still accepts connections: those in the backlog would be
    /// lost with the listener, and their requests too.
    pub(crate) fn reject(&self) {
        self.0.phase.store(REJECTING, Ordering::Release);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.0.phase.load(Ordering::Acquire) >= DRAINING
    }

    /// Ready once the server drains.
    pub(crate) async fn begun(&self) {
        let begun = self.0.begun.notified();
        if !self.is_draining() {
            begun.await;
        }
    }
}

/// Guards the routes of the service.
#[derive(Clone)]
pub(crate) struct DrainGate {
    pub(crate) state: DrainState,
    pub(crate) observer: Arc<Observer>,
}

/// Calls the service, or answers 503 once requests are rejected.
pub(crate) async fn admit(State(gate): State<DrainGate>, request: Request, next: Next) -> Response {
    if gate.state.0.phase.load(Ordering::Relaxed) < REJECTING {
        return next.run(request).await;
    }
    let trace = trace_of(&request).unwrap_or_else(|| gate.observer.new_trace());
    let fault =
        Fault::new(FaultCode::ShuttingDown, "this node is shutting down: call another node");
    Problem::fault(&fault, false, trace).into_response()
}

/// Closes the connection after a response while the server drains.
pub(crate) async fn close_connection(
    State(state): State<DrainState>,
    response: Response,
) -> Response {
    if state.is_draining() { connections::close_after(response) } else { response }
}
