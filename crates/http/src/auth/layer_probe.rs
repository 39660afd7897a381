//! Finds out whether the program's tower layers authenticate, which a layer does not declare.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::header::{CACHE_CONTROL, HOST, USER_AGENT};
use axum::http::{Method, Request, StatusCode};
use axum::response::IntoResponse;
use axum::routing::any;
use catga_host::{Host, timeout};
use catga_vocabulary::CatchPanic;
use tower::ServiceExt;

use crate::base::handler::handler;

/// The status of a probe that has passed the layers. It is no success, and no layer refuses with it.
pub(super) const REACHED: StatusCode = StatusCode::MISDIRECTED_REQUEST;

/// The sender that layers see. It is reserved for documentation, since a layer may trust local addresses.
pub(super) const STRANGER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 1);

/// Less than the second that an orchestrator gives its own probe.
const WAIT: Duration = Duration::from_millis(500);

/// Sends a request without a credential through the layers, once for each route. It reaches no handler.
pub(crate) struct LayerProbe {
    layers: Router,
    routes: Vec<(Method, String)>,
    /// How many routes the probe has reached. The next route is tried again, since a rate limit may have refused it.
    passed: AtomicUsize,
}

impl LayerProbe {
    /// `layered` puts the layers around a router.
    pub(crate) fn new(
        mut routes: Vec<(Method, String)>,
        layered: impl Fn(Router) -> Router,
    ) -> Self {
        let reached = handler(|_| (REACHED, [(CACHE_CONTROL, "no-store")]).into_response());
        // A layer may decide by the matched path.
        let paths: BTreeSet<_> = routes.iter().map(|(_, path)| path.as_str()).collect();
        let router = paths
            .into_iter()
            .fold(Router::new(), |router, path| router.route(path, any(reached.clone())));
        routes.extend(["/", "/metrics"].map(|path| (Method::GET, path.to_owned())));
        Self { layers: layered(router.fallback(reached)), routes, passed: AtomicUsize::new(0) }
    }

    /// True if the layers let a stranger reach each route.
    pub(crate) async fn admits_strangers(&self, host: &dyn Host) -> bool {
        let probe = async {
            let untried = self.routes.iter().enumerate().skip(self.passed.load(Ordering::Relaxed));
            for (index, (method, path)) in untried {
                let request = Request::builder().method(method).uri(path.replace(['{', '}'], ""));
                let request = request.header(HOST, "localhost").header(USER_AGENT, "catga-health");
                let request = request.extension(ConnectInfo(STRANGER));
                let Ok(request) = request.body(Body::empty()) else { return false };
                let Ok(response) = self.layers.clone().oneshot(request).await;
                if response.status() != REACHED {
                    return false;
                }
                self.passed.fetch_max(index + 1, Ordering::Relaxed);
            }
            true
        };
        matches!(timeout(host, WAIT, CatchPanic::new(probe)).await, Ok(Ok(true)))
    }
}
