//! Failed statements and queries, full disks and invalid declarations of tables.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_statement_stops_only_its_table() {
    let node = Catga::builder()
        .service(|n| Shop::<SalesV2> { sales: n.table(), in_memory: n.projection() })
        .start()
        .await
        .expect("starts");
    sell(&node, "tea", &[1]).await;
    // The whole effect is left out.
    let bad = Sell { sku: "tea".into(), cents: vec![5, -1] };
    let position = node.send(bad).reported().await.report.and_then(|report| report.position);
    let position = position.expect("recorded");
    wait_until("the table has stopped", || !node.health().degraded.is_empty()).await;
    let warning = node.health().degraded.pop().expect("one");
    let expected =
        format!("table `sales` stopped at {position}: CHECK constraint failed: cents >= 0");
    assert!(warning.starts_with(&expected), "{warning}");
    let status = node.projections().pop().expect("the table");
    assert_eq!(status.quarantined.map(|why| why.position), Some(position));

    // Commands and other projections go on, also those whose condition is about later events.
    sell(&node, "milk", &[1]).await;
    node.send(SellAlone { sku: "milk".into() }).await.expect("no view is behind");
    assert!(node.health().ready);
    assert_eq!(node.ask(GetSalesInMemory {}).await.expect("sales").len(), 2);
    // Nothing is decided on rows that lack something.
    let rejected = [
        node.send(SellFirst { sku: "milk".into() }).await.expect_err("milk may be there"),
        node.ask(GetSales {}).await.map(drop).expect_err("milk is missing"),
    ];
    for rejected in rejected {
        let fault = rejected.fault().expect("a fault");
        assert_eq!(fault.code(), FaultCode::ProjectionQuarantined);
        assert!(!fault.message().contains("CHECK"), "callers get no SQL: {fault}");
    }
    let seen = node.ask(GetOldSales {}).after(node.position());
    assert_eq!(seen.await, Ok(vec![sale("tea", 1, 1)]), "to those who ask for it");
}

/// A database on a disk that is full at first.
#[derive(Debug)]
struct FullAtFirst(AtomicU32);

impl TableBackend for FullAtFirst {
    fn open(&self, place: TablePlace) -> TableFuture<'_, Result<Arc<dyn TableStore>, TableError>> {
        if self.0.fetch_add(1, Ordering::Relaxed) < 3 {
            let error = TableError::Unavailable("database or disk is full".to_owned());
            return Box::pin(ready(Err(error)));
        }
        Sqlite.open(place)
    }
}

#[test]
fn a_start_waits_until_a_full_disk_has_space_for_the_tables() {
    catga_testkit::run(1, async |test| {
        let begun = test.now();
        let full = FullAtFirst(AtomicU32::new(0));
        let node = builder().tables(full).host(test.clone()).start().await.expect("starts");
        assert!(test.now() - begun >= Duration::from_secs(3), "once a second");
        sell(&node, "tea", &[1]).await;
        assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 1, 1)]));
    });
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.asked", reply = u64)]
struct Ask {
    sql: String,
}

struct Analyst {
    sales: Table<Sales>,
}

#[service]
impl Analyst {
    async fn ask(&self, query: Ask) -> Answer<u64> {
        Ok(self.sales.row(&query.sql, ()).await?.unwrap_or_default())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_query_says_what_is_wrong_and_a_long_one_ends() {
    let mut limits = catga::Limits::default();
    limits.deadline = Duration::from_millis(300);
    let node = builder().service(|n| Analyst { sales: n.table() }).limits(limits).start().await;
    let node = node.expect("starts");
    sell(&node, "tea", &[1]).await;
    let ask = async |sql: &str| node.ask(Ask { sql: sql.into() }).await;
    assert_eq!(ask("select count(*) from sales").await, Ok(1));
    for (sql, reason) in [
        ("select day from sales", "a query of table `sales` failed: no such column: day"),
        (
            "select sku from sales",
            "row 1: column `sku`: invalid type: string \"tea\", expected u64",
        ),
        ("drop table sales", "a query reads rows: begin with `select`"),
        ("select ?", "in place of `?`"),
        (
            "with recursive n(i) as (select 1 union all select i + 1 from n) select max(i) from n",
            "took longer than 300ms",
        ),
    ] {
        let error = ask(sql).await.expect_err(sql).to_string();
        assert!(error.contains(reason), "{error}");
    }
    // More than there are threads, so that an endless query would still hold one.
    for _ in 0..8 {
        assert_eq!(ask("select count(*) from sales").await, Ok(1));
    }
}

#[tokio::test]
async fn a_table_without_a_database_and_a_second_one_of_its_name_are_refused() {
    let make =
        |n: &mut catga::Wiring| Shop::<Sales> { sales: n.table(), in_memory: n.projection() };
    let refused = <Builder>::default().service(make).start().await.expect_err("no database");
    assert!(refused.to_string().contains("enable the feature `sqlite`"), "{refused}");
    let twice = builder().service(|n| {
        let _: Table<SalesV2> = n.table();
        Analyst { sales: n.table() }
    });
    let refused = twice.start().await.expect_err("one name");
    assert_eq!(refused.faults(), [StartFault::TwoProjections { name: "sales" }]);
}
