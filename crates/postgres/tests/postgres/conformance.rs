use catga_postgres::Postgres;
use catga_vocabulary::conformance::{TableHarness, statement_suite, table_suite};

use crate::table::server;

#[tokio::test]
async fn postgres_keeps_the_contract_of_tables() {
    let server = server(&[]);
    let backend = Postgres::new(server.url());
    table_suite(&TableHarness { backend: &backend, dir: None, is_shared: true }).await;
    statement_suite(&TableHarness { backend: &backend, dir: None, is_shared: true }).await;
    let log = server.log_text().expect("a log");
    assert!(!log.contains("WARNING"), "no call is out of place: {log}");
}
