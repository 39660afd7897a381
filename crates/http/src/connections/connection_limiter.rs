use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use catga_host::Host;
use catga_vocabulary::{Fault, FaultCode};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::log_interval::LogInterval;
use crate::base::drain::close_after;
use crate::base::handler::handler;
use crate::base::middleware::map_response;
use crate::base::trace::{new_trace, trace_of};
use crate::response::problem::Problem;
use crate::response::reconnect;

/// How many connections are accepted above the limit, for one request each: probes and peers get through
/// even when clients use up the limit.
const SPARE: usize = 64;

/// Limits the number of open connections.
///
/// Connections use at most half of the process's open-file limit. The rest is for data files and peers. A connection
/// that has never sent a request is evicted to make room for a new one.
pub(crate) struct ConnectionLimiter {
    regular: Arc<PermitPool>,
    spare: Arc<PermitPool>,
    full_logged: LogInterval,
}

/// The permits for one kind of connection.
#[derive(Debug)]
struct PermitPool {
    max: usize,
    in_use: AtomicUsize,
    next_id: AtomicU64,
    /// The eviction senders of connections that have sent no request yet, by permit id.
    evictable: Mutex<BTreeMap<u64, oneshot::Sender<()>>>,
}

/// Counts a connection against the limit until it is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    /// True above the limit.
    pub(crate) is_spare: bool,
    pool: Arc<PermitPool>,
    id: u64,
    /// None once the connection has sent a request.
    evicted: Option<oneshot::Receiver<()>>,
}

impl ConnectionLimiter {
    /// Allows `wanted` connections, or the default, as far as the limit of `open_files` permits.
    pub(crate) fn new(wanted: Option<usize>, open_files: Option<u64>) -> Self {
        let room = open_files.and_then(|max| usize::try_from(max / 2).ok()).unwrap_or(usize::MAX);
        let spare = SPARE.min(room / 4);
        let regular = wanted
            .unwrap_or(catga_config::SETTINGS.http.connections_max.built_in())
            .min(room - spare)
            .max(1);
        let regular = PermitPool::new(regular);
        let spare = PermitPool::new(spare);
        Self { regular, spare, full_logged: LogInterval::default() }
    }

    /// The limit, without spare connections.
    pub(crate) fn max(&self) -> usize {
        self.regular.max
    }

    /// The number of connections that cannot be evicted, and the limit.
    pub(crate) fn usage(&self) -> (usize, usize) {
        let in_use = self.regular.in_use.load(Ordering::Relaxed);
        (in_use.saturating_sub(self.regular.evictable().len()), self.regular.max)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.regular.in_use.load(Ordering::Relaxed) >= self.regular.max
    }

    /// Grants a permit, if need be a spare one; None if all are in use.
    pub(crate) fn acquire(&self, now: Duration) -> Option<ConnectionPermit> {
        if let Some(permit) = self.regular.acquire(false) {
            return Some(permit);
        }
        if self.full_logged.is_due(now) {
            tracing::warn!(
                connections_max = self.regular.max,
                "the limit of connections is reached: requests on further ones are rejected"
            );
        }
        self.spare.acquire(true)
    }
}

impl PermitPool {
    fn new(max: usize) -> Arc<Self> {
        let (in_use, next_id, evictable) = Default::default();
        Arc::new(Self { max, in_use, next_id, evictable })
    }

    /// Grants a free permit, or evicts a connection. Only the task that accepts connections calls it.
    fn acquire(self: &Arc<Self>, is_spare: bool) -> Option<ConnectionPermit> {
        // The count exceeds the limit by one until the evicted connection has closed.
        if self.in_use.load(Ordering::Relaxed) >= self.max && !self.evict_oldest() {
            return None;
        }
        self.in_use.fetch_add(1, Ordering::Relaxed);
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (evict, evicted) = oneshot::channel();
        self.evictable().insert(id, evict);
        Some(ConnectionPermit { is_spare, pool: self.clone(), id, evicted: Some(evicted) })
    }

