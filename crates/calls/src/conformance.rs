//! Tests a [`CallTransport`] against its contract.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use catga_host::{BoxFuture, Host, timeout};

use crate::{CallError, CallHandler, CallRequest, CallResponse, CallTransport};

/// Responds with the request, and counts it.
#[derive(Default)]
struct Echo(AtomicUsize);

impl CallHandler for Echo {
    fn handle(
        &self,
        caller: &str,
        request: CallRequest,
    ) -> BoxFuture<'static, Option<CallResponse>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        let CallRequest { name, mut headers, body } = request;
        headers.set("Echo", format_args!("{name} of {caller}"));
        Box::pin(ready(Some(CallResponse { status: 409, headers, body })))
    }
}

/// Runs the suite. `transport_of` connects an application to a medium that nothing else uses.
///
/// # Panics
/// If the transport breaks its contract.
pub async fn run<T: CallTransport>(host: Arc<dyn Host>, transport_of: impl Fn(&str) -> T) {
    let orders = transport_of("orders");
    let nodes = ["payments"; 2].map(&transport_of);
    assert!(orders.check().is_ok() && transport_of("a.b").check().is_err());
    let mut request = CallRequest { name: "payment.charge".to_owned(), ..CallRequest::default() };
    request.headers.set("Catga-Note", "a\r\nb: ü");
    request.body = (0..=255).cycle().take(100_000).collect();
    let call = |callee| {
        timeout(&*host, Duration::from_secs(1), orders.call(&host, callee, request.clone()))
    };
    let is_not_sent = async |callee| matches!(call(callee).await, Ok(Err(CallError::NotSent(_))));
    assert!(is_not_sent("payments").await, "rule 2");

    let echo = Arc::<Echo>::default();
    let mut serving = Vec::new();
    for node in &nodes {
        serving.push(node.serve(echo.clone()).await.expect("it serves"));
    }
    for _ in 0..10 {
        let response = call("payments").await.expect("in time").expect("a response");
        assert_eq!(response.headers.get("echo"), Some("payment.charge of orders"), "rule 1");
        assert_eq!(response.headers.get("catga-note"), Some("a%0D%0Ab: %C3%BC"), "rule 3");
        assert_eq!((response.status, &response.body), (409, &request.body), "rule 3");
    }
    assert!(is_not_sent("inventory").await, "rule 2");
    assert_eq!(echo.0.load(Ordering::Relaxed), 10, "rule 1");

    drop(serving);
    for _ in 0..100 {
        if is_not_sent("payments").await {
            return;
        }
        host.sleep(Duration::from_millis(20)).await;
    }
    panic!("a handler is still served after its guard was dropped");
}
