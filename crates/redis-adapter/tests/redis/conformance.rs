use std::future::ready;
use std::sync::Arc;

use catga_host::TokioHost;
use catga_redis_adapter::Redis;
use catga_tape::conformance::{Subject, log_suite, store_suite, tape_suite};

use crate::log::server;

#[tokio::test]
async fn stores_and_tapes_keep_their_contracts() {
    let server = server(&[]);
    let redis = Redis::new(server.url());
    let connect = move |app: String| ready(redis.store(&app).expect("valid"));
    let subject =
        Subject::new(Arc::new(TokioHost::current()), connect).with_backlog_bytes(40 << 20);
    store_suite(&subject).await;
    tape_suite(&subject).await;
}

#[tokio::test]
async fn three_nodes_pass_the_suite_of_logs() {
    let server = server(&[]);
    let redis = Redis::new(server.url());
    let connect = move |app: String| ready(redis.store(&app).expect("valid"));
    log_suite(&Subject::new(Arc::new(TokioHost::current()), connect)).await;
}
