use catga_vocabulary::{Offset, Rows, TableError, rows};

use crate::proxy::Proxy;
use crate::table::{WAIT, count, open, query, server, sold, write};

#[tokio::test]
async fn a_commit_whose_answer_is_lost_counts_once() {
    let server = server(&[]);
    let proxy = Proxy::start(&server).await;
    let store = open(&proxy.url()).await.expect("opened");
    proxy.lose_answer_to_commit();
    write(&*store, 0, 5, &sold("tea")).await.expect("the position says that it is committed");
    assert!(!proxy.waits_for_commit());
    assert_eq!(write(&*store, 0, 5, &sold("tea")).await, Err(TableError::Fenced));
    write(&*store, 5, 6, &sold("milk")).await.expect("written");
    assert_eq!(count(&*store).await, Ok(2));
}

/// The effect at an offset: a row, and a change of another one.
fn fold(offset: u64) -> Rows {
    let offset = Offset(offset);
    rows!(
        "insert into sales values ($1, 1)", offset;
        "insert into sales values ('total', $1) on conflict (sku) do update set cents = sales.cents + excluded.cents",
        offset
    )
}

#[tokio::test]
async fn rows_and_position_agree_after_the_server_has_crashed_within_transactions() {
    let mut server = server(&[]);
    let store = open(&server.url()).await.expect("opened");
    for crash in 0..6 {
        let from = store.position().await.expect("readable").0;
        let rows: Rows = (from + 1..=from + 50).map(fold).collect();
        store.begin(Offset(from), Offset(from + 50)).await.expect("begun");
        if crash % 3 > 0 {
            store.run(rows.statements()).await.expect("run");
        }
        if crash % 3 > 1 {
            store.commit().await.expect("committed");
        }
        server.crash().expect("crashed");
        let lost = write(&*store, from, from + 50, &rows).await;
        assert!(matches!(lost, Err(TableError::Unavailable(_))), "{lost:?}");
        server.resume().expect("started");
        WAIT.until_async("the table can be read", async || store.position().await.is_ok()).await;
    }
    let position = store.position().await.expect("readable").0;
    assert_eq!(position, 100, "of two transactions");
    let sql = "select count(*), (select cents from sales where sku = 'total') from sales";
    let found = query(&*store, sql, Vec::new()).await.expect("read").read();
    assert_eq!(found, Ok(vec![(position + 1, position * (position + 1) / 2)]));
}

#[tokio::test]
async fn a_writer_that_hangs_in_a_transaction_is_replaced() {
    let server = server(&[]);
    let (hanging, other) = (open(&server.url()).await, open(&server.url()).await);
    let (hanging, other) = (hanging.expect("opened"), other.expect("opened"));
    hanging.begin(Offset(0), Offset(1)).await.expect("begun");
    hanging.run(sold("tea").statements()).await.expect("run");
    // The server ends the transaction after some seconds.
    write(&*other, 0, 2, &sold("tea").and(sold("milk"))).await.expect("written");
    let late = hanging.commit().await.expect_err("it was ended");
    assert!(matches!(late, TableError::Fenced | TableError::Unavailable(_)), "{late:?}");
    assert_eq!(write(&*hanging, 0, 1, &sold("tea")).await, Err(TableError::Fenced));
    assert_eq!((count(&*hanging).await, hanging.position().await), (Ok(2), Ok(Offset(2))));
}
