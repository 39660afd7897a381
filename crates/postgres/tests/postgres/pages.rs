//! `Table::page`, in SQLite and in PostgreSQL.

use catga_vocabulary::{Fault, FaultCode, Page, Paged, Timestamp, rows};
use serde::Deserialize;

use crate::both::Database;

const SCHEMA: &str = "
    create table orders (
        id integer primary key, customer text, day integer, note text, share double precision, raw bytea
    );
    create index by_customer on orders (customer, day, id)";

const NEWEST: &str = "select id, day from orders where customer = $1 order by day desc, id desc";

#[derive(Debug, PartialEq, Deserialize)]
struct Order {
    id: u32,
}

/// Adds Ann's orders 1 to 12. Their other columns have equal values and nulls.
async fn fill(database: &Database) {
    let orders = (1..=12_u8).map(|id| {
        let day = [None, Some(1), Some(2)][usize::from(id % 3)];
        let note = [None, Some(""), Some("it's; --"), Some("ü")][usize::from(id % 4)];
        let share = f64::from(id % 5) / 3.0;
        rows!("insert into orders values ($1, 'ann', $2, $3, $4, $5)", id, day, note, share, [!id])
    });
    database.write(orders.collect()).await.expect("written");
}

async fn page(
    database: &Database,
    sql: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Paged<u32>, Fault> {
    let page = Page { after: after.map(str::to_owned), limit };
    let orders = database.table.page::<Order>(sql, ("ann",), &page).await?;
    Ok(orders.map(|order| order.id))
}

/// Follows `next` to the end of the list.
async fn all_pages(database: &Database, sql: &str, limit: usize) -> Result<Vec<Vec<u32>>, Fault> {
    let mut pages = Vec::new();
    let mut after = None;
    loop {
        let Paged { items, next } = page(database, sql, after.as_deref(), limit).await?;
        pages.push(items);
        assert!(pages.len() < 100, "the pages of `{sql}` do not end");
        if next.is_none() {
            return Ok(pages);
        }
        after = next;
    }
}

/// The ids of the query without pages.
async fn ids(database: &Database, sql: &str) -> Vec<u32> {
    let orders = database.table.rows::<Order>(sql, ("ann",)).await.expect(sql);
    orders.into_iter().map(|order| order.id).collect()
}

#[tokio::test]
async fn the_pages_have_each_row_once_in_any_order() {
    for database in Database::both(SCHEMA).await {
        fill(&database).await;
        for order in [
            "id",
            "raw desc",
            "day, id",
            "day desc, id desc",
            "day desc, note, o.id desc",
            "note nulls last, day desc nulls first, id",
            "day nulls first, note desc nulls last, id",
            "share, id; -- the end",
            "day = 1, id",
        ] {
            let sql = format!(
                "select o.*, day = 1 as early from orders o where customer = $1 -- a comment
                 order by {order}"
            );
            let all = ids(&database, &sql).await;
            for limit in [1, 4, 5, 12] {
                let expected: Vec<_> = all.chunks(limit).map(<[u32]>::to_vec).collect();
                assert_eq!(all_pages(&database, &sql, limit).await, Ok(expected), "{sql}");
            }
        }
        let grouped = "with own as (select * from orders where customer = $1)
                       select min(id) as id, count(*) as n from own group by share order by n desc, id";
        let pages = all_pages(&database, grouped, 2).await;
        assert_eq!(pages, Ok(vec![vec![1, 2], vec![3, 4], vec![5]]));
        let empty = database.table.page::<(u32, u32)>(NEWEST, ("bob",), &Page::default()).await;
        assert_eq!(empty, Ok(Paged { items: Vec::new(), next: None }));
    }
}

#[tokio::test]
async fn inserts_and_deletes_do_not_shift_the_next_page() {
    for database in Database::both(SCHEMA).await {
        fill(&database).await;
        let sql = "select id from orders where customer = $1 order by id desc";
        let first = page(&database, sql, None, 3).await.expect("read");
        assert_eq!(first.items, [12, 11, 10]);
        let changes = rows!(
            "insert into orders (id, customer) values (13, 'ann')";
            "delete from orders where id in (11, 10, 8)"
        );
        database.write(changes).await.expect("written");
        let second = Page { after: first.next, limit: 3 };
        let second = database.table.page::<u32>(sql, ("ann",), &second).await;
        assert_eq!(second.expect("read").items, [9, 7, 6]);
    }
}

#[tokio::test]
async fn equal_rows_stay_on_one_page_or_the_query_fails() {
    for database in Database::both(SCHEMA).await {
        fill(&database).await;
        let sql = "select id, day from orders where customer = $1 order by day";
        let pages = all_pages(&database, sql, 6).await.expect("four rows are equal");
        assert_eq!(pages.iter().map(Vec::len).collect::<Vec<_>>(), [4, 4, 4]);
        let mut all = pages.concat();
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(1..=12));

        let fault = all_pages(&database, sql, 3).await.expect_err("they do not fit");
        assert_eq!(fault.code(), FaultCode::Internal);
        assert!(fault.message().contains("the same `day`: end the `order by` with a unique"));
    }
}

