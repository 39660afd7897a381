//! Failed queries, full disks and invalid declarations of tables.

use catga_testkit::SkippingHost;

use super::*;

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
        let full = FullAtFirst(AtomicU32::new(0));
        let node = builder().tables(full).host(test.clone()).start().await.expect("starts");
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
    limits.deadline = Duration::from_secs(30);
    let host = Arc::new(SkippingHost::current());
    let builder = builder().service(|n| Analyst { sales: n.table() }).limits(limits);
    let node = builder.host(host.clone()).start().await.expect("starts");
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
    ] {
        let error = ask(sql).await.expect_err(sql).to_string();
        assert!(error.contains(reason), "{error}");
    }
    let endless =
        "with recursive n(i) as (select 1 union all select i + 1 from n) select max(i) from n";
    let hurry = async {
        loop {
            tokio::time::sleep(Duration::from_millis(10)).await;
            host.skip(Duration::from_secs(1));
        }
    };
    let error: String = tokio::select! {
        answer = ask(endless) => answer.expect_err(endless).to_string(),
        never = hurry => never,
    };
    assert!(error.contains("took longer than 30s"), "{error}");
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