    /// False if every connection has sent a request.
    fn evict_oldest(&self) -> bool {
        let mut evictable = self.evictable();
        // Sending fails for a connection that has just ended: its permit is free already.
        std::iter::from_fn(|| evictable.pop_first()).any(|(_, evict)| evict.send(()).is_ok())
    }

    fn evictable(&self) -> MutexGuard<'_, BTreeMap<u64, oneshot::Sender<()>>> {
        self.evictable.lock()
    }
}

impl ConnectionPermit {
    /// Protects the connection from eviction, because it has sent a request.
    pub(crate) fn protect(&mut self) {
        if self.evicted.take().is_some() {
            self.pool.evictable().remove(&self.id);
        }
    }

    /// Ready when the connection must close to make room for another one.
    pub(crate) fn poll_evicted(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match &mut self.evicted {
            Some(evicted) => std::pin::Pin::new(evicted).poll(cx).map(|_| ()),
            None => Poll::Pending,
        }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.protect();
        self.pool.in_use.fetch_sub(1, Ordering::Relaxed);
    }
}

/// An extension of a request that the spare [`router`] gets for another reason than the limit of connections.
#[derive(Clone, Copy)]
pub(super) struct Refusal(pub(super) &'static str);

/// Serves spare connections: the routes of `always`, and 503 for all other requests.
pub(crate) fn router(host: &Arc<dyn Host>, always: Router) -> Router {
    let unmatched = host.clone();
    let other_method = host.clone();
    always
        .fallback(handler(move |request| overloaded(&*unmatched, &request)))
        .method_not_allowed_fallback(handler(move |request| overloaded(&*other_method, &request)))
        .layer(map_response(close_after))
}

fn overloaded(host: &dyn Host, request: &Request) -> Response {
    let trace = trace_of(request).unwrap_or_else(|| new_trace(host));
    let why = "the node has reached its limit of connections: keep connections open and reuse them";
    let why = request.extensions().get().map_or(why, |Refusal(why)| *why);
    let fault = Fault::new(FaultCode::Overloaded, why);
    reconnect::refusal(Problem::fault(&fault, false, trace), request)
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[test]
    fn connections_take_at_most_half_of_the_open_files() {
        let limits = |wanted, open_files| {
            let limiter = ConnectionLimiter::new(wanted, open_files);
            (limiter.max(), limiter.spare.max)
        };
        assert_eq!(limits(None, None), (4096, 64));
        assert_eq!(limits(None, Some(1 << 20)), (4096, 64));
        assert_eq!(limits(Some(20_000), Some(1 << 20)), (20_000, 64));
        assert_eq!(limits(Some(20_000), Some(1024)), (448, 64));
        assert_eq!(limits(None, Some(256)), (96, 32));
        assert_eq!(limits(Some(7), Some(256)), (7, 32));
        assert_eq!(limits(None, Some(2)), (1, 0));
    }

    #[tokio::test]
    async fn the_oldest_connection_without_a_request_is_evicted() {
        let limiter = ConnectionLimiter::new(Some(3), None);
        let acquire = || limiter.acquire(Duration::ZERO).expect("a spare permit is free");
        let mut active = acquire();
        let mut first = acquire();
        let mut second = acquire();
        active.protect();
        let third = acquire();
        assert!(!third.is_spare);
        poll_fn(|cx| first.poll_evicted(cx)).await;
        assert!(poll_fn(|cx| Poll::Ready(second.poll_evicted(cx).is_pending())).await);
        drop(first);
        second.protect();
        assert!(limiter.is_full());
        drop(third);
        assert!(!limiter.is_full());
        acquire().protect();
        let mut last = acquire();
        last.protect();
        assert!(!last.is_spare, "a regular permit was free");
        let mut spare: Vec<_> =
            std::iter::from_fn(|| limiter.acquire(Duration::ZERO)).take(SPARE).collect();
        assert!(spare.iter().all(|permit| permit.is_spare));
        spare.iter_mut().for_each(ConnectionPermit::protect);
        assert!(limiter.acquire(Duration::ZERO).is_none(), "all permits are in use");
    }
}