#[tokio::test]
async fn the_collation_of_sqlite_decides_which_rows_are_equal() {
    let database = Database::sqlite("create table users (id, name text collate nocase)").await;
    let users = rows!("insert into users values (1, 'a'), (2, 'B'), (3, 'b'), (4, 'c'), (5, 'D')");
    database.write(users).await.expect("written");
    let sql = "select id, name from users where name <> $1 order by name";
    let mut pages = all_pages(&database, sql, 2).await.expect("read");
    pages[1].sort_unstable();
    assert_eq!(pages, [vec![1], vec![2, 3], vec![4, 5]]);
}

#[tokio::test]
async fn an_order_can_name_a_collation() {
    for database in Database::both("create table users (id integer, name text)").await {
        let users = rows!(
            "insert into users values (1, 'b'), (2, 'B'), (3, 'a'), (4, null), (5, 'C'), (6, 'A'), (7, 'b')"
        );
        database.write(users).await.expect("written");
        let mut collations = ["nocase", "\"NOCASE\""];
        if database.is_postgres() {
            collations = ["\"und-x-icu\"", "pg_catalog.\"C\""];
        }
        let mut orders = Vec::new();
        for collation in collations {
            orders.push(format!("name collate {collation}, id"));
            orders.push(format!("u.name COLLATE {collation} desc nulls last, id desc"));
            orders.push(format!("trim(name) collate {collation}, id"));
        }
        for order in orders {
            let sql = format!(
                "select id, u.name, trim(name) as trimmed from users u where $1 <> '' order by {order}"
            );
            let all = ids(&database, &sql).await;
            for limit in [1, 3] {
                let expected: Vec<_> = all.chunks(limit).map(<[u32]>::to_vec).collect();
                assert_eq!(all_pages(&database, &sql, limit).await, Ok(expected), "{sql}");
            }
        }
    }
}

/// Adds an order of Ann whose note is `letter`, repeated to `bytes`.
async fn add_note(database: &Database, id: u32, letter: &str, bytes: usize) {
    let sql = rows!(
        "insert into orders (id, customer, note) values ($1, 'ann', $2)",
        id,
        letter.repeat(bytes)
    );
    database.write(sql).await.expect("written");
}

#[tokio::test]
async fn a_page_ends_before_it_exceeds_16_mib() {
    for database in Database::both(SCHEMA).await {
        for (id, mib) in [(1, 0), (2, 9), (3, 9), (4, 0), (5, 9)] {
            add_note(&database, id, "a", mib << 20).await;
        }
        let sql = "select id, note from orders where customer = $1 order by id";
        for limit in [2, 50] {
            let pages = all_pages(&database, sql, limit).await;
            assert_eq!(pages, Ok(vec![vec![1, 2], vec![3, 4], vec![5]]));
        }
        let all = database.table.rows::<Order>(sql, ("ann",)).await;
        assert!(all.expect_err("only a page ends early").message().contains("16 MiB"));

        add_note(&database, 0, "a", 17 << 20).await;
        let fault = page(&database, sql, None, 50).await.expect_err("one row is too large");
        assert_eq!(fault.code(), FaultCode::AnswerTooLarge);
    }
}

#[tokio::test]
async fn a_page_ends_before_a_long_sort_value_if_it_can() {
    for database in Database::both(SCHEMA).await {
        for (id, letter, bytes) in [(1, "a", 1), (2, "b", 40_000), (3, "c", 1), (4, "d", 1)] {
            add_note(&database, id, letter, bytes).await;
        }
        let sql = "select id, note from orders where customer = $1 order by note, id";
        assert_eq!(all_pages(&database, sql, 2).await, Ok(vec![vec![1], vec![2, 3], vec![4]]));
        let single = all_pages(&database, sql, 1).await;
        assert_eq!(single, Ok(vec![vec![1], vec![2], vec![3], vec![4]]));
    }
}

