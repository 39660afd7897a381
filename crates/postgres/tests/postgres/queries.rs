use std::sync::Arc;
use std::time::Duration;

use catga_servers::Postgres as Server;
use catga_vocabulary::{Cancelled, Offset, TableError, TableQuery};

use crate::table::{WAIT, admin, count, execute, open, query, server, sold, write};

/// The statements of tables that the server runs at this moment and whose text has `part`.
async fn running(server: &Server, part: &str) -> i64 {
    let sql = "select count(*) from pg_stat_activity \
               where application_name = 'catga' and state = 'active' and position($1 in query) > 0";
    admin(server).await.query_one(sql, &[&part]).await.expect("read").get(0)
}

#[tokio::test]
async fn the_server_ends_a_query_whose_caller_has_gone_and_folding_goes_on_meanwhile() {
    let server = server(&[]);
    let store = open(&server.url()).await.expect("opened");
    let cancelled = Cancelled::default();
    let sleep = |cancelled: &Cancelled| {
        let (store, cancelled) = (store.clone(), cancelled.clone());
        let sleep = TableQuery::new("select pg_sleep(600)", Vec::new());
        tokio::spawn(async move { store.query(&sleep, &cancelled).await })
    };
    let (ends, dropped) = (sleep(&cancelled), sleep(&Cancelled::default()));
    WAIT.until_async("both run", async || running(&server, "pg_sleep").await == 2).await;
    write(&*store, 0, 1, &sold("tea")).await.expect("it waits for no query");
    assert_eq!(count(&*store).await, Ok(1), "nor does another query");
    cancelled.cancel();
    dropped.abort();
    let ended = ends.await.expect("no panic").expect_err("it has no result");
    assert_eq!(ended.to_string(), "the query was cancelled");
    WAIT.until_async("none runs", async || running(&server, "pg_sleep").await == 0).await;
    assert_eq!(count(&*store).await, Ok(1));
}

#[tokio::test]
async fn a_query_that_writes_is_refused() {
    let server = server(&[]);
    let store = open(&server.url()).await.expect("opened");
    write(&*store, 0, 1, &sold("tea")).await.expect("written");
    execute(&server, "create sequence public.numbers").await;
    for sql in [
        "with a as (delete from sales returning 1) select * from a",
        "select nextval('numbers')",
        "select * from sales for update",
        "select set_config('transaction_read_only', 'off', false), nextval('numbers')",
    ] {
        query(&*store, sql, Vec::new()).await.expect_err(sql);
    }
    let refused = query(&*store, "select nextval('numbers')", Vec::new()).await;
    assert_eq!(refused.expect_err("it writes").to_string(), "a query must not write");
    // A setting does not outlast its query.
    let set = "select set_config('default_transaction_read_only', 'off', false)";
    query(&*store, set, Vec::new()).await.expect("read");
    query(&*store, "select nextval('numbers')", Vec::new()).await.expect_err("it writes");
    assert_eq!(count(&*store).await, Ok(1));
}

#[tokio::test]
async fn a_large_result_is_refused_and_its_connection_used_again() {
    let server = server(&[]);
    let store = open(&server.url()).await.expect("opened");
    for _ in 0..3 {
        let large = "select repeat('x', 1000000) from generate_series(1, 1000)";
        let refused = query(&*store, large, Vec::new()).await.expect_err("too large");
        assert_eq!(refused, TableError::TooLarge("16 MiB".to_owned()));
        let mut first = TableQuery::new(large, Vec::new());
        first.first = true;
        let first = store.query(&first, &Cancelled::default()).await.expect("one row");
        assert_eq!(first.len(), 1);
        assert_eq!(count(&*store).await, Ok(0));
    }
}

#[tokio::test]
async fn no_query_returns_older_rows_than_this_node_has_seen() {
    let server = server(&[]);
    let store = open(&server.url()).await.expect("opened");
    write(&*store, 0, 5, &sold("tea")).await.expect("written");
    // As after a failover to a server that lacks the newest transaction.
    execute(
        &server,
        "update sales_1_7.catga_progress set position = 0; delete from sales_1_7.sales",
    )
    .await;
    let refused = count(&*store).await.expect_err("the row is missing");
    assert!(refused.to_string().contains("lost its newest transactions"), "{refused}");
    assert_eq!(store.position().await, Ok(Offset(0)));
    write(&*store, 0, 5, &sold("tea")).await.expect("folded again");
    assert_eq!(count(&*store).await, Ok(1));
}

#[tokio::test]
async fn a_table_can_be_changed_by_hand_while_it_is_used() {
    let server = server(&[]);
    let store = open(&server.url()).await.expect("opened");
    let all = async || query(&*store, "select * from sales", Vec::new()).await;
    write(&*store, 0, 1, &sold("tea")).await.expect("written");
    assert_eq!(all().await.expect("read").len(), 1);
    execute(&server, "alter table sales_1_7.sales add column note text").await;
    // The prepared statement is invalid once.
    let _ = all().await;
    assert_eq!(all().await.expect("read").len(), 1);
    execute(&server, "drop schema sales_1_7 cascade").await;
    let gone = write(&*store, 1, 2, &sold("milk")).await.expect_err("there is no table");
    assert!(gone.to_string().contains("start the node again"), "{gone}");
}

#[tokio::test]
async fn many_queries_share_a_few_connections() {
    let server = server(&["max_connections=25"]);
    let store = open(&server.url()).await.expect("opened");
    write(&*store, 0, 1, &sold("tea")).await.expect("written");
    let queries: Vec<_> = (0..200)
        .map(|_| {
            let store: Arc<_> = store.clone();
            tokio::spawn(async move { count(&*store).await })
        })
        .collect();
    for query in queries {
        let counted = tokio::time::timeout(Duration::from_secs(30), query).await;
        assert_eq!(counted.expect("in time").expect("no panic"), Ok(1));
    }
}
