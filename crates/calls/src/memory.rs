//! Calls between the nodes of one process, for tests.

use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{BoxFuture, Host};
use parking_lot::Mutex;

use crate::{
    CallError, CallHandler, CallRequest, CallResponse, CallTransport, Serving, check_application,
};

/// Connects applications in one process. It can lose, double and delay their messages.
///
/// # Example
/// ```
/// let calls = catga_calls::MemoryCalls::new();
/// let for_orders = calls.of("orders");
/// let for_payments = calls.of("payments");
/// ```
#[derive(Clone, Default)]
pub struct MemoryCalls(Arc<Mutex<State>>);

/// How often [`MemoryCalls`] disturbs a message, each as a share from 0 to 1.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CallFaults {
    /// The requests that never arrive.
    pub lost_requests: f64,
    /// The responses that never arrive.
    pub lost_responses: f64,
    /// The requests that arrive once more, after a [`delay`](Self::delay).
    pub doubled: f64,
    /// The requests that arrive only after a [`delay`](Self::delay), and whose responses are lost.
    pub delayed: f64,
    /// The longest delay.
    pub delay: Duration,
}

#[derive(Default)]
struct State {
    /// By their application and their number.
    handlers: BTreeMap<(String, u64), Arc<dyn CallHandler>>,
    served: u64,
    delivered: usize,
    faults: Option<(Arc<dyn Host>, CallFaults)>,
}

/// The transport of one application, from [`MemoryCalls::of`].
#[derive(Clone, Debug)]
pub struct MemoryTransport {
    calls: MemoryCalls,
    application: String,
}

/// Removes its handler when it is dropped.
struct Served(MemoryCalls, (String, u64));

impl MemoryCalls {
    /// Creates a network without applications and without faults.
    pub fn new() -> Self {
        Self::default()
    }

    /// The transport for the imports and the exports of `application`.
    pub fn of(&self, application: &str) -> MemoryTransport {
        MemoryTransport { calls: self.clone(), application: application.to_owned() }
    }

    /// Disturbs messages from now on. `host` draws the faults, and keeps the delayed requests.
    pub fn disturb(&self, host: Arc<dyn Host>, faults: CallFaults) {
        self.0.lock().faults = Some((host, faults));
    }

    /// Disturbs no further messages. Delayed requests still arrive.
    pub fn heal(&self) {
        self.0.lock().faults = None;
    }

    /// The nodes of an application get its requests in turn.
    fn next_handler(&self, callee: &str) -> Option<Arc<dyn CallHandler>> {
        let mut state = self.0.lock();
        state.delivered += 1;
        let mut all = state.handlers.range((callee.to_owned(), 0)..=(callee.to_owned(), u64::MAX));
        let turn = state.delivered.checked_rem(all.clone().count())?;
        all.nth(turn).map(|(_, handler)| handler.clone())
    }
}

impl MemoryTransport {
    fn deliver_later(
        &self,
        host: &dyn Host,
        longest: Duration,
        callee: &str,
        request: CallRequest,
    ) {
        let this = self.clone();
        let callee = callee.to_owned();
        let delay = host.sleep(longest.mul_f64(share(host)));
        let deliver = async move {
            delay.await;
            let handler = this.calls.next_handler(&callee);
            drop(handler.map(|handler| handler.handle(&this.application, request)));
        };
        drop(host.spawn("delayed-call", Box::pin(deliver)));
    }
}

/// A random number from 0, and below 1.
fn share(host: &dyn Host) -> f64 {
    f64::from(host.random() as u32) / (f64::from(u32::MAX) + 1.0)
}

impl CallTransport for MemoryTransport {
    fn check(&self) -> Result<(), String> {
        check_application(&self.application)
    }

    fn call(
        &self,
        _host: &Arc<dyn Host>,
        callee: &str,
        request: CallRequest,
    ) -> BoxFuture<'static, Result<CallResponse, CallError>> {
        let Some(handler) = self.calls.next_handler(callee) else {
            let why = format!("no node of `{callee}` serves calls");
            return Box::pin(ready(Err(CallError::NotSent(why))));
        };
        let faults = self.calls.0.lock().faults.clone();
        let mut loses_response = false;
        if let Some((host, faults)) = faults {
            let happens = |how_often: f64| share(&*host) < how_often;
            let is_delayed = happens(faults.delayed);
            if is_delayed || happens(faults.doubled) {
                self.deliver_later(&*host, faults.delay, callee, request.clone());
            }
            if is_delayed || happens(faults.lost_requests) {
                return Box::pin(pending());
            }
            loses_response = happens(faults.lost_responses);
        }
        let response = handler.handle(&self.application, request);
        Box::pin(async move {
            if loses_response {
                return pending().await;
            }
            response.await.ok_or_else(|| CallError::Unknown("the node has stopped".to_owned()))
        })
    }

    fn serve(&self, handler: Arc<dyn CallHandler>) -> BoxFuture<'static, Result<Serving, String>> {
        let mut state = self.calls.0.lock();
        state.served += 1;
        let key = (self.application.clone(), state.served);
        state.handlers.insert(key.clone(), handler);
        Box::pin(ready(Ok(Box::new(Served(self.calls.clone(), key)) as Serving)))
    }

    fn reports_loss(&self, _callee: &str) -> bool {
        self.calls.0.lock().faults.is_none()
    }

    fn claim_name(&self, claim: Bytes) -> BoxFuture<'static, Result<Option<Bytes>, String>> {
        let state = self.calls.0.lock();
        let own = state.handlers.iter().filter(|((name, _), _)| *name == self.application);
        let answer = own.fold(None, |first, (_, handler)| first.or(handler.answer_claim(&claim)));
        Box::pin(ready(Ok(answer)))
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        let removed = self.0.0.lock().handlers.remove(&self.1);
        drop(removed);
    }
}

catga_host::format_as!(Display for MemoryTransport, |transport| "memory as `{}`", transport.application);

catga_host::format_as!(Debug for MemoryCalls, |_| "MemoryCalls");