#[tokio::test]
async fn a_cursor_keeps_the_digits_of_postgres_that_a_row_drops() {
    let schema = "create table orders (id integer, at timestamptz, exact numeric, code uuid)";
    let database = Database::postgres(schema).await;
    let orders = rows!(
        "insert into orders select n, $1::timestamptz + n * interval '1 microsecond', 1 + n * 1e-25,
         md5(n::text)::uuid from generate_series(1, 5) n",
        Timestamp::from_millis(1_795_253_400_120)
    );
    database.write(orders).await.expect("written");
    for order in ["at", "at desc", "exact", "exact desc", "code"] {
        let sql = format!("select * from orders where $1 <> '' order by {order}");
        let pages = all_pages(&database, &sql, 2).await.expect("read");
        assert_eq!(pages.concat(), ids(&database, &sql).await, "{sql}");
    }
}

#[tokio::test]
async fn a_malformed_or_foreign_cursor_is_the_fault_of_the_caller() {
    for database in Database::both(SCHEMA).await {
        fill(&database).await;
        let next = page(&database, NEWEST, None, 5).await.expect("read").next.expect("more rows");
        let code = |result: Result<Paged<u32>, Fault>| result.err().map(|fault| fault.code());
        for after in ["7", "' or 1 = 1 --", "ü", &next[2..], &format!("{next}00")] {
            let result = page(&database, NEWEST, Some(after), 5).await;
            assert_eq!(code(result), Some(FaultCode::InvalidMessage), "{after}");
        }
        for other in [NEWEST.replace("id desc", "id"), NEWEST.replace("= $1", ">= $1")] {
            let result = page(&database, &other, Some(&next), 5).await;
            assert_eq!(code(result), Some(FaultCode::InvalidMessage), "{other}");
        }
        let second = Page { after: Some(next.clone()), limit: 5 };
        let of_bob = database.table.page(NEWEST, ("bob",), &second).await;
        assert_eq!(code(of_bob), Some(FaultCode::InvalidMessage));

        // The next release selects another column.
        let wider = NEWEST.replace("select id,", "select note,\n id,");
        assert_eq!(code(page(&database, &wider, Some(&next), 5).await), None);
    }
}

#[tokio::test]
async fn a_cursor_whose_value_postgres_rejects_is_the_fault_of_the_caller() {
    let database = Database::postgres(SCHEMA).await;
    fill(&database).await;
    // Only the selected columns differ, so the cursors of these queries are valid for each other.
    let sql = |column: &str| {
        format!("select id, {column} as place from orders where customer = $1 order by place, id")
    };
    let of_texts = page(&database, &sql("customer"), None, 2).await.expect("read").next;
    let fault = page(&database, &sql("day"), of_texts.as_deref(), 2).await.expect_err("a text");
    assert_eq!(fault.code(), FaultCode::InvalidMessage);
    let fault = page(&database, &sql("absent"), of_texts.as_deref(), 2).await.expect_err("invalid");
    assert_eq!(fault.code(), FaultCode::Internal);
}

#[tokio::test]
async fn a_query_that_cannot_be_paged_fails_at_its_first_page() {
    for database in Database::both(SCHEMA).await {
        fill(&database).await;
        for (sql, cause) in [
            ("select id from orders where customer = $1", "no `order by`"),
            (
                "select id from orders where customer = $1 and id < $2 order by id",
                "no matching value",
            ),
            ("select id from orders where customer = $1 order by day, id", "selected.day"),
            (
                "select a.*, b.id from orders a, orders b where a.customer = $1 order by b.id",
                "ambiguous",
            ),
        ] {
            let fault = page(&database, sql, None, 50).await.expect_err(sql);
            assert!(
                fault.code() == FaultCode::Internal && fault.message().contains(cause),
                "{fault}"
            );
        }
    }
}

#[tokio::test]
async fn postgres_reads_only_the_rows_of_a_late_page() {
    let database = Database::postgres(SCHEMA).await;
    let orders = rows!(
        "insert into orders (id, customer, day) select n, 'ann', n / 5000 from generate_series(1, 20000) n"
    );
    database.write(orders).await.expect("written");
    database.analyze().await;
    let mut after = None;
    for _ in 0..7 {
        after = page(&database, NEWEST, after.as_deref(), 1000).await.expect("read").next;
    }
    let late = page(&database, NEWEST, after.as_deref(), 10).await.expect("read");
    assert_eq!(late.items[0], 13_000);

    let plan = database.plan_of_last_query().await;
    let count_after = |label: &str, line: &str| {
        let (_, rest) = line.split_once(label)?;
        rest.split([' ', '.']).next()?.parse::<u32>().ok()
    };
    let scans = plan.iter().filter(|line| line.contains(" on orders"));
    let found: u32 = scans.filter_map(|line| count_after("rows=", line)).sum();
    let skipped: u32 = plan.iter().filter_map(|line| count_after("by Filter: ", line)).sum();
    assert!((11..=22).contains(&(found + skipped)), "{}", plan.join("\n"));
}
