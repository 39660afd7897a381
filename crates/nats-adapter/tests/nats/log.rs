//! The suite of logs. The example `distributed-cluster` kills real processes.

use std::sync::Arc;

use catga_host::TokioHost;
use catga_nats_adapter::NatsOptions;
use catga_servers::Nats;
use catga_tape::conformance::{Subject, log_suite};

#[tokio::test]
async fn three_nodes_pass_the_suite_of_logs() {
    let server = Nats::start("").expect("NATS");
    let connect = async |url: String| NatsOptions::from(url).connect().await.expect("it runs");
    let (for_stores, for_couriers) = (server.url(), server.url());
    let store = move |app: String| {
        let url = for_stores.clone();
        async move { connect(url).await.store(&app).expect("a valid name") }
    };
    let courier = move |app: String, address| {
        let url = for_couriers.clone();
        async move { connect(url).await.courier(&app, address).expect("a valid name") }
    };
    log_suite(&Subject::new(Arc::new(TokioHost::current()), store).with_courier(courier)).await;
}
