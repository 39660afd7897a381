//! The schema `current_sales`, in which reporting tools read whichever version is in use.

use catga_postgres::Postgres;
use catga_servers::Postgres as Server;
use catga_vocabulary::{TableBackend, rows};

use crate::table::{SCHEMA, admin, execute, place, server, sold, write};

const WIDER: &str = "create table sales (sku text primary key, cents bigint, note text)";

/// As if the nodes of the schema that is shown had stopped.
const UNSEEN: &str =
    "update current_sales.catga_current set seen_at = seen_at - interval '2 minutes'";

async fn shown(server: &Server) -> String {
    let reader = admin(server).await;
    reader.batch_execute("set role reports").await.expect("set");
    let row =
        reader.query_one("select string_agg(sales::text, ' ') from current_sales.sales", &[]).await;
    row.expect("read").get::<_, Option<String>>(0).unwrap_or_default()
}

#[tokio::test]
async fn reports_follow_the_version_that_is_filled_and_in_use() {
    let server = server(&[]);
    let backend = Postgres::new(server.url());
    let first = backend.open(place(1, SCHEMA)).await.expect("opened");
    write(&*first, 0, 5, &sold("tea")).await.expect("written");
    execute(&server, "create role reports").await;
    let forbidden =
        admin(&server).await.batch_execute("set role reports; table current_sales.sales").await;
    forbidden.expect_err("a view gives no rights");
    execute(
        &server,
        "grant usage on schema sales_1_7 to reports; grant select on sales_1_7.sales to reports",
    )
    .await;
    assert_eq!(shown(&server).await, "(tea,250)");

    let second = backend.open(place(2, WIDER)).await.expect("opened");
    assert_eq!(shown(&server).await, "(tea,250)", "the next version is still empty");
    write(&*second, 0, 5, &rows!("insert into sales values ('tea', 3, 'new')"))
        .await
        .expect("written");
    execute(&server, "create view public.report as select sku from current_sales.sales").await;
    for store in [&second, &first] {
        assert_eq!(store.foreign_change().await, Ok(None));
    }
    assert_eq!(
        shown(&server).await,
        "(tea,3)",
        "the new rows, in the columns that the report needs"
    );
    execute(&server, "drop view public.report").await;
    second.foreign_change().await.expect("read");
    assert_eq!(shown(&server).await, "(tea,3,new)");

    execute(&server, UNSEEN).await;
    first.foreign_change().await.expect("read");
    assert_eq!(shown(&server).await, "(tea,250)", "the release was rolled back");

    let mut restored = place(3, SCHEMA);
    restored.incarnation = 8;
    let restored = backend.open(restored).await.expect("opened");
    assert_eq!(shown(&server).await, "(tea,250)", "it may be another cluster");
    execute(&server, UNSEEN).await;
    restored.foreign_change().await.expect("read");
    assert_eq!(shown(&server).await, "");
}

#[tokio::test]
async fn a_schema_of_another_program_is_left_alone() {
    let server = server(&[]);
    execute(&server, "create schema current_sales; create view current_sales.sales as select 1")
        .await;
    let store = Postgres::new(server.url()).open(place(1, SCHEMA)).await.expect("opened");
    write(&*store, 0, 1, &sold("tea")).await.expect("written");
    let row = admin(&server).await.query_one("table current_sales.sales", &[]).await;
    assert_eq!(row.expect("read").get::<_, i32>(0), 1);
}
