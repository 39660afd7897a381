use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_nats_adapter::NatsOptions;
use catga_tape::{Address, Courier, CourierHandler, InstanceId, Store, StoreError, Tape};
use catga_vocabulary::NodeName;
use serde_json::Value;

pub(crate) const APPLICATION: &str = "orders";
/// The stream of the incarnation 1.
pub(crate) const STREAM: &str = "CATGA_orders_0000000000000001";

const TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) async fn store(options: impl Into<NatsOptions>) -> Arc<dyn Store> {
    let connection = options.into().connect().await.expect("the server runs");
    connection.store(APPLICATION).expect("the name is valid")
}

/// Creates the tape of the incarnation 1.
pub(crate) async fn tape(options: impl Into<NatsOptions>) -> Arc<dyn Tape> {
    let store = store(options).await;
    wait_until_available(async || store.create(1).await).await.expect("it is created")
}

/// The courier of a process that answers each request with its bytes.
pub(crate) async fn courier(
    options: impl Into<NatsOptions>,
    name: &str,
) -> Result<Arc<dyn Courier>, StoreError> {
    struct Echo;
    impl CourierHandler for Echo {
        fn handle(&self, request: Bytes) -> BoxFuture<'static, Bytes> {
            Box::pin(async move { request })
        }
    }
    let address = Address { name: NodeName::new(name), life: InstanceId(1) };
    let courier = options.into().connect().await?.courier(APPLICATION, address)?;
    courier.serve(Arc::new(Echo)).await.map(|()| courier)
}

pub(crate) fn record(place: u64) -> Bytes {
    format!("record {place}").into()
}

/// Sends a request to the API of JetStream, as an operator does.
pub(crate) async fn operate(url: &str, operation: &str, body: Value) -> Value {
    let client = async_nats::connect(url).await.expect("the server runs");
    let response = client.request(format!("$JS.API.{operation}"), body.to_string().into()).await;
    let response: Value =
        serde_json::from_slice(&response.expect("a response").payload).expect("JSON");
    assert!(response["error"].is_null(), "{operation}: {response}");
    response
}

/// The text of the error, which must need an operator.
pub(crate) fn unusable<T>(result: Result<T, StoreError>) -> String {
    match result.map(drop) {
        Err(StoreError::Unusable(text)) => text,
        other => panic!("expected a final error, got {other:?}"),
    }
}

pub(crate) async fn wait_until<T>(mut check: impl AsyncFnMut() -> Option<T>) -> T {
    let since = Instant::now();
    loop {
        if let Some(found) = check().await {
            return found;
        }
        assert!(since.elapsed() < TIMEOUT, "the condition is false after {TIMEOUT:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Repeats `call` while the server is unavailable.
pub(crate) async fn wait_until_available<T>(
    call: impl AsyncFn() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    wait_until(async || {
        Some(call().await).filter(|it| !matches!(it, Err(StoreError::Unavailable(_))))
    })
    .await
}
