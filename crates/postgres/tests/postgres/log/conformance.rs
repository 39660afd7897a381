use std::sync::Arc;

use catga_host::TokioHost;
use catga_postgres::Postgres;
use catga_servers::PgBouncer;
use catga_tape::StoreError;
use catga_tape::conformance::{Subject, log_suite, store_suite, tape_suite};
use futures_util::StreamExt;

use super::{record, server, store};
use crate::table::WAIT;

fn subject(url: String) -> Subject {
    let connect =
        move |app: String| std::future::ready(Postgres::new(&url).store(&app).expect("valid"));
    Subject::new(Arc::new(TokioHost::current()), connect)
}

async fn run_suites(url: String, backlog_bytes: usize) {
    let subject = subject(url).with_backlog_bytes(backlog_bytes);
    store_suite(&subject).await;
    tape_suite(&subject).await;
}

#[tokio::test]
async fn stores_and_tapes_keep_their_contracts() {
    run_suites(server(&[]).url(), 12 << 20).await;
}

#[tokio::test]
async fn three_nodes_pass_the_suite_of_logs() {
    log_suite(&subject(server(&[]).url())).await;
}

#[tokio::test]
async fn stores_and_tapes_keep_their_contracts_behind_a_transaction_pooler() {
    let mut server = server(&[]);
    let pooler = PgBouncer::start(&server).expect("a pooler");
    run_suites(pooler.url(), 1 << 20).await;

    let refused = store(&pooler.url().replace("secret", "wrong")).pointer().await;
    assert!(matches!(&refused, Err(StoreError::Unusable(why)) if why.contains("refuses the user")));

    // The pooler keeps the connections of its clients while the server restarts.
    let tape = store(&pooler.url()).create(1).await.expect("created");
    tape.write(1, vec![record(1)]).await.expect("written");
    let mut records = tape.read(0);
    assert_eq!(records.next().await, Some(Ok((1, record(1)))));
    server.resume().expect("restarted");
    WAIT.until_async("the pooler reconnects", async || tape.ends().await.is_ok()).await;
    tape.write(2, vec![record(2)]).await.expect("written");
    let next = records.next().await;
    assert!(matches!(next, Some(Err(StoreError::Unavailable(_)))), "{next:?}");
}
